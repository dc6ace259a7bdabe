/* Reads a dump file of Redis or Valkey. The input may arrive in pieces, and the reader does no I/O.
 *
 *   dump  := ("REDIS" version:4 digits | "VALKEY" version:3 digits) entry* 0xff checksum:u64
 *   entry := type:u8 key value | opcode:u8 operands        (the database, the next key's expiry time, hints)
 *
 * The checksum exists from version 5 on, and 0 means none. New versions have so far only added types and opcodes, so
 * the reader accepts any version and fails if it meets one that it does not know. */
#ifndef DW_SERVER_RDB_FILE_READER_H
#define DW_SERVER_RDB_FILE_READER_H

#include "replication/server/rdb/value_reader.h"

/* Zero-initialize the struct, and set the first three fields. Do not move it afterwards. */
struct rdb_file {
  int (*database)(void *arg, uint64_t db);
  rdb_item_fn item; /* gets the items of each key, each function library, and a refusal for other data without a key */
  void *arg;

  /* The callbacks may read these. */
  enum { RDB_AT_HEADER, RDB_AT_ENTRY, RDB_AT_KEY, RDB_AT_VALUE, RDB_AT_CHECKSUM, RDB_DONE } state;
  bool has_key; /* of the current entry; this stays true if reading its value fails */
  struct buf key;
  uint64_t deadline_ms; /* the key's expiry time, or 0 */
  bool of_aof;          /* the dump declares itself the start of an append-only file */

  /* The rest is private. */
  unsigned version;
  uint8_t type;
  bool has_metadata;
  uint64_t crc;
  struct rdb_value value;
};

/* Returns whether the bytes begin with the header of a dump, which may be a compressed one that cannot be read. Also
 * returns false if there are too few to tell. A header contains no newline. */
bool rdb_file_begins(const uint8_t *, size_t n);
/* Reads as much as possible, until the state is RDB_DONE, and sets *used. Pass the unused bytes again, followed by
 * more. Fails with DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY or the error of a callback. */
int rdb_file_feed(struct rdb_file *, const uint8_t *, size_t n, size_t *used);
void rdb_file_free(struct rdb_file *);

#endif
