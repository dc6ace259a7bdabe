/* Idempotency tokens: a write has a name, and the store remembers what became of it, in the same commit.
 *
 *   NS_TOKENS   token:16                 -> kind:u8 lsn:u64 added_n:varint added_n * value:u64  extra
 *   NS_CLUSTER  CLUSTER_TOKENS_KEY       -> floor:16
 *   NS_CLUSTER  CLUSTER_GIVEN_UP_KEY     -> the highest token that dw_outcome has given up:16
 *
 * `extra` is the rest of the record. It belongs to the Redis front end (replication/server/resp/exec/token_reply.c).
 *
 * Tokens begin with their time, so the oldest stand first. The table reaches back to the floor: what stood before it is gone, and was
 * deleted in the commit that moved it. A token below the floor may have been used or not: nobody can tell, so it is refused. Time is
 * that of the log's blocks, which never falls, so all nodes judge alike.
 */
#ifndef DW_TOKENS_H
#define DW_TOKENS_H

#include "engine/txn/batch_plan.h"

#define TOKEN_BYTES 16u
#define TOKEN_LEAST_MS 60000u    /* so far back the table reaches however many there are; the floor is never younger */
#define TOKEN_AHEAD_MS 3600000u  /* a token may be so much later than the log's time: clients' clocks differ */

/* ---- for what is decided in the log's order (token.c) ------------------------------------------------ */

/* Has the write of this name been there? *repeats: it has, and *result is what it gave. Else DW_OK: it is new; DW_CONFLICT: it was given up;
 * DW_STALE: nobody can tell. For a repeat the record's extra bytes are appended to `extra`, unless that is NULL. */
int token_ask(struct exact_view *, const dw_token *, struct plan_result *result, struct buf *extra, bool *repeats);
/* Records the write under its token. `extra` may be NULL. */
int token_note(struct exact_view *, const dw_token *, const struct plan_result *, const struct buf *extra, dw_batch *out);
/* As token_note, unless the token has a record or is too old. Unlike token_ask it does not make the write a repeat. */
int token_note_if_free(struct exact_view *, const dw_token *, const struct plan_result *, dw_batch *out, bool *added);
/* For the id of a new reservation. DW_CONFLICT: dw_outcome has said that it never happened. DW_STALE: it may have said so, and the
 * record is gone. */
int token_not_given_up(struct exact_view *, const dw_token *);

enum { TOKEN_DONE = 1, TOKEN_GIVEN_UP = 2 };
struct token_record {
  uint8_t kind;
  dw_lsn lsn;
  struct plan_result result;
  size_t extra_at; /* offset of the extra bytes in the stored value */
};
int token_record_see(void *record, const char *val, size_t n); /* a store_see_fn; DW_UNSUPPORTED */

/* ---- the table (token_gc.c) ------------------------------------------------------------------------ */

struct store;

/* Where the table begins, as it was seen by the exact_look of whoever asks; all 0: nothing was ever taken from it. */
int token_floor(struct exact_view *, dw_token *);
/* Is it a UUID of version 7? */
static inline bool token_valid(const dw_token *t) {
  return t->bytes[6] >> 4 == 7 && t->bytes[8] >> 6 == 2;
}
static inline uint64_t token_ms(const uint8_t token[TOKEN_BYTES]) {
  uint64_t ms = 0;
  for (int i = 0; i < 6; i++) ms = ms << 8 | token[i];
  return ms;
}

#endif
