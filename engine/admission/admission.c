/* See admission.h. */
#include "engine/admission/admission.h"

#include "wal/base/minmax.h"

#define MIN_WINDOW 1024u
#define MAX_WINDOW (1ull << 30) /* a larger window is no limit */

uint64_t admission_target_ns(const struct admission *a) {
  return a->target_ns ? a->target_ns : ADMISSION_DEFAULT_TARGET_NS;
}

/* Returns the part of the window that may be full when a write of this class arrives. */
static double share(const struct admission *a, enum write_priority priority) {
  if (priority == PRIORITY_BULK) return 0.5 - a->debt;
  if (priority == PRIORITY_NORMAL) return a->debt > 0.5 ? 2 * (1 - a->debt) : 1;
  return 4;
}

bool admission_allows(const struct admission *a, enum write_priority priority) {
  if (priority == PRIORITY_EXEMPT || !a->in_flight[priority]) return true;
  /* Less important writes that were admitted before the window shrank must not shut out critical ones. */
  const uint64_t used = priority == PRIORITY_CRITICAL ? a->in_flight[priority] : a->total;
  return (double)used < share(a, priority) * (double)(a->window ? a->window : MAX_WINDOW);
}

void admission_started(struct admission *a, enum write_priority priority, uint32_t cost) {
  a->in_flight[priority] += cost;
  a->total += cost;
  if (a->total > a->peak) a->peak = a->total;
}

static void adjust_window(struct admission *a) {
  const uint64_t target = admission_target_ns(a);
  if (a->latency_ns <= target) {
    a->window += a->window / (a->latency_ns < target / 2 ? 2 : 16);
    if (a->window > MAX_WINDOW) a->window = 0;
    return;
  }
  /* Bulk writes alone fill only half of the window. Any part beyond that is unused, and cutting it has no effect. */
  const uint64_t used = a->window ? least(a->window, 2 * a->peak) : a->peak;
  const double factor = (double)target / (double)a->latency_ns;
  a->window = (uint64_t)((double)used * (factor < 0.5 ? 0.5 : factor));
  if (a->window < MIN_WINDOW) a->window = MIN_WINDOW;
}

/* At the start of an overload the queue grows faster than intervals end, so one very slow write limits the window. */
static void limit_burst(struct admission *a, uint64_t latency_ns) {
  const uint64_t target = admission_target_ns(a);
  if (latency_ns <= 2 * target) return;
  const uint64_t fits = (uint64_t)((double)a->peak * (double)target / (double)latency_ns) + MIN_WINDOW;
  if (!a->window || fits < a->window) a->window = fits;
}

void admission_finished(struct admission *a, enum write_priority priority, uint32_t cost, uint64_t queued_ns,
                        uint64_t now_ns) {
  a->in_flight[priority] -= cost;
  a->total -= cost;
  const uint64_t latency_ns = now_ns > queued_ns ? now_ns - queued_ns : 0;
  limit_burst(a, latency_ns);
  if (queued_ns < a->began_ns) return; /* it was admitted under an earlier window, and says nothing about this one */
  a->sum_ns += latency_ns;
  a->samples++;
  if (now_ns < a->began_ns + 2 * admission_target_ns(a)) return;
  a->latency_ns = a->sum_ns / a->samples;
  adjust_window(a);
  a->began_ns = now_ns;
  a->sum_ns = a->samples = 0;
  a->peak = a->total;
}

uint32_t admission_refuse(struct admission *a, enum write_priority priority) {
  a->refused[priority]++;
  const uint64_t target = admission_target_ns(a), wait_ns = a->latency_ns > target ? a->latency_ns : target;
  const uint64_t half_ms =
      least((wait_ns << (PRIORITY_CRITICAL - priority)) / 2000000, ADMISSION_MAX_RETRY_MS / 2 - 1) + 1;
  a->jitter_state = a->jitter_state * 6364136223846793005ull + 1442695040888963407ull;
  return (uint32_t)(half_ms + (a->jitter_state >> 33) % (half_ms + 1));
}
