/* A transaction's iterator, which adds the ranges that it scans to the read set (txn_read_set.h).
 *
 *        from                 to
 *          |  k   k   k   k   |  k       after a seek to `from` and three steps, a write between the bars is a conflict
 *
 * A seek that finds nothing, or a step past the last key, has read everything up to the end of the iterator's range. */
#include <stdlib.h>

#include "engine/store/store.h"
#include "engine/txn/txn_read_set.h"
#include "wal/base/status.h"

struct watch {
  struct store_iter base;
  struct store_iter *under;
  struct txn_reads *reads;
  struct range_scan *passed;
  struct buf from, to; /* the iterator's range */
  bool open;           /* the range has no upper bound */
};

static const struct store_ops watch_ops;

static struct watch *watch_of(struct store_iter *it) {
  return (struct watch *)it;
}

static void set(const struct watch *w, struct buf *b, const void *key, size_t n, bool behind) {
  b->len = 0;
  if (buf_append(b, key, n) || (behind && buf_append(b, "", 1))) read_set_add_all(w->reads);
}

static const char *here(const struct watch *w, size_t *n) {
  return w->under->ops->iter_valid(w->under) ? w->under->ops->iter_key(w->under, n) : NULL;
}

/* Extends the scanned range forward to the current position of `under`. */
static void reach_ahead(struct watch *w) {
  struct range_scan *s = w->passed;
  size_t n;
  const char *key = here(w, &n);
  if (!key) {
    s->open = w->open;
    set(w, &s->to, w->to.data, w->to.len, false);
  } else if (!s->open && key_cmp(key, n, s->to.data, s->to.len) >= 0) {
    set(w, &s->to, key, n, true);
  }
}

static void reach_back(struct watch *w) {
  struct range_scan *s = w->passed;
  size_t n;
  const char *key = here(w, &n);
  if (!key)
    set(w, &s->from, w->from.data, w->from.len, false);
  else if (key_cmp(key, n, s->from.data, s->from.len) < 0)
    set(w, &s->from, key, n, false);
}

static bool begin(struct watch *w) {
  if (read_set_closed(w->reads)) return false;
  read_set_end_scan(w->reads, w->passed);
  w->passed->begun = true;
  w->passed->open = false;
  return true;
}

static void watch_seek(struct store_iter *it, const void *key, size_t klen) {
  struct watch *w = watch_of(it);
  w->under->ops->iter_seek(w->under, key, klen);
  if (!begin(w)) return;
  struct range_scan *s = w->passed;
  const bool inside = key_cmp(key, klen, w->from.data, w->from.len) > 0;
  set(w, &s->from, inside ? key : w->from.data, inside ? klen : w->from.len, false);
  s->to.len = 0;
  reach_ahead(w);
}

static void watch_first(struct store_iter *it) {
  struct watch *w = watch_of(it);
  w->under->ops->iter_first(w->under);
  if (!begin(w)) return;
  set(w, &w->passed->from, w->from.data, w->from.len, false);
  w->passed->to.len = 0;
  reach_ahead(w);
}

static void watch_last(struct store_iter *it) {
  struct watch *w = watch_of(it);
  size_t n = 0;
  w->under->ops->iter_last(w->under);
  if (!begin(w)) return;
  w->passed->open = w->open;
  set(w, &w->passed->to, w->to.data, w->to.len, false);
  const char *key = here(w, &n);
  set(w, &w->passed->from, key ? key : (const char *)w->from.data, key ? n : w->from.len, false);
}

static void watch_next(struct store_iter *it) {
  struct watch *w = watch_of(it);
  w->under->ops->iter_next(w->under);
  if (!read_set_closed(w->reads)) reach_ahead(w);
}

static void watch_prev(struct store_iter *it) {
  struct watch *w = watch_of(it);
  w->under->ops->iter_prev(w->under);
  if (!read_set_closed(w->reads)) reach_back(w);
}

static bool watch_valid(const struct store_iter *it) {
  const struct watch *w = (const struct watch *)it;
  return w->under->ops->iter_valid(w->under);
}
static const char *watch_key(const struct store_iter *it, size_t *n) {
  const struct watch *w = (const struct watch *)it;
  return w->under->ops->iter_key(w->under, n);
}
static const char *watch_value(const struct store_iter *it, size_t *n) {
  const struct watch *w = (const struct watch *)it;
  return w->under->ops->iter_value(w->under, n);
}
static int watch_status(const struct store_iter *it) {
  const struct watch *w = (const struct watch *)it;
  return w->under->ops->iter_status(w->under);
}

static void watch_destroy(struct store_iter *it) {
  struct watch *w = watch_of(it);
  if (!w) return;
  w->under->ops->iter_destroy(w->under);
  buf_free(&w->from);
  buf_free(&w->to);
  if (w->passed) atomic_store_explicit(&w->passed->left, true, memory_order_release);
  read_set_unref(w->reads);
  free(w);
}

int read_set_wrap_iter(struct txn_reads *r, const dw_range *range, struct store_iter *it, struct store_iter **out) {
  struct watch *w = calloc(1, sizeof *w);
  if (!w) {
    it->ops->iter_destroy(it);
    return dw_fail_nomem(sizeof *w);
  }
  w->base.ops = &watch_ops;
  w->under = it;
  w->open = !range->to;
  w->reads = read_set_ref(r);
  w->passed = read_set_new_scan(r);
  int rc = w->passed ? DW_OK : dw_fail_nomem(sizeof *w->passed);
  if (rc == DW_OK) rc = buf_append(&w->from, range->from, range->from_len);
  if (rc == DW_OK && range->to) rc = buf_append(&w->to, range->to, range->to_len);
  if (rc)
    watch_destroy(&w->base);
  else
    *out = &w->base;
  return rc;
}

static const struct store_ops watch_ops = {.name = "watched",
                                           .iter_destroy = watch_destroy,
                                           .iter_seek = watch_seek,
                                           .iter_first = watch_first,
                                           .iter_last = watch_last,
                                           .iter_next = watch_next,
                                           .iter_prev = watch_prev,
                                           .iter_valid = watch_valid,
                                           .iter_key = watch_key,
                                           .iter_value = watch_value,
                                           .iter_status = watch_status};
