/* Asks a primary which keys its cluster has erased, for the commands that copy old data into it. */
#ifndef DW_CLI_ERASED_KEYS_H
#define DW_CLI_ERASED_KEYS_H

#include "engine/erasure/interface/filter.h"

#define ERASED_KEYS_MAX 256u /* in one request */

/* Set the first two members, and zero the rest. */
struct erased_keys {
  const char *address, *command; /* `command` is the CLI command's name, for a warning */
  struct resp_client *client;
  const struct resp_reader *reply;
  bool older_release, denied, probing, listed;
  struct buf records; /* of the listed erasures, sorted by id */
  bool has_records;
  struct buf asked;      /* the keys of the last request, each after its length as a size_t */
  uint64_t answers_hash; /* of that request */
  bool overtaken;        /* see erased_keys_recheck */
};
/* Sets one answer for each key. Fails if the user may not ask and the cluster has erasures. If the primary is too old
 * to tell, the answers are empty, and a warning is printed unless the cluster is known to have no erasures. */
int erased_keys_ask(struct erased_keys *, const struct slice *keys, size_t count, struct last_erasure *answers);
/* Call it after writing the keys of the last request. It asks again, and sets `overtaken` if an erasure of one of them
 * has come in between, because the write may then have followed the erasure. */
int erased_keys_recheck(struct erased_keys *);
/* Returns DW_CONFLICT, with the remedy as its message, if `overtaken` is set. */
int erased_keys_outcome(const struct erased_keys *);
/* Gets the position of an erasure's record. Returns false if the primary does not tell it to this user. */
bool erased_keys_find_record(struct erased_keys *, const char *id, dw_point *);
void erased_keys_close(struct erased_keys *);

#endif
