/* See prefetch.h. */
#include "engine/read/prefetch.h"

#include "engine/core/internal.h"
#include "engine/core/store_ref.h"
#include "engine/read/read.h"
#include "wal/base/index/key_hash.h"

bool prefetch_needed(dw_engine *e, const struct prefetch_set *have, uint8_t ns, const void *key, size_t klen) {
  struct read_key k;
  if (read_key(&k, ns, key, klen)) return false;
  const unsigned ticket = readers_enter(&e->readers);
  struct store *store = atomic_load(&e->store)->store;
  const bool needed = store->ops->prefetch && !store->ops->in_memory(store, k.internal, klen + 1);
  readers_leave(&e->readers, ticket);
  const struct prefetch_entry *entry = needed && have ? prefetch_set_find(have, k.internal, klen + 1) : NULL;
  read_key_free(&k);
  return needed && !(entry && entry->loaded);
}

uint64_t prefetch_hash(uint8_t ns, const void *key, size_t klen) {
  struct read_key k;
  if (read_key(&k, ns, key, klen)) return 0;
  const uint64_t hash = key_hash(k.internal, klen + 1);
  read_key_free(&k);
  return hash;
}

struct prefetch_entry *prefetch_add(struct prefetch_set *set, uint8_t ns, const void *key, size_t klen) {
  struct read_key k;
  if (read_key(&k, ns, key, klen)) return NULL;
  struct prefetch_entry *entry = prefetch_set_add(set, k.internal, klen + 1);
  read_key_free(&k);
  return entry;
}

bool prefetch_load(dw_engine *e, struct prefetch_set *set, struct prefetch_entry *entry) {
  unsigned ticket;
  struct store *store = store_enter(e, &ticket);
  const int rc = store->ops->prefetch ? store->ops->prefetch(store, set, entry) : DW_OK;
  store_leave(e, ticket);
  return rc != DW_WOULD_BLOCK;
}

/* A set could not keep a large value, so the write would read it twice. */
void prefetch_now(dw_engine *e, struct prefetch_set **set, uint8_t ns, const void *key, size_t klen) {
  if (engine_ours(e) || !prefetch_needed(e, NULL, ns, key, klen)) return;
  if (!is_primary(e) || engine_large_value(e, ns, key, klen) > PREFETCH_BYTES) return;
  if (!*set && !(*set = prefetch_set_create(PREFETCH_FEW_KEYS, PREFETCH_BYTES))) return;
  struct prefetch_entry *entry = prefetch_add(*set, ns, key, klen);
  if (entry) (void)prefetch_load(e, *set, entry);
}
