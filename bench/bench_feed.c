/* Measures the change feed: how fast one reader gets small changes, and what 100 idle or slow readers cost a writer.
 *
 * To count instructions instead of time, run the second case with `--alone --rounds 1` under
 * `valgrind --tool=callgrind --toggle-collect=dw_put`, with `--readers 100` and with `--readers 0`.
 */
#include <stdio.h>
#include <stdlib.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "dabbawal_feed.h"

#define OK(call) ((call) ? bench_die("%s", dw_last_error()) : (void)0)
#define SLOW_READER_S 0.05

static int records = 1000000, readers = 100;

static dw_engine *open_fresh(char dir[BENCH_PATH_BYTES]) {
  dw_options o;
  engine_options_init(&o);
  o.durability = DW_DURABILITY_OS;
  bench_fresh(dir, "dabbawal");
  return engine_open_or_die(dir, &o);
}

/* One change in each commit, and one commit in each block, is the most work for a reader. */
static void write_records(dw_engine *e) {
  static const char value[32] = "a small value";
  for (int i = 0; i < records; i++) {
    char key[16];
    OK(dw_put(e, NULL, key, (size_t)snprintf(key, sizeof key, "key:%08d", i), value, sizeof value, NULL));
  }
}

static void read_backlog(const void *snapshot, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  const dw_change *c;
  dw_feed *feed;
  dw_engine *e = open_fresh(dir);
  OK(dw_consumer_create(e, NULL, "bench", &(dw_consumer_options){.snapshot = snapshot != NULL}));
  write_records(e);
  bench_await_rest();
  const double began = bench_s();
  OK(dw_feed_open(e, &(dw_feed_options){.consumer = "bench"}, &feed));
  for (int changes = 0; changes < records; changes += c->kind == DW_CHANGE_STRING) OK(dw_feed_next(feed, 0, &c));
  m->value = records / (bench_s() - began);
  dw_feed_close(feed);
  engine_close_or_die(e);
  bench_remove(dir);
}

struct reader {
  pthread_t thread;
  dw_feed *feed;
  bool slow;
};

static void *read_until_stopped(void *arg) {
  const struct reader *r = arg;
  const dw_change *c;
  for (int rc; (rc = dw_feed_next(r->feed, 1000, &c)) != DW_CLOSED;) {
    if (rc && rc != DW_TIMEOUT) bench_die("%s", dw_last_error());
    if (r->slow) bench_sleep(SLOW_READER_S);
  }
  return NULL;
}

/* Half of the readers wait for a prefix that is never written. The others take 20 changes a second. */
static void write_with_readers(const void *count, struct measured *m) {
  const int n = *(const int *)count;
  char dir[BENCH_PATH_BYTES];
  struct reader *all = calloc((size_t)n + 1, sizeof *all);
  dw_engine *e = open_fresh(dir);
  if (!all) bench_die("out of memory");
  for (int i = 0; i < n; i++) {
    all[i].slow = i % 2;
    OK(dw_feed_open(e, &(dw_feed_options){.prefix = {"other", all[i].slow ? 0 : 5}}, &all[i].feed));
    if (pthread_create(&all[i].thread, NULL, read_until_stopped, &all[i])) bench_die("cannot start a reader");
  }
  const double began = bench_cpu_s(CLOCK_THREAD_CPUTIME_ID);
  write_records(e);
  m->value = (bench_cpu_s(CLOCK_THREAD_CPUTIME_ID) - began) * 1e6 / records;
  engine_close_or_die(e);
  for (int i = 0; i < n; i++) {
    pthread_join(all[i].thread, NULL);
    dw_feed_close(all[i].feed);
  }
  free(all);
  bench_remove(dir);
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {{"records", BENCH_INT, &records, "to write, each in its own commit"},
                                     {"readers", BENCH_INT, &readers, "that are idle or slow"},
                                     {NULL, BENCH_INT, NULL, NULL}};
  bench_init(argc, argv, "bench_feed", "how fast is the change feed, and what does it cost writers?", flags, NULL);
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "changes to one reader",
                                     .unit = "changes/s",
                                     .ours = {"from the log", read_backlog, NULL},
                                     .theirs = {"from a snapshot", read_backlog, "snapshot"},
                                     .reach = 500000,
                                     .reach_value = true});
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "writer's CPU time per commit",
                                     .unit = "us",
                                     .ours = {"with readers", write_with_readers, &readers},
                                     .theirs = {"without", write_with_readers, &(int){0}}});
  return bench_end();
}
