/* See two_phase_job.h. */
#include "replication/server/resp/two_phase/two_phase_job.h"

#include <stdlib.h>

#include "engine/prepared/id_mark.h"
#include "engine/role/history.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/writes/format_upgrade.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/two_phase/credentials.h"
#include "replication/util/address.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* ---- arguments ------------------------------------------------------------------------------------- */

/* `out` is zeroed. Returns NULL if the argument is missing or empty, does not fit, or has a zero byte. */
static const char *copy_text(const struct cmd *cmd, size_t i, char *out, size_t cap) {
  if (i >= cmd->argc || !cmd->argl[i] || cmd->argl[i] >= cap || memchr(cmd->argv[i], 0, cmd->argl[i])) return NULL;
  return memcpy(out, cmd->argv[i], cmd->argl[i]);
}

static bool parse_count(const struct cmd *cmd, size_t i, uint32_t *out) {
  uint64_t n = 0;
  const bool valid = cmd_number(cmd, i, 0, UINT32_MAX, &n);
  *out = (uint32_t)n;
  return valid;
}

/* Returns the number of arguments of the option at i, or 0 if it is invalid. */
static size_t parse_option(const struct cmd *cmd, size_t i, struct two_phase_job *t) {
  dw_prepare_options *o = &t->options;
  if (cmd_is(cmd, i, "ACCEPTRISK")) {
    o->flags = DW_PREPARED_ACCEPT_RISK;
    return 1;
  }
  if (cmd_is(cmd, i, "DECIDER") && !o->decider) {
    o->decider = copy_text(cmd, i + 1, t->step.decider, sizeof t->step.decider);
    return o->decider && parse_count(cmd, i + 2, &o->participant) && parse_count(cmd, i + 3, &o->participants) ? 4 : 0;
  }
  if (cmd_is(cmd, i, "REMOTES") && !o->remotes)
    return (o->remotes = copy_text(cmd, i + 1, t->remotes, sizeof t->remotes)) ? 2 : 0;
  if (cmd_is(cmd, i, "USER") && !o->user) return (o->user = copy_text(cmd, i + 1, t->user, sizeof t->user)) ? 2 : 0;
  if (cmd_is(cmd, i, "CREDENTIALS") && !o->credentials)
    return (o->credentials = copy_text(cmd, i + 1, t->credentials, sizeof t->credentials)) ? 2 : 0;
  return 0;
}

static struct two_phase_job *refuse(struct conn *c, struct two_phase_job *t, const char *code, const char *why) {
  conn_error(c, "%s %s", code, why);
  free(t);
  return NULL;
}

static struct two_phase_job *create(struct conn *c, const struct cmd *cmd) {
  struct two_phase_job *t = calloc(1, sizeof *t);
  if (!t) return refuse(c, t, "OOM", "out of memory; nothing was done");
  if (!token_parse(cmd, 1, &t->step.id))
    return refuse(c, t, "ERR",
                  "the transaction's id must be a version 7 UUID, as text or as 16 bytes; DW.TOKEN makes one");
  if (c->tokens.current.source)
    return refuse(c, t, "ERR", "a step of a two-phase commit cannot have an idempotency token; its id identifies it");
  return t;
}

/* ---- DW.PREPARE ------------------------------------------------------------------------------------ */

struct two_phase_job *two_phase_parse_prepare(struct conn *c, const struct cmd *cmd) {
  static const char needs_credentials[] = "only an administrator may give REMOTES without CREDENTIALS";
  struct two_phase_job *t = create(c, cmd);
  if (!t) return NULL;
  const dw_prepare_options *o = &t->options;
  t->prepares = true;
  t->gap_epoch = c->gap_epoch;
  for (size_t i = 2, n; i < cmd->argc; i += n)
    if (!(n = parse_option(cmd, i, t)))
      return refuse(c, t, "ERR",
                    "syntax error; the options are DECIDER cluster-id participant participants, REMOTES list, USER "
                    "name, CREDENTIALS name and ACCEPTRISK");
  if (prepare_check(&t->step.id, o) || address_check_peers(o->remotes)) return refuse(c, t, "ERR", dw_last_error());
  /* The directory of the credentials lists the addresses to which the operator lets this node connect. */
  if (!o->remotes || o->credentials || auth_has_permissions(c, PERM_ADMIN)) return t;
  auth_audit_refusal(c, "dw.prepare", needs_credentials);
  return refuse(c, t, "NOPERM", needs_credentials);
}

/* A client that prepares the decider last learns of lost history only when it connects again, so it must do that. This
 * check runs in log order, so no gap can come between it and the prepare. */
static int check_connection(dw_engine *e, struct two_phase_job *t) {
  if (!t->options.decider || t->options.participant) return DW_OK;
  const uint64_t gap_epoch = history_get(e).gap_epoch;
  if (gap_epoch == t->gap_epoch || (gap_epoch && id_is_marked(&t->step.id, gap_epoch))) return DW_OK;
  t->is_old_connection = true;
  return dw_fail(DW_CONFLICT,
                 "nothing was prepared: this cluster has lost history since the connection was opened, so the "
                 "transaction may already have a decision; abort it on the other participants, connect again "
                 "and use a new id");
}

/* A scan locks its whole database, whatever its pattern. */
static bool may_lock(const void *user, const dw_lock *l) {
  if (l->is_range) return user_may_every_key(user, PERM_READ) || user_may_every_key(user, PERM_WRITE);
  return user_may_key(user, PERM_READ, l->key.data, l->key.size) ||
         user_may_key(user, PERM_WRITE, l->key.data, l->key.size);
}

int two_phase_run_prepare(struct job *j, struct key_command *e) {
  const dw_prepare_options *o = &j->two_phase->options;
  int rc = two_phase_check_credentials(write_view_engine(e->log), o->credentials, o->remotes);
  if (rc) return dw_fail_prefix(rc, "nothing was prepared");
  rc = check_connection(write_view_engine(e->log), j->two_phase);
  if (rc == DW_OK) rc = write_view_prepare(e->log, &j->two_phase->step.id, o);
  if (rc == DW_OK) rc = job_run_movable(j, e);
  if (rc == DW_OK && user_is(j->user) && !prepare_reads_only(e->log, may_lock, user_is(j->user)))
    return dw_fail(DW_INVALID,
                   "nothing was prepared: the transaction would lock keys outside this user's key patterns. "
                   "KEYS, SCAN and RANDOMKEY lock the whole database, so name the keys instead");
  if (rc || !j->news.len) return rc;
  return dw_fail(DW_INVALID, "nothing was prepared: a prepared transaction cannot publish messages");
}

int two_phase_command_failed(uint32_t index, const uint8_t *reply, size_t n) {
  return dw_fail(DW_INVALID, "nothing was prepared: command %u of the transaction failed: %.*s", index + 1,
                 (int)least(n - 3, (size_t)200), (const char *)reply + 1);
}

/* ---- the later steps ------------------------------------------------------------------------------- */

static int check_owner(void *step, struct write_view *v, dw_batch *out) {
  struct two_phase_job *t = step;
  uint32_t owner = 0;
  const int rc = prepared_owner(v, &t->step.id, &owner);
  (void)out;
  t->denied = rc == DW_OK && owner != t->user_id;
  if (t->denied) return dw_fail(DW_INVALID, "another user has prepared the transaction");
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static const char *name_of(enum prepared_action action) {
  return action == PREPARED_COMMIT ? "dw.commit" : action == PREPARED_ABORT ? "dw.abort" : "dw.decision";
}

void two_phase_set_reply(struct pending_write *p) {
  const struct two_phase_job *t = p->job->two_phase;
  p->job->lost = false; /* EXEC's null reply could be mistaken for success */
  p->c->leave |= t->is_old_connection;
  if (t->denied && p->rc == DW_INVALID) {
    auth_audit_refusal(p->c, name_of(t->step.action), "another user has prepared the transaction");
    p->rc = DW_OK;
    resp_error(&p->reply, "NOPERM another user has prepared this transaction");
  } else if (p->rc == DW_OK && (t->step.action == PREPARED_DECISION || t->step.action == PREPARED_CONFIRM)) {
    resp_simple(&p->reply, dw_txn_state_name(t->step.state));
  }
}

static bool parse_step(const struct cmd *cmd, struct prepared_step *s) {
  size_t i = 2;
  if (s->action == PREPARED_DECISION) {
    if (!copy_text(cmd, i++, s->decider, sizeof s->decider)) return false;
    if (i < cmd->argc && cmd_is(cmd, i, "CONFIRM")) {
      if (!parse_count(cmd, i + 1, &s->participant)) return false;
      s->action = PREPARED_CONFIRM;
      i += 2;
    }
  }
  if (i < cmd->argc && cmd_is(cmd, i, "ACCEPTRISK")) s->flags = DW_PREPARED_ACCEPT_RISK;
  return i + (s->flags != 0) == cmd->argc;
}

/* A connection's first write skips the server's limit, because the writes that fill it may wait for this step. */
static enum handled start_step(struct conn *c, const struct cmd *cmd, enum prepared_action action) {
  const bool for_any_owner =
      auth_has_permissions(c, PERM_ADMIN) || (action == PREPARED_DECISION && auth_has_permissions(c, PERM_LINK));
  if (!for_any_owner && !auth_has_permissions(c, PERM_WRITE)) {
    auth_audit_refusal(c, name_of(action), "the user does not have permission to run the command");
    return conn_error(c, "NOPERM this user has no permissions to run the '%s' command", name_of(action));
  }
  if (format_upgrade_need(c, cmd)) return format_upgrade_await(c, UPGRADE_REQUIRED);
  if (c->queue.count && !admission_request_capacity(c)) return HANDLE_LATER;
  struct two_phase_job *t = create(c, cmd);
  if (!t) return HANDLED;
  t->step.action = action;
  t->step.check = for_any_owner ? NULL : check_owner;
  t->user_id = auth_user_id(c);
  const bool valid = parse_step(cmd, &t->step);
  struct job *j = valid ? job_copy(cmd) : NULL;
  if (!j) {
    refuse(c, t, valid ? "OOM" : "ERR", valid ? "out of memory; nothing was done" : "syntax error");
    return HANDLED;
  }
  j->two_phase = t;
  write_job(c, j, cmd, cmd_bytes(cmd));
  return HANDLED;
}

enum handled cmd_dw_commit(struct conn *c, const struct cmd *cmd) {
  return start_step(c, cmd, PREPARED_COMMIT);
}
enum handled cmd_dw_abort(struct conn *c, const struct cmd *cmd) {
  return start_step(c, cmd, PREPARED_ABORT);
}
enum handled cmd_dw_decision(struct conn *c, const struct cmd *cmd) {
  return start_step(c, cmd, PREPARED_DECISION);
}
