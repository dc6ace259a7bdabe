/* Who this directory is: the NODE file, the lock and the names inside a data directory.
 *
 *   DIR/LOCK          held (flock) while an engine has the directory open
 *   DIR/NODE          this file's struct, checksummed, replaced atomically; it names the active generation g
 *   DIR/store-%06u    the store of generation g
 *   DIR/store-%06u.N  the same, opened anew for the Nth time in a running engine: the highest N holds
 *   DIR/wal-%06u      the log of generation g
 *   DIR/DELAY         of a follower that lags on purpose: delay_file.h
 *   DIR/PLACE         where the directory was made, so that a copy knows that it is one: copy_detect.h
 *   DIR/UNVERIFIED    exists while the data is a copy that may lack confirmed writes: engine/role/history.h
 *   DIR/incoming/     a bootstrap on its way in (survives restarts, so that it can be resumed)
 *   DIR/checkpoints/  copies on their way out (removed at open)
 *
 * Replacing NODE is the one step that switches a follower from its old state to a bootstrapped one: whatever
 * other generation's folders are found at open are leftovers of a crash before or after that step, and go.
 */
#ifndef DW_IDENTITY_H
#define DW_IDENTITY_H

#include <stdbool.h>
#include <stdint.h>

#include "wal/base/env.h"
#include "wal/base/hash.h"

#define NODE_FILE_BYTES 128u
#define NODE_FILE_VERSION 3u

struct node_file {
  struct hash128 cluster_id;  /* zero: a follower that has not met its primary yet */
  struct hash128 incarnation; /* random, made with the directory; a wiped directory gets another one */
  uint64_t node_id;
  uint32_t generation; /* 1, then +1 per bootstrap */
  uint64_t created_wall_ns;
  uint64_t promised_epoch; /* nothing below it is followed or acknowledged any more; 0: no promise */
  uint64_t promised_node;  /* whom it was promised to; 0 with no promise */
  uint64_t own_epoch;      /* the last one begun by this directory, also if its record has left the log since; 0: none */
  bool follows;            /* made as a follower, or told to follow, and has begun no epoch since */
  bool removed;            /* this incarnation was removed from the cluster (engine/role/removed.h) */
  uint64_t lacks_lsn, lacks_epoch; /* it had the log up to here, and a checkpoint from before that took its place: until
                                      that is here again its word is worth nothing. 0: nothing is lacking */
};

/* Copies the fields that change while a node is open. Threads read the others without a lock, so assigning the whole
 * struct would be a data race. The cluster id and the generation are written only if they differ. */
void node_file_update(struct node_file *to, const struct node_file *from);

void node_file_encode(const struct node_file *, uint8_t out[NODE_FILE_BYTES]);
/* DW_CORRUPT, or DW_UNSUPPORTED for a newer version. */
int node_file_decode(const uint8_t *in, size_t n, struct node_file *);

/* Reads DIR/NODE. DW_NOT_FOUND: DIR is empty (but for LOCK), a new directory. DW_INVALID: it holds other files, so it is
 * not ours. */
int node_file_load(struct env *, const char *dir, struct node_file *);
/* Likewise, beside files that the program keeps there itself: their names, ended by NULL; or NULL. */
int node_file_load_beside(struct env *, const char *dir, const char *const *own, struct node_file *);
/* Another incarnation, and this node id or, with 0, a random one. What it has promised, and which epochs it has begun, holds on.
 * The new incarnation is not a removed one. */
int node_file_renew(struct env *, struct node_file *, uint64_t node_id);
/* own_epoch; but 0 where the very first opening has died before there was a log: such a node has still to begin its cluster. */
uint64_t node_epoch_begun(struct env *, const char *dir, const struct node_file *);
int node_file_save(struct env *, const char *dir, const struct node_file *);

/* Removes folders of other generations, stores that were not complete, and outgoing checkpoints. *delayed: it has met DIR/DELAY. */
int node_dir_clean(struct env *, const char *dir, uint32_t generation, bool *delayed);
/* Gives the store that holds the plain name, number 0, and removes the others. None may be open. */
int store_dirs_settle(struct env *, const char *dir, uint32_t generation);
/* malloc'd: the store that holds just now, where nothing is to be changed. */
int store_dir_present(struct env *, const char *dir, uint32_t generation, char **path);

/* malloc'd "dir/name"; NULL: no memory (message set). */
char *path_join(const char *dir, const char *name);
/* These act on the file `name` in `dir`, and return DW_NO_MEMORY or the environment's errors. */
int state_file_exists(struct env *, const char *dir, const char *name, bool *exists);
int state_file_delete(struct env *, const char *dir, const char *name); /* durably; DW_OK if it does not exist */
/* malloc'd "dir/prefix-%06u". */
char *path_generation(const char *dir, const char *prefix, uint32_t generation);
/* malloc'd: a store that was opened anew, and one that is being made. */
char *path_store(const char *dir, uint32_t generation, uint32_t number);
char *path_store_new(const char *dir, uint32_t generation);

#endif
