/* The log that a position is decided against: a struct wal. */
#include "replication/stream/position_on_reconnect.h"
#include "wal/wal.h"

struct source {
  struct wal *wal;
  dw_lsn lost;
};

static int as_trimmed(const struct source *s, int rc, dw_lsn lsn) {
  return (rc == DW_CORRUPT || rc == DW_IO) && lsn <= s->lost ? DW_NOT_FOUND : rc;
}

static int find(void *ctx, const struct wal_pos *pos) {
  const struct source *s = ctx;
  struct wal_cursor *c;
  int rc = wal_cursor_open(s->wal, pos, &c);
  if (rc == DW_OK) wal_cursor_close(c);
  return as_trimmed(s, rc, pos->lsn);
}

static int at_most(void *ctx, uint64_t epoch, dw_lsn lsn, struct wal_pos *out) {
  const struct source *s = ctx;
  return as_trimmed(s, wal_boundary_at_most(s->wal, epoch, lsn, out), lsn);
}

int position_decide_wal(struct wal *wal, const struct wal_pos *oldest, const struct wal_pos *tail,
                        const struct epoch_record *epochs, size_t count, const struct hash128 *cluster_id, bool relay,
                        dw_lsn lost, const struct msg_hello *hello, struct position_decision *out) {
  struct source source = {wal, lost};
  struct position_log log = {.find = find,
                             .at_most = at_most,
                             .ctx = &source,
                             .oldest = *oldest,
                             .tail = *tail,
                             .epochs = epochs,
                             .epoch_count = count,
                             .cluster_id = *cluster_id,
                             .relay = relay};
  return position_decide(&log, hello, out);
}

int position_older_wal(struct wal *wal, const struct wal_pos *pos, const struct wal_pos *asked, struct wal_pos *at) {
  /* Of the same epoch this log may hold a shorter part than the other: histories part inside of it. */
  int rc = wal_boundary_at_most(wal, pos->epoch, pos->lsn, at);
  bool known = asked ? hash128_eq(&at->chain, &asked->chain) : at->lsn == pos->lsn && at->epoch == pos->epoch;
  if (rc || !known) return rc;
  if (pos->epoch == 0)
    return dw_fail(DW_NOT_FOUND,
                   "this node's log has no earlier epoch in which it could still match the primary's log");
  return wal_boundary_at_most(wal, pos->epoch - 1, pos->lsn, at);
}
