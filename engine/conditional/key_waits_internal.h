/* How the evaluation of a group (conditional_write.c) deals with writes that wait for keys. Both functions require the
 * log role, and must be called without the engine's mutex. */
#ifndef DW_ENGINE_CONDITIONAL_KEY_WAITS_INTERNAL_H
#define DW_ENGINE_CONDITIONAL_KEY_WAITS_INTERNAL_H

#include "engine/commit/request.h"
#include "engine/conditional/key_waits.h"

/* Returns a new request for the next write that has been woken, and sets *woken. Returns NULL if there is none. */
struct write_request *key_waits_next(dw_engine *, struct key_wait **woken);

enum wait_outcome {
  WAIT_ENDS,     /* the request has its result */
  WAIT_GOES_ON,  /* its decide function has called write_view_wait */
  WAIT_POSTPONED /* it is a woken one, and moves to the next group */
};
/* Updates the table after a request has been decided. If the write is still waiting afterwards, the request no longer
 * belongs to it and completes without a callback. Returns DW_OK, or DW_NO_MEMORY if the write cannot wait. */
int key_waits_decided(dw_engine *, struct key_wait *, bool woken, enum wait_outcome, struct write_request *);

#endif
