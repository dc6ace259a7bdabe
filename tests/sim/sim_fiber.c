/* See sim_fiber.h. The sanitizers must be told about each change of the stack. */
#include "tests/sim/sim_fiber.h"

#include <stdlib.h>
#include <ucontext.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#endif
#ifdef __SANITIZE_THREAD__
#include <sanitizer/tsan_interface.h>
#endif

#define STACK_BYTES (512u << 10)

struct fiber {
  void (*run)(void *);
  void *arg;
  bool is_done;
  ucontext_t context;
  const void *stack;
  size_t stack_bytes;
  void *sanitizer_state;
};

static struct fiber scheduler, *current;

static void arrive(const struct fiber *f) {
#ifdef __SANITIZE_ADDRESS__
  const bool from_scheduler = f != &scheduler;
  __sanitizer_finish_switch_fiber(f->sanitizer_state, from_scheduler ? &scheduler.stack : NULL,
                                  from_scheduler ? &scheduler.stack_bytes : NULL);
#endif
  (void)f;
}

static void switch_to(struct fiber *from, const struct fiber *to) {
#ifdef __SANITIZE_ADDRESS__
  __sanitizer_start_switch_fiber(from->is_done ? NULL : &from->sanitizer_state, to->stack, to->stack_bytes);
#endif
#ifdef __SANITIZE_THREAD__
  from->sanitizer_state = __tsan_get_current_fiber();
  __tsan_switch_to_fiber(to->sanitizer_state, 0);
#endif
  if (swapcontext(&from->context, &to->context)) abort();
  arrive(from);
}

static void fiber_main(void) {
  arrive(current);
  current->run(current->arg);
  current->is_done = true;
  fiber_pause();
}

static void prepare_context(struct fiber *f, void *stack) {
  if (getcontext(&f->context)) abort();
  f->context.uc_stack = (stack_t){.ss_sp = stack, .ss_size = STACK_BYTES};
  makecontext(&f->context, fiber_main, 0);
}

struct fiber *fiber_create(void (*run)(void *), void *arg) {
  struct fiber *f = malloc(sizeof *f + STACK_BYTES);
  if (!f) abort();
  *f = (struct fiber){.run = run, .arg = arg, .stack = f + 1, .stack_bytes = STACK_BYTES};
  prepare_context(f, f + 1);
#ifdef __SANITIZE_THREAD__
  f->sanitizer_state = __tsan_create_fiber(0);
#endif
  return f;
}

bool fiber_resume(struct fiber *f) {
  current = f;
  switch_to(&scheduler, f);
  current = NULL;
  if (!f->is_done) return true;
#ifdef __SANITIZE_THREAD__
  __tsan_destroy_fiber(f->sanitizer_state);
#endif
  free(f);
  return false;
}

bool fiber_is_running(void) {
  return current != NULL;
}

void fiber_pause(void) {
  switch_to(current, &scheduler);
}
