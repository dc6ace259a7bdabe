/* Commands that read keys, all of one command at one consistent point (engine_at_point). */
#ifndef DW_RESP_POINT_H
#define DW_RESP_POINT_H

#include "dabbawal.h"
#include "engine/core/engine.h"
#include "replication/server/resp/exec/command_context.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/bytes.h"

/* What the command (lower case) answers for a key that was read with this result; other errors are passed through. */
int value_reply(struct buf *out, enum resp_proto, const char *command, size_t klen, int rc, const uint8_t *val,
                size_t vlen);

/* OBJECT and MEMORY USAGE, rightly asked: their word for value_reply; argument 2 is the key. NULL: any other command. */
const char *about_value(const struct cmd *);
int value_encoding(struct buf *out, const uint8_t *val, size_t vlen);

bool answers_values(const char *name); /* get, mget */
/* All keys at one point. On an error nothing is in `out`. */
int reading_run(struct reading *);
/* Carries out a command whose arguments are all keys, here or, if a value is large, in another thread. */
enum handled read_command(struct conn *, const struct cmd *, const char *name, bool array, bool counts);
enum handled read_as(struct conn *, struct reading *); /* likewise; what the connection knows is filled in */
/* What is left to do in the loop, with its result; `why` goes with an error. */
enum handled reading_ends(struct conn *, const struct reading *, int rc, const char *why);

/* Finds the GETs that come next in the connection's input, up to LOOK_AHEAD, and prefetches their keys. Returns their
 * number. The keys stay valid until the input buffer moves. */
struct get_ahead {
  const uint8_t *key;
  size_t n, bytes; /* the lengths of the key and of the whole command */
};
unsigned gets_ahead(const struct conn *, struct get_ahead[LOOK_AHEAD]);

#endif
