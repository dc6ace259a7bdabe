/* Which formats of log and store this node, and whoever follows it, reads: told upwards (HELLO, heartbeats), to whoever
 * asks (FENCE, FENCED) and to all who follow (MEMBERS); and what is heard of others, for engine_known_reads.
 *
 * A relay answers for those behind it, the absent ones included: its primary knows only the relay. But not for one that
 * the primary has itself: two nodes that have followed one another once would hold each other down for ever.
 */
#include <string.h>

#include "replication/membership/members.h"
#include "replication/node/node.h"

static bool follows_us(const struct node *n, uint64_t node_id) {
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->admitted && shipper_hello(p->ship)->node_id == node_id) return true;
  return false;
}

/* What somebody has said who says nothing any more, or nothing yet: 1. */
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
  /* A primary's followers are known by themselves. */
  now.lowest = n->role == DW_FOLLOWER ? lowest_behind(n, now.reads) : now.reads;
  if (memcmp(&now, &n->members.self.formats, sizeof now) == 0) return;
  n->members.self.formats = now;
  n->members_changed = true;
  if (n->follow) follow_formats(n);
}

void formats_heard(struct node *n, uint64_t node_id, const struct msg_formats *m) {
  engine_known_reads(n->e, node_id, m->reads, m->lowest);
}
