#include "replication/node/membership/removal.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/role/known_nodes_run.h"
#include "replication/membership/removed_nodes.h"
#include "replication/node/node.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* ---- other nodes ----------------------------------------------------------------------------- */

bool removal_withholds(struct peer *p, const struct wal_block *block) {
  const struct msg_hello *hello = shipper_hello(p->ship);
  struct engine_identity id;
  struct member_record *record = malloc(sizeof *record);
  const int rc = record ? membership_of_block(block, record) : dw_fail_nomem(sizeof *record);
  if (rc) {
    char why[MSG_TEXT_BYTES];
    snprintf(why, sizeof why, "the upstream node cannot read the membership record at LSN %llu: %.300s",
             (ull)block->h.first_lsn, dw_last_error());
    shipper_shut(p->ship, DW_CLOSED, why, node_now(p->n));
  }
  engine_identity(p->n->e, &id);
  const bool withholds = rc || removed_by_record(record, &id.cluster_id, hello->node_id, &hello->incarnation);
  free(record);
  return withholds;
}

static const struct member_entry *find_removed(const struct node *n, uint64_t node_id,
                                               const struct hash128 *incarnation) {
  return removed_for_good(n->membership.record, n->membership.pending_lsn != 0, node_id, incarnation);
}

bool removal_committed(const struct node *n, uint64_t node_id, const struct hash128 *incarnation) {
  return find_removed(n, node_id, incarnation) != NULL;
}

static const struct member_entry *find_removed_peer(const struct peer *p) {
  const struct msg_hello *hello = shipper_hello(p->ship);
  const struct msg_fence *fence = shipper_fence(p->ship);
  const struct msg_fetch *fetch = shipper_fetch(p->ship);
  if (hello) return find_removed(p->n, hello->node_id, &hello->incarnation);
  if (fence) return find_removed(p->n, fence->node_id, &fence->incarnation);
  /* `dabbawal wal repair` sends no incarnation, and the id that it finds in the log may be a former one. */
  if (fetch && !hash128_zero(&fetch->incarnation)) return find_removed(p->n, fetch->node_id, &fetch->incarnation);
  return NULL;
}

bool removal_of_peer(const struct peer *p) {
  return find_removed_peer(p) != NULL;
}

bool removal_refuse(struct peer *p) {
  struct node *n = p->n;
  const struct member_entry *m = find_removed_peer(p);
  if (m) {
    char why[MSG_TEXT_BYTES];
    snprintf(why, sizeof why, "node %llu was removed from the cluster. " REMOVED_ADVICE, (ull)m->node_id);
    shipper_refuse_removed(p->ship, m->node_id, &m->incarnation, why, node_now(n));
  } else if (shipper_hello(p->ship) && engine_removed(n->e)) {
    shipper_shut(p->ship, DW_STALE, UPSTREAM_REMOVED, node_now(n));
  } else {
    return false;
  }
  p->dirty = true;
  return true;
}

bool removal_ignores_answer(struct node *n, const char *address, const struct msg_fenced *answer) {
  if (!removal_committed(n, answer->node_id, &answer->incarnation)) return false;
  if (!log_dedup_is_repeat(&n->warned, answer->node_id, address, node_now(n)))
    engine_log(n->e, DW_LOG_WARN,
               "node %llu at %s was removed from the cluster, and its answers are ignored. " REMOVED_ADVICE,
               (ull)answer->node_id, address);
  return true;
}

static void refuse_all(struct node *n) {
  for (struct peer *p = n->peers; p; p = p->next)
    if (p->conn && shipper_state(p->ship) != DW_PEER_DISCONNECTED) (void)removal_refuse(p);
}

/* A follower does not know the incarnations of the other followers, or knows one from before a node's data was
 * replaced. One that the primary lists now is a new node. */
static bool is_removed_node(void *node, const struct known_node *k) {
  const struct node *n = node;
  const bool listed = members_find(&n->members.list, k->node_id) != NULL;
  if (hash128_zero(&k->incarnation) && listed) return false;
  const bool may_be_outdated = n->role == DW_FOLLOWER && k->member && !listed && !peer_identity_follows(n, k->node_id);
  return removal_committed(n, k->node_id, may_be_outdated ? NULL : &k->incarnation);
}

/* The record does not say when the node left. With the earliest time, any other statement about it wins. */
static void add_to_roster(struct node *n, const struct member_entry *m) {
  struct roster_node removed = {.id = m->node_id, .wall_ns = 1, .forgotten = true};
  if (!removal_committed(n, m->node_id, NULL) || members_find(&n->members.list, m->node_id)) return;
  snprintf(removed.address, sizeof removed.address, "%.63s", m->address);
  known_roster_inherit(n->e, &removed);
}

static void forget_removed(struct node *n) {
  const struct member_record *r = n->membership.record;
  bool any = false, forgot = false;
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *m = &r->entry[i];
    if (m->state != DW_MEMBER_REMOVED || !removal_committed(n, m->node_id, &m->incarnation)) continue;
    any = true;
    add_to_roster(n, m);
    forgot |= quorum_forget(&n->quorum, m->node_id, &m->incarnation);
  }
  if (any) forgot |= engine_known_forget_if(n->e, is_removed_node, n);
  if (forgot) n->acks_changed = n->report_urgent = true;
}

/* ---- this node ------------------------------------------------------------------------------- */

static void mark_removed(struct node *n, const char *source) {
  if (engine_removed(n->e)) return;
  if (engine_mark_removed(n->e))
    engine_log(n->e, DW_LOG_ERROR, "cannot record on disk that this node was removed; will retry: %s", dw_last_error());
  engine_log(n->e, DW_LOG_WARN,
             "this node was removed from the cluster, according to %s. It no longer replicates and cannot be "
             "promoted. " REMOVED_ADVICE,
             source);
  n->report_urgent = true;
  transport_pump_again(n->t);
}

bool removal_reported(struct node *n, uint64_t sender, const struct msg_removal *removal) {
  struct engine_identity id;
  char source[200];
  if (!removal->node_id) return false;
  engine_identity(n->e, &id);
  if (!removal_names(removal, &id.cluster_id, id.node_id, &id.incarnation)) return false;
  if (removal_committed(n, sender, NULL)) return false; /* a removed node cannot remove members in turn */
  snprintf(source, sizeof source, "node %s", node_label(n, sender).text);
  mark_removed(n, source);
  return true;
}

static void check_own_entry(struct node *n) {
  const struct member_entry *self = membership_self(n);
  if (self && removal_committed(n, self->node_id, &self->incarnation))
    mark_removed(n, "the membership record in its log");
}

/* The steps that write to disk can fail, so they are repeated at ticks and not at every pump. */
static void retire(struct node *n, bool tick) {
  refuse_all(n);
  look_stop(n);
  if (change_role_stream_ended(n)) n->primary[0] = '\0';
  if (!tick) return;
  (void)engine_mark_removed(n->e);
  if (n->role == DW_PRIMARY) (void)change_role_follow_told(n, "");
}

void removal_pump(struct node *n, bool tick) {
  struct node_membership *m = &n->membership;
  /* Ticks also count, because the member list of a lagging upstream node can put a removed node back into KNOWN. */
  if (m->record && (m->removal_views != m->views || tick)) {
    m->removal_views = m->views;
    refuse_all(n);
    forget_removed(n);
    check_own_entry(n);
  }
  if (engine_removed(n->e) && !n->stopping) retire(n, tick);
}
