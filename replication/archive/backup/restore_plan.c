/* See restore_plan.h. */
#include "replication/archive/backup/restore_plan.h"

#include <stdlib.h>

#include "replication/archive/backup/restore_range.h"
#include "replication/archive/log/unreadable.h"
#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

struct planning {
  struct catalog *c;
  const struct bases *bases;
  const struct timeline_target *target;
  struct restore_plan *plan;
};

void restore_plan_free(struct restore_plan *p) {
  timeline_free(&p->timeline);
  *p = (struct restore_plan){0};
}

void restore_tighten_base_times(const struct catalog *c, struct bases *bases) {
  for (size_t i = 0; i < c->run_count; i++) {
    const struct catalog_run *run = &c->runs[i];
    for (size_t k = 0; run->parent == CATALOG_NONE && run->first_ns && k < bases->count; k++) {
      struct base_info *b = &bases->all[k];
      if (b->pos.lsn == run->from.lsn && b->pos.epoch == run->from.epoch && b->time_ns > run->first_ns)
        b->time_ns = run->first_ns - 1;
    }
  }
}

/* Positions on different timelines are ordered by epoch, then by LSN. */
static bool later(uint64_t epoch, dw_lsn lsn, uint64_t than_epoch, dw_lsn than_lsn) {
  return epoch > than_epoch || (epoch == than_epoch && lsn > than_lsn);
}

static bool base_fits(const struct timeline_target *t, const struct base_info *b) {
  if (t->epoch && b->pos.epoch != t->epoch) return false;
  return t->kind == TIMELINE_TO_LSN ? b->pos.lsn == t->value : t->kind == TIMELINE_TO_END || b->time_ns <= t->value;
}

/* Returns the latest base backup below that epoch that satisfies the target without any log. */
static const struct base_info *latest_fitting(const struct planning *p, uint64_t below_epoch) {
  const struct base_info *best = NULL;
  for (const struct base_info *b = p->bases->all; b && b < p->bases->all + p->bases->count; b++)
    if (base_fits(p->target, b) && b->pos.epoch < below_epoch &&
        (!best || !later(best->pos.epoch, best->pos.lsn, b->pos.epoch, b->pos.lsn)))
      best = b;
  return best;
}

static struct timeline_choice choice_of(const struct base_info *b) {
  return (struct timeline_choice){b->pos.epoch, b->pos.lsn, b->time_ns};
}

static int two_fit(const struct planning *p, struct timeline_choice a, struct timeline_choice b) {
  struct timeline *h = &p->plan->timeline;
  timeline_free(h);
  if (!(h->choices = calloc(2, sizeof *h->choices))) return dw_fail_nomem(2 * sizeof *h->choices);
  h->choices[h->choice_count++] = a.epoch > b.epoch ? a : b;
  h->choices[h->choice_count++] = a.epoch > b.epoch ? b : a;
  return dw_fail(DW_CONFLICT, "2 timelines match the recovery target: epoch %llu and epoch %llu",
                 (ull)h->choices[0].epoch, (ull)h->choices[1].epoch);
}

/* ---- a base backup without log ---- */

/* Returns the earliest time after the target for which the archive has data, or UINT64_MAX. Sets *joins if that data
 * shows that nothing was committed between the base backup and that time. */
static uint64_t next_known(const struct planning *p, const struct base_info *base, bool *joins) {
  uint64_t next = UINT64_MAX;
  for (size_t i = 0; i < p->c->run_count; i++) {
    const struct catalog_run *run = &p->c->runs[i];
    if (run->first_ns <= p->target->value || run->first_ns >= next) continue;
    next = run->first_ns;
    *joins = run->from.lsn == base->pos.lsn && run->from.epoch == base->pos.epoch;
  }
  for (const struct base_info *b = p->bases->all; b < p->bases->all + p->bases->count; b++) {
    const bool same = b->pos.lsn == base->pos.lsn && b->pos.epoch == base->pos.epoch;
    if (b->time_ns <= p->target->value || (b->time_ns >= next && !same)) continue;
    next = b->time_ns;
    *joins = same;
  }
  return next;
}

static int base_alone(const struct planning *p, const struct base_info *base) {
  struct restore_plan *plan = p->plan;
  const struct timeline_target *t = p->target;
  const struct base_info *other = latest_fitting(p, base->pos.epoch);
  if (other && (t->kind == TIMELINE_TO_LSN || (other->time_ns > base->time_ns && other->pos.lsn > base->pos.lsn)))
    return two_fit(p, choice_of(base), choice_of(other));
  bool joins = false;
  const uint64_t next = t->kind == TIMELINE_TO_TIME ? next_known(p, base, &joins) : UINT64_MAX;
  if (next != UINT64_MAX && !joins && base->time_ns != t->value)
    return dw_fail(DW_NOT_FOUND,
                   "%s cannot be restored: that time falls in a gap, because no log is archived between the commits "
                   "before and after it",
                   rfc3339_format(t->value).text);
  timeline_free(&plan->timeline);
  *plan = (struct restore_plan){.base = base,
                                .from = base->pos,
                                .stop_lsn = base->pos.lsn,
                                .stop_epoch = base->pos.epoch,
                                .stop_ns = base->time_ns,
                                .open_end = next == UINT64_MAX && t->kind != TIMELINE_TO_LSN};
  return DW_OK;
}

/* ---- a base backup and log ---- */

/* Whether `pos` is after the plan's stop and could be on the requested timeline. */
static bool after_stop(const struct planning *p, const struct wal_pos *pos) {
  return (!p->target->epoch || pos->epoch == p->target->epoch) &&
         later(pos->epoch, pos->lsn, p->plan->stop_epoch, p->plan->stop_lsn);
}

static int no_base(const struct planning *p) {
  const struct timeline *h = &p->plan->timeline;
  return dw_fail(DW_NOT_FOUND,
                 "LSN %llu (%s) cannot be restored: the archived log that leads to it starts after LSN %llu, and no "
                 "base backup lies between the two",
                 (ull)h->stop_lsn, rfc3339_format(h->stop_ns).text, (ull)h->spans[0].from.lsn);
}

static int base_and_log(const struct planning *p) {
  struct restore_plan *plan = p->plan;
  const struct timeline *h = &plan->timeline;
  for (size_t i = 0; i < p->bases->count; i++)
    if (timeline_has(h, &p->bases->all[i].pos)) plan->base = &p->bases->all[i];
  if (!plan->base && h->spans[0].from.lsn) return no_base(p);
  plan->from = plan->base ? plan->base->pos : wal_genesis(&p->c->cluster);
  plan->stop_lsn = h->stop_lsn;
  plan->stop_epoch = h->stop_epoch;
  plan->stop_ns = h->stop_ns;
  plan->open_end = h->open_end;
  if (plan->open_end && p->target->kind == TIMELINE_TO_TIME && h->stop_ns < p->target->value)
    for (const struct base_info *b = p->bases->all; b && b < p->bases->all + p->bases->count; b++)
      if (after_stop(p, &b->pos))
        return dw_fail(
            DW_NOT_FOUND,
            "%s cannot be restored: no log is archived between LSN %llu (%s) and the base backup of %s (LSN %llu)",
            rfc3339_format(p->target->value).text, (ull)h->stop_lsn, rfc3339_format(h->stop_ns).text,
            rfc3339_format(b->time_ns).text, (ull)b->pos.lsn);
  const int rc = timeline_probe(p->c, h, &plan->from, UNREADABLE_PROBE_ALL);
  return rc ? rc : timeline_cost(p->c, h, &plan->from, &plan->log_objects, &plan->log_bytes);
}

/* An unreadable object is on no timeline, so the archive only appears to end before it. */
static int check_end(const struct planning *p) {
  const struct restore_plan *plan = p->plan;
  struct object_header h;
  for (size_t i = 0; i < p->c->fault_count; i++) {
    const struct catalog_fault *f = &p->c->faults[i];
    if (object_name_parse(f->name, &h) && after_stop(p, &h.to))
      return dw_fail(DW_CORRUPT, "%s/%s cannot be used: %.150s", p->c->bucket->url, f->name, f->why);
  }
  if (!p->target->epoch && p->bases->unread_lsn > plan->stop_lsn)
    return dw_fail(DW_CORRUPT,
                   "the base backup of LSN %llu cannot be read, and it is newer than the last commit that can be "
                   "restored without it",
                   (ull)p->bases->unread_lsn);
  return DW_OK;
}

static int choose(const struct planning *p) {
  const struct timeline *h = &p->plan->timeline;
  const struct base_info *base = latest_fitting(p, UINT64_MAX);
  const int rc = timeline_find(p->c, p->target, &p->plan->timeline);
  /* A base backup of exactly that LSN needs no log. */
  if (base && (rc == DW_NOT_FOUND || (rc == DW_CORRUPT && p->target->kind == TIMELINE_TO_LSN)))
    return base_alone(p, base);
  if (rc == DW_NOT_FOUND && !p->c->run_count)
    return dw_fail(
        rc, "%s holds no log, and %s", p->c->bucket->url,
        p->bases->count
            ? "no base backup that matches the recovery target; `dabbawal backups` lists what can be restored"
            : "no base backup");
  if (rc || !base || timeline_has(h, &base->pos)) return rc ? rc : base_and_log(p);

  /* The base backup is on another timeline, or after the end of the log. */
  const struct timeline_choice logged = {h->stop_epoch, h->stop_lsn, h->stop_ns};
  const bool ahead = later(base->pos.epoch, base->pos.lsn, h->stop_epoch, h->stop_lsn);
  if (base->pos.epoch != h->stop_epoch && !p->target->epoch &&
      (p->target->kind == TIMELINE_TO_LSN || (ahead && h->stop_ns > base->time_ns)))
    return two_fit(p, logged, choice_of(base));
  return ahead ? base_alone(p, base) : base_and_log(p);
}

int restore_plan_make(struct catalog *c, const struct bases *bases, const struct timeline_target *target,
                      struct restore_plan *plan) {
  const struct planning p = {c, bases, target, plan};
  *plan = (struct restore_plan){0};
  const int rc = choose(&p);
  return rc == DW_OK && plan->open_end ? check_end(&p) : rc;
}
