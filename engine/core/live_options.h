/* Options that can change while an engine is open. For these fields the engine uses only the values here;
 * engine_options() keeps returning the values from dw_open. Any thread may read them without a lock.
 *
 * Changing the mode is safe for this reason. A promotion counts promises using the mode and `acks` that the nodes were
 * opened with, which are also the values that they report to each other (quorum_settings.h). The mode here is only the
 * default for writes that specify none. A change therefore does nothing that a single write could not request, and
 * earlier acknowledged writes stay protected. Two limits follow: `acks` changes only through the membership record,
 * and an engine that was opened in async mode must stay in it, because its promotions may assume that no write was
 * acknowledged. */
#ifndef DW_ENGINE_CORE_LIVE_OPTIONS_H
#define DW_ENGINE_CORE_LIVE_OPTIONS_H

#include <stdatomic.h>
#include <stdbool.h>

#include "engine/settings/option_table.h"

#define LIVE_FIELD(field, ...) _Atomic(__typeof__(((dw_options *)0)->field)) field;
struct live_options {  /* The fields have the same meaning as in dw_options. */
  atomic_uint commits; /* Mode, ack and durability in one word, so that a write never sees half of a change. */
  ENGINE_OPTIONS(LIVE_FIELD, OPTION_SKIP)
};

struct commit_defaults {
  dw_mode mode;
  dw_ack ack;
  dw_durability durability;
};

static inline struct commit_defaults live_commit_defaults(const struct live_options *t) {
  const unsigned all = atomic_load_explicit(&t->commits, memory_order_relaxed);
  return (struct commit_defaults){(dw_mode)(all & 255), (dw_ack)(all >> 8 & 255), (dw_durability)(all >> 16)};
}

static inline bool live_options_allow_mode(dw_mode opened, dw_mode wanted) {
  return opened != DW_ASYNC || wanted == DW_ASYNC;
}

const struct live_options *engine_live_options(const dw_engine *);

/* Applies the fields of struct live_options from `wanted` and ignores the others. Writes in progress keep their
 * settings. Any thread may call it, and it does not wait for the disk. Returns DW_INVALID, and changes nothing, if a
 * value is out of range or the mode change is not allowed. */
int engine_set_live_options(dw_engine *, const dw_options *wanted);

/* ---- internal to the engine ---- */

void live_options_store(struct live_options *, const dw_options *); /* The options must be validated. */

#endif
