/* `dabbawal prepared` lists prepared transactions and forces their outcome, through DW.PREPARED and DW.FORCE. */
#include <string.h>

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

static struct { bool force, json; } flag;

static int list(struct cli_call *c) {
  static const struct record_layout locks = {print_lock, .none = "no locks"},
                                    transactions = {print_transaction, .none = "no prepared transactions"};
  return records_show(c, c->word[1] ? &locks : &transactions, WORDS("DW.PREPARED", c->word[1]));
}

static int resolve(struct cli_call *c) {
  const bool forgets = strcmp(c->word[2], "forget") == 0;
  if (!forgets && strcmp(c->word[2], "commit") != 0 && strcmp(c->word[2], "abort") != 0)
    return cli_fail(c->name, EXIT_CONFIG, "the outcome must be commit, abort or forget");
  fprintf(stderr, "warning: %s\n",
          forgets ? "a participant that has not committed yet may abort once the decision is forgotten."
                  : "this forces the outcome in one cluster only. If another participant has the opposite outcome, "
                    "only a part of the transaction takes effect.");
  if (!flag.force)
    return cli_fail(c->name, EXIT_CONFIG, "nothing was done; check the other participants, then add --force");
  const int code = cli_send(c, WORDS("DW.FORCE", c->word[2], c->word[1]));
  /* The node has accepted the id as a UUID, so it needs no escaping. */
  if (code == EXIT_OK && flag.json) printf("{\"id\":\"%s\",\"forced\":\"%s\"}\n", c->word[1], c->word[2]);
  if (code == EXIT_OK && !flag.json) puts("OK");
  return code;
}

/* clang-format off */
static const struct cli_family family = {.summary = "list or resolve two-phase commits", .feature = "two-phase commit"};
cli_table cli_prepared = {
  {"prepared", "list", "NODE [ID]", 1, 2, list, CLI_ACTS | CLI_DIALS, "list the transactions of two-phase commits",
   "Lists the transactions of NODE's cluster that are prepared or wait for a confirmation, with their age and first "
   "locked keys. With an ID, lists all locks of that transaction. It leaves out keys that the user may not read. See "
   "docs/guides/two-phase-commit.md.", FLAGS(AS_JSON), .family = &family},
  {"prepared", "resolve", "NODE ID commit|abort|forget", 3, 3, resolve, CLI_ACTS | CLI_DIALS,
   "force the outcome of a prepared transaction",
   "Commits or aborts a prepared transaction in NODE's cluster only, whatever its decider says. The outcome forget "
   "stops waiting for the confirmations of a committed one. The audit log records the command." TO_PRIMARY,
   FLAGS(SWITCH("--force", flag.force, "accept that other participants may have the opposite outcome"),
         SWITCH("--json", flag.json, "print JSON"))},
  {0}};
