/* TTLs that clusters see differently, because a clock is wrong or a change has not arrived. See rules.h. */
#include "engine/merge/rules/hybrid_clock.h"
#include "engine/merge/rules/rules.h"
#include "engine/merge/rules/sums.h"

static bool has_write(const struct merge_record *r, uint64_t cluster, bool of_that_cluster) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].kind != MERGE_NO_VERSION && (r->entries[i].origin.cluster == cluster) == of_that_cluster)
      return true;
  for (uint32_t i = 0; i < r->sums_n; i++)
    if ((r->sums[i].origin.cluster == cluster) == of_that_cluster) return true;
  return false;
}

/* Hybrid times follow the fastest clock, so a time in the future was taken after that clock had jumped. */
static bool is_early(const struct merge_record *r, uint64_t deadline_ms, uint64_t slow_ms, bool slow_side_wrote) {
  return deadline_ms > slow_ms + MERGE_EARLY_EXPIRY_MS &&
         (slow_side_wrote || hybrid_time_ms(merge_record_time(r)) <= slow_ms);
}

bool merge_expires_early(const struct merge_record *r, uint64_t deadline_ms, uint64_t cluster, uint64_t slowest_ms) {
  return is_early(r, deadline_ms, slowest_ms, has_write(r, cluster, false));
}

bool merge_expiry_is_early(const struct merge_record *r, uint64_t expired_time, uint64_t cluster, uint64_t now_ms) {
  return expired_time == r->deadline_time && !merge_record_has_expired(r) &&
         is_early(r, r->deadline_ms, now_ms, has_write(r, cluster, true));
}

bool merge_has_unseen_ttl_change(const struct merge_record *r, merge_progress_fn seen, void *arg) {
  bool has_setting = r->deadline_time != 0, has_unseen_write = false;
  for (uint32_t i = 0; i < r->entries_n; i++) has_setting |= r->entries[i].ttl_time != 0;
  for (uint32_t i = 0; has_setting && i < r->sums_n; i++)
    has_unseen_write |= r->sums[i].account == MERGE_ACCOUNT_REQUESTS && r->sums[i].lsn > seen(arg, r->sums[i].origin);
  return has_unseen_write;
}

/* A TTL change leaves a step that is cancelled at once. A record that was dropped and created again lacks that sum, but
 * has an entry for its origin. */
static const struct merge_sum *find_unseen_ttl_write(const struct merge_record *r, const struct merge_record *other,
                                                     merge_progress_fn retired, void *arg) {
  for (const struct merge_sum *s = r->sums; s && s < r->sums + r->sums_n; s++) {
    if (s->account != MERGE_ACCOUNT_REQUESTS || sum_counts(s) || s->lsn <= merge_record_sum_lsn(other, s)) continue;
    const struct merge_entry *named = merge_record_find(other, s->origin);
    if (s->lsn > (named ? named->lsn : 0) && s->lsn > retired(arg, s->origin)) return s;
  }
  return NULL;
}

/* Returns the time at which the key ends, UINT64_MAX for never, or 0 if it has ended. */
static uint64_t end_ms_of(const struct merge_record *r, const struct merge_rule *rule) {
  struct merge_visible shown = {.exists = !merge_record_has_expired(r), .deadline_ms = r->deadline_ms};
  if (!merge_rule_has_elements(rule->kind)) merge_visible(r, rule, &shown);
  return !shown.exists ? 0 : shown.deadline_ms ? shown.deadline_ms : UINT64_MAX;
}

bool merge_ttl_ends_early(const struct merge_record *r, const struct merge_rule *rule, uint64_t deadline_ms,
                          uint64_t cluster, uint64_t fastest_ms) {
  const uint64_t end_ms = end_ms_of(r, rule);
  const struct merge_entry *version = merge_winner(r, rule);
  if (!deadline_ms || deadline_ms > fastest_ms || end_ms <= fastest_ms) return false;
  if (end_ms != UINT64_MAX) return has_write(r, cluster, false);
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (r->sums[i].origin.cluster != cluster && r->sums[i].account == MERGE_ACCOUNT_COUNTER && sum_counts(&r->sums[i]))
      return true;
  return merge_entry_has_value(version) && version->origin.cluster != cluster;
}

bool merge_may_come_back(const struct merge_record *r) {
  for (uint32_t i = 0; i < r->entries_n; i++)
    if (r->entries[i].expired) return true;
  return merge_record_has_expired(r) && merge_has_steps(r);
}

/* A key that is created again has no TTL, with the earliest time that follows all that its cluster has seen. */
static bool has_own_setting(const struct merge_record *r, uint64_t dropped_time) {
  uint64_t seen = greatest(dropped_time, r->expired_time);
  for (uint32_t i = 0; i < r->entries_n; i++) seen = greatest(seen, r->entries[i].time);
  return r->deadline_ms || r->deadline_time > seen + 1;
}

bool merge_find_lost_ttl(const struct ttl_contest *c, const struct merge_record *r, const struct merge_record *other,
                         struct merge_entry *loser) {
  const struct merge_sum *write = r->extended ? find_unseen_ttl_write(r, other, c->retired, c->arg) : NULL;
  if (!write) return false;
  const struct merge_entry *version = merge_winner(r, &c->rule);
  const bool has_value = merge_entry_has_value(version);
  if (has_value ? version->ttl_time <= version->time : !has_own_setting(r, c->dropped_time)) return false;
  const uint64_t wanted_ms = end_ms_of(r, &c->rule), end_ms = greatest(end_ms_of(c->joined, &c->rule), c->now_ms);
  *loser = (struct merge_entry){.origin = write->origin,
                                .time = has_value ? version->ttl_time : r->deadline_time,
                                .deadline_ms = wanted_ms == UINT64_MAX ? 0 : wanted_ms};
  return wanted_ms > end_ms && wanted_ms - end_ms > MERGE_EARLY_EXPIRY_MS;
}
