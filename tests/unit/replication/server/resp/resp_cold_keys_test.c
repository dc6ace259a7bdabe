/* Keys that are not in memory: neither an event loop nor the log leader waits for the disk.
 *
 * This program replaces pread, so a test can hold every read of the store's files and count the reads that wait. */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "engine/core/store_ref.h"
#include "engine/read/prefetch.h"
#include "engine/store/store.h"
#include "replication/server/resp/io/io_pool.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/resp_talk.h"
#include "tests/unit/replication/server/resp/resp_server_helpers.h"
#include "wal/base/env.h"
#include "wal/base/thread.h"

#define KEYS 200
#define PAD_BYTES 5000 /* puts every key into a block of its own */

static pthread_mutex_t disk_mu = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t disk_released = PTHREAD_COND_INITIALIZER;
static bool disk_held;
static atomic_uint waiting, disk_reads;
static struct {
  int file;
  off_t at;
} held_blocks[KEYS]; /* guarded by disk_mu */
static size_t held_count;

static bool is_table_file(int file) {
  char link[64], path[4096];
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  const ssize_t n = readlink(link, path, sizeof path);
  return n > 4 && memcmp(path + n - 4, ".sst", 4) == 0;
}

/* The engine's background jobs also read table files. They are neither held nor counted. */
static bool is_background_thread(void) {
  char name[16] = "";
  pthread_getname_np(pthread_self(), name, sizeof name);
  return store_thread_is_uncounted() && strcmp(name, "dw-io") != 0;
}

static bool was_held(int file, off_t at) {
  bool found = false;
  pthread_mutex_lock(&disk_mu);
  for (size_t i = 0; i < held_count; i++) found |= held_blocks[i].file == file && held_blocks[i].at == at;
  pthread_mutex_unlock(&disk_mu);
  return found;
}

/* The log leader is a background thread too. Its write fails if it reads a block that was loaded for it. */
static ssize_t read_at(int file, void *to, size_t n, off_t at) {
  if (is_table_file(file) && is_background_thread() && was_held(file, at)) {
    errno = EIO;
    return -1;
  }
  if (is_table_file(file) && !is_background_thread()) {
    pthread_mutex_lock(&disk_mu);
    disk_reads++;
    waiting++;
    if (disk_held && held_count < KEYS) held_blocks[held_count].file = file, held_blocks[held_count++].at = at;
    while (disk_held) pthread_cond_wait(&disk_released, &disk_mu);
    waiting--;
    pthread_mutex_unlock(&disk_mu);
  }
  return syscall(SYS_pread64, file, to, n, at);
}

ssize_t test_pread(int, void *, size_t, off_t) __asm__("pread") __attribute__((visibility("default")));
ssize_t test_pread64(int, void *, size_t, off_t) __asm__("pread64") __attribute__((visibility("default")));
ssize_t test_pread(int file, void *to, size_t n, off_t at) {
  return read_at(file, to, n, at);
}
ssize_t test_pread64(int file, void *to, size_t n, off_t at) {
  return read_at(file, to, n, at);
}

static void hold_disk(bool held) {
  pthread_mutex_lock(&disk_mu);
  disk_held = held;
  pthread_cond_broadcast(&disk_released);
  pthread_mutex_unlock(&disk_mu);
}

static dw_engine *engine(void) {
  return cluster.node[0].e;
}

static void put(const char *key, const char *val, size_t n) {
  ck_assert_int_eq(dw_put(engine(), NULL, key, strlen(key), val, n, NULL), DW_OK);
}

static uint64_t level0_files(void) {
  struct store_health health = {0};
  struct store_ref *ref = store_ref_get(engine());
  ref->store->ops->health(ref->store, &health);
  store_ref_put(ref);
  return health.unmerged_files;
}

/* Key "kN" has the value N and is only in a table file. The key "hot" is in the write buffer. The server has one loop.
 */
static void start(bool caches) {
  char pad[PAD_BYTES], key[16], val[16];
  /* The padding must not compress. Opening a small store counts its keys, which loads them all into the cache. */
  uint32_t noise = 1;
  for (size_t i = 0; i < sizeof pad; i++) pad[i] = (char)((noise = noise * 1664525u + 1013904223u) >> 24);
  cluster_init(&cluster);
  cluster.node[0].opt.durability = DW_DURABILITY_OS;
  cluster.node[0].opt.block_cache_bytes = caches ? 8u << 20 : 0;
  node_open(&cluster.node[0]);
  ck_assert_int_eq(dw_upgrade_finish(engine(), NULL), DW_OK);
  for (int i = 0; i < KEYS; i++) {
    snprintf(key, sizeof key, "k%d", i);
    put(key, val, (size_t)snprintf(val, sizeof val, "%d", i));
    snprintf(key, sizeof key, "k%d-pad", i);
    put(key, pad, sizeof pad);
  }
  put("z-empty", "", 0);
  put("z-pad", pad, sizeof pad);
  node_reopen(&cluster.node[0]);
  AWAIT("the end of the compaction, whose reads would be held and counted", level0_files() < STORE_MERGE_FILES);
  put("first", "", 0); /* the first write after opening bypasses the write buffer */
  server_options.threads = 1;
  start_server();
  talk(fd, "SET hot 1\r\nINCR count\r\n", "+OK\r\n:1\r\n");
}

static void teardown(void) {
  hold_disk(false);
  pthread_mutex_lock(&disk_mu);
  held_count = 0;
  pthread_mutex_unlock(&disk_mu);
  resp_fixture_end();
}

static void assert_others_are_served(void) {
  const int other = talk_connect(port());
  talk(other, "GET hot\r\nSET count 5\r\nINCR count\r\n", "$1\r\n1\r\n+OK\r\n:6\r\n");
  close(other);
}

static struct resp_metrics *metrics(void) {
  static struct resp_metrics m;
  resp_server_metrics(server, &m);
  return &m;
}

/* `keys` is the number of cold keys that the commands read. */
static const struct {
  const char *commands, *replies;
  unsigned keys;
} cases[] = {
    {"*2\r\n$3\r\nGET\r\n$2\r\nk1\r\n*2\r\n$3\r\nGET\r\n$3\r\nhot\r\n*2\r\n$3\r\nGET\r\n$2\r\nk2\r\n",
     "$1\r\n1\r\n$1\r\n1\r\n$1\r\n2\r\n", 2},
    {"MGET k1 hot k2 k3 k1 k4\r\n", "*6\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n$1\r\n1\r\n$1\r\n4\r\n", 4},
    {"EXISTS k1 k2\r\nSTRLEN k10\r\nTTL k3\r\nGETRANGE k45 1 1\r\nTYPE k5\r\nOBJECT ENCODING k6\r\nGET z-empty\r\n",
     ":2\r\n:2\r\n:-1\r\n$1\r\n5\r\n+string\r\n$3\r\nint\r\n$0\r\n\r\n", 8},
    {"MULTI\r\nGET k1\r\nGET k2\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n", 2},
    {"MULTI\r\nPING\r\nMGET k1 k2\r\nEXEC\r\n",
     "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+PONG\r\n*2\r\n$1\r\n1\r\n$1\r\n2\r\n", 2},
    {"WATCH k1 k2\r\n", "+OK\r\n", 2},
    {"INCR k1\r\nSET k2 x NX\r\nSET k9 blind\r\nDEL k3 k4\r\nPERSIST k5\r\nAPPEND k6 x\r\nINCR k1\r\nGET k1\r\n",
     ":2\r\n$-1\r\n+OK\r\n:2\r\n:0\r\n:2\r\n:3\r\n$1\r\n3\r\n", 6},
    {"MULTI\r\nINCR k1\r\nINCR k2\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n:3\r\n", 2},
    {"SET a 1\r\nGET k1\r\nSET k1 x\r\nGET k2\r\nGET k1\r\nSET a 2\r\n",
     "+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n2\r\n$1\r\nx\r\n+OK\r\n", 2}};
#define CASES ((int)(sizeof cases / sizeof *cases))

/* Without caches, only the prefetch set can supply the values. The first two cases also run with caches. */
START_TEST(test_cold_keys_are_read_together_and_once_while_others_are_served) {
  const unsigned keys = cases[_i % CASES].keys;
  start(_i >= CASES);
  const uint64_t reads_at_start = metrics()->io_reads_total;
  hold_disk(true);
  talk_send(fd, cases[_i % CASES].commands);
  AWAIT("all reads are in flight", waiting == keys);
  assert_others_are_served();
  const unsigned before = disk_reads;
  hold_disk(false);
  talk_expect(fd, cases[_i % CASES].replies);
  ck_assert_uint_eq(metrics()->io_reads_total - reads_at_start, keys);
  ck_assert_uint_eq(disk_reads, before);
}
END_TEST

/* The parser keeps an inline command's arguments in a buffer that the next command replaces. */
START_TEST(test_looking_ahead_keeps_no_pointer_into_an_inline_command) {
  start(true);
  talk(fd, "INCR a\r\nINCR b\r\nINCR a-key-that-needs-a-larger-buffer\r\n", ":1\r\n:1\r\n:1\r\n");
}
END_TEST

START_TEST(test_a_prefetched_value_does_not_hide_a_later_write) {
  start(false);
  hold_disk(true);
  talk_send(fd, "GET k1\r\nINCR k2\r\nEXISTS k3\r\n");
  AWAIT("the reads are in flight", waiting == 3);
  put("k1", "new", 3);
  put("k2", "50", 2);
  ck_assert_int_eq(dw_delete(engine(), NULL, "k3", 2, NULL), DW_OK);
  hold_disk(false);
  talk_expect(fd, "$3\r\nnew\r\n:51\r\n:0\r\n");
}
END_TEST

START_TEST(test_scan_does_not_block_the_loop) {
  char reply[256];
  start(true);
  hold_disk(true);
  talk_send(fd, "SCAN 0 MATCH k19* COUNT 3\r\n");
  AWAIT("the read is in flight", waiting == 1);
  assert_others_are_served();
  hold_disk(false);
  talk_reply(fd, reply, sizeof reply);
  ck_assert_ptr_nonnull(strstr(reply, "*3\r\n$3\r\nk19\r\n$7\r\nk19-pad\r\n$4\r\nk190\r\n"));
}
END_TEST

START_TEST(test_the_number_of_reads_in_flight_is_limited) {
  struct text command = {0};
  start(false);
  add(&command, "EXISTS");
  for (int i = 0; i < KEYS; i++) add(&command, " k%d", i);
  add(&command, "\r\n");
  hold_disk(true);
  talk_send(fd, command.s);
  AWAIT("all I/O threads read", waiting == IO_THREADS);
  assert_others_are_served();
  ck_assert_uint_eq(waiting, IO_THREADS);
  hold_disk(false);
  talk_expect(fd, ":200\r\n");
  free(command.s);
}
END_TEST

/* The values do not fit into the prefetch set, so a worker has to read them. */
START_TEST(test_values_that_cannot_be_kept_are_still_read) {
  static const char value[200000];
  struct text command = {0};
  char key[16];
  start(false);
  stop_server();
  add(&command, "EXISTS");
  for (size_t i = 0; i < PREFETCH_BYTES / sizeof value + 2; i++) {
    snprintf(key, sizeof key, "large%zu", i);
    put(key, value, sizeof value);
    add(&command, " %s", key);
  }
  add(&command, "\r\n");
  node_reopen(&cluster.node[0]);
  start_server();
  ck_assert_int_eq(talk_int(fd, command.s), PREFETCH_BYTES / sizeof value + 2);
  AWAIT("the values are freed", metrics()->memory == 0);
  free(command.s);
}
END_TEST

START_TEST(test_the_loop_reads_the_keys_if_no_thread_can_be_started) {
  pthread_attr_t usual, huge_stack;
  start(false);
  ck_assert_int_eq(pthread_getattr_default_np(&usual), 0);
  pthread_attr_init(&huge_stack);
  ck_assert_int_eq(pthread_attr_setstacksize(&huge_stack, SIZE_MAX / 4), 0);
  ck_assert_int_eq(pthread_setattr_default_np(&huge_stack), 0);
  ck_assert_int_eq(threads_available(1), DW_NO_MEMORY);
  talk(fd, "MGET k1 k2\r\nGET k3\r\n", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n");
  ck_assert_int_eq(pthread_setattr_default_np(&usual), 0);
  pthread_attr_destroy(&usual);
  pthread_attr_destroy(&huge_stack);
}
END_TEST

START_TEST(test_a_killed_client_does_not_write) {
  char kill[64];
  start(true);
  const int victim = talk_connect(port());
  snprintf(kill, sizeof kill, "CLIENT KILL ID %lld\r\n", talk_int(victim, "CLIENT ID\r\n"));
  hold_disk(true);
  talk_send(victim, "INCR k1\r\n");
  AWAIT("the read is in flight", waiting == 1);
  talk(fd, kill, ":1\r\n");
  talk_expect_end(victim);
  close(victim);
  hold_disk(false);
  stop_server();
  ck_assert_str_eq(node_get(&cluster.node[0], NULL, "k1"), "1");
  start_server();
}
END_TEST

START_TEST(test_a_shutdown_waits_for_a_write_behind_a_cold_read) {
  start(true);
  hold_disk(true);
  talk_send(fd, "GET k1\r\nINCR k2\r\n");
  AWAIT("the reads are in flight", waiting == 2);
  ck_assert(!resp_server_finish(server, 20));
  hold_disk(false);
  ck_assert(resp_server_finish(server, AWAIT_MS));
  talk_expect(fd, "$1\r\n1\r\n:3\r\n");
}
END_TEST

static void *write_through_the_c_api(void *with_batch) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_if_value(b, "k2", 2, "2", 1), DW_OK);
  ck_assert_int_eq(dw_batch_add(b, "k1", 2, 10, NULL), DW_OK);
  ck_assert_int_eq(
      with_batch ? dw_write(engine(), NULL, b, NULL) : dw_add(engine(), NULL, "k1", 2, 10, NULL, NULL, NULL), DW_OK);
  dw_batch_destroy(b);
  return NULL;
}

START_TEST(test_a_blocking_write_reads_its_cold_keys_itself) {
  pthread_t writer;
  start(false);
  hold_disk(true);
  const unsigned before = disk_reads;
  ck_assert_int_eq(pthread_create(&writer, NULL, write_through_the_c_api, _i ? &writer : NULL), 0);
  AWAIT("the read is in flight", waiting == 1);
  assert_others_are_served();
  hold_disk(false);
  pthread_join(writer, NULL);
  ck_assert_uint_eq(disk_reads - before, _i ? 2 : 1);
  ck_assert_str_eq(node_get(&cluster.node[0], NULL, "k1"), "11");
}
END_TEST

/* ---- the store ------------------------------------------------------------------------------------- */

static struct store *open_store(const char *name) {
  char dir[400];
  struct store *s;
  snprintf(dir, sizeof dir, "%s/%s", cluster.root, name);
  ck_assert_int_eq(store_front()->open(dir, &(struct store_options){.env = env_posix(), .loading = true}, &s), DW_OK);
  return s;
}

/* Writes a key of two bytes into a table file of its own. */
static void write_file(struct store *s, char name, char value) {
  const uint8_t body[] = {OP_PUT, 2, NS_USER, (uint8_t)name, 1, (uint8_t)value};
  ck_assert_int_eq(
      s->ops->write(s, &(struct store_body){body, sizeof body, 1}, 1, NULL, 0, &(struct wal_pos){.lsn = 1}), DW_OK);
  ck_assert_int_eq(s->ops->flush(s, true), DW_OK);
}

static int see_byte(void *to, const char *val, size_t n) {
  *(char *)to = n == 1 ? *val : '?';
  return DW_OK;
}

/* Returns the key's value, or 0 if reading it needs the disk. */
static char from_memory(struct store *s, const struct prefetch_set *set, char name) {
  char value = 0;
  memory_reads_begin(set);
  const int rc = s->ops->look(s, (const char[]){NS_USER, name}, 2, see_byte, &value);
  memory_reads_end();
  ck_assert_int_eq(rc, value ? DW_OK : DW_WOULD_BLOCK);
  return value;
}

/* RocksDB opens only 16 files at first, and reports an empty value for a key that may be in another one. */
START_TEST(test_a_key_in_a_file_that_is_not_open_is_cold) {
  cluster_init(&cluster);
  struct store *s = open_store("one");
  for (int i = 0; i < 18; i++) write_file(s, (char)('a' + i), 'x');
  s->ops->close(s);
  s = open_store("one");
  const unsigned before = disk_reads;
  ck_assert_int_eq(from_memory(s, NULL, 'a'), 0);
  ck_assert_int_eq(from_memory(s, NULL, 'a' + 17), 0);
  ck_assert_uint_eq(disk_reads, before);
  s->ops->close(s);
  cluster_free(&cluster);
}
END_TEST

/* RocksDB reads an index partition from its file even if it is told to use only the block cache. */
START_TEST(test_an_index_partition_that_is_not_cached_is_cold) {
  const struct store_ops *ops = store_rocksdb();
  const struct store_options opt = {.env = env_posix(), .block_cache_bytes = 8u << 20};
  char dir[400], value;
  struct store *s;
  struct store_snap *snap;
  struct store_iter *it;
  cluster_init(&cluster);
  snprintf(dir, sizeof dir, "%s/partitioned", cluster.root);
  ck_assert_int_eq(ops->open(dir, &opt, &s), DW_OK);
  write_file(s, 'a', 'x');
  ck_assert_int_eq(ops->snap_create(s, &snap), DW_OK);
  ops->cached_in_front(s, opt.block_cache_bytes); /* empties the block cache */
  const unsigned before = disk_reads;
  ck_assert_int_eq(from_memory(s, NULL, 'a'), 0);
  memory_reads_begin(NULL);
  ck_assert_int_eq(ops->snap_look(snap, (const char[]){NS_USER, 'a'}, 2, see_byte, &value), DW_WOULD_BLOCK);
  ck_assert_int_eq(ops->iter_create(s, NS_USER, &it), DW_OK);
  ops->iter_first(it);
  ck_assert(!ops->iter_valid(it));
  ck_assert_int_eq(ops->iter_status(it), DW_WOULD_BLOCK);
  memory_reads_end();
  ck_assert_uint_eq(disk_reads, before);
  ops->iter_destroy(it);
  ops->snap_destroy(snap);
  ops->close(s);
  cluster_free(&cluster);
}
END_TEST

START_TEST(test_a_prefetched_value_is_valid_only_for_the_same_files) {
  cluster_init(&cluster);
  struct store *s = open_store("one"), *other = open_store("other");
  struct prefetch_set *set = prefetch_set_create(1, PREFETCH_BYTES);
  write_file(s, 'a', '1');
  write_file(other, 'a', '2');
  ck_assert_int_eq(s->ops->prefetch(s, set, prefetch_add(set, NS_USER, "a", 1)), DW_OK);
  ck_assert_int_eq(from_memory(s, set, 'a'), '1');
  ck_assert_int_eq(from_memory(other, set, 'a'), 0);
  write_file(s, 'a', '3');
  ck_assert_int_eq(from_memory(s, set, 'a'), 0);
  prefetch_set_free(set);
  s->ops->close(s);
  other->ops->close(other);
  cluster_free(&cluster);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cold keys");
  TCase *t = tcase_create("server");
  tcase_set_timeout(t, 90 * PATIENCE);
  tcase_add_checked_fixture(t, NULL, teardown);
  tcase_add_loop_test(t, test_cold_keys_are_read_together_and_once_while_others_are_served, 0, CASES + 2);
  tcase_add_test(t, test_looking_ahead_keeps_no_pointer_into_an_inline_command);
  tcase_add_test(t, test_a_prefetched_value_does_not_hide_a_later_write);
  tcase_add_test(t, test_scan_does_not_block_the_loop);
  tcase_add_test(t, test_the_number_of_reads_in_flight_is_limited);
  tcase_add_test(t, test_values_that_cannot_be_kept_are_still_read);
  tcase_add_test(t, test_the_loop_reads_the_keys_if_no_thread_can_be_started);
  tcase_add_test(t, test_a_killed_client_does_not_write);
  tcase_add_test(t, test_a_shutdown_waits_for_a_write_behind_a_cold_read);
  tcase_add_loop_test(t, test_a_blocking_write_reads_its_cold_keys_itself, 0, 2);
  suite_add_tcase(s, t);
  t = tcase_create("store");
  tcase_set_timeout(t, 90 * PATIENCE);
  tcase_add_test(t, test_a_key_in_a_file_that_is_not_open_is_cold);
  tcase_add_test(t, test_an_index_partition_that_is_not_cached_is_cold);
  tcase_add_test(t, test_a_prefetched_value_is_valid_only_for_the_same_files);
  suite_add_tcase(s, t);
  return check_main(s);
}
