/* Before a node follows somebody: does that one follow this node, by itself or through others? Then all of them would
 * have nobody who writes.
 *
 *   ask `primary` who it is -- a primary, or nobody's follower --> go on
 *                           -- this node -----------------------> a ring
 *                           -- a follower: of whom? ask that one, and so on
 *
 * Who does not answer within a second is no reason to refuse: it may be about to start. Where a lease decides who leads
 * nobody is asked: whoever has it may not be the primary yet.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "wal/base/status.h"

#define HOPS_MAX 8u
#define PATIENCE_NS 1000000000ull

struct ring {
  struct asker a;
  unsigned hops;
  uint64_t until_ns;
  char first[DW_ADDRESS_BYTES]; /* whom this node is to follow */
};

static bool is_own_address(const struct node *n, const char *address) {
  return (n->opt->listen && strcmp(address, n->opt->listen) == 0) || strcmp(address, n->members.self.listen) == 0;
}

static enum ring_state found(const struct ring *r) {
  if (r->hops == 0)
    dw_fail(DW_INVALID, "%s is this node itself: nothing was changed", r->first);
  else
    dw_fail(
        DW_INVALID,
        "%s follows this node%s, so nobody would be the primary: nothing was changed. To change their roles: dabbawal "
        "switchover",
        r->first, r->hops > 1 ? " through others" : "");
  return RING_FOUND;
}

static enum ring_state ask_next(struct node *n, const char *address) {
  struct ring *r = n->ring;
  if (is_own_address(n, address)) return found(r);
  if (r->hops == HOPS_MAX) return RING_NONE;
  r->a = (struct asker){.n = n};
  snprintf(r->a.address, sizeof r->a.address, "%s", address);
  asker_dial(&r->a);
  return RING_OPEN;
}

void ring_end(struct node *n) {
  if (!n->ring) return;
  asker_drop(&n->ring->a);
  free(n->ring);
  n->ring = NULL;
}

enum ring_state ring_begin(struct node *n, const char *primary, uint64_t now_ns) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  ring_end(n);
  if (!primary[0] || n->opt->stay_follower || pos.fenced) return RING_NONE;
  n->ring = calloc(1, sizeof *n->ring);
  if (!n->ring) return RING_NONE;
  n->ring->until_ns = now_ns + PATIENCE_NS;
  snprintf(n->ring->first, sizeof n->ring->first, "%s", primary);
  return ask_next(n, primary);
}

static enum ring_state answered(struct node *n) {
  struct ring *r = n->ring;
  const struct msg_fenced *m = asker_take(&r->a);
  char next[MSG_ADDRESS_BYTES] = "";
  if (m->node_id == n->members.self.node_id) return found(r);
  if (m->role == DW_FOLLOWER) memcpy(next, m->primary, sizeof next);
  asker_drop(&r->a);
  r->hops++;
  return next[0] ? ask_next(n, next) : RING_NONE;
}

enum ring_state ring_pump(struct node *n, uint64_t now_ns) {
  struct ring *r = n->ring;
  struct engine_positions pos;
  if (!r || now_ns >= r->until_ns) return RING_NONE;
  switch (asker_pump(&r->a)) {
  case ASKER_IDLE:
    engine_positions(n->e, &pos);
    asker_ask(&r->a, &(struct msg_fence){.what = FENCE_ASK, .durable = pos.tail});
    return RING_OPEN;
  case ASKER_ANSWERED: return answered(n);
  case ASKER_FAILED: return asker_refuser(&r->a) == n->members.self.node_id ? found(r) : RING_NONE;
  default: return RING_OPEN;
  }
}
