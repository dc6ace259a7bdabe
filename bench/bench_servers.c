/* Runs dabbawal, Kvrocks and Valkey in turn under the same client, mostly on data that is larger than their memory.
 * bench/README.md describes the cases. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/support/records.h"
#include "bench/support/trials.h"
#include "bench/support/zipf.h"
#include "replication/server/resp/protocol/codec.h"

#define CLIENTS 50
#define SCAN_GROUP 100 /* YCSB records that share a key prefix; also the longest scan */
#define YCSB_PREFIX_BYTES 20
#define INTERVALS 30
#define WARM_UP_INTERVALS 6

static int keys_option;
static double minutes;
static const char *rate_option = "0";

/* ---- results --------------------------------------------------------------------------------- */

static struct measured *measure_for_seconds(struct trial *t, const char *name, struct stream *load) {
  return trial_measure(t, name, (struct traffic){.load = load, .seconds = bench.seconds});
}

static void record_probe(struct trial *t, const char *name, const struct stream *probe, double quantile) {
  struct measured *m = trial_record(t, name, "ms", histogram_us(&probe->latency, quantile) / 1e3);
  m->latency = probe->latency;
  measured_extra(m, "longest_ms", (double)probe->latency.max / 1e6);
}

static double memory_mb(const struct trial *t, const char *field) {
  return server_proc_value(&t->server, "status", field) / 1024;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* The data of the current trial. Every trial starts with the same seed. */
static struct workload {
  uint64_t keys, random, inserted;
  size_t value_bytes, random_bytes; /* the rest of a value is constant */
  unsigned read_percent;
  bool needs_index; /* the server cannot scan in key order */
} work;

static uint64_t random_below(uint64_t n) {
  return rnd_next(&work.random) % n;
}

/* The factor is a prime above any key count, so the indexes give every key once, in scattered order. */
static uint64_t scatter(uint64_t index) {
  return index * 2654435761u % work.keys;
}

/* The key of a counter has one more character, so it is stored next to the value with the same number. */
static void put_key(struct buf *out, uint64_t number, bool counter) {
  char key[] = "key:000000000000n";
  for (char *digit = key + 15; number; number /= 10) *digit-- = (char)('0' + number % 10);
  resp_bulk(out, key, counter ? 17 : 16);
}

static void put_value(struct buf *out) {
  static char value[(1 << 20) + 8]; /* the limit of --value-bytes */
  for (size_t i = 0; i < work.random_bytes; i += 8) memcpy(value + i, &(uint64_t){rnd_next(&work.random)}, 8);
  memset(value + work.random_bytes, 'x', work.value_bytes - work.random_bytes);
  resp_bulk(out, value, work.value_bytes);
}

static int set_key(struct buf *out, uint64_t number) {
  put_command(out, "SET", 2);
  put_key(out, number, false);
  put_value(out);
  return 1;
}

static int set_key_and_counter(struct buf *out, uint64_t number) {
  put_command(out, "SET", 2);
  put_key(out, number, true);
  resp_bulk_str(out, "1");
  return 1 + set_key(out, number);
}

static int random_key_command(struct buf *out, const char *name, bool counter) {
  put_command(out, name, 1);
  put_key(out, random_below(work.keys), counter);
  return 1;
}

static int set_random(struct buf *out, uint64_t index) {
  (void)index;
  return set_key(out, random_below(work.keys));
}

static int get_random(struct buf *out, uint64_t index) {
  (void)index;
  return random_key_command(out, "GET", false);
}

static int incr_random(struct buf *out, uint64_t index) {
  (void)index;
  return random_key_command(out, "INCR", true);
}

static int set_probe(struct buf *out, uint64_t index) {
  (void)index;
  put_command(out, "SET", 2);
  resp_bulk_str(out, "probe");
  resp_bulk_str(out, "x");
  return 1;
}

static int get_probe(struct buf *out, uint64_t index) {
  (void)index;
  put_command(out, "GET", 1);
  resp_bulk_str(out, "probe");
  return 1;
}

/* Starts the server and sets the size of the data. --keys overrides `keys`. */
static void begin(struct trial *t, uint64_t keys, size_t value_bytes, size_t random_percent, const char *clients) {
  work = (struct workload){.keys = keys_option ? (uint64_t)keys_option : keys,
                           .random = 0x9e3779b97f4a7c15u,
                           .value_bytes = value_bytes,
                           .random_bytes = value_bytes * random_percent / 100};
  snprintf(t->conditions, sizeof t->conditions, "%llu x %zu B, %zu%% random, %s, %s", (unsigned long long)work.keys,
           value_bytes, random_percent, t->server.synced ? "synced" : "no sync", clients);
  server_start(&t->server);
}

/* One connection with up to three batches in flight. */
static struct stream bulk_stream(int (*next)(struct buf *, uint64_t), uint64_t count) {
  const int batch = work.value_bytes <= 1000 ? 500 : 1 + (int)(500000 / work.value_bytes);
  return (struct stream){.next = next, .batch = batch, .overlap = 2 * batch, .limit = count};
}

static void fill(struct trial *t, int (*next)(struct buf *, uint64_t), uint64_t count) {
  struct stream load = bulk_stream(next, count);
  traffic_run(&t->server, &(struct traffic){.load = &load});
}

/* ---- slow disk, load and small data ---------------------------------------------------------- */

static void slow_disk(struct trial *t, bool counters) {
  struct stream load = {.next = counters ? incr_random : get_random, .clients = 16};
  struct stream probe = {.next = counters ? set_probe : get_probe, .pause_s = 0.002};
  t->server.cache_mb = 8;
  t->server.slow_disk = true;
  begin(t, 400000, 200, 100, "16 clients, 2 ms per disk read");
  fill(t, counters ? set_key_and_counter : set_key, work.keys);
  server_restart(&t->server);
  server_await_idle(&t->server);
  fill(t, set_probe, 1);
  server_slow_down(&t->server);
  trial_measure(t, counters ? "INCR of uncached keys" : "GET of uncached keys",
                (struct traffic){.load = &load, .probe = &probe, .seconds = bench.seconds});
  record_probe(t, counters ? "SET meanwhile, median" : "GET of a cached key meanwhile, median", &probe, 0.5);
}

static void slow_get(struct trial *t) {
  slow_disk(t, false);
}

static void slow_incr(struct trial *t) {
  slow_disk(t, true);
}

static void measure_gets(struct trial *t) {
  measure_for_seconds(t, "GET, 1 in flight", &(struct stream){.next = get_random, .clients = CLIENTS});
  measure_for_seconds(t, "GET, 16 in flight", &(struct stream){.next = get_random, .clients = CLIENTS, .batch = 16});
}

static bool paced_by_kvrocks(void) {
  return strcmp(rate_option, "kvrocks") == 0;
}

static void bulk_load(struct trial *t) {
  static double kvrocks_rate;
  const size_t bytes = (size_t)bench.value_bytes;
  begin(t, 1000000, bytes, 50, "1 writer, then 50 readers");
  struct stream load = bulk_stream(set_random, work.keys), probe = {.next = set_probe, .pause_s = 0.005};
  if (t->server.kind == DABBAWAL) load.rate = paced_by_kvrocks() ? kvrocks_rate : strtod(rate_option, NULL);
  struct measured *m = trial_measure(t, "SET", (struct traffic){.load = &load, .probe = &probe});
  if (t->server.kind == KVROCKS) kvrocks_rate = m->value;
  if (load.rate > 0) measured_extra(m, "paced_at", load.rate);
  record_probe(t, "small SET meanwhile, p99", &probe, 0.99);
  server_await_idle(&t->server);
  measured_extra(m, "peak_rss_mb", memory_mb(t, "VmHWM:"));
  measured_extra(m, "disk_mb", server_disk_mb(&t->server));
  measured_extra(m, "write_amplification",
                 server_proc_value(&t->server, "io", "write_bytes:") / (double)(work.keys * (bytes + 16)));
  measure_gets(t);
}

static int get_scattered(struct buf *out, uint64_t index) {
  put_command(out, "GET", 1);
  put_key(out, scatter(index), false);
  return 1;
}

static struct server begin_with_follower(struct trial *t) {
  struct server follower = {.kind = t->server.kind, .primary = &t->server, .synced = t->server.synced};
  begin(t, 200000, 100, 50, "50 clients, one follower");
  server_start(&follower);
  server_await_follower(&follower);
  return follower;
}

static void synced_writes(struct trial *t) {
  t->server.synced = true;
  struct server follower = begin_with_follower(t);
  measure_for_seconds(t, "SET, 16 in flight", &(struct stream){.next = set_random, .clients = CLIENTS, .batch = 16});
  server_await_follower(&follower);
  measure_for_seconds(t, "INCR, 16 in flight", &(struct stream){.next = incr_random, .clients = CLIENTS, .batch = 16});
  server_remove(&follower);
}

static void small_data(struct trial *t) {
  struct server follower = begin_with_follower(t);
  fill(t, set_key, work.keys);
  fill(t, set_random, 2 * work.keys); /* many keys then have left the write buffer */
  server_await_follower(&follower);
  server_await_idle(&t->server);
  struct stream first_reads = {.next = get_scattered, .clients = CLIENTS, .batch = 16, .limit = work.keys};
  trial_measure(t, "first GET of each key, 16 in flight", (struct traffic){.load = &first_reads});
  measure_gets(t);
  measure_for_seconds(t, "INCR, 1 in flight", &(struct stream){.next = incr_random, .clients = CLIENTS});
  server_await_follower(&follower);
  measure_for_seconds(t, "SET, 1 in flight", &(struct stream){.next = set_random, .clients = CLIENTS});
  server_remove(&follower);
}

/* ---- cost ------------------------------------------------------------------------------------ */

static int append_line(struct buf *out, uint64_t index) {
  (void)index;
  put_command(out, "APPEND", 2);
  put_key(out, work.keys, false); /* each size has its own key */
  put_value(out);
  return 1;
}

static int delete_all(struct buf *out, uint64_t index) {
  (void)index;
  put_command(out, "DEL", work.keys);
  for (uint64_t i = 0; i < work.keys; i++) put_key(out, i, false);
  return 1;
}

/* Returns the server's CPU time for work.keys APPENDs, or for one DEL of that many keys. */
static double cpu_ms(struct trial *t, bool appends) {
  struct stream load = {.next = appends ? append_line : delete_all, .batch = 50, .limit = appends ? work.keys : 1};
  if (!appends) fill(t, set_key, work.keys);
  server_await_idle(&t->server);
  const double before = server_cpu_s(&t->server);
  traffic_run(&t->server, &(struct traffic){.load = &load});
  return (server_cpu_s(&t->server) - before) * 1e3;
}

static void cost(struct trial *t, bool appends) {
  begin(t, appends ? 400 : 10000, 100, 100, appends ? "50 APPENDs in flight" : "one DEL command");
  const double once = cpu_ms(t, appends);
  work.keys *= 10;
  const double tenfold = cpu_ms(t, appends);
  struct measured *m = trial_record(t, "CPU time for 10 times as many", "times", tenfold / once);
  measured_extra(m, "cpu_ms_1x", once);
  measured_extra(m, "cpu_ms_10x", tenfold);
}

static void cost_append(struct trial *t) {
  cost(t, true);
}

static void cost_del(struct trial *t) {
  cost(t, false);
}

/* ---- YCSB ------------------------------------------------------------------------------------ */

/* Writes the hashed prefix of the record's group, followed by the record's position in the group. */
static const char *ycsb_key(char key[32], uint64_t number) {
  snprintf(key, 32, "user%016llx%02u", (unsigned long long)zipf_hash(number / SCAN_GROUP),
           (unsigned)(number % SCAN_GROUP));
  return key;
}

static uint64_t ycsb_choose(void) {
  return zipf_record((double)(rnd_next(&work.random) >> 11) * 0x1p-53, work.keys);
}

static int ycsb_write(struct buf *out, uint64_t number, bool insert) {
  char key[32];
  put_command(out, "SET", 2);
  resp_bulk_str(out, ycsb_key(key, number));
  put_value(out);
  if (!insert || !work.needs_index) return 1;
  put_command(out, "ZADD", 3);
  resp_bulk_str(out, "index");
  resp_bulk_str(out, "0");
  resp_bulk_str(out, key);
  return 2;
}

static int ycsb_load(struct buf *out, uint64_t index) {
  return ycsb_write(out, scatter(index), true);
}

static int ycsb_read_or_update(struct buf *out, uint64_t index) {
  char key[32];
  (void)index;
  if (random_below(100) >= work.read_percent) return ycsb_write(out, ycsb_choose(), false);
  put_command(out, "GET", 1);
  resp_bulk_str(out, ycsb_key(key, ycsb_choose()));
  return 1;
}

static int ycsb_scan_or_insert(struct buf *out, uint64_t index) {
  char key[32], range[32], count[8];
  (void)index;
  if (random_below(100) >= 95) return ycsb_write(out, (work.keys + work.inserted++) * SCAN_GROUP, true);
  snprintf(range, sizeof range, work.needs_index ? "[%.*s" : "%.*s*", YCSB_PREFIX_BYTES, ycsb_key(key, ycsb_choose()));
  snprintf(count, sizeof count, "%u", 1 + (unsigned)random_below(SCAN_GROUP));
  const char *const by_index[] = {"ZRANGEBYLEX", "index", range, "+", "LIMIT", "0", count};
  const char *const by_prefix[] = {"SCAN", "0", "MATCH", range, "COUNT", count};
  const size_t words = work.needs_index ? 7 : 6;
  resp_array(out, words);
  for (size_t i = 0; i < words; i++) resp_bulk_str(out, work.needs_index ? by_index[i] : by_prefix[i]);
  return 1;
}

static uint64_t scans, scanned_keys;

/* Reads the values of the keys that a scan returned. */
static bool ycsb_fetch(struct buf *out, const struct resp_reader *reply) {
  if (reply->kind != '*') return false;
  const size_t first = work.needs_index ? 0 : 1, end = resp_reader_elements(reply); /* SCAN starts with a cursor */
  if (end <= first) bench_die("a scan returned no keys");
  put_command(out, "MGET", end - first);
  for (size_t i = first, n; i < end; i++) {
    const uint8_t *key = resp_reader_element(reply, i, &n);
    resp_bulk(out, key, n);
  }
  scans++;
  scanned_keys += end - first;
  return true;
}

static void ycsb(struct trial *t) {
  static const struct {
    const char *name;
    unsigned read_percent;
  } mixes[] = {{"A, 50% updates", 50}, {"B, 5% updates", 95}, {"C, reads only", 100}};
  const uint64_t memory = (uint64_t)(server_options.memory_mb ? server_options.memory_mb : 128) << 20;
  begin(t, 10 * memory / 1000, 1000, 100, "50 clients, Zipfian keys");
  work.needs_index = t->server.kind == VALKEY;
  fill(t, ycsb_load, work.keys);
  for (size_t i = 0; i < sizeof mixes / sizeof *mixes; i++) {
    struct stream load = {.next = ycsb_read_or_update, .clients = CLIENTS}, warm_up = load;
    work.read_percent = mixes[i].read_percent;
    server_await_idle(&t->server);
    traffic_run(&t->server, &(struct traffic){.load = &warm_up, .seconds = bench.seconds / 4});
    struct measured *m = measure_for_seconds(t, mixes[i].name, &load);
    if (load.nils) bench_die("%s did not return a record that was loaded", server_names[t->server.kind]);
    measured_extra(m, "peak_rss_mb", memory_mb(t, "VmHWM:"));
  }
  scans = scanned_keys = 0;
  struct stream load = {.next = ycsb_scan_or_insert, .follow_up = ycsb_fetch, .clients = CLIENTS};
  struct measured *m = measure_for_seconds(t, "E, 95% scans", &load);
  measured_extra(m, "peak_rss_mb", memory_mb(t, "VmHWM:"));
  measured_extra(m, "keys_per_scan", (double)scanned_keys / (double)(scans ? scans : 1));
}

/* ---- mixed ----------------------------------------------------------------------------------- */

struct timeline {
  struct trial *trial;
  struct stream load;
  double rss_mb[INTERVALS], disk_mb[INTERVALS], p99_ms[INTERVALS];
};

static int mixed_operation(struct buf *out, uint64_t index) {
  const uint64_t percent = random_below(100);
  if (percent < 50) return get_random(out, index);
  if (percent < 75) return set_random(out, index);
  if (percent < 85) return incr_random(out, index);
  if (percent < 90) return random_key_command(out, "DEL", false);
  put_command(out, "SETEX", 3);
  put_key(out, random_below(work.keys), false);
  resp_bulk_str(out, "60");
  put_value(out);
  return 1;
}

static void sample_interval(void *arg, int i) {
  struct timeline *line = arg;
  FILE *to = bench.json ? stderr : stdout;
  line->rss_mb[i] = memory_mb(line->trial, "VmRSS:");
  line->disk_mb[i] = server_disk_mb(&line->trial->server);
  /* If no reply arrived, the operations have waited for at least the whole interval. */
  line->p99_ms[i] =
      line->load.latency.total ? histogram_us(&line->load.latency, 0.99) / 1e3 : minutes * 60e3 / INTERVALS;
  fprintf(to, "mixed, %s, minute %.2f: RSS %.0f MiB, disk %.0f MiB, p99 %.2f ms, longest %.1f ms%s\n",
          server_names[line->trial->server.kind], minutes * (i + 1) / INTERVALS, line->rss_mb[i], line->disk_mb[i],
          line->p99_ms[i], (double)line->load.latency.max / 1e6, i < WARM_UP_INTERVALS ? " (warm-up)" : "");
  fflush(to);
  memset(&line->load.latency, 0, sizeof line->load.latency);
}

static void record_trend(struct trial *t, const char *name, const char *unit, const double samples[INTERVALS]) {
  const int third = (INTERVALS - WARM_UP_INTERVALS) / 3;
  double first = 0, last = 0;
  for (int i = 0; i < third; i++) {
    first += samples[WARM_UP_INTERVALS + i] / third;
    last += samples[INTERVALS - 1 - i] / third;
  }
  struct measured *m = trial_record(t, name, unit, last);
  measured_extra(m, "first_third", first);
  if (first > 0) measured_extra(m, "last_to_first", last / first);
}

static void mixed(struct trial *t) {
  const double asked = strtod(rate_option, NULL), rate = asked > 0 ? asked : 10000;
  struct timeline line = {.trial = t, .load = {.next = mixed_operation, .clients = CLIENTS, .rate = rate}};
  char clients[64];
  snprintf(clients, sizeof clients, "50 clients, %g ops/s for %g min", rate, minutes);
  begin(t, 1000000, (size_t)bench.value_bytes, 50, clients);
  fill(t, set_key_and_counter, work.keys);
  const struct traffic traffic = {.load = &line.load,
                                  .seconds = minutes * 60,
                                  .intervals = INTERVALS,
                                  .on_interval = sample_interval,
                                  .arg = &line};
  struct measured *m = trial_measure(t, "rate", traffic);
  memset(&m->latency, 0, sizeof m->latency); /* it only covers the replies after the last interval */
  record_trend(t, "RSS in the last third", "MiB", line.rss_mb);
  record_trend(t, "disk use in the last third", "MiB", line.disk_mb);
  record_trend(t, "p99 in the last third", "ms", line.p99_ms);
}

/* ---- options --------------------------------------------------------------------------------- */

static void check_options(bool kvrocks) {
  char *end;
  const double rate = strtod(rate_option, &end);
  if (paced_by_kvrocks() ? !kvrocks : *end || !(rate == 0 || rate >= 10))
    bench_die("--rate must be 0, at least 10, or 'kvrocks' if Kvrocks takes part");
  if (keys_option < 0 || !(minutes >= 0)) bench_die("--keys and --minutes must not be negative");
  if (server_options.memory_mb && server_options.memory_mb < 4) bench_die("--memory-mb must be 0 or at least 4");
  if (server_options.cgroup_mb < 1) bench_die("--cgroup-mb must be at least 1");
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {
      {"keys", BENCH_INT, &keys_option, "number of keys; 0 selects the default of each case"},
      {"memory-mb", BENCH_INT, &server_options.memory_mb, "caches plus write buffers; 0 selects the defaults"},
      {"rate", BENCH_TEXT, &rate_option, "ops/s of the mixed case and of dabbawal's load, or 'kvrocks' for the load"},
      {"minutes", BENCH_DOUBLE, &minutes, "duration of the mixed case; 0 selects 30 with --case, else skips it"},
      {"peers", BENCH_TEXT, &trial_options.peers, "servers to compare with"},
      {"peer-dir", BENCH_TEXT, &server_options.peer_dir, "directory of the peers, instead of PATH"},
      {"bin", BENCH_TEXT, &server_options.bin_dir, "directory of dabbawal's daemons, instead of this program's"},
      {"cgroup", BENCH_TEXT, &server_options.cgroup_dir, "cgroup directory in which to create one for each server"},
      {"cgroup-mb", BENCH_INT, &server_options.cgroup_mb, "memory limit of that cgroup, including the page cache"},
      {NULL, BENCH_INT, NULL, NULL}};
  bench.rounds = 1;
  bench.value_bytes = 200;
  bench_init(argc, argv, "bench_servers",
             "how does the server compare with Kvrocks and Valkey?\n"
             "Cases: slow-get, slow-incr, load, small, synced, cost-append, cost-del, ycsb, mixed",
             flags, NULL);
  const bool kvrocks = trials_use_peer(KVROCKS), valkey = trials_use_peer(VALKEY);
  check_options(kvrocks);
  trial_options.peers_first = paced_by_kvrocks();
  if (minutes == 0 && bench.only) minutes = 30;
  trials_run("slow-get", slow_get, kvrocks, false); /* Valkey does not read from disk */
  trials_run("slow-incr", slow_incr, kvrocks, false);
  trials_run("load", bulk_load, kvrocks, valkey);
  trials_run("small", small_data, kvrocks, valkey);
  trials_run("synced", synced_writes, false, valkey);
  trials_run("cost-append", cost_append, kvrocks, valkey);
  trials_run("cost-del", cost_del, kvrocks, valkey);
  trials_run("ycsb", ycsb, kvrocks, valkey);
  if (minutes > 0) trials_run("mixed", mixed, kvrocks, valkey);
  return bench_end();
}
