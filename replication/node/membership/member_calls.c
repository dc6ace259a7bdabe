/* The public calls that change the membership (dabbawal_members.h). They wait for the loop thread. */
#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"
#include "wal/base/status.h"

static int copy_argument(char *out, size_t cap, const char *text, const char *what) {
  if (!text) return dw_fail(DW_INVALID, "the %s must not be NULL", what);
  const size_t n = strlen(text);
  if (n >= cap) return dw_fail(DW_INVALID, "the %s is longer than %zu bytes", what, cap - 1);
  memcpy(out, text, n + 1);
  return DW_OK;
}

static int request_and_wait(struct node *n, struct member_request *r) {
  int rc = member_request_begin(n, r);
  if (rc) return rc;
  pthread_mutex_lock(&n->role_mu);
  while (!r->done) pthread_cond_wait(&r->cond, &n->role_mu);
  pthread_mutex_unlock(&n->role_mu);
  (void)member_request_poll(n, r, &rc);
  member_request_end(n, r);
  return rc;
}

static int change(dw_engine *e, struct member_request *r, const dw_member_options *options) {
  int rc = engine_ours(e);
  if (rc == DW_OK) rc = engine_refuse_read_only(e);
  if (rc) return rc;
  if (options && (options->reserved[0] || options->reserved[1]))
    return dw_fail(DW_INVALID, "the reserved fields of dw_member_options must be zero");
  r->change.force = options && options->force;
  r->timeout_ms = options ? options->timeout_ms : 0;
  const unsigned call = engine_call_begin(e);
  struct node *n = engine_replication(e);
  rc = n ? request_and_wait(n, r)
         : dw_fail(DW_INVALID, "replication is not enabled: the engine was opened without the listen option");
  engine_call_end(e, call);
  return rc;
}

int dw_member_add(dw_engine *e, const char *address, const dw_member_options *options) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_member_add", "the engine");
  struct member_request r = {.change.kind = MEMBER_ADD};
  const int rc = copy_argument(r.change.member, sizeof r.change.member, address, "address");
  return rc ? rc : change(e, &r, options);
}

int dw_member_remove(dw_engine *e, const char *member, const dw_member_options *options) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_member_remove", "the engine");
  struct member_request r = {.change.kind = MEMBER_REMOVE};
  int rc = copy_argument(r.change.member, sizeof r.change.member, member, "member");
  if (rc == DW_OK) rc = change(e, &r, options);
  if (!r.needs_switchover) return rc;
  rc = dw_promote(e, &(dw_promote_options){.handover = 1, .timeout_ms = r.timeout_ms});
  if (rc) return dw_fail_prefix(rc, "the primary was not removed, because the switchover failed");
  rc = change(e, &r, options);
  return rc ? dw_fail_prefix(rc, "this node is now the primary, but the removal failed") : DW_OK;
}

static int set(dw_engine *e, struct member_request *r, const char *name, const char *value,
               const dw_member_options *options) {
  int rc = copy_argument(r->change.name, sizeof r->change.name, name, "setting's name");
  if (rc == DW_OK) rc = copy_argument(r->change.value, sizeof r->change.value, value, "setting's value");
  return rc ? rc : change(e, r, options);
}

int dw_member_set(dw_engine *e, const char *member, const char *name, const char *value,
                  const dw_member_options *options) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_member_set", "the engine");
  struct member_request r = {.change.kind = MEMBER_SET};
  const int rc = copy_argument(r.change.member, sizeof r.change.member, member, "member");
  return rc ? rc : set(e, &r, name, value, options);
}

int dw_cluster_set(dw_engine *e, const char *name, const char *value, const dw_member_options *options) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_cluster_set", "the engine");
  struct member_request r = {.change.kind = CLUSTER_SET};
  return set(e, &r, name, value, options);
}
