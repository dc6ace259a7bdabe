/* See recent_acks.h. */
#include "engine/commit/recent_acks.h"

#include "dabbawal.h"

void acks_required_merge(struct acks_required *a, const struct acks_required *b) {
  if (!b->any) return;
  if (!a->any || b->least < a->least) a->least = b->least;
  if (b->most_synced > a->most_synced) a->most_synced = b->most_synced;
  a->any = true;
}

void acks_required_add(struct acks_required *a, const struct block_need *need) {
  if (need->mode == DW_SYNC && !need->acks) return; /* a membership record, which is not a client's write */
  const struct acks_required one = {.any = true,
                                    .least = need->mode == DW_ASYNC ? 0 : need->acks,
                                    .most_synced = need->mode == DW_SYNC ? need->acks : 0};
  acks_required_merge(a, &one);
}

void recent_acks_add(struct recent_acks *l, const struct acks_required *asked, uint64_t now_ns) {
  if (!asked->any) return;
  if (now_ns - l->since_ns >= RECENT_ACKS_WINDOW_NS) {
    l->before = now_ns - l->since_ns < 2 * RECENT_ACKS_WINDOW_NS ? l->now : (struct acks_required){0};
    l->now = (struct acks_required){0};
    l->since_ns = now_ns;
  }
  acks_required_merge(&l->now, asked);
}

struct acks_required recent_acks_get(const struct recent_acks *l, uint64_t now_ns) {
  struct acks_required asked = {0};
  const uint64_t age = now_ns - l->since_ns;
  if (age < 2 * RECENT_ACKS_WINDOW_NS) asked = l->now;
  if (age < RECENT_ACKS_WINDOW_NS) acks_required_merge(&asked, &l->before);
  return asked;
}
