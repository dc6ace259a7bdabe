/* See horizon.h. */
#include "engine/prepared/horizon.h"

#include "engine/txn/token_internal.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

void horizon_encode(const struct horizon *h, uint8_t out[HORIZON_BYTES]) {
  put_u64(out, h->gap_epoch);
  put_u64(out + 8, h->gap_ms);
  put_u64(out + 16, h->until_ms);
}

int horizon_decode(struct slice in, struct horizon *h) {
  if (in.n < HORIZON_BYTES) return dw_fail(DW_CORRUPT, "the stored horizon of prepared transactions is damaged");
  *h = (struct horizon){get_u64(in.data), get_u64(in.data + 8), get_u64(in.data + 16)};
  return DW_OK;
}

/* Cluster time may stand still between two gaps, so the new time must also cover what horizon_note has moved. */
static struct horizon of_new_gap(const struct horizon *earlier, const dw_history *history, uint64_t not_after_ms) {
  const uint64_t gap_ms = greatest(least(history->gap_ms, not_after_ms), earlier->gap_ms + 1);
  return (struct horizon){history->gap_epoch, gap_ms, HORIZON_UNKNOWN};
}

/* A restored cluster has a new id, which tells its own records from inherited ones. A person may still ask it about a
 * transaction of the original. */
void horizon_set_context(const struct horizon *h, const dw_history *history, struct prepared_context *c) {
  if (!history->gap) return;
  const struct horizon current = h->gap_epoch == history->gap_epoch ? *h : of_new_gap(h, history, UINT64_MAX);
  c->gap_ms = history->gap == DW_GAP_RESTORE ? 0 : current.gap_ms;
  c->horizon_ms = current.until_ms;
}

/* A clock that was ahead at the gap may never have reached the log, so the first prepare lowers the gap's time. */
static bool note_prepare(struct horizon *h, const dw_history *history, struct prepared_record *r) {
  const bool is_first = h->gap_epoch != history->gap_epoch;
  if (is_first) *h = of_new_gap(h, history, r->prepared_ms);
  r->prepared_ms = greatest(r->prepared_ms, h->gap_ms + 1);
  return is_first;
}

/* The other participants have accepted this id after the gap, so their clocks were at most an hour past it. They had
 * accepted no id that was more than an hour ahead of those clocks. */
static bool note_commit(struct horizon *h, const dw_history *history, const dw_token *id,
                        const struct prepared_record *r) {
  if (h->gap_epoch != history->gap_epoch || h->until_ms != HORIZON_UNKNOWN) return false;
  if (r->participants < 2 || r->prepared_ms <= h->gap_ms || r->flags & DW_PREPARED_FORCE) return false;
  h->until_ms = token_ms(id->bytes) + DW_PREPARED_ID_MS + TOKEN_AHEAD_MS;
  return true;
}

bool horizon_note(struct horizon *h, const dw_history *history, const dw_token *id, struct prepared_record *r) {
  if (!history->gap) return false;
  return r->state == DW_TXN_PREPARED ? note_prepare(h, history, r) : note_commit(h, history, id, r);
}
