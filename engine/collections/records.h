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

#define STATE_COUNTS_GENERATION 0 /* in the `state` of a sorted set or a hash */

enum record_kind {
  RECORD_FIELD = 'e',      /* map.c */
  RECORD_LONG_FIELD = 'h', /* map.c */
  RECORD_SLOT = 's',       /* map.c */
  RECORD_ITEM = 'i',       /* list.c */
  RECORD_COPY_END = 'm',   /* rebuild.c; is only ever deleted */
  RECORD_PIECE = 'p',      /* split_string.c */
  RECORD_COUNTS = 'c',     /* tree_counts.c */
  RECORD_PAGE = 't'        /* tree.c. Streams use upper-case letters */
};

/* Returns DW_NOT_FOUND if there is no such record. The value is valid until the next read of the collection, and may
 * be passed to records_put. */
int records_get(struct collection *, struct slice key, struct slice *value);
/* Visits the records of these kinds in no particular order, which is many times faster than looking each one up. That
 * is possible only if the keyspace has iterators, and for a large collection without unsaved changes. `visit` may
 * change the collection, but the scan does not see that. The last kind must be below 255. Returns the first error of
 * `visit`. */
bool records_may_scan(const struct collection *, uint64_t lookups); /* the least number that the scan replaces */
typedef int (*record_visit_fn)(void *arg, struct slice key, struct slice value);
int records_scan(const struct collection *, uint8_t first_kind, uint8_t last_kind, record_visit_fn visit, void *arg);
/* Stores the concatenation of `count` parts. Call records_make_room first, unless the value is no larger than before.
 */
int records_put(struct collection *, struct slice key, const struct slice *parts, size_t count);
int records_put_copy(void *collection, struct slice key, struct slice value); /* a record_visit_fn */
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
int collection_stage_part(struct collection *); /* the same, if write_view_may_stage has allowed it on a worker */

/* `out` needs COLLECTION_ID_BYTES more than the key. */
static inline struct slice records_stored_key(const struct collection *c, struct slice key, uint8_t *out) {
  memcpy(out, c->id, c->id_n);
  memcpy(out + c->id_n, key.data, key.n);
  return (struct slice){out, c->id_n + key.n};
}

/* For records_get, if the keyspace has iterators. Answers from an iterator while the stored keys come in order and
 * close together, as they do when a list or stream is trimmed or two sets are compared. The value is valid until the
 * next call. */
#define RECORD_NEEDS_LOOKUP (-100)
int records_read_ahead(struct collection *, struct slice stored_key, struct slice *value);
void records_end_read_ahead(struct collection *); /* call it when the stored records change */

/* ---- rebuilding (rebuild.c) ------------------------------------------------------------------------ */

#define RECORD_COST 32u          /* logging and applying a record takes as long as this many more bytes */
#define REBUILD_COST (24u << 20) /* changes that cost less are logged in one commit */
static inline uint64_t records_cost(const struct collection *c) {
  return c->changes.bytes.len + c->changes.index.count * RECORD_COST;
}
/* Rebuilds the collection if that is better than one commit. `saving` is 0 while more changes may follow. */
int collection_consider_rebuild(struct collection *, enum collection_operation saving);
bool collection_may_rebuild(const struct collection *, uint64_t copied_bytes);
bool collection_stages_kept(const struct collection *, uint64_t kept); /* for a trim that copies this many elements */
/* Stages a copy of a large, saved collection with its changes, and continues with that copy. */
int collection_rebuild(struct collection *);

/* ---- stored values --------------------------------------------------------------------------------- */

bool keyspace_has_iterators(const struct keyspace *); /* true for a long write or read */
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
