/* Tests FLUSHDB, both when it deletes keys one by one and when it uses a RocksDB range deletion
 * (engine/apply/apply_v2.h). */
#include <glob.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define OK "+OK\r\n"
#define FEW 10u
#define MUCH 400u
#define VALUE_BYTES_EACH 8000u

static struct cluster_node *const primary = &cluster.node[0], *const follower = &cluster.node[1];

/* k0, k1... of database 0, with values that don't compress. */
static void add_keys(dw_batch *b, unsigned count) {
  uint64_t val[VALUE_BYTES_EACH / 8], n = 0;
  char key[16];
  for (unsigned i = 0; i < count; i++) {
    for (size_t k = 0; k < sizeof val / sizeof *val; k++, n++) val[k] = hash64(&n, sizeof n);
    ck_assert_int_eq(dw_batch_put(b, key, (size_t)snprintf(key, sizeof key, "k%u", i), val, sizeof val), DW_OK);
  }
}

static void fill(unsigned count) {
  dw_batch *b = dw_batch_create();
  add_keys(b, count);
  ck_assert_int_eq(dw_write(primary->e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
}

/* Afterwards all is in files. */
static void restart(void) {
  stop_server();
  node_reopen(primary);
  start_server();
}

static off_t table_bytes(const char *dir) {
  char pattern[600];
  glob_t files = {0};
  struct stat st;
  off_t bytes = 0;
  snprintf(pattern, sizeof pattern, "%s/store-*/*.sst", dir);
  (void)glob(pattern, 0, NULL, &files);
  for (size_t i = 0; i < files.gl_pathc; i++) bytes += stat(files.gl_pathv[i], &st) ? 0 : st.st_size;
  globfree(&files);
  return bytes;
}

static void await_space(const char *dir) {
  AWAIT("the space", table_bytes(dir) < MUCH * VALUE_BYTES_EACH / 10);
}

START_TEST(a_flush_is_one_commit_that_changes_every_key_and_leaves_readers_their_point) {
  const unsigned count = _i ? MUCH : FEW;
  unsigned seen = 0;
  dw_iter *it;
  dw_txn *txn;
  dw_value v;
  talk(fd, "SET other 1\r\nMOVE other 1\r\n", OK ":1\r\n");
  fill(count);
  restart();
  node_follow(follower, primary);
  node_open(follower);
  talk(fd, "SET recent 1\r\nEXISTS k1 k2\r\nWATCH k1\r\n", OK ":2\r\n" OK); /* in front of the files, and cached */
  await_same(primary, follower);
  const long long before = talk_int(fd, "DW.LSN\r\n");
  ck_assert_int_eq(dw_iter_create(primary->e, NULL, &it), DW_OK);
  ck_assert_int_eq(dw_txn_begin(primary->e, NULL, &txn), DW_OK);
  ck_assert_int_eq(dw_txn_get(txn, "never", 5, &v), DW_NOT_FOUND); /* its point is that of its first read */

  talk(fd, "FLUSHDB\r\nEXISTS k1 k2 recent\r\nDBSIZE\r\nMULTI\r\nEXEC\r\n", OK ":0\r\n:0\r\n" OK "*-1\r\n");
  ck_assert_int_eq(talk_int(fd, "DW.LSN\r\n"), before + 1);
  await_same(primary, follower);
  ck_assert_str_eq(node_get(follower, NULL, "k1"), "DW_NOT_FOUND");
  await_space(follower->dir);
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) seen++;
  ck_assert_uint_eq(seen, count + 1);
  ck_assert_int_eq(dw_txn_get(txn, "k3", 2, &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_txn_put(txn, "x", 1, "", 0), DW_OK);
  ck_assert_int_eq(dw_txn_commit(txn, NULL, NULL), DW_CONFLICT);
  ck_assert_int_gt(table_bytes(primary->dir), (off_t)count * VALUE_BYTES_EACH);
  dw_txn_destroy(txn);
  dw_iter_destroy(it);
  await_space(primary->dir);
  talk(fd, "SELECT 1\r\nEXISTS other\r\n", OK ":1\r\n");
}
END_TEST

/* In one memtable with the range: that is where RocksDB's hints for insertions would lose them. */
START_TEST(of_one_commit_stays_what_is_put_behind_its_last_flush) {
  dw_batch *b = dw_batch_create();
  talk(fd, "FLUSHDB\r\n", OK);
  fill(MUCH);
  for (unsigned count = 6; count > 2; count -= 2) {
    add_keys(b, count);
    ck_assert_int_eq(batch_delete_range(b, NS_USER, NULL), DW_OK);
  }
  add_keys(b, 2);
  ck_assert_int_eq(dw_write(primary->e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  for (int i = 0; i < 2; i++) {
    if (i) restart();
    talk(fd, "KEYS *\r\nEXISTS k0 k1 k2 k5 k9\r\n", "*2\r\n$2\r\nk0\r\n$2\r\nk1\r\n:2\r\n");
  }
}
END_TEST

START_TEST(a_transaction_that_examines_too_many_keys_writes_nothing) {
  enum { KEYS = 20000, LIMIT = 1000000 };
  char reply[400];
  dw_batch *b = dw_batch_create();
  for (uint32_t key = 0; key < KEYS; key++) ck_assert_int_eq(dw_batch_put(b, &key, sizeof key, "", 0), DW_OK);
  ck_assert_int_eq(dw_write(primary->e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  talk(fd, "MULTI\r\nSET a 1\r\n", OK "+QUEUED\r\n");
  for (int i = 0; i < LIMIT / KEYS; i++) talk(fd, "DBSIZE\r\n", "+QUEUED\r\n");
  talk_send(fd, "EXEC\r\n");
  talk_reply(fd, reply, sizeof reply);
  ck_assert_msg(strstr(reply, "at most 1000000 keys"), "%s", reply);
  talk(fd, "EXISTS a\r\nMULTI\r\nSET a 1\r\nFLUSHDB\r\nSET b 1\r\nDBSIZE\r\nEXEC\r\n",
       ":0\r\n" OK "+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*4\r\n" OK OK OK ":1\r\n");
}
END_TEST

START_TEST(space_that_a_snapshot_has_kept_until_the_end_comes_back_after_the_next_start) {
  dw_snapshot *snapshot;
  fill(MUCH);
  restart();
  ck_assert_int_eq(dw_snapshot_create(primary->e, NULL, &snapshot), DW_OK);
  talk(fd, "FLUSHALL\r\n", OK);
  restart();
  dw_snapshot_destroy(snapshot);
  await_space(primary->dir);
}
END_TEST

static atomic_bool is_reading;

static void *read_missing_keys(void *engine) {
  dw_value v;
  for (uint64_t key = 0; is_reading; key++) (void)dw_get(engine, NULL, &key, sizeof key, &v);
  return NULL;
}

/* A read may be the last user of the files that the compaction has replaced. */
START_TEST(space_comes_back_although_reads_go_on) {
  pthread_t readers[4];
  fill(MUCH);
  restart();
  is_reading = true;
  for (size_t i = 0; i < 4; i++) ck_assert_int_eq(pthread_create(&readers[i], NULL, read_missing_keys, primary->e), 0);
  talk(fd, "FLUSHALL\r\n", OK);
  await_space(primary->dir);
  is_reading = false;
  for (size_t i = 0; i < 4; i++) pthread_join(readers[i], NULL);
}
END_TEST

START_TEST(a_flush_that_was_answered_outlasts_kill_9) {
  struct daemon_proc d = {.exe = "dabbawal-primary"};
  fill(MUCH);
  stop_server();
  node_close(primary);
  snprintf(d.data, sizeof d.data, "%s", primary->dir);
  snprintf(d.log, sizeof d.log, "%s/daemon.log", cluster.root);
  daemon_start(&d);
  const int to = talk_connect((uint16_t)d.resp_port);
  talk(to, "SET before 1\r\nFLUSHDB\r\nSET k1 1\r\n", OK OK OK);
  daemon_kill9(&d);
  close(to);
  node_open(primary);
  start_server();
  talk(fd, "DW.READ SETTLED\r\nKEYS *\r\n", OK "*1\r\n$2\r\nk1\r\n");
  await_space(primary->dir);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_flush");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_loop_test(t, a_flush_is_one_commit_that_changes_every_key_and_leaves_readers_their_point, 0, 2);
  tcase_add_test(t, of_one_commit_stays_what_is_put_behind_its_last_flush);
  tcase_add_test(t, a_transaction_that_examines_too_many_keys_writes_nothing);
  tcase_add_test(t, space_that_a_snapshot_has_kept_until_the_end_comes_back_after_the_next_start);
  tcase_add_loop_test(t, space_comes_back_although_reads_go_on, 0, 3);
  tcase_add_test(t, a_flush_that_was_answered_outlasts_kill_9);
  suite_add_tcase(s, t);
  return check_main(s);
}
