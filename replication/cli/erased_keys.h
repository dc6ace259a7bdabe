/* Asks a primary which keys its cluster has erased, for the commands that copy old data into it. */
#ifndef DW_CLI_ERASED_KEYS_H
#define DW_CLI_ERASED_KEYS_H

#include "engine/erasure/interface/filter.h"

#define ERASED_KEYS_MAX 256u /* in one request */

struct resp_reader;

/* Set the first two members, and zero the rest. */
struct erased_keys {
  const char *address, *command; /* `command` is the CLI command's name, for a warning */
  struct resp_client *client;
  const struct resp_reader *reply;
  bool older_release, denied, probing, listed;
  int listed_count;   /* the erasures that an older release had at first, or -1 */
  struct buf records; /* of the listed erasures, sorted by id */
  bool has_records;
  char mark[48]; /* from before the last request; empty if the primary gives none */
  /* Without a mark, the last request is kept, and repeated after the writes. */
  struct buf asked; /* each key follows its length */
  uint64_t answers_hash;
  bool wrote_any, wrote_unguarded, may_have_undone_erasure;
};
/* Sets one answer for each key. Fails if the user may not ask and the cluster has erasures. If the primary is too old
 * to tell, the answers are empty, and a warning is printed unless the cluster is known to have no erasures. */
int erased_keys_ask(struct erased_keys *, const struct slice *keys, size_t count, struct last_erasure *answers);
/* Wraps the last RESP command in `out`, which begins at `at` and writes a key of the last request. The primary then
 * refuses it if the key has been erased since. Returns DW_OK or DW_NO_MEMORY. */
int erased_keys_guard(struct erased_keys *, struct buf *out, size_t at);
enum guard_refusal {
  NOT_REFUSED,
  REFUSED_AS_ERASED,
  REFUSED_FOR_RECHECK /* so are all later writes, until the next erased_keys_ask */
};
enum guard_refusal erased_keys_refusal(const struct resp_reader *);
/* Fails if a tool has repeated the same writes too often. The first attempt is 0. */
int erased_keys_may_try(unsigned attempt);
/* Gets the position of an erasure's record. Returns false if the primary does not tell it to this user. */
bool erased_keys_find_record(struct erased_keys *, const char *id, dw_point *);
/* Returns false, and prints why, if a write without the guard may have brought an erased key back. The command must
 * then fail. Keeps this thread's error. */
bool erased_keys_close(struct erased_keys *);

#endif
