/* Runs commands that read keys. All keys of one command are read at one consistent point (engine_at_point).
 * Functions that take a connection run on its event loop; the others run on any thread. */
#ifndef DW_RESP_EXEC_POINT_H
#define DW_RESP_EXEC_POINT_H

#include "dabbawal.h"
#include "engine/core/engine.h"
#include "replication/server/resp/exec/command_context.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

bool answers_values(const char *name); /* true if the reply contains values: get, getrange and mget */
/* Reads all keys at one point and appends the reply. On an error, nothing is appended. */
int reading_run(struct reading *);
/* For a `run` function: runs `fn` for r->cmd at the point, and replaces the reply of any earlier attempt. */
int reading_run_key_command(struct reading *r, struct engine_point *, key_command_fn fn);
/* Runs a command whose arguments are all keys. A worker runs it if a value is large. */
enum handled read_command(struct conn *, const struct cmd *, const char *name, bool array, bool counts);
enum handled read_as(struct conn *, struct reading *); /* the same for any read; fills in the connection's settings */
/* Finishes a read with the result rc: counts it, sends the error with the message `why`, or arranges a retry. */
enum handled reading_ends(struct conn *, const struct reading *, int rc, const struct dw_message *why);

struct get_ahead {
  const uint8_t *key;
  size_t n, bytes; /* the lengths of the key and of the whole command */
};
/* Finds the GETs that come next in the connection's input, up to LOOK_AHEAD, and prefetches their keys. Returns their
 * number. The keys stay valid until the input buffer moves. */
unsigned gets_ahead(const struct conn *, struct get_ahead[LOOK_AHEAD]);

#endif
