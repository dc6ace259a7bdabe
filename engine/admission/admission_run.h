/* Connects admission control (admission.h) to the write path. `mu` is the engine's mutex (core/internal.h). */
#ifndef DW_ENGINE_ADMISSION_ADMISSION_RUN_H
#define DW_ENGINE_ADMISSION_ADMISSION_RUN_H

#include "dabbawal.h"
#include "engine/admission/admission.h"
#include "engine/core/commit_mutex.h"

struct write_request;

/* Describes the writes that a thread submits. A front end sets it around a client's write and zeroes it afterwards, so
 * that the engine's own writes stay exempt. */
struct write_source {
  struct write_stream *stream;  /* NULL: the embedding program or the engine, whose writes keep their common order */
  enum write_priority priority; /* a policy can replace it, unless it is bulk */
  uint32_t expected_bytes;      /* of a conditional write, whose operations are not known yet */
  bool has_waited;              /* engine_admits has accepted it, so the write is not refused */
  uint64_t key_hash;            /* from prefetch_hash, of a key that a conditional write will read; or 0 */
};
extern _Thread_local struct write_source write_source_of_thread;
bool engine_admits_bulk(dw_engine *); /* For work that is meant to wait, which is no sign of overload. Any thread. */
/* For a front end that delays a write until it is admitted. A "no" counts for engine_overloaded. Any thread. */
bool engine_admits(dw_engine *, enum write_priority);
/* Returns the timeout of a write with these options. Any thread. */
uint64_t engine_write_timeout_ns(dw_engine *, const dw_write_options *);

/* Sets the latency target; 0 means the default. Any thread. */
void engine_set_overload_target(dw_engine *, uint32_t ms);
/* Returns `priority` if admission control is on, because a target is set or a policy has a priority. Otherwise returns
 * PRIORITY_EXEMPT. Any thread. */
enum write_priority admission_priority(const dw_engine *, enum write_priority priority);

/* Admits a request that is not exempt and is about to be queued, or returns DW_OVERLOADED. Requires mu. */
REQUIRES_MU int admission_enter(dw_engine *, struct write_request *);
/* Slows a blocking bulk writer: waits until it would be admitted, for at most the target. Requires mu, and releases it
 * while it waits. */
REQUIRES_MU void admission_delay(dw_engine *, const struct write_request *);
REQUIRES_MU void admission_leave(dw_engine *,
                                 struct write_request *); /* For an admitted request that is answered. Requires mu. */

/* Returns true if this node has refused or delayed a write within the last second. Any thread; takes no lock. */
bool engine_overloaded(dw_engine *);

/* Returns the recent latency of writes, divided by the target. Requires mu. */
REQUIRES_MU double admission_saturation(dw_engine *);

#endif
