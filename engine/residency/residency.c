/* See residency.h. */
#include "engine/residency/residency.h"

#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/modules/system_records.h"
#include "engine/conditional/conditional_write.h"
#include "wal/base/status.h"

#include <stdlib.h>
#include <string.h>

struct residency *engine_residency(dw_engine *e) {
  return MODULE_STATE(e, residency);
}

/* ---- checks ------------------------------------------------------------------------------------------ */

static dw_bytes lock_record(dw_engine *e) {
  pthread_mutex_lock(&engine_residency(e)->mu);
  return engine_residency(e)->record;
}

static int unlock_record(dw_engine *e, int rc) {
  pthread_mutex_unlock(&engine_residency(e)->mu);
  return rc;
}

static int count_refusal(dw_engine *e, int rc) {
  if (rc) engine_residency(e)->refusals++;
  return rc;
}

int residency_check_change(dw_engine *e, const struct recipient *to) {
  return residency_in_use(engine_residency(e)) ? unlock_record(e, residency_decide(lock_record(e), to)) : DW_OK;
}

int residency_check(dw_engine *e, const struct recipient *to) {
  return count_refusal(e, residency_check_change(e, to));
}

int residency_check_archive(dw_engine *e, dw_bytes url) {
  if (!residency_in_use(engine_residency(e))) return DW_OK;
  const struct residency_title title = residency_title(DW_RESIDENCY_ARCHIVE, url);
  const dw_bytes record = lock_record(e);
  const struct recipient to = {.who = title.text, .regions = residency_archive_regions(record, url)};
  if (count_refusal(e, unlock_record(e, residency_decide(record, &to))) == DW_OK) return DW_OK;
  return dw_fail(DW_RESIDENCY, "%s. Declare its region with 'dabbawal residency archive NODE URL REGION'",
                 dw_error_keep().text);
}

int residency_check_forwarding(dw_engine *e, dw_bytes theirs, const char *cluster, dw_bytes prefix) {
  return count_refusal(e, unlock_record(e, residency_decide_forwarding(lock_record(e), theirs, cluster, prefix)));
}

int residency_copy(dw_engine *e, bool only_rules, struct buf *out) {
  struct residency_entry entry;
  int rc = DW_OK;
  for (dw_bytes rest = lock_record(e); rc == DW_OK && residency_next(&rest, &entry);)
    if (!only_rules || entry.kind == DW_RESIDENCY_RULE) rc = residency_entry_append(out, &entry);
  return unlock_record(e, rc);
}

/* ---- the rules as a system record -------------------------------------------------------------------- */

struct decoded {
  size_t n;
  char bytes[];
};

static int decode(const struct record_search *s, const char *value, size_t n, void **out) {
  (void)s;
  struct decoded *d = *out = malloc(sizeof *d + n);
  if (!d) return dw_fail_nomem(sizeof *d + n);
  d->n = n;
  if (n) memcpy(d->bytes, value, n);
  return residency_record_check((dw_bytes){value, n});
}

static void install(dw_engine *e, const void *decoded) {
  struct residency *r = engine_residency(e);
  const struct decoded *d = decoded;
  const dw_bytes next = d ? (dw_bytes){d->bytes, d->n} : (dw_bytes){0};
  struct residency_entry entry;
  unsigned rules = 0;
  for (dw_bytes rest = next; residency_next(&rest, &entry);) rules += entry.kind == DW_RESIDENCY_RULE;
  pthread_mutex_lock(&r->mu);
  const bool changes = next.size || r->record.size;
  r->record = next;
  r->rules = rules;
  r->changes += changes;
  pthread_mutex_unlock(&r->mu);
}

static int init(dw_engine *e) {
  pthread_mutex_init(&engine_residency(e)->mu, NULL);
  return DW_OK;
}

static void destroy(dw_engine *e) {
  pthread_mutex_destroy(&engine_residency(e)->mu);
}

static const struct system_record rules_record = {
    BLOCK_FEATURE_RESIDENCY, NS_RESIDENCY, RESIDENCY_RECORD_KEY, NULL, decode, install};

const struct engine_module residency_module = {
    .state_bytes = sizeof(struct residency), .record = &rules_record, .init = init, .destroy = destroy};

/* ---- writing ----------------------------------------------------------------------------------------- */

struct change {
  const struct residency_entry *entry;
  bool remove;
};

static int see_logged_record(void *record, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  const int rc = residency_record_check((dw_bytes){val, n});
  return rc || !n ? rc : buf_append(record, val, n);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct change *change = arg;
  const size_t klen = strlen(RESIDENCY_RECORD_KEY);
  struct buf now = {0}, next = {0};
  int rc = write_view_get(v, NS_RESIDENCY, RESIDENCY_RECORD_KEY, klen, see_logged_record, &now);
  if (rc == DW_OK || rc == DW_NOT_FOUND)
    rc = residency_record_change((dw_bytes){now.data, now.len}, change->entry, change->remove, &next);
  /* Losing the removal of a rule is safe, and it must not wait for a follower that the rule has cut off. */
  const bool removes_rule = change->remove && change->entry->kind == DW_RESIDENCY_RULE;
  if (rc == DW_OK && !removes_rule) rc = write_view_require_failover_safety(v);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_RESIDENCY);
  if (rc == DW_OK) rc = features_require(write_view_engine(v), out, BLOCK_FEATURE_RESIDENCY); /* marks every change */
  if (rc == DW_OK) rc = batch_put_in(out, NS_RESIDENCY, RESIDENCY_RECORD_KEY, klen, next.data, next.len);
  buf_free(&now);
  buf_free(&next);
  return rc;
}

int residency_write(dw_engine *e, const dw_write_options *wo, const struct residency_entry *entry, bool remove) {
  struct change change = {entry, remove};
  int rc = remove ? DW_OK : features_check(e, BLOCK_FEATURE_RESIDENCY);
  if (rc == DW_OK && !remove) rc = engine_format_ahead(e, true);
  return rc ? rc : conditional_write(e, wo, NULL, &(struct conditional_write){decide, &change}, NULL);
}
