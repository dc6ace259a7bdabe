/* Connects admission control (admission.h) to the write path. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_ADMISSION_ADMISSION_RUN_H
#define DW_ENGINE_ADMISSION_ADMISSION_RUN_H

#include "dabbawal.h"
#include "engine/admission/admission.h"

struct write_request;

/* The priority of the writes that this thread submits. A front end sets it around a client's write, so that the
 * engine's own writes stay exempt. */
extern _Thread_local enum write_priority write_priority_of_thread;
/* Set around a write that has waited for engine_admits_bulk. Unless it is exempt, it counts as bulk and is admitted. */
extern _Thread_local bool write_has_waited;
bool engine_admits_bulk(dw_engine *); /* Any thread. */

/* Sets the latency target; 0 means the default. Any thread. */
void engine_set_overload_target(dw_engine *, uint32_t ms);
/* Returns the priority of a client's write: normal if a target is set, and otherwise exempt. Any thread. */
enum write_priority engine_client_priority(const dw_engine *);

/* Admits a request that is not exempt and is about to be queued, or returns DW_OVERLOADED. Requires mu. */
int admission_enter(dw_engine *, struct write_request *);
/* Slows a blocking bulk writer: waits until it would be admitted, for at most the target. Requires mu, and releases it
 * while it waits. */
void admission_delay(dw_engine *, const struct write_request *);
void admission_leave(dw_engine *, struct write_request *); /* For an admitted request that is answered. Requires mu. */

/* Returns true if this node has refused a write within the last second. Any thread; takes no lock. */
bool engine_overloaded(dw_engine *);

/* Returns the recent latency of writes, divided by the target. Requires mu. */
double admission_saturation(dw_engine *);

#endif
