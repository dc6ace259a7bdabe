/* See failover_outcome.h. */
#include "replication/election/failover_outcome.h"

#include <stdio.h>

typedef unsigned long long ull;

/* Rounds up, and never returns 0, which means unknown. */
static uint64_t ms_between(uint64_t from_ns, uint64_t to_ns) {
  return to_ns > from_ns ? (to_ns - from_ns + 999999) / 1000000 : 1;
}

void outcome_primary_alive(struct failover_outcome *o, uint64_t epoch, uint64_t at_ns) {
  if (at_ns <= o->heard_ns) return;
  o->heard_epoch = epoch;
  o->heard_ns = at_ns;
}

/* What an earlier epoch has in excess was lost by an earlier failover. */
static bool ends_in_replaced_epoch(const struct failover_outcome *o, dw_point end) {
  return end.epoch && end.epoch >= o->old_epoch && end.epoch < o->report.epoch;
}

static bool extend_loss(struct failover_outcome *o, dw_point end) {
  dw_failover *r = &o->report;
  if (!ends_in_replaced_epoch(o, end) || end.lsn <= r->start_lsn || end.lsn <= r->lost_last_lsn) return false;
  r->lost_first_lsn = r->start_lsn + 1;
  r->lost_last_lsn = end.lsn;
  return true;
}

bool outcome_log_end(struct failover_outcome *o, uint64_t node_id, dw_point end, enum log_end_kind kind) {
  dw_failover *r = &o->report;
  if (end.epoch > o->longest.epoch || (end.epoch == o->longest.epoch && end.lsn > o->longest.lsn)) o->longest = end;
  /* The old primary's log has its own epoch, so an earlier end is that of a new directory. */
  if (node_id == r->old_primary && (kind == LOG_END_OF_A_COPY || end.epoch < o->old_epoch)) o->old_log_lost = true;
  const bool now_final = !r->loss_final && kind == LOG_END_FINAL && node_id == r->old_primary && !o->old_log_lost &&
                         ends_in_replaced_epoch(o, end);
  if (now_final) r->loss_final = 1;
  return extend_loss(o, end) || now_final;
}

void outcome_start(struct failover_outcome *o, const dw_promote_options *opt, uint64_t old_primary, uint64_t wall_ms,
                   uint64_t now_ns) {
  const dw_failover_cause planned = opt->handover ? DW_FAILOVER_SWITCHOVER : DW_FAILOVER_MANUAL;
  o->report = (dw_failover){.cause = opt->min_term ? DW_FAILOVER_AUTOMATIC : planned,
                            .forced = opt->force != 0,
                            .wall_ms = wall_ms,
                            .old_primary = old_primary};
  o->started_ns = now_ns;
  o->old_log_lost = false;
}

void outcome_elected(struct failover_outcome *o, bool handover, bool forced, bool sync) {
  dw_failover *r = &o->report;
  if (handover && r->cause == DW_FAILOVER_MANUAL) r->cause = DW_FAILOVER_SWITCHOVER;
  r->forced = forced;
  o->handover = handover && !forced;
  o->sync = sync;
}

void outcome_from_copy(struct failover_outcome *o) {
  o->sync = false;
  o->old_log_lost = true;
}

void outcome_complete(struct failover_outcome *o, const struct epoch_record *begun, const struct epoch_record *previous,
                      uint64_t now_ns) {
  dw_failover *r = &o->report;
  o->old_epoch = previous->epoch;
  if (previous->node_id != begun->node_id) r->old_primary = previous->node_id;
  r->epoch = begun->epoch;
  r->start_lsn = begun->start.lsn;
  r->promotion_ms = ms_between(o->started_ns, now_ns);
  r->loss_final = o->handover;
  r->sync_writes_safe = o->handover || (o->sync && !r->forced);
  (void)extend_loss(o, o->longest);
}

void outcome_verify(struct failover_outcome *o, dw_lsn probe_lsn, uint64_t committed_ns) {
  dw_failover *r = &o->report;
  r->probe_lsn = probe_lsn;
  /* An old primary that can be reached goes on sending during the promotion, although it may not accept writes. */
  if (r->cause == DW_FAILOVER_SWITCHOVER)
    r->rto_ms = ms_between(o->started_ns, committed_ns);
  else if (o->heard_ns && o->heard_epoch >= o->old_epoch)
    r->rto_ms = ms_between(o->heard_ns < o->started_ns ? o->heard_ns : o->started_ns, committed_ns);
}

const char *failover_cause_name(dw_failover_cause cause) {
  static const char *const names[] = {"", "automatic", "manual", "switchover"};
  return (unsigned)cause < sizeof names / sizeof *names ? names[cause] : "";
}

struct loss_text failover_loss_text(const dw_failover *r) {
  struct loss_text t;
  if (r->lost_last_lsn)
    snprintf(t.text, sizeof t.text, "%sLSNs %llu to %llu were lost, %s", r->loss_final ? "" : "at least ",
             (ull)r->lost_first_lsn, (ull)r->lost_last_lsn,
             r->sync_writes_safe ? "but no acknowledged sync write was among them"
                                 : "and may include acknowledged writes");
  else if (r->loss_final)
    snprintf(t.text, sizeof t.text, "no writes were lost");
  else if (r->sync_writes_safe)
    snprintf(t.text, sizeof t.text, "no acknowledged sync write was lost");
  else
    snprintf(t.text, sizeof t.text,
             "writes after LSN %llu may be lost; the old primary has not reported where its log ends",
             (ull)r->start_lsn);
  return t;
}
