/* Tests the division of a memory limit, and that an engine follows and reports it. */
#include <string.h>

#include "engine/core/memory_plan.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

#define MIB (1ull << 20)

static struct memory_request daemon_with(uint64_t limit) {
  return (struct memory_request){.limit = limit,
                                 .cache = MEMORY_AUTO,
                                 .memtable = MEMORY_AUTO,
                                 .clients = MEMORY_AUTO,
                                 .script = MEMORY_AUTO,
                                 .serves_clients = true};
}

static uint64_t random_below(uint64_t *state, uint64_t bound) {
  *state = *state * 6364136223846793005u + 1442695040888963407u;
  return (*state >> 12) % bound;
}

static uint64_t sometimes_below(uint64_t *state, uint64_t bound) {
  return random_below(state, 3) ? MEMORY_AUTO : random_below(state, bound);
}

static bool is_kept(uint64_t given, uint64_t planned) {
  return given == MEMORY_AUTO ? planned >= MIB : planned == given;
}

static bool follows(const struct memory_request *r, const struct memory_plan *p) {
  const uint64_t total = memory_plan_total(p);
  const bool clients = r->serves_clients
                           ? is_kept(r->clients, p->clients) && is_kept(r->script, p->script) && p->script_cache >= MIB
                           : !p->clients && !p->script;
  const bool works = p->log_cache >= MIB && p->queue >= MIB && p->queue_count >= 1024 && p->pending >= MIB &&
                     p->recent_writes >= MIB && p->replay >= MIB;
  return total <= r->limit && (r->cache != MEMORY_AUTO || r->limit - total < MIB) && is_kept(r->cache, p->cache) &&
         is_kept(r->memtable, p->memtable) && clients && works;
}

static uint64_t given_bytes(uint64_t size) {
  return size == MEMORY_AUTO ? 0 : size;
}

START_TEST(every_plan_fits_and_keeps_explicit_sizes) {
  uint64_t state = 1;
  unsigned refused = 0;
  for (unsigned i = 0; i < 20000; i++) {
    const uint64_t limit = MEMORY_MIN_BYTES + random_below(&state, MIB << random_below(&state, 21));
    struct memory_request r = {.limit = limit};
    r.cache = sometimes_below(&state, limit);
    r.memtable = sometimes_below(&state, limit / 4);
    r.clients = sometimes_below(&state, limit / 2);
    r.script = sometimes_below(&state, 64 * MIB);
    r.serves_clients = random_below(&state, 2);
    r.archives = random_below(&state, 4) == 0;
    r.eviction_limit = given_bytes(sometimes_below(&state, 1024 * MIB));
    struct memory_plan p;
    if (memory_plan_make(&r, &p) == DW_OK) {
      if (!follows(&r, &p)) ck_abort_msg("the plan for request %u is wrong", i);
      continue;
    }
    refused++;
    const uint64_t given = given_bytes(r.cache) + 2 * given_bytes(r.memtable) + given_bytes(r.clients) +
                           given_bytes(r.script) + (r.archives ? 48 * MIB : 0);
    if (given + limit / 8 + 100 * MIB <= limit) ck_abort_msg("request %u was refused although it fits", i);
  }
  ck_assert(refused > 1000 && refused < 10000);
}
END_TEST

START_TEST(a_large_limit_goes_mostly_to_the_cache) {
  /* The table in docs/operations/deploy/memory.md. */
  static const uint64_t mib[][4] = {
      {128, 7, 12, 16}, {256, 62, 24, 32}, {1024, 456, 64, 128}, {4096, 3056, 64, 256}, {16384, 14576, 64, 256}};
  for (size_t i = 0; i < sizeof mib / sizeof *mib; i++) {
    const struct memory_request r = daemon_with(mib[i][0] * MIB);
    struct memory_plan p;
    ck_assert_int_eq(memory_plan_make(&r, &p), DW_OK);
    ck_assert_uint_eq(p.cache, mib[i][1] * MIB);
    ck_assert_uint_eq(p.memtable, mib[i][2] * MIB);
    ck_assert_uint_eq(p.clients, mib[i][3] * MIB);
  }
}
END_TEST

START_TEST(without_a_limit_every_part_has_its_default) {
  const struct memory_request r = daemon_with(0);
  struct memory_plan p;
  ck_assert_int_eq(memory_plan_make(&r, &p), DW_OK);
  ck_assert(p.cache == 64 * MIB && p.memtable == 64 * MIB && p.log_cache == 32 * MIB && p.replay == 64 * MIB);
  ck_assert(p.queue == 64 * MIB && p.queue_count == 65536 && p.pending == 256 * MIB && p.recent_writes == 32 * MIB);
  ck_assert(p.clients == 0 && p.script == 64 * MIB && p.script_cache == 32 * MIB);
}
END_TEST

START_TEST(an_engine_is_not_opened_if_its_options_do_not_fit) {
  static const uint64_t cases[][2] = {
      {1, MIB}, {256 * MIB, 250 * MIB}, {256 * MIB, UINT64_MAX - 1}, {256 * MIB, UINT64_MAX}, {UINT64_MAX, MIB}};
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    dw_engine *refused = NULL;
    options.memory_bytes = cases[i][0];
    options.block_cache_bytes = cases[i][1];
    ck_assert_int_eq(engine_open(dir, &options, &config, &refused), DW_INVALID);
    ck_assert_ptr_nonnull(strstr(dw_last_error(), "option memory_bytes"));
  }
}
END_TEST

static const dw_status *status(void) {
  static dw_status s;
  ck_assert_int_eq(dw_status_get(e, &s), DW_OK);
  return &s;
}

START_TEST(an_engine_follows_its_plan_and_reports_it) {
  static char value[64 << 10];
  dw_options_init(&options);
  options.memory_bytes = 128 * MIB;
  options.durability = DW_DURABILITY_OS;
  open_engine();
  const dw_status *s = status();
  ck_assert_uint_eq(s->memory_limit_bytes, 128 * MIB);
  ck_assert_uint_eq(s->cache_limit_bytes, 28 * MIB);
  ck_assert_uint_eq(s->write_buffer_limit_bytes, 24 * MIB);
  ck_assert_uint_eq(s->log_cache_limit_bytes, 4 * MIB);
  ck_assert_uint_eq(s->write_queue_limit_bytes, 12 * MIB);

  uint64_t state = 1;
  for (size_t i = 0; i < sizeof value; i++) value[i] = (char)(random_below(&state, 1ull << 52) >> 44);
  for (unsigned i = 0; i < 128; i++) ck_assert_int_eq(dw_put(e, NULL, &i, sizeof i, value, sizeof value, NULL), DW_OK);
  ck_assert_uint_le(status()->log_cache_bytes, 4 * MIB); /* after 8 MiB of writes */
  AWAIT("the status shows the buffers",
        (put("key", "value"), s = status(), s->log_cache_bytes > 0 && s->write_buffer_bytes > 0));
}
END_TEST

int main(void) {
  Suite *s = suite_create("memory_plan");
  TCase *plan = tcase_create("plan"), *engine = tcase_create("engine");
  tcase_add_test(plan, every_plan_fits_and_keeps_explicit_sizes);
  tcase_add_test(plan, a_large_limit_goes_mostly_to_the_cache);
  tcase_add_test(plan, without_a_limit_every_part_has_its_default);
  suite_add_tcase(s, plan);
  tcase_add_checked_fixture(engine, engine_fixture_start, engine_fixture_end);
  tcase_add_test(engine, an_engine_is_not_opened_if_its_options_do_not_fit);
  tcase_add_test(engine, an_engine_follows_its_plan_and_reports_it);
  suite_add_tcase(s, engine);
  return check_main(s);
}
