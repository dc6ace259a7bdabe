/* Tests the --keep retention policy. Years of a cluster's history go into two archives, and one of them is pruned
 * repeatedly. Every point in time that the policy promises must restore identically from both. mutants/backup_retention
 * has the bugs that this must catch. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/archive/backup/remove.h"
#include "replication/archive/log/merging/merge.h"
#include "replication/archive/backup/restore_plan.h"
#include "replication/archive/backup/verify.h"
#include "tests/sim/sim_rand.h"
#include "tests/support/fixtures/archive_fixture.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/mem_env.h"
#include "wal/base/rfc3339.h"

#define HOUR 3600000000000ull
#define DAY (24 * HOUR)
#define SEEDS 12
#define OK(call) ck_assert_msg((call) == DW_OK, "%s", dw_error_keep().text)

enum { WHOLE, THINNED };
static struct mem_env *disk;
static struct bucket *buckets[2];
static struct memlog history;
static uint64_t now, epoch;
static struct prune_report removed;

/* The thinned archive, for a removal that is killed after so many changes. */
static struct bucket mortal;
static unsigned changes_left;
static void (*meanwhile)(void); /* happens once, as the removal writes its first mark */

static bool (*locked)(const char *name); /* makes it a write-once bucket */

static bool refuses(const char *name) {
  struct buf byte = {0};
  const bool refused = locked && locked(name) && bucket_get_range(buckets[THINNED], name, 0, 1, &byte) == DW_OK;
  buf_free(&byte);
  return refused;
}

static int mortal_put(struct bucket *b, const char *name, const void *data, size_t n) {
  (void)b;
  if (refuses(name)) return dw_fail(DW_LOCKED, "%s is locked", name);
  if (meanwhile) meanwhile();
  meanwhile = NULL;
  return changes_left && changes_left-- ? bucket_put(buckets[THINNED], name, data, n) : DW_CLOSED;
}

static int mortal_remove(struct bucket *b, const char *name) {
  (void)b;
  if (refuses(name)) return dw_fail(DW_LOCKED, "%s is locked", name);
  return changes_left && changes_left-- ? bucket_delete(buckets[THINNED], name) : DW_CLOSED;
}

static int mortal_get(struct bucket *b, const char *name, uint64_t offset, size_t n, struct buf *out) {
  (void)b;
  return buckets[THINNED]->ops->get(buckets[THINNED], name, offset, n, out);
}

static int mortal_list(struct bucket *b, const char *prefix, const char *after, bool folders, bucket_visitor *visit,
                       void *arg) {
  (void)b;
  return buckets[THINNED]->ops->list(buckets[THINNED], prefix, after, folders, visit, arg);
}

static uint64_t at(const char *text) {
  uint64_t ns;
  OK(rfc3339_parse(text, &ns));
  return ns;
}

static void setup(void) {
  static const struct bucket_ops ops = {
      .put = mortal_put, .get = mortal_get, .list = mortal_list, .remove = mortal_remove};
  disk = mem_env_create();
  mem_env_put(disk, "/mnt/other", "", 0);
  for (int i = 0; i < 2; i++) {
    OK(bucket_open(mem_env_env(disk), i ? "file:///mnt/thinned" : "file:///mnt/whole", &buckets[i]));
    OK(bucket_begin(buckets[i]));
  }
  mortal = (struct bucket){.ops = &ops};
  locked = NULL;
  archive_log_fork(&history, NULL, 0);
  now = at("2026-11-20T03:00Z");
  epoch = 1;
}

static void teardown(void) {
  memlog_free(&history);
  bucket_close(buckets[WHOLE]);
  bucket_close(buckets[THINNED]);
  mem_env_destroy(disk);
}

/* One object, or a gap. */
static void commit(unsigned commits, uint64_t step_ns, bool archived) {
  const dw_lsn first = history.end.lsn + 1;
  archive_log_write(&history, epoch, history.end.lsn + commits, now + step_ns, step_ns);
  now += commits * step_ns;
  for (int i = 0; archived && i < 2; i++) archive_put_object(buckets[i], &history, first, history.end.lsn);
}

/* Returns the name of its one piece. */
static struct base_name back_up(bool finished) {
  struct hash128 hash = hash128("piece", 5);
  struct base b = {.cluster = history.cluster, .set = {now, 1}, .time_ns = now, .chunks = 1, .hashes = &hash};
  struct buf bytes = {0};
  b.copy = (struct ckpt_manifest){.id = sim_id(now), .pos = history.end};
  OK(ckpt_manifest_add(&b.copy, "CURRENT", 5));
  OK(base_encode(&b, &bytes));
  const struct base_name chunk = base_chunk_name(&b.cluster, &b.set, &hash);
  const struct base_name last = finished ? base_manifest_name(&b) : base_unfinished_name(&b.cluster, &b.set);
  for (int i = 0; i < 2; i++) {
    OK(bucket_put(buckets[i], chunk.text, "piece", 5));
    OK(bucket_put(buckets[i], last.text, bytes.data, finished ? bytes.len : 0));
  }
  ckpt_manifest_free(&b.copy);
  buf_free(&bytes);
  return chunk;
}

/* The new primary lacks the last commit. */
static void fail_over(void) {
  struct memlog old = history;
  archive_log_fork(&history, &old, old.end.lsn - 1);
  memlog_free(&old);
  epoch++;
}

static int keep_at(const char *text, uint64_t clock_ns, unsigned changes) {
  struct retention_policy rule;
  OK(retention_parse(text, &rule));
  changes_left = changes;
  return prune_run(&mortal, &history.cluster, &rule, clock_ns, false, NULL, NULL, &removed);
}

static void keep(const char *text) {
  OK(keep_at(text, now, UINT32_MAX));
}

struct view {
  struct catalog c;
  struct bases bases;
};

static struct view look(int which) {
  struct view v = {0};
  OK(bases_list(buckets[which], &history.cluster, NULL, NULL, &v.bases));
  OK(catalog_load(&v.c, buckets[which], &history.cluster, 0));
  return v;
}

static void view_free(struct view *v) {
  catalog_free(&v->c);
  bases_free(&v->bases);
}

/* The commit that a restore to that time stops at; all 0: it is refused. */
static struct timeline_choice stop_at(struct view *v, uint64_t ns) {
  struct restore_plan plan;
  struct timeline_choice stop = {0};
  if (restore_plan_make(&v->c, &v->bases, &(struct timeline_target){TIMELINE_TO_TIME, ns, 0}, &plan) == DW_OK)
    stop = (struct timeline_choice){plan.stop_epoch, plan.stop_lsn, 0};
  restore_plan_free(&plan);
  return stop;
}

/* The moments of "3d,2w,3m,1y", by walking back through the calendar. */
static size_t promised(struct rng *rng, uint64_t *out) {
  unsigned weeks = 3, months = 4, years = 2;
  size_t n = 0;
  out[n++] = now;
  out[n++] = now - 3 * DAY;
  for (int i = 0; i < 4; i++) out[n++] = now - rng_below(rng, 3 * DAY);
  for (uint64_t day = now / DAY; years; day--) {
    struct tm tm;
    gmtime_r(&(time_t){(time_t)day * 86400}, &tm);
    const bool week = tm.tm_wday == 1 && weeks, month = tm.tm_mday == 1 && months, year = tm.tm_yday == 0;
    weeks -= week, months -= month, years -= year;
    if (week || month || year) out[n++] = day * DAY;
  }
  return n;
}

/* Returns how many of the moments can be had. */
static size_t check_promises(struct rng *rng, int seed) {
  uint64_t moments[20];
  struct view whole = look(WHOLE), thinned = look(THINNED);
  size_t had = 0;
  for (size_t i = promised(rng, moments); i-- > 0;) {
    const struct timeline_choice was = stop_at(&whole, moments[i]), is = stop_at(&thinned, moments[i]);
    had += was.lsn != 0;
    ck_assert_msg(!was.lsn || (was.lsn == is.lsn && was.epoch == is.epoch), "seed %d: %s gave LSN %d, and gives %d: %s",
                  seed, rfc3339_format(moments[i]).text, (int)was.lsn, (int)is.lsn, dw_error_keep().text);
  }
  for (size_t i = 0; i < thinned.bases.count; i++)
    OK(bases_check_readable(buckets[THINNED], &thinned.bases.all[i], 0, NULL));
  ck_assert_uint_eq(thinned.c.fault_count, 0);
  view_free(&whole);
  view_free(&thinned);
  return had;
}

START_TEST(each_promised_moment_restores_as_if_nothing_had_been_removed) {
  struct rng rng = rng_make((uint64_t)_i, 0);
  size_t had = 0;
  for (int step = 0; step < 90; step++) {
    const uint64_t longest = step % 30 < 15 ? 8 * DAY : 12 * HOUR;
    const bool archived = !rng_percent(&rng, 6);
    commit((unsigned)rng_between(&rng, 2, 4), rng_between(&rng, HOUR, longest), archived);
    if (!archived || rng_percent(&rng, 30)) back_up(true);
    if (archived && rng_percent(&rng, 10)) {
      fail_over();
      commit(2, HOUR, true);
    }
    if (!rng_percent(&rng, 12)) continue;
    (void)keep_at("3d,2w,3m,1y", now, rng_percent(&rng, 50) ? (unsigned)rng_below(&rng, 8) : UINT32_MAX);
    had += check_promises(&rng, _i);
  }
  keep("3d,2w,3m,1y");
  ck_assert_uint_gt(had + check_promises(&rng, _i), 10);
  keep("3d,2w,3m,1y");
  ck_assert(!removed.bases && !removed.base_bytes && !removed.log_objects);
}
END_TEST

/* Commit n is of n days after 2026-11-20 03:00, each an object; a base behind every fifth. */
static void fifty_days(void) {
  for (int n = 1; n <= 50; n++) {
    commit(1, DAY, true);
    if (n % 5 == 0) back_up(true);
  }
}

START_TEST(all_goes_that_no_kept_moment_needs) {
  char lsns[200] = "";
  fifty_days();
  keep("1d,1m"); /* 2026-12-01 is behind LSN 10, 2027-01-01 behind 41 */
  struct view v = look(THINNED);
  for (size_t i = 0; i < v.bases.count; i++) sprintf(lsns + strlen(lsns), "B%d ", (int)v.bases.all[i].pos.lsn);
  for (size_t i = 0; i < v.c.object_count; i++) sprintf(lsns + strlen(lsns), "%d ", (int)v.c.objects[i].h.to.lsn);
  ck_assert_str_eq(lsns, "B10 B40 B45 B50 11 41 42 46 47 48 49 50 ");
  ck_assert(removed.bases == 6 && removed.base_bytes == 30 && removed.log_objects == 42);
  view_free(&v);
}
END_TEST

START_TEST(a_clock_that_is_years_ahead_makes_nothing_old) {
  fifty_days();
  OK(keep_at("60d", at("2038-01-01T00:00Z"), UINT32_MAX));
  ck_assert(!removed.bases && !removed.log_objects);
}
END_TEST

START_TEST(a_running_backup_keeps_its_pieces_and_one_that_is_long_dead_does_not) {
  struct buf bytes = {0};
  commit(1, DAY, true);
  const struct base_name chunk = back_up(false);
  commit(1, 13 * DAY, true);
  keep("0d");
  OK(bucket_get(buckets[THINNED], chunk.text, 5, &bytes));
  commit(1, 2 * DAY, true);
  keep("0d");
  ck_assert_int_eq(bucket_get(buckets[THINNED], chunk.text, 5, &bytes), DW_NOT_FOUND);
  buf_free(&bytes);
}
END_TEST

START_TEST(nothing_goes_for_a_base_that_is_not_whole_or_beside_one_that_cannot_be_read) {
  fifty_days();
  commit(1, DAY, true);
  const struct base_name chunk = back_up(true);
  OK(bucket_delete(buckets[THINNED], chunk.text));
  ck_assert_int_eq(keep_at("0d", now, 0), DW_CORRUPT);
  OK(bucket_put(buckets[THINNED], chunk.text, "piece", 5));
  OK(bucket_put(buckets[THINNED], archive_name(&history.cluster, "base/1").text, "?", 1));
  ck_assert_int_eq(keep_at("0d", now, 0), DW_CORRUPT);
}
END_TEST

START_TEST(nothing_goes_beside_log_that_only_a_newer_release_reads) {
  struct buf bytes = {0};
  fifty_days();
  commit(1, DAY, false);
  const struct archive_name name = object_name(
      &(struct object_header){.cluster = history.cluster, .from = archive_log_pos(&history, 50), .to = history.end});
  archive_put_object(buckets[WHOLE], &history, 51, 51);
  OK(bucket_get(buckets[WHOLE], name.text, OBJECT_MAX_BYTES, &bytes));
  put_u32(bytes.data + 8, 2);
  put_u64(bytes.data + OBJECT_HEADER_BYTES - 8, hash64(bytes.data, OBJECT_HEADER_BYTES - 8));
  OK(bucket_put(buckets[THINNED], name.text, bytes.data, bytes.len));
  ck_assert_int_eq(keep_at("0d", now, 0), DW_UNSUPPORTED);
  buf_free(&bytes);
}
END_TEST

START_TEST(a_history_that_goes_on_from_a_removed_commit_is_kept) {
  fifty_days();
  keep("0d");
  struct memlog old = history; /* a node that has been off since LSN 20 is promoted */
  archive_log_fork(&history, &old, 20);
  memlog_free(&old);
  epoch++;
  commit(1, HOUR, true);
  back_up(true);
  for (int i = 0; i < 3; i++) commit(1, HOUR, true);
  keep("1d");
  struct view v = look(THINNED);
  const struct timeline_choice stop = stop_at(&v, now - HOUR);
  ck_assert_msg(stop.epoch == 2 && stop.lsn == 23, "LSN %d of epoch %d", (int)stop.lsn, (int)stop.epoch);
  view_free(&v);
}
END_TEST

static void the_backlog_arrives(void) {
  for (dw_lsn lsn = 21; lsn <= 30; lsn++) archive_put_object(buckets[THINNED], &history, lsn, lsn);
}

START_TEST(log_that_arrives_during_the_removal_is_not_judged_by_its_plan) {
  for (int n = 1; n <= 30; n++) {
    commit(1, DAY, n <= 20);
    if (n == 5 || n == 30) back_up(true);
  }
  meanwhile = the_backlog_arrives;
  keep("1w"); /* 2026-12-14 is behind LSN 23 */
  ck_assert(!meanwhile);
  struct view v = look(THINNED);
  ck_assert_uint_eq(stop_at(&v, at("2026-12-14T00:00Z")).lsn, 23);
  view_free(&v);
}
END_TEST

START_TEST(an_epoch_that_is_asked_for_does_not_end_before_an_object_that_cannot_be_read) {
  struct restore_plan plan;
  commit(2, HOUR, true);
  commit(2, HOUR, false);
  const struct object_header last = archive_put_object(buckets[WHOLE], &history, 3, 4);
  OK(bucket_put(buckets[THINNED], object_name(&last).text, "?", 1));
  fail_over();
  commit(2, HOUR, false);
  const struct object_header other = archive_put_object(buckets[WHOLE], &history, 4, 5);
  OK(bucket_put(buckets[WHOLE], object_name(&other).text, "?", 1));
  for (int which = WHOLE; which <= THINNED; which++) {
    struct view v = look(which);
    ck_assert_int_eq(restore_plan_make(&v.c, &v.bases, &(struct timeline_target){.epoch = 1}, &plan),
                     which == WHOLE ? DW_OK : DW_CORRUPT);
    restore_plan_free(&plan);
    view_free(&v);
  }
}
END_TEST

START_TEST(an_epoch_that_is_asked_for_gives_no_time_between_its_log_and_a_later_base) {
  struct restore_plan plan;
  commit(2, HOUR, true);
  commit(2, HOUR, false);
  back_up(true);
  struct view v = look(WHOLE);
  const struct timeline_target target = {TIMELINE_TO_TIME, now - HOUR, 1};
  ck_assert_int_eq(restore_plan_make(&v.c, &v.bases, &target, &plan), DW_NOT_FOUND);
  restore_plan_free(&plan);
  view_free(&v);
}
END_TEST

static dw_lsn locked_from;

/* Log and manifests from that LSN on, and all markers and indexes. Chunks are older than their manifest. */
static bool is_young(const char *name) {
  struct object_header h;
  if (object_name_parse(name, &h)) return h.to.lsn >= locked_from;
  if (strstr(name, "/base/")) return strtoull(strrchr(name, '/') + 1, NULL, 10) >= locked_from;
  return !strstr(name, "/pieces/");
}

static void lock_from(dw_lsn lsn) {
  snprintf(mortal.url, sizeof mortal.url, "s3://write-once");
  locked = is_young;
  locked_from = lsn;
  changes_left = UINT32_MAX;
}

static struct verify_report verified(void) {
  struct verify_report report;
  OK(verify_cluster(buckets[THINNED], &history.cluster, &(struct verify_options){.all_bytes = true}, &report));
  ck_assert_msg(report.problems == 0, "%.*s", (int)report.lines.len, (const char *)report.lines.data);
  buf_free(&report.lines);
  return report;
}

START_TEST(retention_reports_only_unlocked_objects_and_leaves_locked_ones_restorable) {
  for (int day = 1; day <= 12; day++) {
    if (day == 5) fail_over();
    commit(2, DAY / 2, true);
    back_up(true);
  }
  for (dw_lsn lsn = 1; lsn < history.end.lsn; lsn += 3) {
    const struct verify_report before = verified();
    lock_from(lsn);
    keep("0d");
    const struct verify_report after = verified();
    ck_assert_uint_gt(removed.locked, 0);
    ck_assert_uint_eq(removed.bases, before.bases - after.bases);
    ck_assert_uint_eq(removed.base_bytes, before.base_bytes - after.base_bytes);
    ck_assert_uint_eq(removed.log_objects, before.objects - after.objects);
    ck_assert_uint_eq(removed.log_bytes, before.bytes - after.bytes);
    ck_assert_uint_le(after.first_lsn, lsn);
    ck_assert_uint_ge(after.first_lsn + 2, lsn);
  }
  locked = NULL;
  keep("0d");
  ck_assert_uint_eq(removed.locked, 0);
  ck_assert_uint_eq(verified().bases, 1);
}
END_TEST

START_TEST(a_write_once_bucket_gets_no_merged_objects_and_one_full_index_per_day) {
  struct catalog c = {0};
  lock_from(1);
  now = at("2026-11-20T00:30Z");
  for (int i = 0; i < 30; i++) {
    commit(1, 2 * HOUR, true);
    OK(catalog_load(&c, &mortal, &history.cluster, CATALOG_RECENT));
    OK(merge_round(&c, &(struct merge_limits){OBJECT_CLOSE_BYTES, 3, (uint32_t)(now / DAY)}));
  }
  OK(catalog_load(&c, &mortal, &history.cluster, 0));
  ck_assert_uint_eq(c.object_count, 30);
  ck_assert_uint_eq(UINT32_MAX - changes_left, 2); /* the two indexes */
  for (size_t i = 0; i < c.object_count; i++)
    ck_assert(c.objects[i].indexed == (object_day(&c.objects[i].h) < now / DAY));
  catalog_free(&c);
}
END_TEST

static void ignore(void *arg, const char *sentence) {
  (void)arg, (void)sentence;
}

START_TEST(a_cluster_counts_as_live_until_a_week_after_its_last_commit_or_backup) {
  const struct archive_remove_options o = {.allow_last = true, .say = ignore};
  size_t clusters;
  commit(2, HOUR, true);
  back_up(true);
  commit(1, DAY, true);
  ck_assert_int_eq(archive_remove_cluster(buckets[THINNED], &history.cluster, now + 7 * DAY - 1, &o, &removed),
                   DW_INVALID);
  ck_assert_int_eq(archive_remove_cluster(buckets[THINNED], &history.cluster, now - 8 * DAY, &o, &removed), DW_INVALID);
  now += DAY;
  back_up(false);
  ck_assert_int_eq(archive_remove_cluster(buckets[THINNED], &history.cluster, now + 7 * DAY - 1, &o, &removed),
                   DW_INVALID);
  ck_assert_uint_eq(verified().bases, 1);
  OK(archive_remove_cluster(buckets[THINNED], &history.cluster, now + 7 * DAY, &o, &removed));
  OK(catalog_clusters(buckets[THINNED], NULL, 0, &clusters));
  ck_assert_uint_eq(clusters, 0);
}
END_TEST

START_TEST(a_rule_has_numbers_with_units_each_once) {
  static const char *const wrong[] = {"",      "7",     "d",   "7d,",     "7d 4w", "7x",
                                      "7d,8d", "1h,1d", "-1d", "100001y", "7dd",   "99999999999999999999d"};
  struct retention_policy rule;
  OK(retention_parse("7Y,7d,12M,4w", &rule));
  ck_assert(rule.hours == 168 && rule.weeks == 4 && rule.months == 12 && rule.years == 7);
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
    ck_assert_msg(retention_parse(wrong[i], &rule) == DW_INVALID, "%s", wrong[i]);
}
END_TEST

int main(int argc, char **argv) {
  Suite *s = suite_create("keep");
  TCase *t = tcase_create("keep");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, all_goes_that_no_kept_moment_needs);
  tcase_add_test(t, a_clock_that_is_years_ahead_makes_nothing_old);
  tcase_add_test(t, a_running_backup_keeps_its_pieces_and_one_that_is_long_dead_does_not);
  tcase_add_test(t, nothing_goes_for_a_base_that_is_not_whole_or_beside_one_that_cannot_be_read);
  tcase_add_test(t, nothing_goes_beside_log_that_only_a_newer_release_reads);
  tcase_add_test(t, a_history_that_goes_on_from_a_removed_commit_is_kept);
  tcase_add_test(t, log_that_arrives_during_the_removal_is_not_judged_by_its_plan);
  tcase_add_test(t, an_epoch_that_is_asked_for_does_not_end_before_an_object_that_cannot_be_read);
  tcase_add_test(t, an_epoch_that_is_asked_for_gives_no_time_between_its_log_and_a_later_base);
  tcase_add_test(t, retention_reports_only_unlocked_objects_and_leaves_locked_ones_restorable);
  tcase_add_test(t, a_write_once_bucket_gets_no_merged_objects_and_one_full_index_per_day);
  tcase_add_test(t, a_cluster_counts_as_live_until_a_week_after_its_last_commit_or_backup);
  tcase_add_test(t, a_rule_has_numbers_with_units_each_once);
  tcase_add_loop_test(t, each_promised_moment_restores_as_if_nothing_had_been_removed, 0,
                      argc > 1 ? (int)strtol(argv[1], NULL, 10) : SEEDS);
  suite_add_tcase(s, t);
  return check_main(s);
}
