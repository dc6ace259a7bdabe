/* Applies a change feed to a Redis server. Each transaction also stores the feed's position there, so that every commit
 * is applied once and as a whole, whichever side fails. Not thread-safe.
 *
 * The functions return DW_IO if redis_output_connect may help. Other errors are final. */
#ifndef DW_CLI_REDIS_REDIS_OUTPUT_H
#define DW_CLI_REDIS_REDIS_OUTPUT_H

#include "replication/cli/redis/redis_changes.h"
#include "replication/cli/redis/redis_server.h"

/* Zero-initialize the struct, call redis_server_init, and do not move it. */
struct redis_output {
  struct redis_server server;
  bool has_position; /* Redis has all changes up to `position`, and no later ones */
  dw_position position;

  /* The rest is private. */
  struct resp_client *client;
  struct redis_changes changes;
  char stored[DW_POSITION_BYTES], next[DW_POSITION_BYTES]; /* a position, or the name of a snapshot */
  size_t ready_bytes, ready_commands;                      /* of the commands that lead to `next` */
  unsigned database, ready_database;                       /* before and after them */
  bool has_applied;
};

/* Discards what is not applied yet, and reads the position. A server without one needs `snapshot`, or starts at the
 * cutover that `node` has stored. */
int redis_output_connect(struct redis_output *, const char *node, bool snapshot);
int redis_output_add(struct redis_output *, const dw_change *);
int redis_output_flush(struct redis_output *); /* applies the commits that are complete */
void redis_output_free(struct redis_output *);

#endif
