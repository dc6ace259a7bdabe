/* See member_proposal.h. */
#include "replication/node/membership/member_proposal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/membership/region_settings.h"
#include "replication/node/node.h"
#include "replication/stream/acks/ack_voters.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

/* Writes wait while a record is pending, so a change must not depend on a follower that is further behind. */
#define CAUGHT_UP_NS 1000000000ull

typedef unsigned long long ull;

/* Returns the lowest position of a follower that counts as caught up, or UINT64_MAX if there is no such follower. */
static dw_lsn caught_up_lsn(struct node *n) {
  dw_lsn lowest = UINT64_MAX;
  for (size_t i = 0; i < n->quorum.count; i++) {
    const struct quorum_follower *f = &n->quorum.followers[i];
    if (f->conn && quorum_is_streaming(f) && f->received < lowest &&
        engine_commit_age_ns(n->e, f->received) <= CAUGHT_UP_NS)
      lowest = f->received;
  }
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  return pos.commit_lsn < lowest ? pos.commit_lsn : lowest;
}

static bool has_host(const char *address) {
  struct address a;
  return address_parse(address, &a) == DW_OK && !address_is_wildcard(&a);
}

bool membership_needs_own_address(const struct node *n) {
  return !n->membership.own_address[0] && (n->trust || !has_host(n->members.self.listen));
}

/* The address at which the others reach this node. Its `listen` option may be a wildcard, or not be the name in its
 * certificate. */
static const char *own_address(const struct node *n) {
  const char *advertised = daemon_hooks_advertise(n->e);
  if (advertised && has_host(advertised)) return advertised;
  for (size_t i = 0; !n->membership.record && i < n->ids.count; i++)
    if (n->ids.at[i].known && n->ids.at[i].node_id == n->members.self.node_id) return n->ids.at[i].address;
  return n->membership.own_address[0] ? n->membership.own_address : n->members.self.listen;
}

/* Describes the cluster as the `peers` and `acks` options define it. */
static int record_from_options(struct node *n, const struct engine_identity *id, bool force, struct member_record *r) {
  struct node_settings settings;
  members_careful(n, &settings);
  memset(r, 0, sizeof *r);
  r->cluster_id = id->cluster_id;
  r->mode = settings.mode;
  r->acks = (uint8_t)n->opt->acks;
  (void)member_change_give_vote(r, own_address(n), id->node_id, &id->incarnation);
  for (size_t i = 0; i < n->ids.count; i++) {
    const struct peer_id *peer = &n->ids.at[i];
    if (peer->known && strcmp(peer->address, own_address(n)) != 0)
      (void)member_change_give_vote(r, peer->address, peer->node_id, &peer->incarnation); /* skips a second address */
    else if (!peer->known && !force)
      return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                     "nothing was changed: no node has answered at %s, which is listed in --peers, so it cannot become "
                     "a member. Start that node, or use --force to leave it out; it must then never be started, or it "
                     "could become a second primary",
                     peer->address);
  }
  return DW_OK;
}

/* Fills in what the node has learned about the members since the last record. */
static void describe(struct node *n, const struct engine_identity *id, struct member_record *r) {
  for (size_t i = 0; i < n->ids.count; i++)
    if (n->ids.at[i].known)
      member_change_identify(r, n->ids.at[i].address, n->ids.at[i].node_id, &n->ids.at[i].incarnation);
  for (uint32_t i = 0; i < r->count; i++)
    if (member_is(&r->entry[i], id->node_id, &id->incarnation) && !has_host(r->entry[i].address))
      snprintf(r->entry[i].address, sizeof r->entry[i].address, "%s", own_address(n));
  member_change_describe(r, &n->members.known);
}

static void begin_next(struct node *n, bool force, struct member_record *r) {
  member_change_begin(r, member_change_mode(r, &n->members.known), force);
}

/* A forced promotion can make any follower the primary. */
static bool give_own_vote(struct node *n, const struct engine_identity *id, struct member_record *r) {
  const struct member_entry *self = member_record_find(r, id->node_id, &id->incarnation);
  char address[DW_ADDRESS_BYTES];
  snprintf(address, sizeof address, "%s", self ? self->address : own_address(n));
  return member_change_give_vote(r, address, id->node_id, &id->incarnation);
}

static int check_voters(struct node *n, const struct engine_identity *id, const struct member_record *r) {
  struct voters voters;
  struct peer_ids ids;
  voters_of(r, UINT64_MAX, id->node_id, &id->incarnation, &voters);
  peer_ids_init(&ids, true, n->ids.timeout_ns, node_now(n));
  peer_ids_add_voters(&ids, &voters, &n->ids);
  const struct quorum_shortage s = quorum_check_change(&n->quorum, &ids, caught_up_lsn(n));
  if (s.have >= s.need) return DW_OK;
  if (s.set == VOTERS_NEW && !s.have && !s.missing && voters_since(&voters))
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "nothing was changed: after the change, no voter would be in a region that is in sync. Try again "
                   "when 'dabbawal status' shows another region as in sync");
  return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                 "nothing was changed: %s %u %s, but only %u are connected to the primary and caught up%s%s. With "
                 "--force, the "
                 "change is made anyway, and %s",
                 s.set == VOTERS_OLD ? "the change must be stored on" : "after the change, writes would need", s.need,
                 s.regions ? "regions" : "voters", s.have, s.missing ? "; missing is " : "", s.missing ? s.missing : "",
                 s.set == VOTERS_OLD ? "nodes that miss it can elect a second primary, which loses acknowledged "
                                       "writes. Force it only if they will not return"
                                     : "sync writes stop until enough voters are connected");
}

/* `describe` fills in a reported region, so setting the same one looks like no change although the record has none. */
static bool lacks_region(const struct member_record *r, const struct member_change *c) {
  uint32_t i = 0;
  return c->kind == MEMBER_SET && strcmp(c->name, "region") == 0 && member_lookup(r, c->member, &i) == DW_OK &&
         !r->entry[i].region[0];
}

int member_proposal_for(struct node *n, const struct member_change *c, struct member_record *r, bool *needed) {
  const struct node_membership *m = &n->membership;
  struct engine_identity id;
  engine_identity(n->e, &id);
  if (m->pending_lsn && !c->force)
    return dw_fail(DW_LOCKED,
                   "nothing was changed: membership version %llu is still pending. Bring its voters back, or repeat "
                   "that change with --force",
                   (ull)m->record->version);
  if (m->record) *r = *m->record;
  int rc = m->record ? DW_OK : record_from_options(n, &id, c->force, r);
  if (rc) return rc;
  begin_next(n, c->force, r);
  const bool joined = c->force && n->role == DW_PRIMARY && give_own_vote(n, &id, r);
  describe(n, &id, r);
  rc = member_change_apply(r, c, needed);
  if (rc == DW_OK && r->continues && !(m->record && m->record->continues) && !regions_have_coordinator(n))
    return dw_fail(DW_INVALID, "on-region-loss=continue needs etcd; start all voters with --coordinator");
  *needed |= joined || !m->record || m->pending_lsn || (rc == DW_OK && lacks_region(m->record, c));
  return rc || !*needed || c->force || n->role != DW_PRIMARY ? rc : check_voters(n, &id, r);
}

/* Returns true if the node at address i should get a vote: it is a learner or has replaced a voter, and has caught up.
 */
static bool deserves_vote(struct node *n, size_t i) {
  const struct peer_id *peer = &n->ids.at[i];
  if (!peer->known || (n->ids.voters.other[i].sets && !quorum_replaced(&n->quorum, &n->ids, i))) return false;
  return quorum_caught_up(&n->quorum, peer->node_id, &peer->incarnation, caught_up_lsn(n));
}

/* Returns a copy of the record as the next version, or NULL. */
static struct member_record *next_version(struct node *n) {
  struct member_record *r = malloc(sizeof *r);
  if (!r) return NULL;
  *r = *n->membership.record;
  begin_next(n, false, r);
  return r;
}

/* Returns the record if it has changed and can be committed; otherwise frees it. */
static struct member_record *finish(struct node *n, const struct engine_identity *id, struct member_record *r,
                                    bool changed) {
  if (changed) describe(n, id, r);
  if (changed && region_settings_check(r) == DW_OK && check_voters(n, id, r) == DW_OK) return r;
  free(r);
  return NULL;
}

struct member_record *member_proposal_automatic(struct node *n, char what[MEMBER_PROPOSAL_TEXT_BYTES]) {
  const struct member_record *now = n->membership.record;
  const struct member_entry *self = membership_self(n);
  struct engine_identity id;
  struct member_record *r = NULL;
  engine_identity(n->e, &id);
  for (size_t i = 0; !r && i < n->ids.count; i++) {
    const struct peer_id *peer = &n->ids.at[i];
    if (!deserves_vote(n, i) || !(r = next_version(n))) continue;
    snprintf(what, MEMBER_PROPOSAL_TEXT_BYTES, "node %llu at %s has caught up and %s", (ull)peer->node_id,
             peer->address, n->ids.voters.other[i].sets ? "replaces the voter at that address" : "gets its vote");
    r = finish(n, &id, r, member_change_give_vote(r, peer->address, peer->node_id, &peer->incarnation));
  }
  if (r || !self) return r;
  const bool learner = self->state == DW_MEMBER_LEARNER;
  const bool other_mode = member_change_mode(now, &n->members.known) != now->mode;
  const bool new_address = !has_host(self->address) && has_host(own_address(n));
  if (!(learner || other_mode || new_address) || !(r = next_version(n))) return NULL;
  snprintf(what, MEMBER_PROPOSAL_TEXT_BYTES, "%s",
           learner      ? "the primary gets its vote"
           : other_mode ? "the voters were restarted in another replication mode"
                        : "the primary has learned its own address");
  return finish(n, &id, r, !learner || give_own_vote(n, &id, r));
}
