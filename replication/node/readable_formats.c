/* Tracks which log and store formats, and which features, this node and its followers can read. The node reports them
 * upstream (HELLO, HEARTBEAT), to peers (FENCE, FENCED) and to followers (MEMBERS). Reports from other nodes go to the
 * known-nodes list.
 *
 * A relay reports for its followers, including absent ones, because the primary knows only the relay. It skips a
 * node that is in the primary's own member list. Otherwise two nodes that once followed each other would block a
 * format upgrade forever. */
#include <string.h>

#include "engine/encryption/encryption.h"
#include "engine/erasure/nodes.h"
#include "engine/format/features.h"
#include "engine/role/history.h"
#include "engine/role/withhold.h"
#include "replication/membership/members.h"
#include "replication/membership/priority_flags.h"
#include "replication/node/node.h"

/* A node that has not reported a format counts as format 1. */
static void add_follower(struct msg_formats *own, uint8_t lowest, uint32_t shared_features) {
  const uint8_t reads = lowest ? lowest : 1;
  if (reads < own->lowest) own->lowest = reads;
  own->shared_features &= shared_features;
}

static void add_followers(const struct node *n, struct msg_formats *own) {
  for (const struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn || !p->admitted) continue;
    const struct msg_formats *theirs = &shipper_hello(p->ship)->formats;
    add_follower(own, theirs->lowest, theirs->shared_features);
  }
  for (size_t i = 0; i < n->expected_count; i++) {
    const struct known_node *k = &n->expected[i];
    if (k->follower && !peer_identity_follows(n, k->node_id) && !members_find(&n->members.told, k->node_id))
      add_follower(own, k->all_read, k->shared_features);
  }
}

static enum node_contact contact_with(void *node, uint64_t node_id) {
  const struct node *n = node;
  if (peer_identity_follows(n, node_id)) return CONTACT_FOLLOWS;
  return members_find(&n->members.told, node_id) ? CONTACT_UPSTREAM : CONTACT_NONE;
}

static bool follower_is_away(struct node *n) {
  struct known_nodes known;
  engine_known_nodes(n->e, &known);
  for (const struct known_node *k = known.node; k < known.node + known.count; k++)
    if (k->follower && !k->peer && !peer_identity_follows(n, k->node_id) && !members_find(&n->members.told, k->node_id))
      return true;
  return false;
}

/* Encryption must not begin while a relay's follower is away. Every release passes on a missing NODE_HAS_MASTER_KEY,
 * and refuses to begin then. */
static void add_encryption(struct node *n, struct msg_formats *own) {
  bool commit_wanted = false;
  if (!encryption_ring(n->e)) return;
  if (n->role == DW_FOLLOWER && !encryption_log_key(n->e) && follower_is_away(n))
    own->shared_features &= ~NODE_HAS_MASTER_KEY;
  for (const struct peer *p = n->peers; p; p = p->next)
    commit_wanted |= p->conn && p->admitted && shipper_hello(p->ship)->formats.features & NODE_WANTS_COMMIT;
  plain_log_note_followers(n->e, commit_wanted);
  if (n->role == DW_FOLLOWER && plain_log_wants_commit(n->e)) own->features |= NODE_WANTS_COMMIT;
}

void formats_pump(struct node *n) {
  struct msg_formats now = {.reads = engine_reads(n->e), .holds = engine_format(n->e)};
  if (now.holds > now.reads) now.holds = now.reads;
  now.lowest = now.reads;
  now.features = now.shared_features = engine_supported_features(n->e) | encryption_node_flags(n->e);
  if (history_unverified(n->e)) now.features |= NODE_MAY_LACK_WRITES;
  const bool uses_regions = n->membership.record && n->membership.record->regions.acks; /* nothing else needs it */
  if (uses_regions && n->opt->mode == DW_SYNC && live_commit_defaults(engine_live_options(n->e)).mode != DW_SYNC)
    now.features |= NODE_MODE_LOWERED;
  now.features |= priority_flag(&n->members.self, n->opt->priority);
  now.purged_lsn = n->role == DW_FOLLOWER ? erasures_report(n->e, contact_with, n) : 0;
  if (n->role == DW_FOLLOWER) add_followers(n, &now); /* A primary tracks its followers individually. */
  add_encryption(n, &now);
  const enum suspension_cause cause = withhold_cause(n->e);
  if (cause) now.features |= NODE_KEYS_SUSPENDED;
  if (cause == CAUSE_UNREAD_ARCHIVE) now.shared_features |= SHARED_ARCHIVE_UNREAD;
  if (memcmp(&now, &n->members.self.formats, sizeof now) == 0) return;
  n->members.self.formats = now;
  n->members_changed = true;
  if (n->follow) follow_formats(n);
}

/* A follower reports only changes in its stream. Nothing would correct an older report that arrives later on another
 * connection, so the stream's report counts while it is connected. */
void formats_heard(struct node *n, uint64_t node_id, const struct msg_formats *m) {
  const struct msg_hello *following = peer_identity_hello(n, node_id);
  if (following) m = &following->formats;
  engine_known_reads(n->e, node_id, m->reads, m->lowest);
  const uint32_t temporary = NODE_MAY_LACK_WRITES | NODE_KEYS_SUSPENDED | NODE_PRIORITY_FLAGS | NODE_WANTS_COMMIT;
  engine_known_features(n->e, node_id, m->features & ~temporary, m->shared_features & ~SHARED_ARCHIVE_UNREAD);
}
