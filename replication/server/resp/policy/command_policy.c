/* See command_policy.h. */
#include "replication/server/resp/policy/command_policy.h"

#include "engine/admission/admission_run.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

/* A command that names no keys, such as SCAN or FLUSHDB, may still access any. */
static void add_command(struct policy_lookup *l, const struct cmd *cmd, const struct cmd_spec *spec) {
  const struct key_range keys = command_keys(cmd, spec, spec->subs ? subcommand_of(cmd, spec) : NULL);
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) policy_lookup_key(l, cmd->argv[i], cmd->argl[i]);
  if (keys.first == keys.end && spec->flags & (CMD_READ | CMD_WRITE | CMD_SCRIPT)) policy_lookup_unknown_key(l);
}

int command_policy_of_job(struct conn *c, const struct job *j, struct policy_lookup *l) {
  const int rc = policy_lookup_begin(c->s->e, auth_user_id(c), l);
  if (rc) return rc;
  for (uint32_t k = 0; k < (j->merged_bytes ? 1 : j->count); k++) { /* merged commands have the same key */
    const struct cmd cmd = job_command(j, k);
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    if (spec) add_command(l, &cmd, spec);
  }
  policy_lookup_end(l);
  return DW_OK;
}

/* ---- reads ------------------------------------------------------------------------------------------- */

/* A node cannot know which writes a session has seen; that level is for the router. */
static void raise_options(dw_read_options *ro, const struct read_policy *p) {
  if (p->level == DW_POLICY_READ_STRONG) *ro = (dw_read_options){.consistency = DW_STRONG};
  if (ro->consistency == DW_STRONG || !p->staleness_ms) return;
  if (ro->consistency == DW_EVENTUAL || p->staleness_ms < ro->max_staleness_ms)
    *ro = (dw_read_options){.consistency = DW_BOUNDED, .max_staleness_ms = p->staleness_ms};
}

/* Reads that are still in the queue use the same options, so those can then only become stricter. */
static void adopt(struct conn *c, const struct policy_lookup *l) {
  const bool may_weaken = l->overloaded.level != l->read.level || l->overloaded.staleness_ms != l->read.staleness_ms;
  const bool weakens = may_weaken && engine_overloaded(c->s->e);
  const bool uses_default = l->keeps_default_read || !l->read.level || l->read.level == DW_POLICY_READ_SESSION;
  if (!c->queue.count) c->read = (dw_read_options){0};
  if (uses_default && c->read.consistency == DW_EVENTUAL) c->read = conn_default_read(c->s);
  raise_options(&c->read, weakens ? &l->overloaded : &l->read);
  if (weakens && !c->current.first_try_ns) atomic_fetch_add(&l->owner->weakened_reads, 1);
  c->read_source = policies_in_use(c->s->e) ? READ_BY_POLICY : READ_BY_DEFAULT;
  if (c->read_source == READ_BY_DEFAULT) c->read = conn_default_read(c->s);
}

static int look_up_command(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec,
                           struct policy_lookup *l) {
  const int rc = policy_lookup_begin(c->s->e, auth_user_id(c), l);
  if (rc) return rc;
  add_command(l, cmd, spec);
  policy_lookup_end(l);
  return DW_OK;
}

static int look_up_transaction(struct conn *c, struct policy_lookup *l) {
  struct job *j = txn_job(c);
  const int rc = j ? command_policy_of_job(c, j, l) : dw_fail_nomem(sizeof *j);
  job_free(j);
  return rc;
}

enum write_priority command_policy_priority(struct conn *c, const struct cmd *cmd) {
  if (!atomic_load_explicit(&engine_write_rules(c->s->e)->has_priorities, memory_order_relaxed)) return PRIORITY_NORMAL;
  struct policy_lookup l = {0};
  const int rc =
      c->txn.open ? look_up_transaction(c, &l) : look_up_command(c, cmd, resp_find(cmd->argv[0], cmd->argl[0]), &l);
  return rc == DW_OK && l.priority ? (enum write_priority)l.priority : PRIORITY_NORMAL;
}

bool command_policy_read(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  struct policy_lookup l = {0};
  const bool is_exec = c->txn.open && !c->txn.aborted && cmd_is(cmd, 0, "exec");
  const int rc = is_exec ? look_up_transaction(c, &l) : look_up_command(c, cmd, spec, &l);
  if (rc == DW_OK) {
    adopt(c, &l);
    return true;
  }
  reply_rc(c, rc, dw_error());
  if (is_exec) txn_leave(c);
  return false;
}
