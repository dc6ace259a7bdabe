/* Tests log encryption and key management through the public API (dabbawal_encryption.h). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal_feed.h"
#include "engine/encryption/encryption.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "tests/support/ports.h"

#define KEY_A "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff\n"
#define KEY_B "ffeeddccbbaa99887766554433221100ffeeddccbbaa99887766554433221100\n"

static const char *_Atomic master, *_Atomic follower_master;
static char follower_dir[300], address[32];

static int give_key(void *arg, char *text, size_t capacity, size_t *length) {
  *length = (size_t)snprintf(text, capacity, "%s", atomic_load((const char *_Atomic *)arg));
  return 0;
}

static void setup(void) {
  engine_fixture_start();
  master = KEY_A;
  snprintf(follower_dir, sizeof follower_dir, "%s/follower", root);
  snprintf(address, sizeof address, "127.0.0.1:%d", test_pick_port());
}

static int open_with(const char *text) {
  master = text;
  const dw_master_key key = {.fn = give_key, .arg = (void *)&master};
  return text ? dw_open_encrypted(dir, &options, sizeof options, &key, &e) : dw_open(dir, &options, &e);
}

static void must(int rc) {
  ck_assert_msg(rc == DW_OK, "%s: %s", dw_rc_name(rc), dw_last_error());
}

static void close_primary(void) {
  must(dw_close(e));
  e = NULL;
}

static void teardown(void) {
  if (e) close_primary();
  engine_fixture_end();
}

static dw_engine *follow(const char *text) {
  dw_options o;
  dw_engine *f = NULL;
  const dw_master_key key = {.fn = give_key, .arg = (void *)&follower_master};
  follower_master = text;
  dw_options_init(&o);
  o.role = DW_FOLLOWER;
  o.primary = address;
  must(text ? dw_open_encrypted(follower_dir, &o, sizeof o, &key, &f) : dw_open(follower_dir, &o, &f));
  return f;
}

static int see_block(void *marker, const char *path, uint64_t off, const struct wal_block *b) {
  (void)path, (void)off;
  const char **wanted = marker;
  if (*wanted && memmem(b->bytes, block_total_bytes(&b->h), *wanted, strlen(*wanted))) *wanted = NULL;
  return 0;
}

/* This also shows that verifying the log needs no key. */
static bool log_shows(const char *data, const char *marker) {
  char path[400];
  struct wal_inspect_report report;
  snprintf(path, sizeof path, "%s/wal-000001", data);
  if (access(path, F_OK)) snprintf(path, sizeof path, "%s/wal-000002", data); /* a follower begins with a checkpoint */
  must(wal_inspect(env_posix(), path, &(struct wal_inspect){.on_block = see_block, .arg = (void *)&marker}, &report));
  return !marker;
}

static uint64_t master_id(dw_engine *of) {
  uint64_t id;
  size_t n;
  must(dw_keys_list(of, &id, NULL, 0, &n));
  return id;
}

START_TEST(a_running_cluster_is_encrypted_from_the_moment_it_is_enabled) {
  must(open_with(NULL));
  must(dw_consumer_create(e, NULL, "reader", NULL)); /* otherwise a background job removes the plain log */
  put("before", "plain-marker");
  ck_assert_int_eq(dw_keys_change(e, DW_KEYS_ENABLE), DW_BAD_KEY);
  close_primary();
  must(open_with(KEY_A));
  must(dw_keys_change(e, DW_KEYS_ENABLE));
  put("after", "secret-marker");
  close_primary();
  ck_assert(log_shows(dir, "plain-marker") && !log_shows(dir, "secret-marker"));
  must(open_with(KEY_A));
  expect("before", "plain-marker");
  expect("after", "secret-marker");
}
END_TEST

START_TEST(key_problems_are_not_corruption_and_lose_nothing) {
  char ring[300];
  must(open_with(KEY_A));
  put("k", "secret-marker");
  close_primary();
  ck_assert(!log_shows(dir, "secret-marker"));
  const char *wrong[] = {NULL, KEY_B, "", "not a key"};
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) ck_assert_int_eq(open_with(wrong[i]), DW_BAD_KEY);
  snprintf(ring, sizeof ring, "%s/KEYS", dir);
  uint8_t *bytes;
  size_t n;
  must(env_read_file(env_posix(), ring, 4096, &bytes, &n));
  must(env_write_file_atomic(env_posix(), dir, "KEYS", bytes, n - 1));
  ck_assert_int_eq(open_with(KEY_A), DW_BAD_KEY);
  ck_assert_int_eq(unlink(ring), 0);
  ck_assert_int_eq(open_with(NULL), DW_BAD_KEY);
  ck_assert_int_eq(open_with(KEY_B), DW_BAD_KEY);
  must(env_write_file_atomic(env_posix(), dir, "KEYS", bytes, n));
  free(bytes);
  must(dw_open_read_only_encrypted(dir, NULL, &(dw_master_key){.command = "echo " KEY_A}, &e));
  expect("k", "secret-marker");
}
END_TEST

START_TEST(a_follower_gets_rotated_keys_and_encrypts_after_its_promotion) {
  static char large[300000];
  memset(large, 'x', sizeof large - 1);
  options.listen = address;
  must(open_with(KEY_A));
  dw_engine *f = follow(KEY_A);
  put("first", "secret-marker");
  must(dw_keys_change(e, DW_KEYS_ROTATE_DATA));
  const dw_lsn before = put("large", large);
  AWAIT("the follower", at(f).applied.lsn == before);
  master = follower_master = KEY_B KEY_A;
  must(dw_keys_change(e, DW_KEYS_ROTATE_MASTER));
  must(dw_keys_change(e, DW_KEYS_ROTATE_DATA));
  const dw_lsn last = put("last", "secret-marker");
  AWAIT("the follower", at(f).applied.lsn == last);
  ck_assert_uint_eq(master_id(f), master_id(e));
  close_primary();
  ck_assert_int_eq(open_with(KEY_A), DW_BAD_KEY);
  must(dw_promote(f, &(dw_promote_options){.force = 1}));
  e = f;
  put("promoted", "secret-marker");
  close_primary();
  ck_assert(!log_shows(follower_dir, "secret-marker"));
  snprintf(dir, sizeof dir, "%.250s", follower_dir);
  must(open_with(KEY_B));
  expect("first", "secret-marker");
  expect("large", large);
  expect("promoted", "secret-marker");
}
END_TEST

static bool reports_key_problem(dw_engine *f) {
  static dw_status status;
  must(dw_status_get(f, &status));
  return memmem(&status, sizeof status, "master key", strlen("master key")) != NULL;
}

START_TEST(a_follower_without_the_key_acknowledges_nothing_encrypted) {
  options.listen = address;
  must(open_with(KEY_A));
  const dw_lsn lsn = put("k", "v");
  dw_engine *f = follow(_i ? KEY_B : NULL);
  AWAIT("the refusal", reports_key_problem(f));
  ck_assert_uint_lt(at(f).tail.lsn, lsn - 1);
  ck_assert_int_eq(dw_promote(f, &(dw_promote_options){.force = 1}), DW_BAD_KEY);
  must(dw_close(f));
  if (_i) ck_assert_int_eq(dw_open(follower_dir, NULL, &f), DW_BAD_KEY);
  f = follow(KEY_A);
  AWAIT("the follower", at(f).applied.lsn == lsn);
  must(dw_close(f));
}
END_TEST

START_TEST(a_key_command_must_print_the_same_key_each_time) {
  const dw_master_key random = {.command = "od -An -N32 -tx1 /dev/urandom | tr -d ' \\n'"};
  ck_assert_int_eq(dw_open_encrypted(dir, &options, sizeof options, &random, &e), DW_BAD_KEY);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "the same key each time"));
  must(open_with(KEY_A));
  put("k", "secret-marker");
  ck_assert(!log_shows(dir, "secret-marker"));
}
END_TEST

START_TEST(a_failed_master_key_rotation_does_not_take_effect_later) {
  char obstacle[300];
  snprintf(obstacle, sizeof obstacle, "%s/KEYS.tmp", dir);
  must(open_with(KEY_A));
  must(env_posix()->ops->mkdir(env_posix(), obstacle));
  master = KEY_B KEY_A;
  ck_assert_int_ne(dw_keys_change(e, DW_KEYS_ROTATE_MASTER), DW_OK);
  ck_assert_int_eq(rmdir(obstacle), 0);
  must(dw_keys_change(e, DW_KEYS_ROTATE_DATA));
  close_primary();
  must(open_with(KEY_A));
}
END_TEST

#ifndef __SANITIZE_THREAD__ /* it cannot start threads in the child of a process that has had threads */
/* Runs in a child. Sends one byte after each acknowledged write. */
static void write_and_rotate(int acknowledged) {
  char name[16];
  if (open_with(KEY_A KEY_B)) _exit(1);
  for (int i = 0; i < 200; i++) {
    snprintf(name, sizeof name, "%d", i);
    if (dw_put(e, NULL, name, strlen(name), "secret-marker", 13, NULL) || write(acknowledged, "", 1) != 1) _exit(1);
    master = i % 4 < 2 ? KEY_B KEY_A : KEY_A KEY_B;
    if (dw_keys_change(e, i % 2 ? DW_KEYS_ROTATE_DATA : DW_KEYS_ROTATE_MASTER)) _exit(1);
  }
  _exit(0);
}

START_TEST(rotation_survives_kill_9) {
  int ends[2], written = 0;
  char name[16];
  ck_assert_int_eq(pipe(ends), 0);
  const pid_t child = fork();
  ck_assert_int_ge(child, 0);
  if (child == 0) write_and_rotate(ends[1]);
  close(ends[1]);
  while (read(ends[0], name, 1) == 1)
    if (++written == _i) kill(child, SIGKILL);
  ck_assert(waitpid(child, NULL, 0) == child && written >= _i);
  close(ends[0]);
  must(open_with(KEY_A KEY_B));
  while (written--) {
    snprintf(name, sizeof name, "%d", written);
    expect(name, "secret-marker");
  }
  must(dw_keys_change(e, DW_KEYS_ROTATE_DATA));
}
END_TEST
#endif

static int last_nonce(void *nonce, const char *path, uint64_t off, const struct wal_block *b) {
  (void)path, (void)off;
  if (b->h.flags & BLOCK_SEALED) memcpy(nonce, b->bytes + WAL_BLOCK_HEADER_BYTES, GCM_NONCE_BYTES);
  return 0;
}

/* A copy of a directory is opened anew, so it is enough that each opening has its own nonces. */
START_TEST(each_opening_uses_new_nonces) {
  uint8_t nonces[2][GCM_NONCE_BYTES] = {{0}};
  char path[400];
  struct wal_inspect_report report;
  snprintf(path, sizeof path, "%s/wal-000001", dir);
  for (int i = 0; i < 2; i++) {
    must(open_with(KEY_A));
    put("k", "v");
    close_primary();
    must(wal_inspect(env_posix(), path, &(struct wal_inspect){.on_block = last_nonce, .arg = nonces[i]}, &report));
  }
  ck_assert_mem_ne(nonces[0], nonces[1], GCM_NONCE_BYTES);
}
END_TEST

int main(void) {
  Suite *s = suite_create("encryption");
  TCase *t = tcase_create("log");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_running_cluster_is_encrypted_from_the_moment_it_is_enabled);
  tcase_add_test(t, key_problems_are_not_corruption_and_lose_nothing);
  tcase_add_test(t, a_key_command_must_print_the_same_key_each_time);
  tcase_add_test(t, a_failed_master_key_rotation_does_not_take_effect_later);
  tcase_add_test(t, a_follower_gets_rotated_keys_and_encrypts_after_its_promotion);
  tcase_add_loop_test(t, a_follower_without_the_key_acknowledges_nothing_encrypted, 0, 2);
#ifndef __SANITIZE_THREAD__
  tcase_add_loop_test(t, rotation_survives_kill_9, 1, 6);
#endif
  tcase_add_test(t, each_opening_uses_new_nonces);
  suite_add_tcase(s, t);
  return check_main(s);
}
