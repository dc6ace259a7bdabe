/* Tests the thread pool that engines share: work runs when it is submitted or due, a slow disk does not block other
 * engines, and no thread remains at the end. */
#include <dirent.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "engine/store/store.h"
#include "wal/base/thread_pool.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "wal/base/status.h"

struct work {
  struct thread_pool_job job;
  atomic_uint began, ended;
  pthread_mutex_t gate; /* held: its disk hangs */
};

static void run(void *arg) {
  struct work *w = arg;
  atomic_fetch_add(&w->began, 1);
  pthread_mutex_lock(&w->gate);
  pthread_mutex_unlock(&w->gate);
  atomic_fetch_add(&w->ended, 1);
}

#define HANGING 20
static struct work work[HANGING + 1];

/* Counts the pool's threads by their names. */
static unsigned threads(void) {
  unsigned n = 0;
  DIR *d = opendir("/proc/self/task");
  ck_assert_ptr_nonnull(d);
  for (struct dirent *e; (e = readdir(d));) {
    char path[300], name[32];
    snprintf(path, sizeof path, "/proc/self/task/%s/comm", e->d_name);
    FILE *comm = e->d_name[0] == '.' ? NULL : fopen(path, "re");
    if (!comm) continue;
    n += fgets(name, sizeof name, comm) && strncmp(name, "dw-", 3) == 0;
    fclose(comm);
  }
  closedir(d);
  return n;
}

static void setup(void) {
  for (size_t i = 0; i <= HANGING; i++) {
    work[i] = (struct work){.job = {.run = run, .arg = &work[i]}};
    pthread_mutex_init(&work[i].gate, NULL);
  }
  ck_assert_int_eq(thread_pool_acquire(store_thread_uncounted), DW_OK);
}

static uint64_t in_ms(unsigned ms) {
  return env_posix()->ops->mono_ns(env_posix()) + ms * 1000000ull;
}

START_TEST(a_job_that_is_called_while_it_runs_runs_again) {
  struct work *w = &work[0];
  pthread_mutex_lock(&w->gate);
  thread_pool_schedule(&w->job);
  AWAIT("the job", atomic_load(&w->began) == 1);
  thread_pool_schedule(&w->job);
  thread_pool_schedule(&w->job);
  pthread_mutex_unlock(&w->gate);
  AWAIT("the job once more", atomic_load(&w->ended) == 2);
  thread_pool_cancel(&w->job);
  ck_assert_uint_eq(w->began, 2);
  thread_pool_release();
}
END_TEST

START_TEST(a_job_runs_when_its_time_has_come_and_the_sooner_of_two_counts) {
  thread_pool_schedule_at(&work[0].job, env_posix(), in_ms(3600000));
  thread_pool_schedule_at(&work[1].job, env_posix(), in_ms(3600000));
  thread_pool_schedule_at(&work[1].job, env_posix(), in_ms(10));
  thread_pool_schedule_at(&work[1].job, env_posix(), in_ms(7200000));
  AWAIT("its time", atomic_load(&work[1].ended) == 1);
  ck_assert_uint_eq(work[0].began, 0);
  thread_pool_schedule(&work[0].job); /* need not wait for it */
  AWAIT("the call", atomic_load(&work[0].ended) == 1);
  thread_pool_schedule_at(&work[0].job, env_posix(), in_ms(3600000));
  for (int i = 0; i < 2; i++) thread_pool_cancel(&work[i].job);
  thread_pool_release();
}
END_TEST

START_TEST(jobs_that_hang_hold_up_no_other) {
  for (size_t i = 0; i < HANGING; i++) {
    pthread_mutex_lock(&work[i].gate);
    if (i % 2)
      thread_pool_schedule(&work[i].job);
    else
      thread_pool_schedule_at(&work[i].job, env_posix(), in_ms(1));
  }
  struct work *other = &work[HANGING];
  thread_pool_schedule(&other->job);
  AWAIT("who was called", atomic_load(&other->ended) == 1);
  thread_pool_schedule_at(&other->job, env_posix(), in_ms(1));
  AWAIT("whose time has come", atomic_load(&other->ended) == 2);
  for (size_t i = 0; i < HANGING; i++) AWAIT("all that hang", atomic_load(&work[i].began) == 1);
  for (size_t i = 0; i < HANGING; i++) pthread_mutex_unlock(&work[i].gate);
  for (size_t i = 0; i <= HANGING; i++) thread_pool_cancel(&work[i].job);
  for (size_t i = 0; i < HANGING; i++) ck_assert_uint_eq(work[i].ended, 1);
  thread_pool_release();
}
END_TEST

START_TEST(a_dismissed_job_does_not_run_any_more) {
  thread_pool_schedule_at(&work[0].job, env_posix(), in_ms(1));
  thread_pool_cancel(&work[0].job);
  const unsigned runs = work[0].ended;
  thread_pool_schedule(&work[0].job);
  thread_pool_schedule_at(&work[0].job, env_posix(), in_ms(0));
  thread_pool_schedule(&work[1].job);
  AWAIT("another one", atomic_load(&work[1].ended) == 1);
  thread_pool_cancel(&work[1].job);
  ck_assert_uint_eq(work[0].began, runs);
  thread_pool_release();
}
END_TEST

START_TEST(the_last_one_to_leave_ends_the_threads) {
  ck_assert_int_eq(thread_pool_acquire(store_thread_uncounted), DW_OK);
  thread_pool_schedule(&work[0].job);
  AWAIT("the job", atomic_load(&work[0].ended) == 1);
  thread_pool_cancel(&work[0].job);
  thread_pool_release();
  ck_assert_uint_gt(threads(), 0);
  thread_pool_release();
  AWAIT("their end", threads() == 0); /* a thread that was joined may be listed for a moment */
  ck_assert_int_eq(thread_pool_acquire(store_thread_uncounted), DW_OK);
  thread_pool_schedule(&work[1].job);
  AWAIT("a new one", atomic_load(&work[1].ended) == 1);
  thread_pool_cancel(&work[1].job);
  thread_pool_release();
}
END_TEST

int main(void) {
  Suite *s = suite_create("crew");
  TCase *c = tcase_create("crew");
  tcase_add_checked_fixture(c, setup, NULL);
  tcase_add_test(c, a_job_that_is_called_while_it_runs_runs_again);
  tcase_add_test(c, a_job_runs_when_its_time_has_come_and_the_sooner_of_two_counts);
  tcase_add_test(c, jobs_that_hang_hold_up_no_other);
  tcase_add_test(c, a_dismissed_job_does_not_run_any_more);
  tcase_add_test(c, the_last_one_to_leave_ends_the_threads);
  suite_add_tcase(s, c);
  return check_main(s);
}
