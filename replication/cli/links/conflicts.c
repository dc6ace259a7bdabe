/* `dabbawal conflicts` reads the conflict log and restores values from it, through DW.CONFLICTS. */
#include <string.h>
#include <time.h>

#include "replication/cli/cli.h"
#include "replication/cli/export/record_text.h"
#include "replication/cli/links/records.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/util/values.h"

static void print_time(const struct record *r, const char *before, const char *name) {
  const uint64_t ms = record_number(r, name);
  const time_t seconds = (time_t)(ms / 1000);
  struct tm tm;
  char text[40] = "";
  if (gmtime_r(&seconds, &tm)) strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S", &tm);
  printf("%s%s.%03uZ", before, text, (unsigned)(ms % 1000));
}

static void print_key(const struct record *r, const char *before) {
  fputs(before, stdout);
  if (record_number(r, "db")) printf("(db %llu) ", (unsigned long long)record_number(r, "db"));
  record_print_quoted(r, "", "key");
  if (record_bytes(r, "field").data) record_print_quoted(r, " field ", "field");
}

static void print_line(const struct record *r) {
  record_print_text(r, "", "id");
  print_time(r, " ", "time_ms");
  print_key(r, " ");
  record_print_quoted(r, ": ", "value");
  if (record_bytes(r, "value").size < record_number(r, "value_bytes"))
    printf("... (%llu bytes)", (unsigned long long)record_number(r, "value_bytes"));
  record_print_text(r, " from ", "cluster");
  record_print_text(r, record_number(r, "winner_deleted") ? " lost to a delete in " : " lost to a write in ", "winner");
  putchar('\n');
}

static void print_details(const struct record *r) {
  record_print_text(r, "conflict: ", "id");
  print_time(r, ", logged at ", "time_ms");
  print_key(r, "\nkey:      ");
  record_print_quoted(r, "\nvalue:    ", "value");
  cli_print_deadline(record_number(r, "expires_ms"));
  record_print_text(r, "\nwritten:  in ", "cluster");
  print_time(r, " at ", "written_ms");
  record_print_text(r, record_number(r, "winner_deleted") ? "\nlost to:  a delete in " : "\nlost to:  a write in ",
                    "winner");
  print_time(r, " at ", "winner_ms");
  putchar('\n');
}

static bool parse_positive(const char *command, const char *what, const char *text, uint64_t *out) {
  return !text || parse_number(text, 1, INT64_MAX, out) ||
         cli_wrong(command, "%s: '%.50s' is not a whole number above 0", what, text);
}

static int list(const char *command, int argc, char **argv) {
  struct record_output out = {.command = command, .none = "no conflicts", .print = print_line};
  const char *node, *from_text = NULL, *limit_text = NULL;
  const struct cli_option options[] = {
      {"--json", NULL, &out.json}, {"--from", &from_text, NULL}, {"--limit", &limit_text, NULL}};
  uint64_t from = 1, limit = INT64_MAX;
  size_t count;
  if (!cli_arguments(command, argc, argv, options, 3, &node, 1, 1, &count) ||
      !parse_positive(command, "--from", from_text, &from) || !parse_positive(command, "--limit", limit_text, &limit))
    return EXIT_CONFIG;
  int code = records_open(&out, node);
  while (code == EXIT_OK && out.printed < limit) {
    const struct number_text first = record_unsigned(from), left = record_unsigned(limit - out.printed);
    code = records_print(&out, (const char *[]){"DW.CONFLICTS", "LIST", "FROM", first.text, "COUNT", left.text, NULL});
    if (out.last_id < from) break;
    from = out.last_id + 1;
  }
  return records_close(&out, code);
}

static int show_or_restore(const char *command, int argc, char **argv, bool restores) {
  struct record_output out = {.command = command, .print = print_details};
  const char *rest[2];
  uint64_t id;
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--json", NULL, &out.json}, !restores, rest, 2, 2,
                     &count) ||
      !parse_positive(command, "ID", rest[1], &id))
    return EXIT_CONFIG;
  const char *words[] = {"DW.CONFLICTS", restores ? "RESTORE" : "SHOW", rest[1], NULL};
  return restores ? records_change(command, rest[0], words) : records_show(out, rest[0], words);
}

int cli_conflicts(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "list") == 0) return list("conflicts list", argc - 1, argv + 1);
  if (strcmp(verb, "show") == 0) return show_or_restore("conflicts show", argc - 1, argv + 1, false);
  if (strcmp(verb, "restore") == 0) return show_or_restore("conflicts restore", argc - 1, argv + 1, true);
  return cli_fail("conflicts", EXIT_CONFIG, "expected list, show or restore: see dabbawal conflicts --help");
}
