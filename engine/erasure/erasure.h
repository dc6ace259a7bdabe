/* Erasure, for the rest of the engine and for replication. engine/erasure/README.md has the design.
 *
 *   erase.c      dw_erase deletes the keys and logs the record (record.h, table.c)
 *   filter.c     keeps erased data from the readers of old data (interface/filter.h)
 *   recent.c     refuses a write of old data if its key has just been erased
 *   log_search.c finds the erasures that are in a log and not yet in a store
 *   job.c        the background job; on the primary it carries out the decisions of progress.h
 *   cleanup.c    deletes the other records that hold the keys; linked_keys.c has the part for linked keys
 *   later_writes.c  finds what a restore must keep of erased keys
 *   lost.c       notices and applies the erasures that a start from older data has lost
 *   links.c      exchanges the records with linked clusters; arrivals.c keeps out the erased data that links bring
 *   shards/      deletes a shard's copies of foreign keys, and passes the records of erasures on to other shards
 *   purge.c      each node removes the deleted data from its own files; diverged_files.c has the part for DIR/diverged
 *
 * Any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_ERASURE_ERASURE_H
#define DW_ENGINE_ERASURE_ERASURE_H

#include "dabbawal_erasure.h"
#include "dabbawal_collections.h"
#include "engine/erasure/record.h"
#include "engine/conditional/conditional_write.h"
#include "engine/shard/shard_map.h"

/* ---- for a restore --------------------------------------------------------------------------------- */

struct later_writes;

/* Erasures from another timeline that are older than the last restored commit. */
struct concurrent_erasures {
  struct erasure_set set;
  /* Calls later_writes_add_block for all restored commits after this time. Returns DW_NOT_FOUND if it cannot; the
   * erasures are then not applied. */
  int (*read_log)(void *arg, uint64_t after_ms, struct later_writes *);
  void *arg;
  dw_lsn last_lsn;    /* of the restored commits */
  uint64_t keys_kept; /* out: those that keep later writes */
  bool by_clocks;     /* in and out: an erasure that is applied is known to come from another timeline */
};

struct reapplied_erasures {
  uint64_t count;
  uint64_t keys;      /* UINT64_MAX if one came from a linked cluster, because those keys are not counted */
  bool keeps_records; /* an open erasure cannot remove some records of linked counters yet */
};
/* For a restored primary that has no other user. Applies the erasures that it lacks or has not finished. `concurrent`
 * may be NULL. The caller must then rewrite the store and drop the log. */
int erasures_reapply(dw_engine *, const struct erasure_set *later, struct concurrent_erasures *concurrent,
                     struct reapplied_erasures *);

/* ---- for replication ------------------------------------------------------------------------------- */

/* Begins an erasure that names no key. All nodes then purge their files of everything that has been deleted, and the
 * tokens lose their replies. Blocks like dw_erase, and has its errors. */
int erasure_purge_files(dw_engine *);
/* Like dw_erase. The tag may be NULL; see part_set_tag in interface/parts.h. */
int erasure_erase_part(dw_engine *, const dw_write_options *, const void *key, size_t klen, unsigned flags,
                       const uint8_t *tag, dw_erasure *out);
/* This node has purged its files of everything that was deleted before the commit with this LSN. */
dw_lsn erasures_purged_lsn(dw_engine *);
/* Stores what another node has reported for itself and its own followers. */
void erasures_note_node(dw_engine *, uint64_t node_id, dw_lsn purged_lsn);

/* Adds the erasures that have changed after *lsn to the set, and advances *lsn. The snapshot may be NULL. */
int erasures_changed(dw_engine *, dw_snapshot *, dw_lsn *lsn, struct erasure_set *);
/* Adds the records that moves have brought, and those of removed shards. Errors: DW_NO_MEMORY, and those of reading the
 * store. */
int erasures_inherited(dw_engine *, struct erasure_set *);
/* Fills the empty list with a struct part_record for each of the shard's own and inherited parts, as after
 * parts_drop_duplicates. The caller frees it, also after an error. The errors are those of erasures_inherited. */
int erasures_parts(dw_engine *, struct buf *list);

/* True on a primary that has an open erasure. Does no I/O. */
bool erasures_in_progress(dw_engine *);
/* Like dw_erasure_list, but reads only the open erasures. Sets *total to the number of all erasures. */
int erasures_list_open(dw_engine *, dw_erasure *out, size_t cap, size_t *count, uint64_t *total, uint64_t *oldest_ms);
/* Returns when the newest erasure was recorded in this cluster, in ms since the Unix epoch, or 0. */
uint64_t erasures_last_ms(dw_engine *);

/* Visits, once each, the other clusters that may have had an erasure's keys and have not confirmed their purge. Without
 * an id, it checks all erasures. */
typedef int (*unpurged_cluster_fn)(void *arg, const char *name, bool forgotten, uint64_t erasures);
int erasure_each_unpurged_cluster(dw_engine *, const struct hash128 *id, unpurged_cluster_fn, void *arg);

struct kept_keys {
  char id[DW_ERASURE_ID_BYTES]; /* must be first */
  uint64_t count;
};
/* Fills an empty list with one for each erasure for which dw_erasure_kept_keys is not 0. The caller frees it. */
int erasures_kept_keys(dw_engine *, struct buf *list);
uint64_t kept_keys_of(const struct buf *list, const char *id);
/* Gets this shard's name if it knows of other shards, also removed ones, and otherwise "". Errors: DW_NO_MEMORY. */
int erasure_get_shard(dw_engine *, char name[SHARD_NAME_BYTES]);
const char *erasure_state_name(dw_erasure_state);

#endif
