/* Do critical writes stay fast, and does goodput hold, at five times the load that a slow disk sustains?
 *
 * Each sync of the log takes a fixed time, plus some for each byte written since the last one. The peak is the goodput
 * with a deep queue and no admission control. Then one thread offers a multiple of the peak, half bulk and half normal,
 * while another makes one critical write every 10 ms. Latency is compared with the same critical writes alone. */
#include <pthread.h>
#include <stdatomic.h>
#include <sys/uio.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"
#include "engine/admission/admission_run.h"
#include "engine/core/engine.h"
#include "wal/base/env.h"

#define MAX_VALUE_BYTES 32768u

static const struct disk {
  const char *name;
  uint64_t sync_ns, ns_per_byte;
  size_t value_bytes;
  uint32_t target_ms;
} disks[] = {{"slow syncs", 100000000, 0, MAX_VALUE_BYTES, 220},
             {"low bandwidth, low target", 5000000, 250, 1000, 16},
             {"low bandwidth, high target", 5000000, 250, 1000, 70}},
  *disk;

static atomic_uint_fast64_t unsynced_bytes, committed;
static const dw_write_options on_disk = {.durability = DW_DURABILITY_DISK, .timeout_ms = 60000};

static int slow_pwritev(struct env_file *f, uint64_t offset, const struct iovec *parts, int count) {
  for (int i = 0; i < count; i++) unsynced_bytes += parts[i].iov_len;
  return env_posix()->ops->pwritev(f, offset, parts, count);
}

static int slow_fdatasync(struct env_file *f) {
  (void)f;
  bench_sleep_until(bench_ns() + disk->sync_ns + atomic_exchange(&unsynced_bytes, 0) * disk->ns_per_byte);
  return DW_OK;
}

static void count_commit(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)lsn;
  if (rc == DW_OK) committed++;
}

struct flood {
  dw_engine *engine;
  double per_s; /* 0: keep 1,000 writes in flight, without admission control */
  atomic_bool stop;
};

static void *flood_run(void *arg) {
  struct flood *f = arg;
  static const char value[MAX_VALUE_BYTES];
  dw_batch *batch = dw_batch_create();
  const uint64_t before = committed;
  const double start = bench_s();
  for (uint64_t sent = 0; !f->stop; bench_sleep(0.0005)) {
    const uint64_t due = f->per_s > 0 ? (uint64_t)((bench_s() - start) * f->per_s) : committed - before + 1000;
    for (; sent < due; sent++) {
      if (f->per_s > 0) write_priority_of_thread = sent % 2 ? PRIORITY_BULK : PRIORITY_NORMAL;
      dw_batch_clear(batch);
      if (dw_batch_put(batch, &sent, sizeof sent, value, disk->value_bytes)) bench_die("%s", dw_last_error());
      const int rc = dw_write_try(f->engine, &on_disk, batch, count_commit, NULL);
      if (rc && rc != DW_OVERLOADED && rc != DW_WOULD_BLOCK) bench_die("%s", dw_last_error());
    }
  }
  dw_batch_destroy(batch);
  return NULL;
}

/* Returns the goodput. A negative `per_s` means critical writes only. */
static double measure(double per_s, struct histogram *critical) {
  struct env_ops ops = *env_posix()->ops;
  ops.pwritev = slow_pwritev;
  ops.fdatasync = slow_fdatasync;
  struct env env = {&ops};
  char dir[BENCH_PATH_BYTES];
  dw_options options;
  struct flood flood = {.per_s = per_s};
  pthread_t thread;
  bench_fresh(dir, "overload");
  engine_options_init(&options);
  options.zstd_level = 0;
  if (engine_open(dir, &options, &(struct engine_config){.env = &env, .threads = true}, &flood.engine))
    bench_die("%s", dw_last_error());
  engine_set_overload_target(flood.engine, disk->target_ms);
  if (per_s >= 0 && pthread_create(&thread, NULL, flood_run, &flood)) bench_die("cannot start a thread");
  bench_sleep(bench.seconds / 2); /* the window settles */
  const uint64_t before = committed;
  const double start = bench_s();
  write_priority_of_thread = PRIORITY_CRITICAL;
  for (; bench_s() < start + bench.seconds; bench_sleep(0.01)) {
    const uint64_t began = bench_ns();
    if (dw_put(flood.engine, &on_disk, "critical", 8, "1", 1, NULL)) bench_die("%s", dw_last_error());
    histogram_add(critical, bench_ns() - began);
  }
  write_priority_of_thread = PRIORITY_EXEMPT;
  const double goodput = (double)(committed - before) / (bench_s() - start);
  flood.stop = true;
  if (per_s >= 0) pthread_join(thread, NULL);
  engine_close(flood.engine);
  bench_remove(dir);
  return goodput;
}

static void both(const void *arg, struct measured *loaded, struct measured *unloaded) {
  disk = arg;
  struct histogram ignored = {0};
  const double peak = measure(0, &ignored);
  measure(-1, &unloaded->latency);
  measured_extra(loaded, "goodput_percent_of_peak", 100 * measure(5 * peak, &loaded->latency) / peak);
  loaded->value = histogram_us(&loaded->latency, 0.99);
  unloaded->value = histogram_us(&unloaded->latency, 0.99);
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
