/* Turns what Redis sends, a dump or its replication stream, into transactions for the cluster:
 *
 *   MULTI, DW.REPLAY <the state before> <the state after>, SELECT, commands, EXEC
 *
 * A transaction of Redis is never divided. It does no I/O, except to report unsupported data on standard error. The
 * functions have the errors of load_parser_feed and of `emit`. */
#ifndef DW_CLI_MIGRATE_BATCHER_H
#define DW_CLI_MIGRATE_BATCHER_H

#include "replication/cli/load/load_parse.h"
#include "replication/cli/migrate/spool.h"

/* Zero-initialize the struct, set the first five fields, and do not move it. */
struct batcher {
  int (*emit)(void *arg, const struct spool_entry *, uint8_t *commands); /* it may change the bytes */
  void *arg;
  struct migration_state last; /* of the last transaction; at first, the one that the cluster has */
  uint64_t loader;
  uint64_t single_until; /* up to this offset, each command or transaction of Redis gets a transaction of its own */

  struct migration_state next; /* after the commands that are complete */

  /* The rest is private. */
  struct load_parser parser;
  bool has_parser;
  uint64_t stream_start, unsupported;
  struct buf transaction, body;
  uint64_t commands;                        /* in `body` */
  size_t complete_bytes, complete_commands; /* of those */
};

/* Each of these two discards what has not been emitted. They take the ids from `from`, and a snapshot also the offset.
 * A snapshot first removes all keys and functions. */
int batcher_begin_snapshot(struct batcher *, const struct migration_state *from);
int batcher_begin_stream(struct batcher *, const struct migration_state *from);
int batcher_feed(struct batcher *, const uint8_t *, size_t n);
/* Returns DW_UNSUPPORTED if the dump had data that cannot be stored. Otherwise, the stream begins. */
int batcher_end_snapshot(struct batcher *);
int batcher_flush(struct batcher *); /* emits the commands that are complete */
void batcher_free(struct batcher *);

#endif
