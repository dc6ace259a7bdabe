/* The host program must not be able to damage the data or block the engine by changing its working directory, moving
 * directories, closing descriptors or logging under its own locks. */
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"

static char root[300];

static void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-around-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  ck_assert_int_eq(chdir(root), 0);
}
static void teardown(void) {
  ck_assert_int_eq(chdir("/"), 0);
  env_remove_tree(env_posix(), root);
}

static dw_engine *open_small(const char *dir, dw_options *o) {
  dw_engine *e = NULL;
  dw_options small;
  dw_options_init(&small);
  if (!o) o = &small;
  o->segment_bytes = o->memtable_bytes = 65536;
  o->durability = DW_DURABILITY_OS;
  ck_assert_msg(dw_open(dir, o, &e) == DW_OK, "open %s: %s", dir, dw_last_error());
  return e;
}

static void put(dw_engine *e, const char *key, const void *val, size_t n) {
  ck_assert_msg(dw_put(e, NULL, key, strlen(key), val, n, NULL) == DW_OK, "put %s: %s", key, dw_last_error());
}

#define VALUES 30 /* several segments, and table files */
static void put_many(dw_engine *e, unsigned seed) {
  static char val[16384];
  char key[16];
  for (size_t i = 0; i < sizeof val; i++) val[i] = (char)(rand_r(&seed) >> 8);
  for (int i = 0; i < VALUES; i++) {
    snprintf(key, sizeof key, "%d", i);
    put(e, key, val, sizeof val);
  }
}

static void expect_keys(const char *dir, int n, const char *one) {
  dw_engine *e = open_small(dir, NULL);
  dw_iter *it;
  int found = 0;
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) found++;
  ck_assert_int_eq(dw_iter_status(it), DW_OK);
  dw_iter_destroy(it);
  ck_assert_int_eq(found, n);
  dw_value v;
  ck_assert_int_eq(dw_get(e, NULL, one, strlen(one), &v), DW_OK);
  dw_value_release(&v);
  ck_assert_int_eq(dw_close(e), DW_OK);
}

/* ---- the directory --------------------------------------------------------------------------------- */

START_TEST(a_program_that_changes_its_working_directory_writes_on_where_it_began) {
  ck_assert_int_eq(mkdir("a", 0700) | mkdir("b", 0700), 0);
  dw_engine *theirs = open_small("b/data", NULL);
  put(theirs, "theirs", "1", 1);
  ck_assert_int_eq(dw_close(theirs), DW_OK);
  ck_assert_int_eq(chdir("a"), 0);
  dw_engine *e = open_small("data", NULL);
  ck_assert_int_eq(chdir("../b"), 0);
  put_many(e, 1);
  ck_assert_int_eq(dw_close(e), DW_OK);
  expect_keys("../a/data", VALUES, "29");
  expect_keys("data", 1, "theirs");
}
END_TEST

START_TEST(a_directory_that_is_moved_away_takes_its_engine_along) {
  dw_engine *e = open_small("data", NULL);
  put(e, "first", "1", 1);
  ck_assert_int_eq(rename("data", "moved"), 0);
  dw_engine *other = open_small("data", NULL); /* the name is free */
  put_many(e, 1);
  put(other, "other", "1", 1);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_int_eq(dw_close(other), DW_OK);
  expect_keys("moved", VALUES + 1, "first");
  expect_keys("data", 1, "other");
}
END_TEST

/* ---- the log --------------------------------------------------------------------------------------- */

static struct {
  pthread_mutex_t mu; /* the program's */
  atomic_uint inside, lines;
} host = {.mu = PTHREAD_MUTEX_INITIALIZER};

static void host_log(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
  atomic_fetch_add(&host.inside, 1);
  pthread_mutex_lock(&host.mu);
  atomic_fetch_add(&host.lines, 1);
  pthread_mutex_unlock(&host.mu);
}

/* The engine logs a warning for the first such write, because `acks` has no effect in this mode. */
static int put_with_warning(dw_engine *e) {
  return dw_put(e, &(dw_write_options){.mode = DW_ASYNC, .acks = 1}, "k", 1, "v", 1, NULL);
}

START_TEST(a_program_may_hold_a_lock_that_its_log_function_takes) {
  dw_options o;
  dw_options_init(&o);
  o.log = host_log;
  dw_engine *e = open_small("data", &o);
  engine_log_flush(e, 60000);
  unsigned before = atomic_load(&host.lines);
  pthread_mutex_lock(&host.mu);
  ck_assert_int_eq(put_with_warning(e), DW_OK);
  AWAIT("the engine's line", atomic_load(&host.inside) > before);
  put(e, "k", "2", 1);
  dw_status s;
  ck_assert_int_eq(dw_status_get(e, &s), DW_OK);
  ck_assert_uint_eq(atomic_load(&host.lines), before);
  pthread_mutex_unlock(&host.mu);
  engine_log_flush(e, 60000);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_uint_gt(atomic_load(&host.lines), before);
}
END_TEST

START_TEST(an_engine_closes_although_its_log_function_hangs) {
  dw_options o;
  dw_options_init(&o);
  o.log = host_log;
  dw_engine *e = open_small("data", &o);
  engine_log_flush(e, 60000);
  unsigned before = atomic_load(&host.lines);
  pthread_mutex_lock(&host.mu);
  ck_assert_int_eq(put_with_warning(e), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  expect_keys("data", 1, "k");
  pthread_mutex_unlock(&host.mu);
  AWAIT("the end of the call", atomic_load(&host.lines) > before);
}
END_TEST

/* ---- descriptors ------------------------------------------------------------------------------------- */

/* Has the engine say something; how many bytes more the file has then. -1: that failed. */
static long grown(dw_engine *e, int fd) {
  struct stat before, after;
  if (fstat(fd, &before) || put_with_warning(e)) return -1;
  engine_log_flush(e, 60000);
  return fstat(fd, &after) ? -1 : (long)(after.st_size - before.st_size);
}

/* The program gives up its stderr while the engine is open, and one of the engine's files gets the number; then a log
 * file does. */
static int log_without_stderr(void) {
  dw_options o;
  dw_engine *e;
  dw_options_init(&o);
  if (dw_open("data", &o, &e)) return 1;
  /* dup3 replaces stderr in one step. After a close, one of the engine's threads could take the number first. */
  const int fd = open("data/store-000001/LOCK", O_RDWR | O_CLOEXEC);
  if (fd < 0 || dup3(fd, STDERR_FILENO, O_CLOEXEC) < 0 || close(fd)) return 2;
  if (grown(e, STDERR_FILENO)) return 3;
  if (engine_log_lost(e) == 0) return 4;
  if (dw_close(e)) return 5;
  if (!freopen("log", "ae", stderr) || dw_open("data", &o, &e)) return 6;
  if (grown(e, STDERR_FILENO) <= 0) return 7;
  return dw_close(e) == DW_OK ? 0 : 8;
}

START_TEST(the_engine_logs_into_no_file_that_got_the_number_of_stderr) {
  int status;
  fflush(NULL);
  pid_t pid = fork();
  if (pid == 0) _exit(log_without_stderr());
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  ck_assert_int_eq(status, 0);
}
END_TEST

int main(void) {
  Suite *s = suite_create("surroundings");
  TCase *c = tcase_create("program");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_add_test(c, the_engine_logs_into_no_file_that_got_the_number_of_stderr); /* forks: before there are threads */
  tcase_add_test(c, a_program_that_changes_its_working_directory_writes_on_where_it_began);
  tcase_add_test(c, a_directory_that_is_moved_away_takes_its_engine_along);
  tcase_add_test(c, a_program_may_hold_a_lock_that_its_log_function_takes);
  tcase_add_test(c, an_engine_closes_although_its_log_function_hangs);
  suite_add_tcase(s, c);
  return check_main(s);
}
