/* See move_machine.h. */
#include "engine/shard/move/move_machine.h"

#include "wal/base/status.h"

#define FIRST_PAUSE_MS 20u
#define LONGEST_PAUSE_MS 5000u
#define SHORT_PAUSE_MS 200u /* the limit while clients wait for the slots, or the target waits for its turn */

static enum move_action step(struct move_machine *m, enum shard_step_kind kind) {
  m->step = (struct shard_step){.kind = kind, .slots = &m->slots, .attempt = m->attempt};
  return MOVE_STEP;
}

/* Takes the sources in turn, so that one that is down delays no other. */
static bool choose_slots(struct move_machine *m, const struct shard_map *map) {
  bool has_slots[MAX_SHARDS] = {false};
  for (const struct slot *s = map->slots; s < map->slots + SLOT_COUNT; s++)
    has_slots[s->owner] |= s->is_wanted && s->state == SLOT_FOREIGN && s->owner != map->self;
  unsigned tried = 0;
  do m->source = (uint8_t)((m->source + 1u) % map->count);
  while (!has_slots[m->source] && ++tried < map->count);
  m->slots = (struct slot_set){0};
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const struct slot *s = &map->slots[slot];
    if (s->is_wanted && s->state == SLOT_FOREIGN && s->owner == m->source) slot_set_add(&m->slots, slot);
  }
  return has_slots[m->source];
}

/* An attempt without its export was interrupted. */
static enum move_action choose(struct move_machine *m, const struct shard_map *map) {
  m->attempt = map->import.attempt;
  if (map->import.phase) m->source = map->import.source;
  if (map->import.phase == IMPORT_COPYING) return step(m, SHARD_ABANDON);
  if (map->import.phase == IMPORT_READY && map->is_confirmed)
    return map->shards[m->source].is_removed ? step(m, SHARD_RESOLVE) : MOVE_ASK;
  if (map->failed_attempt || shard_map_slots(map, SLOT_GARBAGE, NULL)) return MOVE_CLEAN;
  return map->is_confirmed && choose_slots(m, map) ? MOVE_OPEN : MOVE_WAIT;
}

static void forget_attempt(struct move_machine *m) {
  m->next = MOVE_WAIT;
  m->has_export = m->has_answer = false;
}

enum move_action move_next(struct move_machine *m, const struct shard_map *map, uint64_t epoch) {
  const bool is_copying = m->next == MOVE_FETCH || m->next == MOVE_STORE;
  if (!map->count || (is_copying && (!map->import.phase || map->import.attempt != m->attempt))) forget_attempt(m);
  m->pause_ms = 0;
  const enum move_action action = m->next || !map->count ? m->next : choose(m, map);
  m->step.name = map->shards[m->source].name;
  m->step.epoch = epoch;
  return action;
}

static enum move_action after_batch(struct move_machine *m) {
  if (m->stage == MOVE_COMPLETE) return step(m, SHARD_READY);
  return m->stage != MOVE_CAUGHT_UP ? MOVE_FETCH : m->is_secure ? MOVE_FREEZE : MOVE_SECURE;
}

static enum move_action after_success(struct move_machine *m, enum move_action action) {
  switch (action) {
  case MOVE_OPEN:
    m->has_export = true;
    m->is_secure = false;
    return step(m, SHARD_BEGIN);
  case MOVE_FETCH: return MOVE_STORE;
  case MOVE_STORE: return after_batch(m);
  case MOVE_SECURE:
  case MOVE_FREEZE: m->is_secure = action == MOVE_SECURE; return MOVE_FETCH;
  case MOVE_RELEASE:
  case MOVE_ASK: m->has_answer = true; return step(m, SHARD_RESOLVE);
  case MOVE_STEP:
    if (m->step.kind == SHARD_RESOLVE) m->backoff = (struct backoff){0};
    if (m->step.kind == SHARD_BEGIN || m->step.kind == SHARD_RESUME) return MOVE_FETCH;
    return m->step.kind == SHARD_READY ? MOVE_RELEASE : MOVE_WAIT;
  default: return MOVE_WAIT;
  }
}

/* Returns MOVE_WAIT if the attempt cannot go on with its export. */
static enum move_action after_failure(struct move_machine *m, enum move_action action, int rc, bool in_doubt) {
  m->is_secure = false;
  if (action == MOVE_SECURE || action == MOVE_FREEZE) return MOVE_FETCH;
  if (action == MOVE_STORE &&
      (rc == DW_TIMEOUT || rc == DW_NOT_ENOUGH_FOLLOWERS || rc == DW_OVERLOADED || rc == DW_NO_SPACE))
    return MOVE_STORE;
  return action == MOVE_RELEASE && rc == DW_CONFLICT && !in_doubt ? step(m, SHARD_RESUME) : MOVE_WAIT;
}

void move_done(struct move_machine *m, enum move_action action, int rc, bool in_doubt) {
  const bool holds_clients = action == MOVE_RELEASE || action == MOVE_ASK ||
                             (action == MOVE_STEP && m->step.kind != SHARD_BEGIN && m->step.kind != SHARD_ABANDON);
  m->next = rc ? after_failure(m, action, rc, in_doubt) : after_success(m, action);
  if (!m->next) forget_attempt(m);
  if (!rc) return;
  const uint64_t pause_ms = backoff_next(&m->backoff, FIRST_PAUSE_MS, LONGEST_PAUSE_MS);
  const bool is_short = holds_clients || (action == MOVE_FREEZE && rc == DW_CONFLICT);
  m->pause_ms = action == MOVE_RELEASE ? 0 : is_short ? least(pause_ms, SHORT_PAUSE_MS) : pause_ms;
}
