/* What does opening a directory bring back, what does it refuse, and what is durable when it returns? Its role then:
 * engine_role_at_open_test. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/lifecycle/identity.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/files/dir_handle.h"

/* ---- what is there again ----------------------------------------------------------------------- */

START_TEST(everything_is_there_after_a_clean_reopen_and_numbers_go_on) {
  open_engine();
  for (int i = 0; i < 500; i++) {
    char key[16];
    snprintf(key, sizeof key, "key%d", i);
    put(key, "value");
  }
  close_engine();
  open_engine();
  expect("key0", "value");
  expect("key499", "value");
  ck_assert_uint_eq(put("next", "x"), 501);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_gt(s.epoch, 1);
  ck_assert_uint_eq(epoch_term(s.epoch), 0);
}
END_TEST

/* A child writes and dies without closing anything. */
static void crash_after(int n, dw_durability durability) {
  pid_t pid = fork();
  if (pid == 0) {
    options.durability = durability;
    if (engine_open(dir, &options, &config, &e)) _exit(2);
    for (int i = 0; i < n; i++) {
      char key[16];
      snprintf(key, sizeof key, "key%d", i);
      if (dw_put(e, NULL, key, strlen(key), "value", 5, NULL)) _exit(3);
    }
    _exit(0);
  }
  int status;
  waitpid(pid, &status, 0);
  ck_assert(WIFEXITED(status));
  ck_assert_int_eq(WEXITSTATUS(status), 0);
}

START_TEST(after_a_crash_replay_brings_back_every_acknowledged_commit) {
  crash_after(300, DW_DURABILITY_DISK);
  open_engine();
  expect("key0", "value");
  expect("key299", "value");
  ck_assert_uint_eq(put("next", "x"), 301);
}
END_TEST

START_TEST(os_durable_commits_survive_a_crash_of_the_process) {
  crash_after(300, DW_DURABILITY_OS);
  open_engine();
  expect("key299", "value");
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.applied_lsn, 300);
  ck_assert_uint_eq(s.durable_lsn, 300); /* recovery synced it */
}
END_TEST

/* The first batch is ready after the second one. */
static struct store_ops late;
static atomic_int begun, made_ready;
static struct store_file *late_make(struct store *s, const struct store_body *bodies, size_t n,
                                    const struct wal_op *system, size_t n_system, const struct wal_pos *marker) {
  bool first = atomic_fetch_add(&begun, 1) == 0;
  if (first) AWAIT("the second batch", made_ready > 0);
  struct store_file *file = store_rocksdb()->make(s, bodies, n, system, n_system, marker);
  made_ready++;
  return file;
}
static int late_open(const char *path, const struct store_options *o, struct store **out) {
  int rc = store_rocksdb()->open(path, o, out);
  if (rc == DW_OK) (*out)->ops = &late;
  return rc;
}

/* All of it is in the log alone: more than two threads have in hand at a time. */
START_TEST(a_replay_of_many_batches_ends_with_the_last_write_of_each_key) {
  enum { WRITES = 300, KEYS = 7 };
  static char val[1 << 20];
  options.memtable_bytes = 1ull << 30;
  options.segment_bytes = 64u << 20;
  pid_t pid = fork();
  if (pid == 0) {
    options.durability = DW_DURABILITY_OS;
    config.threads = false; /* or a slow run gives maintenance the time to flush the store */
    if (engine_open(dir, &options, &config, &e)) _exit(2);
    for (int i = 0; i < WRITES; i++) {
      char key[2] = {(char)('a' + i % KEYS)};
      snprintf(val, sizeof val, "%d", i);
      if (dw_put(e, NULL, key, 1, val, sizeof val, NULL)) _exit(3);
    }
    _exit(0);
  }
  int status;
  waitpid(pid, &status, 0);
  ck_assert_int_eq(status, 0);
  late = *store_rocksdb();
  late.open = late_open;
  late.make = late_make;
  config.store = &late;
  open_engine();
  ck_assert_int_gt(made_ready, 2);
  ck_assert_uint_eq(at(e).applied.lsn, WRITES);
  for (int i = WRITES - KEYS; i < WRITES; i++) {
    char key[2] = {(char)('a' + i % KEYS)};
    dw_value v;
    ck_assert_int_eq(dw_get(e, NULL, key, 1, &v), DW_OK);
    ck_assert_int_eq(atoi(v.data), i);
    dw_value_release(&v);
  }
}
END_TEST

static bool intrude;
static int intruding_lock(struct env *env, const char *path, struct env_file **out) {
  if (intrude) { /* somebody else opens, writes and closes between our look at the directory and our lock */
    intrude = false;
    dw_engine *other;
    struct engine_config c = config;
    c.env = env_posix();
    ck_assert_int_eq(engine_open(dir, &options, &c, &other), DW_OK);
    ck_assert_int_eq(dw_put(other, NULL, "theirs", 6, "v", 1, NULL), DW_OK);
    ck_assert_int_eq(engine_close(other), DW_OK);
  }
  return env_posix()->ops->lock(env, path, out);
}

START_TEST(what_another_process_did_before_we_got_the_lock_is_seen) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.lock = intruding_lock;
  config.env = &env;
  config.store = NULL;
  intrude = true;
  open_engine();
  dw_value v;
  int rc = dw_get(e, NULL, "theirs", 6, &v);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  dw_value_release(&v);
}
END_TEST

/* ---- what is refused --------------------------------------------------------------------------- */

static void option_refused(dw_options o, const char *name) {
  dw_engine *none;
  ck_assert_msg(engine_open("/nonexistent/x", &o, &config, &none) == DW_INVALID, "%s: %s", name, dw_last_error());
  ck_assert_msg(strstr(dw_last_error(), name) != NULL, "%s: %s", name, dw_last_error());
}

START_TEST(options_out_of_range_are_refused_by_name) {
  static const char a63[] = "an-address-of-63-bytes-that-is-the-longest-that-can-be-told:637",
                    a64[] = "6"
                            "an-address-of-63-bytes-that-is-the-longest-that-can-be-told:637";
  char region[DW_REGION_BYTES + 1];
  memset(region, 'r', DW_REGION_BYTES);
  region[DW_REGION_BYTES] = 0;
  for (int i = 0; i < 5; i++) {
    dw_options o = options;
    o.client_address = a63;
    if (i == 0) o.zstd_level = 20, option_refused(o, "zstd_level is 20");
    if (i == 1) o.zstd_level = -6, option_refused(o, "zstd_level is -6");
    if (i == 2) o.region = region, option_refused(o, "option region");
    if (i == 3) o.client_address = a64, option_refused(o, "option client_address");
    if (i == 4) o.primary = "127.0.0.1:1", o.role = DW_PRIMARY, option_refused(o, "option primary is set");
  }
  dw_options o = options; /* the last that are allowed get as far as the directory */
  dw_engine *none;
  o.zstd_level = 19;
  o.client_address = a63;
  o.region = region + 1;
  ck_assert_int_eq(engine_open("/nonexistent/x", &o, &config, &none), DW_IO);
}
END_TEST

START_TEST(a_foreign_directory_is_refused_and_left_alone) {
  char path[300];
  snprintf(path, sizeof path, "%s/precious", dir);
  FILE *f = fopen(path, "w");
  fclose(f);
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_INVALID);
  e = NULL;
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "precious"));
  snprintf(path, sizeof path, "%s/LOCK", dir);
  ck_assert_int_ne(access(path, F_OK), 0);
}
END_TEST

/* Whatever stood in the log beyond the store was acknowledged, and nobody else can tell what it was. */
START_TEST(a_directory_whose_log_is_gone_is_refused_once_the_store_holds_anything) {
  struct engine_checkpoint copy;
  char wal[300];
  open_engine();
  put("a", "1");
  ck_assert_int_eq(engine_checkpoint_create(e, "flushes", &copy), DW_OK);
  put("b", "2"); /* in the log only */
  close_engine();
  snprintf(wal, sizeof wal, "%s/wal-000001", dir);
  ck_assert_int_eq(env_remove_tree(env_posix(), wal), DW_OK);
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_CORRUPT);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), wal));
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "the WAL is missing"));
}
END_TEST

START_TEST(a_node_file_with_reserved_bytes_set_is_not_valid) {
  struct node_file n = {.incarnation = {{1}}, .node_id = 2, .generation = 1}, again;
  uint8_t bytes[NODE_FILE_BYTES];
  for (size_t at = 0; at < NODE_FILE_BYTES - 8; at++) {
    node_file_encode(&n, bytes);
    ck_assert_int_eq(node_file_decode(bytes, sizeof bytes, &again), DW_OK);
    if ((at < 60 || at >= 64) && at < 72) continue;
    if (at >= 88 && at < 96) continue; /* any epoch may have been begun; half a promise, at 72 to 87, is none */
    bytes[at] = at == 96 ? 2 : 1;
    put_u64(bytes + NODE_FILE_BYTES - 8, hash64(bytes, NODE_FILE_BYTES - 8));
    ck_assert_int_eq(node_file_decode(bytes, sizeof bytes, &again), DW_CORRUPT);
  }
}
END_TEST

/* ---- what is durable --------------------------------------------------------------------------- */

/* The engine's maintenance thread records here, too. */
static pthread_mutex_t recording = PTHREAD_MUTEX_INITIALIZER;

/* What was done to directories, in order: "mkdir PATH" and "sync PATH". */
static char events[64][400];
static int event_count;

static void note(const char *what, const char *path) {
  pthread_mutex_lock(&recording);
  char *text = events[event_count++ % 64];
  snprintf(text, 400, "%s %s", what, path);
  dir_handle_restore_names(text, 400);
  pthread_mutex_unlock(&recording);
}

static int noting_mkdir(struct env *env, const char *path) {
  bool there = false;
  env_posix()->ops->exists(env, path, &there);
  if (!there) note("mkdir", path);
  return env_posix()->ops->mkdir(env, path);
}

static int noting_sync_dir(struct env *env, const char *path) {
  note("sync", path);
  return env_posix()->ops->sync_dir(env, path);
}

static int last_event(const char *what, const char *path) {
  char text[400];
  int at = -1;
  snprintf(text, sizeof text, "%s %s", what, path);
  pthread_mutex_lock(&recording);
  for (int i = 0; i < event_count && i < 64; i++)
    if (strcmp(events[i], text) == 0) at = i;
  pthread_mutex_unlock(&recording);
  return at;
}

START_TEST(the_entries_of_a_new_directory_and_of_its_log_are_durable_before_anything_is_acknowledged) {
  struct env_ops ops = *env_posix()->ops;
  struct env env = {&ops};
  char path[300], log[320];
  ops.mkdir = noting_mkdir;
  ops.sync_dir = noting_sync_dir;
  config.env = &env;
  snprintf(path, sizeof path, "%s/new", dir);
  snprintf(log, sizeof log, "%s/wal-000001", path);
  event_count = 0;
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  ck_assert_int_ge(last_event("mkdir", path), 0);
  ck_assert_int_gt(last_event("sync", dir), last_event("mkdir", path));
  ck_assert_int_ge(last_event("mkdir", log), 0);
  ck_assert_int_gt(last_event("sync", path), last_event("mkdir", log));
  close_engine();
  options.role = DW_FOLLOWER; /* its log is made when it meets its primary */
  snprintf(path, sizeof path, "%s/newer", dir);
  snprintf(log, sizeof log, "%s/wal-000001", path);
  ck_assert_int_eq(engine_open(path, &options, &config, &e), DW_OK);
  struct hash128 cluster = {{1}};
  pthread_mutex_lock(&recording);
  event_count = 0;
  pthread_mutex_unlock(&recording);
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  ck_assert_int_gt(last_event("sync", path), last_event("mkdir", log));
  close_engine(); /* the environment is this function's */
}
END_TEST

static char made[16][300];
static int made_n;
static bool entry_synced[16];

static int recording_mkdir(struct env *env, const char *path) {
  bool there = false;
  env_posix()->ops->exists(env, path, &there);
  pthread_mutex_lock(&recording);
  if (!there && made_n < 16) {
    snprintf(made[made_n], sizeof made[0], "%s", path);
    entry_synced[made_n++] = false;
  }
  pthread_mutex_unlock(&recording);
  return env_posix()->ops->mkdir(env, path);
}
static int recording_sync_dir(struct env *env, const char *path) {
  pthread_mutex_lock(&recording);
  for (int i = 0; i < made_n; i++) {
    size_t n = strlen(path);
    if (strncmp(made[i], path, n) == 0 && made[i][n] == '/' && !strchr(made[i] + n + 1, '/')) entry_synced[i] = true;
  }
  pthread_mutex_unlock(&recording);
  return env_posix()->ops->sync_dir(env, path);
}

/* The data directory and its log's at least were made, and the name of each is durable. */
static void all_made_are_durable(void) {
  pthread_mutex_lock(&recording);
  ck_assert_int_ge(made_n, 2);
  for (int i = 0; i < made_n; i++) ck_assert_msg(entry_synced[i], "%s", made[i]);
  pthread_mutex_unlock(&recording);
}

START_TEST(the_name_of_every_directory_made_is_durable_when_open_returns) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *env_posix()->ops;
  ops.mkdir = recording_mkdir;
  ops.sync_dir = recording_sync_dir;
  config.env = &env;
  config.store = store_mem();
  made_n = 0;
  char fresh[300];
  snprintf(fresh, sizeof fresh, "%s/data", dir);
  ck_assert_int_eq(engine_open(fresh, &options, &config, &e), DW_OK);
  all_made_are_durable();
  ck_assert_int_eq(engine_close(e), DW_OK);
  snprintf(fresh, sizeof fresh, "%s/follower", dir);
  options.role = DW_FOLLOWER;
  made_n = 0;
  ck_assert_int_eq(engine_open(fresh, &options, &config, &e), DW_OK);
  ck_assert_int_eq(engine_adopt_cluster(e, &(struct hash128){{1}}), DW_OK);
  all_made_are_durable();
}
END_TEST

int main(void) {
  Suite *s = suite_create("open");
  TCase *t = tcase_create("open");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, engine_fixture_start, engine_fixture_end);
  tcase_add_test(t, everything_is_there_after_a_clean_reopen_and_numbers_go_on);
  tcase_add_test(t, after_a_crash_replay_brings_back_every_acknowledged_commit);
  tcase_add_test(t, os_durable_commits_survive_a_crash_of_the_process);
  tcase_add_test(t, a_replay_of_many_batches_ends_with_the_last_write_of_each_key);
  tcase_add_test(t, what_another_process_did_before_we_got_the_lock_is_seen);
  tcase_add_test(t, options_out_of_range_are_refused_by_name);
  tcase_add_test(t, a_foreign_directory_is_refused_and_left_alone);
  tcase_add_test(t, a_directory_whose_log_is_gone_is_refused_once_the_store_holds_anything);
  tcase_add_test(t, a_node_file_with_reserved_bytes_set_is_not_valid);
  tcase_add_test(t, the_entries_of_a_new_directory_and_of_its_log_are_durable_before_anything_is_acknowledged);
  tcase_add_test(t, the_name_of_every_directory_made_is_durable_when_open_returns);
  suite_add_tcase(s, t);
  return check_main(s);
}
