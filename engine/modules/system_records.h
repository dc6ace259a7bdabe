/* System records: settings that take effect when they are appended to a node's log, committed or not.
 *
 * A record is the value of one key, and each block that writes it carries the record's feature flag. The newest one in
 * the store and the log is in effect, so truncating the log takes a record back. The engine always works in two steps:
 * it finds and decodes the records before it changes the log, which may fail, and installs them afterwards, which may
 * not. `mu` is the engine's commit mutex. */
#ifndef DW_ENGINE_MODULES_SYSTEM_RECORDS_H
#define DW_ENGINE_MODULES_SYSTEM_RECORDS_H

#include "engine/modules/modules.h"
#include "wal/wal.h"

struct store;

/* The caller sets the first four members and zeroes the rest. It ends the search with system_records_free. */
struct record_search {
  dw_engine *engine;
  struct hash128 cluster_id;
  uint32_t features; /* selects the records to look for */
  bool received;     /* the blocks come from another node */

  dw_lsn lsn;    /* of the record that is being decoded */
  bool complete; /* the search began in a store, so a record that it has not found does not exist */
  struct found_record found[MODULE_COUNT];
};

struct system_record {
  uint32_t feature; /* a BLOCK_FEATURE_* */
  uint8_t ns;
  const char *key; /* at most 15 bytes */
  /* May be NULL. Sees each block that has the feature flag, before the block is searched. Returns DW_OK, DW_NOT_FOUND
   * to skip the block, or an error. */
  int (*check_block)(dw_engine *, const struct wal_block *);
  /* Sets *decoded to one allocation, which the engine frees, also after an error. Leaving it NULL ignores the record.
   * Runs without mu. Any lasting effect must be harmless if the record is never installed. */
  int (*decode)(const struct record_search *, const char *value, size_t n, void **decoded);
  /* Puts the record into effect; NULL means that there is none. It stays valid until the next call has returned. Runs
   * with mu, or while the engine opens. */
  void (*install)(dw_engine *, const void *decoded);
};

/* These two may read the disk, so call them without mu. Errors: those of the records' functions, DW_CORRUPT, DW_IO,
 * DW_NO_MEMORY. */

/* Searches a store, and then the log from the store's position up to LSN `upto`. `wal` may be NULL. */
int system_records_find(struct record_search *, struct store *, struct wal *, const struct wal_pos *from, dw_lsn upto);
/* Searches a block that is about to be appended at this LSN. */
int system_records_find_in(struct record_search *, const struct wal_block *, dw_lsn);

/* Returns the features of the installed records that a truncation after this LSN removes. Requires mu. */
uint32_t system_records_after(const struct modules *, dw_lsn);
/* Installs what the search has found, and leaves the replaced records in it. Requires mu, except at open. */
void system_records_install(struct modules *, struct record_search *);
void system_records_free(struct record_search *);

/* Calls `visit` with each value that the block puts under the key, until that returns an error. Any thread. */
int block_each_put(const struct wal_block *, uint8_t ns, const char *key,
                   int (*visit)(void *arg, const char *value, size_t n), void *arg);

#endif
