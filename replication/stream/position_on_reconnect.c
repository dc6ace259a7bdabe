/* The decision of position_on_reconnect.h, case by case, in its order. */
#include <stdio.h>

#include "engine/core/engine.h"
#include "replication/stream/position_on_reconnect.h"

typedef unsigned long long ull;

static int decide(struct position_decision *d, enum position_kind kind, char which, const struct wal_pos *pos,
                  const char *text) {
  *d = (struct position_decision){.kind = kind, .which = which};
  if (pos) d->pos = *pos;
  snprintf(d->text, sizeof d->text, "%.460s (case %c)", text, which);
  return DW_OK;
}

static int refuse(struct position_decision *d, char which, int code, dw_lsn lsn, const char *text) {
  decide(d, POSITION_REFUSE, which, NULL, text);
  d->code = code;
  d->lsn = lsn;
  return DW_OK;
}

/* log->find, but several boundaries may share the LSN of the oldest one held: those of earlier epochs lie below it. */
static int find_boundary(const struct position_log *log, const struct wal_pos *pos) {
  int rc = log->find(log->ctx, pos);
  bool below = pos->lsn == log->oldest.lsn && pos->epoch < log->oldest.epoch;
  return rc == DW_DIVERGED && below ? DW_NOT_FOUND : rc;
}

/* Both histories have its number, and it is not the same epoch. Nothing is common from there on. */
static uint64_t first_strange(const struct position_log *log, const struct msg_hello *h) {
  uint64_t first = 0;
  size_t k = log->epoch_count;
  for (uint32_t i = 0; i < h->epoch_count; i++) {
    while (k && log->epochs[k - 1].epoch > h->epochs[i].epoch) k--;
    if (k == 0) break;
    if (log->epochs[k - 1].epoch != h->epochs[i].epoch) continue;
    if (epoch_record_hash(&log->epochs[k - 1]) == h->epochs[i].hash) break; /* and so all before it */
    first = h->epochs[i].epoch;
  }
  return first;
}

static bool is_strange(const struct position_log *log, uint64_t epoch) {
  return log->strange && epoch >= log->strange;
}

/* Our last boundary up to there that can be one of the follower's. */
static int common_at_most(const struct position_log *log, uint64_t epoch, dw_lsn lsn, struct wal_pos *p) {
  return log->at_most(log->ctx, is_strange(log, epoch) ? log->strange - 1 : epoch, lsn, p);
}

/* Is pos on our history as far as the epochs tell? For positions below the oldest block held. */
static bool on_epoch_history(const struct position_log *log, const struct wal_pos *pos) {
  if (pos->lsn == 0 && pos->epoch == 0) {
    struct wal_pos genesis = wal_genesis(&log->cluster_id);
    return hash128_eq(&pos->chain, &genesis.chain);
  }
  for (size_t i = 0; i < log->epoch_count; i++) {
    const struct epoch_record *e = &log->epochs[i];
    if (e->epoch != pos->epoch || is_strange(log, e->epoch)) continue;
    const struct wal_pos *end = i + 1 < log->epoch_count ? &log->epochs[i + 1].start : &log->tail;
    if (pos->lsn < e->start.lsn || pos->lsn > end->lsn) return false;
    /* An epoch's last boundary is the next one's start, whose chain hash we know. */
    if (pos->lsn == end->lsn && end->epoch == pos->epoch) return hash128_eq(&pos->chain, &end->chain);
    return true;
  }
  return false;
}

/* The last LSN that pos and our history can have in common, for messages: where our part of its epoch ends, or its own
 * end. */
static dw_lsn parted_after(const struct position_log *log, const struct wal_pos *pos) {
  struct wal_pos p;
  if (common_at_most(log, pos->epoch, pos->lsn, &p) == DW_OK) return p.lsn;
  dw_lsn lsn = 0;
  for (size_t i = 0; i < log->epoch_count && log->epochs[i].epoch <= pos->epoch; i++) {
    if (is_strange(log, log->epochs[i].epoch)) break;
    lsn = i + 1 < log->epoch_count ? log->epochs[i + 1].start.lsn : log->tail.lsn;
  }
  return lsn < pos->lsn ? lsn : pos->lsn;
}

/* Is what the follower has applied on our history? DW_OK, DW_DIVERGED, or another error. */
static int applied_is_ours(const struct position_log *log, const struct wal_pos *applied) {
  int rc = find_boundary(log, applied);
  if (rc != DW_NOT_FOUND) return rc;
  return on_epoch_history(log, applied) ? DW_OK : DW_DIVERGED;
}

/* P: the last boundary of ours that a log with the boundary `at` can have in common with us. Where ours is trimmed
 * the epochs tell: within one there was one writer. */
static int parting(const struct position_log *log, const struct wal_pos *at, struct wal_pos *p) {
  int rc = log->find(log->ctx, at);
  *p = *at;
  if (rc == DW_NOT_FOUND || rc == DW_DIVERGED) rc = common_at_most(log, at->epoch, at->lsn, p);
  if (rc != DW_NOT_FOUND) return rc;
  *p = wal_genesis(&log->cluster_id);
  for (size_t i = 0; i < log->epoch_count && log->epochs[i].epoch <= at->epoch; i++) {
    const struct epoch_record *e = &log->epochs[i];
    const struct wal_pos *end = i + 1 < log->epoch_count ? &log->epochs[i + 1].start : &log->tail;
    if (e->start.lsn > at->lsn || is_strange(log, e->epoch)) break;
    if (end->lsn <= at->lsn) {
      *p = *end;
    } else if (e->epoch == at->epoch) {
      *p = *at;
    } else { /* it left ours somewhere in this epoch: where, its own log tells, for it has no boundary of that chain
                here */
      *p = (struct wal_pos){at->lsn, e->epoch, end->chain};
      break;
    }
  }
  return DW_OK;
}

/* What of its log lies beyond our history, for a BOOTSTRAP that replaces it. */
static int part(const struct position_log *log, const struct msg_hello *h, const char *text, char which,
                const struct wal_pos *sure, struct position_decision *d) {
  struct wal_pos p = wal_genesis(&log->cluster_id); /* it contradicts itself: nothing is sure of what it holds */
  int rc = find_boundary(log, &h->tail);
  if (rc != DW_OK && rc != DW_NOT_FOUND && rc != DW_DIVERGED) return rc;
  bool ours = rc == DW_OK || (rc == DW_NOT_FOUND && on_epoch_history(log, &h->tail));
  rc = ours ? DW_OK : parting(log, &h->at, &p);
  if (rc) return rc;
  decide(d, POSITION_BOOTSTRAP, which, sure ? sure : &p, text);
  if (!ours) d->parted = p;
  return DW_OK;
}

static int case_g(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  char text[MSG_TEXT_BYTES];
  if (h->rejoin)
    return part(
        log, h,
        "the follower is rejoining: it has applied commits that the primary lacks, so a checkpoint replaces its data",
        'G', NULL, d);
  dw_lsn p = parted_after(log, &h->applied);
  if (h->applied.lsn > log->tail.lsn)
    snprintf(text, sizeof text,
             "node %llu has applied up to LSN %llu, but the primary's log ends at LSN %llu: the follower has commits "
             "that the primary lacks",
             (ull)h->node_id, (ull)h->applied.lsn, (ull)log->tail.lsn);
  else
    snprintf(
        text, sizeof text,
        "node %llu has applied up to LSN %llu, but its log diverges from the primary's log after LSN %llu or earlier",
        (ull)h->node_id, (ull)h->applied.lsn, (ull)p);
  return refuse(d, 'G', DW_DIVERGED, p + 1, text);
}

/* a is at or before b, both on one history. */
static bool at_or_before(const struct wal_pos *a, const struct wal_pos *b) {
  return a->epoch <= b->epoch && a->lsn <= b->lsn;
}

static int case_a(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  struct wal_pos genesis = wal_genesis(&log->cluster_id);
  if (!hash128_zero(&h->cluster_id) && !hash128_eq(&h->tail.chain, &genesis.chain))
    return refuse(
        d, 'A', DW_DIVERGED, 1,
        "the follower's log is empty, but does not start where this cluster's log starts (the chain hashes differ)");
  int rc = find_boundary(log, &genesis);
  if (rc == DW_NOT_FOUND)
    return decide(d, POSITION_BOOTSTRAP, 'A', &genesis,
                  "the new follower needs a checkpoint, because the start of the upstream node's log has been trimmed");
  if (rc) return rc;
  return decide(d, POSITION_STREAM, 'A', &genesis, "streaming from the start of the log");
}

/* `at` is a boundary of ours. */
static int case_d(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  if (h->at.lsn == h->tail.lsn && hash128_eq(&h->at.chain, &h->tail.chain))
    return decide(d, POSITION_STREAM, 'D', &h->at, "streaming from the end of the follower's log");
  int rc = applied_is_ours(log, &h->applied);
  if (rc && rc != DW_DIVERGED) return rc;
  if (rc == DW_DIVERGED || !at_or_before(&h->applied, &h->at)) return case_g(log, h, d);
  return decide(d, POSITION_TRUNCATE, 'D', &h->at,
                "the follower must drop the unapplied end of its log, back to a position that both logs share");
}

static int case_ef(const struct position_log *log, const struct msg_hello *h, bool trimmed,
                   struct position_decision *d) {
  int rc = applied_is_ours(log, &h->applied);
  if (rc == DW_DIVERGED) return case_g(log, h, d);
  if (rc) return rc;
  if (trimmed)
    return part(log, h,
                "the follower is too far behind and needs a checkpoint: the log that it needs has been trimmed on the "
                "upstream node",
                'E', &h->applied, d);
  struct wal_pos p;
  rc = common_at_most(log, h->at.epoch, h->at.lsn, &p);
  if (rc == DW_NOT_FOUND)
    return part(
        log, h,
        "the follower needs a checkpoint: its log diverges at a position that has been trimmed on the upstream node",
        'F', &h->applied, d);
  if (rc) return rc;
  if (!at_or_before(&h->applied, &p)) return case_g(log, h, d);
  return decide(d, POSITION_TRUNCATE, 'F', &p,
                "the follower must drop the unapplied end of its log, which diverges from the primary's log");
}

/* Its last epoch is one that we have begun in our present term, and we know nothing of it: our directory is a copy from
 * before that. */
static bool older_copy(const struct position_log *log, const struct msg_hello *h) {
  if (log->relay || !h->epoch_count || !log->epoch_count) return false;
  const struct msg_epoch *theirs = &h->epochs[0];
  const struct epoch_record *ours = &log->epochs[log->epoch_count - 1];
  return theirs->epoch == h->tail.epoch && ours->epoch == log->tail.epoch && theirs->node_id == ours->node_id &&
         epoch_term(theirs->epoch) == epoch_term(ours->epoch);
}

static int case_c(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  char text[MSG_TEXT_BYTES];
  const bool copy = older_copy(log, h);
  snprintf(text, sizeof text, "node %llu has followed epoch %llu, but the primary is at epoch %llu: %s",
           (ull)h->node_id, (ull)h->tail.epoch, (ull)log->tail.epoch,
           copy ? "the primary was started from an older copy of its data directory and is now starting a higher epoch"
                : "a newer primary has replaced this one");
  refuse(d, 'C', copy ? DW_STALE : DW_DIVERGED, copy ? 0 : parted_after(log, &h->tail) + 1, text);
  if (copy) d->above = h->tail.epoch;
  return DW_OK;
}

static int decide_case(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  char text[MSG_TEXT_BYTES];
  bool longer = h->tail.lsn > log->tail.lsn && !is_strange(log, h->tail.epoch);
  bool beyond = h->tail.epoch > log->tail.epoch || (h->tail.epoch == log->tail.epoch && longer);
  if (hash128_zero(&h->cluster_id) || (h->tail.lsn == 0 && h->tail.epoch == 0)) return case_a(log, h, d);
  if (log->relay && beyond) {
    snprintf(text, sizeof text,
             "the upstream node is itself a follower and is behind: its log ends at LSN %llu (epoch %llu), but node "
             "%llu is at LSN %llu (epoch %llu)",
             (ull)log->tail.lsn, (ull)log->tail.epoch, (ull)h->node_id, (ull)h->tail.lsn, (ull)h->tail.epoch);
    return refuse(d, 'B', DW_STALE, 0, text);
  }
  if (h->tail.epoch > log->tail.epoch) return case_c(log, h, d);
  int rc = find_boundary(log, &h->at);
  if (rc == DW_OK) return case_d(log, h, d);
  if (rc != DW_NOT_FOUND && rc != DW_DIVERGED) return rc;
  return case_ef(log, h, rc == DW_NOT_FOUND, d);
}

int position_decide(const struct position_log *log, const struct msg_hello *h, struct position_decision *d) {
  struct position_log told = *log;
  told.strange = first_strange(log, h);
  return decide_case(&told, h, d);
}
