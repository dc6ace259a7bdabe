/* A streaming parser for Redis dumps (RDB versions 1 to 12). String values go to a sink. Values of other types are
 * reported and skipped without being buffered, whatever their size. The parser does no I/O.
 *
 *   dump := "REDIS" version:4 digits  entry*  0xff  CRC-64:8 (from version 5 on; zero: none)
 *   entry := type:1 key value | opcode:1 operands        (database, the next key's expiry time, hints) */
#ifndef DW_CLI_LOAD_LOAD_RDB_H
#define DW_CLI_LOAD_LOAD_RDB_H

#include "wal/base/bytes.h"

/* Callbacks for the parsed entries. A non-zero return stops the parser with that code. */
struct rdb_sink {
  int (*database)(void *arg, uint64_t db);
  int (*string)(void *arg, const struct buf *key, const struct buf *value, uint64_t deadline_ms); /* 0: no expiry */
  int (*other)(void *arg, const char *kind,
               const struct buf *key); /* a skipped entry, such as a "hash"; key may be NULL */
  void *arg;
};

/* Parser state. Zero-initialize it and set `sink`. */
struct rdb {
  struct rdb_sink sink;
  enum { RDB_HEADER, RDB_ENTRY, RDB_KEY, RDB_VALUE, RDB_CHECKSUM, RDB_DONE } state;
  bool of_aof; /* the dump declares itself the start of an append-only file */
  unsigned version;
  uint8_t type; /* of the current entry */
  uint64_t deadline_ms, crc, crc_table[256];
  struct buf key, value;
  /* What to skip before `state` continues: `skip` bytes, then the rest of `shape` (see load_rdb.c). */
  uint64_t skip;
  const char *shape;
  struct {
    const char *begin;
    uint64_t left;
  } loops[3];
  unsigned depth;
};

/* is this an RDB header? Also false if n is too small to tell; a header contains no newline */
bool rdb_begins(const uint8_t *, size_t n);
/* Parses as much as possible, until the state is RDB_DONE, and sets *used. Pass the unused bytes again, followed by
 * more. Fails with DW_CORRUPT, DW_UNSUPPORTED or DW_NO_MEMORY. */
int rdb_feed(struct rdb *, const uint8_t *, size_t n, size_t *used);
void rdb_free(struct rdb *);

#endif
