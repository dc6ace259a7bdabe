/* The keys of a stream's records, and what stream.c and stream_groups.c both do with them.
 *
 *   'C' group consumer-name -> seen_ms:varint pending:varint [(active_ms + 1):varint, unless it equals seen_ms]
 *   'E' id                  -> (length:varint bytes)*
 *   'G' group-name          -> last_id:varint{2} (entries_read + 1):varint consumers:varint pending:varint
 *   'P' group id            -> delivered_ms:varint deliveries:varint consumer-name
 *   'Q' group consumer id      (only a key in the tree: the pending entries of each consumer)
 *
 *   id := ms:u64 seq:u64        group, consumer := length:u16 name
 *
 * The key of every record is also in the tree. */
#ifndef DW_ENGINE_COLLECTIONS_STREAM_RECORDS_H
#define DW_ENGINE_COLLECTIONS_STREAM_RECORDS_H

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/collections/stream.h"

#define STREAM_OWNED 'Q'
#define STREAM_ID_BYTES 16u

enum { STATE_LAST_MS, STATE_LAST_SEQ, STATE_ADDED, STATE_GROUPS, STATE_DELETED_MS, STATE_DELETED_SEQ };

/* A key or the prefix of one. A name that is too long is cut to one byte more than the limit, so it matches nothing. */
struct stream_key {
  size_t n;
  uint8_t bytes[1 + 2 * (2 + STREAM_NAME_BYTES + 1) + STREAM_ID_BYTES + 1];
};
_Static_assert(sizeof((struct stream_key){0}).bytes <= RECORD_KEY_BYTES, "every key of a stream fits a record");

/* These return the key so far. */
static inline struct slice stream_key_begin(struct stream_key *k, uint8_t kind) {
  k->bytes[0] = kind;
  return (struct slice){k->bytes, k->n = 1};
}
static inline struct slice stream_key_add_name(struct stream_key *k, struct slice name, bool with_length) {
  const size_t n = name.n > STREAM_NAME_BYTES ? STREAM_NAME_BYTES + 1 : name.n;
  if (with_length) put_big_endian(k->bytes + k->n, n, 2);
  if (with_length) k->n += 2;
  if (n) memcpy(k->bytes + k->n, name.data, n);
  return (struct slice){k->bytes, k->n += n};
}
static inline struct slice stream_key_add_id(struct stream_key *k, struct stream_id id) {
  put_big_endian(k->bytes + k->n, id.ms, 8);
  put_big_endian(k->bytes + k->n + 8, id.seq, 8);
  return (struct slice){k->bytes, k->n += STREAM_ID_BYTES};
}

/* Returns false unless the bytes are exactly one ID. */
static inline bool stream_parse_id(struct slice in, struct stream_id *id) {
  if (in.n != STREAM_ID_BYTES) return false;
  *id = (struct stream_id){get_big_endian(in.data, 8), get_big_endian(in.data + 8, 8)};
  return true;
}
bool stream_parse_strings(struct slice value, struct stream_entry *);

/* Stores a record, and adds its key to the tree if it is new. */
int stream_put_record(struct collection *, struct slice key, const struct slice *parts, size_t count, bool is_new);
int stream_remove_record(struct collection *, struct slice key);

/* These list the keys that begin with the prefix. stream_seek_ids appends to the prefix. */
int stream_seek_prefix(struct stream_cursor *, struct collection *, struct slice prefix);
int stream_seek_ids(struct stream_cursor *, struct collection *, struct stream_key *prefix, struct stream_id min,
                    struct stream_id max, bool reverse);
/* Returns the next key, and the part of it after the prefix. */
int stream_next_key(struct stream_cursor *, struct slice *key, struct slice *rest);

/* Turns the DW_NOT_FOUND of a record that must exist into DW_CORRUPT. */
static inline int stream_must_exist(const struct collection *c, int rc) {
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

#endif
