/* Checks a history that a test script has recorded, with history_check.h. tests/support/shard_histories.py compiles it.
 *
 * Each line of the standard input is a write or a STRONG read: kind, end, key, value, invoked, returned and node, as
 * numbers. The program prints the first violation and exits with 1, or exits with 2 if it cannot read the input. */
#include <stdio.h>
#include <stdlib.h>

#include "tests/support/checkers/history_check.h"

enum { KIND, END, KEY, VALUE, INVOKED, RETURNED, NODE, FIELDS };

static bool parse_event(const char *line, struct event *e) {
  uint64_t field[FIELDS];
  for (int i = 0; i < FIELDS; i++) {
    char *end;
    field[i] = strtoull(line, &end, 10);
    if (end == line) return false;
    line = end;
  }
  *e = (struct event){.kind = (enum event_kind)field[KIND],
                      .end = (enum event_end)field[END],
                      .key = (int)field[KEY],
                      .value = field[VALUE],
                      .invoked = field[INVOKED],
                      .returned = field[RETURNED],
                      .node = (int)field[NODE]};
  return field[KIND] <= EVENT_STRONG && field[END] <= END_REFUSED;
}

int main(void) {
  struct event *events = NULL;
  size_t count = 0, capacity = 0;
  char line[200], why[600];
  bool is_valid = true;
  while (is_valid && fgets(line, sizeof line, stdin)) {
    if (count == capacity) {
      capacity = 2 * capacity + 1024;
      struct event *larger = realloc(events, capacity * sizeof *events);
      if (!larger) abort();
      events = larger;
    }
    is_valid = parse_event(line, &events[count++]);
  }
  const int code = !is_valid || !count ? 2 : !judge_history(events, count, why, sizeof why);
  if (code) puts(code == 1 ? why : "the history is empty or malformed");
  free(events);
  return code;
}
