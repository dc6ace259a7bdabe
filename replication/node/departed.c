/* See departed.h. */
#include "replication/node/departed.h"

#include "engine/role/known_nodes_run.h"

void departed_heard(struct node *n, const struct roster *departed) {
  for (uint32_t i = 0; i < departed->count; i++) known_roster_inherit(n->e, &departed->node[i]);
}

/* Returns true if the followers must get the list again. */
static bool refresh(struct node *n) {
  struct roster all;
  uint32_t count = 0;
  bool changed = false;
  known_roster_with_data(n->e, &all);
  for (const struct roster_node *one = all.node; one < all.node + all.count; one++) {
    if (members_find(&n->members.list, one->id)) continue;
    /* A shipper may be in the middle of the list, so a node that has moved counts too. */
    changed |= count >= n->departed.count || n->departed.node[count].id != one->id;
    n->departed.node[count++] = *one;
  }
  n->departed.count = count;
  return changed;
}

static void tell(struct peer *p) {
  shipper_members(p->ship, &p->n->members.list, &p->n->departed, node_now(p->n));
}

void departed_tell_all(struct node *n, bool members_changed) {
  if (!refresh(n) && !members_changed) return;
  for (struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn) continue;
    tell(p);
    p->dirty = true;
  }
  transport_pump_again(n->t);
}

void departed_tick(struct node *n) {
  if (n->peers && known_roster_may_differ(n->e, &n->roster_version)) departed_tell_all(n, false);
}

void departed_tell(struct peer *p) {
  departed_tell_all(p->n, false); /* a follower keeps what it hears first, so that must be current */
  tell(p);
}
