/* See own_time.h. */
#include "tests/support/faults/own_time.h"

#include "tests/support/fixtures/engine_fixture.h"

static struct env_ops ops;
static struct env env = {&ops};
atomic_uint_fast64_t passed_ms;

static uint64_t mono(struct env *of) {
  (void)of;
  return (1000 + atomic_load(&passed_ms)) * 1000000u;
}
static uint64_t wall(struct env *of) {
  (void)of;
  return (BEGIN_MS + atomic_load(&passed_ms)) * 1000000u;
}

void own_time_start(void) {
  engine_fixture_start();
  ops = *env_posix()->ops;
  ops.mono_ns = mono;
  ops.wall_ns = wall;
  atomic_store(&passed_ms, 0);
  config.env = &env;
  config.threads = false;
  config.store = store_mem();
}

void step(void) {
  for (int i = 0; i < 3; i++)
    while (engine_step(e)) {
    }
}

void pass(uint64_t ms) {
  atomic_fetch_add(&passed_ms, ms);
  step();
}
