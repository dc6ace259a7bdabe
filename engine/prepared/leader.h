/* The log leader's part of two-phase commit: it owns the engine's locks (conditional/key_locks.h), and keeps them
 * equal to the log. Unless a comment says otherwise, the fields and functions require the log role. */
#ifndef DW_ENGINE_PREPARED_LEADER_H
#define DW_ENGINE_PREPARED_LEADER_H

#include <pthread.h>
#include <stdatomic.h>

#include "engine/conditional/key_locks.h"
#include "engine/core/access.h"
#include "engine/prepared/rules.h"
#include "engine/prepared/summary.h"

/* It starts zeroed. */
struct prepared_state {
  struct key_locks *locks;
  pthread_mutex_t summary_mu; /* guards the next field; no other lock is taken under it */
  struct prepared_summary_cache summary;
  void (*_Atomic wake_resolver)(dw_engine *); /* any thread */

  dw_token id;                     /* of the current write, if it prepares */
  struct prepared_record record;   /* of the current write */
  struct buf stored, used, writes; /* its stored record; the encoded locks and the writes of a prepare */

  /* The deletion of expired outcomes (steps.c). */
  dw_token expire_from, revisit_from;
  uint64_t expire_ms, revisit_ms;
};
static inline struct prepared_state *prepared_of(const dw_engine *e) {
  return MODULE_STATE(e, prepared_state);
}
static inline struct prepared_state *state_of(const struct write_view *v) {
  return prepared_of(write_view_engine(v));
}

/* ---- leader.c -------------------------------------------------------------------------------------- */

struct prepared_context prepared_context_at(dw_engine *, uint64_t now_ms); /* any thread; takes the engine's mutex */
/* Loads the transaction's record into the state, or zeroes that record. */
int prepared_record_load(struct write_view *, const dw_token *id, struct prepared_context *);
int prepared_record_put(dw_batch *out, const dw_token *id, const struct prepared_record *);

/* ---- prepare.c ------------------------------------------------------------------------------------- */

/* For struct lock_owner. */
int prepare_note_read(struct write_view *, const struct key_lock *);
int prepare_may_await(struct write_view *, const dw_token *holder);
int prepare_take(struct write_view *, struct slice own, const dw_batch *out);
int prepare_store(struct write_view *, uint32_t user, struct write_policy, dw_batch *out);
/* Gives any step the cluster's strongest protection, or with DW_PREPARED_ACCEPT_RISK the best that is available. */
int prepared_protect(struct write_view *, unsigned flags);

#endif
