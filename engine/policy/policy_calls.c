/* The public calls for policies, and the checks that keep policies and promotions in agreement.
 *
 * A policy is checked against the membership, and a membership record against the policies. So that neither check goes
 * out of date, each kind of change is refused while the other is in progress. */
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/conditional_write.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/format/features.h"
#include "engine/membership/membership.h"
#include "engine/policy/policies.h"
#include "wal/base/status.h"

static struct member_summary current_rule(dw_engine *e) {
  const dw_options *o = engine_options(e);
  struct member_summary rule = {o->mode, o->acks, o->peers ? 2 : 0, 0};
  for (const char *p = o->peers; p && *p; p++) rule.voters += *p == ','; /* at most: it may name this node, too */
  (void)engine_membership_summary(e, &rule);
  return rule;
}

static int check_against(const dw_policy *p, const struct member_summary *rule) {
  const struct write_policy write = policy_for_writes(p);
  return write_policy_check(&write, rule);
}

int policies_check_membership(dw_engine *e, const struct member_record *record) {
  struct policy_record all;
  if (record->forced) return DW_OK;
  if (engine_policies(e)->changing) return dw_fail(DW_LOCKED, "a policy is being set; try again");
  const struct member_summary before = current_rule(e), after = member_record_summary(record);
  int rc = policies_copy(e, &all);
  for (size_t i = 0; rc == DW_OK && i < all.count; i++)
    if (check_against(&all.at[i], &before) == DW_OK && check_against(&all.at[i], &after))
      rc = dw_fail_prefix(DW_INVALID, "the change would break the policy for the %s", policy_title(&all.at[i]).text);
  free(all.at);
  return rc;
}

int dw_policy_list(dw_engine *e, dw_policy *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  struct policy_record all;
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_policy_list", e ? "an output pointer" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  const unsigned call = engine_call_begin(e);
  const int rc = policies_copy(e, &all);
  const struct member_summary rule = all.count ? current_rule(e) : (struct member_summary){0};
  engine_call_end(e, call);
  for (size_t i = 0; i < all.count && i < cap; i++) {
    out[i] = all.at[i];
    out[i].unprotected = check_against(&out[i], &rule) != DW_OK;
  }
  *count = all.count;
  free(all.at);
  return rc;
}

/* ---- changes ----------------------------------------------------------------------------------------- */

struct policy_change {
  dw_engine *e;
  const dw_policy *policy;
  bool remove;
};

static int see_record(void *record, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return policy_record_decode(val, n, record);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct policy_change *change = arg;
  const size_t klen = strlen(POLICY_RECORD_KEY);
  struct policy_record record = {0};
  struct buf value = {0};
  int rc = write_view_get(v, NS_POLICIES, POLICY_RECORD_KEY, klen, see_record, &record);
  if (rc == DW_NOT_FOUND) rc = policy_record_decode(NULL, 0, &record);
  if (rc == DW_OK) rc = policy_record_change(&record, change->policy, change->remove);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_POLICIES);
  if (rc == DW_OK) rc = features_require(change->e, out, BLOCK_FEATURE_POLICIES); /* for read_tail in policies.c */
  if (rc == DW_OK) rc = policy_record_encode(&record, &value);
  if (rc == DW_OK) rc = batch_put_in(out, NS_POLICIES, POLICY_RECORD_KEY, klen, value.data, value.len);
  buf_free(&value);
  free(record.at);
  return rc;
}

static int write_change(const dw_write_options *wo, struct policy_change *change) {
  return conditional_write(change->e, wo, NULL, &(struct conditional_write){decide, change}, NULL);
}

/* Also upgrades the data format, once the policy has passed. */
static int prepare_set(dw_engine *e, const dw_policy *p) {
  const struct member_summary rule = current_rule(e);
  uint32_t user = 0;
  int rc = check_against(p, &rule);
  if (rc == DW_OK && p->kind == DW_POLICY_USER) rc = policy_find_user(e, p, &user);
  if (rc == DW_OK && p->kind == DW_POLICY_USER && !user)
    rc = dw_fail(DW_NOT_FOUND, "the %s does not exist; see 'dabbawal user list'", policy_title(p).text);
  if (rc == DW_OK) rc = features_check(e, BLOCK_FEATURE_POLICIES);
  return rc ? rc : engine_format_ahead(e, true);
}

int dw_policy_set(dw_engine *e, const dw_write_options *wo, const dw_policy *p) {
  CANCEL_GUARD;
  dw_write_options options = wo ? *wo : (dw_write_options){0};
  if (!e || !p) return dw_fail_null("dw_policy_set", e ? "the policy" : "the engine");
  int rc = engine_ours(e);
  if (rc || (rc = policy_validate(p))) return rc;
  if (p->mode == DW_SYNC) options.mode = DW_SYNC; /* a failover must not lose the policy either */
  const unsigned call = engine_call_begin(e);
  engine_policies(e)->changing++;
  if (engine_membership_writing(e)) rc = dw_fail(DW_LOCKED, "a membership change is in progress; try again");
  if (!engine_is_primary(e)) rc = dw_fail(DW_READ_ONLY, "this node is not the primary: set policies on the primary");
  if (rc == DW_OK) rc = prepare_set(e, p);
  if (rc == DW_OK) rc = write_change(&options, &(struct policy_change){e, p, false});
  engine_policies(e)->changing--;
  engine_call_end(e, call);
  return rc;
}

int dw_policy_remove(dw_engine *e, const dw_write_options *wo, dw_policy_kind kind, const void *name, size_t name_len) {
  CANCEL_GUARD;
  dw_policy p = {.kind = kind, .name_len = (uint32_t)name_len};
  if (!e || (name_len && !name)) return dw_fail_null("dw_policy_remove", e ? "the name" : "the engine");
  if (name_len > DW_MAX_POLICY_NAME)
    return dw_fail(DW_INVALID, "a policy's prefix or user name has at most %d bytes", DW_MAX_POLICY_NAME);
  if (name_len) memcpy(p.name, name, name_len);
  return write_change(wo, &(struct policy_change){e, &p, true});
}
