/* See rocksdb_process.h. */
#include "engine/store/rocksdb/rocksdb_process.h"

#include <dirent.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "engine/store/rocksdb/exception_guard.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define POOLS 3
#define THREADS 4 /* what an open starts at most: two for merges, one for flushes, the timer */
#define DRAIN_NS                                                                                                       \
  50000000           /* idle threads take far less; one that merges for another user of RocksDB may take minutes       \
                      */
#define EXIT_MS 2000 /* exit() waits no longer for what is under way */

struct open_store {
  struct open_store *next;
  rocksdb_t *db;
};

static pthread_mutex_t mu = PTHREAD_MUTEX_INITIALIZER; /* held while the process forks */
/* All below: mu. */
static struct open_store *stores;
static unsigned busy; /* so many are being opened or closed */
static bool watches_fork, watches_exit;
static bool broken;          /* an open ended in the middle */
static bool orphan;          /* a child whose parent had a store open: its pool and its timer are not here */
static bool child_is_orphan; /* of the fork under way, and so is the next one */
static int pool[POOLS];
static int exit_status;

/* ---- the pool; mu held --------------------------------------------------------------------------- */

static rocksdb_env_t *env(void) {
  static rocksdb_env_t *all; /* a handle for what is there anyway */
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
  bool is = fgets(name, sizeof name, f) && strncmp(name, "rocksdb:", 8) == 0; /* RocksDB names them */
  fclose(f);
  return is;
}

static bool pool_lives(void) {
  DIR *d = opendir("/proc/self/task");
  bool lives = !d; /* nobody can tell */
  for (const struct dirent *t; d && !lives && (t = readdir(d));) lives = t->d_name[0] != '.' && of_pool(t->d_name);
  if (d) closedir(d);
  return lives;
}

/* False: not in time. */
static bool empty_pool(void) {
  const struct timespec pause = {.tv_nsec = 50000};
  int none[POOLS] = {0};
  resize_pool(none);
  for (long waited = 0; pool_lives(); waited += pause.tv_nsec) {
    if (waited >= DRAIN_NS) return false;
    nanosleep(&pause, NULL);
  }
  return true;
}

/* ---- fork ---------------------------------------------------------------------------------------- */

static bool exits(void) {
  return atomic_load(&seats_closed);
}

static bool in_use(void) {
  return stores || busy;
}

static void prepare_fork(void) {
  pthread_mutex_lock(&mu);
  child_is_orphan = orphan || in_use();
  if (!child_is_orphan && !exits()) {
    pool_sizes(pool);
    child_is_orphan = !empty_pool();
  }
  seats_before_fork();
}

/* Another user of RocksDB in this process may count on the threads. */
static void after_fork(void) {
  int none[POOLS] = {0};
  sigset_t before;
  seats_after_fork(false);
  if (!orphan && !exits() && !in_use()) {
    signals_take(&before);
    if (store_try(resize_pool, pool)) resize_pool(none); /* the next open asks for them again */
    signals_give_back(&before);
  }
  pthread_mutex_unlock(&mu);
}

static void note_status(int status, void *arg) {
  (void)arg;
  exit_status = status;
}

static void in_child(void) {
  seats_after_fork(true);
  orphan = child_is_orphan;
  stores = NULL; /* the parent's */
  busy = 0;
  if (orphan) on_exit(note_status, NULL);
  pthread_mutex_unlock(&mu);
}

/* ---- exit ---------------------------------------------------------------------------------------- */

/* Registered just after RocksDB's own destructors, so it runs just before them. */
static void before_destructors(void) {
  if (orphan) { /* they would wait for threads that only the parent has */
    fflush(NULL);
    _exit(exit_status);
  }
  seats_close();
  pthread_mutex_lock(&mu);
  for (const struct open_store *s = stores; s; s = s->next) rocksdb_cancel_all_background_work(s->db, 0);
  pthread_mutex_unlock(&mu);
  seats_await(EXIT_MS);
}

/* ---- calls --------------------------------------------------------------------------------------- */

bool process_enter(void) {
  if (seat_enter()) return true;
  dw_fail(DW_CLOSED, "the process exits");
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
                 "this process was forked while its parent had an engine open, and has not the threads that "
                 "the store needs: fork before an engine is opened, or exec");
  else if (is_broken)
    rc = dw_fail(DW_NO_MEMORY, "an open got no thread, or no memory, half way: start this process anew");
  else
    rc = threads_left(THREADS); /* an exception leaves behind what nobody can close: so a look beforehand */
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
  signals_take(&before);
  bool thrown = store_try(call_open, &call) != 0;
  signals_give_back(&before);

  pthread_mutex_lock(&mu);
  broken |= thrown;
  if (call.db) {
    *s = (struct open_store){stores, call.db};
    stores = s;
    if (!watches_exit) atexit(before_destructors);
    watches_exit = true;
  } else {
    free(s);
  }
  pthread_mutex_unlock(&mu);
  end_busy();
  if (thrown) return dw_fail(DW_NO_MEMORY, "%s: no thread, or no memory, for the store", dir);
  *db = call.db;
  *err = call.err;
  return DW_OK;
}

void process_close(rocksdb_t *db) {
  if (!process_enter()) return; /* as a crash would leave it: the log has everything */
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
