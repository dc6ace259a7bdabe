/* Tests the rules of write pacing, and that the store sets the rate while it is behind. */
#include <dlfcn.h>
#include <string.h>

#include "engine/store/write_pacing.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/store_fixture.h"

#define MS 1000000ull
#define BUFFER_BYTES (1u << 20)

static struct store_fixture f;
static struct pacing pacing;
static atomic_bool hold_files;

/* Replaces RocksDB's function, so that a flush of the write buffer lasts as long as the test wants. */
void rocksdb_sstfilewriter_finish(void *writer, char **err);
void rocksdb_sstfilewriter_finish(void *writer, char **err) {
  void (*real)(void *, char **);
  *(void **)&real = dlsym(RTLD_NEXT, "rocksdb_sstfilewriter_finish");
  AWAIT("the test to release the flush", !atomic_load(&hold_files));
  real(writer, err);
}

static struct pacing_load load_of(int kind, uint64_t percent) {
  if (kind == 0) return (struct pacing_load){.buffer_used = percent * 1000, .buffer_size = 100000};
  if (kind == 1) return (struct pacing_load){.level0_files = percent * 48 / 100};
  return (struct pacing_load){.compaction_backlog_bytes = percent * (64ull << 30) / 100};
}

START_TEST(the_rate_falls_gradually_and_never_reaches_zero) {
  uint64_t last = UINT64_MAX;
  unsigned steps = 0;
  for (uint64_t percent = 0; percent <= 200; percent++) {
    const struct pacing_load load = load_of(_i, percent);
    const uint64_t rate = pacing_rate(&load) ? pacing_rate(&load) : UINT64_MAX;
    if (percent <= 25) ck_assert_uint_eq(rate, UINT64_MAX);
    if (percent >= 95) ck_assert_uint_eq(rate, PACING_MIN_RATE);
    ck_assert_uint_le(rate, last);
    steps += rate < last;
    last = rate;
  }
  ck_assert_uint_ge(steps, 20);
}
END_TEST

/* Simulates ten seconds. The bulk writers write whenever they may, and the light one writes 100 bytes every 5 ms. */
START_TEST(bulk_writers_share_the_rate_and_a_light_writer_never_waits) {
  enum { RATE = 8 << 20, BYTES = 16000, SECONDS = 10 };
  const unsigned writers = (unsigned[]){1, 3, 50}[_i];
  struct paced_writer bulk[50] = {0}, light = {0};
  uint64_t written[50] = {0}, total = 0;
  struct pacing p = {.rate = RATE};
  for (uint64_t ms = 1000; ms < 1000 + SECONDS * 1000; ms++) {
    for (unsigned i = 0; i < writers; i++)
      for (; bulk[i].next_ns <= ms * MS; written[i] += BYTES, total += BYTES)
        pacing_charge(&p, &bulk[i], BYTES, ms * MS);
    if (ms % 5 == 0) pacing_charge(&p, &light, 100, ms * MS);
    ck_assert_uint_eq(light.next_ns, 0);
  }
  ck_assert_double_eq_tol((double)total / SECONDS / RATE, 1, 0.05);
  for (unsigned i = 0; i < writers; i++) ck_assert_double_eq_tol((double)written[i] * writers / (double)total, 1, 0.1);
}
END_TEST

START_TEST(no_write_causes_more_than_the_longest_wait) {
  struct pacing p = {.rate = PACING_MIN_RATE};
  struct paced_writer w = {0};
  for (int i = 0; i < 3; i++) pacing_charge(&p, &w, 1u << 30, 5000 * MS);
  ck_assert_uint_eq(w.next_ns, 5000 * MS + PACING_MAX_WAIT_NS);
  ck_assert_uint_eq(p.delays, 3);
}
END_TEST

static void write_bytes(dw_lsn lsn, size_t bytes) {
  static char value[BUFFER_BYTES];
  struct test_batch b = {0};
  batch_put(&b, &lsn, sizeof lsn, value, bytes);
  must_write(&f, &b, lsn);
  batch_free(&b);
}

static void open_paced(void) {
  fixture_init(&f, FIXTURE_FRONT);
  f.opt.memtable_bytes = 2ull * BUFFER_BYTES;
  f.opt.pacing = &pacing;
  fixture_open(&f);
}

START_TEST(the_store_lowers_the_rate_while_a_flush_is_slow) {
  const size_t tenth = BUFFER_BYTES / 10 - 100;
  dw_lsn lsn = 0;
  open_paced();
  atomic_store(&hold_files, true);
  while (lsn < 15) write_bytes(++lsn, tenth); /* one buffer is being flushed, and the other is half full */
  ck_assert(!pacing_active(&pacing));
  for (uint64_t last = UINT64_MAX; lsn < 19; last = pacing.rate) {
    write_bytes(++lsn, tenth);
    ck_assert(pacing_active(&pacing) && pacing.rate < last);
  }
  ck_assert_uint_eq(pacing.rate, PACING_MIN_RATE);
  atomic_store(&hold_files, false);
  AWAIT("the end of pacing", !pacing_active(&pacing));
  fixture_free(&f);
}
END_TEST

/* Compactions are paused, as on a full disk. RocksDB's memtable would need several times the memory of the writes. */
START_TEST(many_level_0_files_do_not_send_writes_to_the_memtable) {
  struct store_health health = {0};
  open_paced();
  f.opt.pause_compactions = true;
  f.opt.memtable_bytes = BUFFER_BYTES / 8;
  fixture_reopen(&f);
  for (dw_lsn lsn = 1; lsn <= 40; lsn++) write_bytes(lsn, BUFFER_BYTES / 20);
  AWAIT("every full buffer to become a file", marker_lsn(&f, true) >= 39);
  f.ops->health(f.store, &health);
  ck_assert_uint_ge(health.unmerged_files, 38);
  AWAIT("the end of pacing", !pacing_active(&pacing)); /* waiting for compactions would not help */
  fixture_free(&f);
}
END_TEST

int main(void) {
  Suite *s = suite_create("write pacing");
  TCase *t = tcase_create("pacing");
  tcase_set_timeout(t, 120);
  tcase_add_loop_test(t, the_rate_falls_gradually_and_never_reaches_zero, 0, 3);
  tcase_add_loop_test(t, bulk_writers_share_the_rate_and_a_light_writer_never_waits, 0, 3);
  tcase_add_test(t, no_write_causes_more_than_the_longest_wait);
  tcase_add_test(t, the_store_lowers_the_rate_while_a_flush_is_slow);
  tcase_add_test(t, many_level_0_files_do_not_send_writes_to_the_memtable);
  suite_add_tcase(s, t);
  return check_main(s);
}
