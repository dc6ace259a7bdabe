/* A fiber runs blocking production code on a stack of its own, within the simulator's thread. It pauses whenever that
 * code waits for the engine (sim_task.c). Worlds with thousands of such calls use fibers instead of tasks, because a
 * switch between threads can take milliseconds on a busy machine. Fibers share all thread-local variables. */
#ifndef DW_SIM_FIBER_H
#define DW_SIM_FIBER_H

#include <stdbool.h>

struct fiber;

struct fiber *fiber_create(void (*run)(void *), void *arg);
/* Runs the fiber until it pauses. Returns false, and frees the fiber, once `run` has returned. Not for use in a fiber.
 */
bool fiber_resume(struct fiber *);
bool fiber_is_running(void);
void fiber_pause(void);

#endif
