/* See live_options.h. */
#include "engine/core/internal.h"
#include "wal/base/status.h"

const struct tuning *engine_tuning(const dw_engine *e) {
  return &e->tuned;
}

void tuning_store(struct tuning *t, const dw_options *o) {
  t->commits = (unsigned)o->mode | (unsigned)o->ack << 8 | (unsigned)o->durability << 16;
  t->ack_timeout_ms = o->ack_timeout_ms;
  t->sync_interval_ms = o->sync_interval_ms;
  t->priority = o->priority;
  t->zstd_level = o->zstd_level;
  t->retain_bytes = o->retain_bytes;
  t->retain_ms = o->retain_ms;
  t->scrub_bytes_per_s = o->scrub_bytes_per_s;
  t->scrub_interval_ms = o->scrub_interval_ms;
  t->token_ms = o->token_ms;
  t->token_bytes = o->token_bytes;
}

int engine_tune(dw_engine *e, const dw_options *wanted) {
  dw_options o = *wanted;
  o.apply_delay_ms = e->opt.apply_delay_ms; /* the priority depends on it */
  const int rc = options_settle(&o);
  if (rc) return rc;
  if (!tuning_takes_mode(e->opt.mode, o.mode))
    return dw_fail(DW_INVALID, "this node was opened in mode async, and stays in it until it is opened anew");
  pthread_mutex_lock(&e->mu);
  tuning_store(&e->tuned, &o);
  e->gate.catch_up_ns = o.ack_timeout_ms * 500000ull;
  stir(e);
  background_scrub(e);
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

/* The first LSN for which a writer still waits who has asked for mode sync: an OK would tell him that followers have
 * it. */
static dw_lsn awaited_in_sync(const dw_engine *e) {
  dw_lsn first = UINT64_MAX;
  for (const struct write_request *r = e->writers.pending.head; r; r = r->next) {
    const dw_lsn lsn = r->lsn ? r->lsn : r->after;
    if (r->need.mode == DW_SYNC && lsn < first) first = lsn;
  }
  return first;
}

void tuning_let_go(dw_engine *e, uint64_t now_ns) {
  const dw_mode mode = tuning_commits(&e->tuned).mode;
  if (mode == DW_SYNC || !gate_waits_by_default(&e->gate)) return;
  /* Without its lease a primary commits nothing but what followers confirm. */
  if (!is_primary(e) || e->tenure.fenced || e->tenure.restrict_acks || lease_writes_over(e)) return;
  const uint64_t commits = gate_let_go(&e->gate, mode, awaited_in_sync(e), now_ns);
  if (!commits) return;
  engine_log(e, DW_LOG_WARN,
             "the mode is not sync any more: %llu writes in doubt above LSN %llu stand without the acknowledgements "
             "that they had waited for",
             (unsigned long long)commits, (unsigned long long)e->gate.commit);
  pipeline_advance(e);
}
