/* Checks, before a node follows another, whether the target already follows this node directly or indirectly. Such a
 * cycle would have no primary.
 *
 *   query the target -- a primary, or follows no node --> no cycle
 *                    -- this node ----------------------> cycle
 *                    -- a follower ---------------------> query its upstream node, and so on
 *
 * The check passes if it has not finished within a second, because the target may be about to start. It is skipped
 * under automatic failover, where the lease holder may not be the primary yet. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "wal/base/status.h"

#define HOPS_MAX 8u
#define CHECK_TIMEOUT_NS 1000000000ull

struct cycle_check {
  struct asker a;
  unsigned hops;
  uint64_t until_ns;
  char first[DW_ADDRESS_BYTES]; /* The address that this node was asked to follow. */
};

static bool is_own_address(const struct node *n, const char *address) {
  return (n->opt->listen && strcmp(address, n->opt->listen) == 0) || strcmp(address, n->members.self.listen) == 0;
}

static enum cycle_check_state found(const struct cycle_check *r) {
  if (r->hops == 0)
    dw_fail(DW_INVALID, "cannot follow %s: that is this node's own address. Nothing was changed", r->first);
  else
    dw_fail(DW_INVALID,
            "cannot follow %s: that node follows this node%s, so there would be no primary. Nothing was changed. To "
            "swap the roles, use 'dabbawal switchover'",
            r->first, r->hops > 1 ? " through other nodes" : "");
  return CYCLE_CHECK_FOUND;
}

static enum cycle_check_state ask_next(struct node *n, const char *address) {
  struct cycle_check *r = n->cycle_check;
  struct engine_identity id;
  engine_identity(n->e, &id);
  if (is_own_address(n, address)) return found(r);
  if (r->hops == HOPS_MAX) return CYCLE_CHECK_NONE;
  if (hash128_zero(&id.cluster_id)) return CYCLE_CHECK_NONE; /* an empty node cannot ask: FENCE needs a cluster id */
  r->a = (struct asker){.n = n};
  snprintf(r->a.address, sizeof r->a.address, "%s", address);
  asker_dial(&r->a);
  return CYCLE_CHECK_OPEN;
}

void cycle_check_end(struct node *n) {
  if (!n->cycle_check) return;
  asker_drop(&n->cycle_check->a);
  free(n->cycle_check);
  n->cycle_check = NULL;
}

enum cycle_check_state cycle_check_begin(struct node *n, const char *primary, uint64_t now_ns) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  cycle_check_end(n);
  if (!primary[0] || n->opt->stay_follower || pos.fenced) return CYCLE_CHECK_NONE;
  n->cycle_check = calloc(1, sizeof *n->cycle_check);
  if (!n->cycle_check) return CYCLE_CHECK_NONE;
  n->cycle_check->until_ns = now_ns + CHECK_TIMEOUT_NS;
  snprintf(n->cycle_check->first, sizeof n->cycle_check->first, "%s", primary);
  return ask_next(n, primary);
}

static enum cycle_check_state answered(struct node *n) {
  struct cycle_check *r = n->cycle_check;
  const struct msg_fenced *m = asker_take(&r->a);
  char next[MSG_ADDRESS_BYTES] = "";
  if (m->node_id == n->members.self.node_id) return found(r);
  if (m->role == DW_FOLLOWER) memcpy(next, m->primary, sizeof next);
  asker_drop(&r->a);
  r->hops++;
  return next[0] ? ask_next(n, next) : CYCLE_CHECK_NONE;
}

enum cycle_check_state cycle_check_pump(struct node *n, uint64_t now_ns) {
  struct cycle_check *r = n->cycle_check;
  struct engine_positions pos;
  if (!r || now_ns >= r->until_ns) return CYCLE_CHECK_NONE;
  switch (asker_pump(&r->a)) {
  case ASKER_IDLE:
    engine_positions(n->e, &pos);
    asker_ask(&r->a, &(struct msg_fence){.what = FENCE_ASK, .durable = pos.tail});
    return CYCLE_CHECK_OPEN;
  case ASKER_ANSWERED: return answered(n);
  case ASKER_FAILED: return asker_refuser(&r->a) == n->members.self.node_id ? found(r) : CYCLE_CHECK_NONE;
  default: return CYCLE_CHECK_OPEN;
  }
}
