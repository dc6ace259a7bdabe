/* See gap_time.h. */
#include "engine/prepared/gap_time.h"

#include "wal/base/minmax.h"
#include "wal/base/status.h"

void gap_time_encode(const struct gap_time *t, uint8_t out[GAP_TIME_BYTES]) {
  put_u64(out, t->epoch);
  put_u64(out + 8, t->ms);
}

int gap_time_decode(struct slice in, struct gap_time *t) {
  if (in.n < GAP_TIME_BYTES) return dw_fail(DW_CORRUPT, "the stored time of the gap in the history is damaged");
  *t = (struct gap_time){get_u64(in.data), get_u64(in.data + 8)};
  return DW_OK;
}

/* Cluster time may stand still between two gaps, so the new time must also cover the prepares that were moved past the
 * earlier one. */
static struct gap_time of_new_gap(const struct gap_time *earlier, const dw_history *history, uint64_t not_after_ms) {
  return (struct gap_time){history->gap_epoch, greatest(least(history->gap_ms, not_after_ms), earlier->ms + 1)};
}

/* A restored cluster needs no time, because its new id tells its own records from inherited ones. */
void gap_time_set_context(const struct gap_time *stored, const dw_history *history, struct prepared_context *c) {
  c->gap_epoch = history->gap_epoch;
  if (!history->gap || history->gap == DW_GAP_RESTORE) return;
  c->gap_ms = stored->epoch == history->gap_epoch ? stored->ms : of_new_gap(stored, history, UINT64_MAX).ms;
}

/* A clock that was ahead at the gap may never have reached the log, so the first prepare lowers the gap's time. */
bool gap_time_note_prepare(struct gap_time *stored, const dw_history *history, struct prepared_record *r) {
  if (!history->gap) return false;
  const bool is_first = stored->epoch != history->gap_epoch;
  if (is_first) *stored = of_new_gap(stored, history, r->prepared_ms);
  r->prepared_ms = greatest(r->prepared_ms, stored->ms + 1);
  return is_first;
}
