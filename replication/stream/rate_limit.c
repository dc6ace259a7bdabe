/* See rate_limit.h. */
#include "replication/stream/rate_limit.h"

#define LONGEST_WAIT_NS 3600e9 /* keeps the due time in range; the caller then asks again */

static double slice_bytes(const struct rate_limit *l) {
  return (double)l->bytes_per_s * RATE_SLICE_NS / 1e9;
}

void rate_limit_leave(struct rate_limit *l, struct rate_share *share) {
  for (struct rate_share **at = &l->debtors; *at; at = &(*at)->next) {
    if (*at != share) continue;
    *at = share->next;
    l->debtor_count--;
    break;
  }
  *share = (struct rate_share){0};
}

/* Each round pays all debtors equally, until the smallest debt is paid or the budget is spent. */
static void pay_until(struct rate_limit *l, uint64_t now_ns) {
  if (now_ns <= l->now_ns) return;
  double budget = (double)(now_ns - l->now_ns) * (double)l->bytes_per_s / 1e9;
  l->now_ns = now_ns;
  while (l->debtors) {
    struct rate_share *smallest = l->debtors;
    for (struct rate_share *s = l->debtors; s; s = s->next)
      if (s->debt < smallest->debt) smallest = s;
    const double part = budget / l->debtor_count, paid = part < smallest->debt ? part : smallest->debt;
    for (struct rate_share *s = l->debtors; s; s = s->next) s->debt -= paid;
    if (smallest->debt > 0) return;
    budget = (part - paid) * l->debtor_count;
    rate_limit_leave(l, smallest);
  }
}

void rate_limit_set(struct rate_limit *l, uint64_t bytes_per_s, uint64_t now_ns) {
  pay_until(l, now_ns);
  l->bytes_per_s = bytes_per_s;
  while (!bytes_per_s && l->debtors) rate_limit_leave(l, l->debtors);
}

size_t rate_limit_allowance(struct rate_limit *l, const struct rate_share *share, uint64_t now_ns) {
  if (!l->bytes_per_s) return SIZE_MAX;
  pay_until(l, now_ns);
  const double slice = slice_bytes(l);
  if (share->debt > slice) return 0;
  return slice < RATE_MIN_ALLOWANCE ? RATE_MIN_ALLOWANCE : slice > UINT32_MAX ? UINT32_MAX : (size_t)slice;
}

void rate_limit_charge(struct rate_limit *l, struct rate_share *share, size_t bytes, uint64_t now_ns) {
  if (!l->bytes_per_s || !bytes) return;
  pay_until(l, now_ns);
  if (share->debt <= 0) {
    share->next = l->debtors;
    l->debtors = share;
    l->debtor_count++;
  }
  share->debt += (double)bytes;
  l->charged_bytes += bytes;
}

uint64_t rate_limit_due(const struct rate_limit *l, const struct rate_share *share) {
  const double excess = share->debt - slice_bytes(l);
  if (excess <= 0) return l->now_ns;
  const double wait_ns = excess * l->debtor_count * 1e9 / (double)l->bytes_per_s;
  return l->now_ns + (uint64_t)(wait_ns < LONGEST_WAIT_NS ? wait_ns : LONGEST_WAIT_NS) + 1;
}
