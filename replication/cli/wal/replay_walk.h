/* Reads a file of diverged commits for replay.c, as a sequence of operations on users' keys. */
#ifndef DW_CLI_WAL_REPLAY_WALK_H
#define DW_CLI_WAL_REPLAY_WALK_H

#include "engine/collections/changes.h"
#include "engine/role/diverged.h"
#include "engine/shard/slots.h"
#include "engine/txn/token_internal.h"
#include "replication/cli/wal/replay_erased.h"

/* The increment that produced a put's value. */
struct replay_sum {
  const uint8_t *key; /* the operation's key in the commit; NULL if the increment is derived from a reservation */
  int64_t delta;
};

/* An operation on a user's key. */
struct replay_step {
  struct wal_op op;                /* a string's value is without its header */
  const struct replay_sum *sum;    /* NULL if the operation sets an absolute value */
  const struct change *collection; /* set for a change of a collection, and for the delete that completes its rename */
  struct replay_token *token;      /* the first one of its commit, or NULL */
  dw_lsn lsn;
  uint64_t deadline_ms, wall_ms;
  bool linked;           /* its commit changes linked keys */
  bool hides_increments; /* its commit may have increments without a `sum` */
  bool renamed_away;     /* a delete: the collection got an erased name, and may have had other names after that */
  bool has_reservations; /* the counter has had some since it was last set */
  bool stays_held;       /* `sum` returns a reservation that the file does not end */
};
typedef int (*replay_step_fn)(void *arg, uint64_t ordinal, const struct replay_step *);

/* A write that has an idempotency token. They are listed in file order. */
struct replay_token {
  dw_lsn lsn;
  uint8_t token[TOKEN_BYTES];
  bool confirms;       /* the token is the id of a reservation that this commit confirms */
  bool is_transaction; /* it is the id of a prepared transaction */
  bool is_pending;     /* on the new primary, which therefore holds no such reservation */
  bool is_extra;       /* it does not decide whether its commit is replayed */
  bool stays_pending;  /* an earlier replay has made it pending in this commit */
  bool known;          /* the new primary already has the token */
  bool is_done;        /* and it has performed the write */
  bool deletes_range;
  bool is_left_out;            /* see replay_missing.h */
  struct replay_token *parent; /* another token of the same group; NULL for the one that represents it */
};
struct replay_tokens {
  struct replay_token *list;
  size_t n, cap;
  struct treap_node *ended;             /* the ids of the reservations that end in the file */
  struct slot_set slots;                /* of the keys that clients have written in the file */
  uint64_t copied;                      /* the commits of moves to this shard */
  struct diverged_header header;        /* of the file */
  bool whole;                           /* pass 0 has finished */
  dw_lsn upgrade_lsn;                   /* of the upgrade to format 2, if the file has it */
  const struct replay_erasures *erased; /* what later passes leave out */
};

/* While tokens->whole is false, only collects the file's tokens and prints its range deletes; `fn` may be NULL. After
 * that, calls `fn` for each operation that is to be replayed, and for those whose token is `known`, with the same
 * ordinals each time. The caller frees tokens->list and tokens->ended. */
int replay_walk(const char *path, struct replay_tokens *tokens, replay_step_fn fn, void *arg);

#endif
