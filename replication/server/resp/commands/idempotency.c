/* DW.OUTCOME, DW.REPEATING and the reservation commands DW.RESERVE, DW.CONFIRM and DW.CANCEL. Except for DW.REPEATING,
 * they behave like the corresponding functions in dabbawal.h.
 *
 * They wait for their commit on a worker thread, because the call may have to upgrade the cluster to format 2 first. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"
#include "replication/server/resp/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/write_admission.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

#define REPEATING_MAX 1024u /* a router has at most this many requests of one client in flight */

enum ask { OUTCOME, REPEATING, RESERVE, CONFIRM, CANCEL };

struct request_work {
  struct work w;
  enum ask ask;
  dw_token id;
  struct write_token token; /* from DW.ONCE or DW.TOKEN */
  uint64_t fingerprint;
  const struct user_record
      *user; /* for CONFIRM and CANCEL: the user to check, borrowed from the connection; else NULL */
  bool forbidden;
  dw_write_options wo;
  long long amount, hold_ms;
  int64_t left;
  int rc;
  dw_lsn lsn;
  struct dw_message error;
  size_t klen;
  uint8_t key[]; /* for REPEATING: the tokens */
};

/* Checks that the user may write the reservation's counter, whose key is not among the command's arguments. The
 * check runs in log order, because the write that made the reservation may still be in doubt. */
static int check_counter(void *arg, struct write_view *v, dw_batch *out) {
  struct request_work *k = arg;
  struct reservation r = {.state = 0};
  (void)out;
  const int rc = reservation_get(v, k->id.bytes, &r);
  k->forbidden = rc == DW_OK && !user_may_key(k->user, PERM_WRITE, r.key.data, r.key.len);
  buf_free(&r.key);
  if (rc != DW_NOT_FOUND) return rc;
  return dw_fail(rc, "nothing was done: the reservation does not exist, or it ended more than a day ago");
}

static int record_token(void *arg, struct write_view *v, dw_batch *out) {
  const struct request_work *k = arg;
  return token_record_use(&k->token, k->fingerprint, k->ask == RESERVE, v, out);
}

static void run_request(struct work *w) {
  struct request_work *k = (struct request_work *)w;
  const struct conditional_write record = {record_token, k}, *also = k->token.source ? &record : NULL;
  switch (k->ask) {
  case OUTCOME: k->rc = dw_outcome(w->e, &k->wo, &k->id, &k->lsn); break;
  case REPEATING:
    k->rc = token_revoke_skipped(w->e, &k->wo, (const dw_token *)k->key, k->klen / sizeof(dw_token), &k->lsn);
    break;
  case RESERVE:
    k->rc = reservation_take(w->e, &k->wo, &k->id, k->key, k->klen, k->amount, (uint64_t)k->hold_ms, also, &k->lsn);
    (void)dw_added(&k->left, 1);
    break;
  case CONFIRM: k->rc = reservation_finish(w->e, &k->wo, &k->id, RESERVATION_CONFIRMED, also, &k->lsn); break;
  case CANCEL: k->rc = reservation_finish(w->e, &k->wo, &k->id, RESERVATION_CANCELLED, also, &k->lsn); break;
  }
}

static bool run(struct work *w) {
  struct request_work *k = (struct request_work *)w;
  if (k->user) k->rc = reservation_write(w->e, &k->wo, &k->id, &(struct conditional_write){check_counter, k}, &k->lsn);
  if (k->rc == DW_OK && !k->forbidden) run_request(w);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void after(struct work *w) {
  struct request_work *k = (struct request_work *)w;
  struct buf *out = &w->c->output.buf;
  conn_wrote(w->c, k->lsn);
  if (k->forbidden)
    auth_refuse_key(w->c, k->ask == CONFIRM ? "dw.confirm" : "dw.cancel");
  else if (k->rc == DW_NOT_FOUND && k->ask == OUTCOME)
    resp_nil(out, w->c->proto);
  else if (k->rc)
    reply_rc(w->c, k->rc, &k->error);
  else if (k->ask == OUTCOME)
    resp_int(out, (long long)k->lsn);
  else if (k->ask == RESERVE)
    resp_int(out, k->left);
  else
    resp_simple(out, "OK");
  free(k);
}

static enum handled ask(struct conn *c, const struct cmd *cmd, enum ask what) {
  if (what == RESERVE && admission_bulk_waits(c)) return HANDLE_LATER;
  struct request_work *k = calloc(1, sizeof *k + (what == RESERVE ? cmd->argl[2] : 0));
  if (!k) {
    conn_error(c, "OOM out of memory; the command was not run");
    return HANDLED;
  }
  const bool known = token_argument(c, cmd, 1, &k->id);
  k->w = (struct work){.run = run, .after = after, .writes = true};
  k->ask = what;
  k->wo = c->write;
  k->token = c->tokens.current;
  if (k->token.source == FROM_DW_TOKEN && memcmp(&k->token.id, &k->id, sizeof k->id) == 0)
    k->token.source = NO_TOKEN; /* the reservation already records this ID */
  if (k->token.source) k->fingerprint = command_fingerprint(cmd, c->db);
  if (what == CONFIRM || what == CANCEL) k->user = auth_user_for_worker(c, PERM_WRITE);
  if (!known ||
      (what == RESERVE && (!cmd_int(cmd, 3, &k->amount) || !cmd_int(cmd, 4, &k->hold_ms) || k->hold_ms < 0))) {
    free(k);
    if (known) conn_error(c, NOT_AN_INTEGER);
    return HANDLED;
  }
  if (what == RESERVE) {
    k->klen = cmd->argl[2];
    if (k->klen) memcpy(k->key, cmd->argv[2], k->klen);
  }
  /* The rate limit must not keep a user from ending a reservation, or from resolving a write that is in doubt. */
  if (what != OUTCOME) k->w.source = admission_source(c, k->klen);
  if (what == CONFIRM || what == CANCEL) k->w.source.priority = admission_priority(c->s->e, PRIORITY_CRITICAL);
  if (what == RESERVE && admission_charge_user(c)) {
    reply_rc(c, DW_OVERLOADED, dw_error());
    free(k);
    return HANDLED;
  }
  work_start(c, &k->w);
  return HANDLED;
}

static enum handled cmd_dw_outcome(struct conn *c, const struct cmd *cmd) {
  return ask(c, cmd, OUTCOME);
}

/* Like DW.OUTCOME, it is exempt from admission control and rate limits. */
static enum handled cmd_dw_repeating(struct conn *c, const struct cmd *cmd) {
  const size_t count = cmd->argc - 1;
  if (count > REPEATING_MAX) {
    conn_error(c, "ERR DW.REPEATING accepts at most %u tokens", REPEATING_MAX);
    return HANDLED;
  }
  struct request_work *k = calloc(1, sizeof *k + count * sizeof(dw_token));
  if (!k) {
    conn_error(c, "OOM out of memory; the command was not run");
    return HANDLED;
  }
  for (size_t i = 0; i < count; i++) {
    if (token_argument(c, cmd, 1 + i, (dw_token *)k->key + i)) continue;
    free(k);
    return HANDLED;
  }
  k->w = (struct work){.run = run, .after = after, .writes = true};
  k->ask = REPEATING;
  k->wo = c->write;
  k->klen = count * sizeof(dw_token);
  work_start(c, &k->w);
  return HANDLED;
}

static enum handled cmd_dw_reserve(struct conn *c, const struct cmd *cmd) {
  if (!c->db) return ask(c, cmd, RESERVE);
  conn_error(c, "ERR DW.RESERVE works in database 0 only");
  return HANDLED;
}
static enum handled cmd_dw_confirm(struct conn *c, const struct cmd *cmd) {
  return ask(c, cmd, CONFIRM);
}
static enum handled cmd_dw_cancel(struct conn *c, const struct cmd *cmd) {
  return ask(c, cmd, CANCEL);
}

/* clang-format off */
#define WAITS (CMD_WRITE | CMD_BAD_MULTI)
#define OURS "Not in Redis."
static struct cmd_spec specs[] = {
    COMMAND("dw.outcome", 2, WAITS, PERM_WRITE, cmd_dw_outcome, NULL, NO_KEY, "dabbawal", "token",
            "Returns the LSN of the write or reservation with this idempotency token. If there is none, returns nil and revokes the token, so that a write that arrives late with this token is rejected.", OURS),
    COMMAND("dw.repeating", -2, WAITS, PERM_WRITE, cmd_dw_repeating, NULL, NO_KEY, "dabbawal", "token [token ...]",
            "Used by `dabbawal-router` before it repeats a pipeline. Takes up to 1,024 idempotency tokens in the order of their writes, and revokes each unused one that precedes a used one.", OURS),
    COMMAND("dw.reserve", 5, WAITS, READ_AND_WRITE, cmd_dw_reserve, NULL, SECOND_KEY, "dabbawal", "token key amount ms",
            "Reserves an amount from the counter at the key: subtracts the amount and returns the remaining value. The amount is added back after ms milliseconds unless DW.CONFIRM confirms the reservation. The token identifies the reservation. Works only in database 0.", OURS),
    COMMAND("dw.confirm", 2, WAITS, PERM_WRITE, cmd_dw_confirm, NULL, NO_KEY, "dabbawal", "token", "Confirms a reservation made with DW.RESERVE, so that its amount is not added back to the counter.", OURS),
    COMMAND("dw.cancel", 2, WAITS, PERM_WRITE, cmd_dw_cancel, NULL, NO_KEY, "dabbawal", "token", "Cancels a reservation made with DW.RESERVE and adds its amount back to the counter.", OURS),
};
/* clang-format on */
COMMAND_LIST(idempotency_commands, specs);
