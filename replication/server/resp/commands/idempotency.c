/* DW.OUTCOME, DW.REPEATING and the reservation commands DW.RESERVE, DW.CONFIRM and DW.CANCEL. Except for DW.REPEATING,
 * they behave like the corresponding functions in dabbawal.h.
 *
 * They wait for their commit on a worker thread, because the call may have to upgrade the cluster to format 2 first. */
#include "engine/txn/reservations.h"
#include "engine/txn/token_internal.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/topology.h"

#define REPEATING_MAX 1024u /* a router has at most this many requests of one client in flight */
#define WRITES .writes = true, .not_started = "the command was not run"

struct request {
  dw_token id;
  struct write_token token; /* from DW.ONCE or DW.TOKEN */
  uint64_t fingerprint, hold_ms;
  long long amount;
  int64_t left;
};

static int parse_id(struct admin_call *call) {
  struct request *k = call->state;
  if (!token_argument(call->c, &call->cmd, 1, &k->id)) return ADMIN_REPLIED;
  k->token = call->c->tokens.current;
  if (k->token.source == FROM_DW_TOKEN && memcmp(&k->token.id, &k->id, sizeof k->id) == 0)
    k->token.source = NO_TOKEN; /* the reservation already records this ID */
  if (k->token.source) k->fingerprint = command_fingerprint(&call->cmd, call->db);
  return DW_OK;
}

/* A token or id tells nothing about its shard, and another shard would answer that it does not know it. */
static int parse_id_and_key(struct admin_call *call) {
  if (parse_id(call)) return ADMIN_REPLIED;
  if (call->cmd.argc > 2 || !shard_in_use(call->e)) return DW_OK;
  const struct shard_map *map = topology_map(call->c->l);
  if (!map) return DW_NO_MEMORY;
  if (!shard_map_has_others(map) && !map->shards[map->self].is_removed) return DW_OK;
  return dw_fail(DW_INVALID, "nothing was done: with several shards, a key of the write or the reservation must follow "
                             "the token");
}

/* The runner would note the LSN only after a success, but a call that is in doubt has one too. */
static void note_lsn(struct admin_call *call) {
  conn_wrote(call->c, call->lsn);
  call->lsn = 0;
}

/* ---- DW.OUTCOME and DW.REPEATING, which are exempt from admission control and rate limits ---------- */

static int find_outcome(struct admin_call *call) {
  const dw_bytes key = admin_arg(call, 2);
  return token_outcome(call->e, &call->write, &((struct request *)call->state)->id,
                       call->cmd.argc > 2 ? key.data : NULL, key.size, &call->lsn);
}

static void send_outcome(struct admin_call *call) {
  const dw_lsn lsn = call->lsn;
  note_lsn(call);
  if (call->rc == DW_OK) resp_int(&call->c->output.buf, (long long)lsn);
  if (call->rc == DW_NOT_FOUND) resp_nil(&call->c->output.buf, call->proto);
  if (call->rc == DW_OK || call->rc == DW_NOT_FOUND) call->rc = ADMIN_REPLIED;
}

ADMIN_COMMAND(cmd_dw_outcome) = {.parse = parse_id_and_key,
                                 .max_args = 3,
                                 .run = find_outcome,
                                 .finish = send_outcome,
                                 .state_bytes = sizeof(struct request),
                                 WRITES};

static int parse_tokens(struct admin_call *call) {
  if (call->cmd.argc - 1 > REPEATING_MAX)
    return dw_fail(DW_INVALID, "DW.REPEATING accepts at most %u tokens", REPEATING_MAX);
  for (size_t i = 1; i < call->cmd.argc; i++)
    if (!token_argument(call->c, &call->cmd, i, (dw_token *)call->state + i - 1)) return ADMIN_REPLIED;
  return DW_OK;
}

static int revoke_skipped(struct admin_call *call) {
  return token_revoke_skipped(call->e, &call->write, call->state, call->cmd.argc - 1, &call->lsn);
}

ADMIN_COMMAND(cmd_dw_repeating) = {.parse = parse_tokens,
                                   .run = revoke_skipped,
                                   .finish = note_lsn,
                                   .state_bytes = REPEATING_MAX * sizeof(dw_token),
                                   WRITES};

/* ---- reservations ---------------------------------------------------------------------------------- */

static int record_token(void *arg, struct write_view *v, dw_batch *out) {
  const struct admin_call *call = arg;
  const struct request *k = call->state;
  return token_record_use(&k->token, k->fingerprint, cmd_is(&call->cmd, 0, "dw.reserve"), v, out);
}

static int parse_reserve(struct admin_call *call) {
  struct request *k = call->state;
  if (parse_id(call)) return ADMIN_REPLIED;
  if (!cmd_int(&call->cmd, 3, &k->amount) || !cmd_number(&call->cmd, 4, 0, INT64_MAX, &k->hold_ms)) {
    conn_error(call->c, NOT_AN_INTEGER);
    return ADMIN_REPLIED;
  }
  call->work.source = admission_source(call->c, call->cmd.argl[2]);
  return admission_charge_user(call->c) ? DW_OVERLOADED : DW_OK;
}

static int reserve(struct admin_call *call) {
  struct request *k = call->state;
  const struct conditional_write record = {record_token, call};
  const int rc = reservation_take(call->e, &call->write, &k->id, call->cmd.argv[2], call->cmd.argl[2], k->amount,
                                  k->hold_ms, k->token.source ? &record : NULL, &call->lsn);
  if (!dw_added(&k->left, 1)) k->left = -1;
  return rc;
}

static void send_remainder(struct admin_call *call) {
  note_lsn(call);
  if (call->rc) return;
  const int64_t left = ((struct request *)call->state)->left;
  if (left < 0)
    conn_error(call->c, "DONE this reservation has already been made, but its reply was not stored");
  else
    resp_int(&call->c->output.buf, left);
  call->rc = ADMIN_REPLIED;
}

ADMIN_COMMAND(start_reserve) = {
    .parse = parse_reserve, .run = reserve, .finish = send_remainder, .state_bytes = sizeof(struct request), WRITES};

static enum handled cmd_dw_reserve(struct conn *c, const struct cmd *cmd) {
  if (c->db) return conn_error(c, "ERR DW.RESERVE works in database 0 only");
  return admission_overload_waits(c, cmd) ? HANDLE_LATER : start_reserve(c, cmd);
}

/* The rate limit must not keep a user from ending a reservation. */
static int parse_end(struct admin_call *call) {
  const int rc = parse_id_and_key(call);
  if (rc) return rc;
  call->work.source = admission_source(call->c, 0);
  call->work.source.priority = admission_priority(call->e, PRIORITY_CRITICAL);
  return DW_OK;
}

/* Checks that the user may write the reservation's counter, whose key is not among the command's arguments. The
 * check runs in log order, because the write that made the reservation may still be in doubt. */
static int check_counter(void *arg, struct write_view *v, dw_batch *out) {
  struct admin_call *call = arg;
  struct reservation r = {.state = 0};
  (void)out;
  const int rc = reservation_get(v, ((struct request *)call->state)->id.bytes, &r);
  call->key_denied = rc == DW_OK && r.amount && !user_may_key(call->user, PERM_WRITE, r.key.data, r.key.len);
  buf_free(&r.key);
  return rc == DW_NOT_FOUND ? reservation_fail_missing(v, &((struct request *)call->state)->id) : rc;
}

static int end_reservation(struct admin_call *call) {
  const struct request *k = call->state;
  const struct conditional_write check = {check_counter, call}, record = {record_token, call};
  const int rc = call->user ? reservation_write(call->e, &call->write, &k->id, &check, &call->lsn) : DW_OK;
  if (rc || call->key_denied) return rc;
  return reservation_finish(call->e, &call->write, &k->id,
                            cmd_is(&call->cmd, 0, "dw.confirm") ? RESERVATION_CONFIRMED : RESERVATION_CANCELLED,
                            k->token.source ? &record : NULL, &call->lsn);
}

ADMIN_COMMAND(end_command) = {.parse = parse_end,
                              .max_args = 3,
                              .run = end_reservation,
                              .finish = note_lsn,
                              .state_bytes = sizeof(struct request),
                              .key_rights = PERM_WRITE,
                              WRITES};

/* clang-format off */
#define WAITS (CMD_WRITE | CMD_BAD_MULTI)
#define OURS "Not in Redis."
static struct cmd_spec specs[] = {
    COMMAND("dw.outcome", -2, WAITS, PERM_WRITE, cmd_dw_outcome, NULL, SECOND_KEY, "dabbawal", "token [key]",
            "Returns the LSN of the write or reservation with this idempotency token. If there is none, returns nil and revokes the token, so that a write that arrives late with this token is rejected. With several shards, it needs a key of the write.", OURS),
    COMMAND("dw.repeating", -2, WAITS, PERM_WRITE, cmd_dw_repeating, NULL, NO_KEY, "dabbawal", "token [token ...]",
            "Used by `dabbawal-router` before it repeats a pipeline. Takes up to 1,024 idempotency tokens in the order of their writes, and revokes each unused one that precedes a used one.", OURS),
    COMMAND("dw.reserve", 5, WAITS, READ_AND_WRITE, cmd_dw_reserve, NULL, SECOND_KEY, "dabbawal", "token key amount ms",
            "Reserves an amount from the counter at the key: subtracts the amount and returns the remaining value. The amount is added back after ms milliseconds unless DW.CONFIRM confirms the reservation. The token identifies the reservation. Works only in database 0.", OURS),
    COMMAND("dw.confirm", -2, WAITS, PERM_WRITE, end_command, NULL, SECOND_KEY, "dabbawal", "token [key]", "Confirms a reservation made with DW.RESERVE, so that its amount is not added back to the counter. With several shards, it needs the counter's key.", OURS),
    COMMAND("dw.cancel", -2, WAITS, PERM_WRITE, end_command, NULL, SECOND_KEY, "dabbawal", "token [key]", "Cancels a reservation made with DW.RESERVE and adds its amount back to the counter. With several shards, it needs the counter's key.", OURS),
};
/* clang-format on */
COMMAND_LIST(idempotency_commands, specs);
