/* Tests recovery from a full disk on a real file system: deletes, expiry, a flush, a restart, state files and
 * followers.
 *
 * Each test mounts a small tmpfs in its own mount namespace, and is skipped where that is not permitted. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "dabbawal_collections.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/maintenance/disk_space.h"
#include "engine/maintenance/forecast.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/faults/own_mounts.h"
#include "wal/base/files/reserve_file.h"

#define VALUE_BYTES 50000u
#define MIB (1ull << 20)

static struct cluster cluster;
static struct cluster_node *const primary = &cluster.node[0], *const follower = &cluster.node[1];
static char disk[400];
static bool mounted;
static uint64_t whole_reserve; /* its size when the disk was first filled */

static void setup(void) {
  test_clock_start();
  mounted = own_mounts(); /* before there are threads */
  whole_reserve = 0;
  cluster_init(&cluster);
  snprintf(disk, sizeof disk, "%s/disk", cluster.root);
  ck_assert_int_eq(mkdir(disk, 0755), 0);
  mounted = mounted && mount("tmpfs", disk, "tmpfs", 0, "size=32m") == 0;
  if (!mounted) fprintf(stderr, "skipped: mount is not permitted here\n");
  for (struct cluster_node *n = primary; n <= follower; n++) {
    n->opt.segment_bytes = n->opt.memtable_bytes = MIB;
    n->opt.mode = DW_ASYNC;
    n->opt.ack_timeout_ms = AWAIT_MS;
  }
}

static void teardown(void) {
  test_clock_end();
  if (follower->e) node_close(follower);
  if (primary->e) node_close(primary);
  if (mounted) umount2(disk, MNT_DETACH);
  cluster_free(&cluster);
}

static void open_on_disk(struct cluster_node *n) {
  ck_assert_int_lt(snprintf(n->dir, sizeof n->dir, "%s/db", disk), sizeof n->dir);
  node_open(n);
}

static uint64_t free_bytes(void) {
  struct statvfs fs;
  ck_assert_int_eq(statvfs(disk, &fs), 0);
  return (uint64_t)fs.f_bavail * fs.f_frsize;
}

/* Takes all free space, as another program would. */
static void fill_disk(void) {
  static const char zeros[65536];
  char path[500];
  snprintf(path, sizeof path, "%s/other", disk);
  const int fd = open(path, O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0600);
  ck_assert_int_ge(fd, 0);
  while (write(fd, zeros, sizeof zeros) > 0) continue;
  close(fd);
}

static bool uses_reserve(const struct cluster_node *n) {
  return reserve_file_size(env_posix(), n->dir) < whole_reserve;
}

/* Like fill_disk, but takes nothing while the node uses its reserve. A flush that fails makes the node release a part
 * of it, and no node can recover if another program takes that too. */
static void fill_beside_reserve(const struct cluster_node *n) {
  char path[500];
  struct stat before = {0};
  if (!whole_reserve) whole_reserve = reserve_file_size(env_posix(), n->dir);
  if (uses_reserve(n)) return;
  snprintf(path, sizeof path, "%s/other", disk);
  (void)stat(path, &before);
  fill_disk();
  if (before.st_size && uses_reserve(n)) ck_assert_int_eq(truncate(path, before.st_size), 0);
}

static const char *random_value(void) {
  static char value[VALUE_BYTES];
  ck_assert_int_eq(env_posix()->ops->random(env_posix(), value, sizeof value), DW_OK);
  return value;
}

static int put(unsigned key) {
  return dw_put(primary->e, NULL, &key, sizeof key, random_value(), VALUE_BYTES, NULL);
}

static bool has(struct cluster_node *n, unsigned key) {
  return dw_get_deadline(n->e, NULL, &key, sizeof key, NULL, &(uint64_t){0}) == DW_OK;
}

static int delete_keys(unsigned from, unsigned to) {
  dw_batch *b = dw_batch_create();
  for (unsigned key = from; key < to; key++) ck_assert_int_eq(dw_batch_delete(b, &key, sizeof key), DW_OK);
  const int rc = dw_write(primary->e, NULL, b, NULL);
  dw_batch_destroy(b);
  return rc;
}

static int flush_all(void) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(batch_delete_range(b, NS_USER, NULL), DW_OK);
  int rc = engine_format_ahead(primary->e, true);
  if (rc == DW_OK) rc = dw_write(primary->e, NULL, b, NULL);
  dw_batch_destroy(b);
  return rc;
}

#define KEYS 160u
#define LIFE_MS 30000u

/* Writes 8 MB, and waits until the node has a reserve for them. life_ms 0: the keys do not expire. */
static void put_keys(struct cluster_node *on_disk, uint64_t life_ms) {
  for (unsigned key = 0; key < KEYS; key++)
    AWAIT("a put", (life_ms ? dw_put_for(primary->e, NULL, &key, sizeof key, random_value(), VALUE_BYTES, life_ms, NULL)
                            : put(key)) == DW_OK);
  AWAIT("the reserve", reserve_file_size(env_posix(), on_disk->dir) >= 3 * MIB);
  /* No flush may be under way when the disk is filled. It would use a part of the reserve, which fill_disk then takes.
   */
  if (on_disk == follower) await_same(primary, follower);
  node_reopen(on_disk);
}

/* Also uses up the log's open segment, so that the next write needs a new file however small it is. */
static void fill_until_refused(void) {
  for (size_t bytes = VALUE_BYTES; bytes; bytes /= 16) {
    int rc;
    do fill_beside_reserve(primary);
    while ((rc = dw_put(primary->e, NULL, "x", 1, random_value(), bytes, NULL)) == DW_OK);
    ck_assert_msg(rc == DW_NO_SPACE, "%s: %s", dw_rc_name(rc), dw_last_error());
  }
}

static void await_writable(void) {
  AWAIT("the space to come back", free_bytes() > 3 * MIB && put(UINT32_MAX) == DW_OK);
  AWAIT("the problem to end", !(dw_problems(primary->e, NULL, 0) & DW_PROBLEM_DISK_FULL));
}

enum { BY_DELETE, BY_FLUSH, BY_EXPIRY, AFTER_RESTART, WAYS };

START_TEST(writes_resume_after_keys_are_removed_with_no_free_bytes) {
  if (!mounted) return;
  open_on_disk(primary);
  put_keys(primary, _i == BY_EXPIRY ? LIFE_MS : 0);
  if (_i != BY_EXPIRY)
    fill_until_refused();
  else
    fill_disk();
  if (_i == AFTER_RESTART) {
    (void)dw_close(primary->e); /* the closing mark may not fit */
    primary->e = NULL;
    fill_beside_reserve(primary);
    node_open(primary);
  }
  /* If a flush of the store has run out of space, even deletes are refused until the store is reopened. */
  if (_i == BY_EXPIRY)
    test_clock_skip_ms(LIFE_MS);
  else
    AWAIT("the delete", (_i == BY_FLUSH ? flush_all() : delete_keys(1, KEYS)) == DW_OK);
  AWAIT("the keys to be gone", !has(primary, KEYS - 1));
  await_writable();
  node_reopen(primary);
  ck_assert_int_eq(has(primary, 0), _i == BY_DELETE || _i == AFTER_RESTART);
  ck_assert(!has(primary, 1) && has(primary, UINT32_MAX));
}
END_TEST

static int put_field(unsigned name) {
  const dw_field field = {{&name, sizeof name}, {random_value(), VALUE_BYTES}};
  return dw_hash_put(primary->e, NULL, NULL, "h", 1, &field, 1, NULL, NULL);
}

/* The highest slots go first, so that no value has to move. */
static int delete_fields(void) {
  unsigned names[KEYS - 1];
  dw_bytes list[KEYS - 1];
  for (unsigned i = 0; i < KEYS - 1; i++) names[i] = KEYS - 1 - i, list[i] = (dw_bytes){&names[i], sizeof *names};
  return dw_hash_delete(primary->e, NULL, NULL, "h", 1, list, KEYS - 1, NULL, NULL);
}

START_TEST(writes_resume_after_a_large_hash_or_its_fields_are_removed_with_no_free_bytes) {
  if (!mounted) return;
  open_on_disk(primary);
  for (unsigned name = 0; name < KEYS; name++) AWAIT("a put", put_field(name) == DW_OK);
  AWAIT("the reserve", reserve_file_size(env_posix(), primary->dir) >= 3 * MIB);
  node_reopen(primary);
  fill_until_refused();
  ck_assert_int_eq(put_field(KEYS), DW_NO_SPACE);
  AWAIT("the delete", (_i ? delete_fields() : flush_all()) == DW_OK);
  await_writable();
}
END_TEST

/* Here compactions stop fitting before the disk is full. */
START_TEST(a_disk_that_the_data_has_filled_accepts_deletes_and_then_writes) {
  if (!mounted) return;
  open_on_disk(primary);
  unsigned keys = 0;
  /* A compaction may make room again, so only a long run of refusals means that the disk is full. */
  for (unsigned refusals = 0; refusals < 800; poll(NULL, 0, 2)) {
    const int rc = put(keys);
    ck_assert_msg(rc == DW_OK || rc == DW_NO_SPACE, "%s: %s", dw_rc_name(rc), dw_last_error());
    keys += rc == DW_OK;
    refusals = rc == DW_OK ? 0 : refusals + 1;
  }
  AWAIT("the delete", delete_keys(keys / 8, keys) == DW_OK);
  AWAIT("the space to come back", free_bytes() > 18 * MIB);
  await_writable();
  for (unsigned key = 0; key < keys; key++) ck_assert_int_eq(has(primary, key), key < keys / 8);
}
END_TEST

/* The delete is larger than the last refused put, so it needs a new segment. Its keys do not exist: it frees nothing.
 */
static bool delete_borrows(void) {
  fill_until_refused();
  return delete_keys(KEYS, KEYS + 100) == DW_OK;
}

START_TEST(space_that_a_delete_has_borrowed_is_not_given_to_puts) {
  if (!mounted) return;
  open_on_disk(primary);
  put_keys(primary, 0);
  AWAIT("a put to be refused although it fits in the segment that a delete has opened",
        delete_borrows() && dw_put(primary->e, NULL, "x", 1, "", 0, NULL) == DW_NO_SPACE);
  ck_assert_msg(strstr(dw_last_error(), "No space left"), "%s", dw_last_error());
  ck_assert(dw_problems(primary->e, NULL, 0) & DW_PROBLEM_DISK_FULL);
}
END_TEST

/* The file can also be smaller without a loan, for example after a state file was saved. The node reports no problem
 * then, and the test must go on filling the disk. */
static bool has_lent_reserve(const struct cluster_node *n) {
  const uint64_t size = reserve_file_size(env_posix(), n->dir); /* a loan begins before the file shrinks */
  engine_lock(n->e);
  const bool lent = disk_space_deletes_only(n->e);
  engine_unlock(n->e);
  if (!lent && size < whole_reserve) whole_reserve = size;
  return lent;
}

START_TEST(a_full_follower_gets_past_puts_to_the_deletes_and_frees_its_space) {
  if (!mounted) return;
  node_open(primary);
  node_follow(follower, primary);
  open_on_disk(follower);
  put_keys(follower, 0);
  await_same(primary, follower);
  while (!(dw_problems(follower->e, NULL, 0) & DW_PROBLEM_DISK_FULL)) {
    fill_beside_reserve(follower);
    ck_assert_int_eq(put(0), DW_OK);
    AWAIT("the follower", has(follower, 0));
    await_same(primary, follower);
    /* Further puts could use up their half of the reserve before the next measurement. */
    AWAIT("the report", !has_lent_reserve(follower) || dw_problems(follower->e, NULL, 0) & DW_PROBLEM_DISK_FULL);
  }
  ck_assert_int_eq(put(1), DW_OK);
  ck_assert_int_eq(delete_keys(2, KEYS), DW_OK);
  await_same(primary, follower);
  AWAIT("the follower to have space", !(dw_problems(follower->e, NULL, 0) & DW_PROBLEM_DISK_FULL));
  assert_equal_data(primary, follower);
}
END_TEST

START_TEST(a_hold_can_be_set_and_released_with_no_free_bytes) {
  if (!mounted) return;
  node_open(primary);
  node_follow(follower, primary);
  follower->opt.apply_delay_ms = 1;
  open_on_disk(follower);
  put_keys(follower, 0);
  await_same(primary, follower);
  fill_disk();
  int rc = dw_hold_at(follower->e, &(dw_hold){.kind = DW_HOLD_LSN, .at = 1000});
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  fill_disk();
  rc = dw_hold_at(follower->e, NULL);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
}
END_TEST

static uint64_t store_bytes(void) {
  struct disk_usage_report node_forecast;
  engine_disk_usage(primary->e, &node_forecast);
  return node_forecast.store_bytes;
}

START_TEST(an_idle_node_frees_the_space_of_deleted_keys) {
  node_open(primary);
  for (unsigned key = 0; key < 60; key++) ck_assert_int_eq(put(key), DW_OK);
  node_reopen(primary); /* all values are in files */
  AWAIT("the files to be counted", store_bytes() > 2 * MIB);
  ck_assert_int_eq(delete_keys(1, 60), DW_OK);
  AWAIT("the space to come back", store_bytes() < MIB / 4);
  ck_assert(has(primary, 0));
}
END_TEST

static struct cluster_node *tight; /* the node on the disk, after open_on_tight_disk */

static struct store_health health(void) {
  struct store_health h = {0};
  struct store_ref *ref = store_ref_get(tight->e);
  ref->store->ops->health(ref->store, &h);
  store_ref_put(ref);
  return h;
}

static int flush_store(void) {
  struct store_ref *ref = store_ref_get(tight->e);
  const int rc = ref->store->ops->flush(ref->store, true);
  store_ref_put(ref);
  return rc;
}

/* The new file spans all keys, so its compaction rewrites the whole store. */
static void add_file(void) {
  for (unsigned key = 0; key < KEYS; key += KEYS - 1)
    ck_assert_msg(dw_put(primary->e, NULL, &key, sizeof key, "", 0, NULL) == DW_OK, "%s", dw_last_error());
  if (tight == primary) {
    ck_assert_msg(flush_store() == DW_OK, "%s", dw_last_error());
    return;
  }
  await_same(primary, follower);
  AWAIT("a flush", flush_store() == DW_OK); /* with many files, it is refused while a compaction is retried */
}

/* Leaves 8 MB of compacted data, and 4 MiB of free space. Removing the file `other` frees more. */
static void open_on_tight_disk(struct cluster_node *n, char *other, size_t cap) {
  tight = n;
  open_on_disk(n);
  put_keys(n, 0);
  struct store_ref *ref = store_ref_get(n->e);
  ck_assert_int_eq(ref->store->ops->rewrite(ref->store, NULL), DW_OK);
  store_ref_put(ref);
  AWAIT("the old files to be removed", health().sst_bytes < 9 * MIB && free_bytes() > 16 * MIB);
  snprintf(other, cap, "%s/other", disk);
  const int fd = open(other, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
  ck_assert_int_eq(posix_fallocate(fd, 0, (off_t)(free_bytes() - 4 * MIB)), 0);
  close(fd);
}

/* Fails if the node was harmed first. */
static bool compaction_waits(void) {
  const struct store_health h = health();
  ck_assert_msg(free_bytes() > MIB / 2, "a compaction has filled the disk");
  ck_assert_uint_eq(h.background_errors, 0);
  return h.rewrite_lacks_bytes > 0;
}

START_TEST(an_automatic_compaction_that_does_not_fit_leaves_space_for_writes) {
  if (!mounted) return;
  char other[500];
  open_on_tight_disk(primary, other, sizeof other);
  while (health().unmerged_files < STORE_MERGE_FILES) add_file();
  AWAIT("the compaction to wait", compaction_waits());
  while (health().unmerged_files <= STORE_MERGE_FILES + 1) add_file();
  AWAIT("writes to be refused with the reason",
        dw_put(primary->e, NULL, "x", 1, "", 0, NULL) == DW_NO_SPACE && strstr(dw_last_error(), "for a compaction"));
  AWAIT("a delete", delete_keys(0, 1) == DW_OK);
  ck_assert_int_eq(unlink(other), 0);
  await_writable();
  AWAIT("the compaction", health().unmerged_files < STORE_MERGE_FILES && !compaction_waits());
}
END_TEST

#define STALL_FILES 70u /* with so many, RocksDB stops writes while compactions are on */
enum { UNTIL_FULL, UNTIL_FILES_PILE_UP, ENDS };

START_TEST(a_follower_whose_compaction_waits_catches_up_once_there_is_space) {
  if (!mounted) return;
  char other[500];
  node_open(primary);
  node_follow(follower, primary);
  open_on_tight_disk(follower, other, sizeof other);
  while (health().unmerged_files < STORE_MERGE_FILES) add_file();
  AWAIT("the compaction to wait", compaction_waits());
  while (health().unmerged_files <= STORE_MERGE_FILES + 1) add_file();
  if (_i == UNTIL_FULL) {
    for (unsigned key = 0; key < KEYS; key++) AWAIT("a put", put(KEYS + key) == DW_OK);
    AWAIT("the follower to stop", dw_problems(follower->e, NULL, 0) & DW_PROBLEM_DISK_FULL);
    ck_assert(!has(follower, 2 * KEYS - 1));
  } else {
    for (unsigned i = 0; i < STALL_FILES; i++) add_file();
  }
  ck_assert_int_eq(unlink(other), 0);
  ck_assert_int_eq(mount("tmpfs", disk, "tmpfs", MS_REMOUNT, "size=96m"), 0);
  AWAIT("a put", put(0) == DW_OK);
  await_same(primary, follower);
  AWAIT("the compaction", health().unmerged_files < STORE_MERGE_FILES && !health().compactions_held);
  AWAIT("the problem to end", !(dw_problems(follower->e, NULL, 0) & DW_PROBLEM_DISK_FULL));
  assert_equal_data(primary, follower);
}
END_TEST

/* Returns true if the compaction waits. */
static bool reclaim_and_write(void) {
  struct store_ref *ref = store_ref_get(primary->e);
  ref->store->ops->reclaim(ref->store, STORE_RECLAIM_IDLE);
  store_ref_put(ref);
  ck_assert_msg(dw_put(primary->e, NULL, "x", 1, "", 0, NULL) == DW_OK, "%s", dw_last_error());
  return compaction_waits();
}

START_TEST(a_compaction_for_deletes_that_does_not_fit_waits_for_space) {
  if (!mounted) return;
  char other[500];
  open_on_tight_disk(primary, other, sizeof other);
  ck_assert_int_eq(delete_keys(0, KEYS / 5), DW_OK);
  AWAIT("the compaction to wait", reclaim_and_write());
  ck_assert_int_eq(unlink(other), 0);
  AWAIT("the space to come back", !reclaim_and_write() && health().sst_bytes < 7 * MIB);
}
END_TEST

int main(void) {
  Suite *s = suite_create("ways out of a full disk");
  TCase *t = tcase_create("full");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, writes_resume_after_keys_are_removed_with_no_free_bytes, 0, WAYS);
  tcase_add_loop_test(t, writes_resume_after_a_large_hash_or_its_fields_are_removed_with_no_free_bytes, 0, 2);
  tcase_add_test(t, a_disk_that_the_data_has_filled_accepts_deletes_and_then_writes);
  tcase_add_test(t, space_that_a_delete_has_borrowed_is_not_given_to_puts);
  tcase_add_test(t, a_full_follower_gets_past_puts_to_the_deletes_and_frees_its_space);
  tcase_add_test(t, a_hold_can_be_set_and_released_with_no_free_bytes);
  tcase_add_test(t, an_idle_node_frees_the_space_of_deleted_keys);
  suite_add_tcase(s, t);
  t = tcase_create("compactions");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, an_automatic_compaction_that_does_not_fit_leaves_space_for_writes);
  tcase_add_test(t, a_compaction_for_deletes_that_does_not_fit_waits_for_space);
  suite_add_tcase(s, t);
  t = tcase_create("follower");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_loop_test(t, a_follower_whose_compaction_waits_catches_up_once_there_is_space, 0, ENDS);
  suite_add_tcase(s, t);
  return check_main(s);
}
