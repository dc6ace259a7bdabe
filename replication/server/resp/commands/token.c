/* DW.TOKEN and DW.ONCE, and the rules that decide which command an idempotency token applies to. See exec/token.h. */
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/token.h"

#include <ctype.h>

#include "engine/prepared/record.h"
#include "engine/txn/token_internal.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/server_state.h"

#define UUID_TEXT 36u
#define RETRIES_MAX CONN_INFLIGHT_MAX

/* ---- parsing --------------------------------------------------------------------------------------- */

/* Accepts 16 bytes, or a UUID in its usual text form. */
static bool parse_uuid(const uint8_t *p, size_t len, dw_token *t) {
  static const char digits[] = "0123456789abcdef";
  *t = (dw_token){0};
  if (len == sizeof t->bytes) memcpy(t->bytes, p, len);
  if (len != UUID_TEXT) return len == sizeof t->bytes;
  for (size_t at = 0, n = 0; at < UUID_TEXT; at++) {
    const bool dash = at == 8 || at == 13 || at == 18 || at == 23;
    const char *digit = dash || !p[at] ? NULL : strchr(digits, tolower(p[at]));
    if (dash ? p[at] != '-' : !digit) return false;
    if (dash) continue;
    t->bytes[n / 2] = (uint8_t)(t->bytes[n / 2] << 4 | (digit - digits));
    n++;
  }
  return true;
}

bool token_parse(const struct cmd *cmd, size_t i, dw_token *t) {
  return parse_uuid(cmd->argv[i], cmd->argl[i], t) && token_valid(t);
}

bool token_argument(struct conn *c, const struct cmd *cmd, size_t i, dw_token *t) {
  if (token_parse(cmd, i, t)) return true;
  conn_error(c, NOT_A_TOKEN);
  return false;
}

/* ---- tokens kept for scripts that the client will resend after NOSCRIPT ----------------------------- */

struct retry {
  dw_token id;
  uint64_t fingerprint;
};

/* Removes the oldest entry with this token or, if `id` is NULL, with this fingerprint. False: there is none. */
static bool take_retry(struct buf *retries, const dw_token *id, uint64_t fingerprint, struct retry *found) {
  for (size_t at = 0; at < retries->len; at += sizeof *found) {
    memcpy(found, retries->data + at, sizeof *found);
    if (id ? memcmp(&found->id, id, sizeof *id) != 0 : found->fingerprint != fingerprint) continue;
    retries->len -= sizeof *found;
    memmove(retries->data + at, retries->data + at + sizeof *found, retries->len - at);
    return true;
  }
  return false;
}

/* Call when the client resends the token itself, so that a later script without a token does not inherit it. */
static void forget_retry(struct conn_tokens *t, const dw_token *id) {
  struct retry found;
  while (take_retry(&t->retries, id, 0, &found)) continue;
}

void tokens_job_answered(struct conn *c, const struct write_token *token, const struct job *j,
                         const struct buf *reply) {
  struct conn_tokens *t = &c->tokens;
  if (j->may_run_again && c->id >= ROUTED_ID_MIN) resp_raw(&c->output.buf, "@0\r\n", 4);
  forget_retry(t, &token->id); /* a pipeline may have resent it before the NOSCRIPT reply */
  if (token->source != FROM_DW_TOKEN || reply->len < 10 || memcmp(reply->data, "-NOSCRIPT ", 10) != 0) return;
  const struct retry r = {token->id, job_fingerprint(j)};
  if (t->retries.len < RETRIES_MAX * sizeof r && buf_append(&t->retries, &r, sizeof r) == DW_OK) return;
  /* Without the entry, the script would be sent again and run without its token. */
  server_log(c->s, DW_LOG_WARN,
             "RESP: closed the connection from %s: the server cannot keep more idempotency tokens for retries, because "
             "the client did not resend scripts whose EVALSHA failed with NOSCRIPT",
             c->peer);
  conn_drop(c);
}

/* Gives a script without a token the token that was kept for it, if any. Returns false if an earlier EVALSHA must be
 * answered first. */
static bool resume_retry(struct conn *c, const struct cmd *cmd) {
  struct conn_tokens *t = &c->tokens;
  struct retry found;
  if (t->evalsha_sent && c->queue.count) return false;
  if (t->retries.len && take_retry(&t->retries, NULL, command_fingerprint(cmd, c->db), &found))
    t->next = (struct write_token){.source = FROM_DW_TOKEN, .id = found.id};
  return true;
}

/* ---- around each command --------------------------------------------------------------------------- */

static bool is_admin_write(const struct cmd *cmd, const struct cmd_spec *spec) {
  const struct subcommand *sub = subcommand_of(cmd, spec);
  const unsigned flags = sub ? sub->rights : spec->rights;
  return flags & ADMIN_WRITE || (flags & ADMIN_WRITE_WITH_ARGS && cmd->argc > 1);
}

static bool uses_token(const struct cmd *cmd, const struct cmd_spec *spec) {
  return command_flags(cmd, spec) & CMD_WRITE || cmd_is(cmd, 0, "exec") || is_admin_write(cmd, spec);
}

static bool ends_transaction(const struct cmd *cmd) {
  return cmd_is(cmd, 0, "exec") || cmd_is(cmd, 0, "dw.prepare") ||
         (cmd->argc > 2 && cmd_is(cmd, 0, "dw.once") && cmd_is(cmd, 2, "exec"));
}

/* Sends an error reply, and aborts the transaction if one is open. */
static enum handled refuse(struct conn *c, const struct cmd *cmd, const char *why) {
  const bool aborts = c->txn.open && ends_transaction(cmd);
  if (c->txn.open) spoil_multi(c);
  if (aborts) txn_leave(c);
  return conn_error(c, "%s %s", aborts ? EXEC_ABORTED : "ERR nothing was done:", why);
}

bool tokens_admit(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, enum handled *h) {
  struct conn_tokens *t = &c->tokens;
  if (!c->queue.count) t->evalsha_sent = false;
  if (t->current.source == FROM_DW_ONCE || !uses_token(cmd, spec)) return true;
  if (t->refused) {
    *h = refuse(c, cmd,
                "the DW.TOKEN command before this write failed, so the write would have had no idempotency token");
    return false;
  }
  if (t->next.source && is_admin_write(cmd, spec)) {
    *h = refuse(c, cmd, "this administrative command cannot have an idempotency token; send it without DW.TOKEN");
    return false;
  }
  if (!t->next.source && spec->flags & CMD_SCRIPT && !resume_retry(c, cmd)) {
    set_block(c, BLOCK_WRITES);
    *h = HANDLE_LATER;
    return false;
  }
  t->current = t->next;
  if (t->current.source && spec->flags & CMD_SCRIPT) t->evalsha_sent = true;
  return true;
}

void tokens_use_up(struct conn_tokens *t) {
  t->next.source = t->current.source = NO_TOKEN;
  t->refused = false;
}

void tokens_reset(struct conn_tokens *t) {
  buf_free(&t->retries);
  *t = (struct conn_tokens){0};
}

static void refuse_next_write(struct conn_tokens *t) {
  tokens_use_up(t);
  t->refused = true;
}

void tokens_command_ended(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, bool rejected) {
  c->tokens.current.source = NO_TOKEN;
  if (c->txn.open) { /* the token belongs to the transaction, and txn_leave consumes it */
    if (spec && ends_transaction(cmd)) txn_leave(c);
  } else if (!spec || uses_token(cmd, spec) || cmd_is(cmd, 0, "discard")) {
    tokens_use_up(&c->tokens);
  } else if (rejected && cmd_is(cmd, 0, "dw.token") && cmd->argc > 1) {
    refuse_next_write(&c->tokens);
  }
}

/* ---- commands -------------------------------------------------------------------------------------- */

static enum handled cmd_dw_token(struct conn *c, const struct cmd *cmd) {
  dw_token id;
  if (cmd->argc > 1) refuse_next_write(&c->tokens);
  if (cmd->argc > 2) {
    conn_error(c, NOT_A_TOKEN);
  } else if (cmd->argc == 2) {
    if (!token_argument(c, cmd, 1, &id)) return HANDLED;
    forget_retry(&c->tokens, &id);
    c->tokens.next = (struct write_token){.source = FROM_DW_TOKEN, .id = id};
    c->tokens.refused = false;
    resp_simple(&c->output.buf, "OK");
  } else if (dw_prepared_make_id(c->s->e, &id) == DW_OK) {
    resp_bulk_str(&c->output.buf, prepared_id_text(&id).text);
  } else {
    conn_error(c, "ERR %s", dw_last_error());
  }
  return HANDLED;
}

static enum handled cmd_dw_once(struct conn *c, const struct cmd *cmd) {
  struct conn_tokens *t = &c->tokens;
  const struct cmd inner = {cmd->argc - 2, cmd->argv + 2, cmd->argl + 2};
  const struct cmd_spec *spec = resp_find(inner.argv[0], inner.argl[0]);
  const bool exec = cmd_is(&inner, 0, "exec");
  dw_token id;
  /* A router appends F or R to its own token. */
  const bool has_attempt = c->routed && cmd->argl[1] == sizeof id.bytes + 1;
  const enum token_attempt attempt = !has_attempt                           ? ATTEMPT_UNKNOWN
                                     : cmd->argv[1][sizeof id.bytes] == 'F' ? ATTEMPT_FIRST
                                                                            : ATTEMPT_REPEAT;
  if (!parse_uuid(cmd->argv[1], cmd->argl[1] - has_attempt, &id) || !token_valid(&id))
    return refuse(c, cmd, "the idempotency token must be a version 7 UUID, as text or as 16 bytes");
  if (c->txn.open && !exec)
    return refuse(
        c, cmd,
        "inside MULTI, DW.ONCE cannot wrap a single command. For the whole transaction, send DW.ONCE token EXEC");
  if (spec && !exec &&
      (!(command_flags(&inner, spec) & CMD_WRITE) || name_is_among(spec->name, " dw.once dw.outcome dw.repeating ")))
    return refuse(c, cmd, "DW.ONCE can be used only with a command that writes keys, or with EXEC");
  if (t->next.source && memcmp(&t->next.id, &id, sizeof id) != 0)
    return refuse(c, cmd, "the token of DW.ONCE differs from the token that DW.TOKEN set for this write");
  c->current.spec = spec; /* statistics and CLIENT LIST show the wrapped command */
  if (c->queue.count && spec && !(spec->flags & CMD_PIPELINE)) {
    set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  }
  forget_retry(t, &id);
  /* Recording a token is a write, and a transaction of a user who may not write has nothing to repeat. */
  if (!exec || auth_may_write(c)) t->current = (struct write_token){FROM_DW_ONCE, id, attempt};
  return resp_run_inner(c, &inner, spec);
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.once", -3, CMD_WRITES | CMD_NO_MULTI, PERM_WRITE, cmd_dw_once, NULL, NO_KEY, "dabbawal", "token command [arg [arg ...]]",
            "Runs a write command, or EXEC, at most once for this idempotency token. A retry with the same token returns the reply of the first run.", "Not in Redis. See [idempotency tokens](../guides/tokens.md)."),
    COMMAND("dw.token", -1, CMD_BAD_MULTI | CMD_PIPELINE, PERM_WRITE, cmd_dw_token, NULL, NO_KEY, "dabbawal", "[token]",
            "Without an argument, returns a new idempotency token. With a token, attaches that token to this connection's next write or transaction.", "Not in Redis. See [idempotency tokens](../guides/tokens.md#dwtoken)."),
    COMMAND("dw.replayed", -2, CMD_WRITES | CMD_FORMAT_2 | CMD_BAD_MULTI, PERM_WRITE, run_write_command, token_mark_replayed, NO_KEY, "dabbawal", "[PENDING] [CONFIRMED] token [token ...]",
            "Used by `dabbawal diverged replay` to record up to 1,000 idempotency tokens as used, or with CONFIRMED as confirmed reservations. With PENDING, their writes fail with `TIMEOUT` until they are recorded. Returns how many of them had not been used before.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(token_commands, specs);
