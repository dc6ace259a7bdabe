/* Commands that read keys, all of one command at one consistent point (engine_at_point). */
#ifndef DW_RESP_POINT_H
#define DW_RESP_POINT_H

#include "dabbawal.h"
#include "engine/core/engine.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/bytes.h"

struct cursors;

/* What the command (lower case) answers for a key that was read with this result; other errors are passed through. */
int value_reply(struct buf *out, enum resp_proto, const char *command, size_t klen, int rc, const uint8_t *val,
                size_t vlen);
#define BESIDE_VALUE 32u /* it has no more than that before and behind the value */

/* OBJECT and MEMORY USAGE, rightly asked: their word for value_reply; argument 2 is the key. NULL: any other command. */
const char *about_value(const struct cmd *);
int value_encoding(struct buf *out, const uint8_t *val, size_t vlen);

/* A command that reads keys and no more. */
struct reading {
  dw_engine *e;
  dw_read_options ro;
  enum resp_proto proto;
  unsigned db;
  int (*run)(struct reading *); /* it reads and answers in its own way; NULL: with value_reply */
  bool walks;                   /* through keys, which its arguments are not: always in another thread */
  const struct user_record *user; /* of a walk: access_lend */
  dw_snapshot *snapshot;        /* that a walk reads; NULL: the store, as fresh as `ro` asks */
  const atomic_bool *cancel;    /* there: nobody wants the reply any more */
  const char *name; /* of the command, lower case */
  bool array;       /* it answers for each key... */
  bool counts;      /* ... or how many there are */
  bool part;        /* of each value only what is from `from` to `to`, both included; negative: counted from its end */
  long long from, to;
  const struct cmd *cmd;
  struct buf *out;
  struct conn *c; /* whose memory_room is asked; NULL: this is another thread, and `out` may have `room` bytes */
  size_t room;
  size_t takes; /* c is NULL: so many it would have, about */
  uint64_t hits;
  size_t klen; /* of the key at hand */
  size_t begun; /* out->len before it */
};
bool answers_values(const char *name); /* get, mget */
void reading_part(const struct reading *, const char **val, size_t *n); /* makes it that part */
/* All keys at one point. On an error nothing is in `out`. */
int reading_run(struct reading *);
/* Carries out a command whose arguments are all keys, here or, if a value is large, in another thread. */
enum handled read_command(struct conn *, const struct cmd *, const char *name, bool array, bool counts);
enum handled read_as(struct conn *, struct reading *); /* likewise; what the connection knows is filled in */
/* What is left to do in the loop, with its result; `why` goes with an error. */
enum handled reading_ends(struct conn *, const struct reading *, int rc, const char *why);

/* commands/scan.c: runs a command with CMD_WALKS on a worker thread, into an empty r->out. If r->takes is more than r->room afterwards, the
 * reply is incomplete: run it again with that much room. */
int walk_run(struct reading *r, struct cursors *);

/* Finds the GETs that come next in the connection's input, up to LOOK_AHEAD, and prefetches their keys. Returns their
 * number. The keys stay valid until the input buffer moves. */
struct get_ahead {
  const uint8_t *key;
  size_t n, bytes; /* the lengths of the key and of the whole command */
};
unsigned gets_ahead(const struct conn *, struct get_ahead[LOOK_AHEAD]);

#endif
