/* Carries out membership changes on a primary, one at a time. See membership_run.h.
 *
 *   request -> build and check the record -> all nodes support it -> format 2 -> write the record -> answer
 *
 * Every check comes before the first write, so a refused change leaves the data format as it was. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/format/features.h"
#include "replication/node/membership/member_proposal.h"
#include "replication/node/node.h"
#include "replication/util/audit.h"
#include "wal/base/status.h"

#define REQUEST_TIMEOUT_MS 5000u
#define AUTOMATIC_TIMEOUT_MS 2000u /* an operator's change waits this long behind an automatic one */
#define AUTOMATIC_RETRY_NS 1000000000ull
#define MS 1000000ull

typedef unsigned long long ull;

/* ---- the caller's side ------------------------------------------------------------------------ */

int member_request_begin(struct node *n, struct member_request *r) {
  pthread_mutex_lock(&n->role_mu);
  const bool busy = atomic_load(&n->membership.request) != NULL;
  if (!busy) {
    r->done = r->needs_switchover = false;
    r->deadline_ns = node_now(n) + (r->timeout_ms ? r->timeout_ms : REQUEST_TIMEOUT_MS) * MS;
    pthread_cond_init(&r->cond, NULL);
    atomic_store(&n->membership.request, r);
  }
  pthread_mutex_unlock(&n->role_mu);
  if (busy) return dw_fail(DW_LOCKED, "nothing was changed: another membership change is in progress; try again");
  node_wake(n, WAKE_ROLE);
  return DW_OK;
}

bool member_request_poll(struct node *n, struct member_request *r, int *rc) {
  pthread_mutex_lock(&n->role_mu);
  const bool done = r->done;
  *rc = r->rc;
  if (done) dw_fail_again(r->rc, &r->why);
  pthread_mutex_unlock(&n->role_mu);
  return done;
}

void member_request_end(struct node *n, struct member_request *r) {
  (void)n;
  pthread_cond_destroy(&r->cond);
}

/* ---- the loop thread -------------------------------------------------------------------------- */

/* Answers with this thread's error message. The caller's next status request shows the change. */
static void answer(struct node *n, struct member_request *r, int rc) {
  const struct dw_message why = dw_error_keep();
  (void)membership_refresh(n);
  members_pump(n, false);
  report_pump(n, node_now(n), true);
  n->membership.for_request = false;
  pthread_mutex_lock(&n->role_mu);
  atomic_store(&n->membership.request, NULL);
  r->rc = rc;
  r->why = why;
  r->done = true;
  pthread_cond_signal(&r->cond);
  pthread_mutex_unlock(&n->role_mu);
  transport_pump_again(n->t);
}

static int check_primary(struct node *n) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  if (pos.role != DW_PRIMARY || n->role != DW_PRIMARY)
    return dw_fail(DW_READ_ONLY, "this node is a follower%s%s: send membership changes to the primary",
                   n->primary[0] ? " of " : "", n->primary);
  if (pos.fenced) return dw_fail(DW_FENCED, "nothing was changed: this node is no longer the primary (it is fenced)");
  if (!n->listen_port) return dw_fail(DW_INVALID, "nothing was changed: this node does not listen for other nodes");
  return DW_OK;
}

/* Features build on format 2. Returns DW_WOULD_BLOCK while the upgrade to it is in progress. */
static int reach_format_2(struct node *n, const struct member_record *next) {
  if (engine_format(n->e) >= BATCH_NEWER_BLOCK) return DW_OK;
  const int rc = next->forced ? features_force_format_2(n->e) : engine_format_ahead(n->e, false);
  if (rc && rc != DW_WOULD_BLOCK && rc != DW_STALE && rc != DW_INVALID) return rc;
  if (next->forced) engine_membership_override(n->e, next);
  return dw_fail(DW_WOULD_BLOCK, "the upgrade to data format 2, which must come first, has not committed");
}

static bool is_removed_in(const struct member_record *next, uint64_t node_id) {
  bool listed = false;
  for (uint32_t i = 0; i < next->count; i++) {
    if (next->entry[i].node_id != node_id) continue;
    if (next->entry[i].state != DW_MEMBER_REMOVED) return false;
    listed = true;
  }
  return listed;
}

/* On a follower: returns true for a valid change that removes the primary. */
static bool removes_primary(struct node *n, const struct member_change *c, struct member_record *next) {
  const struct msg_member *primary = members_primary(&n->members.list);
  bool needed = false;
  return c->kind == MEMBER_REMOVE && primary && member_proposal_for(n, c, next, &needed) == DW_OK &&
         is_removed_in(next, primary->node_id);
}

/* The checks that need the new record. A primary's own removal is refused last, so that the caller switches over only
 * for a removal that is otherwise possible. */
static int check_request(struct node *n, const struct member_change *c, struct member_record *next, bool *needed) {
  int rc = member_proposal_for(n, c, next, needed);
  if (rc == DW_OK && *needed && !c->force) rc = features_check(n->e, BLOCK_FEATURE_MEMBERSHIP);
  if (rc == DW_OK && *needed) rc = residency_check_member_change(n, c);
  if (rc == DW_OK && member_record_features(next) & BLOCK_FEATURE_RESIDENCY)
    rc = features_check(n->e, BLOCK_FEATURE_RESIDENCY);
  if (rc == DW_OK && *needed && is_removed_in(next, n->members.self.node_id))
    return dw_fail_reason(dw_fail(DW_INVALID, "the primary cannot remove itself; switch over to another member first"),
                          REASON_NEEDS_SWITCHOVER);
  return rc;
}

/* Returns DW_OK if the record is being written or the change is already in effect, and DW_WOULD_BLOCK to be called
 * again. */
static int start_request(struct node *n, struct member_request *r, uint64_t now_ns) {
  struct member_record *next = malloc(sizeof *next);
  if (!next) return dw_fail_nomem(sizeof *next);
  const uint32_t left_ms = (r->deadline_ns > now_ns ? (uint32_t)((r->deadline_ns - now_ns) / MS) : 0) | 1;
  bool needed = false;
  int rc = membership_refresh(n);
  r->needs_switchover = rc == DW_OK && n->role == DW_FOLLOWER && removes_primary(n, &r->change, next);
  if (rc == DW_OK) rc = check_primary(n);
  if (rc == DW_OK) rc = check_request(n, &r->change, next, &needed);
  const bool early = now_ns < n->membership.followers_due_ns && now_ns < r->deadline_ns;
  if (early && (rc == DW_NOT_ENOUGH_FOLLOWERS || rc == DW_LOCKED)) rc = DW_WOULD_BLOCK;
  if (rc == DW_OK && needed) rc = reach_format_2(n, next);
  if (rc == DW_OK && needed) rc = engine_membership_write(n->e, next, left_ms);
  n->membership.writing = n->membership.for_request = rc == DW_OK && needed;
  free(next);
  return rc;
}

static void serve_request(struct node *n, struct member_request *r, uint64_t now_ns) {
  const struct node_membership *m = &n->membership;
  if (n->stopping || atomic_load(&n->hurry)) {
    dw_fail(DW_CLOSED, "the engine is closing%s", m->for_request ? "; the change may still commit" : "");
    answer(n, r, m->for_request ? dw_fail_in_doubt(DW_CLOSED, 0) : DW_CLOSED);
    return;
  }
  if (m->for_request) return;
  const int rc =
      m->writing ? dw_fail(DW_WOULD_BLOCK, "another membership change is in progress") : start_request(n, r, now_ns);
  if (rc == DW_WOULD_BLOCK && now_ns >= r->deadline_ns)
    answer(n, r, dw_fail_prefix(DW_TIMEOUT, "nothing was changed"));
  else if (rc != DW_WOULD_BLOCK && !m->for_request)
    answer(n, r, rc);
}

void membership_audit(dw_engine *e, struct audit *audit) {
  struct node *n = engine_replication(e);
  if (n) atomic_store(&n->membership.audit, audit);
}

static void start_automatic(struct node *n, uint64_t now_ns) {
  struct node_membership *m = &n->membership;
  char what[MEMBER_PROPOSAL_TEXT_BYTES];
  if (n->role != DW_PRIMARY || n->stopping || now_ns < m->retry_ns) return;
  if (membership_refresh(n) || !m->record || m->pending_lsn || check_primary(n)) return;
  struct member_record *next = member_proposal_automatic(n, what);
  if (!next) return;
  m->writing = engine_membership_write(n->e, next, AUTOMATIC_TIMEOUT_MS) == DW_OK;
  if (m->writing) {
    engine_log(n->e, DW_LOG_INFO, "writing membership version %llu: %s", (ull)next->version, what);
    audit_record(atomic_load(&m->audit), &(struct audit_event){.event = "membership", .via = "node", .what = what});
  } else {
    m->retry_ns = now_ns + AUTOMATIC_RETRY_NS;
  }
  free(next);
}

static void poll_write(struct node *n, struct member_request *r, uint64_t now_ns) {
  struct node_membership *m = &n->membership;
  int rc = DW_OK;
  dw_lsn lsn = 0;
  if (!engine_membership_written(n->e, &rc, &lsn)) return;
  m->writing = false;
  if (rc) m->retry_ns = now_ns + AUTOMATIC_RETRY_NS;
  if (rc == DW_TIMEOUT && lsn && !engine_membership_committed(n->e, lsn)) {
    dw_fail(rc, "the change is logged at LSN %llu but still pending, and later writes wait behind it. %s", (ull)lsn,
            r && m->for_request && r->change.force
                ? "Earlier writes in doubt still need other voters. Bring those voters back, remove them with --force "
                  "too, or run 'dabbawal config NODE mode=async'"
                : "It commits when its voters have stored it and all earlier writes are committed. If they will not "
                  "return, repeat it with --force");
    dw_fail_in_doubt(rc, lsn);
  }
  if (r && m->for_request)
    answer(n, r, rc);
  else if (rc)
    engine_log(n->e, DW_LOG_WARN, "an automatic membership change has not committed: %s", dw_last_error());
}

void member_request_pump(struct node *n, uint64_t now_ns, bool tick) {
  struct node_membership *m = &n->membership;
  if (n->role != DW_PRIMARY) m->followers_due_ns = now_ns + FOLLOWERS_DUE_NS;
  if (m->writing) poll_write(n, atomic_load(&m->request), now_ns);
  struct member_request *r = atomic_load(&m->request);
  if (r)
    serve_request(n, r, now_ns);
  else if (tick && m->record && !m->writing)
    start_automatic(n, now_ns);
}
