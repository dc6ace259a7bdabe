/* See delay.h. */
#include "engine/apply/delay.h"

#include <stdio.h>

#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

void delay_heard(struct delay *d, uint64_t wall_ns, uint64_t mono) {
  d->wall_ns = wall_ns;
  d->wall_mono = mono;
}

void delay_tick(struct delay *d, uint64_t log_ns, uint64_t wall_ns, uint64_t mono) {
  const uint64_t theirs = d->wall_ns && mono > d->wall_mono ? d->wall_ns + (mono - d->wall_mono) : d->wall_ns;
  const uint64_t agreed = theirs < wall_ns ? theirs : wall_ns;
  d->now_ns = agreed > log_ns ? agreed : log_ns;
}

void delay_applied(struct delay *d, dw_lsn lsn, uint64_t time) {
  d->met = false;
  if (lsn > d->shown_lsn) d->shown_lsn = lsn;
  if (time > d->shown_ns) d->shown_ns = time;
  if (time) d->latest_ns = d->shown_ns; /* times never decrease, so this exact time replaces the estimate */
}

void delay_stopped_at(struct delay *d, const struct delay_block *b) {
  d->met = true;
  d->next = *b;
}

void delay_log_cut(struct delay *d, dw_lsn end) {
  d->met = false;
  if (d->shown_before > end) d->shown_before = end;
}

void delay_replaced(struct delay *d, dw_lsn lsn, uint64_t least_ns, uint64_t most_ns) {
  delay_log_cut(d, 0);
  d->shown_lsn = lsn;
  d->shown_ns = least_ns;
  d->latest_ns = most_ns;
}

static bool old_enough(const struct delay *d, uint64_t time) {
  return d->now_ns >= d->delay_ns && time <= d->now_ns - d->delay_ns;
}

enum delay_verdict delay_check_block(const struct delay *d, const struct delay_block *b) {
  if (!delay_lags(d)) return DELAY_WHOLE;
  const dw_hold *h = &d->hold;
  if (h->kind == DW_HOLD_TIME && b->time > h->at) return DELAY_WAIT;
  if (h->kind == DW_HOLD_LSN && (b->first_lsn > h->at || d->shown_lsn >= h->at)) return DELAY_WAIT;
  const bool part = h->kind == DW_HOLD_LSN && b->last_lsn > h->at;
  const dw_lsn reaches = part ? h->at : b->last_lsn;
  if (!old_enough(d, b->time) && !h->at_once && reaches > d->shown_before) return DELAY_WAIT;
  return part ? DELAY_PART : DELAY_WHOLE;
}

static int too_late(const struct delay *d, const dw_hold *asked) {
  const bool exact = d->shown_ns == d->latest_ns;
  return dw_fail(
      DW_STALE, "too late to hold at %s: this node has already applied LSN %llu, %s %s, and cannot undo commits. %s",
      delay_hold_text(asked).text, (ull)d->shown_lsn, exact ? "committed at" : "from a checkpoint taken no later than",
      rfc3339_format(d->latest_ns).text,
      d->hold.kind ? "The previous hold stays in effect" : "The node is not held and continues to apply commits");
}

int delay_check_hold(const struct delay *d, const dw_hold *asked, dw_hold *out) {
  *out = (dw_hold){.kind = asked->kind, .at_once = asked->at_once != 0, .at = asked->at};
  switch (asked->kind) {
  case DW_HOLD_NONE: *out = (dw_hold){0}; return DW_OK;
  case DW_HOLD_HERE: *out = (dw_hold){.kind = DW_HOLD_LSN, .at = d->shown_lsn}; return DW_OK;
  case DW_HOLD_LSN: return asked->at < d->shown_lsn ? too_late(d, asked) : DW_OK;
  case DW_HOLD_TIME: return asked->at < d->latest_ns ? too_late(d, asked) : DW_OK;
  }
  return dw_fail(DW_INVALID, "invalid dw_hold.kind %d", (int)asked->kind);
}

bool delay_hold_reached(const struct delay *d, dw_lsn commit_lsn) {
  if (d->hold.kind == DW_HOLD_LSN) return d->shown_lsn >= d->hold.at;
  if (d->hold.kind != DW_HOLD_TIME) return false;
  return d->met ? d->next.time > d->hold.at : d->shown_lsn >= commit_lsn && d->now_ns > d->hold.at;
}

uint64_t delay_short_ns(const struct delay *d) {
  if (!delay_lags(d) || !d->shown_lsn || old_enough(d, d->shown_ns)) return 0;
  return d->shown_ns >= d->now_ns ? d->delay_ns : d->delay_ns - (d->now_ns - d->shown_ns);
}

struct hold_text delay_hold_text(const dw_hold *h) {
  struct hold_text t;
  if (h->kind == DW_HOLD_TIME)
    snprintf(t.text, sizeof t.text, "%s", rfc3339_format(h->at).text);
  else
    snprintf(t.text, sizeof t.text, "LSN %llu", (ull)h->at);
  return t;
}
