/* Fuzzes the parser for positions of the change feed. An accepted text is the one that formatting gives, and a node
 * resumes a reader only at a position that it has. The search of an output file finds the position of its last line. */
#include <stdio.h>

#include "engine/log_readers/position.h"
#include "fuzz/support/fuzz.h"
#include "replication/cli/feed/earlier_output.h"

static const struct epoch_record epochs[] = {
    {.epoch = 1}, {.epoch = 2, .start.lsn = 10}, {.epoch = 5, .start.lsn = 20}};

static void check_search(const uint8_t *data, size_t size, const char *position) {
  char text[DW_POSITION_BYTES];
  const size_t room = size + DW_POSITION_BYTES + 64;
  char *output = malloc(room);
  CHECK(output != NULL);
  if (size) memcpy(output, data, size);
  if (position)
    size += (size_t)snprintf(output + size, room - size, "\n{\"action\":\"commit\",\"position\":\"%s\"}\n", position);
  const dw_position found = earlier_output_search(output, size);
  CHECK(!position || strcmp(dw_position_format(&found, text), position) == 0);
  free(output);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  const struct log_history history = {.epochs = epochs, .count = 3, .end = 30, .primary = size % 2};
  char text[DW_POSITION_BYTES];
  dw_position p, ours;
  dw_dropped dropped;
  const int rc = dw_position_parse((const char *)data, size, &p);
  CHECK(rc == DW_OK || rc == DW_INVALID);
  check_search(data, size, rc ? NULL : dw_position_format(&p, text));
  if (rc) return 0;
  CHECK(strlen(dw_position_format(&p, text)) == size && memcmp(text, data, size) == 0);
  CHECK(position_at(&history, 15, &ours, NULL) == DW_OK);
  p.history[POSITION_HASHES] = ours.history[POSITION_HASHES]; /* the fuzzer cannot guess them */
  if (position_check(&history, &p, &dropped) != DW_DIVERGED) return 0;
  CHECK(dropped.first <= dropped.last && dropped.resume.lsn + 1 == dropped.first);
  CHECK(position_check(&history, &dropped.resume, &(dw_dropped){0}) == DW_OK);
  return 0;
}
