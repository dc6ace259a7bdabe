/* The first polls of a node, and the old primaries of restored shards, which return after their replacement. */
#include "engine/shard/start.h"
#include "tests/sim/shards/sim_shards.h"

/* A deposed primary lacks followers, so it is never asked. */
static dw_engine *choose_sender(struct sim_shard *s, const struct bank_node *n) {
  struct bank_world *base = &s->w->base;
  const struct bank *from = s->w->shards[rng_below(&base->r_network, SHARDS)].bank;
  if (from == s->bank) return n == &from->former ? NULL : n == from->primary ? from->follower->e : from->primary->e;
  if (from->former.e && rng_percent(&base->r_network, 70)) return from->former.e;
  return from->cut_until > base->now ? NULL : from->primary->e;
}

static void poll_once(struct sim_shard *s, const struct bank_node *n) {
  struct shard_map *map = s->w->polled_map;
  dw_engine *from = n->e && shard_is_waiting(n->e) ? choose_sender(s, n) : NULL;
  if (!from) return;
  BANK_MUST(s->bank, shard_map_read(from, map));
  if (!map->count) return;
  shard_take_answer(n->e, map, shard_is_cleared(from));
  shard_notice_map(n->e, map);
  if (n != s->bank->follower) shard_count_answers(n->e);
}

/* The old primaries of all shards would be a deployment of their own, so that of the last shard stays away. */
static void step_former(struct sim_shard *s) {
  struct bank *b = s->bank;
  const bool is_replaced = b->former.disk && s->primary->e && shard_is_confirmed(s->primary->e);
  if (is_replaced && !b->former.e && s != &s->w->shards[SHARDS - 1] && rng_percent(&s->w->base.r_disaster, 5))
    bank_start_former(b);
  if (!b->former.e) return;
  while (engine_step(b->former.e)) continue;
  if (rng_percent(&s->w->base.r_network, 3)) poll_once(s, &b->former);
  for (unsigned group = 0; group < KEY_GROUPS; group++)
    if (shard_in_use(b->former.e) && shard_slot_service(b->former.e, s->w->groups[group].slot) == SLOT_SERVED)
      bank_violation(b, "a replaced shard serves nothing", "its old primary serves group %u", group);
}

void starts_step(struct sim_shard *s) {
  if (rng_percent(&s->w->base.r_network, 30)) poll_once(s, s->bank->primary);
  if (rng_percent(&s->w->base.r_network, 30)) poll_once(s, s->bank->follower);
  step_former(s);
}
