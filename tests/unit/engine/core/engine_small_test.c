/* Tests the resource usage of a lightly used engine. */
#include <dirent.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/lifecycle/identity.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static uint64_t blocks; /* nftw has no argument for its callback */

static int count_blocks(const char *path, const struct stat *st, int type, struct FTW *where) {
  (void)path, (void)type, (void)where;
  blocks += (uint64_t)st->st_blocks;
  return 0;
}

/* With less than 1 GiB free, the engine would create a reserve of 2 MiB. */
static int report_ample_space(struct env *env, const char *path, struct env_space *out) {
  const int rc = env_posix()->ops->disk_space(env, path, out);
  out->free_bytes = out->total_bytes = 1ull << 36;
  return rc;
}

START_TEST(an_empty_engine_takes_less_than_a_megabyte_of_disk) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.disk_space = report_ample_space;
  config.env = &env;
  dw_options_init(&options);
  open_engine();
  blocks = 0;
  ck_assert_int_eq(nftw(dir, count_blocks, 16, FTW_PHYS), 0);
  ck_assert_uint_lt(blocks * 512, 1u << 20);
}
END_TEST

static uint64_t largest_segment(void) {
  char path[600];
  uint64_t most = 0;
  snprintf(path, sizeof path, "%s/wal-000001", dir);
  DIR *d = opendir(path);
  ck_assert_ptr_nonnull(d);
  for (const struct dirent *f; (f = readdir(d));) {
    struct stat st;
    snprintf(path, sizeof path, "%s/wal-000001/%s", dir, f->d_name);
    if (strstr(f->d_name, ".wal") && stat(path, &st) == 0 && (uint64_t)st.st_size > most) most = (uint64_t)st.st_size;
  }
  closedir(d);
  return most;
}

/* Sooner where much is written; where the disk or the processor is slow, at the latest when there is so much data. */
START_TEST(an_engine_with_much_to_write_has_segments_of_the_full_size) {
  enum { FULL = 1 << 20 };
  static char val[20000];
  uint32_t x = 1;
  uint64_t written = 0;
  options.segment_bytes = FULL;
  options.durability = DW_DURABILITY_OS;
  open_engine();
  ck_assert_uint_lt(largest_segment(), FULL);
  while (largest_segment() < FULL) {
    for (size_t i = 0; i < sizeof val; i++) val[i] = (char)(x = x * 1664525u + 1013904223u, x >> 24);
    ck_assert_int_eq(dw_put(e, NULL, &x, sizeof x, val, sizeof val, NULL), DW_OK);
    written += sizeof val;
    ck_assert_uint_lt(written, 64 * FULL);
  }
}
END_TEST

/* Besides those that the store does itself. */
static unsigned syncs(void) {
  return fault_env_calls(faults, FAULT_FDATASYNC) + fault_env_calls(faults, FAULT_SYNC_DIR);
}

START_TEST(opening_a_primary_costs_few_syncs) {
  config.threads = false; /* it is the same, one after the other */
  config.env = fault_env_env(faults);
  unsigned before = syncs();
  open_engine();
  ck_assert_uint_le(syncs() - before, 7); /* NODE and KNOWN, each with the folder; the parent; the log and its folder */
  close_engine();
  before = syncs();
  open_engine();
  ck_assert_uint_le(syncs() - before, 4); /* NODE with the folder; the log and its folder */
}
END_TEST

/* A crash comes after the number of the next epoch was noted, and before its record is in the log. */
START_TEST(an_epoch_that_was_noted_and_not_begun_is_passed_over) {
  struct node_file node;
  config.threads = false;
  config.env = fault_env_env(faults);
  open_engine();
  put("a", "1");
  const uint64_t first = at(e).epoch;
  close_engine();
  fault_env_only(faults, "wal-");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_IO, true);
  ck_assert_int_ne(engine_open(dir, &options, &config, &e), DW_OK);
  e = NULL;
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
  ck_assert_int_eq(node_file_load(env_posix(), dir, &node), DW_OK);
  ck_assert_uint_gt(node.own_epoch, first);
  open_engine();
  ck_assert_uint_gt(at(e).epoch, node.own_epoch);
  expect("a", "1");
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_small");
  TCase *t = tcase_create("small");
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_set_timeout(t, 60);
  tcase_add_test(t, an_empty_engine_takes_less_than_a_megabyte_of_disk);
  tcase_add_test(t, an_engine_with_much_to_write_has_segments_of_the_full_size);
  tcase_add_test(t, opening_a_primary_costs_few_syncs);
  tcase_add_test(t, an_epoch_that_was_noted_and_not_begun_is_passed_over);
  suite_add_tcase(s, t);
  return check_main(s);
}
