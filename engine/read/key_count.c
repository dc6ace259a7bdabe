/* Counts keys as readers see them.
 *
 * RocksDB's own estimate counts the entries in its files and memtables. It counts an overwritten key once per write,
 * and subtracts a delete even if the key did not exist. This file counts a small store exactly, and samples a large
 * one:
 *
 *   first key |----a----|--b--|-------c-------|--d--| last key
 *              ##        ##    ##              ##
 *
 * `divide` splits the keys into spans that use about the same space in the files. The start (#) of each span is
 * scanned, and its key count is scaled up by the ratio of the span's space to the scanned space. Overwritten values and
 * tombstones inflate both sizes equally. For the write buffer, a sample of its keys is looked up in the files to
 * estimate how many are new.
 *
 * The scrub job recounts after writes, but rarely enough to use at most 0.5% of one CPU and 10% of the disk's time. */
#include "engine/read/key_count.h"

#include <stdlib.h>
#include <time.h>

#include "engine/commit/pipeline.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/format/features.h"
#include "engine/format/value_header.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define SPANS 64u
#define SPAN_KEYS 500u          /* the most keys to scan in each span */
#define SPAN_BYTES (128u << 10) /* the most bytes to scan in each span */
#define ALL_BYTES (32u << 20)   /* the most bytes to scan in all spans; values may be large */
#define EXACT_BYTES (16u << 20) /* the most bytes to scan for an exact count */
#define MEASUREMENTS 400u       /* the most attempts to split a span */
#define EDGE_BYTES 1024u        /* keys with a common prefix of this length cannot be split */
#define UNDIVIDED_KEYS 1000000u
#define STRIDE 29u /* odd, so every span is visited once, in scattered order */
#define SURVEYS 4u /* the most attempts while the files keep changing */
#define REST_CPU 200u
#define REST_WALL 10u
#define RETRY_NS 1000000000u
#define FIRST_WAIT_NS 20000000u
#define FEW_BYTES (256u << 10) /* a smaller store is counted faster than a thread can be woken */

struct edge {
  size_t n;
  uint8_t key[EDGE_BYTES];
};

struct survey {
  struct store_iter *it;
  const atomic_bool *stop;
  dw_engine *e;                /* if set, only the keys that its guard shows are counted */
  size_t read;                 /* bytes of keys and values */
  struct edge edge[SPANS + 1]; /* span i runs from edge i to edge i + 1; the last one is open-ended */
  uint64_t space[SPANS];
  uint32_t spans;
  uint64_t tag;
  struct sample {
    double keys, ending, deadlines_ms; /* keys scanned, those with a TTL, and the sum of their expiry times */
    double hidden;                     /* keys scanned that the guard hides; the other members leave them out */
  } seen;
};

static uint64_t space_between(const struct survey *s, const struct edge *a, const struct edge *b) {
  return s->it->ops->iter_space(s->it, a->key, a->n, b->key, b->n);
}

/* Copies the iterator's current key, truncated to EDGE_BYTES. */
static void edge_here(const struct survey *s, struct edge *e) {
  const char *key = s->it->ops->iter_key(s->it, &e->n);
  if (e->n > EDGE_BYTES) e->n = EDGE_BYTES;
  if (e->n) memcpy(e->key, key, e->n);
}

static uint64_t number_at(const struct edge *e, size_t at) {
  uint64_t v = 0;
  for (size_t i = at; i < at + 8; i++) v = v << 8 | (i < e->n ? e->key[i] : 0);
  return v;
}

/* Computes the key halfway between two keys; it need not exist. Returns false if they are too close. */
static bool middle(const struct edge *a, const struct edge *b, struct edge *out) {
  size_t same = 0;
  while (same < a->n && same < b->n && a->key[same] == b->key[same]) same++;
  const uint64_t from = number_at(a, same), to = number_at(b, same);
  if (same + 8 > EDGE_BYTES || to <= from || to - from < 2) return false;
  const uint64_t half = from + (to - from) / 2;
  memcpy(out->key, a->key, same);
  for (size_t i = 0; i < 8; i++) out->key[same + i] = (uint8_t)(half >> (56 - 8 * i));
  out->n = same + 8;
  return true;
}

static uint32_t widest(const struct survey *s) {
  uint32_t best = 0;
  for (uint32_t i = 1; i < s->spans; i++)
    if (s->space[i] > s->space[best]) best = i;
  return best;
}

/* Repeatedly halves the largest span. If one half is empty, moves the edge instead of adding a span. */
static void divide(struct survey *s) {
  for (uint32_t tries = 0; tries < MEASUREMENTS && s->spans < SPANS && !atomic_load(s->stop); tries++) {
    const uint32_t i = widest(s);
    struct edge half;
    if (!s->space[i] || !middle(&s->edge[i], &s->edge[i + 1], &half)) return;
    uint64_t before = space_between(s, &s->edge[i], &half), behind = space_between(s, &half, &s->edge[i + 1]);
    if (!before && i) {
      s->edge[i] = half; /* the previous span absorbs the empty half */
    } else if (!behind && i + 1 < s->spans) {
      s->edge[i + 1] = half;
    } else {
      memmove(&s->edge[i + 2], &s->edge[i + 1], (s->spans - i) * sizeof s->edge[0]);
      memmove(&s->space[i + 2], &s->space[i + 1], (s->spans - i - 1) * sizeof s->space[0]);
      s->edge[i + 1] = half;
      s->space[i] = before;
      s->space[i + 1] = behind;
      s->spans++;
    }
  }
}

/* Scans from the current position. Returns true if it reached `to`, or the last key if `to` is NULL. */
static bool walk(struct survey *s, const struct edge *to, uint64_t max_keys, size_t max_bytes, uint64_t *keys) {
  const struct store_ops *ops = s->it->ops;
  const struct key_guard *guard = s->e ? key_guard_of(s->e) : NULL;
  size_t bytes = 0, klen, vlen;
  for (*keys = 0; ops->iter_valid(s->it); ops->iter_next(s->it)) {
    const char *key = ops->iter_key(s->it, &klen);
    if (to && key_cmp(key, klen, to->key, to->n) >= 0) return true;
    if (*keys == max_keys || bytes >= max_bytes || atomic_load(s->stop)) return false;
    const char *val = ops->iter_value(s->it, &vlen);
    struct value_head head = {0};
    if (value_tagged(s->tag, val, vlen)) value_head_get(s->tag, val, vlen, &head);
    if (guard &&
        !guard->shows(s->e, (struct slice){(const uint8_t *)key, klen}, (struct read_position){UINT64_MAX, false})) {
      s->seen.hidden++;
    } else {
      s->seen.keys++;
      s->seen.ending += head.deadline_ms != 0;
      s->seen.deadlines_ms += (double)(head.deadline_ms & INT64_MAX);
    }
    bytes += klen + vlen;
    s->read += klen + vlen;
    ++*keys;
  }
  return true;
}

static double count_span(struct survey *s, uint32_t i) {
  const bool last = i + 1 == s->spans;
  uint64_t keys;
  s->it->ops->iter_seek(s->it, s->edge[i].key, s->edge[i].n);
  if (walk(s, last ? NULL : &s->edge[i + 1], SPAN_KEYS, SPAN_BYTES, &keys) || !s->it->ops->iter_valid(s->it))
    return (double)keys;
  struct edge here;
  edge_here(s, &here);
  /* Measure both now, because a compaction may have shrunk the files since the spans were chosen. */
  const uint64_t walked = space_between(s, &s->edge[i], &here), all = space_between(s, &s->edge[i], &s->edge[i + 1]);
  return walked && walked < all ? (double)keys * (double)all / (double)walked : (double)keys;
}

/* If large values use up the read budget, extrapolates from the spans that were scanned. */
static double count_spans(struct survey *s) {
  double keys = 0, space = 0, all = 0;
  for (uint32_t i = 0; i < s->spans; i++) all += (double)s->space[i];
  for (uint32_t turn = 0; turn < SPANS && !atomic_load(s->stop); turn++) {
    const uint32_t i = turn * STRIDE % SPANS;
    if (i >= s->spans) continue;
    if (s->read > ALL_BYTES && space > 0) return keys * all / space;
    keys += count_span(s, i);
    space += (double)s->space[i];
  }
  return keys;
}

/* Estimates the number of keys in the files. */
static double estimate(struct survey *s) {
  const struct store_ops *ops = s->it->ops;
  uint64_t keys;
  ops->iter_first(s->it);
  if (!ops->iter_valid(s->it)) return 0;
  edge_here(s, &s->edge[0]);
  ops->iter_last(s->it);
  if (!ops->iter_valid(s->it)) return 0;
  edge_here(s, &s->edge[1]);
  if (s->edge[1].n < EDGE_BYTES) s->edge[1].key[s->edge[1].n++] = 0; /* just after the last key */
  s->spans = 1;
  s->space[0] = space_between(s, &s->edge[0], &s->edge[1]);
  if (s->space[0]) {
    s->seen = (struct sample){0}; /* the first keys are not representative */
    divide(s);
    return count_spans(s);
  }
  /* The keys are in RocksDB's memtable, so there are few of them, or they all share a long prefix. */
  ops->iter_first(s->it);
  (void)walk(s, NULL, UNDIVIDED_KEYS, ALL_BYTES, &keys);
  return (double)keys;
}

static uint64_t count(struct survey *s) {
  uint64_t keys;
  int64_t added;
  s->it->ops->iter_first(s->it);
  if (walk(s, NULL, KEY_COUNT_EXACT, EXACT_BYTES, &keys)) return keys;
  s->it = s->it->ops->iter_settled(s->it, &added);
  const double all = estimate(s) + (double)added;
  return all > (double)keys ? (uint64_t)all : keys;
}

static int survey_once(dw_engine *e, struct store *store, uint8_t ns, const atomic_bool *stop,
                       struct database_count *out) {
  struct survey *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->stop = stop;
  s->e = e;
  struct store_iter *it;
  int rc = store->ops->iter_create(store, ns, &it);
  if (rc == DW_OK) {
    s->it = it;
    s->tag = store_value_tag(store);
    *out = (struct database_count){.keys = count(s)};
    if (s->seen.hidden > 0) out->keys = (uint64_t)((double)out->keys * s->seen.keys / (s->seen.keys + s->seen.hidden));
    if (s->seen.ending > 0) {
      out->ending = (uint64_t)((double)out->keys * s->seen.ending / s->seen.keys);
      out->mean_deadline_ms = (uint64_t)(s->seen.deadlines_ms / s->seen.ending);
    }
    rc = it->ops->iter_status(it);
    it->ops->iter_destroy(it);
  }
  free(s);
  return rc == DW_OK && atomic_load(stop) ? dw_fail(DW_CLOSED, "counting the keys was cancelled before it finished")
                                          : rc;
}

static uint64_t file_bytes(struct store *store) {
  struct store_health health = {0};
  store->ops->health(store, &health);
  return health.sst_bytes;
}

/* Retries if the files change. An iterator pins its files, but space is measured in the current ones. If the two
 * differ, the estimate may be twice too high. */
static int survey(dw_engine *e, struct store *store, uint8_t ns, const atomic_bool *stop, struct database_count *out) {
  for (unsigned i = 1;; i++) {
    const uint64_t before = file_bytes(store);
    const int rc = survey_once(e, store, ns, stop, out);
    if (rc || !out->keys || i == SURVEYS || file_bytes(store) == before) return rc;
  }
}

int key_count(struct store *store, uint8_t ns, const atomic_bool *stop, uint64_t *keys) {
  struct database_count found = {0};
  int rc = survey(NULL, store, ns, stop, &found);
  if (rc == DW_OK) *keys = found.keys;
  return rc;
}

/* ---- the engine's cached count --------------------------------------------------------------- */

/* Guarded by the engine's mutex. */
struct key_count {
  bool known;
  uint64_t keys; /* in all databases */
  struct database_count databases[DATABASES];
  dw_lsn applied; /* the applied LSN at the last count */
  const void *of; /* the store that was counted; only compared, never dereferenced */
  uint64_t next_ns;
};

int key_count_create(dw_engine *e) {
  e->key_count = calloc(1, sizeof *e->key_count);
  return e->key_count ? DW_OK : dw_fail_nomem(sizeof *e->key_count);
}

void key_count_expire(dw_engine *e) {
  e->key_count->next_ns = 0;
}

/* The store's estimate includes the elements of collections, so it can be wrong by any factor. */
uint64_t key_count_total(const dw_engine *e, uint64_t estimate) {
  if (e->key_count->known) return e->key_count->keys;
  return engine_features(e) & BLOCK_FEATURE_COLLECTIONS ? 0 : estimate;
}

int key_count_now(dw_engine *e, uint8_t ns, const atomic_bool *stop, uint64_t *keys) {
  struct store_ref *ref = store_ref_get(e);
  struct database_count found = {0};
  const int rc = survey(e, ref->store, ns, stop, &found);
  if (rc == DW_OK) *keys = found.keys;
  store_ref_put(ref);
  return rc;
}

bool key_count_databases(dw_engine *e, struct database_count out[DATABASES]) {
  engine_lock(e);
  const bool known = e->key_count->known;
  memcpy(out, e->key_count->databases, sizeof e->key_count->databases);
  engine_unlock(e);
  return known;
}

static uint64_t rest_ns(uint64_t cpu, uint64_t wall) {
  return REST_CPU * cpu > REST_WALL * wall ? REST_CPU * cpu : REST_WALL * wall;
}

uint64_t key_count_next(const dw_engine *e) {
  return e->applied.lsn == e->key_count->applied ? UINT64_MAX : e->key_count->next_ns;
}

void key_count_step(dw_engine *e) {
  struct key_count *k = e->key_count;
  struct store_ref *ref = store_ref_get(e);
  const uint64_t start = engine_now_ns(e);
  engine_lock(e);
  const dw_lsn applied = e->applied.lsn;
  const bool other = k->of != ref->store; /* a bootstrap has replaced it */
  const bool due = other || (applied != k->applied && start >= k->next_ns);
  engine_unlock(e);
  uint64_t keys = 0;
  if (due) {
    const uint64_t cpu = thread_cpu_ns();
    const unsigned databases = store_value_tag(ref->store) ? DATABASES : 1; /* format 1 has only one database */
    struct database_count found[DATABASES] = {0};
    int rc = DW_OK;
    for (unsigned db = 0; rc == DW_OK && db < databases; db++) {
      rc = survey(e, ref->store, database_ns(db), &e->stop_asking, &found[db]);
      keys += found[db].keys;
    }
    const uint64_t now = engine_now_ns(e);
    engine_lock(e);
    k->next_ns = now + (rc ? RETRY_NS : rest_ns(thread_cpu_ns() - cpu, now - start));
    if (rc == DW_OK) {
      k->keys = keys;
      memcpy(k->databases, found, sizeof found);
      k->applied = applied;
      k->of = ref->store;
      k->known = true;
    }
    pipeline_moved(e);
    engine_unlock(e);
  }
  store_ref_put(ref);
}

void key_count_if_small(dw_engine *e) {
  struct store_health health = {0};
  e->store->store->ops->health(e->store->store, &health);
  if (health.sst_bytes + health.memtable_bytes <= FEW_BYTES) key_count_step(e);
}

void key_count_await(dw_engine *e) {
  const uint64_t deadline = engine_now_ns(e) + FIRST_WAIT_NS;
  engine_lock(e);
  while (!e->key_count->known && engine_now_ns(e) < deadline) pipeline_wait_moved(e, deadline);
  engine_unlock(e);
}
