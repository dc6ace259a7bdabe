/* A time that a restore reports selects the same commit again. */
#include "tests/support/fixtures/backup_fixture.h"
#include "tests/support/check_main.h"

static struct restore_report dry_run(struct timeline_target target) {
  const struct restore_options how = {.cluster = cluster_id, .target = target, .dry_run = true};
  struct restore_report report;
  OK(restore_run(env_posix(), bucket, NULL, &how, &report));
  return report;
}

/* On a busy node, commits arrive between the checkpoint and the moment that the manifest notes. */
static void note_later_time(uint64_t time_ns) {
  struct bases all;
  struct base b = {0};
  struct buf bytes = {0};
  OK(bases_list(bucket, &cluster_id, NULL, NULL, &all));
  OK(bases_read(bucket, all.all[0].name.text, &b));
  b.time_ns = time_ns;
  OK(base_encode(&b, &bytes));
  OK(bucket_put(bucket, base_manifest_name(&b).text, bytes.data, bytes.len));
  buf_free(&bytes);
  base_free(&b);
  bases_free(&all);
}

START_TEST(the_time_of_a_base_backup_does_not_select_the_commits_after_it) {
  write_block(2);
  archive_log(true);
  back_up();
  write_block(1);
  write_block(1);
  note_later_time(archive_log(false).last_ns + 1);
  for (dw_lsn lsn = 2; lsn <= 4; lsn++) {
    const uint64_t ns = dry_run((struct timeline_target){.kind = TIMELINE_TO_LSN, .value = lsn}).time_ns;
    ck_assert_uint_eq(dry_run((struct timeline_target){.kind = TIMELINE_TO_TIME, .value = ns}).lsn, lsn);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("restore_times");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, backup_fixture_start, backup_fixture_end);
  tcase_add_test(t, the_time_of_a_base_backup_does_not_select_the_commits_after_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
