/* Admission control, against a model of the write queue. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
#define TARGET_NS (8 * MS)
#define SYNC_NS (MS / 2)
#define WRITE_NS 100000ull /* so the disk sustains fewer than 10,000 writes a second */
#define RUN_NS (20000 * MS)
#define WARM_NS (2000 * MS)
#define QUEUE_MAX 65536u

/* A disk with group commit: a group takes one sync, plus some time for each write. */
struct model {
  struct admission admission;
  struct {
    enum write_priority priority;
    uint64_t queued_ns;
  } queue[QUEUE_MAX];
  size_t head, taken, tail;
  uint64_t busy_until_ns, done[PRIORITY_COUNT], critical_worst_ns;
};

static void disk_step(struct model *m, uint64_t now) {
  if (now < m->busy_until_ns) return;
  for (; m->head < m->taken; m->head++) {
    const enum write_priority priority = m->queue[m->head % QUEUE_MAX].priority;
    const uint64_t queued = m->queue[m->head % QUEUE_MAX].queued_ns;
    admission_finished(&m->admission, priority, 1000, queued, now);
    if (now < WARM_NS) continue;
    m->done[priority]++;
    if (priority == PRIORITY_CRITICAL && now - queued > m->critical_worst_ns) m->critical_worst_ns = now - queued;
  }
  m->taken = m->tail;
  if (m->taken > m->head) m->busy_until_ns = now + SYNC_NS + (m->taken - m->head) * WRITE_NS;
}

/* Offers each class at its rate, in writes per second. The result is valid until the next call. */
static const struct model *offer(uint64_t bulk, uint64_t normal, uint64_t critical) {
  static struct model m;
  const uint64_t rates[PRIORITY_COUNT] = {0, bulk, normal, critical};
  uint64_t sent[PRIORITY_COUNT] = {0};
  memset(&m, 0, sizeof m);
  m.admission.target_ns = TARGET_NS;
  for (uint64_t now = 0; now < RUN_NS; now += MS / 50) {
    disk_step(&m, now);
    for (enum write_priority p = PRIORITY_BULK; p < PRIORITY_COUNT; p++) {
      for (; sent[p] < rates[p] * now / (1000 * MS); sent[p]++) {
        if (!admission_allows(&m.admission, p)) {
          (void)admission_refuse(&m.admission, p);
          continue;
        }
        admission_started(&m.admission, p, 1000);
        m.queue[m.tail % QUEUE_MAX].priority = p;
        m.queue[m.tail++ % QUEUE_MAX].queued_ns = now;
      }
    }
  }
  return &m;
}

static uint64_t goodput(const struct model *m) {
  return (m->done[PRIORITY_BULK] + m->done[PRIORITY_NORMAL] + m->done[PRIORITY_CRITICAL]) * 1000 * MS /
         (RUN_NS - WARM_NS);
}

START_TEST(a_sustainable_load_is_never_refused) {
  const struct model *m = offer(3000, 3000, 500);
  ck_assert(!m->admission.refused[PRIORITY_BULK] && !m->admission.refused[PRIORITY_NORMAL]);
}
END_TEST

START_TEST(five_times_the_load_keeps_goodput_and_critical_latency) {
  const struct model *m = offer(30000, 19500, 500);
  ck_assert(goodput(m) > 8000);
  ck_assert(m->admission.refused[PRIORITY_CRITICAL] == 0);
  ck_assert(m->critical_worst_ns < 2 * TARGET_NS);
  ck_assert(m->done[PRIORITY_BULK] > 0 && m->done[PRIORITY_BULK] < m->done[PRIORITY_NORMAL]);
}
END_TEST

START_TEST(a_flood_of_critical_writes_starves_no_class) {
  const struct model *m = offer(1000, 1000, 50000);
  ck_assert(m->done[PRIORITY_BULK] > 100 && m->done[PRIORITY_NORMAL] > 100);
  ck_assert(m->admission.refused[PRIORITY_CRITICAL] > 0);
}
END_TEST

START_TEST(compaction_debt_refuses_bulk_and_then_normal_writes) {
  struct admission a = {.debt = 0.5};
  for (enum write_priority p = PRIORITY_BULK; p < PRIORITY_COUNT; p++) admission_started(&a, p, 1000);
  ck_assert(!admission_allows(&a, PRIORITY_BULK) && admission_allows(&a, PRIORITY_NORMAL));
  a.debt = 1;
  ck_assert(!admission_allows(&a, PRIORITY_NORMAL));
  ck_assert(admission_allows(&a, PRIORITY_CRITICAL) && admission_allows(&a, PRIORITY_EXEMPT));
}
END_TEST

START_TEST(retry_hints_are_spread_and_bounded) {
  struct admission a = {.latency_ns = 60000 * MS};
  uint32_t low = UINT32_MAX, high = 0;
  for (int i = 0; i < 1000; i++) {
    const uint32_t ms = admission_refuse(&a, PRIORITY_BULK);
    if (ms < low) low = ms;
    if (ms > high) high = ms;
  }
  ck_assert(low >= 1 && high <= ADMISSION_MAX_RETRY_MS && high - low > 900);
}
END_TEST

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

static void hold_log(dw_engine *e, bool held) {
  pthread_mutex_lock(&e->mu);
  e->admission.window = 1;
  pipeline_throttle(e, held);
  pthread_mutex_unlock(&e->mu);
}

START_TEST(a_refused_write_is_not_done_and_keeps_its_token) {
  char dir[256];
  snprintf(dir, sizeof dir, "%s/dw-admission-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  dw_options options;
  dw_options_init(&options);
  options.segment_bytes = 1u << 20;
  dw_engine *e;
  ck_assert_int_eq(engine_open(dir, &options, &(struct engine_config){.threads = true, .store = store_mem()}, &e),
                   DW_OK);
  dw_batch *plain = dw_batch_create(), *payment = dw_batch_create();
  dw_token token;
  ck_assert_int_eq(dw_token_make(&token), DW_OK);
  ck_assert_int_eq(dw_batch_put(plain, "a", 1, "1", 1) | dw_batch_put(payment, "b", 1, "1", 1), DW_OK);
  ck_assert_int_eq(dw_batch_token(payment, &token), DW_OK);
  dw_lsn lsn;
  ck_assert_int_eq(dw_upgrade_finish(e, &lsn), DW_OK);

  hold_log(e, true);
  write_priority_of_thread = PRIORITY_BULK;
  ck_assert_int_eq(dw_write_async(e, NULL, plain, ignore_result, NULL), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, payment, &lsn), DW_OVERLOADED);
  ck_assert(lsn == 0 && strncmp(dw_last_error(), "retry-after-ms=", 15) == 0);
  write_priority_of_thread = PRIORITY_EXEMPT;
  ck_assert_int_eq(dw_write_async(e, NULL, plain, ignore_result, NULL), DW_OK);
  hold_log(e, false);
  ck_assert_int_eq(dw_write(e, NULL, plain, NULL), DW_OK);
  dw_value value;
  ck_assert_int_eq(dw_get(e, NULL, "b", 1, &value), DW_NOT_FOUND);

  write_priority_of_thread = PRIORITY_BULK;
  ck_assert_int_eq(dw_write(e, NULL, payment, &lsn), DW_OK);
  ck_assert_int_eq(dw_get(e, NULL, "b", 1, &value), DW_OK);
  dw_value_release(&value);
  write_priority_of_thread = PRIORITY_EXEMPT;
  dw_batch_destroy(plain);
  dw_batch_destroy(payment);
  engine_close(e);
  env_remove_tree(env_posix(), dir);
}
END_TEST

int main(void) {
  Suite *s = suite_create("admission");
  TCase *t = tcase_create("model");
  tcase_set_timeout(t, 60);
  tcase_add_test(t, a_sustainable_load_is_never_refused);
  tcase_add_test(t, five_times_the_load_keeps_goodput_and_critical_latency);
  tcase_add_test(t, a_flood_of_critical_writes_starves_no_class);
  tcase_add_test(t, compaction_debt_refuses_bulk_and_then_normal_writes);
  tcase_add_test(t, retry_hints_are_spread_and_bounded);
  tcase_add_test(t, a_refused_write_is_not_done_and_keeps_its_token);
  suite_add_tcase(s, t);
  return check_main(s);
}
