/* A disk whose log writes can be held: for what is queued meanwhile, and for what is just being logged. (fault_env_hold
 * holds whatever is done to a path.) */
#ifndef DW_TESTS_HELD_WRITES_H
#define DW_TESTS_HELD_WRITES_H

#include <stdbool.h>

#include "wal/base/env.h"

struct env *held_env(void); /* env_posix() otherwise; nothing is held yet */
void hold_writes(bool yes);
void await_held(void);      /* until somebody is there */
void let_one_through(void); /* and hold the next */
/* Who calls this waits as such a write does. */
void pass_when_free(void);

#endif
