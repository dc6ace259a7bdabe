/* Split strings: long strings that are stored in pieces, so that appending to one or changing its expiry time logs only
 * what changes. engine/collections/README.md describes the stored form.
 *
 * Such a string is a large collection of the type VALUE_SPLIT, but every read presents it as an ordinary string. Its
 * bytes never change while it keeps its id; any other write replaces it with a plain value. So pieces that are read
 * later than the metadata still begin with the right bytes, or are missing. */
#ifndef DW_ENGINE_COLLECTIONS_SPLIT_STRING_H
#define DW_ENGINE_COLLECTIONS_SPLIT_STRING_H

#include "engine/collections/collection.h"
#include "engine/store/store.h"

#define SPLIT_STRING_MIN_BYTES (64u << 10)
#define PIECE_BYTES 4096u     /* the log leader keeps values up to this size, so appends can share a sync */
#define STATE_LENGTH_BEFORE 0 /* in the `state`: the length before the commit that wrote the metadata */

/* ---- reading --------------------------------------------------------------------------------------- */

/* What the calling thread needs of a split string. Set it only around the reads that it is meant for. An iterator keeps
 * the setting of its creation, and gives an empty value for SPLIT_RANGE and SPLIT_LENGTH. */
struct split_reads {
  enum split_need {
    SPLIT_WHOLE,
    SPLIT_RANGE,   /* the value has its full length, but only the bytes from `first` to `last` are valid */
    SPLIT_LENGTH,  /* none of its bytes are valid */
    SPLIT_METADATA /* the string is read as a collection */
  } need;
  long long first, last; /* a negative offset counts from the end */
};
extern _Thread_local struct split_reads split_reads;

/* A store_see_fn may not use the store. So it returns this code, and its caller then reads the pieces. */
#define FOUND_SPLIT_STRING 1000

struct split_string {
  uint8_t id[COLLECTION_ID_BYTES];
  size_t id_n, length;
};
/* Takes the stored value after its header. Returns FOUND_SPLIT_STRING or DW_CORRUPT. */
int split_string_parse(const struct value_head *, const void *metadata, size_t n, struct split_string *);
size_t split_string_needed_bytes(const struct split_string *); /* according to split_reads */

/* Looks up a key that includes its namespace, and passes its value to `see`, without any header. */
typedef int (*piece_reader_fn)(void *source, const uint8_t *key, size_t klen, store_see_fn see, void *arg);
/* Replaces the content of *out with the string. Its length stays 0 unless the whole string is needed. Returns
 * DW_NOT_FOUND if its key has been replaced and a piece is gone, DW_NO_MEMORY, or an error of the reader. */
int split_string_read(const struct split_string *, piece_reader_fn, void *source, struct buf *out);
int split_string_damaged(void); /* returns DW_CORRUPT; for a piece that is missing although its key refers to it */

/* ---- writing --------------------------------------------------------------------------------------- */

/* Replaces whatever the key holds with the value, which must not be empty. Returns DW_UNSUPPORTED until all nodes
 * support split strings. */
int split_string_put(const struct keyspace *, uint8_t ns, struct slice key, struct slice value, uint64_t deadline_ms);
/* For an open handle of the type VALUE_SPLIT. */
int split_string_append(struct collection *, struct slice bytes);

/* For readers of the log. Gets the offset of the piece that has this record key. Returns false for other records. */
bool split_string_parse_key(struct slice key, int64_t *offset);

#endif
