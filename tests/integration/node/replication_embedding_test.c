/* An embedded engine must respect the threads, signals and stacks of the program that hosts it. */
#include <dirent.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

static struct cluster c;
static struct cluster_node *p, *f;

static void setup(void) {
  cluster_init(&c);
  p = &c.node[0];
  f = &c.node[1];
  p->opt.segment_bytes = p->opt.retain_bytes = p->opt.memtable_bytes = 65536;
}
static void teardown(void) {
  cluster_free(&c);
}

/* ---- signals ------------------------------------------------------------------------------------- */

static uint64_t blocked_by(const char *thread, char name[64]) {
  char path[300], line[200];
  uint64_t blocked = 0;
  unsigned threads = 0;
  snprintf(path, sizeof path, "/proc/self/task/%s/status", thread);
  FILE *status = fopen(path, "r");
  if (!status) return UINT64_MAX; /* it has ended */
  while (fgets(line, sizeof line, status)) {
    (void)sscanf(line, "Name: %63[^\n]", name);
    (void)sscanf(line, "Threads: %u", &threads);
    (void)sscanf(line, "SigBlk: %" SCNx64, &blocked);
  }
  fclose(status);
  /* If the thread has ended since fopen, the file is empty, or it shows no threads and an empty mask. */
  return threads ? blocked : UINT64_MAX;
}

/* How many threads there are besides this one. */
static unsigned check_threads(void) {
  const int theirs[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE, SIGCHLD, SIGALRM, SIGUSR1, SIGRTMAX};
  char self[20];
  unsigned count = 0;
  snprintf(self, sizeof self, "%d", (int)gettid());
  DIR *d = opendir("/proc/self/task");
  ck_assert_ptr_nonnull(d);
  for (const struct dirent *t; (t = readdir(d));) {
    char name[64] = "";
    if (t->d_name[0] == '.' || strcmp(t->d_name, self) == 0) continue;
    uint64_t blocked = blocked_by(t->d_name, name);
    for (size_t i = 0; i < sizeof theirs / sizeof *theirs; i++)
      ck_assert_msg(blocked >> (theirs[i] - 1) & 1, "thread %s takes signal %d", name, theirs[i]);
    count++;
  }
  closedir(d);
  return count;
}

static bool is_trimmed(struct cluster_node *n, const dw_status *s, uint64_t lsn) {
  (void)n;
  return s->oldest_lsn > lsn;
}

START_TEST(a_program_that_waits_for_its_signals_gets_each_of_them) {
  sigset_t ours, before;
  int sig;
  node_open(p);
  for (unsigned from = 0; from < 20000; from += 500) { /* flushes and merges */
    dw_status s;
    node_fill(p, from, 500, 600);
    check_threads(); /* idle workers exit, so they may be gone by the end */
    node_status(p, &s);
    if (s.oldest_lsn > 1) break;
  }
  await_status(p, "the log trimmed", is_trimmed, 1);
  node_open(f);
  check_threads();
  await_same(p, f); /* by a checkpoint: jobs in libuv's threads */
  /* These never exit: two event loops, four of libuv and at least two of RocksDB. */
  ck_assert_uint_ge(check_threads(), 8);
  sigemptyset(&ours);
  sigaddset(&ours, SIGTERM); /* it ends a process in which any thread takes it */
  pthread_sigmask(SIG_BLOCK, &ours, &before);
  for (int i = 0; i < 200; i++) {
    ck_assert_int_eq(kill(getpid(), SIGTERM), 0);
    ck_assert_int_eq(sigwait(&ours, &sig), 0);
    ck_assert_int_eq(sig, SIGTERM);
  }
  pthread_sigmask(SIG_SETMASK, &before, NULL);
}
END_TEST

/* ---- cancellation -------------------------------------------------------------------------------- */

static void *write_on(void *arg) {
  static const char value[5000];
  unsigned *key = arg;
  for (;; ++*key) {
    dw_put(p->e, NULL, key, sizeof *key, value, sizeof value, NULL);
    pthread_testcancel();
  }
  return NULL;
}

START_TEST(a_thread_cancelled_in_a_call_holds_up_nobody) {
  node_open(p);
  for (unsigned round = 0; round < 40; round++) {
    pthread_t t[3];
    unsigned key[3] = {0, 1u << 20, 1u << 21};
    void *result;
    for (int i = 0; i < 3; i++) ck_assert_int_eq(pthread_create(&t[i], NULL, write_on, &key[i]), 0);
    dw_lsn lsn = 0;
    for (unsigned i = 0; i <= round % 4; i++) /* so that it happens at another point each time */
      ck_assert_int_eq(dw_put(p->e, NULL, "k", 1, "v", 1, &lsn), DW_OK);
    for (int i = 0; i < 3; i++) pthread_cancel(t[i]);
    for (int i = 0; i < 3; i++) {
      ck_assert_int_eq(pthread_join(t[i], &result), 0);
      ck_assert_ptr_eq(result, PTHREAD_CANCELED);
    }
    ck_assert_int_eq(dw_put(p->e, NULL, "k", 1, "v", 1, &lsn), DW_OK);
  }
}
END_TEST

/* ---- stacks -------------------------------------------------------------------------------------- */

/* Everything that a thread of the program does itself: as the leader of its own group it logs, syncs and applies. */
static void *use_everything(void *arg) {
  dw_status *s = malloc(sizeof *s);
  dw_batch *b = dw_batch_create();
  char key[20];
  (void)arg;
  for (int i = 0; i < 2000; i++) {
    int n = snprintf(key, sizeof key, "key %d", i);
    dw_value v;
    dw_iter *it;
    ck_assert_int_eq(dw_put(p->e, NULL, key, (size_t)n, key, (size_t)n, NULL), DW_OK);
    dw_batch_clear(b);
    ck_assert_int_eq(dw_batch_put(b, key, (size_t)n, key, (size_t)n), DW_OK);
    ck_assert_int_eq(dw_write(p->e, NULL, b, NULL), DW_OK);
    ck_assert_int_eq(dw_get(p->e, &(dw_read_options){.consistency = DW_STRONG}, key, (size_t)n, &v), DW_OK);
    dw_value_release(&v);
    if (i % 100) continue;
    ck_assert_int_eq(dw_iter_create(p->e, NULL, &it), DW_OK);
    for (dw_iter_seek_first(it); dw_iter_valid(it);) dw_iter_next(it);
    dw_iter_destroy(it);
    ck_assert_int_eq(dw_status_get(p->e, s), DW_OK);
    (void)dw_problems(p->e, key, sizeof key);
  }
  dw_batch_destroy(b);
  free(s);
  return NULL;
}

START_TEST(a_stack_of_64_kib_is_enough) {
  pthread_attr_t small;
  pthread_t t;
  size_t bytes = 65536;
#if defined __SANITIZE_ADDRESS__ || defined __SANITIZE_THREAD__
  bytes *= 8; /* for their own needs */
#endif
  node_open(p);
  pthread_attr_init(&small);
  ck_assert_int_eq(pthread_attr_setstacksize(&small, bytes), 0);
  ck_assert_int_eq(pthread_create(&t, &small, use_everything, NULL), 0);
  pthread_join(t, NULL);
  pthread_attr_destroy(&small);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication/guest");
  TCase *t = tcase_create("guest");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, a_program_that_waits_for_its_signals_gets_each_of_them);
  tcase_add_test(t, a_thread_cancelled_in_a_call_holds_up_nobody);
  tcase_add_test(t, a_stack_of_64_kib_is_enough);
  suite_add_tcase(s, t);
  return check_main(s);
}
