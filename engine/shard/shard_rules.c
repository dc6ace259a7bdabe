/* See shard_rules.h. */
#include "engine/shard/shard_rules.h"

#include "wal/base/minmax.h"
#include "wal/base/status.h"

/* A step that is being applied. */
struct change {
  struct shard_map *map;
  const struct shard_step *step;
  struct shard_history history;
  dw_lsn lsn;
};

#define EACH_SLOT(slot) for (unsigned(slot) = 0; (slot) < SLOT_COUNT; (slot)++)
#define EACH_CHOSEN_SLOT(slot, c) EACH_SLOT(slot) if (slot_set_has((c)->step->slots, slot))
#define EACH_OTHER(other, c)                                                                                           \
  for (size_t other##_i = 0; other##_i < (c)->step->others_n; other##_i++)                                             \
    for (const struct shard_map *(other) = (c)->step->others[other##_i]; (other); (other) = NULL)

static struct shard_entry *own_entry(const struct change *c) {
  return &c->map->shards[c->map->self];
}

static const char *name_of(const struct shard_map *m) {
  return m->shards[m->self].name;
}

static int require_confirmed(const struct change *c) {
  if (shard_map_names(c->map, c->history)) return DW_OK;
  return dw_fail(DW_INVALID,
                 "the shard %s was restored, copied, promoted by force or replaced; run `dabbawal shard confirm` first",
                 name_of(c->map));
}

static int require_member(const struct change *c) {
  if (own_entry(c)->is_removed || c->map->is_leaving)
    return dw_fail(DW_INVALID, "the shard %s has been removed", name_of(c->map));
  return require_confirmed(c);
}

static void gain(const struct change *c, struct slot *s, uint32_t generation) {
  const dw_lsn since = s->state == SLOT_OWNED ? s->since : c->lsn;
  *s = (struct slot){.generation = generation, .owner = c->map->self, .state = SLOT_OWNED, .since = since};
  c->map->last_gain = c->lsn;
}

static void set_owner(const struct change *c, struct slot *s, int owner, uint32_t generation) {
  if (s->state == SLOT_OWNED) s->state = SLOT_RETAINED, s->until = c->lsn;
  s->owner = (uint8_t)owner;
  s->generation = generation;
}

/* ---- entries ----------------------------------------------------------------------------------------- */

static int copy_text(char *out, size_t cap, const char *text, const char *what) {
  const size_t n = strlen(text);
  for (size_t i = 0; i < n; i++)
    if ((uint8_t)text[i] <= ' ' || text[i] == 0x7f || n >= cap)
      return dw_fail(DW_INVALID, "%s must have at most %zu characters, and no spaces or control characters", what,
                     cap - 1);
  memset(out, 0, cap);
  memcpy(out, text, n + 1);
  return DW_OK;
}

static int set_addresses(const struct change *c) {
  if (!c->step->addresses[0]) return dw_fail(DW_INVALID, "a shard needs the address of at least one node");
  return copy_text(own_entry(c)->addresses, sizeof own_entry(c)->addresses, c->step->addresses,
                   "the list of addresses");
}

/* The credentials name a directory, so they must not contain a path. */
static int set_login(const struct change *c) {
  const struct shard_login *from = &c->step->login;
  struct shard_login *to = &c->map->login;
  if (from->credentials[strcspn(from->credentials, "/.")])
    return dw_fail(DW_INVALID, "the name of the credentials must not contain / or .");
  const int rc = copy_text(to->credentials, sizeof to->credentials, from->credentials, "the name of the credentials");
  return rc ? rc : copy_text(to->user, sizeof to->user, from->user, "the user's name");
}

/* Two clusters can take one name at the same time. The last comparisons make all shards choose the same one. */
static bool is_newer(const struct shard_entry *a, const struct shard_entry *b) {
  if (a->incarnation != b->incarnation) return a->incarnation > b->incarnation;
  if (!shard_history_equal(a->history, b->history)) return memcmp(&a->history, &b->history, sizeof a->history) > 0;
  if (a->revision != b->revision) return a->revision > b->revision;
  if (a->is_removed != b->is_removed) return a->is_removed;
  return strcmp(a->addresses, b->addresses) > 0;
}

bool shard_entry_replaces(const struct shard_entry *a, const struct shard_entry *b) {
  return is_newer(a, b) && !shard_history_equal(a->history, b->history);
}

static bool is_member(const struct shard_map *m, const struct shard_entry *entry) {
  const int i = shard_map_find(m, entry->name);
  return i >= 0 && !m->shards[i].is_removed && m->shards[i].incarnation == entry->incarnation &&
         shard_history_equal(m->shards[i].history, entry->history);
}

bool shard_map_agrees(const struct shard_map *m, const struct shard_map *sender) {
  if (!sender->is_confirmed || !hash128_eq(&m->deployment, &sender->deployment)) return false;
  for (const struct shard_entry *theirs = sender->shards; theirs < sender->shards + sender->count; theirs++) {
    const int i = shard_map_find(m, theirs->name);
    if (i < 0 || shard_entry_replaces(theirs, &m->shards[i])) return false;
  }
  return is_member(sender, &m->shards[m->self]) && is_member(m, &sender->shards[sender->self]) &&
         !sender->shards[sender->self].is_removed;
}

static int add_entry(struct shard_map *m, const char *name) {
  if (m->count == MAX_SHARDS) {
    (void)dw_fail(DW_INVALID, "a deployment can have %u shard names; use the name of a removed shard", MAX_SHARDS);
    return -1;
  }
  m->shards[m->count] = (struct shard_entry){0};
  memcpy(m->shards[m->count].name, name, strnlen(name, SHARD_NAME_BYTES - 1));
  return m->count++;
}

/* Afterwards the map has an entry for each name in the other maps. */
static int merge_entries(const struct change *c) {
  EACH_OTHER(other, c) {
    if (!other->count || !hash128_eq(&other->deployment, &c->map->deployment))
      return dw_fail(DW_INVALID, "the other cluster is not a shard of this deployment");
    for (const struct shard_entry *theirs = other->shards; theirs < other->shards + other->count; theirs++) {
      int i = shard_map_find(c->map, theirs->name);
      const bool is_new = i < 0;
      if (is_new && (i = add_entry(c->map, theirs->name)) < 0) return DW_INVALID;
      if (is_new || is_newer(theirs, &c->map->shards[i])) c->map->shards[i] = *theirs;
    }
  }
  return DW_OK;
}

/* True if the map comes from another shard, and from the incarnation that this map knows. */
static bool is_current(const struct shard_map *m, const struct shard_map *other) {
  return shard_map_knows(m, &other->shards[other->self]);
}

/* Returns the map that the shard with this index has sent, or NULL. */
static const struct shard_map *map_from(const struct change *c, int shard) {
  EACH_OTHER(other, c) if (is_current(c->map, other) && shard_map_find(c->map, name_of(other)) == shard) return other;
  return NULL;
}

static int require_all_maps(const struct change *c) {
  for (int i = 0; i < c->map->count; i++)
    if (shard_map_is_other(c->map, (unsigned)i) && !map_from(c, i))
      return dw_fail(DW_CONFLICT, "the shard %s has not answered, and it may have a newer generation of a slot",
                     c->map->shards[i].name);
  return DW_OK;
}

/* Takes the owners of newer generations from a map, also those that its sender has only heard of. */
static void take_newer_slots(const struct change *c, const struct shard_map *other) {
  int index[MAX_SHARDS];
  for (unsigned i = 0; i < other->count; i++) index[i] = shard_map_find(c->map, other->shards[i].name);
  EACH_SLOT(slot) {
    const struct slot *theirs = &other->slots[slot];
    if (theirs->generation > c->map->slots[slot].generation)
      set_owner(c, &c->map->slots[slot], index[theirs->owner], theirs->generation);
  }
}

/* ---- joining and leaving ----------------------------------------------------------------------------- */

static int take_name(const struct change *c) {
  int i = shard_map_find(c->map, c->step->name);
  if (i >= 0 && !c->map->shards[i].is_removed)
    return dw_fail(DW_INVALID, "the deployment already has a shard named %s", c->step->name);
  if (i < 0 && (i = add_entry(c->map, c->step->name)) < 0) return DW_INVALID;
  c->map->self = (uint8_t)i;
  struct shard_entry *own = own_entry(c);
  own->incarnation++;
  own->history = c->history;
  own->is_removed = own->is_pending = false;
  const int rc = set_addresses(c);
  return rc ? rc : set_login(c);
}

static int init(const struct change *c) {
  c->map->deployment = c->history.cluster_id;
  const int rc = take_name(c);
  EACH_SLOT(slot) c->map->slots[slot] = (struct slot){.generation = 1, .state = SLOT_OWNED};
  return rc;
}

/* Even an empty cluster may have expired keys and reservations, so all slots begin as garbage. */
static int join(const struct change *c) {
  if (!c->step->others_n) return dw_fail(DW_INVALID, "a new shard needs the map of an existing one");
  c->map->deployment = c->step->others[0]->deployment;
  const int rc = merge_entries(c);
  if (rc) return rc;
  EACH_OTHER(other, c) take_newer_slots(c, other);
  EACH_SLOT(slot) c->map->slots[slot].state = SLOT_GARBAGE;
  return take_name(c);
}

static int become_shard(const struct change *c) {
  const struct shard_step *step = c->step;
  if (!shard_name_is_valid(step->name))
    return dw_fail(DW_INVALID, "a shard's name must have 1 to %u letters, digits, _ and -", SHARD_NAME_BYTES - 1);
  if (!c->map->count) return step->kind == SHARD_INIT ? init(c) : join(c);
  const struct hash128 *deployment = step->others_n ? &step->others[0]->deployment : &c->history.cluster_id;
  if (strcmp(name_of(c->map), step->name) == 0 && hash128_eq(deployment, &c->map->deployment)) return require_member(c);
  return dw_fail(DW_INVALID, "this cluster is already the shard %s", name_of(c->map));
}

static int remove_self(const struct change *c) {
  const int rc = require_confirmed(c);
  if (rc || own_entry(c)->is_removed) return rc;
  EACH_SLOT(slot) {
    const struct slot *s = &c->map->slots[slot];
    if (s->state != SLOT_FOREIGN || s->is_wanted)
      return dw_fail(DW_CONFLICT, "the shard %s still %s the slot %u", name_of(c->map),
                     s->state == SLOT_OWNED ? "owns"
                     : s->is_wanted         ? "has a planned move of"
                                            : "has a copy of",
                     slot);
  }
  own_entry(c)->is_removed = true;
  own_entry(c)->revision++;
  return DW_OK;
}

static void end_import(const struct change *c, bool has_failed) {
  EACH_SLOT(slot) if (c->map->slots[slot].state == SLOT_IMPORTING) c->map->slots[slot].state = SLOT_GARBAGE;
  if (has_failed) c->map->failed_attempt = c->map->import.attempt;
  c->map->import.phase = IMPORT_NONE;
}

/* An ordinary cluster would show every stored key, so the garbage must be gone first. */
static void finish_leaving(struct shard_map *m) {
  if (m->is_leaving && !shard_map_slots(m, SLOT_GARBAGE, NULL)) memset(m, 0, sizeof *m);
}

static int leave(const struct change *c) {
  struct shard_map *m = c->map;
  const bool is_alone = shard_map_slots(m, SLOT_OWNED, NULL) == SLOT_COUNT && !shard_map_has_others(m);
  if (!c->step->force && !own_entry(c)->is_removed && !m->is_leaving) {
    if (!is_alone)
      return dw_fail(DW_INVALID, "the shard %s can leave only if it is removed, or the only shard", name_of(m));
    if (require_confirmed(c)) return DW_INVALID;
  }
  if (m->import.phase) end_import(c, true);
  EACH_SLOT(slot) {
    if (m->slots[slot].state == SLOT_RETAINED) m->slots[slot].state = SLOT_GARBAGE;
    m->slots[slot].is_wanted = false;
  }
  m->is_leaving = true;
  finish_leaving(m);
  return DW_OK;
}

/* ---- after a restore --------------------------------------------------------------------------------- */

/* After a restore of all shards, the others may name a cluster whose incarnation is lower than this one's. */
static bool has_rival(const struct change *c) {
  EACH_OTHER(other, c) if (shard_map_rival(other, own_entry(c))) return true;
  return false;
}

static int replace(const struct change *c) {
  const int rc = merge_entries(c);
  struct shard_entry *own = own_entry(c);
  if (rc) return rc;
  if (own->is_removed)
    return dw_fail(DW_INVALID,
                   "the shard %s has been removed from the deployment since; `dabbawal shard leave --force` makes this "
                   "cluster an ordinary one",
                   own->name);
  if (!shard_history_equal(own->history, c->history) || (!own->is_pending && has_rival(c))) {
    own->history = c->history;
    own->incarnation++;
    own->is_pending = true;
  }
  own->revision += strcmp(own->addresses, c->step->addresses) != 0;
  return set_addresses(c);
}

/* Earlier restores can have made the deployment forget generations that this copy has. So a slot that a confirmed shard
 * serves is that shard's, whatever its generation. */
static void take_served_slots(const struct change *c, const struct shard_map *other) {
  const int owner = shard_map_find(c->map, name_of(other));
  EACH_SLOT(slot) {
    const struct slot *theirs = &other->slots[slot];
    if (theirs->state == SLOT_OWNED) set_owner(c, &c->map->slots[slot], owner, theirs->generation);
  }
}

static int confirm(const struct change *c) {
  int rc = merge_entries(c);
  struct shard_entry *own = own_entry(c);
  if (rc) return rc;
  if (!shard_history_equal(own->history, c->history))
    return dw_fail(DW_INVALID, "the name %s belongs to another cluster; run `dabbawal shard confirm` again", own->name);
  if (!own->is_pending) return DW_OK;
  if ((rc = require_all_maps(c))) return rc;
  EACH_OTHER(other, c) if (other->is_confirmed && is_current(c->map, other)) take_served_slots(c, other);
  EACH_OTHER(other, c) {
    const int i = shard_map_find(other, own->name);
    const bool knows = i >= 0 && other->shards[i].incarnation == own->incarnation;
    if (!knows && is_current(c->map, other) && !other->shards[other->self].is_removed)
      return dw_fail(DW_CONFLICT, "the shard %s has not stored the new entry of %s yet", name_of(other), own->name);
    take_newer_slots(c, other);
  }
  EACH_SLOT(slot) {
    struct slot *s = &c->map->slots[slot];
    if (s->state != SLOT_OWNED || s->owner == c->map->self) continue;
    if (map_from(c, s->owner)) /* that shard was restored too, and no longer has the slot */
      s->owner = c->map->self;
    else
      set_owner(c, s, s->owner, s->generation + 1);
  }
  own->is_pending = false;
  own->revision++;
  return DW_OK;
}

static int claim_slot(const struct change *c, unsigned slot) {
  struct slot *s = &c->map->slots[slot];
  uint32_t newest = s->generation;
  EACH_OTHER(other, c) newest = (uint32_t)greatest(newest, other->slots[slot].generation);
  EACH_OTHER(other, c) {
    const struct slot *theirs = &other->slots[slot];
    if (!is_current(c->map, other)) continue;
    if (theirs->state == SLOT_OWNED && (other->is_confirmed || theirs->generation == newest))
      return dw_fail(DW_INVALID, "the shard %s has the slot %u; use `dabbawal shard move`", name_of(other), slot);
    if (theirs->state == SLOT_IMPORTING || theirs->is_wanted)
      return dw_fail(DW_CONFLICT, "the slot %u is moving to the shard %s; wait, or cancel that move", slot,
                     name_of(other));
  }
  if (s->state == SLOT_IMPORTING || s->state == SLOT_GARBAGE)
    return dw_fail(DW_CONFLICT, "this shard is still copying or deleting keys of the slot %u; try again", slot);
  if (c->step->is_planned && !s->is_wanted && s->state != SLOT_OWNED)
    return dw_fail(DW_CONFLICT, "another command has cancelled the claim of the slot %u", slot);
  if (s->state != SLOT_OWNED || s->generation < newest) gain(c, s, newest + 1);
  return DW_OK;
}

static int claim(const struct change *c) {
  int rc = merge_entries(c);
  if (rc == DW_OK) rc = require_member(c);
  if (rc == DW_OK) rc = require_all_maps(c);
  EACH_CHOSEN_SLOT(slot, c) rc = rc ? rc : claim_slot(c, slot);
  return rc;
}

/* ---- following the other shards ---------------------------------------------------------------------- */

static int announce(const struct change *c) {
  const int rc = require_confirmed(c);
  if (rc || strcmp(own_entry(c)->addresses, c->step->addresses) == 0) return rc;
  own_entry(c)->revision++;
  return set_addresses(c);
}

/* Two shards can have one generation after a wrong `confirm --alone`, or after simultaneous claims without a plan. The
 * name then decides.
 *
 * An unconfirmed shard notes only where to redirect clients. It may be a copy that an operator wants to read, or one of
 * a restored deployment whose originals still run. */
static void learn_slots(const struct change *c, const struct shard_map *other) {
  const int owner = shard_map_find(c->map, name_of(other));
  const bool wins_ties = strcmp(name_of(other), name_of(c->map)) < 0,
             is_confirmed = shard_map_names(c->map, c->history);
  EACH_SLOT(slot) {
    const struct slot *theirs = &other->slots[slot];
    struct slot *s = &c->map->slots[slot];
    if (theirs->state != SLOT_OWNED || theirs->generation < s->generation) continue;
    if (theirs->generation == s->generation && s->state == SLOT_OWNED && !wins_ties) continue;
    s->owner = (uint8_t)owner;
    if (is_confirmed) set_owner(c, s, owner, theirs->generation);
    if (is_confirmed && s->state == SLOT_RETAINED && other->is_archived) s->state = SLOT_GARBAGE;
  }
}

static int learn(const struct change *c) {
  const int rc = merge_entries(c);
  EACH_OTHER(other, c) if (rc == DW_OK && other->is_confirmed && is_current(c->map, other)) learn_slots(c, other);
  return rc;
}

/* ---- moves ------------------------------------------------------------------------------------------- */

static int plan(const struct change *c) {
  const int rc = require_member(c);
  if (rc) return rc;
  EACH_CHOSEN_SLOT(slot, c) c->map->slots[slot].is_wanted = c->map->slots[slot].state != SLOT_OWNED;
  c->map->rate = c->step->rate;
  return DW_OK;
}

static int cancel(const struct change *c) {
  bool is_copying = false;
  EACH_CHOSEN_SLOT(slot, c) {
    c->map->slots[slot].is_wanted = false;
    is_copying |= c->map->slots[slot].state == SLOT_IMPORTING;
  }
  if (is_copying && c->map->import.phase == IMPORT_COPYING) end_import(c, true);
  return DW_OK;
}

static int begin(const struct change *c) {
  struct shard_map *m = c->map;
  const int source = shard_map_find(m, c->step->name), rc = require_member(c);
  if (rc) return rc;
  if (m->import.phase || m->failed_attempt || source < 0 || source == m->self || !slot_set_count(c->step->slots))
    return dw_fail(DW_CONFLICT, "an earlier attempt to move slots has not ended");
  EACH_CHOSEN_SLOT(slot, c) {
    struct slot *s = &m->slots[slot];
    if (s->state != SLOT_FOREIGN || !s->is_wanted || s->owner != source)
      return dw_fail(DW_CONFLICT, "the plan for the slot %u has changed", slot);
    s->state = SLOT_IMPORTING;
  }
  m->import.phase = IMPORT_COPYING;
  m->import.source = (uint8_t)source;
  m->import.attempt = c->lsn;
  return DW_OK;
}

static int require_phase(const struct change *c, enum import_phase phase) {
  if (c->map->import.phase == phase && c->map->import.attempt == c->step->attempt) return DW_OK;
  return dw_fail(DW_CONFLICT, "the attempt to move the slots has ended");
}

static int change_phase(const struct change *c, enum import_phase from, enum import_phase to) {
  int rc = require_phase(c, from);
  if (rc == DW_OK) rc = require_member(c);
  if (rc) return rc;
  EACH_SLOT(slot) {
    const struct slot *s = &c->map->slots[slot];
    if (s->state == SLOT_IMPORTING && !s->is_wanted) return dw_fail(DW_CONFLICT, "the move has been cancelled");
  }
  c->map->import.phase = (uint8_t)to;
  return DW_OK;
}

static int abandon(const struct change *c) {
  const int rc = require_phase(c, IMPORT_COPYING);
  if (rc == DW_OK) end_import(c, true);
  return rc;
}

static int release(const struct change *c) {
  const int target = shard_map_find(c->map, c->step->name), rc = require_confirmed(c);
  if (rc) return rc;
  if (target < 0 || target == c->map->self || c->map->shards[target].is_removed)
    return dw_fail(DW_CONFLICT, "this shard does not know a shard named %s", c->step->name);
  EACH_CHOSEN_SLOT(slot, c) {
    struct slot *s = &c->map->slots[slot];
    if (s->state != SLOT_OWNED) return dw_fail(DW_CONFLICT, "this shard does not own the slot %u", slot);
    set_owner(c, s, target, s->generation + 1);
  }
  return DW_OK;
}

/* A removed source need not answer. It retains the slots that it has handed over, and so cannot have been removed. */
static int resolve(const struct change *c) {
  struct shard_map *m = c->map;
  int rc = require_phase(c, IMPORT_READY);
  if (rc == DW_OK) rc = merge_entries(c);
  if (rc == DW_OK) rc = require_confirmed(c);
  if (rc) return rc;
  const struct shard_map *source = map_from(c, m->import.source);
  if ((!source || !source->is_confirmed) && !m->shards[m->import.source].is_removed)
    return dw_fail(DW_CONFLICT, "the shard %s is not confirmed; run `dabbawal shard confirm`",
                   m->shards[m->import.source].name);
  const int self = source ? shard_map_find(source, name_of(m)) : -1;
  bool has_gained = false;
  EACH_SLOT(slot) {
    struct slot *s = &m->slots[slot];
    const struct slot *theirs = source ? &source->slots[slot] : NULL;
    if (s->state != SLOT_IMPORTING || !theirs || theirs->owner != self || theirs->generation < s->generation) continue;
    gain(c, s, theirs->generation);
    has_gained = true;
  }
  end_import(c, !has_gained);
  return DW_OK;
}

static int cleaned(const struct change *c) {
  EACH_CHOSEN_SLOT(slot, c) if (c->map->slots[slot].state == SLOT_GARBAGE) c->map->slots[slot].state = SLOT_FOREIGN;
  if (c->map->failed_attempt == c->step->attempt) c->map->failed_attempt = 0;
  finish_leaving(c->map);
  return DW_OK;
}

int shard_map_step(struct shard_map *m, const struct shard_step *step, struct shard_history history, dw_lsn lsn) {
  const struct change *c = &(struct change){m, step, history, lsn};
  if (!m->count && step->kind != SHARD_INIT && step->kind != SHARD_JOIN)
    return step->kind == SHARD_LEAVE ? DW_OK
                                     : dw_fail(DW_INVALID, "this cluster is not a shard; see `dabbawal shard init`");
  switch (step->kind) {
  case SHARD_INIT:
  case SHARD_JOIN: return become_shard(c);
  case SHARD_LOGIN: return set_login(c);
  case SHARD_PLAN: return plan(c);
  case SHARD_CANCEL: return cancel(c);
  case SHARD_REMOVE: return remove_self(c);
  case SHARD_LEAVE: return leave(c);
  case SHARD_REPLACE: return replace(c);
  case SHARD_CONFIRM: return confirm(c);
  case SHARD_CLAIM: return claim(c);
  case SHARD_ANNOUNCE: return announce(c);
  case SHARD_LEARN: return learn(c);
  case SHARD_BEGIN: return begin(c);
  case SHARD_READY: return change_phase(c, IMPORT_COPYING, IMPORT_READY);
  case SHARD_RESUME: return change_phase(c, IMPORT_READY, IMPORT_COPYING);
  case SHARD_ABANDON: return abandon(c);
  case SHARD_RELEASE: return release(c);
  case SHARD_RESOLVE: return resolve(c);
  case SHARD_CLEANED: return cleaned(c);
  }
  return dw_fail(DW_INVALID, "the step %d of the shard map is unknown", (int)step->kind);
}
