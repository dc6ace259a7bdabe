/* Reference counting for the engine's store, which a bootstrap or a reopen can replace while readers use it. */
#ifndef DW_ENGINE_CORE_STORE_REF_H
#define DW_ENGINE_CORE_STORE_REF_H

#include "engine/core/engine.h"

/* An iterator keeps the store that it was created on, even after the engine has switched to another store. */
struct store_ref {
  atomic_uint refs;
  struct store *store;
  struct env *env;
  bool delete_on_release; /* the last reference removes the store's directory */
  char dir[];
};

/* Takes ownership of the store on success. Returns NULL if there is no memory. */
struct store_ref *store_ref_create(struct env *, struct store *, const char *dir);
/* Returns a new reference to the current store. */
struct store_ref *store_ref_get(dw_engine *);
void store_ref_put(struct store_ref *);

/* Returns the current store, which stays valid until store_leave is called with the same ticket. Uses no lock and no
 * counter that readers share. */
struct store *store_enter(dw_engine *, unsigned *ticket);
void store_leave(dw_engine *, unsigned ticket);

/* Installs another store and returns the old one, which the caller passes to store_retire. Requires mu. */
REQUIRES_MU struct store_ref *store_replace(dw_engine *, struct store_ref *);
/* Waits until no reader is inside the replaced store, then drops the reference. Accepts NULL. The caller must not hold
 * mu, because a reader may be waiting for a hung disk. */
void store_retire(dw_engine *, struct store_ref *replaced);

#endif
