/* Reservations: so much of a counter is taken for a time. Whoever confirms keeps it; what is cancelled, or not confirmed in time, goes
 * back. Each step changes counter, record and due time in one commit, so wherever the log ends the three agree:
 *
 *   dw_reserve --> HELD --confirm---> CONFIRMED --a day--> forgotten
 *                    \----cancel----> CANCELLED --a day--> forgotten    the counter gets it back
 *                     \---deadline--> EXPIRED ----a day--> forgotten    likewise: reservations_expire.c
 *
 *   NS_RESERVATIONS   0 id:16              -> state:u8 due:u64 amount:u64 left:u64 reserved:u64 ended:u64 counter's key
 *                     1 due:u64 (big end first) id:16 -> one byte if it is held and bound to a lifetime, else nothing
 *
 * `due` is the deadline, later the time at which the record is forgotten, in ms; `left` is what was left in the counter then, reserved and
 * ended are LSNs. Time is that of the log's blocks, which never falls: one order of commits decides between a confirmation and the
 * deadline.
 *
 * A reservation is bound to one lifetime of its counter. The first reservation writes its LSN into the counter's value header
 * (first_reserved). Adding to the counter keeps that field; deleting or replacing the value drops it. The amount goes back only if
 * the field is set and is not later than the reservation. So deletes and plain puts need not look for reservations. Reservations that
 * release 3a33994 made are not bound, and go back to whichever counter has the key.
 */
#ifndef DW_RESERVATIONS_H
#define DW_RESERVATIONS_H

#include "engine/txn/counter.h"

#define RESERVATION_ID_BYTES 16u
#define RESERVATION_KEPT_MS 86400000ull  /* after its end */
#define RESERVATION_AHEAD_MS 3600000ull  /* an id may be of a time so much later than the log's: clients' clocks differ */
#define RESERVATION_DUE_BYTES (1u + 8u + RESERVATION_ID_BYTES) /* of such a key */

enum reservation_state { RESERVATION_HELD = 1, RESERVATION_CONFIRMED, RESERVATION_CANCELLED, RESERVATION_EXPIRED };

struct reservation {
  uint8_t id[RESERVATION_ID_BYTES];
  enum reservation_state state;
  uint64_t due_ms;
  int64_t amount, left;
  dw_lsn reserved, ended; /* ended: 0 while it is held */
  struct buf key;         /* to be freed, also after an error */
};

int reservation_read(const char *val, size_t n, struct reservation *); /* all but the id. DW_UNSUPPORTED, DW_NO_MEMORY */
/* For what is decided in the log's order. DW_NOT_FOUND, DW_UNSUPPORTED (a newer release's), or errors of exact_look. */
int reservation_look(struct exact_view *, const uint8_t id[RESERVATION_ID_BYTES], struct reservation *);
/* A held one ends. Unless it is confirmed the counter gets it back, with the errors of counter_add. */
int reservation_end(dw_engine *, struct exact_view *, dw_batch *out, struct reservation *, enum reservation_state,
                    struct counter_notes *);
int reservation_forget(dw_batch *out, const struct reservation *);
size_t reservation_due_key(const struct reservation *, uint8_t key[RESERVATION_DUE_BYTES]); /* by due_ms and id */

/* What this node has applied, for a confirmation that another history had. DW_OK: it is confirmed here too, with this LSN. DW_CONFLICT:
 * dw_outcome gave the id up. DW_NOT_FOUND: neither. Any thread. */
int reservation_confirmed(dw_engine *, const dw_token *id, dw_lsn *);
/* dw_reserve, and dw_confirm or dw_cancel, for a caller that adds to the same commit. `also` may be NULL. It runs after the step has
 * succeeded or was found to be a repeat, and an error from it refuses the whole write. */
int reservation_take(dw_engine *, const dw_write_options *, const dw_token *id, const void *key, size_t klen, int64_t amount,
                     uint64_t hold_ms, const struct exact_write *also, dw_lsn *);
int reservation_finish(dw_engine *, const dw_write_options *, const dw_token *id, enum reservation_state,
                       const struct exact_write *also, dw_lsn *);

/* ---- reservations_expire.c -------------------------------------------------------------------------------- */

/* Allocates the module's state, which the engine releases with free. Returns DW_NO_MEMORY on failure. */
int reservations_create(dw_engine *);
/* What is about to be logged under this LSN makes something due then. The log role's. */
void reservations_note(dw_engine *, dw_lsn, uint64_t due_ms);
void reservations_step(dw_engine *); /* the maint job's, without mu: sees to it that what is due goes back */
uint64_t reservations_next(dw_engine *); /* when it has something to do; UINT64_MAX: unknown. mu held */

#endif
