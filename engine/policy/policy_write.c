/* See policy_write.h. */
#include "engine/policy/policy_write.h"

#include <string.h>

#include "engine/commit/log_step.h"
#include "engine/commit/write.h"
#include "engine/core/access.h"
#include "engine/txn/batch_plan.h"

_Static_assert((int)DW_POLICY_BULK == PRIORITY_BULK && (int)DW_POLICY_CRITICAL == PRIORITY_CRITICAL,
               "the two kinds of priority must have the same values");

_Thread_local const struct policy_lookup *policy_hint_of_thread;

bool policy_hint_begin(dw_engine *e, struct policy_lookup *hint) {
  return policies_in_use(e) && policy_lookup_begin(e, write_user(e), hint) == DW_OK;
}

static struct block_need need_under(const dw_engine *e, const struct write_request *r) {
  struct block_need need = r->asked;
  commit_policy_apply(&r->policy, !need.from_default, (uint16_t)engine_default_acks(e), &need);
  return need;
}

static void add_key(void *lookup, const void *key, size_t n) {
  policy_lookup_key(lookup, key, n);
}

static int look_up_batch(dw_engine *e, const dw_batch *b, uint32_t user, struct policy_lookup *l) {
  struct buf scratch = {0};
  struct wal_commit c = {0};
  int rc = DW_OK;
  if (b->built) { /* the operations exist only in the block */
    const uint8_t *raw = NULL;
    size_t n = 0, at = 0;
    rc = wal_block_raw(b->built, &scratch, &raw, &n);
    if (rc == DW_OK) rc = payload_next_commit(raw, n, &at, &c);
  } else if (b->ops) {
    c = (struct wal_commit){.body = b->body.data + b->ext_bytes, .body_bytes = (uint32_t)b->body.len - b->ext_bytes};
  }
  if (rc == DW_OK) rc = policy_lookup_begin(e, user, l);
  if (rc == DW_OK) {
    policy_lookup_body(l, c.body, c.body_bytes);
    if (b->plan) adds_each_key(b->plan, add_key, l);
    if (b->likely_key) policy_lookup_key(l, b->likely_key->data, b->likely_key->n);
    if (b->likely_key && b->likely_key->keeps_priority) l->priority = DW_POLICY_PRIORITY_UNSET;
    policy_lookup_end(l);
  }
  buf_free(&scratch);
  return rc;
}

static int before_queue(dw_engine *e, const dw_batch *b, struct write_request *r) {
  struct policy_lookup own;
  const struct policy_lookup *l = r->decide ? policy_hint_of_thread : NULL;
  policy_hint_of_thread = NULL; /* a blocking writer may go on to submit writes for others */
  const int rc = l ? DW_OK : look_up_batch(e, b, r->user, &own);
  if (rc) return rc;
  if (!l) l = &own;
  if (l->priority && r->priority != PRIORITY_BULK) /* a client may lower its own priority */
    r->priority = (enum write_priority)l->priority;
  if (!l->write.minimum.mode) return DW_OK;
  r->policy = l->write;
  r->need = need_under(e, r);
  return DW_OK;
}

static void limit(struct write_policy *p, const struct write_policy *most) {
  if (p->mode > most->mode) p->mode = most->mode;
  if (p->acks > most->acks) p->acks = most->acks;
  if (p->regions > most->regions) p->regions = most->regions;
}

static int after_decide(dw_engine *e, struct write_request *r, const uint8_t *own, size_t own_n, const dw_batch *out,
                        const struct write_policy *most, bool *changed) {
  struct policy_lookup l;
  *changed = false;
  const int rc = policy_lookup_begin(e, r->user, &l);
  if (rc) return rc;
  policy_lookup_body(&l, own, own_n);
  if (out->ops) policy_lookup_body(&l, out->body.data + out->ext_bytes, out->body.len - out->ext_bytes);
  policy_lookup_end(&l);
  if (most) limit(&l.write.minimum, most);
  if (!l.write.minimum.mode) l.write.keeps_default = false; /* as in a request that never had a policy */
  if (memcmp(&l.write, &r->policy, sizeof l.write) == 0) return DW_OK;
  *changed = true;
  r->policy = l.write;
  const struct block_need need = need_under(e, r);
  return log_change_need(e, r, &need);
}

void policy_write_register(struct write_rules *rules) {
  rules->feature = BLOCK_FEATURE_POLICIES;
  rules->before_queue = before_queue;
  rules->after_decide = after_decide;
}
