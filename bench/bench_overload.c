/* Do critical writes stay fast, and does goodput hold, at five times the load that a slow disk sustains?
 *
 * The log's syncs sleep as the disk model says. The store is in memory, so that the real disk limits nothing.
 * The peak is the most that the model allows: the largest groups, one
 * after the other, with no time for anything else. One client offers five times that, half bulk and half normal.
 * Another makes small critical writes at random times, whether or not earlier ones have been answered. "Unloaded" is
 * the same critical client alone on the same disk. Its writes sometimes wait for each other's sync, so the result also
 * shows the loaded p99 in units of one sync. The onset of the overload is reported separately. */
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/uio.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "engine/admission/admission_run.h"
#include "engine/commit/log_step.h"
#include "engine/core/engine.h"
#include "engine/store/store.h"
#include "wal/base/env.h"
#include "wal/base/minmax.h"

#define MS 1000000ull
#define MAX_VALUE_BYTES 32768u
#define WRITE_OVERHEAD_BYTES 16u /* the key and the framing; the log needs at least this much */
#define CRITICAL_PER_S 50
#define ONSET_SYNCS 20u

/* A fixed time limits a disk only through the size of a group. It is long, so that copying 4 MiB takes little of it. */
static const struct disk {
  const char *name;
  uint64_t sync_ns, ns_per_byte;
  size_t value_bytes;
  uint32_t target_ms;
  bool overlaps; /* a sync takes the longer of its two times, as with a throughput cap, instead of their sum */
} disks[] = {{"200 ms for each sync", 200 * MS, 0, MAX_VALUE_BYTES, 800, false},
             {"20 ms for each sync, capped at 4 MB/s", 20 * MS, 250, 1000, 80, true},
             {"20 ms plus 4 MB/s, low target", 20 * MS, 250, 1000, 120, false},
             {"20 ms plus 4 MB/s, high target", 20 * MS, 250, 1000, 720, false}},
  *disk;

static const dw_write_options on_disk = {.durability = DW_DURABILITY_DISK, .timeout_ms = 60000};
static atomic_uint_fast64_t committed;
static uint64_t onset_ends_ns;
static struct histogram *critical_onset, *critical_steady; /* only callbacks add to them, one at a time */

static uint64_t sync_time_ns(uint64_t bytes) {
  const uint64_t transfer_ns = bytes * disk->ns_per_byte;
  return !disk->overlaps ? disk->sync_ns + transfer_ns : transfer_ns > disk->sync_ns ? transfer_ns : disk->sync_ns;
}

static double peak_per_s(void) {
  const uint64_t bytes = disk->value_bytes + WRITE_OVERHEAD_BYTES;
  const uint64_t writes = least(GROUP_MAX_BYTES / bytes, GROUP_MAX_COUNT);
  return (double)writes * 1e9 / (double)sync_time_ns(writes * bytes);
}

/* A thread pays for what it has written itself. So the preparation of the next segment does not delay the log. */
static _Thread_local uint64_t bytes_of_thread;

static int slow_pwritev(struct env_file *f, uint64_t offset, const struct iovec *parts, int count) {
  for (int i = 0; i < count; i++) bytes_of_thread += parts[i].iov_len;
  return env_posix()->ops->pwritev(f, offset, parts, count);
}

static int slow_fdatasync(struct env_file *f) {
  (void)f;
  bench_sleep_until(bench_ns() + sync_time_ns(bytes_of_thread));
  bytes_of_thread = 0;
  return DW_OK;
}

/* A real sync of a directory would wait for the real disk. */
static int skip_sync_dir(struct env *env, const char *path) {
  (void)env, (void)path;
  return DW_OK;
}

static void count_commit(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  if (rc == DW_OK) committed++;
}

struct flood {
  dw_engine *engine;
  struct write_stream stream;
  atomic_bool stop;
};

static void *flood_run(void *arg) {
  struct flood *f = arg;
  static const char value[MAX_VALUE_BYTES];
  dw_batch *batch = dw_batch_create();
  const double start = bench_s();
  for (uint64_t sent = 0; !f->stop; bench_sleep(0.001)) {
    for (const uint64_t due = (uint64_t)((bench_s() - start) * 5 * peak_per_s()); sent < due; sent++) {
      write_source_of_thread =
          (struct write_source){.stream = &f->stream, .priority = sent % 2 ? PRIORITY_BULK : PRIORITY_NORMAL};
      dw_batch_clear(batch);
      const uint64_t key = sent % 1024;
      if (dw_batch_put(batch, &key, sizeof key, value, disk->value_bytes)) bench_die("%s", dw_last_error());
      const int rc = dw_write_try(f->engine, &on_disk, batch, count_commit, NULL);
      if (rc && rc != DW_OVERLOADED && rc != DW_WOULD_BLOCK) bench_die("%s", dw_last_error());
    }
  }
  dw_batch_destroy(batch);
  return NULL;
}

static void note_latency(void *arg, int rc, dw_lsn lsn) {
  uint64_t *due_ns = arg;
  (void)lsn;
  if (rc) bench_die("a critical write failed: %s", dw_last_error());
  histogram_add(*due_ns < onset_ends_ns ? critical_onset : critical_steady, bench_ns() - *due_ns);
  free(due_ns);
}

/* The first write is due at from_ns, and latency counts from when a write was due. Returns when the last is submitted.
 */
static void write_critical(dw_engine *e, uint64_t from_ns, uint64_t until_ns) {
  static struct write_stream stream;
  static unsigned short seed[3] = {1, 2, 3};
  dw_batch *batch = dw_batch_create();
  if (dw_batch_put(batch, "critical", 8, "1", 1)) bench_die("%s", dw_last_error());
  write_source_of_thread = (struct write_source){.stream = &stream, .priority = PRIORITY_CRITICAL};
  for (uint64_t at_ns = from_ns; at_ns < until_ns; at_ns += (uint64_t)(-log1p(-erand48(seed)) * 1e9 / CRITICAL_PER_S)) {
    uint64_t *due_ns = malloc(sizeof *due_ns);
    if (!due_ns) bench_die("out of memory");
    *due_ns = at_ns;
    bench_sleep_until(at_ns);
    int rc; /* a long stall of the machine fills even the critical window; the retries count as latency */
    while ((rc = dw_write_async(e, &on_disk, batch, note_latency, due_ns)) == DW_OVERLOADED) bench_sleep(0.001);
    if (rc) bench_die("%s", dw_last_error());
  }
  write_source_of_thread = (struct write_source){0};
  dw_batch_destroy(batch);
}

static void measure(bool loaded, struct measured *result) {
  struct env_ops ops = *env_posix()->ops;
  ops.pwritev = slow_pwritev;
  ops.fdatasync = slow_fdatasync;
  ops.sync_dir = skip_sync_dir;
  struct env env = {&ops};
  char dir[BENCH_PATH_BYTES];
  dw_options options;
  struct flood flood = {0};
  struct histogram onset = {0};
  pthread_t thread;
  bench_fresh(dir, "overload");
  engine_options_init(&options);
  options.zstd_level = 0;
  if (engine_open(dir, &options, &(struct engine_config){.env = &env, .threads = true, .store = store_mem()},
                  &flood.engine))
    bench_die("%s", dw_last_error());
  engine_set_overload_target(flood.engine, disk->target_ms);
  critical_onset = &onset;
  critical_steady = &result->latency;
  onset_ends_ns = bench_ns() + ONSET_SYNCS * disk->sync_ns + 1000 * MS;
  if (loaded && pthread_create(&thread, NULL, flood_run, &flood)) bench_die("cannot start a thread");
  write_critical(flood.engine, bench_ns(), onset_ends_ns);
  const uint64_t before = committed;
  const double start = bench_s();
  write_critical(flood.engine, onset_ends_ns, onset_ends_ns + (uint64_t)(bench.seconds * 1e9));
  const double goodput = (double)(committed - before) / (bench_s() - start);
  flood.stop = true;
  if (loaded) pthread_join(thread, NULL);
  if (dw_drain(flood.engine, on_disk.timeout_ms)) bench_die("%s", dw_last_error());
  engine_close(flood.engine);
  bench_remove(dir);
  result->value = histogram_us(&result->latency, 0.99);
  measured_extra(result, "p99_in_syncs", result->value * 1000 / (double)disk->sync_ns);
  if (!loaded) return;
  measured_extra(result, "goodput_percent_of_peak", 100 * goodput / peak_per_s());
  measured_extra(result, "onset_p99_us", histogram_us(&onset, 0.99));
}

static void both(const void *arg, struct measured *loaded, struct measured *unloaded) {
  disk = arg;
  measure(false, unloaded);
  measure(true, loaded);
}

int main(int argc, char **argv) {
  bench_init(argc, argv, "bench_overload", "does critical p99 hold at five times the sustainable load?", NULL, NULL);
  for (size_t i = 0; i < sizeof disks / sizeof *disks; i++)
    bench_compare(&(struct bench_case){.line = "",
                                       .name = disks[i].name,
                                       .unit = "us",
                                       .ours = {.name = "five times the load", .arg = &disks[i]},
                                       .theirs = {.name = "unloaded"},
                                       .both = both,
                                       .reach = 2,
                                       .at_most = true});
  return bench_end();
}
