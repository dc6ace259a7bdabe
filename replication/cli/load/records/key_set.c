/* See key_set.h. The table uses linear probing, and 0 marks a free slot. A hash_index would need three times
 * the memory. */
#include "replication/cli/load/records/key_set.h"

#include <stdlib.h>

#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

static uint64_t *find_slot(const struct key_set *set, uint64_t hash) {
  size_t i = (size_t)hash & (set->size - 1);
  while (set->slots[i] && set->slots[i] != hash) i = (i + 1) & (set->size - 1);
  return &set->slots[i];
}

static int grow(struct key_set *set) {
  struct key_set larger = {.size = set->size ? 2 * set->size : 64, .count = set->count};
  larger.slots = calloc(larger.size, sizeof *larger.slots);
  if (!larger.slots) return dw_fail_nomem(larger.size * sizeof *larger.slots);
  for (size_t i = 0; i < set->size; i++)
    if (set->slots[i]) *find_slot(&larger, set->slots[i]) = set->slots[i];
  free(set->slots);
  *set = larger;
  return DW_OK;
}

int key_set_add(struct key_set *set, unsigned db, struct slice key, bool *found) {
  const int rc = set->count >= set->size / 8 * 5 ? grow(set) : DW_OK;
  if (rc) return rc;
  const uint64_t mixed = key_hash(key.data, key.n) + db, hash = mixed ? mixed : 1;
  uint64_t *slot = find_slot(set, hash);
  *found = *slot != 0;
  if (!*found && set->count < KEY_SET_MAX) {
    *slot = hash;
    set->count++;
  }
  return DW_OK;
}

void key_set_free(struct key_set *set) {
  free(set->slots);
  *set = (struct key_set){0};
}
