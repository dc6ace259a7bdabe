/* Drives peer_ids.h, which decides whose acknowledgements count. The queries are sent by look.c and promote.c.
 *
 * Followers also identify their peers, so that a promoted follower knows them immediately. */
#include <stdlib.h>
#include <string.h>

#include "engine/erasure/erasure.h"
#include "engine/role/known_nodes_run.h"
#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* The record has no id for a new learner. That node must not query itself, which would log a refused connection. */
static void drop_own_address(const struct node *n, struct voters *v) {
  for (size_t i = 0; n->opt->listen && i < v->count; i++)
    if (!v->other[i].sets && strcmp(v->other[i].address, n->opt->listen) == 0) v->other[i] = v->other[--v->count];
}

void peer_identity_reset(struct node *n) {
  const struct node_membership *m = &n->membership;
  const struct peer_ids before = n->ids;
  const char *list = n->opt->peers ? n->opt->peers : "";
  char name[ADDRESS_BYTES];
  peer_ids_init(&n->ids, m->record || address_next(&list, name), n->opt->peer_timeout_ms * 1000000ull, node_now(n));
  if (!m->record) return;
  struct engine_identity id;
  struct voters voters;
  engine_identity(n->e, &id);
  voters_of(m->record, m->pending_lsn, id.node_id, &id.incarnation, &voters);
  drop_own_address(n, &voters);
  peer_ids_add_voters(&n->ids, &voters, &before);
}

/* Makes the peers in the list of known nodes match the record. */
static void note_members(struct node *n, const struct known_nodes *known) {
  for (uint32_t i = 0; i < known->count; i++)
    if (known->node[i].peer && !peer_ids_has(&n->ids, known->node[i].node_id))
      engine_known_no_peer(n->e, known->node[i].node_id);
  for (size_t i = 0; i < n->ids.count; i++) {
    const struct peer_id *peer = &n->ids.at[i];
    const bool leaving = n->ids.voters.other[i].sets == 1u << VOTERS_OLD;
    if (peer->known && !leaving && peer->node_id != n->members.self.node_id)
      engine_known_peer(n->e, peer->node_id, &peer->incarnation, peer->address);
  }
}

int peer_identity_setup(struct node *n, const struct asker *peers, size_t count) {
  const bool recorded = n->membership.record != NULL;
  for (size_t i = 0; i < count && !recorded; i++) peer_ids_add(&n->ids, peers[i].address);
  struct known_nodes *known = malloc(sizeof *known);
  if (!known) return dw_fail_nomem(sizeof *known);
  engine_known_nodes(n->e, known);
  if (recorded) note_members(n, known);
  for (uint32_t i = 0; i < known->count && !recorded; i++) {
    const struct known_node *k = &known->node[i];
    if (!k->peer || peer_ids_remember(&n->ids, k->address, k->node_id, &k->incarnation)) continue;
    engine_known_no_peer(n->e, k->node_id);
    engine_log(n->e, DW_LOG_INFO, "%s (node %llu) is no longer listed in --peers", k->address, (ull)k->node_id);
  }
  free(known);
  return DW_OK;
}

/* ---- answers from peers ------------------------------------------------------------------------ */

const struct msg_hello *peer_identity_hello(const struct node *n, uint64_t node_id) {
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->admitted && shipper_hello(p->ship)->node_id == node_id) return shipper_hello(p->ship);
  return NULL;
}

bool peer_identity_follows(const struct node *n, uint64_t node_id) {
  return peer_identity_hello(n, node_id) != NULL;
}

/* The node that previously answered at the address is no longer a peer, unless another address maps to it. It is
 * also no longer expected as a follower, unless it is connected. */
static void replaced(struct node *n, const struct peer_id *old, ull by) {
  if (!old->known || peer_ids_has(&n->ids, old->node_id)) return;
  const struct member_entry *member = member_record_by_id(n->membership.record, old->node_id);
  if (!member || member->state != DW_MEMBER_VOTER) { /* a voter is expected until a record removes it */
    engine_known_no_peer(n->e, old->node_id);
    if (!peer_identity_follows(n, old->node_id)) known_drop(n->e, old->node_id);
  }
  engine_log(n->e, DW_LOG_WARN,
             "the node at %s now has id %llu instead of %llu; acknowledgements from the old id no longer count",
             old->address, by, (ull)old->node_id);
}

/* Handles an answer from a node other than `old`. */
static void changed(struct node *n, const struct peer_id *old, uint64_t node_id, const struct hash128 *incarnation) {
  struct engine_identity id;
  engine_identity(n->e, &id);
  if (node_id != id.node_id) engine_known_peer(n->e, node_id, incarnation, old->address);
  replaced(n, old, (ull)node_id);
  n->judge = n->settings_due = true;
}

void peer_identity_learned(struct node *n, size_t i, const struct msg_fenced *m) {
  struct peer_id old = n->ids.at[i];
  if (peer_ids_met(&n->ids, i, m->node_id, &m->incarnation)) changed(n, &old, m->node_id, &m->incarnation);
  formats_heard(n, m->node_id, &m->formats);
}

static void answered(struct node *n, size_t i, uint64_t node_id, const struct hash128 *incarnation) {
  struct peer_id old = n->ids.at[i];
  if (peer_ids_answered(&n->ids, i, node_id, incarnation, node_now(n))) changed(n, &old, node_id, incarnation);
  n->judge = true; /* Even an unchanged answer can decide the status of another follower. */
}

/* A peer that follows through a relay has no other way to report its purge. In another epoch, even of the same term,
 * its LSNs may belong to another history. */
static void note_purge(struct node *n, const struct msg_fenced *m) {
  struct engine_positions own;
  engine_positions(n->e, &own);
  if (m->role == DW_FOLLOWER && !peer_identity_follows(n, m->node_id) && m->durable.epoch == own.tail.epoch)
    erasures_note_node(n->e, m->node_id, m->formats.purged_lsn);
}

void peer_identity_answered(struct node *n, size_t i, const struct msg_fenced *m) {
  bool relayed = false;
  for (size_t k = 0; m->role == DW_FOLLOWER && k < n->ids.count; k++)
    relayed |= strcmp(n->ids.at[k].address, m->primary) == 0;
  n->ids.at[i].relayed = relayed;
  if (m->role == DW_FOLLOWER && peer_identity_follows(n, m->node_id) && membership_needs_own_address(n))
    memcpy(n->membership.own_address, m->primary, sizeof n->membership.own_address);
  answered(n, i, m->node_id, &m->incarnation);
  note_purge(n, m);
  formats_heard(n, m->node_id, &m->formats);
}

void peer_identity_failed(struct node *n, size_t i, uint64_t refuser) {
  struct engine_identity id;
  struct peer_id old = n->ids.at[i];
  engine_identity(n->e, &id);
  if (refuser == id.node_id) { /* The address is an alias of this node. */
    answered(n, i, id.node_id, &id.incarnation);
  } else if (peer_ids_silent(&n->ids, i, refuser, node_now(n))) {
    replaced(n, &old, (ull)refuser);
    n->judge = true;
  }
}

/* ---- followers ---------------------------------------------------------------------------------- */

void peer_identity_new_follower(struct node *n, const struct peer *p) {
  uint64_t now = node_now(n);
  if (!n->ids.named) return;
  n->acks_changed |= quorum_judge(&n->quorum, &n->ids, now);
  if (!quorum_open(&n->quorum, p) && !membership_needs_own_address(n)) return;
  peer_ids_newcomer(&n->ids, now);
  n->membership.followers_due_ns = now + FOLLOWERS_DUE_NS;
  n->judge = true;
}

/* A node that joins with an unknown id may have replaced a peer, which cannot be forgotten until that is noticed. */
void peer_identity_members_heard(struct node *n, const struct msg_members *m) {
  if (n->membership.record || !n->members.told.count) return;
  for (const struct msg_member *one = m->member; one < m->member + m->count; one++)
    if (one->node_id != n->members.self.node_id && !members_find(&n->members.told, one->node_id) &&
        peer_ids_lacks(&n->ids, one->node_id))
      peer_ids_newcomer(&n->ids, node_now(n));
}

/* Warns if the primary is not among this node's peers. The primary's log is one of the copies behind every
 * acknowledged write, so a promotion must ask it. Only the follower can detect that its own list lacks the primary. */
static void check_primary_is_peer(struct node *n) {
  const struct msg_member *p = n->role == DW_FOLLOWER ? members_primary(&n->members.list) : NULL;
  if (!p || p->node_id == n->unnamed_primary || n->membership.record) return;
  bool unnamed = peer_ids_lacks(&n->ids, p->node_id);
  n->unnamed_primary = unnamed ? p->node_id : 0;
  if (unnamed)
    engine_log(n->e, DW_LOG_WARN,
               "the primary (node %s) was not found at any address in --peers, so promoting this node would skip the "
               "primary and could lose acknowledged writes; add its address to --peers on all nodes",
               node_label(n, p->node_id).text);
}

void peer_identity_pump(struct node *n, uint64_t now_ns, bool tick) {
  if (!n->ids.named || (!tick && !n->judge)) return;
  n->judge = false;
  check_primary_is_peer(n);
  for (size_t i = 0; i < n->ids.count && erasures_in_progress(n->e); i++) /* see note_purge */
    if (n->ids.at[i].node_id != n->members.self.node_id && !peer_identity_follows(n, n->ids.at[i].node_id))
      peer_ids_watch(&n->ids, i);
  if (quorum_judge(&n->quorum, &n->ids, now_ns)) n->acks_changed = n->report_urgent = true;
  const struct quorum_follower *f;
  const bool recorded = n->membership.record != NULL; /* then every new member begins without a vote */
  while (n->role == DW_PRIMARY && (f = quorum_untold(&n->quorum)))
    engine_log(n->e, n->opt->mode == DW_ASYNC || recorded ? DW_LOG_INFO : DW_LOG_WARN,
               "follower %s (node %llu): its acknowledgements do not count, because this follower %s",
               node_label(n, f->node_id).text, (ull)f->node_id,
               recorded ? "is not a voter; see 'dabbawal member list' and 'dabbawal member add'"
                        : "was not found at any address in --peers; add its address to --peers on all nodes");
}
