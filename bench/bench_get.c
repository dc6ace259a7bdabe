/* Measures embedded gets. The baseline is LMDB if the keys fit in memory, and RocksDB if they do not.
 *
 * All databases hold the same records, run in this process, and are read in turn at random existing keys. Each get
 * returns a malloc'd copy of the current value: dw_get and rocksdb_get do so themselves, and LMDB uses a renewed
 * transaction. RocksDB has the engine's settings and the same amount of memory.
 *
 *   fits     --records records, in a cache that holds them all
 *   5x       five times more data than the cache holds, so most reads come from the kernel's page cache
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/support/bench.h"
#include "bench/support/lmdb.h"
#include "bench/support/load.h"
#include "bench/support/rocks.h"

#define MAX_READERS 16
#define LOOK_AT_CLOCK 64
#define LARGER 5u

static int records = 100000, cache_mb;

struct place {
  uint64_t n, cache_bytes;
  char (*keys)[RECORD_KEY_BYTES];
  dw_engine *engine;
  struct rocks rocks;
  struct lmdb *lmdb;
  bool fits;
};

/* ---- readers --------------------------------------------------------------------------------- */

enum whose { OURS, ROCKSDB, LMDB };

struct get_job {
  pthread_t thread;
  const struct place *in;
  enum whose whose;
  uint64_t seed, end_ns, done;
  double cpu_s;
  struct lmdb_reader *lmdb;
};

static void get_ours(const struct place *in, const char *key) {
  dw_value v;
  int rc = dw_get(in->engine, NULL, key, RECORD_KEY_BYTES, &v);
  if (rc || v.size != (size_t)bench.value_bytes) bench_die("get: %s: %s", dw_rc_name(rc), dw_last_error());
  dw_value_release(&v);
}

static void get_rocks(const struct place *in, const char *key) {
  char *err = NULL;
  size_t n = 0;
  char *v = rocksdb_get(in->rocks.db, in->rocks.read, key, RECORD_KEY_BYTES, &n, &err);
  rocks_check("get", err);
  if (!v || n != (size_t)bench.value_bytes) bench_die("a record is missing in RocksDB");
  rocksdb_free(v);
}

static void get_lmdb(struct lmdb_reader *r, const char *key) {
  size_t n;
  char *v = lmdb_get(r, key, RECORD_KEY_BYTES, &n);
  if (n != (size_t)bench.value_bytes) bench_die("a record is missing in LMDB");
  free(v);
}

static void get_one(const struct get_job *j, const char *key) {
  switch (j->whose) {
  case OURS: get_ours(j->in, key); break;
  case ROCKSDB: get_rocks(j->in, key); break;
  case LMDB: get_lmdb(j->lmdb, key); break;
  }
}

/* The next key is asked of memory while the present one is looked up: it belongs to neither side. */
static void *get_loop(void *arg) {
  struct get_job *j = arg;
  if (j->whose == LMDB) j->lmdb = lmdb_reader_new(j->in->lmdb);
  uint64_t state = j->seed;
  const char *next = j->in->keys[rnd_next(&state) % j->in->n];
  while (!j->done || bench_ns() < j->end_ns) {
    for (int i = 0; i < LOOK_AT_CLOCK; i++, j->done++) {
      const char *key = next;
      next = j->in->keys[rnd_next(&state) % j->in->n];
      __builtin_prefetch(next);
      get_one(j, key);
    }
  }
  if (j->whose == LMDB) lmdb_reader_free(j->lmdb);
  j->cpu_s = bench_cpu_s(CLOCK_THREAD_CPUTIME_ID);
  return NULL;
}

/* The processor's time for a get is beside the rate: others on the machine hardly change it. */
static void get_all(const struct place *in, enum whose whose, int threads, struct measured *m) {
  static struct get_job jobs[MAX_READERS];
  const uint64_t start = bench_ns();
  uint64_t done = 0;
  double cpu = 0;
  for (int i = 0; i < threads; i++) {
    jobs[i] = (struct get_job){.in = in,
                               .whose = whose,
                               .seed = (start + (uint64_t)i * 7919) | 1,
                               .end_ns = start + (uint64_t)(bench.seconds * 1e9)};
    if (pthread_create(&jobs[i].thread, NULL, get_loop, &jobs[i])) bench_die("no thread");
  }
  for (int i = 0; i < threads; i++) {
    pthread_join(jobs[i].thread, NULL);
    done += jobs[i].done;
    cpu += jobs[i].cpu_s;
  }
  m->value = (double)done / ((double)(bench_ns() - start) / 1e9);
  measured_extra(m, "cpu_us", cpu * 1e6 / (double)done);
}

/* ---- places ---------------------------------------------------------------------------------- */

static void load_keys(struct place *in) {
  struct record_source s;
  source_init(&s, RECORD_HALF, 0);
  in->keys = malloc(in->n * sizeof *in->keys);
  if (!in->keys) bench_die("no memory for %llu keys", (unsigned long long)in->n);
  for (uint64_t i = 0; i < in->n; i++) memcpy(in->keys[i], source_at(&s, i)->key, RECORD_KEY_BYTES);
  source_free(&s);
}

static void open_engine(struct place *in) {
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  engine_options_init(&o);
  o.block_cache_bytes = in->cache_bytes;
  bench_fresh(dir, "dabbawal");
  in->engine = engine_open_or_die(dir, &o);
  load_fixed(in->engine, 0, in->n);
  engine_close_or_die(in->engine);
  in->engine = engine_open_or_die(dir, &o);
}

static void open_rocks(struct place *in) {
  char dir[BENCH_PATH_BYTES];
  const struct rocks_setup setup = {.cache_bytes = in->cache_bytes};
  bench_fresh(dir, "rocksdb");
  rocks_open(&in->rocks, dir, &setup, false);
  rocksdb_writeoptions_disable_WAL(in->rocks.write, 1);
  rocks_load_fixed(&in->rocks, in->n);
  rocks_close(&in->rocks);
  rocks_open(&in->rocks, dir, &setup, false);
}

/* Both are opened anew after loading: so all is in files, and in memory what reads bring there. */
static void copy_detect_open(struct place *in) {
  char dir[BENCH_PATH_BYTES];
  bench_progress("loading %llu records", (unsigned long long)in->n);
  load_keys(in);
  open_engine(in);
  open_rocks(in);
  bench_fresh(dir, "lmdb");
  if (in->fits && lmdb_there) in->lmdb = lmdb_load(dir, in->n);
  bench_await_rest();
  static struct measured drop; /* the first reads fill the caches */
  for (int i = 0; i < 2; i++) get_all(in, i ? ROCKSDB : OURS, 1, &drop);
}

static void place_close(struct place *in) {
  if (!in->engine) return;
  engine_close_or_die(in->engine);
  rocks_close(&in->rocks);
  if (in->lmdb) lmdb_close(in->lmdb);
  free(in->keys);
}

/* ---- cases ----------------------------------------------------------------------------------- */

struct setting {
  const struct place *in;
  enum whose whose;
  int threads;
};

static void measure(const void *arg, struct measured *m) {
  const struct setting *s = arg;
  get_all(s->in, s->whose, s->threads, m);
}

static void compare(struct place *in, enum whose with, int threads, double reach) {
  char name[80];
  const struct setting ours = {in, OURS, threads}, theirs = {in, with, threads};
  snprintf(name, sizeof name, "get, %s, %d thread%s, over %s", in->fits ? "keys fit" : "5x the cache", threads,
           threads > 1 ? "s" : "", with == LMDB ? "LMDB" : "RocksDB");
  if (!bench_wants(name)) return;
  if (!in->engine) copy_detect_open(in);
  bench_compare(&(struct bench_case){.line = reach > 0 ? "p" : "",
                                     .name = name,
                                     .unit = "gets/s",
                                     .ours = {"dabbawal", measure, &ours},
                                     .theirs = {with == LMDB ? "LMDB" : "RocksDB", measure, &theirs},
                                     .reach = reach});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "that fit in memory"},
      {"cache-mb", BENCH_INT, &cache_mb, "of the cache that is a fifth of the data; 0: 20 for each of --seconds"},
      {0},
  };
  bench_init(argc, argv, "bench_get", "how fast is a get in the program itself, against LMDB and RocksDB?", flags,
             NULL);
  if (!cache_mb) cache_mb = bench.seconds > 0.05 ? (int)(20 * bench.seconds) : 1;
  if (records < 1 || cache_mb < 1) bench_die("--records, --cache-mb: at least 1");
  if (!lmdb_there) fprintf(stderr, "bench_get: built without LMDB, which is left out\n");

  const uint64_t record_bytes = RECORD_KEY_BYTES + (uint64_t)bench.value_bytes, cache = (uint64_t)cache_mb << 20;
  struct place fits = {
      .n = (uint64_t)records, .cache_bytes = (64u << 20) + 4 * (uint64_t)records * record_bytes, .fits = true};
  struct place larger = {.n = LARGER * cache / record_bytes, .cache_bytes = cache};
  static const int threads[] = {1, 4};
  for (int i = 0; i < 2 && lmdb_there; i++) compare(&fits, LMDB, threads[i], 0.7);
  for (int i = 0; i < 2; i++) compare(&fits, ROCKSDB, threads[i], 0);
  place_close(&fits);
  for (int i = 0; i < 2; i++) compare(&larger, ROCKSDB, threads[i], 1.0);
  place_close(&larger);
  return bench_end();
}
