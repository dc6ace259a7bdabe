/* Tests dw_options.archive in an embedding program: the archiver's threads, closing, and invalid options. The Python
 * tests in this folder cover archiving with daemons. */
#include <stdio.h>

#include "replication/archive/backup/backup_list.h"
#include "replication/archive/log/catalog.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_last_error())

static char url[300];
static struct bucket *bucket;
static struct catalog catalog;
static struct hash128 cluster;
static dw_status status;

static void setup(void) {
  test_clock_start();
  engine_fixture_start();
  snprintf(url, sizeof url, "file://%s/archive", root);
  options.archive = url;
  options.archive_ms = 20;
  OK(bucket_open(env_posix(), url, &bucket));
}

static void close_node(void) {
  OK(dw_close(e));
  e = NULL;
}

static void teardown(void) {
  test_clock_end();
  close_node();
  catalog_free(&catalog);
  bucket_close(bucket);
  engine_fixture_end();
}

static const dw_status *look(void) {
  OK(dw_status_get(e, &status));
  memcpy(&cluster, status.cluster_id, sizeof cluster);
  return &status;
}

/* 0: none, or the archive has not begun. */
static dw_lsn newest_base(void) {
  struct bases bases;
  if (bases_list(bucket, &cluster, NULL, NULL, &bases)) return 0;
  const dw_lsn lsn = bases.count ? bases.all[bases.count - 1].pos.lsn : 0;
  bases_free(&bases);
  return lsn;
}

static bool all_indexed(void) {
  OK(catalog_load(&catalog, bucket, &cluster, 0));
  for (size_t i = 0; i < catalog.object_count; i++)
    if (!catalog.objects[i].indexed || catalog.objects[i].gone) return false;
  return true;
}

static bool archived_up_to(dw_lsn lsn) {
  return catalog_load(&catalog, bucket, &cluster, 0) == DW_OK && catalog.run_count &&
         catalog.runs[catalog.run_count - 1].to.lsn == lsn;
}

static dw_lsn put_archived(void) {
  const dw_lsn lsn = put("k", "v");
  AWAIT("it is archived", look()->archived_lsn == lsn);
  return lsn;
}

START_TEST(closing_archives_what_is_left) {
  options.archive_ms = 60000;
  for (int openings = 0; openings < 2; openings++) {
    OK(dw_open(dir, &options, &e));
    const dw_lsn lsn = put("k", "v");
    ck_assert(look()->archived_lsn < lsn && status.archive_state == DW_ARCHIVE_STANDBY);
    test_clock_slow_down(20); /* closing waits only two seconds for the archiver */
    close_node();
    test_clock_resume();
    ck_assert(archived_up_to(lsn));
  }
  ck_assert(catalog.run_count == 2 && catalog.gap_count == 0 && catalog.runs[0].from.lsn == 0);
}
END_TEST

START_TEST(an_old_directory_gets_a_base_and_a_lost_object_another) {
  options.archive = NULL;
  write_until_trimmed(10);
  close_engine();
  options.archive = url;
  OK(dw_open(dir, &options, &e));
  put_archived();
  AWAIT("a base", newest_base() > 0 && !look()->archive_gap[0]);
  ck_assert(status.archive_state == DW_ARCHIVE_ACTIVE && status.archive_age_ms != UINT64_MAX &&
            status.archive_gaps == 0);

  const dw_lsn lost = put_archived();
  put_archived();
  AWAIT("an index", all_indexed());
  close_node();
  OK(catalog_load(&catalog, bucket, &cluster, 0));
  for (size_t i = 0; i < catalog.object_count; i++)
    if (catalog.objects[i].h.to.lsn == lost) OK(bucket_delete(bucket, object_name(&catalog.objects[i].h).text));
  OK(dw_open(dir, &options, &e));
  AWAIT("a base behind it", newest_base() > lost && look()->archive_gaps > 0 && dw_problems(e, NULL, 0) == 0);
}
END_TEST

START_TEST(a_wrong_url_is_refused_and_a_folder_that_is_not_there_is_waited_for) {
  options.archive = "/no/scheme";
  ck_assert_int_eq(dw_open(dir, &options, &e), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "option archive"));
  char parent[300];
  snprintf(parent, sizeof parent, "%s/late", root);
  snprintf(url, sizeof url, "file://%s/late/archive", root);
  options.archive = url;
  OK(dw_open(dir, &options, &e));
  const dw_lsn lsn = put("k", "v");
  AWAIT("it says so", dw_problems(e, NULL, 0) == DW_PROBLEM_ARCHIVE_BEHIND && look()->archive_error[0]);
  OK(env_posix()->ops->mkdir(env_posix(), parent));
  AWAIT("it is archived", look()->archived_lsn == lsn && !status.archive_error[0] && dw_problems(e, NULL, 0) == 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("archiving");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, closing_archives_what_is_left);
  tcase_add_test(t, an_old_directory_gets_a_base_and_a_lost_object_another);
  tcase_add_test(t, a_wrong_url_is_refused_and_a_folder_that_is_not_there_is_waited_for);
  suite_add_tcase(s, t);
  return check_main(s);
}
