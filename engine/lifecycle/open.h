/* The steps of opening that read-only open, reopen and bootstrap also use. */
#ifndef DW_ENGINE_LIFECYCLE_OPEN_H
#define DW_ENGINE_LIFECYCLE_OPEN_H

#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"

/* Opens a handle to the data directory, so that renaming the directory does not affect the engine. Sets `dir`. */
int engine_hold_directory(dw_engine *);
int engine_open_store(dw_engine *, const char *dir, bool must_exist, struct store **);
/* Opens or creates the log of the generation that `of` names. */
int engine_open_wal(dw_engine *, const struct node_file *of, const struct wal_pos *base,
                    const struct wal_pos *must_reach, struct wal_recovery *, struct wal **);

/* Installs the store's system records, except the key record, which could change the key ring. Ignores errors. */
void engine_load_stored_records(dw_engine *);

#endif
