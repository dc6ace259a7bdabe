/* Tests the code that follows an archive's hash chain: verification, and the backlog of a follower.
 *
 *   old    epoch 1   1 .. 105 .. 110
 *   new    epoch 2           \ 106 .. 120
 *   twin   epoch 1   1 .. 40, then different commits, as after restoring a machine's snapshot
 */
#include "replication/archive/log/backlog.h"
#include "replication/archive/backup/backup_manifest.h"
#include "replication/archive/log/removal.h"
#include "replication/archive/backup/verify.h"
#include "tests/support/fixtures/archive_fixture.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"

#define S 1000000000ull
#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_error_keep().text)
#define NAMES(words) ck_assert_msg(strstr((char *)report.lines.data, words) != NULL, "%s", report.lines.data)

static struct mem_env *disk;
static struct bucket *bucket;
static struct memlog old, new, twin;
static struct verify_report report;
static struct backlog backlog;

static const struct bucket_ops *real;
static struct bucket_ops watched;
static unsigned objects_read;     /* of the log, beyond their headers */
static void (*before_read)(void); /* once */

static int watched_get(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  if (n > OBJECT_HEADER_BYTES && strstr(name, "/log/")) {
    void (*act)(void) = before_read;
    before_read = NULL;
    objects_read++;
    if (act) act();
  }
  return real->get(b, name, offset, n, out);
}

static void setup(void) {
  disk = mem_env_create();
  mem_env_put(disk, "/mnt/other", "", 0);
  OK(bucket_open(mem_env_env(disk), "file:///mnt/archive", &bucket));
  OK(bucket_begin(bucket));
  real = bucket->ops, watched = *real, watched.get = watched_get, bucket->ops = &watched;
  archive_log_fork(&old, NULL, 0);
  archive_log_write(&old, 1, 110, S, S);
  archive_log_fork(&new, &old, 105);
  archive_log_write(&new, 2, 120, 200 * S, S);
  archive_log_fork(&twin, &old, 40);
  archive_log_write(&twin, 1, 110, 50 * S, S);
}

static void teardown(void) {
  buf_free(&report.lines);
  backlog_close(&backlog);
  memlog_free(&old), memlog_free(&new), memlog_free(&twin);
  bucket_close(bucket);
  mem_env_destroy(disk);
}

static struct archive_name put(const struct memlog *log, dw_lsn first, dw_lsn last) {
  const struct object_header h = archive_put_object(bucket, log, first, last);
  return object_name(&h);
}

/* The name of its one piece. */
static struct base_name put_base(const struct memlog *log, dw_lsn lsn) {
  struct hash128 chunk = hash128("piece", 5);
  struct base b = {.cluster = log->cluster,
                   .set = {lsn, 1},
                   .copy = {.id = chunk, .pos = archive_log_pos(log, lsn)},
                   .chunks = 1,
                   .hashes = &chunk};
  struct buf manifest = {0};
  const struct base_name name = base_chunk_name(&b.cluster, &b.set, &chunk);
  OK(ckpt_manifest_add(&b.copy, "CURRENT", 5));
  OK(base_encode(&b, &manifest));
  OK(bucket_put(bucket, name.text, "piece", 5));
  OK(bucket_put(bucket, base_manifest_name(&b).text, manifest.data, manifest.len));
  ckpt_manifest_free(&b.copy);
  buf_free(&manifest);
  return name;
}

static void damage(const char *name) {
  struct buf bytes = {0};
  OK(bucket_get(bucket, name, OBJECT_MAX_BYTES, &bytes));
  bytes.data[bytes.len / 2] ^= 1;
  OK(bucket_put(bucket, name, bytes.data, bytes.len));
  buf_free(&bytes);
}

/* ---- verify ---- */

static uint64_t problems(bool all_bytes, dw_lsn from_lsn) {
  buf_free(&report.lines);
  objects_read = 0;
  OK(verify_cluster(bucket, &old.cluster, &(struct verify_options){.all_bytes = all_bytes, .from_lsn = from_lsn},
                    &report));
  OK(buf_append(&report.lines, "", 1));
  return report.problems;
}

START_TEST(a_sound_archive_is_proved_by_reading_only_where_a_history_parts) {
  for (dw_lsn first = 1; first < 110; first += 10) put(&old, first, first + 9);
  put(&new, 106, 112), put(&new, 113, 120);
  put_base(&old, 50);
  ck_assert_msg(problems(false, 0) == 0, "%s", report.lines.data);
  ck_assert_uint_eq(objects_read, 1);
  ck_assert(report.objects == 13 && report.first_lsn == 1 && report.last_lsn == 120 && report.bases == 1);
  ck_assert_uint_eq(problems(true, 0), 0);
  ck_assert_uint_eq(objects_read, 14);
}

START_TEST(another_history_under_the_same_numbers_is_named) {
  static const dw_lsn firsts[] = {51, 45}; /* at an object's end, and inside it */
  put(&old, 1, 50);
  const struct archive_name other = put(&twin, firsts[_i], 60);
  ck_assert_uint_eq(problems(false, 0), 1);
  NAMES("foreign: ");
  NAMES(other.text);
}

START_TEST(an_epoch_and_a_base_have_to_go_on_from_the_chain_as_well) {
  put(&twin, 1, 110);
  const struct archive_name next = put(&new, 106, 120);
  put_base(&old, 70);
  ck_assert_uint_eq(problems(false, 0), 2);
  NAMES(next.text);
  NAMES("/base/");
}

START_TEST(a_hole_is_named_until_it_is_passed_over_or_given_up) {
  put(&old, 1, 30), put(&old, 61, 90);
  ck_assert_uint_eq(problems(false, 0), 2);
  NAMES("hole: LSN 31 to 60 ");
  NAMES("no base: the newest commit, LSN 90");
  put_base(&old, 65);
  ck_assert_uint_eq(problems(false, 60), 1);
  ck_assert_uint_eq(problems(false, 61), 0);
  struct catalog c = {0};
  OK(catalog_load(&c, bucket, &old.cluster, 0));
  OK(archive_remove_log(&c, 31, 60, NULL, NULL));
  catalog_free(&c);
  ck_assert_uint_eq(problems(false, 0), 0);
}

START_TEST(missing_and_foreign_objects_are_named) {
  const struct object_header all[] = {archive_put_object(bucket, &old, 1, 30),
                                      archive_put_object(bucket, &old, 31, 60)};
  const struct base_name chunk = put_base(&old, 10);
  archive_put_index(bucket, all, 2);
  OK(bucket_delete(bucket, object_name(&all[1]).text));
  OK(bucket_delete(bucket, chunk.text));
  OK(bucket_put(bucket, archive_name(&old.cluster, "log/core").text, "", 0));
  OK(bucket_put(bucket, archive_name(&old.cluster, "notes/a").text, "", 0));
  ck_assert_uint_eq(problems(false, 0), 6);
  NAMES(object_name(&all[1]).text);
  NAMES(chunk.text);
  NAMES("hole: LSN 31 to 60 ");
  NAMES("log/core");
  NAMES("notes/");
}

START_TEST(a_flipped_bit_is_found_by_reading_every_byte) {
  put(&old, 1, 30), put(&old, 61, 90);
  const struct archive_name object = put(&old, 31, 60);
  const struct base_name chunk = put_base(&old, 60);
  damage(object.text), damage(chunk.text);
  ck_assert_uint_eq(problems(false, 0), 0);
  ck_assert_uint_eq(problems(true, 0), 4);
  NAMES(object.text);
  NAMES(chunk.text);
  NAMES("hole: LSN 31 to 60 ");
  NAMES("no base: ");
}

static struct archive_name small[2];
static const struct memlog *merged_of;

static void merge(void) {
  put(merged_of, 31, 60);
  OK(bucket_delete(bucket, small[0].text));
  OK(bucket_delete(bucket, small[1].text));
}

static void put_what_is_merged_later(const struct memlog *with) {
  put(&old, 1, 30), put(&old, 61, 90);
  small[0] = put(&old, 31, 45), small[1] = put(&old, 46, 60);
  merged_of = with;
}

START_TEST(what_is_merged_meanwhile_is_not_missing_and_is_read) {
  put_what_is_merged_later(&old);
  before_read = merge;
  ck_assert_uint_eq(problems(true, 0), 0);
  ck_assert_uint_eq(report.objects, 3);
  ck_assert_uint_eq(objects_read, 5);
}

/* ---- backlog ---- */

static int open_at(const struct memlog *log, dw_lsn lsn, uint64_t epoch) {
  const struct wal_pos pos = archive_log_pos(log, lsn);
  backlog_close(&backlog);
  return backlog_open(&backlog, bucket, &log->cluster, &pos, epoch);
}

/* All that it gives is of that log. *lsn: where it begins, and where it has ended. */
static int read_as(const struct memlog *log, dw_lsn *lsn) {
  const struct wal_pos pos = archive_log_pos(log, *lsn);
  size_t at;
  int rc;
  OK(memlog_index(log, &pos, &at));
  while ((rc = backlog_read(&backlog)) == DW_OK && backlog.count)
    for (size_t i = 0; i < backlog.count; i++, at++)
      ck_assert(hash128_eq(&backlog.blocks[i]->h.chain, &log->blocks[at]->h.chain));
  *lsn = memlog_bound(log, at).lsn;
  return rc;
}

START_TEST(a_backlog_leads_over_a_failover_and_leaves_behind_what_was_left) {
  dw_lsn lsn = 17;
  put(&old, 1, 50), put(&old, 45, 100), put(&old, 101, 110), put(&new, 106, 120);
  OK(open_at(&old, lsn, 2));
  ck_assert(hash128_eq(&backlog.end.chain, &new.end.chain));
  ck_assert(read_as(&new, &lsn) == DW_OK && lsn == 120);
  OK(open_at(&old, 17, 1));
  ck_assert(hash128_eq(&backlog.end.chain, &old.end.chain));
  ck_assert_int_eq(open_at(&old, 107, 2), DW_DIVERGED);
  ck_assert_int_eq(open_at(&new, 120, 2), DW_NOT_FOUND);
}

START_TEST(a_backlog_does_not_open_over_a_gap_or_a_break_in_the_chain) {
  put(&twin, 1, 50), put(&old, 61, 90);
  ck_assert_int_eq(open_at(&old, 17, 1), DW_DIVERGED);
  put(&old, 51, 60);
  ck_assert_int_eq(open_at(&old, 17, 1), DW_DIVERGED);
  OK(open_at(&old, 50, 1));
  ck_assert_int_eq(open_at(&twin, 55, 1), DW_DIVERGED);
}

START_TEST(a_backlog_goes_on_through_a_merge_but_gives_nothing_of_another_history) {
  dw_lsn lsn = 30;
  put_what_is_merged_later(_i ? &twin : &old);
  OK(open_at(&old, lsn, 1));
  merge();
  ck_assert_int_eq(read_as(&old, &lsn), _i ? DW_DIVERGED : DW_OK);
  ck_assert_uint_eq(lsn, _i ? 30 : 90);
}

int main(void) {
  Suite *s = suite_create("archive chain");
  TCase *c = tcase_create("all");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_add_test(c, a_sound_archive_is_proved_by_reading_only_where_a_history_parts);
  tcase_add_loop_test(c, another_history_under_the_same_numbers_is_named, 0, 2);
  tcase_add_test(c, an_epoch_and_a_base_have_to_go_on_from_the_chain_as_well);
  tcase_add_test(c, a_hole_is_named_until_it_is_passed_over_or_given_up);
  tcase_add_test(c, missing_and_foreign_objects_are_named);
  tcase_add_test(c, a_flipped_bit_is_found_by_reading_every_byte);
  tcase_add_test(c, what_is_merged_meanwhile_is_not_missing_and_is_read);
  tcase_add_test(c, a_backlog_leads_over_a_failover_and_leaves_behind_what_was_left);
  tcase_add_test(c, a_backlog_does_not_open_over_a_gap_or_a_break_in_the_chain);
  tcase_add_loop_test(c, a_backlog_goes_on_through_a_merge_but_gives_nothing_of_another_history, 0, 2);
  suite_add_tcase(s, c);
  return check_main(s);
}
