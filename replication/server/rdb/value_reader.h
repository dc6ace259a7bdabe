/* Reads one value in any of the RDB encodings of Redis and Valkey, and passes it on as a sequence of items. The input
 * may arrive in pieces. The reader keeps only the latest strings and the pending entries of one consumer group in
 * memory, and does no I/O. It does not detect duplicate elements. One thread uses a reader. */
#ifndef DW_SERVER_RDB_VALUE_READER_H
#define DW_SERVER_RDB_VALUE_READER_H

#include "engine/collections/stream.h"
#include "replication/server/rdb/encoding.h"

/* A string is one item. A stream is its entries, its state, and then each group followed by its consumers, each of
 * which is followed by its pending entries. Every value ends with RDB_END or RDB_REFUSED. */
enum rdb_item_kind {
  RDB_STRING,   /* value */
  RDB_ELEMENT,  /* element; a hash also has a value and a deadline_ms, and a sorted set has a score */
  RDB_ENTRY,    /* entry */
  RDB_STATE,    /* state */
  RDB_GROUP,    /* group, without its counts */
  RDB_CONSUMER, /* consumer, without its count, and group.name */
  RDB_PENDING,  /* pending, and group.name */
  RDB_FUNCTION, /* value: the code of a function library, which belongs to no key */
  RDB_OMITTED,  /* what: data that accompanies the value, and that dabbawal has no use for */
  RDB_REFUSED,  /* what: a description of the value, which cannot be stored. Discard its earlier items */
  RDB_END
};

struct rdb_item {
  enum rdb_item_kind kind;
  uint8_t type; /* VALUE_BYTES, VALUE_HASH and so on */
  struct slice element, value;
  double score;
  uint64_t deadline_ms; /* the expiry time of a hash field, or 0 */
  union {
    struct stream_entry entry;
    struct stream_state state;
    struct stream_consumer consumer;
    struct stream_pending pending;
    const char *what; /* a constant */
  };
  struct stream_group group;
};
/* The item is valid during the call. A result other than DW_OK stops the reader, and must not be RDB_MORE. */
typedef int (*rdb_item_fn)(void *arg, const struct rdb_item *);

#define RDB_IDEMPOTENCY_RECORDS "records of idempotent producers"
#define RDB_NUMBERS 8u

/* Zero-initialize the struct, and set the first fields. It can read one value after another. */
struct rdb_value {
  rdb_item_fn sink;
  void *arg;
  bool valkey;        /* the data is from Valkey 9 or later, where some type numbers have another meaning */
  uint64_t max_bytes; /* fail with DW_INVALID after this many decompressed bytes; 0: no limit */

  /* The rest is private to this folder. */
  const struct rdb_layout *layout;
  const char *shape; /* what remains to be read */
  uint64_t skip;     /* bytes to skip before that */
  struct {
    const char *begin;
    uint64_t left;
  } loops[3];
  unsigned depth;
  bool refused;
  uint64_t bytes;
  uint64_t numbers[RDB_NUMBERS]; /* the latest comes first */
  struct buf strings[2];         /* likewise */
  struct rdb_stream {
    uint64_t count;
    struct stream_id first_id, last_id;
    struct buf strings, group, pending;
  } stream;
  uint64_t earliest_ms; /* of a hash whose expiry times are relative to it */
  struct rdb_templates {
    struct hash_index by_id;
    struct buf names;  /* of all templates, each after its length */
    struct slice next; /* those that the current hash has not used yet */
    bool has_own;      /* the current hash has brought the latest template with it */
  } templates;
};

/* Starts a value of the RDB type, or the operands of an opcode that is skipped. Returns DW_UNSUPPORTED if the type is
 * unknown. */
int rdb_value_begin(struct rdb_value *, uint8_t type);
/* Removes what it can use from the front of *in. Returns DW_OK at the end of the value, and RDB_MORE if it must be
 * called again with the remaining input and more. Fails with DW_CORRUPT, DW_NO_MEMORY or the sink's error. */
int rdb_value_feed(struct rdb_value *, struct slice *in);
void rdb_value_free(struct rdb_value *);

/* For stream_reader.c and template_reader.c. These three pass an item to the sink, unless the value has been refused.
 */
int rdb_value_emit(struct rdb_value *, struct rdb_item *);
int rdb_value_emit_element(struct rdb_value *, struct rdb_item); /* or refuses the value, if the element is too large */
int rdb_value_refuse(struct rdb_value *, const char *what);
#define RDB_ELEMENT_TOO_LARGE "collection with an element over the size limit"
/* Handles the part of a stream that has just been read. `action` is its letter in the shape (stream_reader.c). */
int rdb_stream_action(struct rdb_value *, char action);
int rdb_template_action(struct rdb_value *, char action); /* likewise for a hash template (template_reader.c) */

#endif
