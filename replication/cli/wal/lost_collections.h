/* For `diverged replay`: the net effect of a file's commits on each collection, and the commands that repeat it.
 *
 * The new primary's collection may have changed too, so the effect is a set of elements to add or remove, never the
 * stored records. An element that the file adds to a list or stream and later removes is not added. A change that the
 * file does not show fully, such as the pop of an older element, is counted as skipped. All elements are kept in
 * memory. Functions that return int return DW_OK or DW_NO_MEMORY, or pass on the error of a callback. */
#ifndef DW_CLI_WAL_LOST_COLLECTIONS_H
#define DW_CLI_WAL_LOST_COLLECTIONS_H

#include "engine/collections/changes.h"

struct treap_node;

struct lost_collection {
  uint8_t type;
  bool replaces;    /* the key is deleted first */
  bool sets_expiry; /* the file changes the expiry time */
  uint64_t deadline_ms, count;
  uint64_t skipped;            /* the number of commands that cannot be repeated fully */
  bool may_return;             /* a link may bring some of them back */
  uint64_t skipped_operations; /* bit n stands for the collection_operation n */
  struct treap_node *elements;
};

/* Zero-initialize it. A `key` below begins with its namespace byte. */
struct lost_collections {
  struct treap_node *by_key;
};
void lost_collections_free(struct lost_collections *);

/* Adds a CHANGE_COLLECTION that was logged at wall_ms. Sets *renamed if it is a rename that can be repeated; the caller
 * then treats the old key as deleted. If its commit is `linked`, a change that would count twice is only listed,
 * because a link may bring it back. */
int lost_collections_add(struct lost_collections *, const struct change *, uint64_t wall_ms, bool linked,
                         bool *renamed);
/* Takes a CHANGE_COLLECTION that is not replayed, so that no sum includes it. If the new primary has made it too
 * (`is_done`), earlier changes of the same fields count as skipped, because they would undo it. */
int lost_collection_leave_out(struct lost_collection *, const struct change *, bool is_done);
int lost_collections_forget(struct lost_collections *, struct slice key); /* the key was deleted or overwritten */
struct lost_collection *lost_collections_find(const struct lost_collections *, struct slice key); /* or NULL */

void lost_collection_count(const struct lost_collection *, uint64_t *written, uint64_t *removed);

struct lost_command {
  struct slice bytes;
  bool may_fail;        /* the collection's current contents can make it fail, as with an increment */
  bool if_new;          /* it returns 0 if the element exists, and leaves that alone */
  struct slice element; /* if `data` is not NULL, a second run would add this element or increment again */
};
typedef int (*lost_command_fn)(void *arg, const struct lost_command *);
/* The key's state on the new primary. */
enum target_key {
  KEY_EXISTS,
  KEY_IS_MISSING,
  KEY_MUST_BE_SPARED /* it is missing, and what another client writes to it meanwhile must stay */
};
/* Passes the commands to `send`. `key` has no namespace byte here. */
int lost_collection_write(const struct lost_collection *, struct slice key, enum target_key, lost_command_fn send,
                          void *arg);

#endif
