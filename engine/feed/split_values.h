/* Gets the value that a commit has given to a split string. The commit logs only the bytes that it adds.
 *
 * A feed keeps the values that it has sent last, and extends those. For another string it reads the earlier bytes from
 * the store, which has them until the key is deleted or replaced. */
#ifndef DW_ENGINE_FEED_SPLIT_VALUES_H
#define DW_ENGINE_FEED_SPLIT_VALUES_H

#include "engine/collections/changes.h"
#include "engine/collections/split_string.h"

#define SPLIT_VALUES_MAX 256u

/* Zero-initialize the struct. */
struct split_values {
  struct split_value {
    struct split_string string;
    struct buf bytes;
  } at[SPLIT_VALUES_MAX]; /* the most recently used one comes first */
  size_t count;
  dw_lsn lsn; /* of the last commit */
};

/* Call it for each commit. A feed that has gone back forgets the values, because they may be from another history. */
void split_values_begin_commit(struct split_values *, dw_lsn);
/* Each of these sets *value, which is valid until the next call. The first returns DW_NOT_FOUND if the value needs the
 * store. Call the second only then, with a snapshot that includes the commit; it returns DW_NOT_FOUND if the bytes are
 * gone. */
int split_values_extend(struct split_values *, const struct change *, struct slice *value);
int split_values_load(struct split_values *, dw_snapshot *, struct slice *value);
void split_values_free(struct split_values *);

#endif
