/* See redirect.h. */
#include "engine/shard/start.h"
#include "replication/server/resp/shards/redirect.h"

#include "engine/collections/encoding.h"
#include "replication/node/role/change_role.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/route.h"
#include "replication/server/resp/shards/topology.h"

#define WAIT_NS 3000000000ull      /* longer than the source's freeze in a hand-over */
#define FAIL_FAST_NS 1000000000ull /* after a wait in vain, so that each command of a pipeline does not wait again */
#define SEVERAL_SLOTS SLOT_COUNT   /* in a dw_message, it asks for the reply CROSSSLOT */

/* ---- replies --------------------------------------------------------------------------------------- */

static void reply_moved(struct buf *out, uint16_t slot, const struct cluster_node *to) {
  resp_error(out, "MOVED %u %s:%d", slot, to->host, to->port);
}

/* If the primary is unknown, the client is sent to this node again, where it waits for the end of the change. */
static void reply_own_primary(struct conn *c, struct buf *out, uint16_t slot) {
  struct cluster_node to;
  if (topology_set_address(c, topology_own_primary(c->l), &to) ||
      topology_set_address(c, topology_own_address(loop_view(c->l, false)), &to))
    reply_moved(out, slot, &to);
  else
    resp_error(out, "CLUSTERDOWN the shard of slot %u has no known primary", slot);
}

static void reply_unserved(dw_engine *e, struct buf *out) {
  resp_error(out, "CLUSTERDOWN Hash slot not served: %s",
             shard_is_confirmed(e) ? "no shard has it. 'dabbawal shard status' shows what to do"
                                   : "this shard was restored, copied, promoted by force or replaced; see 'dabbawal "
                                     "shard confirm --help'");
}

#define WAITING_ERROR                                                                                                  \
  "CLUSTERDOWN this node has restarted, and is waiting for the other shards; see 'dabbawal shard status'"

void redirect_reply(struct conn *c, struct buf *out, const struct dw_message *why) {
  if (why->slot >= SEVERAL_SLOTS) {
    resp_error(out, CROSSSLOT);
    return;
  }
  const enum slot_service service = shard_slot_service(c->s->e, why->slot);
  const struct shard_map *map = topology_map(c->l);
  struct cluster_node to;
  if (!map || !map->count)
    resp_error(out, "TRYAGAIN nothing was done: %s", map ? "the cluster has just stopped being a shard" : "no memory");
  else if (service == SLOT_UNSERVED)
    reply_unserved(c->s->e, out);
  else if (service != SLOT_ELSEWHERE && shard_is_waiting(c->s->e))
    resp_error(out, WAITING_ERROR);
  else if (service != SLOT_ELSEWHERE) /* the slot has arrived since the command was refused */
    reply_own_primary(c, out, why->slot);
  else if (topology_primary(c, map, map->slots[why->slot].owner, &to))
    reply_moved(out, why->slot, &to);
  else if (map->shards[map->slots[why->slot].owner].is_removed)
    resp_error(out, "CLUSTERDOWN the shard of slot %u has been removed; see 'dabbawal shard status'", why->slot);
  else
    resp_error(out, "CLUSTERDOWN the shard of slot %u has no known primary", why->slot);
}

/* Routers, tools and Sentinel clients choose a node themselves, and look for the primary after READONLY. */
static bool chooses_node(const struct conn *c) {
  return c->routed || c->bulk || c->local || c->asked_sentinel || c->cluster.asked_role;
}

bool redirect_keeps_connection(struct conn *c) {
  if (!shard_in_use(c->s->e) || chooses_node(c)) return false;
  const struct shard_map *map = topology_map(c->l);
  return c->cluster.is_cluster_client || (map && shard_map_has_others(map));
}

bool redirect_to_primary(struct conn *c, struct buf *out) {
  if (!c->cluster.used.any || chooses_node(c) || !shard_in_use(c->s->e)) return false;
  if (view_is_master(loop_view(c->l, false))) (void)loop_view(c->l, true); /* it is older than the refusal */
  /* A Sentinel client that has not been recognized looks for the primary when its connection is closed. */
  c->leave |= c->was_master && !redirect_keeps_connection(c) && *topology_own_primary(c->l);
  reply_own_primary(c, out, c->cluster.used.slot);
  return true;
}

/* ---- the slots of a request ------------------------------------------------------------------------ */

struct request {
  struct used_slots used;
  enum slot_service service; /* of used.slot, which is one that is not served if there is one */
  bool writes, has_script;
};

static void note_service(dw_engine *e, struct request *r, uint16_t slot) {
  if (r->service == SLOT_ARRIVING) return;
  const enum slot_service service = shard_slot_service(e, slot);
  if (service == SLOT_SERVED) return;
  r->service = service;
  r->used.slot = slot;
}

static void add_command(dw_engine *e, struct request *r, const struct cmd *cmd, const struct cmd_spec *spec) {
  struct used_slots own = {0};
  command_add_slots(cmd, spec, &own);
  r->writes |= command_flags(cmd, spec) & CMD_WRITE || cmd_is(cmd, 0, "watch") || cmd_is(cmd, 0, "spublish");
  r->has_script |= spec->flags & CMD_SCRIPT;
  if (!own.any) return;
  used_slots_add(&r->used, own.slot);
  note_service(e, r, own.slot);
  if (!own.several) return;
  r->used.several = true;
  const struct key_range keys = command_routing_keys(cmd, spec);
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
    note_service(e, r, key_slot(cmd->argv[i], cmd->argl[i]));
}

/* Returns false if memory runs out. */
static bool add_transaction(struct conn *c, struct request *r) {
  const struct buf *watched = &c->txn.watches.keys;
  struct job *j = txn_job(c);
  if (!j) return false;
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    add_command(c->s->e, r, &cmd, resp_find(cmd.argv[0], cmd.argl[0]));
  }
  job_free(j);
  for (size_t at = 0, n; at < watched->len; at += WATCH_HEAD_BYTES + n) {
    n = get_u32(watched->data + at + 16);
    const uint16_t slot = key_slot(watched->data + at + WATCH_HEAD_BYTES, n);
    used_slots_add(&r->used, slot);
    note_service(c->s->e, r, slot);
    r->writes = true;
  }
  return true;
}

/* A router checks the slots of its clients' requests itself. The engine still checks each key. */
static bool may_span_slots(const struct conn *c) {
  return c->routed || c->bulk || c->txn.group;
}

/* True if the engine may find that the command repeats an earlier one. The end of a reservation does not count,
 * because its record moves with the counter. */
static bool has_token(const struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, bool is_exec) {
  const struct conn_tokens *t = &c->tokens;
  if (!is_exec && !(command_flags(cmd, spec) & CMD_WRITE)) return false;
  if (name_is_among(spec->name, " dw.confirm dw.cancel ")) return false;
  return t->current.source || t->next.source || (spec->flags & CMD_SCRIPT && (t->retries.len || t->evalsha_sent)) ||
         name_is_among(spec->name, " dw.reserve dw.outcome dw.prepare ");
}

/* ---- dispatch -------------------------------------------------------------------------------------- */

/* Returns false if the time is over. */
static bool wait_for_slot(struct conn *c) {
  struct conn_cluster *k = &c->cluster;
  const uint64_t now = server_now_ns();
  if (!k->waits && now > k->wait_until_ns + FAIL_FAST_NS) k->wait_until_ns = now + WAIT_NS;
  k->waits = now < k->wait_until_ns && !conn_ended(c) && !c->l->finishing;
  if (k->waits) poll_begin(c, BLOCK_READ);
  return k->waits;
}

static void reply_waited_in_vain(struct conn *c, bool for_primary) {
  const size_t at = c->output.buf.len;
  if (for_primary)
    conn_error(c, "CLUSTERDOWN the shard of slot %u has no known primary", c->cluster.used.slot);
  else if (shard_is_waiting(c->s->e))
    conn_error(c, WAITING_ERROR);
  else
    conn_error(c, "TRYAGAIN slot %u is moving to this shard, and its hand-over has not finished", c->cluster.used.slot);
  conn_mark_retryable(c, &c->output.buf, at);
}

static enum redirect_verdict follow_route(struct conn *c, struct route_facts facts) {
  const enum route route = route_decide(facts);
  if (route != ROUTE_WAIT && c->cluster.waits) {
    c->cluster.waits = false;
    c->cluster.wait_until_ns = 0;
  }
  if (route == ROUTE_HERE) return REDIRECT_NONE;
  /* A router holds the request itself, and would otherwise not know at its timeout that nothing was done. */
  if (route == ROUTE_WAIT && !(c->routed && shard_is_waiting(c->s->e)) && wait_for_slot(c)) return REDIRECT_WAITS;
  if (route == ROUTE_WAIT && !(facts.needs_primary && *topology_own_primary(c->l)))
    reply_waited_in_vain(c, facts.needs_primary);
  else
    reply_rc(c, route == ROUTE_OWNER ? DW_WRONG_SHARD : DW_READ_ONLY,
             &(struct dw_message){.slot = c->cluster.used.slot});
  return REDIRECT_REFUSED;
}

static bool needs_other_node(struct conn *c, const struct cmd *cmd, bool writes) {
  if (chooses_node(c) || (!writes && (c->cluster.reads_here || cmd_is(cmd, 0, "ssubscribe")))) return false;
  if (server_role(c->s) != DW_PRIMARY) return true;
  const dw_status *v = loop_view(c->l, false);
  return v->role == DW_PRIMARY && v->fenced;
}

/* `is_wrapped`: DW.ONCE has not yet made its token the current one. */
static enum redirect_verdict check(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec, bool is_exec,
                                   bool is_wrapped) {
  struct request r = {.service = SLOT_SERVED, .writes = is_wrapped};
  const bool is_queued = c->txn.open && !(spec->flags & CMD_NO_MULTI);
  const char *error = command_database_error(cmd, spec);
  if (!c->listens && !(is_queued && may_span_slots(c))) add_command(c->s->e, &r, cmd, spec);
  if (is_exec && !add_transaction(c, &r)) error = "OOM out of memory; the transaction was discarded";
  if (r.used.several && !may_span_slots(c)) error = CROSSSLOT;
  if (error) {
    conn_error(c, "%s", error);
    return REDIRECT_REFUSED;
  }
  c->cluster.used = r.used;
  if (!r.used.any) /* a script may still use an arriving slot */
    return r.has_script && !is_queued && topology_awaits_hand_over(c) ? REDIRECT_WAITS : REDIRECT_NONE;
  struct route_facts facts = {r.service, needs_other_node(c, cmd, r.writes), .is_queued = is_queued};
  /* In a switchover, the former primary redirects to the candidate before that is promoted. */
  facts.knows_primary = facts.needs_primary && !change_role_is_promoting(c->s->e) && *topology_own_primary(c->l);
  facts.has_token = r.service != SLOT_SERVED && (is_wrapped || has_token(c, cmd, spec, is_exec));
  return follow_route(c, facts);
}

/* A cluster client repeats a redirected WATCH on another connection, and may use this one for other transactions. So
 * the WATCH fails only a transaction in its own slot, which may have been pipelined behind it. */
static enum redirect_verdict note_redirected_watch(struct conn *c) {
  struct watches *w = &c->txn.watches;
  if (c->txn.open || w->keys.len || !c->cluster.used.any || c->cluster.used.several) return REDIRECT_REFUSED;
  w->redirected = c->cluster.used;
  return REDIRECT_ANSWERED;
}

enum redirect_verdict redirect_check(struct conn *c, const struct cmd *whole, const struct cmd_spec *spec) {
  if (c->current.large_command) return REDIRECT_NONE; /* it has already run, and only collects its reply */
  c->cluster.used = (struct used_slots){0};
  /* A follower refuses DW.ONCE itself. Elsewhere the wrapped command comes here next. */
  const bool is_wrapped = cmd_is(whole, 0, "dw.once") && server_role(c->s) == DW_FOLLOWER;
  const struct cmd cmd = is_wrapped ? (struct cmd){whole->argc - 2, whole->argv + 2, whole->argl + 2} : *whole;
  if (is_wrapped) spec = resp_find(cmd.argv[0], cmd.argl[0]);
  if (!spec || !arity_fits(spec->arity, cmd.argc)) return REDIRECT_NONE;
  const bool is_exec = c->txn.open && (cmd_is(&cmd, 0, "exec") || cmd_is(&cmd, 0, "dw.prepare"));
  if (is_exec && c->txn.aborted) return REDIRECT_NONE;
  const enum redirect_verdict verdict = check(c, &cmd, spec, is_exec, is_wrapped);
  struct watches *w = &c->txn.watches;
  if (is_exec && verdict == REDIRECT_NONE && w->redirected.any && w->redirected.slot == c->cluster.used.slot)
    w->refused = true;
  if (verdict != REDIRECT_REFUSED) return verdict;
  if (is_exec) txn_leave(c);
  return cmd_is(&cmd, 0, "watch") ? note_redirected_watch(c) : verdict;
}

/* ---- in a job -------------------------------------------------------------------------------------- */

int redirect_check_slot(dw_engine *e, uint16_t slot) {
  if (shard_slot_service(e, slot) == SLOT_SERVED) return DW_OK;
  return dw_fail_slot(dw_fail(DW_WRONG_SHARD, "this shard does not serve slot %u", slot), slot);
}

int redirect_check_channel(dw_engine *e, const uint8_t *sharded_channel, size_t n) {
  return shard_in_use(e) ? redirect_check_slot(e, key_slot(sharded_channel, n)) : DW_OK;
}

int redirect_check_script_command(struct key_command *e, const struct cmd *cmd, const struct cmd_spec *spec) {
  if (e->job->used.several) return DW_OK; /* may_span_slots has allowed that */
  command_add_slots(cmd, spec, &e->job->used_in_run);
  if (!e->job->used_in_run.several) return DW_OK;
  return dw_fail_slot(dw_fail(DW_WRONG_SHARD, "the script has used keys of several slots"), SEVERAL_SLOTS);
}

int redirect_escape_script_error(dw_engine *e, struct buf *reply, size_t at) {
  static const char *const codes[] = {"-MOVED", "-ASK ", "-CLUSTERDOWN"};
  for (size_t i = 0; i < sizeof codes / sizeof *codes; i++)
    if (reply->len - at > strlen(codes[i]) && memcmp(reply->data + at, codes[i], strlen(codes[i])) == 0)
      return shard_in_use(e) ? buf_splice(reply, at + 1, 0, &(struct slice){(const uint8_t *)"ERR ", 4}, 1) : DW_OK;
  return DW_OK;
}
