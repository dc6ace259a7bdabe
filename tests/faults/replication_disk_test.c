/* A primary on a real file system that fills up, and on one that turns read-only: no injected errors, but what kernel
 * and RocksDB make of them.
 *
 * A file system of the test's own is mounted in a namespace of its process; where that is not permitted the tests say
 * that they were skipped.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "dabbawal.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/faults/own_mounts.h"
#include "tests/support/faults/proxy.h"
#include "wal/base/env.h"
#include "wal/base/files/reserve_file.h"

static char root[200], disk[256], dir[300], ballast[300];
static dw_options options;
static dw_write_options write_options;
static dw_engine *e;
static bool mounted;

static void quiet(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
}

/* One that copies on write: a small btrfs in a file. */
static bool mount_btrfs(const char *at) {
  char cmd[1200];
  snprintf(cmd, sizeof cmd,
           "truncate -s 160M %s.img && mkfs.btrfs -q %s.img >/dev/null 2>&1 && mount -o loop %s.img %s "
           "2>/dev/null",
           at, at, at, at);
  return system(cmd) == 0;
}

static void setup(void) {
  snprintf(root, sizeof root, "%s/dw-disk-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(disk, sizeof disk, "%s/disk", root);
  snprintf(dir, sizeof dir, "%s/db", disk);
  snprintf(ballast, sizeof ballast, "%s/ballast", disk);
  ck_assert_int_eq(mkdir(disk, 0755), 0);
  mounted = own_mounts() && mount("tmpfs", disk, "tmpfs", 0, "size=24m") == 0;
  if (!mounted) fprintf(stderr, "skipped: mount is not permitted here\n");
  dw_options_init(&options);
  options.segment_bytes = 1u << 20;
  options.memtable_bytes = 1u << 20;
  options.ack_timeout_ms = AWAIT_MS;
  options.log = quiet;
  write_options = (dw_write_options){0};
}

static void teardown(void) {
  if (mounted) umount2(disk, MNT_DETACH);
  env_remove_tree(env_posix(), root);
}

static void open_engine(void) {
  int rc = dw_open(dir, &options, &e);
  ck_assert_msg(rc == DW_OK, "open: %s: %s", dw_rc_name(rc), dw_last_error());
}

static int put(int i, dw_lsn *lsn) {
  static char val[10000];
  for (size_t k = 0; k < sizeof val; k++) val[k] = (char)(rand() >> 8);
  memcpy(val, &i, sizeof i);
  return dw_put(e, &write_options, &i, sizeof i, val, sizeof val, lsn);
}

static int get(int i) {
  dw_value v;
  int rc = dw_get(e, NULL, &i, sizeof i, &v);
  if (rc) return rc;
  ck_assert(v.size == 10000 && memcmp(v.data, &i, sizeof i) == 0);
  dw_value_release(&v);
  return DW_OK;
}

START_TEST(a_full_disk_refuses_writes_serves_reads_and_takes_writes_again_once_there_is_space) {
  if (!mounted) return;
  int fd = open(ballast, O_CREAT | O_RDWR, 0644), i = 0, full = 0;
  ck_assert_int_eq(posix_fallocate(fd, 0, 14 << 20), 0);
  open_engine();
  static char state[5000]; /* 1: answered OK, 2: in doubt, 3: not done */
  dw_lsn lsn;
  while (full < 5) {
    ck_assert_int_lt(i, 4000);
    int rc = put(i, &lsn);
    if (rc) ck_assert_msg(rc == DW_NO_SPACE || rc == DW_TIMEOUT, "put %d: %s: %s", i, dw_rc_name(rc), dw_last_error());
    if (rc == DW_NO_SPACE) ck_assert_ptr_nonnull(strstr(dw_last_error(), dir));
    full += rc == DW_NO_SPACE;
    state[i++] = rc == DW_OK ? 1 : lsn ? 2 : 3;
    write_options.timeout_ms = 300; /* only the first write must succeed; the others may wait for space in vain */
  }
  ck_assert_int_eq(get(0), DW_OK);
  dw_status s;
  dw_status_get(e, &s);
  if (s.failed)
    ck_assert_ptr_nonnull(strstr(s.error, "No space left")); /* the store; a log without space just refuses */
  ck_assert_int_eq(ftruncate(fd, 0), 0);
  int rc = DW_OK;
  for (int tries = 0; tries < 200; tries++) { /* RocksDB looks for space every few seconds */
    rc = put(i, &lsn);
    state[i++] = rc == DW_OK ? 1 : lsn ? 2 : 3;
    if (rc == DW_OK) break;
    nanosleep(&(struct timespec){0, 100000000}, NULL);
  }
  ck_assert_msg(rc == DW_OK, "no writes although there is space: %s: %s", dw_rc_name(rc), dw_last_error());
  ck_assert_int_eq(dw_close(e), DW_OK);
  open_engine();
  for (int k = 0; k < i; k++) {
    rc = get(k);
    ck_assert_msg(state[k] == 2 || (rc == DW_OK) == (state[k] == 1), "write %d ended in state %d, now: %s", k, state[k],
                  dw_rc_name(rc));
  }
  ck_assert_int_eq(dw_close(e), DW_OK);
  close(fd);
}
END_TEST

/* Zeroed or not, what the log writes into takes new space there. */
START_TEST(a_full_btrfs_refuses_writes_and_takes_them_again_opened_anew_or_not) {
  if (mounted) umount2(disk, MNT_DETACH);
  if (!mounted || !mount_btrfs(disk)) {
    mounted = false;
    fprintf(stderr, "skipped: no btrfs can be made and mounted here\n");
    return;
  }
  options.durability = DW_DURABILITY_OS;
  const int fd = open(ballast, O_CREAT | O_RDWR, 0644);
  off_t held = 0;
  while (posix_fallocate(fd, held, 1 << 20) == 0) held += 1 << 20;
  ck_assert_int_eq(ftruncate(fd, held - (12 << 20)), 0);
  open_engine();
  ck_assert_uint_gt(reserve_file_size(env_posix(), dir), 0); /* the writes may be faster than the background job */
  dw_lsn lsn;
  int i = 0, rc;
  while ((rc = put(i, &lsn)) == DW_OK) i++;
  const int last = i;
  ck_assert_msg(rc == DW_NO_SPACE && !lsn, "put %d: %s: %s", i, dw_rc_name(rc), dw_last_error());
  while (posix_fallocate(fd, held, 4096) == 0) held += 4096; /* others take what is left */
  ck_assert_int_eq(put(i, &lsn), DW_NO_SPACE);
  ck_assert_int_eq(get(0), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  open_engine(); /* by what was kept for it */
  ck_assert_int_eq(get(last - 1), DW_OK);
  ck_assert_int_eq(get(last), DW_NOT_FOUND);
  while ((rc = put(i, &lsn)) == DW_OK) i++;
  ck_assert_msg(rc == DW_NO_SPACE && !lsn, "put %d: %s: %s", i, dw_rc_name(rc), dw_last_error());
  ck_assert_int_eq(ftruncate(fd, 0), 0);
  uint64_t since = now_ms();
  while ((rc = put(i, &lsn)) != DW_OK) {
    ck_assert_msg(now_ms() - since < AWAIT_MS, "still refused: %s: %s", dw_rc_name(rc), dw_last_error());
    nanosleep(&(struct timespec){0, 50000000}, NULL); /* as a client would */
  }
  ck_assert_int_eq(dw_close(e), DW_OK);
  open_engine();
  for (int k = 0; k <= i; k++) ck_assert_int_eq(get(k), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  close(fd);
}
END_TEST

START_TEST(a_disk_that_is_full_from_the_start_is_said_at_open_and_leaves_nothing_in_the_way) {
  if (!mounted) return;
  int fd = open(ballast, O_CREAT | O_RDWR, 0644);
  ck_assert_int_eq(posix_fallocate(fd, 0, (24 << 20) - 16384), 0);
  int rc = dw_open(dir, &options, &e);
  ck_assert_msg(rc == DW_NO_SPACE, "open: %s: %s", dw_rc_name(rc), dw_last_error());
  ck_assert_ptr_nonnull(strstr(dw_last_error(), dir));
  ck_assert_int_eq(ftruncate(fd, 0), 0);
  open_engine();
  ck_assert_int_eq(put(1, NULL), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  close(fd);
}
END_TEST

START_TEST(a_read_only_file_system_is_named_at_open_and_everything_is_there_once_it_is_writable) {
  if (!mounted) return;
  open_engine();
  for (int i = 0; i < 50; i++) ck_assert_int_eq(put(i, NULL), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_int_eq(mount(NULL, disk, NULL, MS_REMOUNT | MS_RDONLY, NULL), 0);
  int rc = dw_open(dir, &options, &e);
  ck_assert_msg(rc == DW_IO, "open: %s: %s", dw_rc_name(rc), dw_last_error());
  ck_assert_msg(strstr(dw_last_error(), dir) && strstr(dw_last_error(), "Read-only"), "%s", dw_last_error());
  ck_assert_int_eq(mount(NULL, disk, NULL, MS_REMOUNT, "size=24m"), 0);
  open_engine();
  for (int i = 0; i < 50; i++) ck_assert_int_eq(get(i), DW_OK);
  ck_assert_int_eq(put(50, NULL), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

/* Connected, alive, and behind by more than the disk holds. */
START_TEST(a_full_disk_lets_go_the_follower_that_holds_the_log_and_goes_on_writing) {
  if (!mounted) return;
  struct cluster c;
  cluster_init(&c);
  struct cluster_node *p = &c.node[0], *f = &c.node[1];
  snprintf(p->dir, sizeof p->dir, "%s", dir);
  p->opt.memtable_bytes = 1u << 20;
  p->opt.retain_bytes = 2u << 20;
  p->opt.peer_timeout_ms = f->opt.peer_timeout_ms = 60000;
  p->opt.mode = DW_ASYNC;
  node_open(p);
  struct proxy *link = proxy_start(p->port);
  node_follow_port(f, proxy_port(link));
  node_open(f);
  await_streaming(p, 1);
  proxy_mode(link, PROXY_STALL);
  uint64_t refused = 0; /* since when */
  e = p->e;
  for (int i = 0; i < 6000; i++) { /* 60 MB on a disk of 24, always the same 100 keys */
    int rc = put(i % 100, NULL);
    ck_assert_msg(rc == DW_OK || rc == DW_NO_SPACE || rc == DW_TIMEOUT, "put %d: %s: %s", i, dw_rc_name(rc),
                  dw_last_error());
    if (rc == DW_OK) {
      refused = 0;
      continue;
    }
    if (!refused) refused = now_ms();
    ck_assert_msg(now_ms() - refused < AWAIT_MS, "put %d: still refused: %s", i, dw_last_error());
    nanosleep(&(struct timespec){0, 50000000}, NULL); /* as a client would */
  }
  proxy_mode(link, PROXY_PASS);
  await_same(p, f);
  assert_equal_data(p, f);
  await_log(f, "bootstrap finished");
  ck_assert(node_logged(p, "the disk is full"));
  cluster_free(&c);
  proxy_stop(link);
}
END_TEST

int main(void) {
  Suite *s = suite_create("disks that fill up or turn read-only");
  TCase *t = tcase_create("disk");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_full_disk_refuses_writes_serves_reads_and_takes_writes_again_once_there_is_space);
  tcase_add_test(t, a_disk_that_is_full_from_the_start_is_said_at_open_and_leaves_nothing_in_the_way);
  tcase_add_test(t, a_read_only_file_system_is_named_at_open_and_everything_is_there_once_it_is_writable);
  tcase_add_test(t, a_full_disk_lets_go_the_follower_that_holds_the_log_and_goes_on_writing);
  suite_add_tcase(s, t);
  t = tcase_create("btrfs");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_full_btrfs_refuses_writes_and_takes_them_again_opened_anew_or_not);
  suite_add_tcase(s, t);
  return check_main(s);
}
