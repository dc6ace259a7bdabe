/* Measures the time to open a small engine, and the disk space that it uses.
 *
 * Programs often open one engine per tenant or per test. The benchmark opens new directories and closed empty ones,
 * alternating with plain RocksDB at its default settings. A pair of opens takes tens of milliseconds and other disk
 * activity can delay either one, so each round reports the median of many pairs. The benchmark then keeps the
 * maximum number of engines open and idle.
 */
#include <ftw.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "bench/support/rocks.h"

#define IDLE_S 1.0 /* until what an opening leaves to later is done */

static int opens, engines;

static rocksdb_t *default_rocksdb(const char *dir) {
  char *err = NULL;
  rocksdb_options_t *o = rocksdb_options_create();
  rocksdb_options_set_create_if_missing(o, 1);
  rocksdb_t *db = rocksdb_open(o, dir, &err);
  rocks_check("open", err);
  rocksdb_options_destroy(o);
  return db;
}

static double open_theirs(const char *dir) {
  const double start = bench_s();
  rocksdb_t *db = default_rocksdb(dir);
  const double took = bench_s() - start;
  rocksdb_close(db);
  return took;
}

static double open_ours(const char *dir) {
  dw_options o;
  dw_options_init(&o);
  const double start = bench_s();
  dw_engine *e = engine_open_or_die(dir, &o);
  const double took = bench_s() - start;
  engine_close_or_die(e);
  return took;
}

static void open_both(const void *arg, struct measured *ours, struct measured *theirs) {
  const bool again = *(const bool *)arg;
  double *us = calloc((size_t)opens, sizeof *us), *them = calloc((size_t)opens, sizeof *them);
  if (!us || !them) bench_die("no memory");
  for (int i = 0; i < opens; i++) {
    char our_dir[BENCH_PATH_BYTES], their_dir[BENCH_PATH_BYTES];
    bench_fresh(our_dir, "dabbawal");
    bench_fresh(their_dir, "rocksdb");
    them[i] = open_theirs(their_dir);
    us[i] = open_ours(our_dir);
    if (again) {
      them[i] = open_theirs(their_dir);
      us[i] = open_ours(our_dir);
    }
    bench_remove(our_dir);
    bench_remove(their_dir);
  }
  ours->value = 1000 * median(us, opens);
  theirs->value = 1000 * median(them, opens);
  free(us);
  free(them);
}

static uint64_t blocks; /* nftw has no argument for its callback */

static int count_blocks(const char *path, const struct stat *st, int type, struct FTW *at) {
  (void)path, (void)type, (void)at;
  blocks += (uint64_t)st->st_blocks;
  return 0;
}

/* Reserved ones included, which no file's size shows. */
static double disk_mb(const char *path) {
  blocks = 0;
  nftw(path, count_blocks, 32, FTW_PHYS);
  return (double)blocks * 512 / 1e6;
}

static void fresh_parent(char path[BENCH_PATH_BYTES], const char *what) {
  bench_fresh(path, what);
  if (mkdir(path, 0700)) bench_die("%s can't be made", path);
}

static void idle_ours(const void *arg, struct measured *m) {
  (void)arg;
  char parent[BENCH_PATH_BYTES], dir[BENCH_PATH_BYTES + 16];
  dw_options o;
  dw_options_init(&o);
  dw_engine **all = calloc((size_t)engines, sizeof(void *));
  if (!all) bench_die("no memory");
  fresh_parent(parent, "tenants");
  for (int i = 0; i < engines; i++) {
    snprintf(dir, sizeof dir, "%s/%d", parent, i);
    all[i] = engine_open_or_die(dir, &o);
  }
  bench_sleep(IDLE_S);
  m->value = disk_mb(parent);
  for (int i = 0; i < engines; i++) engine_close_or_die(all[i]);
  free(all);
  bench_remove(parent);
}

static void idle_theirs(const void *arg, struct measured *m) {
  (void)arg;
  char parent[BENCH_PATH_BYTES], dir[BENCH_PATH_BYTES + 16];
  rocksdb_t **all = calloc((size_t)engines, sizeof(void *));
  if (!all) bench_die("no memory");
  fresh_parent(parent, "rocksdbs");
  for (int i = 0; i < engines; i++) {
    snprintf(dir, sizeof dir, "%s/%d", parent, i);
    all[i] = default_rocksdb(dir);
  }
  m->value = disk_mb(parent);
  for (int i = 0; i < engines; i++) rocksdb_close(all[i]);
  free(all);
  bench_remove(parent);
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"opens", BENCH_INT, &opens, "pairs of openings in a round, of which the median counts"},
      {"engines", BENCH_INT, &engines, "that are open at a time, idle"},
      {0}};
  static const bool new = false, again = true;
  opens = 20;
  engines = 50;
  bench_init(argc, argv, "bench_open", "what does a small engine cost: to open, and on the disk?", flags, NULL);
  if (opens < 1 || engines < 1) bench_die("--opens, --engines: at least 1");
  const struct {
    const char *name;
    const bool *again;
  } cases[] = {{"open a new directory", &new}, {"open an empty one again", &again}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
    bench_compare(&(struct bench_case){.line = "o",
                                       .name = cases[i].name,
                                       .unit = "ms",
                                       .ours = {"dabbawal", NULL, cases[i].again},
                                       .theirs = {"RocksDB, its defaults", NULL, NULL},
                                       .both = open_both,
                                       .reach = 1.5,
                                       .at_most = true});
  char name[48];
  snprintf(name, sizeof name, "disk of %d idle ones", engines);
  bench_compare(&(struct bench_case){.line = "o",
                                     .name = name,
                                     .unit = "MB",
                                     .ours = {"dabbawal", idle_ours, NULL},
                                     .theirs = {"RocksDB, its defaults", idle_theirs, NULL},
                                     .reach = 4.0 * engines,
                                     .reach_value = true,
                                     .at_most = true});
  return bench_end();
}
