/* See rocksdb_process.h. */
#include "engine/store/rocksdb/rocksdb_process.h"

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "engine/store/rocksdb/exception_guard.h"
#include "engine/store/rocksdb/lazy_statics.h"
#include "wal/base/env.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define POOLS 3
#define THREADS 4    /* the most that an open starts: two for compactions, one for flushes, one timer */
#define EXIT_MS 2000 /* the longest that exit() waits for calls in progress */

#define DRAIN_MS 5000    /* idle pool threads exit far sooner, even on an overloaded machine */
#define BUSY_DRAIN_MS 50 /* after a timeout: another RocksDB user's compaction may take minutes */
#define MAX_POOL_THREADS 1024

struct open_store {
  struct open_store *next;
  rocksdb_t *db;
};

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
/* mu guards all variables below. */
static struct open_store *stores;
static unsigned busy; /* the number of stores being opened or closed */
static bool watches_fork, watches_exit;
static bool broken;          /* an exception interrupted an open */
static bool pool_was_busy;   /* the pool's threads did not exit before the last fork */
static bool orphan;          /* this is a forked child that lacks RocksDB's pool and timer threads */
static bool child_is_orphan; /* describes the fork in progress, as does `pool` */
static int pool[POOLS];
static int exit_status;

/* ---- the pool; mu held --------------------------------------------------------------------------- */

static rocksdb_env_t *env(void) {
  static rocksdb_env_t *all; /* a handle to RocksDB's process-wide default */
  if (!all) all = rocksdb_create_default_env();
  return all;
}

static void pool_sizes(int sizes[POOLS]) {
  sizes[0] = rocksdb_env_get_low_priority_background_threads(env());
  sizes[1] = rocksdb_env_get_high_priority_background_threads(env());
  sizes[2] = rocksdb_env_get_bottom_priority_background_threads(env());
}

static void resize_pool(void *to) {
  const int *sizes = to;
  rocksdb_env_set_low_priority_background_threads(env(), sizes[0]);
  rocksdb_env_set_high_priority_background_threads(env(), sizes[1]);
  rocksdb_env_set_bottom_priority_background_threads(env(), sizes[2]);
}

static bool of_pool(const char *thread) {
  char path[300], name[32] = "";
  snprintf(path, sizeof path, "/proc/self/task/%s/comm", thread);
  FILE *f = fopen(path, "re");
  if (!f) return false;
  /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): a file in /proc does not block */
  bool is = fgets(name, sizeof name, f) && strncmp(name, "rocksdb:", 8) == 0; /* RocksDB names them */
  fclose(f);
  return is;
}

/* Returns how many it has found, or -1 without /proc. If any thread exits meanwhile, Linux may leave out others. */
static int list_pool(int ids[MAX_POOL_THREADS]) {
  DIR *d = opendir("/proc/self/task");
  if (!d) return -1;
  int count = 0;
  for (const struct dirent *t; count < MAX_POOL_THREADS && (t = readdir(d));)
    if (t->d_name[0] != '.' && of_pool(t->d_name)) ids[count++] = (int)strtol(t->d_name, NULL, 10);
  closedir(d);
  return count;
}

static bool has_exited(int thread) {
  char path[40];
  snprintf(path, sizeof path, "/proc/self/task/%d", thread);
  return access(path, F_OK) != 0 && errno == ENOENT;
}

static uint64_t now_ms(void) {
  return env_posix()->ops->mono_ns(env_posix()) / 1000000;
}

/* Returns false once the deadline has passed. */
static bool pause_before(uint64_t deadline_ms) {
  nanosleep(&(struct timespec){.tv_nsec = 100000}, NULL);
  return now_ms() < deadline_ms;
}

/* Stops the threads of a pool with these sizes. Returns false if some may remain. It lists them first, because only
 * then does it know how many a complete listing has. */
static bool empty_pool(const int sizes[POOLS], uint64_t deadline_ms) {
  int none[POOLS] = {0}, ids[MAX_POOL_THREADS], count;
  while ((count = list_pool(ids)) < sizes[0] + sizes[1] + sizes[2])
    if (count < 0 || !pause_before(deadline_ms)) return false;
  resize_pool(none);
  for (int i = 0; i < count; i++)
    while (!has_exited(ids[i]))
      if (!pause_before(deadline_ms)) return false;
  return true;
}

/* ---- fork ---------------------------------------------------------------------------------------- */

static bool exits(void) {
  return atomic_load(&exit_guard_closed);
}

static bool in_use(void) {
  return stores || busy;
}

static void prepare_fork(void) {
  pthread_mutex_lock(&mu);
  child_is_orphan = orphan || in_use();
  if (!child_is_orphan && !exits()) {
    pool_sizes(pool);
    pool_was_busy = !empty_pool(pool, now_ms() + (pool_was_busy ? BUSY_DRAIN_MS : DRAIN_MS));
    child_is_orphan = pool_was_busy;
  }
  exit_guard_before_fork();
}

/* Restores the pool in the parent, because other RocksDB users in this process may rely on it. */
static void after_fork(void) {
  int none[POOLS] = {0};
  sigset_t before;
  exit_guard_after_fork(false);
  if (!orphan && !exits() && !in_use()) {
    signals_block(&before);
    if (exception_guard_call(resize_pool, pool)) resize_pool(none); /* the next open asks for them again */
    signals_restore(&before);
  }
  pthread_mutex_unlock(&mu);
}

static void note_status(int status, void *arg) {
  (void)arg;
  exit_status = status;
}

static void in_child(void) {
  exit_guard_after_fork(true);
  orphan = child_is_orphan;
  stores = NULL; /* they belong to the parent */
  busy = 0;
  if (orphan) on_exit(note_status, NULL);
  pthread_mutex_unlock(&mu);
}

/* ---- exit ---------------------------------------------------------------------------------------- */

static void cancel_background_work(bool waits) {
  pthread_mutex_lock(&mu);
  for (const struct open_store *s = stores; s; s = s->next) rocksdb_cancel_all_background_work(s->db, waits);
  pthread_mutex_unlock(&mu);
}

/* Registered just after RocksDB's own destructors, so it runs just before them. One of those joins the pool's threads,
 * but only after others have destroyed what a flush or compaction uses. */
static void before_destructors(void) {
  if (orphan) { /* they would wait for threads that only the parent has */
    fflush(NULL);
    _exit(exit_status);
  }
  exit_guard_close();
  cancel_background_work(false); /* this ends the calls that wait for it */
  exit_guard_wait(EXIT_MS);
  cancel_background_work(true);
}

/* mu held. */
static void watch_exit(void) {
  if (watches_exit) return;
  lazy_statics_create();
  atexit(before_destructors);
  watches_exit = true;
}

/* ---- calls --------------------------------------------------------------------------------------- */

bool process_enter(void) {
  if (exit_guard_enter()) return true;
  dw_fail(DW_CLOSED, "cannot use the store: the process is exiting");
  return false;
}

struct open_call {
  const rocksdb_options_t *options;
  const char *dir;
  bool read_only;
  rocksdb_t *db;
  char *err;
};

static void call_open(void *arg) {
  struct open_call *c = arg;
  c->db = c->read_only ? rocksdb_open_for_read_only(c->options, c->dir, 0, &c->err)
                       : rocksdb_open(c->options, c->dir, &c->err);
}

static void end_busy(void) {
  pthread_mutex_lock(&mu);
  busy--;
  pthread_mutex_unlock(&mu);
  process_leave();
}

static int begin_open(void) {
  if (!process_enter()) return DW_CLOSED;
  pthread_mutex_lock(&mu);
  busy++;
  const bool is_broken = broken, is_orphan = orphan;
  if (!watches_fork) pthread_atfork(prepare_fork, after_fork, in_child);
  watches_fork = true;
  pthread_mutex_unlock(&mu);
  int rc = DW_OK;
  if (is_orphan)
    rc = dw_fail(DW_UNSUPPORTED,
                 "cannot open the store: this process was forked while its parent had an engine open or RocksDB was "
                 "busy, so it lacks RocksDB's background threads. Fork before opening an engine, or call exec");
  else if (is_broken)
    rc = dw_fail(DW_NO_MEMORY, "cannot open the store: an earlier open ran out of threads or memory and left RocksDB "
                               "unusable; restart this process");
  else
    rc = threads_available(THREADS); /* check first, because an exception leaks state that cannot be closed */
  if (rc) end_busy();
  return rc;
}

int process_open(const rocksdb_options_t *options, const char *dir, bool read_only, rocksdb_t **db, char **err) {
  struct open_call call = {.options = options, .dir = dir, .read_only = read_only};
  sigset_t before;
  struct open_store *s = malloc(sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  int rc = begin_open();
  if (rc) {
    free(s);
    return rc;
  }
  signals_block(&before);
  bool thrown = exception_guard_call(call_open, &call) != 0;
  signals_restore(&before);

  pthread_mutex_lock(&mu);
  broken |= thrown;
  if (call.db) {
    *s = (struct open_store){stores, call.db};
    stores = s;
    watch_exit();
  } else {
    free(s);
  }
  pthread_mutex_unlock(&mu);
  end_busy();
  if (thrown)
    return dw_fail(DW_NO_MEMORY, "%s: cannot open the store: RocksDB could not start a thread or allocate memory", dir);
  *db = call.db;
  *err = call.err;
  return DW_OK;
}

void process_close(rocksdb_t *db) {
  if (!process_enter()) return; /* equivalent to a crash: the WAL has all the data */
  pthread_mutex_lock(&mu);
  struct open_store **at = &stores, *s;
  while ((s = *at) && s->db != db) at = &s->next;
  if (s) *at = s->next;
  busy++;
  pthread_mutex_unlock(&mu);
  free(s);
  rocksdb_cancel_all_background_work(db, 1);
  rocksdb_close(db);
  end_busy();
}
