/* See recent_acks.h. */
#include "engine/commit/recent_acks.h"

#include "dabbawal.h"

void acks_asked_join(struct acks_asked *a, const struct acks_asked *b) {
  if (!b->any) return;
  if (!a->any || b->least < a->least) a->least = b->least;
  if (b->most_synced > a->most_synced) a->most_synced = b->most_synced;
  a->any = true;
}

void acks_asked_add(struct acks_asked *a, const struct block_need *need) {
  const struct acks_asked one = {.any = true,
                                 .least = need->mode == DW_ASYNC ? 0 : need->acks,
                                 .most_synced = need->mode == DW_SYNC ? need->acks : 0};
  acks_asked_join(a, &one);
}

void acks_lately_note(struct acks_lately *l, const struct acks_asked *asked, uint64_t now_ns) {
  if (!asked->any) return;
  if (now_ns - l->since_ns >= ACKS_ASKED_NS) {
    l->before = now_ns - l->since_ns < 2 * ACKS_ASKED_NS ? l->now : (struct acks_asked){0};
    l->now = (struct acks_asked){0};
    l->since_ns = now_ns;
  }
  acks_asked_join(&l->now, asked);
}

struct acks_asked acks_lately_asked(const struct acks_lately *l, uint64_t now_ns) {
  struct acks_asked asked = {0};
  const uint64_t age = now_ns - l->since_ns;
  if (age < 2 * ACKS_ASKED_NS) asked = l->now;
  if (age < ACKS_ASKED_NS) acks_asked_join(&asked, &l->before);
  return asked;
}
