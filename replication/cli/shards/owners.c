/* See owners.h. */
#include "replication/cli/shards/owners.h"

#include <stdlib.h>
#include <string.h>

#include "engine/shard/shard.h"
#include "wal/base/service/clock.h"

#define HAND_OVER_MS 10000u
#define PAUSE_MS 20u

/* The entry of an unconfirmed shard has the addresses of the original. */
static int look_past_router(const char *router, const struct shard_map *map, struct deployment **out) {
  const struct shard_entry *own = &map->shards[map->self];
  const int rc = map->is_confirmed ? deployment_look(own->addresses, out) : shard_fail_unconfirmed(own->name, router);
  return rc || *out ? rc : dw_fail(DW_INVALID, "the shard behind the router %s is no longer a shard", router);
}

int owners_look(const char *node, unsigned timeout_ms, struct deployment **out) {
  struct shard_map *map;
  bool from_router;
  *out = NULL;
  int rc = server_read_map(node, timeout_ms, &map, &from_router);
  if (map) rc = from_router ? look_past_router(node, map, out) : deployment_look(node, out);
  free(map);
  if (!*out || (rc = deployment_check_named(*out)) == DW_OK) return rc;
  deployment_free(*out);
  *out = NULL;
  return rc;
}

static int check_one_owner_each(const struct deployment *d) {
  unsigned served = 0;
  const int rc = deployment_check_complete(d);
  for (size_t i = 0; rc == DW_OK && i < d->count; i++) served += shard_map_slots(d->shards[i].map, SLOT_OWNED, NULL);
  return rc || served == SLOT_COUNT
             ? rc
             : dw_fail(DW_CONFLICT, "several shards claim the same slots; see dabbawal shard status");
}

int owners_find(const char *node, unsigned timeout_ms, struct deployment **out) {
  for (const uint64_t until_ms = monotonic_ms() + HAND_OVER_MS;; sleep_ms(PAUSE_MS)) {
    int rc = owners_look(node, timeout_ms, out);
    if (rc || !*out || (rc = check_one_owner_each(*out)) == DW_OK) return rc;
    deployment_free(*out);
    *out = NULL;
    if (rc != DW_CONFLICT || monotonic_ms() >= until_ms) return rc;
  }
}

static bool stayed(const struct deployment *before, const struct deployment *after, unsigned slot) {
  return before->shards[before->server[slot]].map->slots[slot].generation ==
         after->shards[after->server[slot]].map->slots[slot].generation;
}

static int find_again(const char *node, unsigned timeout_ms, struct deployment **out) {
  const int rc = owners_find(node, timeout_ms, out);
  if (rc || *out) return rc;
  dw_fail(DW_INVALID, "%s is no longer a shard", node);
  return DW_INVALID;
}

int owners_refresh(const char *node, unsigned timeout_ms, struct deployment **d, bool *moved) {
  struct deployment *now;
  const int rc = find_again(node, timeout_ms, &now);
  *moved = false;
  if (rc) return rc;
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) *moved |= !stayed(*d, now, slot);
  deployment_free(*d);
  *d = now;
  return DW_OK;
}

int owners_fail_moving(void) {
  return dw_fail(DW_CONFLICT, "slots keep moving between the shards; try again when the moves have ended");
}

bool owner_is_unchanged(const struct shard_map *before, const struct shard_map *after) {
  return after->is_confirmed && before->last_gain == after->last_gain &&
         shard_map_slots(before, SLOT_OWNED, NULL) == shard_map_slots(after, SLOT_OWNED, NULL);
}

/* ---- visits ------------------------------------------------------------------------------------------ */

struct tour {
  const char *node;
  unsigned timeout_ms, repeats;
  struct deployment *owners;
  struct slot_set left;
};

/* Visits the owner of the first slot that is left. */
static int visit_next(struct tour *t, owner_visit_fn visit, void *arg) {
  struct slot_set slots = {0}, left = {0};
  struct deployment *now;
  unsigned first = 0;
  while (!slot_set_has(&t->left, first)) first++;
  const uint8_t *server = t->owners->server;
  const struct deployed_shard *s = &t->owners->shards[server[first]];
  for (unsigned slot = first; slot < SLOT_COUNT; slot++)
    if (slot_set_has(&t->left, slot)) slot_set_add(server[slot] == server[first] ? &slots : &left, slot);
  int rc = visit(arg, s->primary, s->entry.name, &slots);
  const bool was_redirected = rc == DW_WRONG_SHARD;
  if (was_redirected) sleep_ms(PAUSE_MS * t->repeats); /* a redirect may precede the map that explains it */
  if ((rc && !was_redirected) || (rc = find_again(t->node, t->timeout_ms, &now))) return rc;
  bool repeats = false;
  for (unsigned slot = first; slot < SLOT_COUNT; slot++) {
    if (!slot_set_has(&slots, slot) || (!was_redirected && stayed(t->owners, now, slot))) continue;
    slot_set_add(&left, slot);
    repeats = true;
  }
  deployment_free(t->owners);
  t->owners = now;
  t->left = left;
  return (t->repeats += repeats) < OWNERS_ATTEMPTS ? DW_OK : owners_fail_moving();
}

int owners_visit(const char *node, unsigned timeout_ms, const struct slot_set *slots, owner_visit_fn visit, void *arg) {
  struct tour t = {.node = node, .timeout_ms = timeout_ms};
  memset(&t.left, 0xff, sizeof t.left);
  if (slots) t.left = *slots;
  int rc = owners_find(node, timeout_ms, &t.owners);
  if (rc || !t.owners) return rc ? rc : visit(arg, node, NULL, &t.left);
  while (rc == DW_OK && slot_set_count(&t.left)) rc = visit_next(&t, visit, arg);
  deployment_free(t.owners);
  return rc;
}

/* ---- one shard --------------------------------------------------------------------------------------- */

/* Frees the map, which may be NULL. */
static int describe_part(int rc, struct shard_map *map, struct shard_part *out) {
  *out = (struct shard_part){.slot_count = SLOT_COUNT};
  memset(&out->slots, 0xff, sizeof out->slots);
  if (rc == DW_OK && map && map->count) {
    memcpy(out->name, map->shards[map->self].name, sizeof out->name);
    out->slot_count = shard_map_slots(map, SLOT_OWNED, &out->slots);
  }
  free(map);
  return rc;
}

int shard_part_of_engine(dw_engine *e, struct shard_part *out) {
  if (!shard_in_use(e)) return describe_part(DW_OK, NULL, out);
  struct shard_map *map = shard_map_create();
  return describe_part(map ? shard_map_read(e, map) : DW_NO_MEMORY, map, out);
}

int shard_part_of_node(const char *address, struct shard_part *out) {
  struct shard_map *map;
  const int rc = cluster_read_map(address, &map);
  return describe_part(rc, map, out);
}
