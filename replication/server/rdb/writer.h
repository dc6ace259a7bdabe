/* Writes values in the RDB encodings that Redis 7.0 and all later versions of Redis and Valkey read. Redis and
 * Valkey have no common encoding for a hash with field TTLs, so that gets Valkey's. */
#ifndef DW_SERVER_RDB_WRITER_H
#define DW_SERVER_RDB_WRITER_H

#include "replication/server/rdb/encoding.h"

/* Zero-initialize the struct, and free `out` at the end. After an error, all further calls return that error. */
struct rdb_writer {
  struct buf out;
  /* If set, this is called between elements whenever `out` has 64 KiB or more. It may remove bytes from the front of
   * `out`, so that a collection of any size needs little memory. */
  int (*drain)(void *arg, struct buf *out);
  void *arg;
  bool is_ambiguous; /* a stream has an item for which listpack_is_ambiguous, so only dabbawal may read the output */
  /* The rest is private. */
  bool needs_valkey;
  int rc;
};

/* A payload is a type, a value and rdb_finish_payload. An entry of a dump file has its key after the type. */
enum rdb_type rdb_type_of(const struct collection *);
int rdb_write_bytes(struct rdb_writer *, const void *, size_t n);
int rdb_write_length(struct rdb_writer *, uint64_t);
int rdb_write_string(struct rdb_writer *, struct slice);
/* Writes the value of an open collection, without its type and expiry time. May return the errors of reading it. */
int rdb_write_collection(struct rdb_writer *, struct collection *);
/* Appends the version and the checksum. Nothing may have been removed from `out`. */
int rdb_finish_payload(struct rdb_writer *);

#endif
