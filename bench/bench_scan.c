/* Measures embedded scans of 100 records, compared with RocksDB's own iterator.
 *
 * Each scan creates an iterator, seeks to an existing key, and reads keys and values from there. Both databases hold
 * the same records and run in this process. The measured database receives either no updates or --rate updates per
 * second.
 */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "bench/support/rocks.h"
#include "bench/support/updater.h"

#define SCAN_RECORDS 100

static int records, rate = 100000;
static dw_engine *engine;
static struct rocks rocks;

struct setting {
  bool ours, updates;
};

/* The processor's time for a scan is beside the rate: others on the machine hardly change it. */
static void scans(const void *arg, struct measured *m) {
  const struct setting *s = arg;
  struct updater u;
  struct record_source source;
  source_init(&source, RECORD_HALF, 0);
  if (s->updates) updater_start(&u, rate, (uint64_t)records, s->ours ? engine : NULL, s->ours ? NULL : &rocks);
  const double cpu = bench_cpu_s(CLOCK_THREAD_CPUTIME_ID);
  const uint64_t start = bench_ns(), end = start + (uint64_t)(bench.seconds * 1e9);
  uint64_t state = start | 1, done = 0, before = start;
  for (; before < end; done++) {
    const struct record *r = source_at(&source, rnd_next(&state) % (uint64_t)records);
    s->ours ? scan_engine(engine, NULL, SCAN_RECORDS, r) : rocks_scan(&rocks, SCAN_RECORDS, r);
    const uint64_t after = bench_ns();
    histogram_add(&m->latency, after - before);
    before = after;
  }
  m->value = (double)done / ((double)(before - start) / 1e9);
  measured_extra(m, "cpu_us", (bench_cpu_s(CLOCK_THREAD_CPUTIME_ID) - cpu) * 1e6 / (double)done);
  if (s->updates) updater_stop(&u);
  source_free(&source);
}

static void compare(const char *name, bool updates) {
  const struct setting ours = {true, updates}, theirs = {false, updates};
  static struct measured drop;
  if (!bench_wants(name)) return;
  scans(&ours, &drop), scans(&theirs, &drop); /* the first ones fill the caches */
  bench_compare(&(struct bench_case){.line = "q",
                                     .name = name,
                                     .unit = "scans/s",
                                     .ours = {"dabbawal", scans, &ours},
                                     .theirs = {"RocksDB", scans, &theirs},
                                     .reach = 1.1});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "in the store; 0: 250,000 for each of --seconds"},
      {"rate", BENCH_INT, &rate, "updates a second where there are some"},
      {0},
  };
  char dir[BENCH_PATH_BYTES], name[64];
  dw_options o;
  bench_init(argc, argv, "bench_scan", "how many scans of 100 records a second, against RocksDB's own iterator?", flags,
             NULL);
  if (!records) records = (int)(250000 * bench.seconds);
  if (records < 1 || rate < 1000) bench_die("--records at least 1, --rate at least 1000");
  bench_progress("loading %d records", records);
  engine_options_init(&o);
  bench_fresh(dir, "dabbawal");
  engine = engine_open_or_die(dir, &o);
  load_fixed(engine, 0, (uint64_t)records);
  engine_close_or_die(engine);
  engine = engine_open_or_die(dir, &o);
  bench_fresh(dir, "rocksdb");
  rocks_open(&rocks, dir, NULL, false);
  rocksdb_writeoptions_disable_WAL(rocks.write, 1);
  rocks_load_fixed(&rocks, (uint64_t)records);
  rocks_close(&rocks);
  rocks_open(&rocks, dir, NULL, false);
  rocksdb_writeoptions_disable_WAL(rocks.write, 1);
  bench_await_rest();
  compare("scan of 100 records, quiet", false);
  snprintf(name, sizeof name, "scan of 100 records, %d updates/s", rate);
  compare(name, true);
  engine_close_or_die(engine);
  rocks_close(&rocks);
  return bench_end();
}
