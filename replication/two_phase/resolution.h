/* Decides how a primary finishes an entry of dw_prepared_list without the caller. It does no I/O and keeps no state, so
 * after any failure the driver simply looks at the entry again. */
#ifndef DW_TWO_PHASE_RESOLUTION_H
#define DW_TWO_PHASE_RESOLUTION_H

#include "engine/prepared/prepared.h"

/* A living caller has this long from a prepare to its decision. */
#define RESOLUTION_AFTER_MS 5000u

/* Returns true if the decider must be asked, and fills in the question. The decider is this cluster if the entry's
 * participant number is 0, and otherwise the one at its `remotes`. */
bool resolution_question(const dw_prepared *, struct prepared_step *question);
/* Takes a question whose `state` is the decider's answer. Returns true if this cluster must take the step. */
bool resolution_step(const struct prepared_step *answered, struct prepared_step *step);

#endif
