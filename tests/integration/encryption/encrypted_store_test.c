/* Tests the encrypted RocksDB store on real files. */
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/store/rewrite_space.h"
#include "engine/store/rocksdb/file_cipher.h"
#include "engine/store/store.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/master_key.h"
#include "wal/base/status.h"
#include "wal/crypto/block_cipher.h"

#define MARKER "Zq7marker"
#define OK(call) ck_assert_msg((call) == DW_OK, "%s: %s", #call, dw_last_error())

static char root[200], dir[220];
static struct key_ring *ring;
static struct store *store;
static uint8_t written;
static struct env *store_env;

static void setup(void) {
  snprintf(root, sizeof root, "%s/dw-encrypted-store-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/store", root);
  OK(key_ring_open(env_posix(), NULL, false, test_key_source(), &ring));
  written = 0;
  store_env = env_posix();
}

static void close_store(void) {
  if (store) store->ops->close(store);
  store = NULL;
}

static void teardown(void) {
  close_store();
  key_ring_close(ring);
  OK(env_remove_tree(env_posix(), root));
}

/* Each write of 1,000 bytes or more is ingested as a file. */
static int open_store(const char *path, bool read_only) {
  const struct store_options o = {.env = store_env, .keys = ring, .file_bytes = 1000, .read_only = read_only};
  close_store();
  return store_rocksdb()->open(path, &o, &store);
}

/* Both the key and the value contain MARKER. */
static void put_next(uint32_t value_bytes) {
  uint8_t body[4000] = {OP_PUT, sizeof MARKER + 1, NS_USER};
  memcpy(body + 3, MARKER, sizeof MARKER - 1);
  size_t n = 2 + sizeof MARKER;
  body[n++] = ++written;
  n += varint32_put(body + n, value_bytes);
  memcpy(body + n, MARKER, sizeof MARKER);
  OK(store->ops->write(store, &(struct store_body){body, n + value_bytes, 1}, 1, NULL, 0,
                       &(struct wal_pos){.lsn = written, .epoch = 1}));
}

static void expect_all(void) {
  struct store_iter *it;
  size_t count = 0, n;
  OK(store->ops->iter_create(store, NS_USER, &it));
  for (it->ops->iter_first(it); it->ops->iter_valid(it); it->ops->iter_next(it), count++)
    ck_assert_str_eq(it->ops->iter_value(it, &n), MARKER);
  OK(it->ops->iter_status(it));
  it->ops->iter_destroy(it);
  ck_assert_uint_eq(count, written);
}

static bool shows_marker(void) {
  char command[300];
  snprintf(command, sizeof command, "grep -rqs " MARKER " '%s'", root);
  return system(command) == 0;
}

static int refuse_other_keys(void *arg, const struct store_file_key *file) {
  (void)arg;
  return file->key_id == key_ring_current(ring) ? DW_OK : DW_STALE;
}

static bool rewritten(void) {
  struct store_health health = {0};
  store->ops->health(store, &health);
  return store_files_by_key(dir, refuse_other_keys, NULL) == DW_OK;
}

START_TEST(ingested_and_flushed_files_survive_reopening_and_checkpoints) {
  char copy[230];
  snprintf(copy, sizeof copy, "%s/copy", root);
  OK(key_ring_generate(ring));
  OK(open_store(dir, false));
  for (int i = 0; i < 4; i++) put_next(i % 2 ? 20 : 2000);
  OK(store->ops->checkpoint(store, copy));
  OK(open_store(dir, false));
  expect_all();
  OK(open_store(copy, true));
  expect_all();
  ck_assert(!shows_marker());
}
END_TEST

START_TEST(cold_files_and_the_manifest_are_rewritten_for_each_new_key) {
  OK(open_store(dir, false));
  put_next(2000);
  ck_assert(shows_marker());
  for (int round = 0; round < 2; round++) {
    OK(key_ring_generate(ring));
    ck_assert_int_eq(store_files_by_key(dir, refuse_other_keys, NULL), DW_STALE);
    AWAIT("the rewrite", rewritten());
    expect_all();
    ck_assert(!shows_marker());
  }
}
END_TEST

static int remember_table(void *path, const struct store_file_key *file) {
  if (strstr(file->name, ".sst")) snprintf(path, 300, "%s/%.40s", dir, file->name);
  return DW_OK;
}

START_TEST(a_requested_rewrite_replaces_a_file_that_has_the_current_key) {
  char table[300] = "";
  if (_i) OK(key_ring_generate(ring));
  OK(open_store(dir, false));
  put_next(2000);
  OK(store_files_by_key(dir, remember_table, table));
  ck_assert_int_eq(access(table, F_OK), 0);
  OK(store->ops->rewrite(store, NULL));
  AWAIT("the file to be deleted", access(table, F_OK) != 0);
  expect_all();
}
END_TEST

static atomic_uint_fast64_t free_bytes;

static int report_space(struct env *env, const char *path, struct env_space *out) {
  (void)env, (void)path;
  *out = (struct env_space){.free_bytes = free_bytes, .total_bytes = 8 << 20};
  return DW_OK;
}

static uint64_t lacking_bytes(void) {
  struct store_health health = {0};
  store->ops->health(store, &health);
  return health.rewrite_lacks_bytes;
}

START_TEST(background_rewrites_wait_for_disk_space) {
  static struct env_ops ops;
  static struct env env = {&ops};
  const atomic_bool stop = false;
  ops = *env_posix()->ops;
  ops.disk_space = report_space;
  store_env = &env;
  free_bytes = 1 << 20; /* the writes alone need this much */
  OK(open_store(dir, false));
  put_next(2000);
  OK(key_ring_generate(ring));
  AWAIT("the wait for space", lacking_bytes() > 0);
  ck_assert_int_eq(store->ops->check_rewrite(store), DW_NO_SPACE);
  ck_assert_int_eq(store->ops->rewrite(store, &stop), DW_NO_SPACE);
  ck_assert(shows_marker());
  free_bytes = 2 << 20;
  AWAIT("the rewrite", rewritten());
  ck_assert_uint_eq(lacking_bytes(), 0);
  expect_all();
}
END_TEST

START_TEST(a_rewrite_needs_space_for_what_it_keeps) {
  const uint64_t gib = 1 << 30, disk = 1000 * gib;
  struct rewrite_size s = {.input_bytes = 100 * gib, .memtable_bytes = gib};
  ck_assert_uint_eq(rewrite_space_needed(&s, disk), 5 * gib / 2 + 2 * gib);
  s.input_stays = true;
  ck_assert_uint_eq(rewrite_space_needed(&s, disk), 127 * gib);
  s.input_bytes = 0;
  ck_assert_uint_eq(rewrite_space_needed(&s, disk), 0);
  ck_assert_uint_eq(rewrite_space_margin(gib, disk, 5 * gib, false), 2 * gib);
  ck_assert_uint_eq(rewrite_space_margin(gib, disk, 100, false), gib + 100);
  ck_assert_uint_eq(rewrite_space_margin(gib, disk, 5 * gib, true), 256 << 10);
}
END_TEST

static uint8_t random_byte;

static int repeat_byte(struct env *env, void *out, size_t n) {
  (void)env;
  memset(out, random_byte, n);
  return DW_OK;
}

START_TEST(all_96_bits_of_a_log_nonce_are_random_and_the_counter_never_wraps) {
  static const char *const nonces[] = {"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff", "aaaaaaaaaaaa",
                                       "aaaaaaaaaaab"};
  struct env_ops ops = *env_posix()->ops;
  struct block_encryptor encryptor = {0};
  uint8_t stored[WAL_SEAL_BYTES + 1], plain = 7;
  ops.random = repeat_byte;
  OK(key_ring_generate(ring));
  const struct block_header h = {.stored_bytes = sizeof stored, .raw_bytes = 1, .key_id = key_ring_current(ring)};
  for (size_t i = 0; i < 3; i++) {
    random_byte = i ? 'a' : 0xff;
    OK(block_encryptor_prepare(&encryptor, &(struct env){&ops}, ring, h.key_id));
    OK(block_encrypt(&encryptor, &h, &plain, stored));
    ck_assert_mem_eq(stored, nonces[i], GCM_NONCE_BYTES);
    OK(block_decrypt(&h, stored, &plain));
  }
  cipher_free(encryptor.cipher);
}
END_TEST

START_TEST(torn_files_are_ignored_and_a_missing_key_is_not_corruption) {
  static const char *const torn[] = {"000900.sst", "MANIFEST-000901", "bulk-0.tmp"};
  uint8_t header[STORE_HEADER_BYTES];
  OK(key_ring_generate(ring));
  OK(open_store(dir, false));
  put_next(2000);
  close_store();
  store_header_encode(&(struct store_file_header){.key_id = key_ring_current(ring)}, header);
  for (size_t i = 0; i < 3; i++) OK(env_write_file_atomic(env_posix(), dir, torn[i], header, i * sizeof header / 2));
  OK(open_store(dir, false));
  expect_all();
  close_store();
  key_ring_close(ring);
  ring = NULL;
  ck_assert_int_eq(open_store(dir, true), DW_BAD_KEY);
  ck_assert_int_eq(open_store(dir, false), DW_BAD_KEY);
  OK(key_ring_open(env_posix(), NULL, false, test_key_source(), &ring));
  OK(key_ring_generate(ring));
  ck_assert_int_eq(open_store(dir, false), DW_BAD_KEY);
}
END_TEST

START_TEST(each_file_has_its_own_key_stream_which_can_start_at_any_offset) {
  const char zeros[50] = {0};
  char stream[2][sizeof zeros], part[sizeof zeros];
  uint8_t header[STORE_HEADER_BYTES];
  struct file_cipher *c;
  OK(key_ring_generate(ring));
  for (int file = 0; file < 2; file++) {
    OK(file_cipher_create(ring, header, &c));
    OK(file_cipher_apply(c, 0, zeros, sizeof zeros, stream[file]));
    file_cipher_free(c);
  }
  ck_assert_mem_ne(stream[0], stream[1], sizeof zeros);
  OK(file_cipher_open(ring, header, sizeof header, &c));
  for (size_t from = 0; from < sizeof zeros; from++)
    for (size_t n = 1; from + n <= sizeof zeros; n++) {
      OK(file_cipher_apply(c, from, zeros, n, part));
      ck_assert_mem_eq(part, stream[1] + from, n);
    }
  file_cipher_free(c);
}
END_TEST

#define ROUNDS 100
static struct file_cipher *shared_cipher;
static char shared_stream[64];

/* Makes the calls of RocksDB's threads: reads of one shared file, and new files. Returns NULL if all were correct. */
static void *use_ciphers(void *failed) {
  static const char zeros[sizeof shared_stream];
  for (int i = 0; i < ROUNDS; i++) {
    char part[sizeof zeros];
    uint8_t header[STORE_HEADER_BYTES];
    struct file_cipher *created = NULL, *opened = NULL;
    const bool correct = file_cipher_apply(shared_cipher, 0, zeros, sizeof zeros, part) == DW_OK &&
                         memcmp(part, shared_stream, sizeof part) == 0 &&
                         file_cipher_create(ring, header, &created) == DW_OK &&
                         file_cipher_open(ring, header, sizeof header, &opened) == DW_OK;
    file_cipher_free(created);
    file_cipher_free(opened);
    if (!correct) return failed;
  }
  return NULL;
}

/* tests/support/tsan.supp hides these calls when RocksDB makes them. */
START_TEST(threads_share_a_cipher_while_keys_are_rotated) {
  uint8_t header[STORE_HEADER_BYTES];
  pthread_t threads[3];
  void *failed;
  memset(shared_stream, 0, sizeof shared_stream);
  OK(key_ring_generate(ring));
  OK(file_cipher_create(ring, header, &shared_cipher));
  OK(file_cipher_apply(shared_cipher, 0, shared_stream, sizeof shared_stream, shared_stream));
  for (size_t i = 0; i < 3; i++) ck_assert_int_eq(pthread_create(&threads[i], NULL, use_ciphers, &failed), 0);
  for (int i = 0; i < ROUNDS; i++) OK(key_ring_generate(ring));
  for (size_t i = 0; i < 3; i++) {
    ck_assert_int_eq(pthread_join(threads[i], &failed), 0);
    ck_assert_ptr_null(failed);
  }
  file_cipher_free(shared_cipher);
}
END_TEST

int main(void) {
  Suite *s = suite_create("encrypted store");
  TCase *t = tcase_create("encrypted store");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, ingested_and_flushed_files_survive_reopening_and_checkpoints);
  tcase_add_test(t, cold_files_and_the_manifest_are_rewritten_for_each_new_key);
  tcase_add_loop_test(t, a_requested_rewrite_replaces_a_file_that_has_the_current_key, 0, 2);
  tcase_add_test(t, background_rewrites_wait_for_disk_space);
  tcase_add_test(t, a_rewrite_needs_space_for_what_it_keeps);
  tcase_add_test(t, all_96_bits_of_a_log_nonce_are_random_and_the_counter_never_wraps);
  tcase_add_test(t, torn_files_are_ignored_and_a_missing_key_is_not_corruption);
  tcase_add_test(t, each_file_has_its_own_key_stream_which_can_start_at_any_offset);
  tcase_add_test(t, threads_share_a_cipher_while_keys_are_rotated);
  suite_add_tcase(s, t);
  return check_main(s);
}
