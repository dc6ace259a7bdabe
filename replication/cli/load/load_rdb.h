/* A Redis dump (RDB, versions 1 to 12) as a stream. Strings are handed on; every other value is named and passed over without being
 * held, however large. No files.
 *
 *   dump := "REDIS" version:4 digits  entry*  0xff  CRC-64:8 (from version 5 on; zero: none)
 *   entry := type:1 key value | opcode:1 operands        (database, the next key's deadline, hints)
 */
#ifndef DW_LOAD_RDB_H
#define DW_LOAD_RDB_H

#include "wal/base/bytes.h"

/* A non-zero return stops the parser with that code. */
struct rdb_sink {
  int (*database)(void *arg, uint64_t db);
  int (*string)(void *arg, const struct buf *key, const struct buf *value, uint64_t deadline_ms); /* 0: none */
  int (*other)(void *arg, const char *kind, const struct buf *key); /* "hash". key: NULL if it has none */
  void *arg;
};

/* Zeroed, with a sink. */
struct rdb {
  struct rdb_sink sink;
  enum { RDB_HEADER, RDB_ENTRY, RDB_KEY, RDB_VALUE, RDB_CHECKSUM, RDB_DONE } state;
  bool of_aof; /* it says that it is the beginning of an append-only file */
  unsigned version;
  uint8_t type; /* of the entry at hand */
  uint64_t deadline_ms, crc, crc_table[256];
  struct buf key, value;
  /* What is being passed over, before `state` goes on: so many bytes, then the rest of a shape (load_rdb.c). */
  uint64_t skip;
  const char *shape;
  struct {
    const char *begin;
    uint64_t left;
  } loops[3];
  unsigned depth;
};

bool rdb_begins(const uint8_t *, size_t n); /* false, too, while there are too few bytes to tell: no line ends in those */
/* Takes as much as it can, up to RDB_DONE; what is not *used is to be given again, with more. DW_CORRUPT, DW_UNSUPPORTED, DW_NO_MEMORY. */
int rdb_feed(struct rdb *, const uint8_t *, size_t n, size_t *used);
void rdb_free(struct rdb *);

#endif
