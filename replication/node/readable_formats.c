/* Tracks which log and store formats this node and its followers can read. The node reports them upstream (HELLO,
 * HEARTBEAT), to peers (FENCE, FENCED) and to followers (MEMBERS). Reports from other nodes go to
 * engine_known_reads.
 *
 * A relay reports for its followers, including absent ones, because the primary knows only the relay. It skips a
 * node that is in the primary's own member list. Otherwise two nodes that once followed each other would block a
 * format upgrade forever. */
#include <string.h>

#include "replication/membership/members.h"
#include "replication/node/node.h"

static bool follows_us(const struct node *n, uint64_t node_id) {
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->admitted && shipper_hello(p->ship)->node_id == node_id) return true;
  return false;
}

/* A node that has not reported a format counts as format 1. */
static uint8_t lower(uint8_t lowest, uint8_t said) {
  const uint8_t reads = said ? said : 1;
  return reads < lowest ? reads : lowest;
}

static uint8_t lowest_behind(const struct node *n, uint8_t lowest) {
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->admitted) lowest = lower(lowest, shipper_hello(p->ship)->formats.lowest);
  for (size_t i = 0; i < n->expected_count; i++) {
    const struct known_node *k = &n->expected[i];
    if (k->follower && !follows_us(n, k->node_id) && !members_find(&n->members.told, k->node_id))
      lowest = lower(lowest, k->all_read);
  }
  return lowest;
}

void formats_pump(struct node *n) {
  struct msg_formats now = {.reads = engine_reads(n->e), .holds = engine_format(n->e)};
  if (now.holds > now.reads) now.holds = now.reads;
  /* A primary tracks its followers individually. */
  now.lowest = n->role == DW_FOLLOWER ? lowest_behind(n, now.reads) : now.reads;
  if (memcmp(&now, &n->members.self.formats, sizeof now) == 0) return;
  n->members.self.formats = now;
  n->members_changed = true;
  if (n->follow) follow_formats(n);
}

void formats_heard(struct node *n, uint64_t node_id, const struct msg_formats *m) {
  engine_known_reads(n->e, node_id, m->reads, m->lowest);
}
