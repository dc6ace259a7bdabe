/* Tests what happens to the engines of a program and of its children when it forks or exits during work. */
#include <dirent.h>
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/env.h"

static char root[300], dir[320], other[320];
static dw_options opt;

static void setup(void) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-fork-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/db", root);
  snprintf(other, sizeof other, "%s/other", root);
  dw_options_init(&opt);
  opt.memtable_bytes = 1 << 20; /* flushes soon */
}
static void teardown(void) {
  env_remove_tree(env_posix(), root);
}

/* In a child, where Check is not at hand: says what is wrong, and ends it. */
#define EXPECT(condition)                                                                                              \
  do {                                                                                                                 \
    if (condition) break;                                                                                              \
    fprintf(stderr, "%s:%d: a child does not have: %s (last message: %s)\n", __FILE__, __LINE__, #condition,           \
            dw_last_error());                                                                                          \
    _exit(99);                                                                                                         \
  } while (0)

/* Returns its exit status, or the negative number of the signal that has ended it. */
static int status_of(pid_t child) {
  int status;
  AWAIT("the child's end", waitpid(child, &status, WNOHANG) == child);
  return WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
}

static pid_t fork_now(void) {
  fflush(NULL);
  pid_t child = fork();
  ck_assert_int_ge(child, 0);
  return child;
}

/* Several flushes. */
static int write_much(dw_engine *e) {
  static char value[50000];
  int rc = DW_OK;
  for (int i = 0; rc == DW_OK && i < 50; i++) rc = dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL);
  return rc;
}

/* ---- fork ---------------------------------------------------------------------------------------- */

START_TEST(a_child_that_lives_on_keeps_neither_lock_nor_port) {
  dw_engine *e;
  dw_status s;
  char listen[40];
  opt.listen = "127.0.0.1:0";
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  ck_assert_int_eq(dw_status_get(e, &s), DW_OK);
  snprintf(listen, sizeof listen, "127.0.0.1:%u", s.listen_port);
  opt.listen = listen;
  pid_t child = fork_now();
  if (!child) {
    raise(SIGSTOP);
    _exit(0);
  }
  ck_assert_int_eq(waitpid(child, NULL, WUNTRACED), child); /* its fork handlers have run */
  ck_assert_int_eq(dw_close(e), DW_OK);
  int rc = dw_open(dir, &opt, &e);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(dw_close(e), DW_OK);
  kill(child, SIGKILL);
  status_of(child);
}
END_TEST

static int count_network_sockets(void) {
  int count = 0;
  for (int fd = 0; fd < 1024; fd++) {
    int domain = 0;
    socklen_t size = sizeof domain;
    count += getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &size) == 0 && domain == AF_INET;
  }
  return count;
}

/* Otherwise the other nodes would notice the parent's death only after their peer timeout. */
START_TEST(a_child_keeps_no_connection_between_nodes) {
  const int before = count_network_sockets();
  dw_engine *primary, *follower;
  dw_status s;
  char address[40];
  opt.listen = "127.0.0.1:0";
  opt.peer_timeout_ms = 600000;
  ck_assert_int_eq(dw_open(dir, &opt, &primary), DW_OK);
  ck_assert_int_eq(dw_status_get(primary, &s), DW_OK);
  snprintf(address, sizeof address, "127.0.0.1:%u", s.listen_port);
  opt.role = DW_FOLLOWER;
  opt.primary = address;
  ck_assert_int_eq(dw_open(other, &opt, &follower), DW_OK);
  AWAIT("the stream", dw_status_get(follower, &s) == DW_OK && s.primary_state == DW_PEER_STREAMING);
  pid_t child = fork_now();
  if (!child) _exit(count_network_sockets() - before);
  ck_assert_int_eq(status_of(child), 0);
  ck_assert_int_eq(dw_close(follower), DW_OK);
  ck_assert_int_eq(dw_close(primary), DW_OK);
}
END_TEST

/* The server that is killed is started anew, while a child of it lives. */
START_TEST(nor_does_it_once_its_parent_was_killed) {
  int line[2];
  ck_assert_int_eq(pipe(line), 0);
  pid_t server = fork_now(), worker = 0;
  if (!server) {
    dw_engine *e;
    EXPECT(dw_open(dir, &opt, &e) == DW_OK);
    worker = fork();
    if (worker) EXPECT(write(line[1], &worker, sizeof worker) == sizeof worker);
    for (;;) pause();
  }
  ck_assert_int_eq(read(line[0], &worker, sizeof worker), sizeof worker);
  kill(server, SIGKILL);
  ck_assert_int_eq(status_of(server), -SIGKILL);
  dw_engine *e;
  int rc = DW_LOCKED; /* for the moment that the child's own handler takes */
  AWAIT("the lock", (rc = dw_open(dir, &opt, &e)) != DW_LOCKED);
  ck_assert_msg(rc == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(dw_close(e), DW_OK);
  kill(worker, SIGKILL);
  close(line[0]);
  close(line[1]);
}
END_TEST

START_TEST(children_of_a_process_that_had_an_engine_open_have_their_own) {
  dw_engine *e;
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  ck_assert_int_eq(write_much(e), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  for (int round = 0; round < 3; round++) {
    pid_t child = fork_now();
    if (!child) {
      EXPECT(dw_open(other, &opt, &e) == DW_OK);
      EXPECT(write_much(e) == DW_OK);
      EXPECT(dw_close(e) == DW_OK);
      exit(3);
    }
    ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK); /* the parent's threads are there as before */
    ck_assert_int_eq(write_much(e), DW_OK);
    ck_assert_int_eq(dw_close(e), DW_OK);
    ck_assert_int_eq(status_of(child), 3);
  }
}
END_TEST

static _Thread_local bool is_forking;
static bool cuts_first_listing;
static atomic_int listings;
static atomic_bool pool_thread_has_ended;

/* Replaces the C library's. Linux also ends a listing of the threads early if one of them exits meanwhile. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
__attribute__((visibility("default"))) struct dirent *readdir(DIR *listing) {
  static _Thread_local struct dirent *(*real)(DIR *);
  if (!real) *(void **)&real = dlsym(RTLD_NEXT, "readdir");
  struct dirent *entry = real(listing);
  if (is_forking && entry && strcmp(entry->d_name, ".") == 0) listings++;
  return is_forking && cuts_first_listing && listings == 1 ? NULL : entry;
}

/* Plays a pool thread that waits for a CPU. */
static void *end_late(void *arg) {
  AWAIT("the fork", listings);
  poll(NULL, 0, 500);
  pool_thread_has_ended = true;
  return arg;
}

/* A child would inherit the lock that such a thread holds, and hang in dw_open or exit. */
START_TEST(a_fork_waits_for_a_pool_thread_that_is_slow_or_missing_from_a_listing) {
  dw_engine *e;
  pthread_t thread;
  cuts_first_listing = _i;
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_int_eq(pthread_create(&thread, NULL, end_late, NULL), 0);
  ck_assert_int_eq(pthread_setname_np(thread, "rocksdb:low"), 0);
  is_forking = true;
  const pid_t child = fork_now();
  is_forking = false;
  if (!child) {
    EXPECT(pool_thread_has_ended);
    EXPECT(dw_open(other, &opt, &e) == DW_OK);
    EXPECT(dw_close(e) == DW_OK);
    exit(3);
  }
  ck_assert_int_eq(status_of(child), 3);
  pthread_join(thread, NULL);
}
END_TEST

static void use_the_parents(dw_engine *e, dw_iter *it) {
  dw_lsn lsn;
  dw_value v;
  dw_iter *more;
  dw_status s;
  dw_batch *b = dw_batch_create();
  EXPECT(dw_put(e, NULL, "k", 1, "child", 5, &lsn) == DW_INVALID && lsn == 0);
  EXPECT(strstr(dw_last_error(), "parent") != NULL);
  EXPECT(dw_delete(e, NULL, "k", 1, NULL) == DW_INVALID);
  EXPECT(dw_batch_put(b, "k", 1, "child", 5) == DW_OK && dw_write(e, NULL, b, NULL) == DW_INVALID);
  EXPECT(dw_wait(e, 1, NULL) == DW_INVALID);
  EXPECT(dw_get(e, NULL, "k", 1, &v) == DW_INVALID);
  EXPECT(dw_iter_create(e, NULL, &more) == DW_INVALID);
  EXPECT(dw_status_get(e, &s) == DW_INVALID);
  EXPECT(dw_promote(e, NULL) == DW_INVALID);
  EXPECT(dw_problems(e, NULL, 0) == 0);
  dw_iter_destroy(it);
  dw_stop(e);
  EXPECT(dw_close(e) == DW_INVALID);
  dw_batch_destroy(b);
}

START_TEST(an_engine_stays_the_parents_and_a_child_is_told_so) {
  dw_engine *e, *own;
  dw_iter *it;
  dw_value v;
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  ck_assert_int_eq(write_much(e), DW_OK);
  ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, NULL), DW_OK);
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  for (int round = 0; round < 3; round++) {
    pid_t child = fork_now();
    if (!child) {
      use_the_parents(e, it);
      EXPECT(dw_open(other, &opt, &own) == DW_UNSUPPORTED);
      EXPECT(strstr(dw_last_error(), "forked") != NULL);
      exit(7); /* RocksDB's own destructors would wait for threads that only the parent has */
    }
    ck_assert_int_eq(status_of(child), 7);
    ck_assert_int_eq(write_much(e), DW_OK);
  }
  dw_iter_destroy(it);
  ck_assert_int_eq(dw_get(e, NULL, "k", 1, &v), DW_OK);
  ck_assert(v.size == 1 && v.data[0] == 'v');
  dw_value_release(&v);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  ck_assert_int_eq(dw_close(e), DW_OK);
}
END_TEST

static void *try_to_open(void *file) {
  for (dw_engine *e; !access(file, F_OK);) (void)dw_open(other, &opt, &e);
  return NULL;
}

START_TEST(a_child_finds_free_what_other_threads_held_to_open) {
  char file[340];
  pthread_t t[2];
  snprintf(file, sizeof file, "%s/file", other); /* so it is a folder of somebody else */
  ck_assert_int_eq(mkdir(other, 0700), 0);
  ck_assert_int_eq(close(open(file, O_CREAT | O_WRONLY, 0600)), 0);
  for (int i = 0; i < 2; i++) ck_assert_int_eq(pthread_create(&t[i], NULL, try_to_open, file), 0);
  for (int round = 0; round < 60; round++) {
    pid_t child = fork_now();
    if (!child) {
      char *path;
      _exit(env_posix()->ops->hold_dir(env_posix(), root, &path));
    }
    ck_assert_int_eq(status_of(child), DW_OK);
  }
  ck_assert_int_eq(unlink(file), 0);
  for (int i = 0; i < 2; i++) pthread_join(t[i], NULL);
}
END_TEST

/* ---- exit ---------------------------------------------------------------------------------------- */

static dw_engine *global;
static atomic_uint begun;

static void *read_and_write(void *arg) {
  static char value[20000];
  for (unsigned key = (unsigned)(uintptr_t)arg;; key = key * 1103515245u + 12345u) {
    dw_value v;
    dw_iter *it;
    unsigned k = key % 5000;
    dw_put(global, &(dw_write_options){.durability = DW_DURABILITY_OS}, &k, sizeof k, value, sizeof value, NULL);
    if (dw_get(global, NULL, &k, sizeof k, &v) == DW_OK) dw_value_release(&v);
    atomic_fetch_add(&begun, 1);
    if (key % 16 || dw_iter_create(global, NULL, &it)) continue;
    dw_iter_seek(it, &k, sizeof k);
    for (int i = 0; i < 20 && dw_iter_valid(it); i++) dw_iter_next(it);
    dw_iter_destroy(it);
  }
  return NULL;
}

/* As an object's destructor does that was made before the engine was opened. */
static void close_late(void) {
  dw_close(global);
}

START_TEST(exit_while_other_threads_read_and_write_ends_well) {
  for (unsigned round = 0; round < 8; round++) {
    pid_t child = fork_now();
    if (!child) {
      pthread_t t;
      if (round % 4 == 3) atexit(close_late);
      EXPECT(dw_open(dir, &opt, &global) == DW_OK);
      for (uintptr_t i = 1; round % 4 != 3 && i < 4; i++)
        EXPECT(pthread_create(&t, NULL, read_and_write, (void *)i) == 0);
      if (round % 4 == 3) EXPECT(write_much(global) == DW_OK);
      while (round % 4 != 3 && atomic_load(&begun) < 100 * (round + 1)) poll(NULL, 0, 1);
      exit(5);
    }
    ck_assert_int_eq(status_of(child), 5);
  }
  ck_assert_int_eq(dw_open(dir, &opt, &global), DW_OK);
  ck_assert_int_eq(dw_close(global), DW_OK);
}
END_TEST

static atomic_bool counts_destructors;
static atomic_uint late_destructors;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): C++ registers its destructors with this */
__attribute__((visibility("default"))) int __cxa_atexit(void (*destroy)(void *), void *object, void *library) {
  int (*real)(void (*)(void *), void *, void *);
  Dl_info from;
  *(void **)&real = dlsym(RTLD_NEXT, "__cxa_atexit");
  if (counts_destructors && dladdr(library, &from) && strstr(from.dli_fname, "librocksdb")) late_destructors++;
  return real(destroy, object, library);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* Such a destructor would run before the engine's exit handler has stopped the other threads. */
START_TEST(rocksdb_registers_no_destructor_after_the_first_open) {
  dw_engine *e;
  dw_iter *it;
  ck_assert_int_eq(dw_open(dir, &opt, &e), DW_OK);
  counts_destructors = true;
  for (int i = 0; i < 10; i++) ck_assert_int_eq(write_much(e), DW_OK); /* enough for a compaction */
  ck_assert_int_eq(dw_iter_create(e, NULL, &it), DW_OK);
  for (dw_iter_seek(it, "", 0); dw_iter_valid(it);) dw_iter_next(it);
  dw_iter_destroy(it);
  ck_assert_int_eq(dw_close(e), DW_OK);
  ck_assert_uint_eq(late_destructors, 0);
}
END_TEST

static void *open_and_close(void *arg) {
  char own[340];
  snprintf(own, sizeof own, "%s/%u", root, (unsigned)(uintptr_t)arg);
  for (dw_engine *e;; atomic_fetch_add(&begun, 1))
    if (dw_open(own, &opt, &e) == DW_OK) dw_close(e);
  return NULL;
}

START_TEST(exit_while_other_threads_open_and_close_ends_well) {
  for (unsigned round = 0; round < 16; round++) {
    pid_t child = fork_now();
    if (!child) {
      pthread_t t;
      for (uintptr_t i = 0; i < 4; i++) EXPECT(pthread_create(&t, NULL, open_and_close, (void *)i) == 0);
      while (atomic_load(&begun) < round % 4 + 1) poll(NULL, 0, 1);
      exit(5);
    }
    ck_assert_int_eq(status_of(child), 5);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication/fork");
  TCase *c = tcase_create("fork and exit");
  tcase_add_checked_fixture(c, setup, teardown);
  tcase_set_timeout(c, 120);
  tcase_add_test(c, a_child_that_lives_on_keeps_neither_lock_nor_port);
  tcase_add_test(c, a_child_keeps_no_connection_between_nodes);
  tcase_add_test(c, nor_does_it_once_its_parent_was_killed);
  tcase_add_test(c, children_of_a_process_that_had_an_engine_open_have_their_own);
  tcase_add_loop_test(c, a_fork_waits_for_a_pool_thread_that_is_slow_or_missing_from_a_listing, 0, 2);
  tcase_add_test(c, an_engine_stays_the_parents_and_a_child_is_told_so);
  tcase_add_test(c, a_child_finds_free_what_other_threads_held_to_open);
  tcase_add_test(c, exit_while_other_threads_read_and_write_ends_well);
  tcase_add_test(c, rocksdb_registers_no_destructor_after_the_first_open);
  tcase_add_test(c, exit_while_other_threads_open_and_close_ends_well);
  suite_add_tcase(s, c);
  return check_main(s);
}
