/* A thread that is a replica of a Redis server, and fills a spool with what it receives. It reconnects by itself. */
#ifndef DW_CLI_MIGRATE_REDIS_READER_H
#define DW_CLI_MIGRATE_REDIS_READER_H

#include "replication/cli/migrate/batcher.h"

struct reader_options {
  const struct redis_server *redis; /* borrowed */
  struct migration_state from;      /* the state that the cluster has */
  bool follows;                     /* otherwise the reader ends after one snapshot */
  bool reloads;                     /* begin with a snapshot, from whichever server answers */
  uint64_t single_until;            /* see batcher.h */
};

struct redis_reader {
  struct reader_options options;
  uint64_t loader; /* in the states of its transactions */
  struct spool spool;
  /* The consumer of the spool stores these in this order, and the reader acknowledges them to Redis. */
  atomic_uint_fast64_t committed_offset, committed_step;
  atomic_uint_fast64_t received_offset;

  /* Once `done` is set, the spool is complete and the next three fields may be read. */
  atomic_bool done;
  int rc;
  struct dw_message why;
  bool has_scanned; /* Redis has refused PSYNC, so the copy was made with SCAN */

  /* The rest is private. */
  pthread_t thread;
  atomic_bool stop;
  struct batcher batcher;
  struct resp_client *client;
  bool is_fatal, is_streaming;
  uint64_t first_stream_step, acked_offset, acked_ms;
};

/* Errors: those of spool_open and thread_start. */
int redis_reader_start(const struct reader_options *, struct redis_reader **);
void redis_reader_stop(struct redis_reader *); /* also frees it; accepts NULL */

#endif
