/* See residency.h. */
#include "engine/residency/residency.h"

#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/format/features.h"
#include "wal/base/status.h"

static const uint8_t record_key[] = {NS_RESIDENCY, 'a', 'l', 'l'};
_Static_assert(sizeof record_key == sizeof RESIDENCY_RECORD_KEY, "the key must match RESIDENCY_RECORD_KEY");

struct residency *engine_residency(dw_engine *e) {
  return &e->residency;
}

void residency_init(struct residency *r) {
  pthread_mutex_init(&r->mu, NULL);
}

void residency_free(struct residency *r) {
  buf_free(&r->record);
  pthread_mutex_destroy(&r->mu);
}

/* ---- checks ------------------------------------------------------------------------------------------ */

static dw_bytes lock_record(dw_engine *e) {
  pthread_mutex_lock(&e->residency.mu);
  return (dw_bytes){e->residency.record.data, e->residency.record.len};
}

static int unlock_record(dw_engine *e, int rc) {
  pthread_mutex_unlock(&e->residency.mu);
  return rc;
}

static int count_refusal(dw_engine *e, int rc) {
  if (rc) e->residency.refusals++;
  return rc;
}

int residency_check_change(dw_engine *e, const struct recipient *to) {
  return residency_in_use(&e->residency) ? unlock_record(e, residency_decide(lock_record(e), to)) : DW_OK;
}

int residency_check(dw_engine *e, const struct recipient *to) {
  return count_refusal(e, residency_check_change(e, to));
}

int residency_check_archive(dw_engine *e, dw_bytes url) {
  if (!residency_in_use(&e->residency)) return DW_OK;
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

/* ---- finding the newest record ----------------------------------------------------------------------- */

static int see_record(void *found_rules, const char *val, size_t n) {
  struct found_rules *f = found_rules;
  const int rc = residency_record_check((dw_bytes){val, n});
  f->found = true;
  f->record.len = 0;
  return rc || !n ? rc : buf_append(&f->record, val, n);
}

static int search_block(const struct wal_block *b, struct found_rules *out) {
  struct buf scratch = {0};
  struct wal_commit c;
  struct wal_op op;
  const uint8_t *raw = NULL;
  size_t n = 0;
  int rc = wal_block_raw(b, &scratch, &raw, &n);
  for (size_t at = 0; rc == DW_OK && payload_next_commit(raw, n, &at, &c) == DW_OK;)
    for (size_t op_at = 0; rc == DW_OK && body_next_op(c.body, c.body_bytes, &op_at, &op) == DW_OK;)
      if (op.type == OP_PUT && op.klen == sizeof record_key && memcmp(op.key, record_key, op.klen) == 0)
        rc = see_record(out, (const char *)op.val, op.vlen);
  buf_free(&scratch);
  return rc;
}

int residency_find_in(struct wal_block *const *blocks, size_t n, struct found_rules *out) {
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++)
    if (blocks[i]->h.flags & BLOCK_FEATURE_RESIDENCY) rc = search_block(blocks[i], out);
  return rc;
}

int residency_find(struct store *store, struct wal *wal, const struct wal_pos *from, dw_lsn upto,
                   struct found_rules *out) {
  struct wal_cursor *cursor = NULL;
  struct wal_block *block;
  out->found = true;
  int rc = store->ops->look(store, record_key, sizeof record_key, see_record, out);
  if (wal && (rc == DW_OK || rc == DW_NOT_FOUND)) rc = wal_cursor_open(wal, from, &cursor);
  while (wal && rc == DW_OK && (rc = wal_cursor_next(cursor, upto, &block)) == DW_OK) {
    rc = residency_find_in(&block, 1, out);
    wal_block_unref(block);
  }
  wal_cursor_close(cursor);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

void residency_swap(dw_engine *e, struct found_rules *other) {
  struct residency *r = &e->residency;
  struct residency_entry entry;
  unsigned rules = 0;
  if (!other->found) return;
  const struct buf next = other->record;
  for (dw_bytes rest = {next.data, next.len}; residency_next(&rest, &entry);) rules += entry.kind == DW_RESIDENCY_RULE;
  pthread_mutex_lock(&r->mu);
  other->record = r->record;
  r->record = next;
  r->rules = rules;
  if (next.len || other->record.len) r->changes++;
  pthread_mutex_unlock(&r->mu);
}

int residency_open(dw_engine *e, bool in_log) {
  struct found_rules found = {0};
  const int rc = residency_find(e->store->store, in_log ? e->wal : NULL, &e->applied, UINT64_MAX, &found);
  if (rc == DW_OK) residency_swap(e, &found);
  buf_free(&found.record);
  return rc;
}

/* ---- writing ----------------------------------------------------------------------------------------- */

struct change {
  const struct residency_entry *entry;
  bool remove;
};

static int see_logged_record(void *found_rules, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return see_record(found_rules, val, n);
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  const struct change *change = arg;
  const size_t klen = strlen(RESIDENCY_RECORD_KEY);
  struct found_rules now = {0};
  struct buf next = {0};
  int rc = write_view_get(v, NS_RESIDENCY, RESIDENCY_RECORD_KEY, klen, see_logged_record, &now);
  if (rc == DW_OK || rc == DW_NOT_FOUND)
    rc = residency_record_change((dw_bytes){now.record.data, now.record.len}, change->entry, change->remove, &next);
  /* Losing the removal of a rule is safe, and it must not wait for a follower that the rule has cut off. */
  const bool removes_rule = change->remove && change->entry->kind == DW_RESIDENCY_RULE;
  if (rc == DW_OK && !removes_rule) rc = write_view_require_failover_safety(v);
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_RESIDENCY);
  if (rc == DW_OK) rc = features_require(write_view_engine(v), out, BLOCK_FEATURE_RESIDENCY); /* marks every change */
  if (rc == DW_OK) rc = batch_put_in(out, NS_RESIDENCY, RESIDENCY_RECORD_KEY, klen, next.data, next.len);
  buf_free(&now.record);
  buf_free(&next);
  return rc;
}

int residency_write(dw_engine *e, const dw_write_options *wo, const struct residency_entry *entry, bool remove) {
  struct change change = {entry, remove};
  int rc = remove ? DW_OK : features_check(e, BLOCK_FEATURE_RESIDENCY);
  if (rc == DW_OK && !remove) rc = engine_format_ahead(e, true);
  return rc ? rc : conditional_write(e, wo, NULL, &(struct conditional_write){decide, &change}, NULL);
}
