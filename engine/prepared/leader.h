/* The log leader's part of two-phase commit: it keeps the lock table equal to the log, and checks each write against
 * it. Unless a comment says otherwise, the fields and functions require the log role. */
#ifndef DW_ENGINE_PREPARED_LEADER_H
#define DW_ENGINE_PREPARED_LEADER_H

#include <stdatomic.h>

#include "engine/prepared/lock_table.h"
#include "engine/prepared/rules.h"
#include "engine/prepared/summary.h"

/* It starts zeroed. */
struct prepared_state {
  bool in_use;               /* a transaction is prepared, or may be, so each write must be checked */
  bool loaded;               /* `locks` matches the log */
  bool released;             /* a lock may have been released since the waiting writes were last looked at */
  uint64_t epoch;            /* in which `locks` was last loaded */
  atomic_uint tail_features; /* of the unapplied log when this node became primary; any thread */
  struct lock_table locks;
  struct prepared_summary_cache summary;      /* the engine's mutex */
  void (*_Atomic wake_resolver)(dw_engine *); /* any thread, like the next field */
  void *_Atomic resolver;

  dw_token id, holder;             /* of the current write, if it prepares; and of the lock that it waits for */
  struct prepared_record record;   /* of the current write */
  struct buf stored, used, writes; /* its stored record; the encoded locks and the writes of a prepare */

  /* The deletion of expired outcomes (steps.c). */
  dw_token expire_from, revisit_from;
  uint64_t expire_ms, revisit_ms;
};
void prepared_state_free(struct prepared_state *);

/* What the view of one write notes. It is small, because every tracked write has a view. */
struct prepared_write {
  bool prepares;
  bool finishes; /* it is a later step, which no lock can hold up */
  bool waits;    /* for the state's `holder` */
};
struct prepared_write *write_view_prepared(struct write_view *); /* in write_view.c */

/* ---- leader.c -------------------------------------------------------------------------------------- */

/* Makes the next write load the lock table. Call it when the log may differ from what was decided. */
void prepared_invalidate(dw_engine *);
int prepared_load(struct write_view *); /* call it before a write is decided; returns the errors of write_view_get */
/* Updates the table from the operations of a write that will be logged. */
void prepared_note_logged(dw_engine *, const uint8_t *body, size_t n);
/* Makes the write wait, and returns an error, if one of these operations changes a locked key. */
int prepared_check_write(struct write_view *, struct slice operations);
/* Likewise if `matches` returns true for any lock. */
int prepared_await_matching(struct write_view *, bool (*matches)(const void *arg, const struct key_lock *),
                            const void *arg);
int prepared_await(struct write_view *, const dw_token *holder); /* likewise unless `holder` is NULL */

struct prepared_context prepared_context_at(dw_engine *, uint64_t now_ms); /* any thread; takes the engine's mutex */
/* Loads the transaction's record into the state, or zeroes that record. */
int prepared_record_load(struct write_view *, const dw_token *id, struct prepared_context *);
int prepared_record_put(dw_batch *out, const dw_token *id, const struct prepared_record *);

/* ---- prepare.c ------------------------------------------------------------------------------------- */

/* For a write that prepares. Errors: DW_NO_MEMORY, and DW_INVALID if it has read too much. */
int prepare_note_read(struct write_view *, const struct key_lock *);
/* Call these two in turn after its decide function. The first takes the write's operations and checks their locks. The
 * second replaces `out` with the transaction's records. */
int prepare_take(struct write_view *, struct slice own, const dw_batch *out);
int prepare_store(struct write_view *, uint32_t user, struct write_policy, dw_batch *out);
/* Gives any step the cluster's strongest protection, or with DW_PREPARED_ACCEPT_RISK the best that is available. */
int prepared_protect(struct write_view *, unsigned flags);

#endif
