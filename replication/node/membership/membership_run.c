/* Follows the engine's newest membership record. See membership_run.h. */
#include <stdlib.h>

#include "replication/node/node.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

static int load(struct node *n, uint64_t changes) {
  struct node_membership *m = &n->membership;
  struct member_record *record = malloc(sizeof *record);
  if (!record) return dw_fail_nomem(sizeof *record);
  if (!engine_membership_get(n->e, record, &m->pending_lsn)) {
    free(record);
    record = NULL;
  }
  if (m->record && (!record || record->version < m->record->version))
    engine_log(n->e, DW_LOG_WARN, "membership version %llu was taken back: the primary's log does not have it",
               (ull)m->record->version);
  free(m->record);
  m->record = record;
  m->changes = changes;
  m->outdated = true;
  return DW_OK;
}

/* The commit LSN counts only if it is of the same log as the record, which a worker may replace at any time. */
static bool is_committed(struct node *n) {
  const struct node_membership *m = &n->membership;
  return engine_membership_committed(n->e, m->pending_lsn) && engine_quorum_changes(n->e) == m->changes;
}

static void committed(struct node *n) {
  struct node_membership *m = &n->membership;
  const struct member_record *r = m->record;
  m->pending_lsn = 0;
  m->outdated = true;
  engine_log(n->e, r->forced ? DW_LOG_WARN : DW_LOG_INFO,
             "membership version %llu is committed%s: %u voters, %u learners, acks %u", (ull)r->version,
             r->forced ? " by force" : "", member_record_count(r, DW_MEMBER_VOTER),
             member_record_count(r, DW_MEMBER_LEARNER), r->acks);
  /* If this fails, the next ordinary write has the same effect. */
  if (n->role == DW_PRIMARY && m->views) (void)engine_membership_confirm(n->e, r->version);
}

int membership_refresh(struct node *n) {
  struct node_membership *m = &n->membership;
  const uint64_t changes = engine_quorum_changes(n->e);
  int rc = changes == m->changes ? DW_OK : load(n, changes);
  if (rc == DW_OK && m->record && m->pending_lsn && is_committed(n)) committed(n);
  if (rc || !m->outdated) return rc;
  m->views++;
  rc = look_create(n);
  if (rc) return rc;
  m->outdated = false;
  (void)quorum_judge(&n->quorum, &n->ids, node_now(n));
  n->acks_changed = n->members_changed = n->report_urgent = true;
  return DW_OK;
}

const struct member_entry *membership_self(const struct node *n) {
  struct engine_identity id;
  if (!n->membership.record) return NULL;
  engine_identity(n->e, &id);
  return member_record_find(n->membership.record, id.node_id, &id.incarnation);
}
