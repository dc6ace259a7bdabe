/* Tests reading an archive: its catalog, the timeline that leads to a target, the blocks on that timeline, and removal.
 * Commit n of epoch 1 has the timestamp n seconds, unless a test says otherwise. */
#include "replication/archive/log/day_index.h"
#include "replication/archive/log/merging/merge.h"
#include "replication/archive/log/reading/reader.h"
#include "replication/archive/log/removal.h"
#include "tests/support/fixtures/archive_fixture.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"

#define S 1000000000ull
#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_error_keep().text)
#define SAYS(part) ck_assert_msg(strstr(dw_error_keep().text, part), "%s", dw_error_keep().text)

static struct mem_env *disk;
static struct bucket *bucket;
static struct memlog old, new;
static struct catalog catalog;
static struct timeline timeline;

static void setup(void) {
  disk = mem_env_create();
  mem_env_put(disk, "/mnt/other", "", 0);
  OK(bucket_open(mem_env_env(disk), "file:///mnt/archive", &bucket));
  OK(bucket_begin(bucket));
  archive_log_fork(&old, NULL, 0);
  archive_log_write(&old, 1, 110, S, S);
  archive_log_fork(&new, &old, 105);
  archive_log_write(&new, 2, 120, 200 * S, S);
}

static void teardown(void) {
  timeline_free(&timeline);
  catalog_free(&catalog);
  memlog_free(&old);
  memlog_free(&new);
  bucket_close(bucket);
  mem_env_destroy(disk);
}

static struct object_header put(const struct memlog *log, dw_lsn first, dw_lsn last) {
  return archive_put_object(bucket, log, first, last);
}

static void load(void) {
  OK(catalog_load(&catalog, bucket, &old.cluster, 0));
}

static int find(int kind, uint64_t value, uint64_t epoch) {
  timeline_free(&timeline);
  return timeline_find(&catalog, &(struct timeline_target){kind, value, epoch}, &timeline);
}

/* Reads the history from behind commit `from` on; each block is the log's. What ended it. */
static int read_as(const struct memlog *log, dw_lsn from) {
  struct archive_reader *reader;
  struct wal_block *b;
  size_t i;
  const struct wal_pos pos = archive_log_pos(log, from);
  OK(memlog_index(log, &pos, &i));
  int rc = archive_reader_open(&catalog, &timeline, &pos, &reader);
  if (rc) return rc;
  for (; (rc = archive_reader_next(reader, &b)) == DW_OK; i++) {
    ck_assert_mem_eq(b->bytes, log->blocks[i]->bytes, block_total_bytes(&b->h));
    wal_block_unref(b);
  }
  if (rc == DW_NOT_FOUND) ck_assert_uint_eq(archive_reader_pos(reader).lsn, timeline.stop_lsn);
  archive_reader_close(reader);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static void flip(const char *name, size_t at) {
  struct buf bytes = {0};
  OK(bucket_get(bucket, name, OBJECT_MAX_BYTES, &bytes));
  bytes.data[at] ^= 1;
  OK(bucket_put(bucket, name, bytes.data, bytes.len));
  buf_free(&bytes);
}

static void put_fork(void) {
  put(&old, 1, 99);
  put(&old, 100, 110);
  put(&new, 106, 120);
  load();
}

START_TEST(an_epoch_that_begins_inside_an_object_cuts_it_and_the_rest_is_named) {
  put_fork();
  OK(find(TIMELINE_TO_END, 0, 0));
  ck_assert(timeline.stop_lsn == 120 && timeline.stop_epoch == 2 && timeline.stop_ns == 214 * S && timeline.open_end);
  ck_assert_uint_eq(timeline.left_count, 1);
  ck_assert(timeline.left[0].epoch == 1 && timeline.left[0].from.lsn == 105 && timeline.left[0].last == 110);
  OK(read_as(&new, 0));
  OK(read_as(&new, 103));
  OK(read_as(&new, 105));
  ck_assert_int_eq(read_as(&old, 107), DW_DIVERGED);
  ck_assert_uint_eq(catalog.gap_count + catalog.fault_count, 0);
}
END_TEST

START_TEST(two_histories_that_fit_are_both_offered) {
  put_fork();
  ck_assert_int_eq(find(TIMELINE_TO_LSN, 108, 0), DW_CONFLICT);
  ck_assert(timeline.choice_count == 2 && timeline.choices[0].epoch == 2 && timeline.choices[1].ns == 108 * S);
  OK(find(TIMELINE_TO_LSN, 108, 1));
  OK(read_as(&old, 0));
  OK(find(TIMELINE_TO_LSN, 108, 2));
  OK(read_as(&new, 0));

  ck_assert_int_eq(find(TIMELINE_TO_TIME, 107 * S + 1, 0), DW_CONFLICT);
  ck_assert(timeline.choices[0].epoch == 2 && timeline.choices[0].lsn == 105 && timeline.choices[1].lsn == 107);
  OK(find(TIMELINE_TO_TIME, 107 * S + 1, 2));
  ck_assert_uint_eq(timeline.stop_lsn, 105);

  OK(find(TIMELINE_TO_TIME, 105 * S, 0));
  ck_assert(timeline.stop_lsn == 105 && !timeline.open_end);
  OK(find(TIMELINE_TO_TIME, 200 * S, 0));
  ck_assert(timeline.stop_lsn == 106 && timeline.stop_epoch == 2);
  OK(find(TIMELINE_TO_LSN, 104, 0));
  ck_assert_uint_eq(timeline.left_count, 0);
}
END_TEST

START_TEST(an_old_primary_that_wrote_last_is_a_history_that_fits_the_end) {
  archive_log_write(&old, 1, 111, 300 * S, S);
  put(&old, 111, 111);
  put_fork();
  ck_assert_int_eq(find(TIMELINE_TO_END, 0, 0), DW_CONFLICT);
}
END_TEST

START_TEST(a_boundary_with_another_chain_hash_is_not_continued) {
  struct memlog twin;
  archive_log_fork(&twin, &old, 50);
  archive_log_write(&twin, 1, 60, 51 * S + 1, S);
  put_fork();
  OK(find(TIMELINE_TO_END, 0, 0));
  ck_assert_int_eq(read_as(&twin, 60), DW_DIVERGED);
  memlog_free(&twin);
}
END_TEST

START_TEST(what_lies_in_a_gap_is_refused_and_what_lies_around_it_is_not) {
  put(&old, 1, 40);
  put(&old, 61, 110);
  load();
  ck_assert(catalog.gap_count == 1 && catalog.gaps[0].after == 40 && catalog.gaps[0].last == 60);
  ck_assert_int_eq(find(TIMELINE_TO_LSN, 50, 0), DW_NOT_FOUND);
  SAYS("from LSN 41 to 60");
  ck_assert_int_eq(find(TIMELINE_TO_TIME, 50 * S, 0), DW_NOT_FOUND);
  SAYS("between LSN 40 (1970-01-01T00:00:40");
  ck_assert_int_eq(find(TIMELINE_TO_LSN, 111, 0), DW_NOT_FOUND);
  OK(find(TIMELINE_TO_TIME, 40 * S, 0));
  OK(read_as(&old, 0));
  OK(find(TIMELINE_TO_END, 0, 0));
  ck_assert_int_eq(read_as(&old, 40), DW_DIVERGED);
  OK(read_as(&old, 60));
}
END_TEST

START_TEST(damaged_missing_and_foreign_objects_are_named) {
  const struct object_header all[] = {put(&old, 1, 30), put(&old, 31, 60), put(&old, 61, 110)};
  archive_put_index(bucket, all, 3);
  OK(bucket_delete(bucket, object_name(&all[0]).text));
  flip(object_name(&all[1]).text, 1000);
  OK(bucket_put(bucket, archive_name(&old.cluster, "log/holiday.jpg").text, "", 0));
  load();
  ck_assert_uint_eq(catalog.fault_count, 2);
  ck_assert(catalog.faults[0].kind == CATALOG_FOREIGN && strstr(catalog.faults[0].name, "holiday.jpg"));
  OK(find(TIMELINE_TO_END, 0, 0));
  ck_assert_int_eq(read_as(&old, 0), DW_CORRUPT);
  SAYS(object_name(&all[0]).text);
  SAYS("missing");
  ck_assert_int_eq(read_as(&old, 30), DW_CORRUPT);
  SAYS(object_name(&all[1]).text);
  SAYS("damaged");
  OK(read_as(&old, 60));
}
END_TEST

START_TEST(no_changed_bit_of_an_object_or_an_index_goes_unnoticed) {
  struct object_header h = put(&new, 106, 107), seen;
  struct buf object = {0}, index = {0};
  size_t entries;
  archive_put_index(bucket, &h, 1);
  OK(bucket_get(bucket, object_name(&h).text, OBJECT_MAX_BYTES, &object));
  OK(bucket_get(bucket, day_index_name(&h.cluster, 0).text, OBJECT_MAX_BYTES, &index));
  for (size_t i = 0; i < object.len; object.data[i++] ^= 4) {
    OK(object_check(object.data, object.len, &seen));
    object.data[i] ^= 4;
    ck_assert_int_eq(object_check(object.data, object.len, &seen), DW_CORRUPT);
  }
  for (size_t i = 0; i < index.len; index.data[i++] ^= 4) {
    OK(day_index_check(index.data, index.len, &h.cluster, 0, &entries));
    index.data[i] ^= 4;
    ck_assert_int_eq(day_index_check(index.data, index.len, &h.cluster, 0, &entries), DW_CORRUPT);
  }
  buf_free(&object);
  buf_free(&index);
}
END_TEST

START_TEST(a_reader_finds_what_was_merged_meanwhile_and_another_copy_of_what_is_damaged) {
  const struct object_header small[] = {put(&old, 1, 30), put(&old, 31, 60), put(&old, 61, 110)};
  put(&old, 55, 100);
  put(&old, 101, 110);
  flip(object_name(&small[2]).text, 1000);
  archive_put_index(bucket, small, 3);
  load();
  OK(find(TIMELINE_TO_END, 0, 0));
  put(&old, 1, 60);
  for (int i = 0; i < 2; i++) OK(bucket_delete(bucket, object_name(&small[i]).text));
  OK(read_as(&old, 0));
  ck_assert(catalog.fault_count == 1 && catalog.faults[0].kind == CATALOG_DAMAGED);
}
END_TEST

START_TEST(removed_log_is_no_fault_and_only_recent_days_are_read_on_request) {
  memlog_free(&new);
  archive_log_fork(&new, NULL, 0);
  archive_log_write(&new, 1, 60, 0, ARCHIVE_DAY_NS / 10);
  for (dw_lsn first = 1; first < 60; first += 10) {
    const struct object_header h = put(&new, first, first + 9);
    archive_put_index(bucket, &h, 1);
  }
  OK(catalog_load(&catalog, bucket, &new.cluster, CATALOG_RECENT));
  ck_assert(catalog.object_count == 2 && catalog.from_day == 4 && catalog.gap_count == 0);
  OK(catalog_load(&catalog, bucket, &new.cluster, 25));
  ck_assert_uint_eq(catalog.runs[0].from.lsn, 20);
  load();
  uint64_t objects = 0;
  OK(archive_remove_log(&catalog, 5, 25, &objects, NULL));
  OK(archive_remove_log(&catalog, 26, 100, &objects, NULL));
  load();
  ck_assert(objects == 4 && catalog.object_count == 2 && catalog.day_count == 2 && catalog.removed_count == 1);
  ck_assert(catalog.fault_count == 0 && catalog.gap_count == 1 && catalog.gaps[0].removed);
  ck_assert_int_eq(find(TIMELINE_TO_LSN, 30, 0), DW_NOT_FOUND);
  SAYS("has been removed");
}
END_TEST

START_TEST(merging_deletes_no_object_of_a_copy_that_took_the_same_epoch) {
  struct memlog twin;
  struct buf bytes = {0};
  archive_log_fork(&twin, &old, 50);
  archive_log_write(&twin, 1, 60, 51 * S + 1, S);
  put(&old, 1, 60);
  put(&old, 61, 110);
  const struct object_header held[] = {put(&old, 11, 40), put(&old, 12, 20), put(&old, 52, 60)};
  const struct object_header other = put(&twin, 51, 55);
  load();
  OK(merge_round(&catalog, &(struct merge_limits){OBJECT_CLOSE_BYTES, MERGE_MANY, 0}));
  for (size_t i = 0; i < 3; i++)
    ck_assert_int_eq(bucket_get(bucket, object_name(&held[i]).text, OBJECT_MAX_BYTES, &bytes), DW_NOT_FOUND);
  OK(bucket_get(bucket, object_name(&other).text, OBJECT_MAX_BYTES, &bytes));
  buf_free(&bytes);
  memlog_free(&twin);
}
END_TEST

int main(void) {
  Suite *s = suite_create("archive_read");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_epoch_that_begins_inside_an_object_cuts_it_and_the_rest_is_named);
  tcase_add_test(t, two_histories_that_fit_are_both_offered);
  tcase_add_test(t, an_old_primary_that_wrote_last_is_a_history_that_fits_the_end);
  tcase_add_test(t, a_boundary_with_another_chain_hash_is_not_continued);
  tcase_add_test(t, what_lies_in_a_gap_is_refused_and_what_lies_around_it_is_not);
  tcase_add_test(t, damaged_missing_and_foreign_objects_are_named);
  tcase_add_test(t, no_changed_bit_of_an_object_or_an_index_goes_unnoticed);
  tcase_add_test(t, a_reader_finds_what_was_merged_meanwhile_and_another_copy_of_what_is_damaged);
  tcase_add_test(t, removed_log_is_no_fault_and_only_recent_days_are_read_on_request);
  tcase_add_test(t, merging_deletes_no_object_of_a_copy_that_took_the_same_epoch);
  suite_add_tcase(s, t);
  return check_main(s);
}
