/* Lets a worker compute the merge records of a large write (write_trigger.h).
 *
 * Only this module's own writes change the settings, the progress and the conflict log, and they wait for the worker.
 * A client's write changes a record only together with its key, which the worker locks. So the leader need not check
 * the result. It only fills in the commit's LSN. The worker may overwrite the mark of a confirmed reservation, but its
 * own write to that counter has the same effect (note_confirmation). */
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write_engine.h"
#include "engine/merge/tasks.h"

#define UNREACHED_LSN (1ull << 55)

struct worker {
  struct merge m;
  struct write_trigger trigger; /* `loaded` is cleared if the worker changes the progress */
};

int merge_begin_on_worker(struct write_view *v, struct merge **out) {
  dw_engine *e = write_view_engine(v);
  struct worker *w = *write_trigger_worker_state(v);
  if (w) {
    *out = &w->m;
    return DW_OK;
  }
  const int rc = write_trigger_lock(v);
  if (rc) return rc;
  if (!(w = malloc(sizeof *w))) return dw_fail_nomem(sizeof *w);
  const struct merge *leader = merge_of(e);
  (void)long_write_begin_reading(v);
  *w = (struct worker){.m = {.trigger = &w->trigger,
                             .engine = e,
                             .origin = leader->origin,
                             .clock = leader->clock,
                             .first_link_due_ns = leader->first_link_due_ns,
                             .pending_lsn = UNREACHED_LSN,
                             .tasks = leader->tasks},
                       .trigger.loaded = true};
  long_write_end_reading(v);
  *write_trigger_worker_state(v) = w;
  *out = &w->m;
  return merge_state_read_applied(e, &w->m.state);
}

void merge_free_worker(void *worker_state) {
  struct worker *w = worker_state;
  if (!w) return;
  collection_close(&w->m.unsaved.c);
  merge_free_buffers(&w->m);
  free(w);
}

static int put_with_lsn(struct merge *m, const struct wal_op *op, dw_lsn pending, dw_lsn lsn, dw_batch *out) {
  int rc = merge_record_decode(&m->record, op->val, op->vlen);
  if (rc) return rc;
  merge_record_replace_lsn(&m->record, m->origin, pending, lsn);
  m->encoded.len = 0;
  rc = merge_record_encode(&m->record, NULL, &m->encoded);
  return rc ? rc : batch_put_in(out, NS_MERGE_STATE, op->key + 1, op->klen - 1, m->encoded.data, m->encoded.len);
}

static int append_operations(struct merge *m, const struct worker *w, const struct wal_commit *c, dw_lsn lsn,
                             dw_batch *out) {
  const uint32_t total = out->ops + c->op_count;
  struct wal_op op;
  size_t copied = 0;
  int rc = buf_reserve(&out->body, c->body_bytes);
  for (size_t at = 0, start = 0; rc == DW_OK && w->m.wrote && body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK;
       start = at) {
    if (op.key[0] != NS_MERGE_STATE || op.type != OP_PUT) continue;
    rc = append_slice(&out->body, (struct slice){c->body + copied, start - copied});
    if (rc == DW_OK) rc = put_with_lsn(m, &op, w->m.pending_lsn, lsn, out);
    copied = at;
  }
  out->ops = total;
  return rc || copied == c->body_bytes ? rc : buf_append(&out->body, c->body + copied, c->body_bytes - copied);
}

/* The rest of the write may save the progress again. */
static int take_progress(struct merge *m, struct write_view *v, const struct merge_state *of_worker) {
  const struct merge_rows *progress = &of_worker->progress;
  int rc = DW_OK;
  m->trigger->loaded = false;
  if (of_worker->recovery.is_catching_up && !m->state.recovery.is_catching_up) {
    m->state.recovery = of_worker->recovery;
    merge_upkeep_settings_changed(m, write_view_lsn(v));
  }
  m->state.progress.count = 0;
  for (size_t i = 0; rc == DW_OK && i < progress->count; i++) rc = merge_rows_add(&m->state.progress, &progress->at[i]);
  merge_tasks_note_state(m);
  return rc;
}

int merge_adopt(struct write_view *v, const void *worker_state, const struct wal_commit *c, dw_batch *out) {
  const struct worker *w = worker_state;
  struct merge *m = merge_of(w->m.engine);
  int rc = w->m.sells ? write_view_require_failover_safety(v) : DW_OK;
  if (rc == DW_OK && !w->trigger.loaded) rc = take_progress(m, v, &w->m.state);
  if (rc == DW_OK) rc = append_operations(m, w, c, write_view_lsn(v), out);
  hybrid_clock_observe(&m->clock, w->m.clock.last);
  m->wrote = w->m.wrote;
  return rc ? rc : merge_save_mark(m, v, out);
}
