/* See position.h. The text form is LSN-EPOCH-START-AHEAD-HASHES, with the epoch and the hashes in hexadecimal. */
#include "engine/log_readers/position.h"

#include <inttypes.h>
#include <stdio.h>

#include "dabbawal_admin.h"
#include "engine/core/engine.h"
#include "wal/base/minmax.h"

/* ---- text ------------------------------------------------------------------------------------------ */

const char *dw_position_format(const dw_position *p, char text[DW_POSITION_BYTES]) {
  if (!text) return "";
  if (!p || !p->epoch)
    snprintf(text, DW_POSITION_BYTES, "%s", p ? "0" : "");
  else
    snprintf(text, DW_POSITION_BYTES, "%" PRIu64 "-%" PRIx64 "-%" PRIu64 "-%" PRIu64 "-%016" PRIx64 "%016" PRIx64,
             p->lsn, p->epoch, p->history[POSITION_EPOCH_START], p->history[POSITION_AHEAD],
             p->history[POSITION_HASHES], p->history[POSITION_PARENT]);
  return text;
}

/* Takes at most `digits` digits, and a hyphen after them. */
static uint64_t take_number(const char **at, const char *end, unsigned base, unsigned digits) {
  static const char alphabet[] = "0123456789abcdef";
  uint64_t number = 0;
  for (const char *digit; digits && *at < end && (digit = memchr(alphabet, **at, base)); digits--, ++*at)
    number = number * base + (uint64_t)(digit - alphabet);
  if (*at < end && **at == '-') ++*at;
  return number;
}

static bool is_well_formed(const dw_position *p) {
  if (!p->epoch) return !p->lsn && !p->history[POSITION_AHEAD];
  return position_horizon(p) >= p->lsn && position_horizon(p) > p->history[POSITION_EPOCH_START];
}

/* A position has one text form, so formatting the result finds every syntax error and overflow. */
int dw_position_parse(const char *text, size_t n, dw_position *out) {
  if (!text || !out) return dw_fail_null("dw_position_parse", text ? "the output pointer" : "the text");
  const char *at = text, *end = text + n;
  char again[DW_POSITION_BYTES];
  dw_position p;
  p.lsn = take_number(&at, end, 10, 20);
  p.epoch = take_number(&at, end, 16, 16);
  p.history[POSITION_EPOCH_START] = take_number(&at, end, 10, 20);
  p.history[POSITION_AHEAD] = take_number(&at, end, 10, 20);
  p.history[POSITION_HASHES] = take_number(&at, end, 16, 16);
  p.history[POSITION_PARENT] = take_number(&at, end, 16, 16);
  if (strlen(dw_position_format(&p, again)) != n || memcmp(again, text, n) != 0 || !is_well_formed(&p))
    return dw_fail(DW_INVALID, "invalid feed position: use the complete text that a feed has reported, or 0 for the "
                               "beginning of the log");
  *out = p;
  return DW_OK;
}

/* ---- making positions ------------------------------------------------------------------------------ */

static uint64_t cluster_hash(const struct hash128 *cluster) {
  return hash64(cluster, sizeof *cluster) >> 32;
}

bool position_is_in_cluster(const dw_position *p, const struct hash128 *cluster) {
  return p->history[POSITION_HASHES] >> 32 == cluster_hash(cluster);
}

static uint64_t hashes_of(const struct log_history *h, const struct epoch_record *r) {
  return cluster_hash(&h->cluster) << 32 | epoch_record_hash(r) >> 32;
}

/* Returns the epoch of the commit at `lsn`, or NULL. */
static const struct epoch_record *epoch_of(const struct log_history *h, dw_lsn lsn) {
  size_t i = h->count;
  while (i && h->epochs[i - 1].start.lsn >= lsn) i--;
  return i ? &h->epochs[i - 1] : NULL;
}

static dw_lsn end_of(const struct log_history *h, const struct epoch_record *r) {
  return r + 1 < h->epochs + h->count ? r[1].start.lsn : UINT64_MAX;
}

static int too_old(dw_lsn lsn) {
  return dw_fail(DW_STALE,
                 "the reader is too far behind: LSN %" PRIu64
                 " is older than the epochs that this node remembers; start again with a snapshot",
                 lsn);
}

int position_at(const struct log_history *h, dw_lsn lsn, dw_position *p, dw_lsn *epoch_end) {
  const struct epoch_record *r = epoch_of(h, lsn);
  *p = (dw_position){0};
  if (!r) return lsn ? too_old(lsn) : DW_OK;
  const struct epoch_record *parent = epoch_of(h, r->start.lsn);
  p->lsn = lsn;
  p->epoch = r->epoch;
  p->history[POSITION_EPOCH_START] = r->start.lsn;
  p->history[POSITION_HASHES] = hashes_of(h, r);
  p->history[POSITION_PARENT] = parent ? epoch_record_hash(parent) : 0;
  if (epoch_end) *epoch_end = end_of(h, r);
  return DW_OK;
}

void position_advance(dw_position *p, const dw_position *in_epoch) {
  const dw_lsn lsn = p->lsn + 1;
  if (p->history[POSITION_AHEAD])
    p->history[POSITION_AHEAD]--;
  else
    *p = *in_epoch;
  p->lsn = lsn;
}

void position_extend(dw_position *p, const dw_position *horizon) {
  const dw_lsn lsn = p->lsn;
  if (horizon->lsn <= position_horizon(p)) return;
  *p = *horizon;
  p->lsn = lsn;
  p->history[POSITION_AHEAD] = horizon->lsn - lsn;
}

/* ---- checking positions ---------------------------------------------------------------------------- */

/* Both histories have the commits up to `common`. A reader that is ahead may have received dropped data with any
 * earlier commit, so it cannot undo the loss. */
static int report_dropped(const struct log_history *h, const dw_position *p, dw_lsn common, bool exact, dw_dropped *d) {
  *d = (dw_dropped){.first = 1, .last = position_horizon(p)};
  d->exact = exact && !p->history[POSITION_AHEAD] && position_at(h, common, &d->resume, NULL) == DW_OK;
  if (!d->exact)
    return dw_fail(DW_DIVERGED,
                   "a crash, a failover or a restore dropped commits up to LSN %" PRIu64
                   " that the reader has seen, and this node cannot tell which; start again with a snapshot",
                   d->last);
  char text[DW_POSITION_BYTES];
  d->first = common + 1;
  return dw_fail(DW_DIVERGED,
                 "a crash, a failover or a restore dropped the commits from LSN %" PRIu64 " to %" PRIu64
                 ", which the reader has seen; undo them and continue from %s, or start again with a snapshot",
                 d->first, d->last, dw_position_format(&d->resume, text));
}

/* The position's epoch is not in the history. */
static int check_unknown_epoch(const struct log_history *h, const dw_position *p, dw_dropped *d) {
  const uint64_t newest = h->count ? h->epochs[h->count - 1].epoch : 0;
  const dw_lsn start = p->history[POSITION_EPOCH_START];
  /* A primary that was restored from an older copy may have a lower epoch than the reader, and never gets more. */
  if (newest < p->epoch && !h->alone && !(h->primary && newest >> 32 == p->epoch >> 32)) return DW_TIMEOUT;
  if (h->count && h->epochs[0].start.lsn && p->epoch < h->epochs[0].epoch) return too_old(p->lsn);
  for (size_t i = h->count; i-- > 0;) {
    if (epoch_record_hash(&h->epochs[i]) != p->history[POSITION_PARENT]) continue;
    const dw_lsn end = i + 1 < h->count ? h->epochs[i + 1].start.lsn : h->end;
    return report_dropped(h, p, end < start ? end : start, true, d);
  }
  return report_dropped(h, p, 0, start == 0, d);
}

int position_check(const struct log_history *h, const dw_position *p, dw_dropped *d) {
  if (!is_well_formed(p)) return dw_fail(DW_INVALID, "invalid feed position: no feed has reported it");
  if (!p->epoch) return DW_OK;
  if (!position_is_in_cluster(p, &h->cluster))
    return dw_fail(DW_INVALID, "the feed position belongs to another cluster");
  if (position_horizon(p) == UINT64_MAX)
    return dw_fail(DW_STALE,
                   "the position is that of an export which omitted linked keys because of an erasure, or keys "
                   "that were moving between shards; start again with a snapshot");
  size_t i = h->count;
  while (i && h->epochs[i - 1].epoch > p->epoch) i--;
  const struct epoch_record *r = i ? &h->epochs[i - 1] : NULL;
  if (!r || r->epoch != p->epoch || hashes_of(h, r) != p->history[POSITION_HASHES]) return check_unknown_epoch(h, p, d);
  if (position_horizon(p) > end_of(h, r)) return report_dropped(h, p, end_of(h, r), true, d);
  if (position_horizon(p) <= h->end) return DW_OK;
  if (!h->primary) return DW_TIMEOUT;
  return dw_fail(DW_INVALID, "invalid feed position: LSN %" PRIu64 " is after the end of the log, LSN %" PRIu64,
                 position_horizon(p), h->end);
}

/* A primary is forced to succeed itself, or a term is missing, if another node may have been the primary meanwhile. A
 * reader may have followed that node from any earlier LSN. */
static bool may_override_other_primary(const struct epoch_record *before, const struct epoch_record *r) {
  return r->gap == DW_GAP_FORCED &&
         (r->node_id == before->node_id || epoch_term(r->epoch) > epoch_term(before->epoch) + 1);
}

/* An epoch record does not say how far the old primary had got. Even a clean restart counts, because a disk that was
 * rolled back to a snapshot looks the same. */
bool history_find_failover(const struct log_history *h, uint64_t *epoch, dw_lsn common, dw_lsn *kept) {
  const uint64_t after = *epoch;
  dw_lsn limit = UINT64_MAX;
  bool found = false;
  for (size_t i = h->count; i-- > 0 && h->epochs[i].epoch > after;) {
    const struct epoch_record *r = &h->epochs[i];
    if (r->epoch > *epoch) *epoch = r->epoch;
    if (r->reason == EPOCH_CREATED && !r->gap) continue;
    if (r->reason != EPOCH_PROMOTED || r->gap) limit = least(limit, common);
    if (i && may_override_other_primary(r - 1, r)) limit = 0;
    *kept = least(r->start.lsn, limit);
    found = true;
  }
  return found;
}
