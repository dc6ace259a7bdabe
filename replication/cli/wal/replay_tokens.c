/* See replay_tokens.h. */
#include "replication/cli/wal/replay_tokens.h"

#include <stdio.h>
#include <string.h>

#include "engine/prepared/record.h"
#include "replication/cli/wal/replay_missing.h"

typedef unsigned long long ull;

static bool is_replayed(const struct replay_token *t) {
  return !t->known && !t->is_left_out;
}

/* The primary has already subtracted what it still holds. Such a confirmation is then skipped, as after a retry. */
static int confirm_held(struct replay *r) {
  int rc = DW_OK;
  bool has_asked = false;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const struct replay_token *one = &r->names->list[i];
    const void *argv[] = {"DW.CONFIRM", one->token};
    if (!one->confirms || one->is_pending || one->is_left_out) continue;
    has_asked = true;
    rc = replay_ask(r, (struct question){.what = ASKED_TO_CONFIRM}, 2, argv,
                    (const size_t[]){strlen(argv[0]), TOKEN_BYTES});
    if (rc == DW_OK && r->expected == GROUP_OPS) rc = replay_await(r);
  }
  if (rc == DW_OK) rc = replay_await(r);
  return rc || !has_asked ? rc : replay_tokens_look_up(r);
}

int replay_tokens_look_up(struct replay *r) {
  int rc = DW_OK;
  r->named = 0;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const struct replay_token *one = &r->names->list[i];
    const void *argv[] = {"DW.BOOKED", one->token, "CONFIRMED"};
    rc = replay_ask(r, (struct question){.what = one->confirms ? ASKED_CONFIRMED : ASKED_NAME}, one->confirms ? 3 : 2,
                    argv, (const size_t[]){strlen(argv[0]), TOKEN_BYTES, strlen(argv[2])});
    if (rc == DW_OK && (r->expected == GROUP_OPS || i + 1 == r->names->n)) rc = replay_await(r);
  }
  r->names->whole = true;
  return rc;
}

static void add_to_group(struct token_group *group, const struct replay_token *one) {
  dw_token *token = &group->at[group->count++];
  memcpy(token->bytes, one->token, TOKEN_BYTES);
  if (one->is_transaction) group->at[group->count++] = prepared_lasting_token(token);
}

static int record_all(struct replay *r, bool pending) {
  struct token_group writes = {.pending = pending}, reservations = {.pending = pending, .confirmed = true};
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < r->names->n; i++) {
    const struct replay_token *one = &r->names->list[i];
    struct token_group *group = one->confirms ? &reservations : &writes;
    if (is_replayed(one) && (pending || !one->stays_pending)) add_to_group(group, one);
    if (group->count >= GROUP_OPS) rc = replay_record(r, group);
  }
  if (rc == DW_OK) rc = replay_record(r, &writes);
  return rc ? rc : replay_record(r, &reservations);
}

void replay_tokens_print(const struct replay_tokens *tokens) {
  printf("All keys were replayed, so do not run the replay again. To finish it, send these commands:\n");
  for (const struct replay_token *one = tokens->list; one < tokens->list + tokens->n; one++) {
    struct token_group group;
    group.count = 0;
    if (is_replayed(one) && !one->stays_pending) add_to_group(&group, one);
    for (size_t i = 0; i < group.count; i++)
      printf("DW.REPLAYED %s%s\n", one->confirms ? "CONFIRMED " : "", prepared_id_text(&group.at[i]).text);
  }
}

static bool records_any(const struct replay_tokens *tokens, const struct replay_options *o) {
  for (size_t i = 0; i < tokens->n && !o->dry_run; i++)
    if (is_replayed(&tokens->list[i])) return true;
  return false;
}

/* A replay adds up the writes of many tokens, so its own commits cannot be split by token again. */
static int check_earlier_replay(const struct replay_tokens *tokens, const struct replay_options *o) {
  for (size_t i = 0; i < tokens->n && !o->dry_run; i++) {
    const struct replay_token *one = &tokens->list[i];
    if (one->stays_pending && one->known)
      return dw_fail(DW_CONFLICT,
                     "no key was written: this file holds an earlier replay from LSN %llu on, and a client may have "
                     "retried one of its writes since. Replay the earlier file again, and apply this file's other "
                     "writes by hand; `dabbawal diverged show` lists them",
                     (ull)one->lsn);
    if (one->stays_pending && o->only_missing)
      return dw_fail(DW_CONFLICT,
                     "no key was written: this file holds an earlier replay from LSN %llu on, which does not show the "
                     "keys of each idempotency token. Replay this file without --only-missing",
                     (ull)one->lsn);
  }
  return DW_OK;
}

/* A client may have used a token since it was looked up. Once it is pending, the answer is final. */
static int stop_retries(struct replay *r) {
  const int rc = record_all(r, true);
  return rc ? rc : replay_tokens_look_up(r);
}

/* Once a run has passed the check, the tokens that the primary knows may be those that the run itself has recorded. */
static int check_once(struct replay *r) {
  struct token_group passed = {.at = {replay_run_fact(&r->run, RUN_WAS_CHECKED)}, .count = r->run.id[0] != 0};
  bool has_passed = false;
  int rc = r->report.options->resume ? replay_ask_fact(r, passed.at[0], &has_passed) : DW_OK;
  if (rc == DW_OK) rc = replay_await(r);
  if (rc || has_passed) return rc;
  rc = check_earlier_replay(r->names, r->report.options);
  return rc ? rc : replay_record(r, &passed);
}

int replay_tokens_begin(struct replay *r, const char *file) {
  const struct replay_options *o = r->report.options;
  int rc = o->resume ? DW_OK : check_earlier_replay(r->names, o);
  if (rc == DW_OK && !o->dry_run) rc = replay_run_open(&r->run, r->erased.address, file, records_any(r->names, o), o);
  if (rc == DW_OK && o->only_missing) rc = replay_missing_choose(r, file);
  const bool records = records_any(r->names, o);
  if (rc == DW_OK && records) rc = stop_retries(r);
  if (rc == DW_OK) rc = check_once(r);
  return rc || !records ? rc : confirm_held(r);
}

int replay_tokens_finish(struct replay *r) {
  return r->report.options->dry_run ? DW_OK : record_all(r, false);
}
