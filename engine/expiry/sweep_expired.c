/* Finds expired keys. Takes the due spans from the expiry map, scans them, and adds the unexpired keys back to the map.
 *
 * A span is removed from the map before the store is scanned, and the applier adds a put to the map after the store has
 * it. So every value is either seen by the scan or is in the map again. If at least 1/8 of the scanned records have
 * expired, the next step starts at once. Otherwise the sweep pauses, so fruitless scans use a few percent of one
 * CPU. */
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time.h"
#include "engine/core/internal.h"
#include "engine/expiry/sweep.h"
#include "engine/expiry/ttl.h"

#define SCANS_PER_EXPIRY 8u   /* records that may be scanned per expired record without a pause */
#define WASTED_SCAN_NS 20000u /* the pause for each further record */
#define GATHER_NS 100000000u  /* the pause when nothing is due, so that keys that expire meanwhile share a commit */
#define SPAN_WORK 4u          /* the cost of starting a span, in records */
#define SPAN_RECORDS 512u     /* the maximum number of records in a span that is added back */
#define SPAN_GAP 16u          /* this many consecutive records without a TTL end such a span */
#define HELD_MS 1000u         /* between looks at an expired key that a module holds back */
#define LOOK_MS 3600000u

/* mu held. */
static void add_span(struct sweep *s, const struct expiry_span *span) {
  if (!s->due && (s->due = malloc(sizeof *s->due))) s->due->n = 0;
  if (s->due)
    expiry_map_add(s->due, span);
  else
    s->unknown = true;
}

void sweep_expired_add(struct sweep *s, const struct sweep_record *r) {
  struct expiry_span span;
  expiry_key_make(&span.first, r->ns, r->key, r->klen);
  span.last = span.first;
  span.due_ms = sweep_due_ms(r);
  add_span(s, &span);
}

/* Adds the span to the map unless it is empty (due_ms is 0), then clears it. */
static void return_span(struct sweep *s, struct expiry_span *span) {
  if (!span->due_ms) return;
  pthread_mutex_lock(&s->mu);
  add_span(s, span);
  pthread_mutex_unlock(&s->mu);
  span->due_ms = 0;
}

static bool swap_unknown(struct sweep *s, bool unknown) {
  pthread_mutex_lock(&s->mu);
  const bool was = s->unknown;
  s->unknown = unknown;
  pthread_mutex_unlock(&s->mu);
  return was;
}

/* Marks every range that may contain a TTL as due. */
static int read_hints(struct sweep *s, struct store *store) {
  struct store_iter *it;
  int rc = store->ops->iter_create(store, NS_DEADLINES, &it);
  if (rc) return rc;
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it)) {
    size_t n;
    const uint8_t *hint = (const uint8_t *)it->ops->iter_key(it, &n);
    if (n != TTL_HINT_BYTES || !ns_is_database(hint[0])) continue; /* written by a newer release */
    struct expiry_span span = {.first = {{hint[0], hint[1]}}, .last = {{hint[0], hint[1]}}, .due_ms = 1};
    memset(span.last.bytes + n, UINT8_MAX, EXPIRY_KEY_BYTES - n);
    return_span(s, &span);
  }
  rc = it->ops->iter_status(it);
  it->ops->iter_destroy(it);
  return rc;
}

static bool take(struct sweep *s) {
  if (s->span.due_ms) return true;
  pthread_mutex_lock(&s->mu);
  const struct expiry_span *first = s->due ? expiry_map_earliest(s->due) : NULL;
  if (first && deadline_passed(first->due_ms, s->now_ms)) {
    s->span = *first;
    s->due_walk.ns = first->first.bytes[0];
    s->due_walk.from.len = 0;
    expiry_map_remove(s->due, first);
  }
  pthread_mutex_unlock(&s->mu);
  return s->span.due_ms != 0;
}

struct survivors {
  dw_engine *e;
  struct sweep *s;
  struct expiry_key seen;  /* the last key scanned */
  struct expiry_span span; /* covers the unexpired keys; empty if its due_ms is 0 */
  uint32_t records, gap;
};

static bool is_held_back(const struct survivors *l, const struct sweep_record *r) {
  EACH_MODULE(m) if (m->holds_expiry && m->holds_expiry(l->e, r, l->s->now_ms)) return true;
  return false;
}

static bool has_expired(void *arg, const struct sweep_record *r) {
  struct survivors *l = arg;
  expiry_key_make(&l->seen, r->ns, r->key, r->klen);
  const bool is_due = deadline_passed(sweep_due_ms(r), l->s->now_ms);
  if (is_due && !is_held_back(l, r)) return true;
  const uint64_t due_ms = is_due ? l->s->now_ms + HELD_MS : sweep_due_ms(r);
  if (++l->records > SPAN_RECORDS || ++l->gap > SPAN_GAP) return_span(l->s, &l->span);
  if (!due_ms) return false;
  if (!l->span.due_ms) l->span.first = l->seen, l->span.due_ms = UINT64_MAX, l->records = 0;
  if (due_ms < l->span.due_ms) l->span.due_ms = due_ms;
  l->span.last = l->seen;
  l->gap = 0;
  return false;
}

static int walk_span(dw_engine *e, struct store *store) {
  struct sweep *s = e->sweep;
  struct sweep_walk *w = &s->due_walk;
  struct survivors l = {.e = e, .s = s};
  struct expiry_key end, next;
  const int rc = sweep_walk(s, store, w, expiry_span_range(&s->span, &end), has_expired, &l);
  s->work += SPAN_WORK;
  return_span(s, &l.span);
  if (rc == DW_OK && !w->from.len) {
    s->span.due_ms = 0;
    return DW_OK;
  }
  if (rc == DW_OK) {
    expiry_key_make(&next, w->ns, w->from.data, w->from.len);
    if (memcmp(&next, &l.seen, sizeof next) == 0) return DW_OK; /* the map cannot tell these two keys apart */
    s->span.first = next;
  }
  s->span.due_ms = s->now_ms - 1; /* after all other spans that are due */
  return_span(s, &s->span);
  return rc;
}

int sweep_expired_step(dw_engine *e, struct store *store) {
  struct sweep *s = e->sweep;
  int rc = swap_unknown(s, false) ? read_hints(s, store) : DW_OK;
  if (rc) swap_unknown(s, true);
  while (rc == DW_OK && s->work < SWEEP_STEP_WORK && take(s)) rc = walk_span(e, store);
  dw_snapshot_destroy(s->fields_snapshot);
  s->fields_snapshot = NULL;
  const uint64_t wasted = s->work > SCANS_PER_EXPIRY * s->useful ? s->work - SCANS_PER_EXPIRY * s->useful : 0;
  s->due_again_ns = engine_now_ns(e) + wasted * WASTED_SCAN_NS + (s->work < SWEEP_STEP_WORK ? GATHER_NS : 0);
  return rc;
}

uint64_t sweep_expired_next(dw_engine *e) {
  struct sweep *s = e->sweep;
  pthread_mutex_lock(&s->mu);
  const struct expiry_span *first = s->due ? expiry_map_earliest(s->due) : NULL;
  const uint64_t due_ms = s->unknown || s->span.due_ms ? 0 : first ? first->due_ms : UINT64_MAX;
  pthread_mutex_unlock(&s->mu);
  if (due_ms == UINT64_MAX) return UINT64_MAX;
  const uint64_t now_ms = cluster_time_expiry_ms(e), left_ms = due_ms < now_ms ? 0 : due_ms - now_ms + 1;
  const uint64_t due_ns = engine_now_ns(e) + (left_ms < LOOK_MS ? left_ms : LOOK_MS) * 1000000u;
  return due_ns > s->due_again_ns ? due_ns : s->due_again_ns;
}
