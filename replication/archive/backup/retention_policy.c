/* See retention_policy.h. */
#include "replication/archive/backup/retention_policy.h"

#include <ctype.h>
#include <stdlib.h>
#include <time.h>

#include "wal/base/minmax.h"

#include "replication/archive/backup/restore_range.h"

#define SECOND_NS 1000000000ull
#define HOUR_NS (3600 * SECOND_NS)
#define WEEK_NS (7 * ARCHIVE_DAY_NS)
#define FIRST_MONDAY_NS (4 * ARCHIVE_DAY_NS) /* 1970-01-05 */

int retention_parse(const char *text, struct retention_policy *out) {
  static const char units[] = "hdwmy";
  uint32_t *const fields[] = {&out->hours, &out->hours, &out->weeks, &out->months, &out->years};
  unsigned given = 0;
  *out = (struct retention_policy){0};
  for (const char *at = text;; at++) {
    const size_t digits = strspn(at, "0123456789");
    const unsigned long n = digits && digits <= 6 ? strtoul(at, NULL, 10) : RETENTION_MAX + 1;
    const char *unit = at[digits] ? strchr(units, tolower((unsigned char)at[digits])) : NULL;
    if (!unit || n > RETENTION_MAX || (at[digits + 1] && at[digits + 1] != ','))
      return dw_fail(
          DW_INVALID,
          "expected a list of hours, days, weeks, months and years, at most %u of each, such as 7d,4w,12m,7y",
          RETENTION_MAX);
    const unsigned bit = *unit == 'h' ? 2u : 1u << (unit - units);
    if (given & bit)
      return dw_fail(DW_INVALID, "each unit may appear only once, and hours cannot be combined with days");
    given |= bit;
    *fields[unit - units] = (uint32_t)(*unit == 'd' ? 24 * n : n);
    at += digits + 1;
    if (!*at) return DW_OK;
  }
}

void retention_plan_free(struct retention_plan *p) {
  free(p->bases);
  free(p->drop);
  *p = (struct retention_plan){0};
}

struct keeping {
  const struct catalog *c;
  const struct bases *bases;
  struct retention_plan *plan;
  struct buf needed; /* array of catalog_range */
  uint64_t oldest_ns;
};

static int need(struct keeping *k, dw_lsn first, dw_lsn last) {
  return buf_append(&k->needed, &(struct catalog_range){first, last}, sizeof(struct catalog_range));
}

/* Keeps what is needed to restore time `ns`: of the earlier base backups, the one whose log leads farthest (the
 * latest one in a tie), and that log. If `onward` is set, also keeps all later log. */
static int keep_point_in_time(struct keeping *k, uint64_t ns, bool onward) {
  struct restore_range best = {0}, restore_range;
  size_t chosen = SIZE_MAX;
  int rc = restore_range_has_genesis(k->c) ? restore_range_from(k->c, &(struct wal_pos){0}, ns, &best) : DW_OK;
  for (size_t i = 0; rc == DW_OK && i < k->bases->count; i++) {
    if (k->bases->all[i].time_ns > ns) continue;
    rc = restore_range_from(k->c, &k->bases->all[i].pos, ns, &restore_range);
    if (rc == DW_OK && !restore_range_before(&restore_range, &best)) best = restore_range, chosen = i;
  }
  if (rc) return rc;
  if (chosen != SIZE_MAX) k->plan->bases[chosen] = true;
  if (chosen == SIZE_MAX && !best.lsn && !onward) return DW_OK; /* `ns` is before every restorable point */
  const dw_lsn from = chosen != SIZE_MAX ? k->bases->all[chosen].pos.lsn : 0;
  return need(k, from + 1, onward ? UINT64_MAX : best.lsn + 1);
}

static int keep_since(struct keeping *k, uint64_t ns) {
  dw_lsn first = UINT64_MAX;
  for (size_t i = 0; i < k->bases->count; i++) {
    const struct base_info *b = &k->bases->all[i];
    if (b->time_ns < ns) continue;
    k->plan->bases[i] = true;
    if (b->pos.lsn < first) first = b->pos.lsn + 1;
  }
  /* A timeline that starts in this period may branch from an earlier commit, which needs an earlier base backup. */
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < k->c->run_count; i++)
    if (k->c->runs[i].first_ns >= ns) rc = keep_point_in_time(k, k->c->runs[i].first_ns, true);
  if (rc == DW_OK && first != UINT64_MAX) rc = need(k, first, UINT64_MAX);
  return rc ? rc : keep_point_in_time(k, ns, true);
}

/* Returns the start of the month (or year) `back` months (or years) before that of now_ns, or 0 if that is before
 * 1970. */
static uint64_t month_begins(uint64_t now_ns, uint32_t back, bool of_year) {
  const time_t now = (time_t)(now_ns / SECOND_NS);
  struct tm tm = {0};
  gmtime_r(&now, &tm);
  const long long month = 12ll * tm.tm_year + (of_year ? -12ll * back : (long long)tm.tm_mon - back);
  if (month < 12ll * 70) return 0;
  return (uint64_t)timegm(&(struct tm){.tm_year = (int)(month / 12), .tm_mon = (int)(month % 12), .tm_mday = 1}) *
         SECOND_NS;
}

static uint64_t week_begins(uint64_t now_ns, uint32_t back) {
  const uint64_t week = now_ns > FIRST_MONDAY_NS ? (now_ns - FIRST_MONDAY_NS) / WEEK_NS : 0;
  return week >= back ? FIRST_MONDAY_NS + (week - back) * WEEK_NS : 0;
}

static int keep_period_starts(struct keeping *k, uint64_t now_ns, uint32_t count, char unit) {
  int rc = DW_OK;
  for (uint32_t back = 0; rc == DW_OK && count && back <= count; back++) {
    const uint64_t ns = unit == 'w' ? week_begins(now_ns, back) : month_begins(now_ns, back, unit == 'y');
    if (!ns || ns < k->oldest_ns) break;
    rc = keep_point_in_time(k, ns, false);
  }
  return rc;
}

static int by_first(const void *a, const void *b) {
  const dw_lsn x = ((const struct catalog_range *)a)->first, y = ((const struct catalog_range *)b)->first;
  return (x > y) - (x < y);
}

/* Drops the gaps between the needed ranges. One of those ranges is unbounded, so there is no tail to drop. */
static int drop_the_rest(struct keeping *k) {
  struct catalog_range *needed = (struct catalog_range *)(void *)k->needed.data;
  const size_t n = k->needed.len / sizeof *needed;
  if (!(k->plan->drop = calloc(n + 1, sizeof *needed))) return dw_fail_nomem(k->needed.len);
  if (needed) qsort(needed, n, sizeof *needed, by_first);
  dw_lsn kept = 0;
  for (size_t i = 0; needed && i < n; i++) {
    if (needed[i].first - 1 > kept)
      k->plan->drop[k->plan->drop_count++] = (struct catalog_range){kept + 1, needed[i].first - 1};
    if (needed[i].last > kept) kept = needed[i].last;
  }
  return DW_OK;
}

int retention_plan_make(const struct retention_policy *rule, uint64_t now_ns, const struct catalog *c,
                        const struct bases *bases, struct retention_plan *plan) {
  struct keeping k = {.c = c, .bases = bases, .plan = plan, .oldest_ns = UINT64_MAX};
  uint64_t newest_ns = 0;
  for (size_t i = 0; i < c->run_count + bases->count; i++) {
    const uint64_t first = i < c->run_count ? c->runs[i].first_ns : bases->all[i - c->run_count].time_ns;
    const uint64_t last = i < c->run_count ? c->runs[i].last_ns : first;
    if (first < k.oldest_ns) k.oldest_ns = first;
    if (last > newest_ns) newest_ns = last;
  }
  if (newest_ns < now_ns) now_ns = newest_ns;
  *plan = (struct retention_plan){.bases = calloc(bases->count + 1, sizeof *plan->bases)};
  if (!plan->bases) return dw_fail_nomem(bases->count);
  int rc = keep_point_in_time(&k, UINT64_MAX, true);
  if (rc == DW_OK && rule->hours)
    rc = keep_since(&k, now_ns / HOUR_NS >= rule->hours ? now_ns - rule->hours * HOUR_NS : 0);
  if (rc == DW_OK) rc = keep_period_starts(&k, now_ns, rule->weeks, 'w');
  if (rc == DW_OK) rc = keep_period_starts(&k, now_ns, rule->months, 'm');
  if (rc == DW_OK) rc = keep_period_starts(&k, now_ns, rule->years, 'y');
  if (rc == DW_OK) rc = drop_the_rest(&k);
  buf_free(&k.needed);
  return rc;
}

/* Returns the start of the month that is `ahead` months after the one that begins at start_ns. */
static uint64_t months_later(uint64_t start_ns, uint64_t ahead) {
  const time_t start = (time_t)(start_ns / SECOND_NS);
  struct tm tm = {0};
  gmtime_r(&start, &tm);
  tm.tm_mon += (int)least(ahead, 12 * 200ull);
  return (uint64_t)timegm(&tm) * SECOND_NS;
}

uint64_t retention_keeps_until(const struct retention_policy *rule, uint64_t from_ns, uint64_t to_ns) {
  const uint64_t week = week_begins(to_ns, 0), month = month_begins(to_ns, 0, false),
                 year = month_begins(to_ns, 0, true);
  uint64_t until = to_ns + least(rule->hours, 24 * 366 * 200ull) * HOUR_NS;
  if (rule->weeks && week >= from_ns) until = greatest(until, week + least(rule->weeks + 1ull, 53 * 200ull) * WEEK_NS);
  if (rule->months && month >= from_ns) until = greatest(until, months_later(month, rule->months + 1ull));
  if (rule->years && year >= from_ns) until = greatest(until, months_later(year, 12 * (rule->years + 1ull)));
  return until;
}
