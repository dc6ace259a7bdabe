/* See start.h. */
#include "engine/shard/start.h"

#include "engine/shard/state.h"

bool shard_is_cleared(const dw_engine *e) {
  return shard_of(e)->is_cleared;
}

bool shard_is_waiting(dw_engine *e) {
  return shard_of(e)->is_waiting && shard_is_confirmed(e);
}

/* Requires `mu`. */
static void clear(struct shard *s) {
  s->is_cleared = true;
  if (atomic_exchange(&s->is_waiting, false)) s->has_other_slots = true;
}

void shard_clear(dw_engine *e) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  clear(s);
  pthread_mutex_unlock(&s->mu);
}

void shard_take_answer(dw_engine *e, const struct shard_map *sender, bool is_cleared) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  if (s->map && shard_map_agrees(s->map, sender)) {
    s->has_answered[shard_map_find(s->map, sender->shards[sender->self].name)] = true;
    if (is_cleared) clear(s);
  }
  pthread_mutex_unlock(&s->mu);
}

void shard_count_answers(dw_engine *e) {
  struct shard *s = shard_of(e);
  pthread_mutex_lock(&s->mu);
  bool has_all = s->map != NULL;
  for (unsigned i = 0; has_all && i < s->map->count; i++)
    has_all = s->has_answered[i] || !shard_map_is_other(s->map, i);
  if (has_all) clear(s);
  pthread_mutex_unlock(&s->mu);
}

bool shard_has_answered(dw_engine *e, unsigned index) {
  return shard_of(e)->has_answered[index];
}
