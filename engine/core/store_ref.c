/* The counted store handle: readers and iterators keep the store that they started on while a bootstrap swaps in
 * another.
 *
 * An iterator holds a reference. A get holds none: a counter, or a lock, that all readers share goes from core to core
 * with every read. It only counts itself in and out (readers.h), and who takes the store away waits for those.
 */
#include "engine/core/store_ref.h"

#include <stdlib.h>
#include <string.h>

#include "engine/core/internal.h"
#include "wal/base/status.h"

struct store_ref *store_ref_create(struct env *env, struct store *store, const char *dir) {
  size_t n = strlen(dir) + 1;
  struct store_ref *ref = malloc(sizeof *ref + n);
  if (!ref) {
    dw_fail_nomem(sizeof *ref + n);
    return NULL;
  }
  *ref = (struct store_ref){.store = store, .env = env};
  memcpy(ref->dir, dir, n);
  atomic_init(&ref->refs, 1);
  return ref;
}

struct store *store_enter(dw_engine *e, unsigned *ticket) {
  *ticket = readers_enter(&e->readers);
  return atomic_load(&e->store)->store;
}

void store_leave(dw_engine *e, unsigned ticket) {
  readers_leave(&e->readers, ticket);
}

struct store_ref *store_replace(dw_engine *e, struct store_ref *by) {
  atomic_fetch_add(&e->users_changes, 1);
  struct store_ref *replaced = atomic_exchange(&e->store, by);
  atomic_fetch_add(&e->users_changes, 1);
  return replaced;
}

const atomic_uint_fast64_t *engine_users_changes(dw_engine *e) {
  return &e->users_changes;
}

static int see_nothing(void *arg, const char *val, size_t n) {
  (void)arg, (void)val, (void)n;
  return DW_OK;
}

bool engine_has_users(dw_engine *e) {
  static const char key = USERS_STAMP_KEY;
  return engine_format(e) >= 2 && engine_look(e, NULL, NS_USERS, &key, 1, see_nothing, NULL) != DW_NOT_FOUND;
}

void store_retire(dw_engine *e, struct store_ref *replaced) {
  if (!replaced) return;
  pthread_mutex_lock(&e->retire_mu);
  readers_await(&e->readers);
  pthread_mutex_unlock(&e->retire_mu);
  store_ref_put(replaced);
}

struct store_ref *store_ref_get(dw_engine *e) {
  unsigned ticket = readers_enter(&e->readers);
  struct store_ref *ref = atomic_load(&e->store);
  atomic_fetch_add_explicit(&ref->refs, 1, memory_order_relaxed);
  readers_leave(&e->readers, ticket);
  return ref;
}

void store_ref_put(struct store_ref *ref) {
  if (!ref || atomic_fetch_sub_explicit(&ref->refs, 1, memory_order_acq_rel) != 1) return;
  ref->store->ops->close(ref->store);
  if (ref->delete_on_release) (void)env_remove_tree(ref->env, ref->dir); /* else removed at the next open */
  free(ref);
}
