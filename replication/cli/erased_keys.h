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
  struct buf records; /* of the listed erasures, sorted by id */
  bool has_records;
  char mark[48]; /* from before the last request; empty if the primary gives none */
  bool wrote_unguarded;
};
/* Sets one answer for each key. Fails if the user may not ask and the cluster has erasures. If the primary is too old
 * to tell, the answers are empty, and a warning is printed unless the cluster is known to have no erasures. */
int erased_keys_ask(struct erased_keys *, const struct slice *keys, size_t count, struct last_erasure *answers);
/* Appends a RESP command that writes a key of the last request, in a form that the primary refuses if the key has been
 * erased since. Returns DW_OK or DW_NO_MEMORY. */
int erased_keys_guard(struct erased_keys *, struct slice command, struct buf *out);
int erased_keys_guard_words(struct erased_keys *, size_t argc, const void *const *argv, const size_t *argl,
                            struct buf *out);
enum guard_refusal {
  NOT_REFUSED,
  REFUSED_AS_ERASED,
  REFUSED_FOR_RECHECK /* so are all later writes, until the next erased_keys_ask */
};
enum guard_refusal erased_keys_refusal(const struct resp_reader *);
#define GUARDED_ATTEMPTS 10u /* a tool gives up if the same writes are refused this often */
/* Gets the position of an erasure's record. Returns false if the primary does not tell it to this user. */
bool erased_keys_find_record(struct erased_keys *, const char *id, dw_point *);
/* Prints a warning if the primary could not guard the writes and has any erasure. Keeps this thread's error. */
void erased_keys_close(struct erased_keys *);

#endif
