/* A program that increments counters and makes transfers is killed repeatedly. After each restart it retries the
 * interrupted operation with the same token. It records its results in shared memory, where the test checks them
 * (exact_check.h). */
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "dabbawal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/checkers/exact_check.h"
#include "tests/support/checkers/registers.h"
#include "wal/base/env.h"

enum { THREADS = 4, LIVES = 5, EACH_LIFE = 150, CAP = 20000 };
enum { COUNT, ACCOUNTS = 3, NUMBERS = COUNT + 1 + ACCOUNTS };

struct worker {
  uint64_t rnd;
  size_t begun; /* so many; one more than are done: the last one is open */
  dw_token token;
  struct exact_event now;
  atomic_size_t done;
  struct exact_event events[CAP];
};
static struct worker *workers; /* shared */
static dw_engine *e;
static char root[200], dir[220];
static atomic_bool over;

/* In a child, too, where Check is not at hand. */
#define EXPECT(condition)                                                                                              \
  do {                                                                                                                 \
    if (condition) break;                                                                                              \
    fprintf(stderr, "%s:%d: not so: %s (last message: %s)\n", __FILE__, __LINE__, #condition, dw_last_error());        \
    abort();                                                                                                           \
  } while (0)

static int read_number(dw_txn *txn, int key, int64_t *out) {
  const char name = (char)('a' + key);
  char text[24] = "";
  dw_value v;
  int rc = dw_txn_get(txn, &name, 1, &v);
  if (rc == DW_OK) memcpy(text, v.data, v.size < sizeof text ? v.size : sizeof text - 1);
  if (rc == DW_OK) dw_value_release(&v);
  *out = strtoll(text, NULL, 10);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int transfer(void *arg, dw_txn *txn) {
  struct worker *w = arg;
  int rc = dw_batch_token(dw_txn_batch(txn), &w->token);
  for (int i = 0; rc == DW_OK && i < 2; i++) {
    struct logged_op *c = &w->now.change[i];
    const char name = (char)('a' + c->key);
    char text[24];
    rc = read_number(txn, c->key, &c->now);
    c->now += c->by;
    const int n = snprintf(text, sizeof text, "%lld", (long long)c->now);
    if (rc == DW_OK) rc = dw_txn_put(txn, &name, 1, text, (size_t)n);
  }
  return rc;
}

static int count(struct worker *w) {
  dw_batch *b = dw_batch_create();
  const char name = 'a' + COUNT;
  EXPECT(b && dw_batch_add(b, &name, 1, 1, NULL) == DW_OK && dw_batch_token(b, &w->token) == DW_OK);
  int rc = dw_write(e, NULL, b, &w->now.lsn);
  if (rc == DW_OK) EXPECT(dw_added(&w->now.change[0].now, 1) == 1);
  dw_batch_destroy(b);
  return rc;
}

static void begin(struct worker *w) {
  const int from = register_draw(&w->rnd, ACCOUNTS), to = (from + 1 + register_draw(&w->rnd, ACCOUNTS - 1)) % ACCOUNTS;
  const int amount = 1 + register_draw(&w->rnd, 9);
  w->now = (struct exact_event){.invoked = register_now_ns(), .changes = 1, .change = {{COUNT, 1, true, 0}}};
  if (register_draw(&w->rnd, 2)) {
    w->now.changes = 2;
    w->now.change[0] = (struct logged_op){COUNT + 1 + from, -amount, true, 0};
    w->now.change[1] = (struct logged_op){COUNT + 1 + to, amount, true, 0};
  }
  EXPECT(dw_token_make(&w->token) == DW_OK);
  w->begun++;
}

/* Until the answer is OK. In a later life a transfer may be done already, from numbers that nobody remembers. */
static void finish(struct worker *w, bool anew) {
  int rc;
  for (int i = 0; anew && i < w->now.changes; i++) w->now.change[i].told = w->now.changes == 1;
  do rc = w->now.changes == 1 ? count(w) : dw_transact(e, NULL, transfer, w, &w->now.lsn);
  while (rc == DW_CONFLICT || rc == DW_TIMEOUT);
  EXPECT(rc == DW_OK);
  const size_t n = atomic_load(&w->done);
  w->now.returned = register_now_ns();
  w->events[n] = w->now;
  atomic_store(&w->done, n + 1);
}

static void *work(void *arg) {
  struct worker *w = arg;
  if (w->begun > atomic_load(&w->done)) finish(w, true);
  while (!atomic_load(&over) && w->begun < CAP) {
    begin(w);
    finish(w, false);
  }
  return NULL;
}

static void live(void) {
  pthread_t threads[THREADS];
  EXPECT(dw_open(dir, NULL, &e) == DW_OK);
  for (int i = 0; i < THREADS; i++) EXPECT(pthread_create(&threads[i], NULL, work, &workers[i]) == 0);
  for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
}

static size_t all_done(void) {
  size_t n = 0;
  for (int i = 0; i < THREADS; i++) n += atomic_load(&workers[i].done);
  return n;
}

static void judge(void) {
  struct exact_event *all = malloc(all_done() * sizeof *all);
  struct exact_number numbers[NUMBERS] = {{.stock = false}};
  char why[300];
  dw_txn *txn;
  size_t n = 0;
  ck_assert_ptr_nonnull(all);
  for (int i = 0; i < THREADS; n += workers[i++].done)
    memcpy(all + n, workers[i].events, workers[i].done * sizeof *all);
  ck_assert_int_eq(dw_txn_begin(e, NULL, &txn), DW_OK);
  for (int k = 0; k < NUMBERS; k++) ck_assert_int_eq(read_number(txn, k, &numbers[k].end), DW_OK);
  dw_txn_destroy(txn);
  ck_assert_msg(judge_exact(all, n, numbers, NUMBERS, why, sizeof why), "%s", why);
  free(all);
}

START_TEST(what_a_program_counts_and_transfers_is_done_once_however_often_it_is_killed) {
  const char *tmp = getenv("TMPDIR");
  snprintf(root, sizeof root, "%s/dw-killed-XXXXXX", tmp ? tmp : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(root));
  snprintf(dir, sizeof dir, "%s/db", root);
  workers = mmap(NULL, THREADS * sizeof *workers, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  ck_assert(workers != MAP_FAILED);
  for (int i = 0; i < THREADS; i++) workers[i].rnd = register_now_ns() ^ (uint64_t)i << 32;
  for (int i = 0; i < LIVES; i++) {
    const size_t before = all_done();
    const pid_t child = fork();
    if (child == 0) live(), _exit(1);
    ck_assert_int_gt(child, 0);
    AWAIT("some answers", all_done() >= before + EACH_LIFE || waitpid(child, NULL, WNOHANG));
    ck_assert_msg(kill(child, SIGKILL) == 0 && waitpid(child, NULL, 0) == child, "it ended by itself");
  }
  atomic_store(&over, true); /* the last life ends what is open */
  live();
  judge();
  dw_close(e);
  munmap(workers, THREADS * sizeof *workers);
  env_remove_tree(env_posix(), root);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_killed");
  TCase *t = tcase_create("replication_killed");
  tcase_add_test(t, what_a_program_counts_and_transfers_is_done_once_however_often_it_is_killed);
  suite_add_tcase(s, t);
  return check_main(s);
}
