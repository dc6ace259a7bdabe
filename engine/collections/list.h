/* Lists. The elements have consecutive positions, so an index leads directly to a record. Inserting or removing in the
 * middle moves the elements between that place and the nearer end.
 *
 * Indexes count from 0 and must be in range. An element that is read is valid until the next read or change of the
 * list. An element that is written must not be from the same list, except for the result of list_pop or list_get that
 * is passed straight to list_push. */
#ifndef DW_ENGINE_COLLECTIONS_LIST_H
#define DW_ENGINE_COLLECTIONS_LIST_H

#include "engine/collections/collection.h"

enum list_end { LIST_LEFT, LIST_RIGHT };

int list_get(struct collection *, uint64_t index, struct slice *element);
int list_set(struct collection *, uint64_t index, struct slice element);
int list_push(struct collection *, enum list_end, struct slice element);
int list_pop(struct collection *, enum list_end, struct slice *element);    /* the list must not be empty */
int list_insert(struct collection *, uint64_t index, struct slice element); /* `index` may equal the count */
int list_remove(struct collection *, const uint64_t *indexes, size_t n);    /* the indexes must be ascending */
/* Keeps only `count` elements from `index` on. The cost is that of the kept or the removed part, whichever is less. */
int list_trim(struct collection *, uint64_t index, uint64_t count);

/* Returns the position of the first element. Each element's record has its position, and LPUSH counts downwards. */
int64_t list_first_position(const struct collection *);
/* Parses the key of an element's record. Returns false if it is not one. */
bool list_parse_key(struct slice key, int64_t *position);

#endif
