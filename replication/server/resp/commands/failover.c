/* See failover.h. */
#include "replication/server/resp/commands/failover.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/membership/uncounted_followers.h"
#include "replication/node/role/take_over.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"

#define SWITCHOVER_MS 10000u /* the longest, because writes wait in the meantime */
#define READY_LAG_MS 1000u   /* a follower with more lag is chosen only if there is no other */

/* ---- the switchover ---------------------------------------------------------------------------------- */

struct switchover {
  struct work work;
  uint64_t node_id; /* of the next primary */
  bool to_self;
  uint32_t timeout_ms;
  int rc;
  struct dw_message why;
};

static bool run_switchover(struct work *w) {
  struct switchover *k = (struct switchover *)w;
  k->rc = k->to_self ? dw_promote(w->e, &(dw_promote_options){.handover = 1})
                     : take_over_ask(w->e, k->node_id, k->timeout_ms);
  if (k->rc) k->why = dw_error_keep();
  return false;
}

static void report_switchover(struct work *w) {
  struct switchover *k = (struct switchover *)w;
  struct resp_server *s = w->c->s;
  char what[64];
  snprintf(what, sizeof what, "switchover to node %llu", (unsigned long long)k->node_id);
  auth_audit(w->c, (struct audit_event){.event = "command", .what = what, .why = k->rc ? k->why.text : NULL});
  if (k->rc)
    server_log(s, DW_LOG_WARN, "FAILOVER: the %s has failed: %s. 'dabbawal status' shows which node is the primary",
               what, k->why.text);
  s->switching_over = false;
  free(k);
}

static enum handled start_switchover(struct conn *c, const struct cmd *cmd, uint64_t node_id, uint32_t timeout_ms) {
  if (!engine_clustered(c->s->e))
    return conn_error(c, "ERR a switchover is not possible, because this node has no peers. Set --peers on all nodes");
  struct switchover *k = malloc(sizeof *k);
  if (!k) return conn_error(c, "OOM out of memory; no switchover was started");
  if (atomic_exchange(&c->s->switching_over, true)) {
    free(k);
    return conn_error(c, cmd_is(cmd, 0, "sentinel") ? "INPROG Failover already in progress"
                                                    : "ERR FAILOVER already in progress.");
  }
  *k = (struct switchover){.work = {.run = run_switchover, .after = report_switchover, .operators = true},
                           .node_id = node_id,
                           .to_self = node_id == loop_view(c->l, false)->node_id,
                           .timeout_ms = timeout_ms};
  work_start_detached(c, &k->work);
  return reply_ok(c, cmd);
}

/* ---- choosing the next primary ----------------------------------------------------------------------- */

static const dw_member *member_of(const dw_status *v, uint64_t node_id) {
  for (uint32_t i = 0; i < v->member_count; i++)
    if (v->members[i].node_id == node_id) return &v->members[i];
  return NULL;
}

/* Returns NULL unless the follower streams and has a vote. */
static const dw_follower_status *ready_follower(dw_engine *e, const dw_status *v, uint64_t node_id) {
  struct uncounted uncounted;
  uncounted_get(e, &uncounted);
  for (uint32_t i = 0; i < v->follower_count && !uncounted_has(&uncounted, node_id); i++)
    if (v->followers[i].node_id == node_id && v->followers[i].state == DW_PEER_STREAMING) return &v->followers[i];
  return NULL;
}

/* Prefers little lag, then a high priority, then the primary's region. Returns NULL if no follower may be chosen. */
static const dw_member *best_follower(dw_engine *e, const dw_status *v) {
  const dw_member *best = NULL;
  uint64_t best_score = 0;
  for (const dw_member *m = v->members; m < v->members + v->member_count; m++) {
    const dw_follower_status *f = m->priority ? ready_follower(e, v, m->node_id) : NULL;
    if (!f) continue;
    const uint64_t score =
        (uint64_t)(f->lag_ms < READY_LAG_MS) << 33 | (uint64_t)m->priority << 1 | (strcmp(m->region, v->region) == 0);
    if (score > best_score) best = m, best_score = score;
  }
  return best;
}

/* The address is arguments i and i + 1, as INFO, ROLE and SENTINEL show it. Returns NULL if no other node has it. */
static const dw_member *member_at(struct conn *c, const dw_status *v, const struct cmd *cmd, size_t i) {
  char at[DW_ADDRESS_BYTES], host[DW_ADDRESS_BYTES];
  uint64_t wanted;
  int port;
  for (const dw_member *m = v->members; m < v->members + v->member_count; m++) {
    conn_reach(c, m->client_address, at);
    if (m->node_id != v->node_id && address_split(at, host, &port) && cmd_is(cmd, i, host) &&
        cmd_number(cmd, i + 1, (uint64_t)port, (uint64_t)port, &wanted))
      return m;
  }
  return NULL;
}

/* ---- the commands ------------------------------------------------------------------------------------ */

/* A router then sends the command to the new primary. */
static enum handled send_to_primary(struct conn *c) {
  reply_rc(c, DW_READ_ONLY, &(struct dw_message){0});
  return HANDLED;
}

enum handled cmd_failover(struct conn *c, const struct cmd *cmd) {
  long long timeout_ms = 0;
  size_t to = 0;
  if (cmd->argc == 2 && cmd_is(cmd, 1, "ABORT"))
    return conn_error(c, c->s->switching_over ? "ERR FAILOVER ABORT is not supported, because the follower may already "
                                                "be the primary. The switchover ends by itself within 10 seconds"
                                              : "ERR No failover in progress.");
  for (size_t i = 1; i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "TIMEOUT") && i + 1 < cmd->argc && !timeout_ms) {
      if (!cmd_int(cmd, ++i, &timeout_ms)) return conn_error(c, NOT_AN_INTEGER);
      if (timeout_ms <= 0) return conn_error(c, "ERR FAILOVER timeout must be greater than 0");
    } else if (cmd_is(cmd, i, "TO") && i + 2 < cmd->argc && !to) {
      to = i + 1;
      i += 2;
    } else if (cmd_is(cmd, i, "FORCE")) {
      return conn_error(c, "ERR FAILOVER FORCE is not supported, because it could lose acknowledged writes. To accept "
                           "that, run 'dabbawal promote --force' for the follower");
    } else {
      return conn_error(c, SYNTAX_ERROR);
    }
  }
  const dw_status *v = loop_view(c->l, true);
  if (!view_is_master(v))
    return c->routed ? send_to_primary(c) : conn_error(c, "ERR FAILOVER is not valid when server is a replica.");
  const dw_member *next = to ? member_at(c, v, cmd, to) : best_follower(c->s->e, v);
  if (!next)
    return conn_error(c, to ? "ERR FAILOVER target HOST and PORT is not a replica."
                            : "ERR FAILOVER requires connected replicas that have a vote and a priority above 0.");
  if (!ready_follower(c->s->e, v, next->node_id))
    return conn_error(c, "ERR FAILOVER target replica is not online, or has no vote.");
  return start_switchover(c, cmd, next->node_id,
                          timeout_ms ? (uint32_t)least((uint64_t)timeout_ms, SWITCHOVER_MS) : SWITCHOVER_MS);
}

/* A Sentinel client may ask any node. Only the primary knows the state of all followers, so a follower chooses itself.
 */
enum handled sentinel_failover(struct conn *c, const struct cmd *cmd) {
  const dw_status *v = loop_view(c->l, true);
  if (view_is_master(v)) {
    const dw_member *next = best_follower(c->s->e, v);
    return next ? start_switchover(c, cmd, next->node_id, SWITCHOVER_MS)
                : conn_error(c, "NOGOODSLAVE No suitable replica to promote");
  }
  if (c->routed) return send_to_primary(c);
  const dw_member *self = member_of(v, v->node_id);
  if (self && self->priority && v->role == DW_FOLLOWER && v->primary_state == DW_PEER_STREAMING)
    return start_switchover(c, cmd, v->node_id, SWITCHOVER_MS);
  return conn_error(c, "NOGOODSLAVE this node cannot take over, because it has priority 0 or does not stream from a "
                       "primary. Ask another node, or run 'dabbawal promote' if the primary is down");
}
