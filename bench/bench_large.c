/* Measures the latency of small writes while another thread writes large values.
 *
 * One thread repeatedly puts values of --mib with DISK durability; the other threads put small records and wait for
 * each. The log is ordered, so a write that follows a large commit waits until that commit is on disk. The baseline
 * is the unavoidable disk time: it writes and syncs the same number of bytes, overwriting one file as the log does
 * with a segment.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "bench/support/bench.h"
#include "bench/support/load.h"

static int mib = 50, writers = 4;

struct large {
  dw_engine *e;
  enum record_kind kind;
  size_t bytes;
  char *value;
  pthread_t thread;
  atomic_bool stop;
  uint64_t done;
};

/* Random bytes, or every other half kilobyte of them. */
static char *make_value(size_t bytes, bool shrinks) {
  char *value = malloc(bytes);
  uint64_t state = 7;
  if (!value) bench_die("no memory");
  for (size_t i = 0; i + 8 <= bytes; i += 8) {
    const uint64_t r = shrinks && i / 512 % 2 ? 0 : rnd_next(&state);
    memcpy(value + i, &r, 8);
  }
  return value;
}

static void *write_large(void *arg) {
  struct large *l = arg;
  static const dw_write_options disk = {.durability = DW_DURABILITY_DISK};
  while (!atomic_load(&l->stop)) {
    if (dw_put(l->e, &disk, "large", 5, l->value, l->bytes, NULL)) bench_die("large: %s", dw_last_error());
    l->done++;
  }
  return NULL;
}

#define PERIOD_NS 2000000u /* between two small writes of one thread */

struct small {
  dw_engine *e;
  pthread_t thread;
  uint64_t seed, until;
  struct histogram latency;
};

/* Each write counts from when it was due, whether or not the one before it was answered by then. */
static void *write_small(void *arg) {
  struct small *s = arg;
  static const dw_write_options disk = {.durability = DW_DURABILITY_DISK};
  struct record_source from;
  source_init(&from, RECORD_HALF, s->seed);
  for (uint64_t due = bench_ns(), now; due < s->until || !s->latency.total;) {
    const struct record *r = source_next(&from);
    bench_sleep_until(due);
    if (dw_put(s->e, &disk, r->key, r->klen, r->val, r->vlen, NULL)) bench_die("small: %s", dw_last_error());
    for (now = bench_ns(); due <= now; due += PERIOD_NS) histogram_add(&s->latency, now - due);
  }
  source_free(&from);
  return NULL;
}

static void ours(const void *arg, struct measured *m) {
  char dir[BENCH_PATH_BYTES];
  dw_options o;
  engine_options_init(&o);
  bench_fresh(dir, "dabbawal");
  struct large l = {.bytes = (size_t)mib << 20, .e = engine_open_or_die(dir, &o)};
  struct small *small = calloc((size_t)writers, sizeof *small);
  l.value = make_value(l.bytes, *(const bool *)arg);
  if (dw_put(l.e, NULL, "first", 5, "", 0, NULL)) bench_die("%s", dw_last_error()); /* it begins the epoch */
  if (!small || pthread_create(&l.thread, NULL, write_large, &l)) bench_die("no thread");
  const uint64_t until = bench_ns() + (uint64_t)(bench.seconds * 1e9);
  for (int i = 0; i < writers; i++) {
    small[i] = (struct small){.e = l.e, .seed = (uint64_t)i + 1, .until = until};
    if (pthread_create(&small[i].thread, NULL, write_small, &small[i])) bench_die("no thread");
  }
  for (int i = 0; i < writers; i++) {
    pthread_join(small[i].thread, NULL);
    histogram_merge(&m->latency, &small[i].latency);
  }
  atomic_store(&l.stop, true);
  pthread_join(l.thread, NULL);
  free(small);
  free(l.value);
  engine_close_or_die(l.e);
  bench_remove(dir);
  m->value = histogram_us(&m->latency, 0.99) / 1000;
  measured_extra(m, "large_per_s", (double)l.done / bench.seconds);
}

static void disk(const void *arg, struct measured *m) {
  char path[BENCH_PATH_BYTES];
  const size_t bytes = (size_t)mib << 20;
  char *value = make_value(bytes, *(const bool *)arg);
  bench_fresh(path, "disk");
  int fd = open(path, O_CREAT | O_RDWR, 0600);
  double took[64];
  int n = -1; /* the first one makes the file */
  for (uint64_t begin = bench_ns(), until = begin + (uint64_t)(bench.seconds * 1e9); n < 1 || (n < 64 && begin < until);
       n++) {
    begin = bench_ns();
    if (fd < 0 || pwrite(fd, value, bytes, 0) != (ssize_t)bytes || fdatasync(fd)) bench_die("can't write %s", path);
    if (n >= 0) took[n] = (double)(bench_ns() - begin) / 1e6;
  }
  close(fd);
  unlink(path);
  free(value);
  m->value = median(took, n);
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {{"mib", BENCH_INT, &mib, "size of the large values"},
                                     {"writers", BENCH_INT, &writers, "of small records"},
                                     {NULL, BENCH_INT, NULL, NULL}};
  static const bool random = false, shrinks = true;
  bench_init(argc, argv, "bench_large", "how long do small writes wait beside large ones?", flags, NULL);
  bench_compare(&(struct bench_case){.name = "p99 beside random values",
                                     .unit = "ms",
                                     .ours = {"small DISK writes", ours, &random},
                                     .theirs = {"the disk, for one value", disk, &random}});
  bench_compare(&(struct bench_case){.name = "p99 beside values that shrink by half",
                                     .unit = "ms",
                                     .ours = {"small DISK writes", ours, &shrinks},
                                     .theirs = {"the disk, for one value", disk, &shrinks}});
  return bench_end();
}
