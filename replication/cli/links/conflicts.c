/* `dabbawal conflicts` reads the conflict log and restores values from it, through DW.CONFLICTS. */
#include <time.h>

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

/* Lost increments have no writer and no winner, so both are the cluster and the time at which the loss was noticed. */
static bool has_winner(const struct record *r) {
  char winner[DW_LINK_NAME_BYTES];
  record_copy(r, "winner", winner, sizeof winner);
  return !record_number(r, "is_description") || !bytes_are(record_bytes(r, "cluster"), winner) ||
         record_number(r, "written_ms") != record_number(r, "winner_ms");
}

static void print_line(const struct record *r) {
  record_print_text(r, "", "id");
  print_time(r, " ", "time_ms");
  print_key(r, " ");
  (record_number(r, "is_description") ? record_print_text : record_print_quoted)(r, ": ", "value");
  if (record_bytes(r, "value").size < record_number(r, "value_bytes"))
    printf("... (%llu bytes)", (unsigned long long)record_number(r, "value_bytes"));
  if (has_winner(r)) {
    record_print_text(r, " from ", "cluster");
    record_print_text(r, record_number(r, "winner_deleted") ? " lost to a delete in " : " lost to a write in ",
                      "winner");
  }
  puts(record_number(r, "is_description") ? " (cannot be restored)" : "");
}

static void print_details(const struct record *r) {
  record_print_text(r, "conflict: ", "id");
  print_time(r, ", logged at ", "time_ms");
  print_key(r, "\nkey:      ");
  if (record_number(r, "is_description"))
    record_print_text(r, "\nlost:     ", "value");
  else
    record_print_quoted(r, "\nvalue:    ", "value");
  cli_print_deadline(record_number(r, "expires_ms"));
  if (has_winner(r)) {
    record_print_text(r, "\nwritten:  in ", "cluster");
    print_time(r, " at ", "written_ms");
    record_print_text(r, record_number(r, "winner_deleted") ? "\nlost to:  a delete in " : "\nlost to:  a write in ",
                      "winner");
    print_time(r, " at ", "winner_ms");
  }
  putchar('\n');
  if (record_number(r, "is_description"))
    puts("The log only describes this loss, so it cannot be restored. Repeat increments and TTL changes by hand, and "
         "take a "
         "collection from a backup of its cluster.");
}

static bool parse_positive(const char *command, const char *what, const char *text, uint64_t *out) {
  return !text || parse_number(text, 1, INT64_MAX, out) ||
         cli_wrong(command, "%s: '%.50s' is not a whole number above 0", what, text);
}

static struct { const char *from, *limit; } flag;

static int list(struct cli_call *c) {
  static const struct record_layout layout = {print_line, .none = "no conflicts"};
  struct record_output out;
  uint64_t from = 1, limit = INT64_MAX;
  if (!parse_positive(c->name, "--from", flag.from, &from) || !parse_positive(c->name, "--limit", flag.limit, &limit))
    return EXIT_CONFIG;
  int code = records_open(&out, c, &layout);
  while (code == EXIT_OK && out.printed < limit) {
    const struct number_text first = record_unsigned(from), left = record_unsigned(limit - out.printed);
    code = records_print(&out, WORDS("DW.CONFLICTS", "LIST", "FROM", first.text, "COUNT", left.text));
    if (out.last_id < from) break;
    from = out.last_id + 1;
  }
  return records_close(&out, code);
}

static int show(struct cli_call *c) {
  uint64_t id;
  if (!parse_positive(c->name, "ID", c->word[1], &id)) return EXIT_CONFIG;
  return records_show(c, &(struct record_layout){.print = print_details}, WORDS("DW.CONFLICTS", "SHOW", c->word[1]));
}

static int restore(struct cli_call *c) {
  uint64_t id;
  if (!parse_positive(c->name, "ID", c->word[1], &id)) return EXIT_CONFIG;
  return cli_change(c, WORDS("DW.CONFLICTS", "RESTORE", c->word[1]));
}

/* clang-format off */
static const struct cli_family family = {
  .summary = "review the values that lost to concurrent writes",
  .feature = MULTI_PRIMARY};
cli_table cli_conflicts = {
  {"conflicts", "list", "NODE", 1, 1, list, CLI_ACTS | CLI_DIALS, "list the values that lost to concurrent writes",
   "Lists the conflict log of NODE's cluster, oldest first, with the first 256 bytes of each value. It leaves out keys "
   "that the user may not read.",
   FLAGS(OPTION("--from", "ID", flag.from, "begin at this conflict"),
         OPTION("--limit", "N", flag.limit, "list at most this many conflicts"),
         AS_JSON), .family = &family},
  {"conflicts", "show", "NODE ID", 2, 2, show, CLI_ACTS | CLI_DIALS, "show one conflict with its whole value",
   "Shows a losing value, and where and when it and the winner were written. For a lost collection, lost "
   "increments or a lost TTL change, the log has only a description, which cannot be restored.", FLAGS(AS_JSON)},
  {"conflicts", "restore", "NODE ID", 2, 2, restore, CLI_ACTS | CLI_DIALS, "write a losing value again",
   "Replaces the key's current value with the losing value. This is an ordinary write, which reaches the other "
   "clusters. The conflict stays in the log." TO_PRIMARY, NO_FLAGS},
  {0}};
