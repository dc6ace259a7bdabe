/* The records of a collection: a private key-value space on which each type builds its structure. Its functions work
 * the same way for small and large collections. The first byte of a record's key says what kind of record it is. */
#ifndef DW_ENGINE_COLLECTIONS_RECORDS_H
#define DW_ENGINE_COLLECTIONS_RECORDS_H

#include "engine/collections/collection.h"
#include "wal/base/status.h"

#define RECORD_KEY_BYTES 1024u /* the longest key */
/* Other writers wait while a commit is logged and applied. A collection with `may_stage` keeps its commits this small.
 */
#define STAGE_RECORDS 16384u
#define STAGE_BYTES (2u << 20)

#define STATE_COUNTS_GENERATION 0 /* in the `state` of a sorted set */

enum record_kind {
  RECORD_FIELD = 'e',      /* map.c */
  RECORD_LONG_FIELD = 'h', /* map.c */
  RECORD_SLOT = 's',       /* map.c */
  RECORD_ITEM = 'i',       /* list.c */
  RECORD_PIECE = 'p',      /* split_string.c */
  RECORD_COUNTS = 'c',     /* tree_counts.c */
  RECORD_PAGE = 't'        /* tree.c. Streams use upper-case letters */
};

/* Returns DW_NOT_FOUND if there is no such record. The value is valid until the next read of the collection, and may
 * be passed to records_put. */
int records_get(struct collection *, struct slice key, struct slice *value);
/* Visits the records of these kinds in the store's order, which is many times faster than looking each one up. That is
 * possible only on a worker, and for a large collection that this write has not changed. The last kind must be below
 * 255. Returns the first error of `visit`. */
bool records_may_scan(const struct collection *);
typedef int (*record_visit_fn)(void *arg, struct slice key, struct slice value);
int records_scan(const struct collection *, uint8_t first_kind, uint8_t last_kind, record_visit_fn visit, void *arg);
/* Stores the concatenation of `count` parts. Call records_make_room first, unless the value is no larger than before.
 */
int records_put(struct collection *, struct slice key, const struct slice *parts, size_t count);
int records_delete(struct collection *, struct slice key);
/* Deletes the record, but logs a put of these parts first. That tells readers of the log what the record was. */
int records_put_and_delete(struct collection *, struct slice key, const struct slice *parts, size_t count);

/* Returns true if the collection is large, or can stay small with one more element of about this size. */
bool records_fit(const struct collection *, size_t bytes);
/* Makes the collection large unless records_fit. Not for maps, which must also build their slots. */
int records_make_room(struct collection *, size_t bytes);
/* Removes the first record from *rest, a part of a small collection's inline_records. Returns false at the end. */
bool records_next_inline(struct slice *rest, struct slice *key, struct slice *value);

/* For collection.c. Adds the changed records of a large collection that has its id to the batch. */
int records_write(struct collection *, dw_batch *out);
/* Call it before the changes are staged, so that the lookup of a new element rarely needs the store. */
int records_note_staged(struct collection *);
void records_free(struct collection *);

/* Commits the changed records ahead of the key, or else clears `may_stage` (collection.c). */
int collection_stage(struct collection *);

/* Copies a stored value of any type into *value. Returns DW_NOT_FOUND if the key is missing or has expired. */
int keyspace_get(const struct keyspace *, uint8_t ns, struct slice key, struct value_head *, struct buf *value);

/* Like collection_load, but allocates nothing. The records of a small collection are left in *value. */
int collection_parse(struct collection *, const struct value_head *, struct slice *value);

/* Returns DW_CORRUPT, with a message that the collection is damaged. */
static inline int collection_damaged(const struct collection *c) {
  (void)dw_fail(DW_CORRUPT, "the stored %s is damaged", value_type_name(c->type));
  return DW_CORRUPT;
}

#endif
