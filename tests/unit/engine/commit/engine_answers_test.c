/* When is each write answered, if others are being logged meanwhile, queues are full, or callbacks take their time? */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "engine/commit/pipeline.h"
#include "engine/commit/write.h"
#include "engine/core/internal.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/fault_env.h"
#include "tests/support/faults/held_writes.h"
#include "tests/support/faults/own_time.h"
#include "tests/support/fixtures/engine_fixture.h"

static void setup(void) {
  engine_fixture_start();
  config.env = held_env();
  config.store = store_mem();
}

static void teardown(void) {
  hold_writes(false);
  engine_fixture_end();
}

static struct timespec in_ms(long ms) {
  struct timespec ts;
  clock_gettime(CLOCK_REALTIME, &ts);
  ts.tv_sec += ms / 1000;
  ts.tv_nsec += ms % 1000 * 1000000;
  if (ts.tv_nsec >= 1000000000) ts.tv_nsec -= 1000000000, ts.tv_sec++;
  return ts;
}

#define IN_VAIN_MS (60000l * PATIENCE) /* what comes at all comes long before */
#define FOR_EVER_MS 3600000u

static bool joined(pthread_t t, void **result) {
  struct timespec until = in_ms(IN_VAIN_MS);
  return pthread_timedjoin_np(t, result, &until) == 0;
}

struct seen {
  pthread_mutex_t mu;
  pthread_cond_t cond;
  int called;
  int rc;
  dw_lsn last;
  bool ordered, ok;
};
#define SEEN_INIT                                                                                                      \
  { PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0, 0, 0, true, true }

static void on_commit(void *arg, int rc, dw_lsn lsn) {
  struct seen *s = arg;
  pthread_mutex_lock(&s->mu);
  s->called++;
  s->rc = rc;
  s->ok &= rc == DW_OK;
  if (rc == DW_OK) {
    s->ordered &= lsn > s->last;
    s->last = lsn;
  }
  pthread_cond_broadcast(&s->cond);
  pthread_mutex_unlock(&s->mu);
}

static bool await_calls(struct seen *s, int n) {
  struct timespec until = in_ms(IN_VAIN_MS);
  pthread_mutex_lock(&s->mu);
  int err = 0;
  while (s->called < n && !err) err = pthread_cond_timedwait(&s->cond, &s->mu, &until);
  bool ok = s->called >= n;
  pthread_mutex_unlock(&s->mu);
  return ok;
}

static void *put_sync(void *arg) {
  dw_lsn lsn;
  int rc = dw_put(e, arg, "k", 1, "v", 1, &lsn);
  return (void *)(intptr_t)(rc * 1000 + (int)lsn);
}

/* Returns how many writes have been queued since the engine was opened. */
static uint64_t accepted(void) {
  pthread_mutex_lock(&e->mu);
  const uint64_t n = e->writers.accepted;
  pthread_mutex_unlock(&e->mu);
  return n;
}

/* ---- time-outs --------------------------------------------------------------------------------- */

static uint64_t (*own_mono_ns)(struct env *);
static _Thread_local bool is_writer;
static atomic_uint late_readings; /* of the clock, by writers, after the test has moved it */

static uint64_t counted_mono_ns(struct env *env) {
  late_readings += is_writer && passed_ms;
  return own_mono_ns(env);
}

static void *put_as_writer(void *arg) {
  is_writer = true;
  return put_sync(arg);
}

START_TEST(a_write_whose_deadline_passes_while_it_is_being_logged_still_times_out) {
  static struct env_ops ops;
  static struct env env = {&ops};
  ops = *config.env->ops;
  ops.pwritev = held_env()->ops->pwritev;
  own_mono_ns = ops.mono_ns;
  ops.mono_ns = counted_mono_ns;
  config.env = &env;
  config.threads = true;
  open_engine();
  acks(e, 0, 0);
  struct seen first = SEEN_INIT;
  hold_writes(true);
  ck_assert_int_eq(put_async(NULL, "first", on_commit, &first), DW_OK);
  await_held(); /* the log role is taken: the next ones queue up */
  dw_write_options wo = {.mode = DW_SYNC, .acks = 1, .timeout_ms = 20};
  pthread_t a, b;
  pthread_create(&a, NULL, put_as_writer, &wo);
  pthread_create(&b, NULL, put_as_writer, &wo);
  AWAIT("both writes to be queued", accepted() == 3);
  let_one_through(); /* the next, the group of both, is held */
  await_held();
  passed_ms += 21; /* both deadlines pass while their leader is writing */
  /* The other writer may read the clock twice in its wait before it checks its deadline. */
  AWAIT("the other writer to notice", late_readings >= 3);
  hold_writes(false);
  void *ra = NULL, *rb = NULL;
  ck_assert(joined(a, &ra));
  ck_assert(joined(b, &rb));
  ck_assert_int_eq((intptr_t)ra / 1000, DW_TIMEOUT);
  ck_assert_int_eq((intptr_t)rb / 1000, DW_TIMEOUT);
  ck_assert(await_calls(&first, 1));
}
END_TEST

/* Exceeds the write's timeout and its grace period. */
static void take_two_seconds(void *unused) {
  (void)unused;
  fault_env_advance(faults, 2000000000);
}

START_TEST(a_semi_sync_write_that_was_logged_late_degrades_instead_of_timing_out) {
  config.env = fault_env_env(faults);
  config.threads = false; /* the writer does not depend on another thread to apply its write in time */
  open_engine();
  const dw_write_options wo = {.mode = DW_SEMI_SYNC, .acks = 1, .timeout_ms = 300};
  fault_env_meanwhile(faults, FAULT_PWRITEV, 1, take_two_seconds, NULL);
  ck_assert_int_eq(dw_put(e, &wo, "k", 1, "v", 1, NULL), DW_OK);
  dw_status s;
  dw_status_get(e, &s);
  ck_assert_uint_eq(s.degraded_commits, 1);
}
END_TEST

struct filler {
  dw_write_options wo;
  struct seen *seen;
};
static void *put_one_more(void *arg) {
  struct filler *f = arg;
  return (void *)(intptr_t)put_async(&f->wo, "more", on_commit, f->seen);
}

START_TEST(time_outs_in_a_full_queue_make_room_for_those_who_wait) {
  open_engine();
  struct seen seen = SEEN_INIT, late = SEEN_INIT;
  hold_writes(true);
  ck_assert_int_eq(put_async(NULL, "first", on_commit, &seen), DW_OK);
  await_held();
  dw_write_options wo = {.timeout_ms = 1500};
  for (int i = 0; i < 65536; i++) ck_assert_int_eq(put_async(&wo, "queued", on_commit, &seen), DW_OK);
  struct filler f = {{.timeout_ms = FOR_EVER_MS}, &late};
  pthread_t t;
  pthread_create(&t, NULL, put_one_more, &f);
  void *rc = NULL;
  bool room = joined(t, &rc); /* the log still writes: only the time-outs can have made room */
  hold_writes(false);
  ck_assert(room);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
  ck_assert(await_calls(&seen, 65537));
  ck_assert(await_calls(&late, 1));
  ck_assert_int_eq(late.rc, DW_OK);
}
END_TEST

/* ---- callbacks --------------------------------------------------------------------------------- */

START_TEST(asynchronous_writes_are_answered_once_each_in_order) {
  config.store = NULL; /* the usual one */
  open_engine();
  struct seen seen = SEEN_INIT;
  dw_batch *b = dw_batch_create();
  for (int i = 0; i < 3000; i++) {
    dw_batch_clear(b);
    dw_batch_put(b, &i, sizeof i, "v", 1);
    ck_assert_int_eq(dw_write_async(e, NULL, b, on_commit, &seen), DW_OK);
  }
  dw_batch_destroy(b);
  pthread_mutex_lock(&seen.mu);
  while (seen.called < 3000) pthread_cond_wait(&seen.cond, &seen.mu);
  pthread_mutex_unlock(&seen.mu);
  ck_assert(seen.ordered);
  ck_assert_uint_eq(seen.last, 3000);
  ck_assert(seen.ok);
}
END_TEST

static atomic_bool stop_writers;
static void *write_on(void *arg) {
  (void)arg;
  while (!atomic_load(&stop_writers)) dw_put(e, NULL, "w", 1, "v", 1, NULL);
  return NULL;
}

START_TEST(callbacks_come_in_lsn_order_beside_synchronous_writers) {
  options.durability = DW_DURABILITY_OS;
  open_engine();
  struct seen seen = SEEN_INIT;
  atomic_store(&stop_writers, false);
  pthread_t t[4];
  for (int i = 0; i < 4; i++) pthread_create(&t[i], NULL, write_on, NULL);
  for (int i = 0; i < 30000; i++) ck_assert_int_eq(put_async(NULL, "a", on_commit, &seen), DW_OK);
  bool all = await_calls(&seen, 30000);
  atomic_store(&stop_writers, true);
  for (int i = 0; i < 4; i++) pthread_join(t[i], NULL);
  ck_assert(all);
  ck_assert(seen.ordered);
}
END_TEST

/* Lets the writer go that waits for a follower, once the other one's answer has been heard. */
static void *acknowledge_after(void *seen) {
  bool heard = await_calls(seen, 1);
  acks(e, 1000000, 1000000);
  return (void *)(intptr_t)heard;
}

/* The writer that waits is the one that applied the other's commit. */
START_TEST(an_asynchronous_answer_does_not_wait_for_another_writers_followers) {
  config.store = NULL; /* the usual one */
  open_engine();
  acks(e, 0, 0);
  struct seen seen = SEEN_INIT;
  dw_write_options os = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};
  dw_write_options sync = {.mode = DW_SYNC, .acks = 1, .timeout_ms = FOR_EVER_MS, .durability = DW_DURABILITY_OS};
  pthread_t t;
  void *heard = NULL;
  pthread_create(&t, NULL, acknowledge_after, &seen);
  ck_assert_int_eq(put_async(&os, "k", on_commit, &seen), DW_OK);
  ck_assert_int_eq(dw_put(e, &sync, "s", 1, "v", 1, NULL), DW_OK);
  pthread_join(t, &heard);
  ck_assert(heard);
}
END_TEST

START_TEST(a_callback_does_not_wait_for_another_writers_followers) {
  open_engine();
  acks(e, 1000000, 0); /* commits at once, never applied there */
  for (int i = 0; i < 10; i++) {
    struct seen first = SEEN_INIT, second = SEEN_INIT;
    hold_writes(true);
    ck_assert_int_eq(put_async(NULL, "first", on_commit, &first), DW_OK);
    await_held();
    dw_write_options wo = {.mode = DW_SYNC, .ack = DW_ACK_APPLIED, .acks = 1, .timeout_ms = FOR_EVER_MS};
    const uint64_t before = accepted();
    pthread_t t;
    pthread_create(&t, NULL, put_sync, &wo);
    AWAIT("its write to be queued", accepted() > before);
    ck_assert_int_eq(put_async(NULL, "second", on_commit, &second), DW_OK);
    hold_writes(false);
    ck_assert(await_calls(&first, 1));
    ck_assert(await_calls(&second, 1));
    dw_status s;
    dw_status_get(e, &s);
    acks(e, 1000000, s.written_lsn); /* and now for the other writer, but not for the next */
    pthread_join(t, NULL);
  }
}
END_TEST

static void again(void *arg, int rc, dw_lsn lsn) {
  struct seen *s = arg;
  if (rc == DW_TIMEOUT) put_async(&(dw_write_options){.timeout_ms = FOR_EVER_MS}, "again", on_commit, s);
  on_commit(s, rc, lsn);
}

START_TEST(a_callback_may_queue_another_write_even_when_the_queue_is_full) {
  open_engine();
  struct seen first = SEEN_INIT, rest = SEEN_INIT, chained = SEEN_INIT;
  hold_writes(true);
  ck_assert_int_eq(put_async(NULL, "first", on_commit, &first), DW_OK);
  await_held();
  ck_assert_int_eq(put_async(&(dw_write_options){.timeout_ms = 500}, "one", again, &chained), DW_OK);
  for (int i = 0; i < 65537; i++) {
    dw_write_options wo = {.timeout_ms = FOR_EVER_MS};
    if (i < 65535) {
      ck_assert_int_eq(put_async(&wo, "queued", on_commit, &rest), DW_OK);
    } else { /* these two wait; the first fills the place of "one", the chained write finds the queue full */
      static struct filler f[2];
      f[i - 65535] = (struct filler){wo, &rest};
      pthread_t t;
      pthread_create(&t, NULL, put_one_more, &f[i - 65535]);
      pthread_detach(t);
    }
  }
  bool answered = await_calls(&chained, 1);
  hold_writes(false);
  ck_assert(answered);
  ck_assert(await_calls(&chained, 2));
  ck_assert(await_calls(&rest, 65537));
}
END_TEST

static bool called_back(void) {
  pthread_mutex_lock(&e->mu);
  bool yes = e->writers.delivering;
  pthread_mutex_unlock(&e->mu);
  return yes;
}

static void pretend_unheard(size_t bytes) {
  pthread_mutex_lock(&e->mu);
  e->writers.unheard_bytes += bytes;
  pthread_mutex_unlock(&e->mu);
}

static atomic_bool queued;
static void *queue_one_more(void *arg) {
  void *rc = put_one_more(arg);
  atomic_store(&queued, true);
  return rc;
}

/* Answers that nobody has heard yet are memory like any other. Synchronous writers apply for all, so a callback that
 * takes its time holds up none but those who queue more. */
START_TEST(who_queues_more_waits_where_callbacks_are_slower_than_the_log) {
  options.durability = DW_DURABILITY_OS;
  open_engine();
  struct seen slow = SEEN_INIT, late = SEEN_INIT;
  struct filler f = {{.timeout_ms = FOR_EVER_MS}, &late};
  pthread_t t;
  atomic_store(&queued, false);
  pthread_mutex_lock(&slow.mu); /* its callback gets no further */
  ck_assert_int_eq(put_async(NULL, "first", on_commit, &slow), DW_OK);
  AWAIT("it is answered", called_back());
  pretend_unheard(e->memory.queue); /* and many others */
  pthread_create(&t, NULL, queue_one_more, &f);
  for (int i = 0; i < 3000; i++) ck_assert_int_eq(dw_put(e, NULL, "k", 1, "v", 1, NULL), DW_OK);
  ck_assert(!atomic_load(&queued));
  pretend_unheard(-(size_t)e->memory.queue);
  pthread_mutex_unlock(&slow.mu); /* it is heard, and makes room */
  void *rc = NULL;
  pthread_join(t, &rc);
  ck_assert_int_eq((intptr_t)rc, DW_OK);
  ck_assert(await_calls(&late, 1));
  AWAIT("nothing is left", e->writers.unheard_bytes == 0);
}
END_TEST

static atomic_int answered;

static void answer_one(dw_commit_fn fn) { /* mu held */
  struct request_list none;
  struct write_request *r = calloc(1, sizeof *r);
  *r = (struct write_request){.fn = fn, .decided = true};
  request_list_init(&none);
  pipeline_finish(e, r, DW_OK, &none);
}

static void answer_another(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
  if (atomic_fetch_add(&answered, 1) == 9) return;
  pthread_mutex_lock(&e->mu);
  answer_one(answer_another);
  pthread_mutex_unlock(&e->mu);
}

/* The thread that looks after time-outs helps with callbacks; under a steady load there is always one more. */
START_TEST(who_helps_with_callbacks_is_not_kept_by_those_that_come_meanwhile) {
  open_engine();
  atomic_store(&answered, 0);
  pthread_mutex_lock(&e->mu);
  answer_one(answer_another);
  pipeline_deliver_once(e);
  int then = atomic_load(&answered);
  pthread_mutex_unlock(&e->mu);
  ck_assert_int_eq(then, 1);
  AWAIT("the apply thread calls back the rest", atomic_load(&answered) == 10);
}
END_TEST

START_TEST(what_is_unanswered_counts_with_all_that_a_request_takes) {
  open_engine();
  struct write_request r = {0};
  pthread_mutex_lock(&e->mu);
  size_t pending = e->writers.pending.count;
  request_list_push(&e->writers.queue, &r);
  bool before = pipeline_can_log(e);
  e->writers.pending.count = e->memory.pending / sizeof r + 1; /* of no bytes each */
  bool then = pipeline_can_log(e);
  e->writers.pending.count = pending;
  request_list_remove(&e->writers.queue, &r);
  pthread_mutex_unlock(&e->mu);
  ck_assert(before && !then);
}
END_TEST

/* ---- committed, and its time is up ------------------------------------------------------------------ */

/* The store has not got it yet. */
static void commit_one(struct seen *s, dw_lsn lsn) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(dw_batch_put(b, "k", 1, "v", 1), DW_OK);
  ck_assert_int_eq(dw_write_async(e, &(dw_write_options){.timeout_ms = 1000}, b, on_commit, s), DW_OK);
  dw_batch_destroy(b);
  while (e->gate.commit < lsn) ck_assert(engine_step(e));
  ck_assert_uint_eq(e->applied.lsn, lsn - 1);
}

static void look_at_the_clock(void) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  write_time_outs(e, engine_now_ns(e), &done);
  pthread_mutex_unlock(&e->mu);
}

START_TEST(what_is_committed_when_its_time_is_up_is_ok_once_the_store_shows_it) {
  struct seen s = SEEN_INIT;
  open_engine();
  commit_one(&s, 1);
  passed_ms += 1500;
  look_at_the_clock();
  while (engine_step(e)) {
  }
  ck_assert_int_eq(s.called, 1);
  ck_assert_int_eq(s.rc, DW_OK);

  commit_one(&s, 2);
  passed_ms += 2500; /* nobody waits for a store that hangs */
  look_at_the_clock();
  while (engine_step(e)) {
  }
  ck_assert_int_eq(s.called, 2);
  ck_assert_int_eq(s.rc, DW_TIMEOUT);
}
END_TEST

int main(void) {
  Suite *s = suite_create("answers");
  TCase *t = tcase_create("answers");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_semi_sync_write_that_was_logged_late_degrades_instead_of_timing_out);
  tcase_add_test(t, time_outs_in_a_full_queue_make_room_for_those_who_wait);
  tcase_add_test(t, asynchronous_writes_are_answered_once_each_in_order);
  tcase_add_test(t, callbacks_come_in_lsn_order_beside_synchronous_writers);
  tcase_add_loop_test(t, an_asynchronous_answer_does_not_wait_for_another_writers_followers, 0, 5);
  tcase_add_test(t, a_callback_does_not_wait_for_another_writers_followers);
  tcase_add_test(t, a_callback_may_queue_another_write_even_when_the_queue_is_full);
  tcase_add_test(t, who_queues_more_waits_where_callbacks_are_slower_than_the_log);
  tcase_add_test(t, who_helps_with_callbacks_is_not_kept_by_those_that_come_meanwhile);
  tcase_add_test(t, what_is_unanswered_counts_with_all_that_a_request_takes);
  suite_add_tcase(s, t);
  t = tcase_create("controlled clock");
  tcase_add_checked_fixture(t, own_time_start, teardown);
  tcase_add_test(t, a_write_whose_deadline_passes_while_it_is_being_logged_still_times_out);
  tcase_add_test(t, what_is_committed_when_its_time_is_up_is_ok_once_the_store_shows_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
