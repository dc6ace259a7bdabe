/* Measures write latency while --records keys expire in the same millisecond.
 *
 * One thread puts a small record every millisecond with DISK durability, first before the keys expire and then until
 * all of them are deleted.
 */
#include "bench/support/bench.h"
#include "bench/support/load.h"

#define PERIOD_NS 1000000u
#define LOADED_A_MS 200u /* at least, on a quiet machine */

static int records = 1000000;

static void load_ending(dw_engine *e, struct record_source *from, uint64_t deadline_ms) {
  dw_batch *b = dw_batch_create();
  for (int i = 1; i <= records; i++) {
    const struct record *r = source_next(from);
    if (dw_batch_put_until(b, r->key, r->klen, r->val, r->vlen, deadline_ms)) bench_die("%s", dw_last_error());
    if (i % 1000 && i < records) continue;
    if (dw_write(e, NULL, b, NULL)) bench_die("%s", dw_last_error());
    dw_batch_clear(b);
  }
  dw_batch_destroy(b);
}

/* A write counts from when it was due. */
static void write_when_due(dw_engine *e, uint64_t *due, struct measured *m) {
  bench_sleep_until(*due);
  if (dw_put(e, NULL, "lasting", 7, due, sizeof *due, NULL)) bench_die("%s", dw_last_error());
  for (const uint64_t now = bench_ns(); *due <= now; *due += PERIOD_NS) histogram_add(&m->latency, now - *due);
}

static void both(const void *arg, struct measured *meanwhile, struct measured *before) {
  static dw_status s;
  char dir[BENCH_PATH_BYTES];
  struct record_source from;
  dw_options o;
  (void)arg;
  engine_options_init(&o);
  bench_fresh(dir, "dabbawal");
  source_init(&from, RECORD_HALF, 1);
  dw_engine *e = engine_open_or_die(dir, &o);
  const uint64_t deadline_ms = dw_now_ms(e) + (uint64_t)records / LOADED_A_MS + (uint64_t)(bench.seconds * 1e3);
  load_ending(e, &from, deadline_ms);
  uint64_t due = bench_ns();
  do write_when_due(e, &due, before);
  while (dw_now_ms(e) <= deadline_ms);
  do write_when_due(e, &due, meanwhile);
  while (dw_status_get(e, &s) == DW_OK && s.expired_keys < (uint64_t)records);
  measured_extra(meanwhile, "deleted_after_s", (double)(dw_now_ms(e) - deadline_ms) / 1e3);
  meanwhile->value = histogram_us(&meanwhile->latency, 0.99);
  before->value = histogram_us(&before->latency, 0.99);
  source_free(&from);
  engine_close_or_die(e);
  bench_remove(dir);
}

int main(int argc, char **argv) {
  const struct bench_flag flags[] = {{"records", BENCH_INT, &records, "that end at once"},
                                     {NULL, BENCH_INT, NULL, NULL}};
  bench_init(argc, argv, "bench_expiry", "who waits while many keys end at once?", flags, NULL);
  bench_compare(&(struct bench_case){.line = "x",
                                     .name = "p99 of small DISK writes",
                                     .unit = "us",
                                     .ours = {"while they are deleted", NULL, NULL},
                                     .theirs = {"before", NULL, NULL},
                                     .both = both});
  return bench_end();
}
