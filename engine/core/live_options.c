/* See live_options.h. */
#include "engine/commit/commit_gate_run.h"
#include "engine/core/background.h"
#include "engine/core/internal.h"
#include "engine/core/options.h"
#include "wal/base/status.h"

const struct live_options *engine_live_options(const dw_engine *e) {
  return &e->tuned;
}

#define STORE(field, ...) t->field = o->field;
void live_options_store(struct live_options *t, const dw_options *o) {
  t->commits = (unsigned)o->mode | (unsigned)o->ack << 8 | (unsigned)o->durability << 16;
  ENGINE_OPTIONS(STORE, OPTION_SKIP)
}

int engine_set_live_options(dw_engine *e, const dw_options *wanted) {
  dw_options o = *wanted;
  o.apply_delay_ms = e->opt.apply_delay_ms;                            /* the priority depends on it */
  o.region = o.primary = o.client_address = o.max_bytes_prefix = NULL; /* the checks read them, and they may be freed */
  const int rc = options_normalize(&o);
  if (rc) return rc;
  if (!live_options_allow_mode(e->opt.mode, o.mode))
    return dw_fail(
        DW_INVALID,
        "cannot change the mode: this node was started in async mode, and leaving async mode requires a restart");
  engine_lock(e);
  live_options_store(&e->tuned, &o);
  commit_update_timeout(e);
  stir(e);
  background_scrub(e);
  engine_unlock(e);
  return DW_OK;
}
