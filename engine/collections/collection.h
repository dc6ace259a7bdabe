/* Collections: hashes, lists, sets, sorted sets and streams. engine/collections/README.md describes the stored form.
 *
 * A collection is a metadata value under the user's key, plus records that only the collection's type understands
 * (records.h). A small collection keeps its records inside that value. A large one stores each record under its own
 * key, which begins with the collection's id. Short commands read records only by key, so deleted ones never slow them.
 *
 *   collection_open -> the functions of map.h, list.h, zset.h or stream.h -> collection_save -> collection_close
 *
 * No key shows a change until collection_save, so an operation that fails halfway has no effect. One thread uses
 * a handle, and only while its keyspace is valid. Two handles that are open at the same time must not both change the
 * same key. Unless a comment says otherwise, every function in this folder may return DW_NO_MEMORY, DW_CORRUPT,
 * DW_INVALID for a size limit, and the errors of a read. The caller must pass those on unchanged, and may then only
 * close the handle. */
#ifndef DW_ENGINE_COLLECTIONS_COLLECTION_H
#define DW_ENGINE_COLLECTIONS_COLLECTION_H

#include "dabbawal.h"
#include "engine/collections/operation.h"
#include "engine/format/value_header.h"
#include "wal/base/bytes.h"
#include "wal/base/index/hash_index.h"

#define COLLECTION_MEMBER_BYTES (1u << 20) /* the largest field of a hash, or member of a set or sorted set */
#define COLLECTION_VALUE_BYTES (62u << 20) /* the largest value of a hash, element of a list, or entry of a stream */
#define COLLECTION_ID_BYTES 15u
#define COLLECTION_STATE_FIELDS 6u

struct engine_point;
struct write_view;

/* Borrowed bytes. */
struct slice {
  const uint8_t *data;
  size_t n;
};
static inline bool slice_equal(struct slice a, struct slice b) {
  return a.n == b.n && (!a.n || memcmp(a.data, b.data, a.n) == 0);
}

/* Where collections are read. Set one of `log`, `point` and `snapshot`. Saving needs `log` and `out`. */
struct keyspace {
  struct write_view *log;
  dw_batch *out;
  struct engine_point *point;
  dw_snapshot *snapshot;
  int (*before_read)(const void *arg); /* may be NULL; if it returns an error, the read fails with that error */
  const void *arg;
  bool shows_expired; /* with `log` or `snapshot`: a key that has expired exists until it is deleted */
};

/* The records of a large collection that have changed since it was opened. See record_changes.h. */
struct record_changes {
  struct buf bytes;
  struct hash_index index; /* an array of struct record_change */
};

struct collection {
  uint8_t type;         /* VALUE_HASH and so on */
  uint64_t count;       /* elements; the type's functions maintain this and `bytes` */
  uint64_t bytes;       /* the total size of the elements, as users gave them */
  uint64_t deadline_ms; /* the key's expiry time, or 0; the caller may change it before collection_save */
  bool exists;          /* the key exists */
  bool large;
  bool may_stage; /* set it in a new collection that replaces its key, to let a long write log its records in parts */
  uint64_t state[COLLECTION_STATE_FIELDS]; /* belongs to the type; 0 in a new collection */
  /* A hash's fields that have expired but are still stored (field_ttl.h). They are part of `bytes`, but not of `count`.
   */
  uint64_t expired;
  uint64_t next_expiry_ms; /* the earliest expiry time of the other fields when the hash was opened, or 0 */

  /* What the stored metadata says about the command that wrote it, for readers of the log (changes.h). */
  enum collection_operation operation;
  bool complete;           /* its commit holds all of the collection's records */
  bool rebuilt;            /* it was copied to a new id, so its commit does not show what has changed */
  bool moved;              /* if rebuilt: the command has moved elements of the list */
  uint64_t previous_count; /* the count before the command */
  uint64_t put_records;    /* if small: bit i is set if the command wrote record i */
  uint64_t renewed_ms;     /* if large: the expiry time that the command has postponed or removed, or 0 */

  /* The rest is private to this folder. */
  struct keyspace keyspace;
  uint8_t ns;
  struct slice key;                /* borrowed */
  uint8_t id[COLLECTION_ID_BYTES]; /* of a large collection that has been saved */
  size_t id_n;
  uint64_t pages;                        /* the highest page number that tree.c has used */
  uint64_t saved_count, unsaved_records; /* become previous_count and put_records */
  uint64_t saved_bytes;                  /* becomes a split string's length before the commit */
  uint64_t saved_deadline_ms;            /* may become renewed_ms */
  struct buf inline_records;
  struct record_changes changes;
  uint8_t *staged_keys; /* a Bloom filter of the records that this handle has staged, or NULL */
  bool is_copy;         /* becomes `rebuilt` if a part is staged */
  bool has_moved;       /* becomes `moved` */
  bool stays_in_place;  /* a rebuild has been ruled out */
  uint64_t stored_reads;
  struct read_ahead *ahead; /* or NULL */
  struct buf value;         /* the record that was read last */
  uint64_t read_ms;         /* the time that decides which fields have expired; 0 shows them all */
  struct buf expired_slots; /* their slots as uint64_t in rising order, once map_at has needed them */
  bool deadlines_changed;   /* since `state` was last updated */
};

static inline uint64_t collection_stored_count(const struct collection *c) {
  return c->count + c->expired;
}

/* Starts an empty collection for the key, which is borrowed. Saving it replaces whatever the key holds. */
void collection_init(struct collection *, const struct keyspace *, uint8_t ns, struct slice key, uint8_t type);
/* Fills a handle from collection_init with the key's stored header and value. Returns DW_WRONG_TYPE if the key holds a
 * string, or if the handle's type is neither the key's type nor VALUE_BYTES, which accepts any collection. */
int collection_load(struct collection *, const struct value_head *, struct slice value);
/* collection_init, and collection_load if the key exists. A missing key gives DW_OK and an empty collection. Close the
 * handle whatever the result. */
int collection_open(struct collection *, const struct keyspace *, uint8_t ns, struct slice key, uint8_t type);
void collection_close(struct collection *); /* discards unsaved changes; accepts a zeroed handle */

/* Adds the changes to the keyspace's batch. An empty collection is deleted, unless it is a stream. Call it only if
 * something has changed, because it always counts as a write of the key. The handle stays usable. Returns
 * DW_UNSUPPORTED until all nodes support collections. */
int collection_save(struct collection *, enum collection_operation);
/* Saves the collection under another key, which is borrowed, and deletes its old key. Takes constant time. */
int collection_rename(struct collection *, uint8_t ns, struct slice key, enum collection_operation);
/* Removes all elements in constant time. */
void collection_clear(struct collection *);
/* Adds all elements of `from` to `to`, an empty collection of the same type (copy.c). */
int collection_copy(struct collection *to, struct collection *from);

/* Call it before adding or removing at least this many elements, of which at least `bytes` will be logged. Returns
 * DW_INVALID if they cannot fit into a commit or be logged in parts. Pass any error on. */
int collection_expect_changes(const struct collection *, uint64_t elements, uint64_t bytes);
/* Returns DW_INVALID if `n` exceeds `limit`. `what` is a noun for the message, such as "list element". */
int collection_check_size(const char *what, size_t n, size_t limit);

#endif
