/* Finds out which of a node's files need which data key. Key id 0 stands for user data that is not encrypted. */
#ifndef DW_ENGINE_ENCRYPTION_KEY_USAGE_H
#define DW_ENGINE_ENCRYPTION_KEY_USAGE_H

#include "dabbawal.h"
#include "wal/base/bytes.h"
#include "wal/wal.h"

/* Is called once for each key that the file or object `name` needs. A result other than DW_OK ends the search. */
typedef int key_usage_fn(void *arg, const char *name, uint64_t key_id);

/* Reports each key of a file once. Set `visit` and `arg`, zero the rest, and call buf_free on `seen` at the end. */
struct key_usage {
  key_usage_fn *visit;
  void *arg;
  char name[200];  /* of the last file */
  struct buf seen; /* its keys */
};
int key_usage_add(struct key_usage *, const char *name, uint64_t key_id);
int key_usage_add_block(struct key_usage *, const char *name,
                        const struct wal_block *); /* skips blocks without user data */

/* Visits the store's files, the log segments and the files of diverged writes, by their names in the data directory.
 * Blocks while it reads the whole log. Any thread. */
int key_usage_of_engine(dw_engine *, key_usage_fn *, void *arg);

/* Gets the bytes of store files that await rewriting, as of a few seconds ago. Both are 0 without a data key. */
void key_usage_store_backlog(dw_engine *, uint64_t *plain_bytes, uint64_t *old_key_bytes);

#endif
