/* `dabbawal prepared` lists prepared transactions and forces their outcome, through DW.PREPARED and DW.FORCE. */
#include <string.h>

#include "replication/cli/cli.h"
#include "replication/cli/links/records.h"
#include "replication/cli/wal/wal.h"
#include "replication/server/config/config.h"
#include "replication/server/status/status_fields.h"

static void print_decider(const struct record *r) {
  if (!record_number(r, "participants")) {
    fputs("\n  the application decides", stdout);
    return;
  }
  printf("\n  participant %llu of %llu; ", (unsigned long long)record_number(r, "participant"),
         (unsigned long long)record_number(r, "participants"));
  record_print_text(r, record_number(r, "participant") ? "decided by cluster " : "decided here, in cluster ",
                    "decider");
  if (record_bytes(r, "remotes").size) record_print_text(r, " at ", "remotes");
}

static void print_transaction(const struct record *r) {
  const uint64_t locks = record_number(r, "locks"), shown = record_number(r, "key_count");
  record_print_text(r, "", "id");
  record_print_text(r, ": ", "state");
  printf(" %s ago", words_time((double)record_number(r, "age_ms")).text);
  if (record_number(r, "restored")) fputs(", before a gap in the history; an operator must resolve it", stdout);
  print_decider(r);
  if (record_bytes(r, "unconfirmed").size) record_print_text(r, "\n  not confirmed by participant ", "unconfirmed");
  if (locks) fputs("\n  locks:", stdout);
  for (size_t i = 0; i < r->count; i++) {
    if (!bytes_are(r->at[i].name, "keys")) continue;
    putchar(' ');
    cli_print_bytes(r->at[i].value.data, r->at[i].value.size, true);
  }
  if (locks > shown) printf(" (%llu not shown)", (unsigned long long)(locks - shown));
  putchar('\n');
}

static void print_lock(const struct record *r) {
  const bool is_range = bytes_are(record_bytes(r, "kind"), "range");
  record_print_text(r, "db ", "db");
  record_print_text(r, ", ", "access");
  record_print_quoted(r, is_range ? ": keys from " : ": ", "key");
  if (is_range && record_bytes(r, "end").size) record_print_quoted(r, " up to ", "end");
  putchar('\n');
}

static int list(const char *command, int argc, char **argv) {
  struct record_output out = {.command = command};
  const char *rest[2] = {0};
  size_t count;
  if (!cli_arguments(command, argc, argv, &(struct cli_option){"--json", NULL, &out.json}, 1, rest, 1, 2, &count))
    return EXIT_CONFIG;
  out.none = count == 2 ? "no locks" : "no prepared transactions";
  out.print = count == 2 ? print_lock : print_transaction;
  return records_show(out, rest[0], (const char *[]){"DW.PREPARED", rest[1], NULL});
}

static int resolve(const char *command, int argc, char **argv) {
  const char *rest[3];
  bool force = false, json = false;
  const struct cli_option options[] = {{"--force", NULL, &force}, {"--json", NULL, &json}};
  size_t count;
  if (!cli_arguments(command, argc, argv, options, 2, rest, 3, 3, &count)) return EXIT_CONFIG;
  const bool forgets = strcmp(rest[2], "forget") == 0;
  if (!forgets && strcmp(rest[2], "commit") != 0 && strcmp(rest[2], "abort") != 0)
    return cli_fail(command, EXIT_CONFIG, "the outcome must be commit, abort or forget");
  fprintf(stderr, "warning: %s\n",
          forgets ? "a participant that has not committed yet may abort once the decision is forgotten."
                  : "this forces the outcome in one cluster only. If another participant has the opposite outcome, "
                    "only a part of the transaction takes effect.");
  if (!force) return cli_fail(command, EXIT_CONFIG, "nothing was done; check the other participants, then add --force");
  const int code = records_send(command, rest[0], (const char *[]){"DW.FORCE", rest[2], rest[1], NULL});
  /* The node has accepted the id as a UUID, so it needs no escaping. */
  if (code == EXIT_OK && json) printf("{\"id\":\"%s\",\"forced\":\"%s\"}\n", rest[1], rest[2]);
  if (code == EXIT_OK && !json) puts("OK");
  return code;
}

int cli_prepared(int argc, char **argv) {
  const char *verb = argc > 1 ? argv[1] : "";
  if (strcmp(verb, "list") == 0) return list("prepared list", argc - 1, argv + 1);
  if (strcmp(verb, "resolve") == 0) return resolve("prepared resolve", argc - 1, argv + 1);
  return cli_fail("prepared", EXIT_CONFIG, "expected list or resolve: see dabbawal prepared --help");
}
