/* Frees the disk space of deleted keys.
 *
 * A delete only adds a tombstone. The value leaves the disk when a compaction meets both, and RocksDB starts
 * compactions only when new files arrive. So each write estimates the size of what it deletes (deleted_ranges.h), and
 * on request the job of rocksdb_reclaim.c compacts the ranges in which that pays off.
 *
 * The estimates are kept in memory. After an open they are rebuilt, less precisely, from the files' tombstone counts.
 */
#include <stdlib.h>

#include "engine/store/large_values.h"
#include "engine/store/rocksdb/bulk.h"
#include "engine/store/rocksdb/rocksdb_internal.h"
#include "engine/store/rocksdb/rocksdb_process.h"
#include "wal/base/hash.h"

#define SAMPLES 32u /* deletes of one write whose old values are read */
#define OVERHEAD_BYTES                                                                                                 \
  (128u << 20) /* a compaction rewrites whole files of 64 MiB, about one at each end of its range */
#define IDLE_RATIO 16u
#define IDLE_MIN_BYTES (1u << 20)
#define URGENT_RATIO 1024u

/* ---- estimating ------------------------------------------------------------------------------ */

static void note_span(struct rocks *r, const struct garbage_span *span) {
  struct deletes *d = &r->deletes;
  pthread_mutex_lock(&d->mu);
  if (!d->garbage) d->garbage = calloc(1, sizeof *d->garbage); /* without memory, regular compactions free the space */
  if (d->garbage) garbage_add(d->garbage, span);
  d->planned = false;
  pthread_mutex_unlock(&d->mu);
}

static void note_key(struct rocks *r, const struct wal_op *op, uint64_t bytes) {
  const struct garbage_span span = garbage_span(op->key, op->klen, op->key, op->klen, bytes);
  note_span(r, &span);
}

static int see_size(void *size, const char *val, size_t n) {
  (void)val;
  *(size_t *)size = n;
  return DW_OK;
}

/* A uniform sample of the deletes of one write, and their lowest and highest key. */
struct sample {
  struct wal_op ops[SAMPLES], lowest, highest;
  uint64_t seen;
};

static void sample_add(struct sample *s, const struct wal_op *op, uint64_t hash) {
  if (!s->seen || op_key_cmp(op, &s->lowest) < 0) s->lowest = *op;
  if (!s->seen || op_key_cmp(op, &s->highest) > 0) s->highest = *op;
  const uint64_t slot = s->seen < SAMPLES ? s->seen : hash % (s->seen + 1); /* reservoir sampling */
  if (slot < SAMPLES) s->ops[slot] = *op;
  s->seen++;
}

static void sample_weigh(struct rocks *r, const struct sample *s) {
  const uint64_t n = s->seen < SAMPLES ? s->seen : SAMPLES;
  bool found = false;
  for (size_t i = 0; i < n; i++) {
    size_t size = 0;
    if (rocks_look_with(r, r->read_passing, s->ops[i].key, s->ops[i].klen, see_size, &size)) continue;
    note_key(r, &s->ops[i], (s->ops[i].klen + size) * s->seen / n);
    found = true;
  }
  if (!found || s->seen == n) return;
  note_key(r, &s->lowest, 0);
  note_key(r, &s->highest, 0);
}

void deletes_begin_write(struct rocks *r, const struct store_body *bodies, size_t n) {
  struct deletes *d = &r->deletes;
  struct sample sample = {0};
  for (size_t i = 0; d->large && i < n; i++) {
    struct wal_op op;
    for (size_t off = 0; body_next_op(bodies[i].data, bodies[i].n, &off, &op) == DW_OK;) {
      if (op.type == OP_PUT) continue;
      if (!d->writing) d->writing = true;
      if (op.type != OP_DELETE) continue;
      const uint64_t hash = hash64(op.key, op.klen);
      const size_t large = large_values_take_deleted(d->large, hash); /* too rare to sample, too large to read */
      if (large)
        note_key(r, &op, large);
      else
        sample_add(&sample, &op, hash);
    }
  }
  sample_weigh(r, &sample);
}

void deletes_end_write(struct rocks *r, bool written) {
  struct deletes *d = &r->deletes;
  if (!d->writing || !written || !process_enter()) return;
  pthread_mutex_lock(&d->mu);
  d->sequence = rocksdb_get_latest_sequence_number(r->db);
  d->writes++;
  d->writing = false;
  pthread_mutex_unlock(&d->mu);
  process_leave();
}

/* Assumes that each tombstone in a file hides a record of average size. */
static void estimate_from_files(struct rocks *r) {
  const rocksdb_livefiles_t *files = rocksdb_livefiles(r->db);
  const int n = rocksdb_livefiles_count(files);
  uint64_t bytes = 0, values = 1;
  for (int i = 0; i < n; i++) {
    const uint64_t entries = rocksdb_livefiles_entries(files, i), tombstones = rocksdb_livefiles_deletions(files, i);
    if (!entries) continue; /* RocksDB has not loaded this file's counts */
    bytes += rocksdb_livefiles_size(files, i);
    values += entries > tombstones ? entries - tombstones : 0;
  }
  for (int i = 0; i < n; i++) {
    const uint64_t tombstones = rocksdb_livefiles_deletions(files, i);
    size_t first_n, last_n;
    const char *first = rocksdb_livefiles_smallestkey(files, i, &first_n);
    const char *last = rocksdb_livefiles_largestkey(files, i, &last_n);
    /* bulk.c ends some files with a tombstone that hides nothing. */
    if (!tombstones || (tombstones == 1 && last_n == 1 && last[0] == '\xff')) continue;
    const struct garbage_span span = garbage_span(first, first_n, last, last_n, tombstones * (bytes / values));
    note_span(r, &span);
  }
  rocksdb_livefiles_destroy(files);
}

bool deletes_due(struct rocks *r, enum store_reclaim how) {
  struct deletes *d = &r->deletes;
  if (!atomic_exchange(&d->files_seen, true)) estimate_from_files(r);
  pthread_mutex_lock(&d->mu);
  const uint64_t bytes = d->garbage ? d->garbage->bytes : 0;
  const bool due = how == STORE_RECLAIM_URGENT ? bytes >= DELETES_MIN_BYTES : !d->planned && bytes >= IDLE_MIN_BYTES;
  pthread_mutex_unlock(&d->mu);
  return due && how != STORE_RECLAIM_COUNT;
}

void deletes_plan_again(struct rocks *r) {
  pthread_mutex_lock(&r->deletes.mu);
  r->deletes.planned = false;
  pthread_mutex_unlock(&r->deletes.mu);
}

void deletes_health(struct rocks *r, struct store_health *h) {
  struct deletes *d = &r->deletes;
  pthread_mutex_lock(&d->mu);
  h->has_garbage = d->garbage && d->garbage->bytes >= DELETES_MIN_BYTES;
  h->deleting_writes = d->writes;
  pthread_mutex_unlock(&d->mu);
}

/* ---- compacting ------------------------------------------------------------------------------ */

/* Returns NULL while a compaction could not free the values yet: the tombstones are still on their way, or a snapshot
 * is older than they are. */
static struct garbage *take_garbage(struct rocks *r) {
  struct deletes *d = &r->deletes;
  struct garbage *g = NULL;
  pthread_mutex_lock(&d->mu);
  if (!d->writing && !reclaim_snapshot_before(r, d->sequence)) {
    g = d->garbage;
    d->garbage = NULL;
  }
  pthread_mutex_unlock(&d->mu);
  return g;
}

static uint64_t bytes_before(struct rocks *r, const struct garbage_key *key) {
  const char *start = "", *limit = key->bytes;
  const size_t start_n = 0, limit_n = key->n;
  uint64_t bytes = 0;
  char *err = NULL;
  rocksdb_approximate_sizes(r->db, 1, &start, &start_n, &limit, &limit_n, &bytes, &err);
  rocksdb_free(err);
  return bytes;
}

bool deletes_compact(struct rocks *r, bool urgent) {
  struct deletes *d = &r->deletes;
  struct garbage *g = take_garbage(r);
  if (!g) return true;
  uint64_t begin[GARBAGE_SPANS], end[GARBAGE_SPANS];
  garbage_sort(g);
  for (size_t i = 0; i < g->n; i++) {
    begin[i] = bytes_before(r, &g->spans[i].first);
    end[i] = bytes_before(r, &g->spans[i].last);
  }
  const uint64_t total = rocks_property(r->db, "rocksdb.live-sst-files-size");
  const struct garbage_cost cost = {.begin = begin,
                                    .end = end,
                                    .overhead = total < OVERHEAD_BYTES ? total : OVERHEAD_BYTES,
                                    .ratio = urgent ? URGENT_RATIO : IDLE_RATIO,
                                    .min_bytes = urgent ? DELETES_MIN_BYTES : IDLE_MIN_BYTES};
  pthread_mutex_lock(&d->mu);
  const uint64_t writes = d->writes;
  pthread_mutex_unlock(&d->mu);
  bool failed = false;
  for (size_t i = 0; i < g->n;) {
    struct garbage_span run;
    const size_t n = failed ? 0 : garbage_select(g, i, &cost, &run);
    if (n) failed = !reclaim_range(r, run.first.bytes, run.first.n, run.last.bytes, run.last.n);
    if (n && !failed)
      i += n;
    else
      note_span(r, &g->spans[i++]);
  }
  free(g);
  /* After a failure, only an urgent request, another delete or deletes_plan_again causes a retry. */
  pthread_mutex_lock(&d->mu);
  d->planned = d->writes == writes;
  pthread_mutex_unlock(&d->mu);
  return !failed;
}
