/* Measures the cost of encryption at rest: commits, reads from the store's files, and the bytes sent to a follower. */
#include <stdio.h>
#include <stdlib.h>

#include "bench/support/bench.h"
#include "bench/support/cluster.h"
#include "bench/support/load.h"

#define SMALL_CACHE_BYTES (1u << 20) /* so that reads decrypt blocks */

struct setting {
  bool encrypted;
  int threads;
  dw_write_options write;
  enum record_kind kind;
  uint64_t cache_bytes; /* 0: the default */
};

static char key_file[BENCH_PATH_BYTES];
static int records = 500000;

static void make_key_file(void) {
  bench_fresh(key_file, "master.key");
  FILE *f = fopen(key_file, "w");
  if (!f || fprintf(f, "%064d\n", 1) < 0 || fclose(f)) bench_die("cannot write %s", key_file);
}

/* engine_open_or_die reads the variable, in the follower's process too. */
static void choose_encryption(const struct setting *s) {
  if (s->encrypted)
    setenv("BENCH_KEY_FILE", key_file, 1);
  else
    unsetenv("BENCH_KEY_FILE");
}

/* Returns the bytes per commit that the follower received. */
static double write_load(const struct setting *s, struct load_result *r) {
  static struct cluster cluster;
  choose_encryption(s);
  cluster_open(&cluster, 1, NULL);
  const uint64_t before = cluster_sent_bytes(cluster.primary);
  load_threads(s->threads, bench.seconds, s->kind, put_engine, &(struct engine_put){cluster.primary, s->write}, r);
  cluster_await(cluster.primary, 1, cluster_written(cluster.primary), false);
  const uint64_t sent = cluster_sent_bytes(cluster.primary) - before;
  cluster_close(&cluster);
  return (double)sent / (double)(r->done ? r->done : 1);
}

static void commits(const void *setting, struct measured *m) {
  struct load_result r;
  (void)write_load(setting, &r);
  m->value = (double)r.done / r.seconds;
  histogram_merge(&m->latency, &r.latency);
}

static void wire_bytes(const void *setting, struct measured *m) {
  struct load_result r;
  m->value = write_load(setting, &r);
}

static void reads(const void *setting, struct measured *m) {
  const struct setting *s = setting;
  struct record_source source;
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  choose_encryption(s);
  engine_options_init(&o);
  bench_fresh(dir, "reads");
  dw_engine *e = engine_open_or_die(dir, &o);
  load_fixed(e, 0, (uint64_t)records);
  engine_close_or_die(e);
  if (s->cache_bytes) o.block_cache_bytes = s->cache_bytes;
  e = engine_open_or_die(dir, &o);
  bench_await_rest();
  source_init(&source, RECORD_HALF, 1);
  uint64_t state = 1, done = 0;
  const double start = bench_s();
  for (; done % 256 || !done || bench_s() - start < bench.seconds; done++) {
    const struct record *r = source_at(&source, rnd_next(&state) % (uint64_t)records);
    dw_value value;
    if (dw_get(e, NULL, r->key, r->klen, &value)) bench_die("get: %s", dw_last_error());
    dw_value_release(&value);
  }
  m->value = (double)done / (bench_s() - start);
  source_free(&source);
  engine_close_or_die(e);
  bench_remove(dir);
}

static void compare(const char *name, const char *unit, measure_fn run, struct setting plain, double reach) {
  struct setting encrypted = plain;
  encrypted.encrypted = true;
  bench_compare(&(struct bench_case){.line = "",
                                     .name = name,
                                     .unit = unit,
                                     .ours = {"encrypted", run, &encrypted},
                                     .theirs = {"plain", run, &plain},
                                     .reach = reach});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {{"records", BENCH_INT, &records, "records to read from"}, {0}};
  static const struct child_role roles[] = {FOLLOWER_ROLE, {0}};
  const dw_write_options synced = {.mode = DW_SYNC, .ack = DW_ACK_DURABLE, .acks = 1, .durability = DW_DURABILITY_DISK};
  const dw_write_options fast = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};
  bench_init(argc, argv, "bench_encryption", "what does encryption at rest cost?", flags, roles);
  if (records < 1) bench_die("--records must be at least 1");
  make_key_file();
  compare("commits, sync, DISK, 32 clients", "commits/s", commits, (struct setting){.threads = 32, .write = synced},
          0.9);
  compare("commits, async, OS, 1 client", "commits/s", commits, (struct setting){.threads = 1, .write = fast}, 0.9);
  compare("reads, default cache", "gets/s", reads, (struct setting){0}, 0.9);
  compare("reads, 1 MiB of cache", "gets/s", reads, (struct setting){.cache_bytes = SMALL_CACHE_BYTES}, 0.9);
  compare("wire, JSON, async, 1 client", "bytes/commit", wire_bytes,
          (struct setting){.threads = 1, .write = fast, .kind = RECORD_JSON}, 0);
  compare("wire, JSON, sync, 32 clients", "bytes/commit", wire_bytes,
          (struct setting){.threads = 32, .write = synced, .kind = RECORD_JSON}, 0);
  return bench_end();
}
