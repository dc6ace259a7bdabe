/* Writes that happen once, and stock that is given out once: DW.TOKEN DW.OUTCOME DW.RESERVE DW.CONFIRM DW.CANCEL, as
 * dabbawal.h has them.
 *
 * All but DW.TOKEN wait for a commit, in a worker: what they call may also have to take the cluster to format 2 first.
 */
#include <stdio.h>
#include <stdlib.h>

#include "engine/reservations.h"
#include "replication/server/resp/internal.h"
#include "wal/base/status.h"

#define UUID_TEXT 36u

/* Its 16 bytes, or a UUID as people write it. */
static bool token_bytes(const struct cmd *cmd, size_t i, dw_token *t) {
  static const char digits[] = "0123456789abcdef";
  const uint8_t *p = cmd->argv[i];
  if (cmd->argl[i] == sizeof t->bytes) memcpy(t->bytes, p, sizeof t->bytes);
  if (cmd->argl[i] != UUID_TEXT) return cmd->argl[i] == sizeof t->bytes;
  for (size_t at = 0, n = 0; at < UUID_TEXT; at++) {
    const bool dash = at == 8 || at == 13 || at == 18 || at == 23;
    const char *digit = dash || !p[at] ? NULL : strchr(digits, p[at] | 32);
    if (dash ? p[at] != '-' : !digit) return false;
    if (dash) continue;
    t->bytes[n / 2] = (uint8_t)(t->bytes[n / 2] << 4 | (digit - digits));
    n++;
  }
  return true;
}

static bool token_get(const struct cmd *cmd, size_t i, dw_token *t) {
  return token_bytes(cmd, i, t) && t->bytes[6] >> 4 == 7 && t->bytes[8] >> 6 == 2;
}

static void token_text(const dw_token *t, char out[UUID_TEXT + 1]) {
  for (size_t i = 0, at = 0; i < sizeof t->bytes; i++) {
    if (i == 4 || i == 6 || i == 8 || i == 10) out[at++] = '-';
    at += (size_t)snprintf(out + at, UUID_TEXT + 1 - at, "%02x", t->bytes[i]);
  }
}

static enum handled no_token(struct conn *c) {
  conn_error(c, "ERR a token is a UUID of version 7: 16 bytes, or as text");
  return HANDLED;
}

static enum handled cmd_dw_token(struct conn *c, const struct cmd *cmd) {
  char text[UUID_TEXT + 1];
  dw_token t;
  if (cmd->argc > 2 || (cmd->argc == 2 && !token_get(cmd, 1, &t))) return no_token(c);
  if (cmd->argc == 2) {
    c->token = t;
    c->named = true;
    resp_simple(&c->out, "OK");
  } else if (dw_token_make(&t) == DW_OK) {
    token_text(&t, text);
    resp_bulk_str(&c->out, text);
  } else {
    conn_error(c, "ERR %s", dw_last_error());
  }
  return HANDLED;
}

/* ---- in a worker ----------------------------------------------------------------------------------- */

enum ask { OUTCOME, RESERVE, CONFIRM, CANCEL };

struct asking {
  struct work w;
  enum ask ask;
  dw_token id;
  const struct user_record *user; /* CONFIRM, CANCEL: access_lend */
  bool forbidden;
  dw_write_options wo;
  long long amount, hold_ms;
  int64_t left;
  int rc;
  dw_lsn lsn;
  char error[200];
  size_t klen;
  uint8_t key[];
};

/* The command does not name the counter that it changes. In the log's order: the reservation may be in doubt. */
static int check_counter(void *arg, struct exact_view *v, dw_batch *out) {
  struct asking *k = arg;
  struct reservation r = {.state = 0};
  (void)out;
  const int rc = reservation_look(v, k->id.bytes, &r);
  k->forbidden = rc == DW_OK && !user_may_key(k->user, RIGHT_WRITE, r.key.data, r.key.len);
  buf_free(&r.key);
  if (rc != DW_NOT_FOUND) return rc;
  return dw_fail(rc, "nothing was done: there is no such reservation, or it has ended more than a day ago");
}

static void carry_out(struct work *w) {
  struct asking *k = (struct asking *)w;
  switch (k->ask) {
  case OUTCOME: k->rc = dw_outcome(w->e, &k->wo, &k->id, &k->lsn); break;
  case RESERVE:
    k->rc = dw_reserve(w->e, &k->wo, &k->id, k->key, k->klen, k->amount, (uint64_t)k->hold_ms, &k->lsn);
    (void)dw_added(&k->left, 1);
    break;
  case CONFIRM: k->rc = dw_confirm(w->e, &k->wo, &k->id, &k->lsn); break;
  case CANCEL: k->rc = dw_cancel(w->e, &k->wo, &k->id, &k->lsn); break;
  }
}

static bool run(struct work *w) {
  struct asking *k = (struct asking *)w;
  if (k->user) k->rc = exact_write(w->e, &k->wo, NULL, &(struct exact_write){check_counter, k}, &k->lsn);
  if (k->rc == DW_OK && !k->forbidden) carry_out(w);
  if (k->rc) snprintf(k->error, sizeof k->error, "%s", dw_last_error());
  return false;
}

static void after(struct work *w) {
  struct asking *k = (struct asking *)w;
  struct buf *out = &w->c->out;
  if (k->lsn) w->c->last_lsn = k->lsn;
  if (k->forbidden)
    access_refuse_key(w->c, k->ask == CONFIRM ? "dw.confirm" : "dw.cancel");
  else if (k->rc == DW_NOT_FOUND && k->ask == OUTCOME)
    resp_nil(out, w->c->proto);
  else if (k->rc)
    reply_rc(w->c, out, k->rc, k->lsn, k->error);
  else if (k->ask == OUTCOME)
    resp_int(out, (long long)k->lsn);
  else if (k->ask == RESERVE)
    resp_int(out, k->left);
  else
    resp_simple(out, "OK");
  free(k);
}

static enum handled ask(struct conn *c, const struct cmd *cmd, enum ask what) {
  struct asking *k = calloc(1, sizeof *k + (what == RESERVE ? cmd->argl[2] : 0));
  if (!k) {
    conn_error(c, "OOM no memory");
    return HANDLED;
  }
  const bool known = token_get(cmd, 1, &k->id);
  k->w = (struct work){.run = run, .after = after, .writes = true};
  k->ask = what;
  k->wo = c->write;
  if (what == CONFIRM || what == CANCEL) k->user = access_lend(c, RIGHT_WRITE);
  if (!known ||
      (what == RESERVE && (!cmd_int(cmd, 3, &k->amount) || !cmd_int(cmd, 4, &k->hold_ms) || k->hold_ms < 0))) {
    free(k);
    if (!known) return no_token(c);
    conn_error(c, "ERR value is not an integer or out of range");
    return HANDLED;
  }
  if (what == RESERVE) {
    k->klen = cmd->argl[2];
    if (k->klen) memcpy(k->key, cmd->argv[2], k->klen);
  }
  work_start(c, &k->w);
  return HANDLED;
}

static enum handled cmd_dw_outcome(struct conn *c, const struct cmd *cmd) {
  return ask(c, cmd, OUTCOME);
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
    COMMAND("dw.token", -1, CMD_BAD_MULTI | CMD_PIPELINE, RIGHT_WRITE, cmd_dw_token, NULL, NO_KEY, "dabbawal", "[token]",
            "Names this connection's next write, or transaction, so that it happens once however often it is sent. Without a token: makes one.", OURS),
    COMMAND("dw.outcome", 2, WAITS, RIGHT_WRITE, cmd_dw_outcome, NULL, NO_KEY, "dabbawal", "token",
            "What became of the write with this token: its LSN, or nil, and then it can't happen any more.", OURS),
    COMMAND("dw.reserve", 5, WAITS, READ_AND_WRITE, cmd_dw_reserve, NULL, SECOND_KEY, "dabbawal", "token key amount ms",
            "Takes so much of a number for a time; answers what is left. What is not confirmed goes back. In database 0 only.", OURS),
    COMMAND("dw.confirm", 2, WAITS, RIGHT_WRITE, cmd_dw_confirm, NULL, NO_KEY, "dabbawal", "token", "Keeps what was reserved.", OURS),
    COMMAND("dw.cancel", 2, WAITS, RIGHT_WRITE, cmd_dw_cancel, NULL, NO_KEY, "dabbawal", "token", "Gives it back.", OURS),
};
/* clang-format on */
COMMAND_LIST(exact_commands, specs);
