/* A reservation takes an amount from a counter for a limited time. Confirming it makes the deduction permanent. If it
 * is cancelled or expires, the amount is refunded. Each step updates the counter, the record and the due time in one
 * commit, so the three are consistent wherever the log ends:
 *
 *   dw_reserve --> HELD --confirm---> CONFIRMED --one day--> deleted
 *                    \----cancel----> CANCELLED --one day--> deleted    refunded
 *                     \---timeout---> EXPIRED ----one day--> deleted    refunded by reservations_expire.c
 *
 *   NS_RESERVATIONS   0 id:16 -> state:u8 due:u64 amount:u64 left:u64 reserved:u64 ended:u64 counter's key
 *                     1 due:u64 (big-endian) id:16 -> one byte if it is held and bound to a lifetime, else nothing
 *
 * `due` is the expiry time in ms while the reservation is held, and afterwards the time at which the record is deleted.
 * `left` is the counter's value just after the reservation. `reserved` and `ended` are LSNs. Times are block
 * timestamps, which never decrease, so the commit order alone decides a race between confirmation and expiry.
 *
 * A reservation is bound to one lifetime of its counter. The first reservation writes its LSN into the counter's value
 * header (first_reserved). Increments keep that field; deleting or replacing the value drops it. The amount is refunded
 * only if the field is set and is not later than the reservation, so deletes and plain puts need not look for
 * reservations. Reservations made by release 3a33994 are not bound, and are refunded to whichever counter has the
 * key.
 *
 * An anonymous record has the amount 0 and a zero byte as its key. It only keeps a retry from reserving again. If its
 * `left` is 1, the id is pending like a token (token_internal.h). Ids need their own mark because they outlive tokens.
 */
#ifndef DW_ENGINE_TXN_RESERVATIONS_H
#define DW_ENGINE_TXN_RESERVATIONS_H

#include "engine/txn/counter.h"

#define RESERVATION_ID_BYTES 16u
#define RESERVATION_KEPT_MS 86400000ull /* how long the record is kept after the reservation ends */
#define RESERVATION_AHEAD_MS 3600000ull /* how far an id may be ahead of cluster time, to allow for clock skew */
#define RESERVATION_DUE_BYTES (1u + 8u + RESERVATION_ID_BYTES) /* the size of a key in the due-time index */

enum reservation_state { RESERVATION_HELD = 1, RESERVATION_CONFIRMED, RESERVATION_CANCELLED, RESERVATION_EXPIRED };

struct reservation {
  uint8_t id[RESERVATION_ID_BYTES];
  enum reservation_state state;
  uint64_t due_ms;
  int64_t amount, left;
  dw_lsn reserved, ended; /* `ended` is 0 while the reservation is held */
  struct buf key;         /* the caller must free it, even after an error */
};

static inline bool reservation_is_pending(const struct reservation *r) {
  return !r->amount && r->left;
}

/* Decodes a record, except for its id. Returns DW_UNSUPPORTED or DW_NO_MEMORY on failure. */
int reservation_read(const char *val, size_t n, struct reservation *);
/* If the operation stores a reservation's record, points *key at the key of its counter and returns true. */
bool reservation_counter_key(const struct wal_op *, const uint8_t **key, size_t *klen);
/* Looks up a reservation from a decide function. Returns DW_NOT_FOUND, DW_UNSUPPORTED if a newer release wrote the
 * record, or an error of write_view_get. */
int reservation_get(struct write_view *, const uint8_t id[RESERVATION_ID_BYTES], struct reservation *);
int reservation_get_for_client(struct write_view *, const dw_token *id,
                               struct reservation *); /* refuses a pending id */
/* Ends a held reservation. Refunds the amount unless the new state is CONFIRMED, and returns the errors of
 * counter_add. */
int reservation_end(dw_engine *, struct write_view *, dw_batch *out, struct reservation *, enum reservation_state,
                    struct counter_deltas *);
/* Calls `fn` for each held reservation until it returns an error. For rare decide functions: it reads all records. */
int reservations_each_held(struct write_view *, int (*fn)(void *arg, const struct reservation *), void *arg);
int reservation_forget(dw_batch *out, const struct reservation *);
/* Makes the record anonymous. A held reservation is cancelled without a refund. */
int reservation_anonymize(struct write_view *, dw_batch *out, struct reservation *);
/* If the operation stores a confirmed reservation, sets `record` to an anonymous one and returns true. */
#define RESERVATION_ANONYMOUS_BYTES 42u
bool reservation_anonymize_confirmed(const struct wal_op *, uint8_t record[RESERVATION_ANONYMOUS_BYTES]);
/* builds the key from due_ms and id */
size_t reservation_due_key(const struct reservation *, uint8_t key[RESERVATION_DUE_BYTES]);

/* Checks this node's applied data for a confirmation that was found in a diverged log. Returns DW_OK and the LSN if
 * the reservation is confirmed here too, DW_CONFLICT if dw_outcome has revoked the id, DW_TIMEOUT if it is pending,
 * and DW_NOT_FOUND otherwise. Any thread may call it. */
int reservation_confirmed(dw_engine *, const dw_token *id, dw_lsn *);
/* Like conditional_write, for a write about an existing reservation. It starts with the mode of its counter's policy,
 * so that an async prefix needs no followers. Any thread. */
int reservation_write(dw_engine *, const dw_write_options *, const dw_token *id, const struct conditional_write *,
                      dw_lsn *);
/* dw_reserve, and dw_confirm or dw_cancel, for a caller that adds to the same commit. `also` may be NULL. It runs after
 * the step has succeeded or was found to be a repeat, and an error from it refuses the whole write. */
int reservation_take(dw_engine *, const dw_write_options *, const dw_token *id, const void *key, size_t klen,
                     int64_t amount, uint64_t hold_ms, const struct conditional_write *also, dw_lsn *);
int reservation_finish(dw_engine *, const dw_write_options *, const dw_token *id, enum reservation_state,
                       const struct conditional_write *also, dw_lsn *);

/* For a confirmation that a failover has lost, once a replay has subtracted its amount. Records the id as confirmed,
 * and sets *added, unless it is confirmed or held here. With `pending`, it makes an unknown id pending instead. */
int reservation_record_replayed(struct write_view *, const dw_token *id, bool pending, dw_batch *out, bool *added);

/* ---- for copying reservations to another cluster ----------------------------------------------------- */

/* Returns false if the key, which has no namespace, is not that of a record. */
bool reservation_id_of_key(const uint8_t *key, size_t n, uint8_t id[RESERVATION_ID_BYTES]);
/* Reads the reservation with the id in *r, and whether it is bound to a lifetime of its counter. */
int reservation_look(dw_snapshot *, struct reservation *r, bool *is_bound);
int reservation_put_record(dw_batch *out, const struct reservation *); /* without its due time */
/* Stores such a record from another cluster. It may postpone the due time to the present. */
int reservation_adopt(struct write_view *, dw_batch *out, struct reservation *, bool is_bound);

/* ---- reservations_expire.c -------------------------------------------------------------------------------- */

/* Reports that the commit about to be logged at this LSN makes a record due at due_ms. Requires the log role. */
void reservations_schedule(dw_engine *, dw_lsn, uint64_t due_ms);

/* For an id without a record. Returns the error of write_view_check_token, or else DW_NOT_FOUND. */
int reservation_fail_missing(struct write_view *, const dw_token *id);

#endif
