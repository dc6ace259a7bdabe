/* A follower was away while N records were written: how fast does it catch up, and what does that cost the primary?
 *
 * Catching up is held against the live rate: what a connected follower takes over of as many records when one thread
 * keeps 1,000 asynchronous commits in flight, counted until it has applied everything. The clock starts with the
 * follower's process, so opening and connecting count; but not before the primary, on the same processors, has merged
 * what it wrote within seconds. For the cost, writers run at full speed beside a follower that is away (before) and
 * that catches up with what was there when it came (meanwhile), in one run.
 *
 * The cases named "limit" set catch_up_bytes_per_s. To see its effect on a thin link, run them on a slow loopback:
 *   unshare -rn sh -c 'ip link set lo up mtu 1500; tc qdisc add dev lo root tbf rate 100mbit burst 32k latency 100ms
 *                      bench_catchup --case limit'
 */
#include <stdio.h>
#include <time.h>

#include "bench/support/bench.h"
#include "bench/support/cluster.h"
#include "bench/support/load.h"

static int records, limit_mb = 5;
static struct cluster cluster;

static void open_cluster(void) {
  dw_options o;
  engine_options_init(&o);
  o.retain_bytes = 1ull << 40;
  cluster_open(&cluster, 1, &o);
}

static const dw_write_options quick = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};

/* The follower is away, `records` have been written. */
static dw_lsn fall_behind(void) {
  struct load_result r;
  cluster_await(cluster.primary, 1, cluster_written(cluster.primary), true);
  cluster_stop_follower(&cluster, 0);
  load_async(cluster.primary, &quick, 1000, 0, (uint64_t)records, RECORD_HALF, &r);
  return cluster_written(cluster.primary);
}

/* Until this process does next to nothing. */
static void rest(void) {
  for (clock_t before = clock(), now; bench_sleep(0.3), now = clock(), now - before > CLOCKS_PER_SEC / 30;)
    before = now;
}

static void catch_up(const void *arg, struct measured *m) {
  (void)arg;
  open_cluster();
  dw_lsn target = fall_behind();
  rest();
  double start = bench_s();
  cluster_start_follower(&cluster, 0);
  cluster_await(cluster.primary, 1, target, false);
  double took = bench_s() - start;
  cluster_close(&cluster);
  m->value = records / took;
  measured_extra(m, "seconds", took);
}

static void live(const void *arg, struct measured *m) {
  (void)arg;
  struct load_result r;
  open_cluster();
  double start = bench_s();
  load_async(cluster.primary, &quick, 1000, 0, (uint64_t)records, RECORD_HALF, &r);
  cluster_await(cluster.primary, 1, cluster_written(cluster.primary), false);
  m->value = (double)r.done / (bench_s() - start);
  cluster_close(&cluster);
}

struct setting {
  int threads;
  bool disk;
};

/* A rate must not be 0, even if the writers stall for the whole interval. */
static void await_write_after(struct load *l, double done) {
  for (const double began = bench_s(); (double)load_done(l) == done; bench_sleep(0.001))
    if (bench_s() > began + 60) bench_die("no write has finished for a minute");
}

static void cost(const void *arg, struct measured *meanwhile, struct measured *before) {
  const struct setting *s = arg;
  open_cluster();
  fall_behind();
  struct engine_put put = {cluster.primary,
                           {.mode = DW_ASYNC, .durability = s->disk ? DW_DURABILITY_DISK : DW_DURABILITY_OS}};
  struct load *l = load_start(s->threads, RECORD_HALF, put_engine, &put);
  bench_sleep(0.2); /* until it runs evenly */
  double t0 = bench_s(), n0 = (double)load_done(l);
  bench_sleep(bench.seconds);
  await_write_after(l, n0);
  double t1 = bench_s(), n1 = (double)load_done(l);
  dw_lsn target = cluster_written(cluster.primary);
  cluster_start_follower(&cluster, 0);
  cluster_await(cluster.primary, 1, target, false);
  await_write_after(l, n1);
  double t2 = bench_s(), n2 = (double)load_done(l);
  load_stop(l, NULL);
  cluster_close(&cluster);
  before->value = (n1 - n0) / (t1 - t0);
  meanwhile->value = (n2 - n1) / (t2 - t1);
  measured_extra(meanwhile, "caught_up_per_s", (double)target / (t2 - t1));
}

/* All but the first of `followers` return after an absence, and catch up for longer than the measurement takes. */
static void begin_catch_up(int followers, uint64_t bytes_per_s) {
  struct load_result r;
  dw_options o;
  engine_options_init(&o);
  o.retain_bytes = 1ull << 40;
  o.catch_up_bytes_per_s = bytes_per_s;
  cluster_open(&cluster, followers, &o);
  for (int i = 1; i < followers; i++) cluster_stop_follower(&cluster, i);
  load_async(cluster.primary, &quick, 1000, 0, (uint64_t)records, RECORD_HALF, &r);
  cluster_await(cluster.primary, 1, cluster_written(cluster.primary), true);
  rest();
  for (int i = 1; i < followers; i++) cluster_start_follower(&cluster, i);
  cluster_await(cluster.primary, followers, 1, false);
}

static void achieved_rate(const void *arg, struct measured *achieved, struct measured *limit) {
  begin_catch_up(1 + *(const int *)arg, (uint64_t)limit_mb * 1000000);
  const double t0 = bench_s(), before = (double)cluster_sent_bytes(cluster.primary);
  do bench_sleep(bench.seconds); /* the sender may stall for a whole interval */
  while ((double)cluster_sent_bytes(cluster.primary) == before && bench_s() < t0 + 60);
  achieved->value = ((double)cluster_sent_bytes(cluster.primary) - before) / (bench_s() - t0) / 1e6;
  limit->value = limit_mb;
  cluster_close(&cluster);
}

static void sync_commits(const void *limited, struct measured *m) {
  struct load_result r;
  begin_catch_up(2, limited ? (uint64_t)limit_mb * 1000000 : 0);
  struct engine_put put = {cluster.primary, {.mode = DW_SYNC, .acks = 1}};
  load_threads(1, bench.seconds, RECORD_HALF, put_engine, &put, &r);
  cluster_close(&cluster);
  m->value = (double)r.done / r.seconds;
  m->latency = r.latency;
}

static void limit_cases(void) {
  static const int returning[] = {1, 3};
  char name[64];
  for (size_t i = 0; i < sizeof returning / sizeof *returning; i++) {
    snprintf(name, sizeof name, "limit: total rate, %d catching up", returning[i]);
    bench_compare(&(struct bench_case){.line = "",
                                       .name = name,
                                       .unit = "MB/s",
                                       .ours = {"achieved", NULL, &returning[i]},
                                       .theirs = {"limit", NULL, NULL},
                                       .both = achieved_rate});
  }
  bench_compare(&(struct bench_case){.line = "",
                                     .name = "limit: sync commits during a catch-up",
                                     .unit = "commits/s",
                                     .ours = {"with the limit", sync_commits, &limit_mb},
                                     .theirs = {"without", sync_commits, NULL}});
}

int main(int argc, char **argv) {
  static const struct bench_flag flags[] = {
      {"records", BENCH_INT, &records, "written while the follower is away; 0: 200,000 for each of --seconds"},
      {"limit-mb", BENCH_INT, &limit_mb, "the limit on catch-up in MB/s, for the cases that have one"},
      {"follower-in", BENCH_TEXT, &cluster.followers_in, "directory for the follower's files, on another disk say"},
      {0}};
  static const struct child_role roles[] = {FOLLOWER_ROLE, {0}};
  bench_init(argc, argv, "bench_catchup", "how fast does a follower catch up, and at what cost?", flags, roles);
  if (!records) records = (int)(200000 * bench.seconds);
  if (records < 1) bench_die("--records: at least 1");
  if (limit_mb < 1) bench_die("--limit-mb: at least 1");
  char name[64];
  snprintf(name, sizeof name, "catch-up of %d records", records);
  bench_compare(&(struct bench_case){.line = "h",
                                     .name = name,
                                     .unit = "records/s",
                                     .ours = {"catching up", catch_up, NULL},
                                     .theirs = {"live, 1,000 in flight", live, NULL},
                                     .reach = 2});
  static const struct {
    const char *name;
    struct setting s;
  } costs[] = {{"primary's rate meanwhile, DISK, 8 threads", {8, true}},
               {"primary's rate meanwhile, OS, 1 thread", {1, false}}};
  for (size_t i = 0; i < sizeof costs / sizeof *costs; i++)
    bench_compare(&(struct bench_case){.line = "h",
                                       .name = costs[i].name,
                                       .unit = "commits/s",
                                       .ours = {"meanwhile", NULL, &costs[i].s},
                                       .theirs = {"before", NULL, NULL},
                                       .both = cost,
                                       .reach = 0.75});
  limit_cases();
  return bench_end();
}
