/* Idempotency tokens. A write carries a token, and the same commit records the write's result under that token.
 *
 *   NS_TOKENS   token:16                 -> kind:u8 lsn:u64 added_n:varint added_n * value:u64  extra
 *   NS_CLUSTER  CLUSTER_TOKENS_KEY       -> floor:16
 *   NS_CLUSTER  CLUSTER_GIVEN_UP_KEY     -> the highest token that dw_outcome has revoked:16
 *   NS_CLUSTER  CLUSTER_MOVED_TOKENS_KEY -> the highest floor of the clusters from which keys have moved here:16
 *   NS_CLUSTER  TOKEN_REMOVAL_PREFIX commit_ms:6 token:16  -> the token's record without its long reply
 *   NS_CLUSTER  TOKEN_LONG_RATE_KEY      -> the time in microseconds when the whole burst is available again:u64
 *
 * `extra` is the rest of the record. It belongs to the Redis front end (replication/server/resp/exec/token_reply.c).
 *
 * dw_outcome revokes a token that has no record, so that a delayed write with that token can no longer succeed.
 *
 * A token is pending while an operator replays its write, which a failover has lost. Until that ends, nothing can use
 * or revoke the token. Older releases refuse it too, because they do not know the kind.
 *
 * Tokens begin with a timestamp, so the oldest sort first. Records below the floor were deleted by the commit that
 * raised the floor. It is unknown whether a token below the floor was used, so it is rejected. Ages are measured
 * against block timestamps, which never decrease, so all nodes reach the same decision. */
#ifndef DW_ENGINE_TXN_TOKEN_INTERNAL_H
#define DW_ENGINE_TXN_TOKEN_INTERNAL_H

#include "engine/txn/batch_plan.h"
#include "wal/base/status.h"

#define TOKEN_BYTES 16u
#define TOKEN_FIXED_BYTES 9u     /* the kind and the LSN, with which a record begins */
#define TOKEN_MIN_KEEP_MS 60000u /* the minimum retention, however many tokens there are */
#define TOKEN_AHEAD_MS 3600000u  /* how far a token may be ahead of cluster time, to allow for clock skew */

/* ---- for decide functions (token.c) ------------------------------------------------------------------ */

/* Checks whether a write with this token has already happened. If so, sets *repeats, copies that write's result to
 * *result, and appends the record's extra bytes to `extra` unless that is NULL. Returns DW_OK for a retry or a new
 * token, DW_CONFLICT if the token was revoked, DW_TIMEOUT if it is pending, and DW_STALE if it is too old or too far in
 * the future. */
int token_check(struct write_view *, const dw_token *, struct plan_result *result, struct buf *extra, bool *repeats);
/* For a new token whose write has failed a condition, which its own earlier attempt may have made false. Returns the
 * error of write_view_check_token, or else DW_CONFLICT with the message that is set. */
int token_check_conflict(struct write_view *, const dw_token *);
/* Records the write under its token. `extra` may be NULL. It also has the errors of write_view_use_token. */
int token_record_write(struct write_view *, const dw_token *, const struct plan_result *, const struct buf *extra,
                       dw_batch *out);
/* Makes the token pending, or records its write without a reply. Does nothing if the token is used, revoked or too old.
 * Unlike token_check, it does not mark the write as a retry. */
int token_record_replayed(struct write_view *, const dw_token *, bool pending, dw_batch *out, bool *added);
/* Tells whether that function has recorded the write. Returns DW_TIMEOUT if the token is pending. */
int token_was_replayed(struct write_view *, const dw_token *, bool *replayed);
int token_fail_pending(void); /* returns that error */
/* Checks the id of a new reservation. Returns DW_CONFLICT if dw_outcome has revoked it, and DW_STALE if dw_outcome
 * may have revoked it but the record is gone. */
int token_check_not_revoked(struct write_view *, const dw_token *);

enum { TOKEN_DONE = 1, TOKEN_REVOKED = 2, TOKEN_PENDING = 3 };
struct token_record {
  uint8_t kind;
  dw_lsn lsn;
  struct plan_result result;
  size_t extra_at; /* offset of the extra bytes in the stored value */
};
int token_record_see(void *record, const char *val, size_t n); /* a store_see_fn; may return DW_UNSUPPORTED */

/* For erasure. The results and a Redis command's reply may hold stored values. That reply is in the extra bytes after
 * their head, and also in the results if the first one is TOKEN_RESULT_IS_TEXT; the second one is then its length, or
 * 0. */
#define TOKEN_EXTRA_HEAD_BYTES 9u
#define TOKEN_RESULT_IS_TEXT INT64_MIN
bool token_has_reply(const struct token_record *, size_t record_bytes);
void token_clear_results(uint8_t *record, size_t record_bytes); /* in place; it keeps only the kind and the LSN */
/* Encodes the record of a write whose reply is not stored. If `head` is NULL, the head's bytes are left unset. */
#define TOKEN_NO_REPLY_BYTES (26u + TOKEN_EXTRA_HEAD_BYTES)
void token_encode_no_reply(dw_lsn, const uint8_t *head, uint8_t record[TOKEN_NO_REPLY_BYTES]);
/* Removes the reply and the results. A retry then learns only that the write was done. */
int token_drop_reply(struct write_view *, const uint8_t token[TOKEN_BYTES], dw_batch *out);

/* Like dw_outcome, given a key of the write. Unless the write has happened, it returns DW_WRONG_SHARD if this cluster
 * does not serve the key. `key` may be NULL. */
int token_outcome(dw_engine *, const dw_write_options *, const dw_token *, const void *key, size_t klen, dw_lsn *lsn);

/* Takes the tokens of one client's writes, in their order, and revokes each unused one that precedes a used one. Such
 * a write was refused, and repeating it now would overwrite the later one. Blocks; the errors are dw_write's. */
int token_revoke_skipped(dw_engine *, const dw_write_options *, const dw_token *, size_t count, dw_lsn *lsn);

/* ---- tokens from another cluster (token_adopt.c) ----------------------------------------------------- */

/* Takes the put of a token's record or removal record, whose LSN identifies the copy. It is left out if this cluster
 * has forgotten such old tokens, or has a record that says more. */
int token_adopt(struct write_view *, dw_batch *out, const struct wal_op *, const dw_token *floor);
/* Raises the token that is stored under this key of NS_CLUSTER. */
int token_raise_limit(struct write_view *, dw_batch *out, const void *key, size_t klen,
                      const uint8_t token[TOKEN_BYTES]);
int token_read_limit(struct write_view *, const void *key, size_t klen, dw_token *); /* all zero if there is none */
/* Gets the first token that is certainly unused if it has no record: the higher of the two floors. */
int token_known_from(struct write_view *, dw_token *);

/* ---- long replies (token_long_reply.c) -------------------------------------------------------------- */

/* A reply up to TOKEN_REPLY_BYTES lives as long as its token. A longer one is removed after TOKEN_LONG_REPLY_MS, and
 * does not count towards token_bytes, because a single one could displace all older tokens. */
#define TOKEN_REPLY_BYTES 65536u
#define TOKEN_LONG_REPLY_BYTES (DW_MAX_VALUE_BYTES + 256u) /* the largest value, with the protocol's framing */
#define TOKEN_LONG_REPLY_MS 120000u                        /* well above the time for which a router retries */
/* Limits on storing long replies. With TOKEN_LONG_REPLY_MS, they allow 4 GiB at a time. */
#define TOKEN_LONG_BYTES_PER_S (32u << 20)
#define TOKEN_LONG_BURST_BYTES (192u << 20) /* the last reply may exceed it */
#define TOKEN_LONG_RATE_KEY "long-reply-rate"
#define TOKEN_REMOVAL_PREFIX "long-reply:"
#define TOKEN_REMOVAL_KEY_BYTES (sizeof TOKEN_REMOVAL_PREFIX - 1 + 6 + TOKEN_BYTES)
#define TOKEN_DUE_MAX 256u

/* Returns the token in a removal record's key, or NULL for another key of NS_CLUSTER. */
static inline const uint8_t *token_of_removal_key(const uint8_t *key, size_t n) {
  const bool is =
      n == TOKEN_REMOVAL_KEY_BYTES && memcmp(key, TOKEN_REMOVAL_PREFIX, sizeof TOKEN_REMOVAL_PREFIX - 1) == 0;
  return is ? key + n - TOKEN_BYTES : NULL;
}

struct store;
struct due_replies {
  uint32_t count;
  uint64_t wait_ms; /* until the earliest reply is due, or UINT64_MAX if there is none */
  uint8_t keys[TOKEN_DUE_MAX][TOKEN_REMOVAL_KEY_BYTES];
};

/* Like token_record_write, with `head` and `reply` as the extra bytes. DW_INVALID: the reply is too long, or the batch
 * has no room for it. DW_OVERLOADED: too many bytes of long replies were stored recently. */
int token_record_long_reply(struct write_view *, const dw_token *, const uint8_t head[TOKEN_EXTRA_HEAD_BYTES],
                            const struct buf *reply, dw_batch *out);
int token_find_due_replies(struct store *, uint64_t now_ms, struct due_replies *);
int token_remove_due_replies(struct write_view *, const struct due_replies *, const dw_token *floor, dw_batch *out);

/* ---- the table (token_gc.c) ------------------------------------------------------------------------ */

/* Reads the floor through the view. The floor is all zero if no token was ever removed. */
int token_floor(struct write_view *, dw_token *);
/* Returns true if the token is a version 7 UUID. */
static inline bool token_valid(const dw_token *t) {
  return t->bytes[6] >> 4 == 7 && t->bytes[8] >> 6 == 2;
}
static inline uint64_t token_ms(const uint8_t token[TOKEN_BYTES]) {
  uint64_t ms = 0;
  for (int i = 0; i < 6; i++) ms = ms << 8 | token[i];
  return ms;
}
static inline void token_set_ms(dw_token *t, uint64_t ms) {
  for (int i = 0; i < 6; i++) t->bytes[i] = (uint8_t)(ms >> (40 - 8 * i));
}
/* Turns 16 random bytes into a version 7 UUID of this time. */
static inline void token_stamp(dw_token *t, uint64_t ms) {
  token_set_ms(t, ms);
  t->bytes[6] = (uint8_t)(0x70 | (t->bytes[6] & 0x0f));
  t->bytes[8] = (uint8_t)(0x80 | (t->bytes[8] & 0x3f));
}
/* Like dw_fail, for a token or id that is refused because of when it was made. */
#define token_fail_stale(...) dw_fail_reason(dw_fail(DW_STALE, __VA_ARGS__), REASON_ID_TIME)

#endif
