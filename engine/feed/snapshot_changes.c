/* See snapshot_changes.h. */
#include "engine/feed/snapshot_changes.h"

#include "engine/core/engine.h"
#include "engine/feed/moved.h"
#include "engine/read/iterator.h"

#define MAX_SKIPPED_KEYS 4096u /* in one call */

/* Moves the iterator to the next key of a selected database. */
static int next_key(struct snapshot_changes *s, const struct feed_filter *f) {
  const dw_range range = {f->prefix.n ? f->prefix.data : NULL, f->prefix.n, f->prefix_end.n ? f->prefix_end.data : NULL,
                          f->prefix_end.n};
  dw_iter_next(s->it);
  for (; s->database < DATABASES; s->database++) {
    if (!filter_has_database(f, s->database)) continue;
    if (!s->it) {
      const int rc = engine_snapshot_iter(s->snapshot, database_ns(s->database), &range, s->with_expired, &s->it);
      if (rc) return rc;
      dw_iter_seek_first(s->it);
    }
    if (dw_iter_valid(s->it)) return DW_OK;
    const int rc = dw_iter_status(s->it);
    if (rc) return rc;
    s->is_incomplete |= iter_has_hidden_keys(s->it);
    dw_iter_destroy(s->it);
    s->it = NULL;
  }
  return DW_NOT_FOUND;
}

static int describe_key(struct snapshot_changes *s, struct slice key, dw_change *out) {
  out->database = s->database;
  out->key = bytes_of(key);
  out->type = dw_iter_type(s->it);
  out->operation = s->with_expired && is_foreign_key(s->engine, key, out->lsn) ? OPERATION_SLOT_IN : "snapshot";
  out->deadline_ms = dw_iter_deadline(s->it);
  if (out->type == DW_TYPE_STRING) {
    out->kind = DW_CHANGE_STRING;
    out->value.data = dw_iter_value(s->it, &out->value.size);
    return DW_OK;
  }
  const int rc = lister_begin(&s->lister, s->snapshot, database_ns(s->database), s->it);
  if (rc) return rc;
  s->in_collection = true;
  out->count = s->lister.collection.count;
  s->key = *out;
  out->flags |= DW_CHANGE_RESET;
  describe_collection(out, &s->lister.collection);
  return DW_OK;
}

int snapshot_changes_next(struct snapshot_changes *s, const struct feed_filter *f, dw_change *out) {
  if (s->in_collection) {
    *out = s->key;
    const int rc = lister_next(&s->lister, out);
    if (rc != DW_NOT_FOUND) return rc;
    s->in_collection = false;
  }
  *out = (dw_change){
      .kind = DW_CHANGE_PROGRESS, .flags = DW_CHANGE_IN_SNAPSHOT, .lsn = dw_snapshot_lsn(s->snapshot), .operation = ""};
  for (unsigned skipped = 0; skipped < MAX_SKIPPED_KEYS; skipped++) {
    struct slice key;
    enum erasure_verdict verdict;
    int rc = next_key(s, f);
    if (rc) return rc;
    key.data = (const uint8_t *)dw_iter_key(s->it, &key.n);
    const uint8_t ns = database_ns(s->database);
    if (!filter_has_key(f, ns, key)) continue;
    const bool changes_follow = s->with_expired;
    if ((rc = erasure_filter_snapshot_key(f->erasures, ns, key, out->lsn, changes_follow, &verdict))) return rc;
    if (verdict == DATA_KEPT) return describe_key(s, key, out);
    s->is_incomplete |= verdict == DATA_ERASED_UNLESS_STORED;
  }
  return DW_OK;
}

void snapshot_changes_free(struct snapshot_changes *s) {
  lister_free(&s->lister);
  dw_iter_destroy(s->it);
  dw_snapshot_destroy(s->snapshot);
  *s = (struct snapshot_changes){0};
}
