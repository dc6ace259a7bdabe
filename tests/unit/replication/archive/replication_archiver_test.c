/* Tests the archiver in virtual time: its decisions, the log that is retained for it, and merging. The simulator covers
 * archiving in whole clusters. */
#include "engine/maintenance/retention.h"
#include "replication/archive/log/archiver.h"
#include "replication/archive/log/day_index.h"
#include "replication/archive/log/merging/merge.h"
#include "tests/support/fixtures/archive_fixture.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"

#define S 1000000000ull
#define TICK (S / 5)
#define MIB (1ull << 20)
#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_error_keep().text)

/* ---- three nodes, of which the first is the primary, and a commit each tick -------------------- */

static struct {
  struct archiver machine;
  struct committed_log log;
  bool gone;
  unsigned puts;
} node[3];
static struct object_header newest; /* in the archive */
static uint64_t now, bytes_per_commit, longest_wait;
static dw_lsn committed; /* commit n is of tick n */
static bool away;
static unsigned gaps;

static void setup(void) {
  memset(node, 0, sizeof node);
  newest = (struct object_header){0};
  now = committed = longest_wait = gaps = 0;
  away = false;
  bytes_per_commit = 200;
  for (unsigned i = 0; i < 3; i++) {
    archiver_init(&node[i].machine, &(struct archiver_config){5 * S, 16 * MIB, 16 * (i - 1), false}, now);
    OK(buf_append(&node[i].log.epochs, &(struct epoch_record){.epoch = 1}, sizeof(struct epoch_record)));
  }
  node[0].log.primary = true;
}

static void teardown(void) {
  for (unsigned i = 0; i < 3; i++) {
    archiver_free(&node[i].machine);
    buf_free(&node[i].log.epochs);
  }
}

static void act(unsigned i) {
  struct archiver *a = &node[i].machine;
  node[i].log.commit_lsn = committed;
  node[i].log.end_bytes = committed * bytes_per_commit;
  for (struct archiver_action action; (action = archiver_next(a, &node[i].log, now)).kind != ARCHIVER_WAIT;) {
    if (away) {
      archiver_failed(a, "away", now);
    } else if (action.kind == ARCHIVER_LOOK) {
      if (newest.to.lsn) OK(archiver_found(a, &newest, now));
      archiver_looked(a, now);
    } else {
      newest = (struct object_header){
          .from = action.from, .to = {committed, 1, {{0}}}, .bytes = (committed - action.from.lsn) * bytes_per_commit};
      gaps += action.leaves_gap;
      node[i].puts++;
      OK(archiver_put(a, &newest));
    }
  }
}

static void run(unsigned seconds) {
  for (unsigned i = 0; i < 3; i++) node[i].puts = 0;
  longest_wait = 0;
  for (const uint64_t end = now + seconds * S; now < end;) {
    now += TICK;
    committed++;
    if ((committed - newest.to.lsn) * TICK > longest_wait) longest_wait = (committed - newest.to.lsn) * TICK;
    for (unsigned i = 0; i < 3; i++)
      if (!node[i].gone) act(i);
  }
}

START_TEST(a_follower_archives_and_whoever_goes_no_commit_waits_for_eight_seconds) {
  run(10);
  run(100);
  ck_assert(node[0].puts == 0 && node[1].puts == 20 && node[2].puts == 0);
  ck_assert_uint_le(longest_wait, 5 * S);
  node[1].gone = true;
  run(100);
  ck_assert(node[0].puts == 0 && node[2].puts >= 19);
  ck_assert_uint_le(longest_wait, 8 * S);
  node[2].gone = true;
  run(200);
  ck_assert_uint_ge(node[0].puts, 36);
  ck_assert_uint_le(longest_wait, 8 * S);
  node[1].gone = false;
  run(70);
  run(100);
  ck_assert(node[0].puts == 0 && node[1].puts == 20 && gaps == 0);
}
END_TEST

START_TEST(an_object_is_closed_early_when_it_is_full_and_nothing_is_asked_at_rest) {
  run(10);
  bytes_per_commit = 4 * MIB;
  run(10);
  run(100);
  ck_assert(node[0].puts + node[2].puts == 0 && node[1].puts == 100);
  for (int tick = 0; tick < 100; tick++, now += TICK)
    for (unsigned i = 0; i < 3; i++) act(i);
  for (unsigned i = 0; i < 3; i++) {
    ck_assert_int_eq(archiver_next(&node[i].machine, &node[i].log, now + 3600 * S).kind, ARCHIVER_WAIT);
    ck_assert(node[i].machine.archived.lsn == committed && node[i].machine.archived.since_ns == 0);
  }
}
END_TEST

START_TEST(large_objects_of_an_archiver_that_has_gone_since_hold_nobody_back) {
  node[2].gone = true;
  bytes_per_commit = MIB;
  run(20 + (unsigned)_i);
  node[1].gone = true;
  run(30);
  ck_assert_uint_le(longest_wait, 8 * S);
}
END_TEST

START_TEST(nobody_takes_over_from_a_node_that_works_off_a_backlog) {
  run(1);
  node[1].gone = node[2].gone = away = true;
  run(100);
  away = false;
  for (int second = 0; second < 50; second++) {
    newest = (struct object_header){.to = {newest.to.lsn + 6, 1, {{0}}}, .bytes = 16 * MIB};
    run(1);
    ck_assert_uint_eq(node[0].puts, 0);
  }
  run(11);
  ck_assert_uint_ge(node[0].puts, 1);
}
END_TEST

START_TEST(after_an_outage_a_node_that_has_all_comes_before_one_that_would_leave_a_gap) {
  run(20);
  away = true;
  run(600);
  ck_assert_uint_ge(now - node[1].machine.archived.since_ns, 600 * S);
  node[1].log.oldest = node[2].log.oldest = (struct wal_pos){committed - 10, 1, {{0}}};
  away = false;
  node[0].gone = true;
  run(9);
  node[0].gone = false;
  run(20);
  ck_assert(gaps == 0 && committed - newest.to.lsn < 40);

  away = true;
  run(60);
  for (unsigned i = 0; i < 3; i++) node[i].log.oldest = (struct wal_pos){committed - 10, 1, {{0}}};
  away = false;
  run(30);
  ck_assert(gaps == 1 && committed - newest.to.lsn < 40);
}
END_TEST

START_TEST(the_log_is_kept_for_the_archive_up_to_its_bound_and_gives_way_to_a_full_disk) {
  struct wal_segment_info segments[10];
  for (unsigned i = 0; i < 10; i++) segments[i] = (struct wal_segment_info){i, 10 * i + 1, 10 * i + 10, MIB, 0};
  struct retention_in in = {.segments = segments, .n = 10, .persisted = 100, .pinned = UINT64_MAX, .now_ns = 9999 * S};
  ck_assert_uint_eq(retention_trim_lsn(&in), 90);
  in.archived = 35;
  in.archive_bytes = 9 * MIB;
  ck_assert_uint_eq(retention_trim_lsn(&in), 30);
  ck_assert_uint_eq(retention_headroom(&in, &(struct space){.spare = UINT64_MAX}), 2 * MIB);
  ck_assert_uint_eq(retention_headroom(&in, &(struct space){.lacking = 2 * MIB}), MIB);
  in.lacking = 5 * MIB;
  ck_assert_uint_eq(retention_trim_lsn(&in), 50);
  in.lacking = 0;
  in.archive_bytes = 4 * MIB;
  ck_assert_uint_eq(retention_trim_lsn(&in), 60);
  ck_assert_uint_eq(retention_headroom(&in, &(struct space){.spare = UINT64_MAX}), 0);
}
END_TEST

START_TEST(a_day_that_is_over_is_two_objects_and_an_index_that_stays) {
  struct mem_env *disk = mem_env_create();
  struct bucket *bucket;
  struct memlog log;
  struct catalog c = {0};
  struct buf first = {0}, later = {0};
  mem_env_put(disk, "/mnt/other", "", 0);
  OK(bucket_open(mem_env_env(disk), "file:///mnt/archive", &bucket));
  OK(bucket_begin(bucket));
  archive_log_fork(&log, NULL, 0);
  archive_log_write(&log, 1, 200, 0, ARCHIVE_DAY_NS / 50);
  for (dw_lsn lsn = 1; lsn <= 200; lsn++) {
    archive_put_object(bucket, &log, lsn, lsn);
    if (lsn % 4) continue;
    OK(catalog_load(&c, bucket, &log.cluster, CATALOG_RECENT));
    OK(merge_round(&c, &(struct merge_limits){OBJECT_CLOSE_BYTES, 6, (uint32_t)((lsn - 1) / 50)}));
    if (lsn == 52) OK(bucket_get(bucket, day_index_name(&log.cluster, 0).text, MIB, &first));
  }
  OK(bucket_get(bucket, day_index_name(&log.cluster, 0).text, MIB, &later));
  ck_assert(first.len == later.len && memcmp(first.data, later.data, first.len) == 0);
  OK(catalog_load(&c, bucket, &log.cluster, 0));
  ck_assert(c.run_count == 1 && c.runs[0].to.lsn == 200 && c.fault_count == 0 && c.day_count == 4);
  ck_assert_uint_eq(c.objects[6].h.from.lsn, 150);
  ck_assert_uint_le(c.object_count, 6 + 12);
  for (size_t i = 0; i < c.object_count; i++) ck_assert(c.objects[i].usable && c.objects[i].indexed);
  buf_free(&first);
  buf_free(&later);
  catalog_free(&c);
  memlog_free(&log);
  bucket_close(bucket);
  mem_env_destroy(disk);
}
END_TEST

int main(void) {
  Suite *s = suite_create("archiver");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_follower_archives_and_whoever_goes_no_commit_waits_for_eight_seconds);
  tcase_add_test(t, an_object_is_closed_early_when_it_is_full_and_nothing_is_asked_at_rest);
  tcase_add_loop_test(t, large_objects_of_an_archiver_that_has_gone_since_hold_nobody_back, 0, 16);
  tcase_add_test(t, nobody_takes_over_from_a_node_that_works_off_a_backlog);
  tcase_add_test(t, after_an_outage_a_node_that_has_all_comes_before_one_that_would_leave_a_gap);
  tcase_add_test(t, the_log_is_kept_for_the_archive_up_to_its_bound_and_gives_way_to_a_full_disk);
  tcase_add_test(t, a_day_that_is_over_is_two_objects_and_an_index_that_stays);
  suite_add_tcase(s, t);
  return check_main(s);
}
