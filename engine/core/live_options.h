/* The options of an engine that change while it is open. engine_options() goes on saying what it was opened with; for the
 * fields below the engine goes by these alone. Any thread reads them, without a lock.
 *
 * THE MODE. A promotion counts promises by the mode and acks that nodes were OPENED with, and that is what they tell each
 * other (quorum_settings.h). The mode here is only what a write gets that asks for none, so a change is no more than what any
 * write may ask for by itself, and what was acknowledged before is guarded as before. Hence two limits: acks do not change,
 * and an engine that was opened in mode async stays so, since its promotions may count on no acknowledgement at all. */
#ifndef DW_ENGINE_TUNING_H
#define DW_ENGINE_TUNING_H

#include <stdatomic.h>
#include <stdbool.h>

#include "dabbawal.h"

struct tuning { /* as in dw_options */
  atomic_uint commits; /* tuning_commits: in one word, so that no write gets half of a change */
  _Atomic uint32_t ack_timeout_ms, sync_interval_ms, priority;
  atomic_int zstd_level;
  _Atomic uint64_t retain_bytes, retain_ms, scrub_bytes_per_s, scrub_interval_ms, token_ms, token_bytes;
};

struct tuned_commits {
  dw_mode mode;
  dw_ack ack;
  dw_durability durability;
};

static inline struct tuned_commits tuning_commits(const struct tuning *t) {
  const unsigned all = atomic_load_explicit(&t->commits, memory_order_relaxed);
  return (struct tuned_commits){(dw_mode)(all & 255), (dw_ack)(all >> 8 & 255), (dw_durability)(all >> 16)};
}

static inline bool tuning_takes_mode(dw_mode opened, dw_mode wanted) { return opened != DW_ASYNC || wanted == DW_ASYNC; }

const struct tuning *engine_tuning(const dw_engine *);

/* Takes the fields of struct tuning from `wanted`, and ignores the others. Any thread; waits for no disk. Writes that have
 * begun keep what they asked for. DW_INVALID: a value is out of bounds, or the mode is not taken; nothing has changed. */
int engine_tune(dw_engine *, const dw_options *wanted);

/* ---- for the engine itself ---- */

void tuning_store(struct tuning *, const dw_options *); /* checked ones */

#endif
