/* See admission.h. */
#include "engine/admission/admission.h"

#include "engine/store/write_pacing.h"
#include "wal/base/minmax.h"

#define MIN_WINDOW 1024u
#define MAX_WINDOW (1ull << 30)     /* a larger window is no limit */
#define ALLOWED_LAG_NS 100000000ull /* beyond the target, because followers acknowledge async writes lazily */
#define CRITICAL_MEMORY_NS 60000000000ull
#define SLOW_GROUPS 8u /* in a row shrink the group limit */
#define MAX_LEARNED_TARGET_NS 1000000000ull
#define WINDOW_MEMORY_NS 1000000000ull /* the window ends after this long without a write, plus the target */

uint64_t admission_target_ns(const struct admission *a) {
  if (a->target_ns) return a->target_ns;
  return a->learned_target_ns > ADMISSION_DEFAULT_TARGET_NS ? a->learned_target_ns : ADMISSION_DEFAULT_TARGET_NS;
}

/* Returns 0 up to `from`, 1 from `to` on, and a straight line between them. */
static double ramp(uint64_t value, uint64_t from, uint64_t to) {
  return value <= from ? 0 : value >= to ? 1 : (double)(value - from) / (double)(to - from);
}

/* Returns a lower bound of the time that the quorum takes to receive a write. An idle period does not count. */
static uint64_t quorum_lag_ns(struct admission *a, const struct admission_inputs *in) {
  if (in->quorum_lsn >= a->probe_lsn || in->written_lsn < a->probe_lsn) {
    a->previous_probe_age_ns = in->quorum_lsn >= in->written_lsn ? 0 : a->probe_age_ns;
    a->probe_lsn = in->written_lsn;
    a->probe_ns = in->now_ns;
  }
  a->probe_age_ns = in->now_ns - a->probe_ns;
  return a->probe_age_ns > a->previous_probe_age_ns ? a->probe_age_ns : a->previous_probe_age_ns;
}

/* Compaction debt uses the same ranges in which the store paces its writers. */
void admission_observe(struct admission *a, const struct admission_inputs *in) {
  const uint64_t allowed_ns = admission_target_ns(a) + ALLOWED_LAG_NS;
  const double debts[] = {ramp(in->level0_files, PACING_FILES_FROM, PACING_FILES_TO),
                          ramp(in->compaction_backlog_bytes, PACING_BACKLOG_FROM, PACING_BACKLOG_TO),
                          ramp(quorum_lag_ns(a, in), allowed_ns, 3 * allowed_ns)};
  a->now_ns = in->now_ns;
  a->debt = in->store_has_stopped_writes;
  for (size_t i = 0; i < sizeof debts / sizeof *debts; i++)
    if (debts[i] > a->debt) a->debt = debts[i];
  if (!a->total && a->now_ns > a->finished_ns + WINDOW_MEMORY_NS + admission_target_ns(a)) {
    a->window = a->group_limit = a->peak = a->sum_ns = a->samples = 0;
    a->overlapped = false;
  }
  if (a->has_critical && a->now_ns > a->started_ns[PRIORITY_CRITICAL] + CRITICAL_MEMORY_NS) {
    a->has_critical = false;
    a->group_limit = 0;
  }
}

/* Returns the part of the window that may be full when a write of this class arrives. */
static double share(const struct admission *a, enum write_priority priority) {
  if (priority == PRIORITY_BULK) return 0.5 - a->debt;
  if (priority == PRIORITY_NORMAL) return a->debt > 0.5 ? 2 * (1 - a->debt) : 1;
  return 4;
}

bool admission_allows(const struct admission *a, enum write_priority priority) {
  if (priority == PRIORITY_EXEMPT) return true;
  const uint64_t window = a->window ? a->window : MAX_WINDOW, own = a->in_flight[priority];
  const double room = share(a, priority) * (double)window;
  if (room <= 0) return !own && a->now_ns >= a->started_ns[priority] + admission_target_ns(a) / 4;
  /* Less important writes that were admitted before the window shrank must not shut out critical ones. */
  if (priority == PRIORITY_CRITICAL || own < window / 16) return (double)own < room;
  return (double)a->total < room;
}

void admission_started(struct admission *a, enum write_priority priority, uint32_t cost) {
  a->started_ns[priority] = a->now_ns;
  a->has_critical |= priority == PRIORITY_CRITICAL;
  a->overlapped |= a->total != 0;
  a->in_flight[priority] += cost;
  a->total += cost;
  if (a->total > a->peak) a->peak = a->total;
}

/* Aims at four times the latency without a queue. It rises in steps, because one stall says little about later writes.
 */
static void learn_target(struct admission *a) {
  const uint64_t target = admission_target_ns(a), wanted = least(4 * a->latency_ns, MAX_LEARNED_TARGET_NS);
  const bool had_no_queue = !a->overlapped || (a->window && a->window < 2 * MIN_WINDOW);
  if (wanted < target || had_no_queue) a->learned_target_ns = least(wanted, 2 * target);
}

static uint64_t grown(uint64_t window, uint64_t latency_ns, uint64_t target_ns) {
  if (latency_ns < target_ns / 3) return window * (latency_ns < target_ns / 16 ? 8 : 2);
  return window + window / (latency_ns < target_ns / 2 ? 2 : latency_ns < target_ns - target_ns / 4 ? 4 : 16);
}

static void adjust_window(struct admission *a) {
  const uint64_t target = admission_target_ns(a);
  if (a->latency_ns <= target) {
    a->window = grown(a->window, a->latency_ns, target);
    if (a->window > MAX_WINDOW) a->window = 0;
    return;
  }
  if (!a->overlapped) return;
  /* Bulk writes alone fill only half of the window. Any part beyond that is unused, and cutting it has no effect. */
  const uint64_t used = a->window ? least(a->window, 2 * a->peak) : a->peak;
  const double factor = (double)target / (double)a->latency_ns;
  a->window = (uint64_t)((double)used * (factor < 0.5 ? 0.5 : factor));
  if (a->window < MIN_WINDOW) a->window = MIN_WINDOW;
}

/* At the start of an overload the queue grows faster than intervals end, so one very slow write limits the window. */
static void limit_burst(struct admission *a, uint64_t latency_ns) {
  const uint64_t target = admission_target_ns(a);
  if (latency_ns <= 2 * target || !a->overlapped) return;
  const uint64_t fits = (uint64_t)((double)a->peak * (double)target / (double)latency_ns) + MIN_WINDOW;
  if (!a->window || fits < a->window) a->window = fits;
}

void admission_finished(struct admission *a, enum write_priority priority, uint32_t cost, uint64_t queued_ns,
                        uint64_t now_ns) {
  a->in_flight[priority] -= cost;
  a->total -= cost;
  a->finished_ns = now_ns;
  const uint64_t latency_ns = now_ns > queued_ns ? now_ns - queued_ns : 0;
  limit_burst(a, latency_ns);
  if (queued_ns < a->began_ns) return; /* it was admitted under an earlier window, and says nothing about this one */
  a->sum_ns += latency_ns;
  a->samples++;
  if (now_ns < a->began_ns + 2 * admission_target_ns(a)) return;
  a->latency_ns = a->sum_ns / a->samples;
  learn_target(a);
  adjust_window(a);
  a->overlapped = a->total != 0;
  a->began_ns = now_ns;
  a->sum_ns = a->samples = 0;
  a->peak = a->total;
}

/* If even the smallest groups take longer than a quarter of the target, a lower limit would only waste syncs. */
void admission_group_synced(struct admission *a, size_t count, uint64_t cost, uint64_t took_ns) {
  if (count <= 2 || took_ns < a->small_group_ns)
    a->small_group_ns = a->small_group_ns ? a->small_group_ns - a->small_group_ns / 4 + took_ns / 4 : took_ns;
  const uint64_t quarter_ns = admission_target_ns(a) / 4, shortest_ns = a->small_group_ns + a->small_group_ns / 4;
  const double ratio = (double)(quarter_ns > shortest_ns ? quarter_ns : shortest_ns) / (double)(took_ns + 1);
  const uint64_t fits = (uint64_t)((double)cost * (ratio < 2 ? ratio : 2)) + 1, limit = a->group_limit;
  /* A few slow groups may have another cause than their size, such as a flush of the store or a busy disk. */
  const bool slow = ratio < 1, overload_begins = !limit && ratio < 0.5;
  const bool shrinks = overload_begins || (slow && a->slow_groups + 1 == SLOW_GROUPS);
  a->slow_groups = slow && !shrinks ? a->slow_groups + 1 : 0;
  if (shrinks && (!limit || fits < limit)) a->group_limit = fits > limit / 2 ? fits : limit / 2;
  if (!slow && limit && fits > limit) a->group_limit = fits;
}

uint32_t admission_refuse(struct admission *a, enum write_priority priority) {
  a->refused[priority]++;
  const uint64_t target = admission_target_ns(a), wait_ns = a->latency_ns > target ? a->latency_ns : target;
  const uint64_t half_ms =
      least((wait_ns << (PRIORITY_CRITICAL - priority)) / 2000000, ADMISSION_MAX_RETRY_MS / 2 - 1) + 1;
  a->jitter_state = a->jitter_state * 6364136223846793005ull + 1442695040888963407ull;
  return (uint32_t)(half_ms + (a->jitter_state >> 33) % (half_ms + 1));
}
