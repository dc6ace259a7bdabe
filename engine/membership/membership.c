/* The membership record as a system record: it sets the engine's quorum. See membership.h. */
#include <stdlib.h>
#include <string.h>

#include "engine/membership/membership_state.h"
#include "engine/modules/system_records.h"

struct block_record {
  struct member_record *out; /* may be NULL */
  bool found;
};

static int see_block_record(void *arg, const char *value, size_t n) {
  struct block_record *r = arg;
  r->found = true;
  return r->out ? member_record_decode(value, n, r->out) : DW_OK;
}

int membership_of_block(const struct wal_block *b, struct member_record *out) {
  struct block_record r = {.out = out};
  if (b->h.commit_count != 1) return dw_fail(DW_CORRUPT, "a membership change must be the only commit in its block");
  const int rc = block_each_put(b, NS_MEMBERS, MEMBERSHIP_RECORD_KEY, see_block_record, &r);
  if (rc || r.found) return rc;
  return dw_fail(DW_CORRUPT, "a log block is marked as a membership change, but contains no membership record");
}

static int check_block(dw_engine *e, const struct wal_block *b) {
  (void)e;
  return membership_of_block(b, NULL);
}

/* The pointers lead into `record`. */
struct decoded {
  struct member_record record;
  const struct member_entry *self;
  struct quorum quorum;
  struct quorum_node peers[MEMBER_ENTRIES_MAX];
};

static void derive_quorum(struct decoded *d, const struct engine_identity *node, dw_lsn lsn) {
  const struct member_record *r = &d->record;
  const struct member_entry *self = d->self = member_record_find(r, node->node_id, &node->incarnation);
  const bool votes = self && self->state == DW_MEMBER_VOTER;
  d->quorum = (struct quorum){.lsn = lsn,
                              .voters = member_record_count(r, DW_MEMBER_VOTER),
                              .acks = r->acks,
                              .old_acks = r->old_acks,
                              .forced = r->forced,
                              .needs_regions = r->regions.acks != 0,
                              .has_priority = !votes || self->priority_set,
                              .priority = votes ? self->priority : 0,
                              .region = self && self->region[0] ? self->region : NULL,
                              .peers = d->peers};
  for (const struct member_entry *m = r->entry; m < r->entry + r->count; m++)
    if (m->state != DW_MEMBER_REMOVED && m != self)
      d->peers[d->quorum.peer_count++] = (struct quorum_node){m->node_id, m->address};
}

static int decode(const struct record_search *s, const char *value, size_t n, void **out) {
  struct engine_identity node;
  struct decoded *d = malloc(sizeof *d);
  if (!d) return dw_fail_nomem(sizeof *d);
  const int rc = member_record_decode(value, n, &d->record);
  if (rc || !hash128_eq(&d->record.cluster_id, &s->cluster_id)) {
    free(d);
    return rc;
  }
  engine_identity(s->engine, &node);
  derive_quorum(d, &node, s->lsn);
  *out = d;
  return DW_OK;
}

/* The mutex also covers quorum_set, so that a reader of the new record never sees the old quorum. */
static void install(dw_engine *e, const void *decoded) {
  struct membership_state *m = membership_of(e);
  const struct decoded *d = decoded;
  pthread_mutex_lock(&m->mu);
  m->newest = d ? &d->record : NULL;
  m->self = d ? d->self : NULL;
  m->newest_lsn = d ? d->quorum.lsn : 0;
  quorum_set(e, d ? &d->quorum : NULL);
  pthread_mutex_unlock(&m->mu);
}

static int init(dw_engine *e) {
  pthread_mutex_init(&membership_of(e)->mu, NULL);
  return DW_OK;
}

static void destroy(dw_engine *e) {
  pthread_mutex_destroy(&membership_of(e)->mu);
}

static const struct system_record record = {
    BLOCK_FEATURE_MEMBERSHIP, NS_MEMBERS, MEMBERSHIP_RECORD_KEY, check_block, decode, install};

const struct engine_module membership_state_module = {
    .state_bytes = sizeof(struct membership_state), .record = &record, .init = init, .destroy = destroy};

bool engine_membership_get(dw_engine *e, struct member_record *out, dw_lsn *lsn) {
  struct membership_state *m = membership_of(e);
  pthread_mutex_lock(&m->mu);
  const bool found = m->newest != NULL;
  if (found) *out = *m->newest;
  *lsn = m->newest_lsn;
  pthread_mutex_unlock(&m->mu);
  return found;
}

bool engine_membership_summary(dw_engine *e, struct member_summary *out) {
  struct membership_state *m = membership_of(e);
  pthread_mutex_lock(&m->mu);
  const bool found = m->newest != NULL;
  if (found) *out = member_record_summary(m->newest);
  pthread_mutex_unlock(&m->mu);
  return found;
}

bool engine_membership_committed(dw_engine *e, dw_lsn lsn) {
  return engine_commit_lsn(e) >= lsn;
}

const char *engine_option_override(dw_engine *e, const char *option) {
  struct membership_state *m = membership_of(e);
  if (!engine_voters(e)) return NULL;
  if (strcmp(option, "peers") == 0) return "dabbawal member add|remove";
  if (strcmp(option, "acks") == 0) return "dabbawal cluster set NODE acks=N";
  pthread_mutex_lock(&m->mu);
  const bool has_priority = m->self && m->self->priority_set, has_region = m->self && m->self->region[0];
  pthread_mutex_unlock(&m->mu);
  if (has_priority && strcmp(option, "priority") == 0) return "dabbawal member set NODE MEMBER priority=N";
  if (has_region && strcmp(option, "region") == 0) return "dabbawal member set NODE MEMBER region=NAME";
  return NULL;
}
