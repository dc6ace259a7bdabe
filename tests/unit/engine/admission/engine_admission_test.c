/* Admission control, against a model of the write queue. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/admission/admission_run.h"
#include "engine/commit/pipeline.h"
#include "engine/admission/priority_order.h"
#include "engine/core/internal.h"
#include "tests/support/check_main.h"

#define MS 1000000ull
#define SYNC_NS (2 * MS)
#define TARGET_NS (4 * SYNC_NS)
#define WRITE_NS 100000ull /* so the disk sustains 10,000 writes a second */
#define RUN_NS (3000 * MS)
#define WARM_NS (500 * MS)

/* A disk with group commit and a throughput cap, behind the real controller and the real order of the queue. */
struct model {
  struct admission admission;
  struct request_list queue, group;
  struct write_stream streams[PRIORITY_COUNT];
  uint64_t group_began_ns, busy_until_ns, done[PRIORITY_COUNT], critical_worst_ns;
};

static void disk_step(struct model *m, uint64_t now) {
  struct admission *a = &m->admission;
  if (now < m->busy_until_ns) return;
  if (m->group.count) admission_group_synced(a, m->group.count, request_list_cost(&m->group), now - m->group_began_ns);
  for (struct write_request *r; (r = request_list_pop(&m->group)); free(r)) {
    admission_finished(a, r->priority, r->admitted_cost, r->queued_ns, now);
    if (now < WARM_NS) continue;
    m->done[r->priority]++;
    if (r->priority == PRIORITY_CRITICAL && now - r->queued_ns > m->critical_worst_ns)
      m->critical_worst_ns = now - r->queued_ns;
  }
  const size_t count = priority_order(&m->queue, ++a->passes, a->group_limit);
  for (size_t i = 0; i < count; i++) request_list_push(&m->group, request_list_pop(&m->queue));
  m->group_began_ns = now;
  if (count) m->busy_until_ns = now + (count * WRITE_NS > SYNC_NS ? count * WRITE_NS : SYNC_NS);
}

static void ignore_result(void *arg, int rc, dw_lsn lsn) {
  (void)arg, (void)rc, (void)lsn;
}

static void submit(struct model *m, enum write_priority p, uint64_t now) {
  admission_observe(&m->admission, &(struct admission_inputs){.now_ns = now});
  if (!admission_allows(&m->admission, p)) {
    (void)admission_refuse(&m->admission, p);
    return;
  }
  struct write_request *r = malloc(sizeof *r);
  *r = (struct write_request){
      .priority = p, .admitted_cost = 1000, .queued_ns = now, .stream = &m->streams[p], .fn = ignore_result};
  admission_started(&m->admission, p, r->admitted_cost);
  request_list_push(&m->queue, r);
}

/* Offers each class at its rate, in writes per second. The result is valid until the next call. */
static const struct model *offer(uint64_t bulk, uint64_t normal, uint64_t critical) {
  static struct model m;
  const uint64_t rates[PRIORITY_COUNT] = {0, bulk, normal, critical};
  uint64_t sent[PRIORITY_COUNT] = {0};
  m = (struct model){.admission.target_ns = TARGET_NS};
  request_list_init(&m.queue);
  request_list_init(&m.group);
  for (uint64_t now = 0; now < RUN_NS; now += MS / 50) {
    disk_step(&m, now);
    for (enum write_priority p = PRIORITY_BULK; p < PRIORITY_COUNT; p++)
      for (; sent[p] < rates[p] * now / (1000 * MS); sent[p]++) submit(&m, p, now);
  }
  request_list_join(&m.queue, &m.group);
  while (m.queue.head) free(request_list_pop(&m.queue));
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
  const uint64_t unloaded_ns = offer(0, 0, 700)->critical_worst_ns;
  const struct model *m = offer(30000, 19300, 700);
  ck_assert_uint_gt(goodput(m), 9500);
  ck_assert_uint_eq(m->admission.refused[PRIORITY_CRITICAL], 0);
  ck_assert_uint_lt(m->critical_worst_ns, unloaded_ns * 3 / 2);
  ck_assert(m->done[PRIORITY_BULK] > m->done[PRIORITY_NORMAL] / 32 &&
            m->done[PRIORITY_BULK] < m->done[PRIORITY_NORMAL] / 2);
}
END_TEST

START_TEST(a_flood_of_critical_writes_starves_no_class) {
  const struct model *m = offer(1000, 1000, 50000);
  ck_assert(m->done[PRIORITY_BULK] > 100 && m->done[PRIORITY_NORMAL] > 100);
  ck_assert(m->admission.refused[PRIORITY_CRITICAL] > 0);
}
END_TEST

START_TEST(groups_grow_again_when_syncs_stay_slow_whatever_their_size) {
  struct admission a = {.target_ns = TARGET_NS, .small_group_ns = SYNC_NS};
  for (int i = 0; i < 250; i++) {
    const size_t count = a.group_limit && a.group_limit < 1000000 ? a.group_limit / 1000 + 1 : 1000;
    admission_group_synced(&a, count, count * 1000, 2 * SYNC_NS);
  }
  ck_assert_uint_ge(a.group_limit, 1000000);
}
END_TEST

/* Offers normal writes at once, which take `latency_ns` however many they are. Returns the number admitted. */
static unsigned burst(struct admission *a, uint64_t *now, unsigned count, uint64_t latency_ns) {
  unsigned n = 0;
  admission_observe(a, &(struct admission_inputs){.now_ns = *now});
  for (; n < count && admission_allows(a, PRIORITY_NORMAL); n++) admission_started(a, PRIORITY_NORMAL, 300);
  for (unsigned i = 0; i < n; i++) admission_finished(a, PRIORITY_NORMAL, 300, *now, *now + latency_ns);
  *now += latency_ns;
  return n;
}

START_TEST(a_stall_that_is_over_does_not_refuse_later_writes) {
  struct admission a = {.target_ns = 100 * MS};
  uint64_t now = 0;
  burst(&a, &now, 1, 400 * MS);
  ck_assert_uint_eq(burst(&a, &now, 200, MS), 200);
  for (int i = 0; i < 20; i++) burst(&a, &now, 3, 400 * MS);
  ck_assert_uint_lt(burst(&a, &now, 200, 400 * MS), 10);
  now += 2000 * MS;
  ck_assert_uint_eq(burst(&a, &now, 200, MS), 200);
  for (int i = 0; i < 20; i++) burst(&a, &now, 3, 400 * MS);
  for (const uint64_t until = now + 700 * MS; now < until;) burst(&a, &now, 1, MS);
  ck_assert_uint_eq(burst(&a, &now, 200, MS), 200);
}
END_TEST

START_TEST(the_default_target_follows_the_latency_without_a_queue) {
  struct admission a = {0};
  uint64_t now = 0;
  while (now < 30000 * MS) burst(&a, &now, 200, 150 * MS);
  ck_assert_uint_eq(burst(&a, &now, 200, 150 * MS), 200);
  for (const uint64_t until = now + 5000 * MS; now < until;) burst(&a, &now, 1, 5 * MS);
  ck_assert_uint_eq(admission_target_ns(&a), ADMISSION_DEFAULT_TARGET_NS);
}
END_TEST

/* A group of 100 writes fits into one sync, but the time of a sync varies by a factor of two. */
START_TEST(groups_stay_large_when_the_time_of_a_sync_varies) {
  struct admission a = {.target_ns = TARGET_NS, .small_group_ns = SYNC_NS};
  unsigned short seed[3] = {1, 2, 3};
  uint64_t written = 0;
  admission_group_synced(&a, 3, 3000, 2 * SYNC_NS);
  ck_assert_uint_eq(a.group_limit, 0);
  a.group_limit = 100000;
  for (int i = 0; i < 1000; i++) {
    const size_t count = a.group_limit / 1000 + 1;
    const uint64_t took_ns = (count > 100 ? count * SYNC_NS / 100 : SYNC_NS) + (uint64_t)nrand48(seed) % SYNC_NS;
    admission_group_synced(&a, count, count * 1000, took_ns);
    written += count;
  }
  ck_assert(written / 1000 > 80 && written / 1000 < 200);
}
END_TEST

/* Each write is two characters: its class (bulk, critical, exempt, or a membership record), and its stream (0: none).
 */
static const char *ordered(const char *writes, uint64_t group_limit, size_t *count) {
  static char result[64];
  struct write_request requests[16];
  struct write_stream streams[10] = {0};
  struct request_list queue;
  request_list_init(&queue);
  for (size_t i = 0; i < strlen(writes); i += 3) {
    const char *w = writes + i;
    struct write_request *r = &requests[queue.count];
    *r = (struct write_request){.body = (const uint8_t *)w,
                                .priority = *w == 'b'   ? PRIORITY_BULK
                                            : *w == 'c' ? PRIORITY_CRITICAL
                                                        : PRIORITY_EXEMPT,
                                .features = *w == 'm' ? BLOCK_FEATURE_MEMBERSHIP : 0,
                                .stream = w[1] == '0' ? NULL : &streams[w[1] - '0'],
                                .admitted_cost = 1,
                                .fn = ignore_result};
    request_list_push(&queue, r);
  }
  *count = priority_order(&queue, 1, group_limit);
  size_t n = 0;
  for (const struct write_request *r = queue.head; r; r = r->next)
    n += (size_t)snprintf(result + n, sizeof result - n, "%s%.2s", n ? " " : "", (const char *)r->body);
  return result;
}

START_TEST(a_critical_write_overtakes_only_other_streams) {
  size_t count;
  ck_assert_str_eq(ordered("b1 c2 c1 b2 c2 c3", 0, &count), "c2 c3 b1 c1 b2 c2");
  ck_assert_uint_eq(count, 6);
  ck_assert_str_eq(ordered("e0 e1 c1 c2", 0, &count), "e0 c2 e1 c1");
  ck_assert_str_eq(ordered("b0 c0 c1", 0, &count), "c1 b0 c0");
  ck_assert_str_eq(ordered("b1 c2 m0 c3", 0, &count), "c2 b1 m0 c3");
  ck_assert_str_eq(ordered("b1 b1 c2 c2 c2", 1, &count), "c2 b1 b1 c2 c2");
  ck_assert_uint_eq(count, 2);
}
END_TEST

/* Returns the classes that would be admitted just after a write of each has been. */
static const char *admitted(struct admission *a, struct admission_inputs in) {
  admission_observe(a, &in);
  for (enum write_priority p = PRIORITY_BULK; p < PRIORITY_COUNT; p++) a->started_ns[p] = in.now_ns;
  ck_assert(admission_allows(a, PRIORITY_CRITICAL) && admission_allows(a, PRIORITY_EXEMPT));
  return admission_allows(a, PRIORITY_BULK) ? "all" : admission_allows(a, PRIORITY_NORMAL) ? "normal" : "critical";
}

START_TEST(compaction_debt_refuses_bulk_and_then_normal_writes) {
  struct admission a = {0};
  ck_assert_str_eq(admitted(&a, (struct admission_inputs){.level0_files = 16}), "all");
  ck_assert_str_eq(admitted(&a, (struct admission_inputs){.level0_files = 32}), "normal");
  ck_assert_str_eq(admitted(&a, (struct admission_inputs){.compaction_backlog_bytes = 60ull << 30}), "critical");
  ck_assert_str_eq(admitted(&a, (struct admission_inputs){.store_has_stopped_writes = true}), "critical");
  admission_observe(&a, &(struct admission_inputs){.now_ns = 100 * MS, .store_has_stopped_writes = true});
  ck_assert(admission_allows(&a, PRIORITY_BULK)); /* no class starves */
}
END_TEST

static const char *admitted_at(struct admission *a, uint64_t ms, dw_lsn written, dw_lsn quorum) {
  return admitted(a, (struct admission_inputs){.now_ns = ms * MS, .written_lsn = written, .quorum_lsn = quorum});
}

START_TEST(a_lagging_quorum_refuses_bulk_and_then_normal_writes) {
  struct admission a = {0};
  ck_assert_str_eq(admitted_at(&a, 0, 10, 9), "all");
  ck_assert_str_eq(admitted_at(&a, 5000, 12, 11), "all"); /* an idle period is no lag */
  ck_assert_str_eq(admitted_at(&a, 5450, 50, 11), "normal");
  ck_assert_str_eq(admitted_at(&a, 5700, 90, 11), "critical");
  ck_assert_str_eq(admitted_at(&a, 5701, 90, 12), "critical");
  ck_assert_str_eq(admitted_at(&a, 5702, 90, 90), "all");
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

static void hold_log(dw_engine *e, bool held) {
  engine_lock(e);
  e->admission.window = 1;
  e->admission.finished_ns = UINT64_MAX / 2; /* so that the window does not end for being idle */
  pipeline_throttle(e, held);
  engine_unlock(e);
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
  write_source_of_thread.priority = PRIORITY_BULK;
  ck_assert_int_eq(dw_write_async(e, NULL, plain, ignore_result, NULL), DW_OK);
  ck_assert_int_eq(dw_write(e, NULL, payment, &lsn), DW_OVERLOADED);
  ck_assert(lsn == 0 && strncmp(dw_last_error(), "retry-after-ms=", 15) == 0);
  write_source_of_thread.priority = PRIORITY_EXEMPT;
  ck_assert_int_eq(dw_write_async(e, NULL, plain, ignore_result, NULL), DW_OK);
  hold_log(e, false);
  ck_assert_int_eq(dw_write(e, NULL, plain, NULL), DW_OK);
  dw_value value;
  ck_assert_int_eq(dw_get(e, NULL, "b", 1, &value), DW_NOT_FOUND);

  write_source_of_thread.priority = PRIORITY_BULK;
  ck_assert_int_eq(dw_write(e, NULL, payment, &lsn), DW_OK);
  ck_assert_int_eq(dw_get(e, NULL, "b", 1, &value), DW_OK);
  dw_value_release(&value);
  write_source_of_thread.priority = PRIORITY_EXEMPT;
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
  tcase_add_test(t, groups_grow_again_when_syncs_stay_slow_whatever_their_size);
  tcase_add_test(t, groups_stay_large_when_the_time_of_a_sync_varies);
  tcase_add_test(t, a_stall_that_is_over_does_not_refuse_later_writes);
  tcase_add_test(t, the_default_target_follows_the_latency_without_a_queue);
  tcase_add_test(t, a_critical_write_overtakes_only_other_streams);
  tcase_add_test(t, a_lagging_quorum_refuses_bulk_and_then_normal_writes);
  tcase_add_test(t, retry_hints_are_spread_and_bounded);
  tcase_add_test(t, a_refused_write_is_not_done_and_keeps_its_token);
  suite_add_tcase(s, t);
  return check_main(s);
}
