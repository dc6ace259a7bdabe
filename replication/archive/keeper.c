/* Gaps, merging and bases: keeper.h. */
#include "replication/archive/keeper.h"

#include <inttypes.h>
#include <stdio.h>

#include "engine/engine.h"
#include "replication/archive/backup.h"
#include "replication/archive/bases.h"
#include "replication/archive/history.h"
#include "replication/archive/merge.h"

#define BASE_BACK_OFF_INTERVALS 6u
#define BASE_BACK_OFF_MOST_NS 3600000000000ull

void keeper_free(struct keeper *k) {
  catalogue_free(&k->recent);
}

/* ---- could the newest commits be restored? --------------------------------------------------- */

/* Changes with all that can change the answer, and once a day for what is not seen: bases that somebody has removed. */
static uint64_t looks_like(const struct keeper *k) {
  const struct catalogue *c = &k->recent;
  const struct catalogue_run *newest = c->run_count ? &c->runs[c->run_count - 1] : &(struct catalogue_run){0};
  const uint64_t parts[] = {c->amiss, c->fault_count, c->run_count, k->turn.epoch, newest->last_ns / ARCHIVE_DAY_NS};
  return hash64(parts, sizeof parts);
}

/* A base that is ahead of the archived log will be reached by it, or there will be a new gap. */
static bool leads_on(const struct catalogue *c, const struct history *h, const struct wal_pos *pos) {
  uint64_t objects, bytes;
  if (pos->lsn > h->stop_lsn && pos->epoch >= h->stop_epoch) return true;
  return history_has(h, pos) && history_cost(c, h, pos, &objects, &bytes) == DW_OK;
}

static void say_unrestorable(struct keeper *k, const struct catalogue *c, const struct history *h) {
  const struct wal_pos *begin = &h->spans[0].from;
  const struct catalogue_gap *gap = c->gap_count ? &c->gaps[c->gap_count - 1] : NULL;
  uint64_t objects, bytes;
  char why[190] = "no base stands on the newest log";
  if (history_cost(c, h, begin, &objects, &bytes))
    dw_error_copy(why, sizeof why);
  else if (begin->lsn == 0)
    return; /* the log is all there */
  else if (gap && gap->last == begin->lsn)
    snprintf(why, sizeof why, "LSN %" PRIu64 " to %" PRIu64 " are not archived", gap->after + 1, gap->last);
  snprintf(k->gaps.open, sizeof k->gaps.open, "the newest commits can be restored only from a new base: %s", why);
}

static int judge_history(struct keeper *k, const struct bases *bases) {
  struct catalogue c = {0};
  struct history h = {0};
  const dw_lsn from_lsn = bases->count ? bases->all[bases->count - 1].pos.lsn : CATALOGUE_RECENT;
  int rc = catalogue_load(&c, k->bucket, &k->recent.cluster, from_lsn);
  uint64_t epoch = 0;
  for (size_t i = 0; i < c.run_count && !(epoch && epoch == k->turn.epoch); i++) epoch = c.runs[i].to.epoch;
  if (rc == DW_OK && epoch) rc = history_find(&c, &(struct history_target){.epoch = epoch}, &h);
  if (rc == DW_OK) {
    k->based = !epoch && bases->count;
    k->base_from = epoch ? h.stop_lsn : 0;
    k->gaps.open[0] = '\0';
    for (size_t i = bases->count; epoch && !k->based && i-- > 0;) k->based = leads_on(&c, &h, &bases->all[i].pos);
    if (epoch && !k->based) say_unrestorable(k, &c, &h);
  }
  history_free(&h);
  catalogue_free(&c);
  return rc;
}

static int judge(struct keeper *k) {
  const struct archive_gaps before = k->gaps;
  struct bases bases;
  int rc = DW_OK;
  if (!k->based || k->judged_as != looks_like(k)) {
    if ((rc = bases_list(k->bucket, &k->recent.cluster, NULL, NULL, &bases))) return rc;
    rc = judge_history(k, &bases);
    bases_free(&bases);
    if (rc) return rc;
    k->judged_as = looks_like(k);
  }
  k->gaps.recent = 0;
  for (size_t i = 0; i < k->recent.gap_count; i++) k->gaps.recent += !k->recent.gaps[i].removed;
  for (size_t i = 0; i < k->recent.object_count; i++) k->gaps.recent += k->recent.objects[i].missing;
  engine_archive_gaps(k->engine, &k->gaps);
  if (k->gaps.open[0] && !before.open[0]) engine_log(k->engine, DW_LOG_WARN, "archive: %s", k->gaps.open);
  if (!k->gaps.open[0] && before.open[0])
    engine_log(k->engine, DW_LOG_INFO, "archive: the newest commits can be restored");
  return DW_OK;
}

/* ---- a round --------------------------------------------------------------------------------- */

/* Also one that has been made is not made again soon: whatever is wrong, the archive does not fill with bases. */
static int make_base(struct keeper *k) {
  struct env *env = engine_env(k->engine);
  struct engine_positions at;
  dw_backup_result result;
  engine_positions(k->engine, &at);
  if (at.applied.lsn == 0 || at.applied.lsn < k->base_from || env->ops->mono_ns(env) < k->next_base_ns) return DW_OK;
  engine_log(k->engine, DW_LOG_INFO, "archive: a base is being made");
  int rc = backup_of_engine(k->engine, k->bucket, NULL, &result);
  const uint64_t least_ns = BASE_BACK_OFF_INTERVALS * engine_options(k->engine)->archive_ms * 1000000;
  k->base_back_off_ns = k->base_back_off_ns ? 2 * k->base_back_off_ns : least_ns;
  if (k->base_back_off_ns > BASE_BACK_OFF_MOST_NS) k->base_back_off_ns = BASE_BACK_OFF_MOST_NS;
  k->next_base_ns = env->ops->mono_ns(env) + k->base_back_off_ns;
  if (rc) return dw_fail_prefix(rc, "making a base");
  engine_log(k->engine, DW_LOG_INFO, "archive: the base of LSN %" PRIu64 " is there", result.lsn);
  return judge(k);
}

void keeper_round(struct keeper *k, const struct keeper_turn *turn) {
  struct env *env = engine_env(k->engine);
  const struct merge_limits limits = {OBJECT_CLOSE_BYTES, MERGE_MANY,
                                      (uint32_t)(env->ops->wall_ns(env) / ARCHIVE_DAY_NS)};
  k->turn = *turn;
  int rc = catalogue_load(&k->recent, k->bucket, &turn->cluster, CATALOGUE_RECENT);
  if (rc == DW_OK) rc = judge(k);
  if (rc == DW_OK && turn->tends && !k->based) rc = make_base(k);
  if (rc == DW_OK && turn->tends) rc = merge_round(&k->recent, &limits);
  if (k->based) k->base_back_off_ns = k->next_base_ns = 0;
  if (rc && rc != DW_CLOSED && !k->failing)
    engine_log(k->engine, DW_LOG_WARN, "keeping the archive in order, will be tried again: %s", dw_error_keep().text);
  k->failing = rc != DW_OK;
}
