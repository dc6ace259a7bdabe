/* The basic encodings of RDB, the format of Redis's dump files and of the payloads of DUMP and RESTORE.
 *
 *   payload := type:u8 value version:u16 checksum:u64 */
#ifndef DW_SERVER_RDB_ENCODING_H
#define DW_SERVER_RDB_ENCODING_H

#include "engine/collections/collection.h"

#define RDB_MORE DW_WOULD_BLOCK /* the input ends too early; the caller must go back to where the call began */
#define RDB_WRITTEN_VERSION 10u /* Redis 7.0 */
#define RDB_VALKEY_VERSION 80u  /* Valkey 9.0; earlier releases use the versions of Redis */
#define RDB_FOOTER_BYTES 10u
#define RDB_ID_BYTES 16u /* a stream ID as two big-endian numbers */

/* The types that are written. value_reader.c lists all that are read. */
enum rdb_type {
  RDB_TYPE_STRING = 0,
  RDB_TYPE_LIST = 1,
  RDB_TYPE_SET = 2,
  RDB_TYPE_HASH = 4,
  RDB_TYPE_ZSET = 5,
  RDB_TYPE_STREAM = 19,
  RDB_TYPE_VALKEY_HASH = 22 /* with field TTLs; the number has another meaning in Redis's versions */
};

/* The flags of an entry in a node of a stream. */
enum { RDB_ENTRY_DELETED = 1, RDB_ENTRY_SAME_FIELDS = 2 };

/* Continues a CRC-64 (Jones), which starts at 0. */
uint64_t rdb_checksum(uint64_t crc, const uint8_t *, size_t n);
/* Returns DW_CORRUPT, with a message that names the problem. */
int rdb_damaged(const char *problem);

/* Removes n bytes from the front of *in and returns them. Returns NULL if there are fewer. */
static inline const uint8_t *rdb_take(struct slice *in, uint64_t n) {
  if (n > in->n) return NULL;
  const uint8_t *taken = in->data;
  *in = (struct slice){taken + n, in->n - (size_t)n};
  return taken;
}
uint64_t rdb_unsigned(const uint8_t *, size_t n); /* little-endian, 1 to 8 bytes */
int64_t rdb_signed(const uint8_t *, size_t n);

struct rdb_string_head {
  enum { RDB_PLAIN, RDB_INTEGER, RDB_LZF } form;
  uint64_t stored; /* the bytes that follow the head */
  uint64_t size;   /* the same after decompression */
};

/* These remove an item from the front of *in. They may return RDB_MORE and DW_CORRUPT. */
int rdb_take_length(struct slice *in, uint64_t *);
int rdb_take_string_head(struct slice *in, struct rdb_string_head *);
/* Replaces the contents of *out. The caller must have limited head->size to less than 4 GiB. */
int rdb_take_string_body(struct slice *in, const struct rdb_string_head *head, struct buf *out);

#endif
