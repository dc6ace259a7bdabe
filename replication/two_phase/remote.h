/* A connection to the primary of another cluster, for the coordinator and the resolver. Requests may be pipelined.
 * Times are milliseconds of monotonic_ms. After an error that concerns the node, the connection closes itself, and the
 * next attempt begins with the next node. */
#ifndef DW_TWO_PHASE_REMOTE_H
#define DW_TWO_PHASE_REMOTE_H

#include <stdatomic.h>

#include "dabbawal_two_phase.h"
#include "engine/prepared/prepared.h"
#include "replication/links/link_socket.h"

#define REMOTE_DEFAULT_TIMEOUT_MS 10000u

/* Set the first part, whose strings are borrowed, and zero the rest. */
struct remote {
  const char *addresses;
  struct link_login login;
  unsigned database;
  int wake_fd;                 /* an eventfd that ends a wait, or -1 */
  const atomic_bool *stopping; /* makes the woken wait fail; may be NULL */
  /* No node of another cluster is accepted, because it could commit its own part in the decider's name. If this is
   * empty, the first primary sets it. */
  char cluster[DW_CLUSTER_ID_BYTES];
  uint64_t min_epoch; /* a primary with a lower epoch is not accepted; may change at any time */

  bool connected;
  bool lacks_followers;    /* so the node may have been replaced, and remote_connect tries the others first */
  uint64_t epoch;          /* of the node when the connection was made */
  uint64_t gap_epoch;      /* as the node has last reported it; 0 also if its release records no gaps */
  uint64_t time_offset_ms; /* its cluster time minus monotonic_ms, or 0 if its release does not report that time */
  uint64_t connections;    /* how many have been made */
  char address[DW_ADDRESS_BYTES];
  char nodes[DW_LINK_REMOTES_BYTES]; /* as the last node of the cluster that answered has reported them */
  uint64_t nodes_ms;
  unsigned turn; /* selects the address to try first */
  size_t consumed;
  struct link_socket socket; /* append requests to its `io.out` */
};

void remote_sleep_until(uint64_t until_ms);

/* Does nothing if the connection is open. Otherwise tries each address once. */
int remote_connect(struct remote *, uint64_t deadline_ms);
/* Asks the node again for its role and the `nodes`, unless it has just told them. Needs an open, idle connection. */
int remote_refresh(struct remote *, uint64_t deadline_ms);
/* Both need an open connection. The first appends a request for the gap and the time, and the second sets them. */
int remote_send_info(struct remote *);
int remote_receive_gap(struct remote *, uint64_t deadline_ms);
void remote_disconnect(struct remote *); /* keeps the thread's error message */
int remote_flush(struct remote *, uint64_t deadline_ms);
/* Waits for the next reply, with the results of dw_remote_call. */
int remote_receive(struct remote *, uint64_t deadline_ms, dw_bytes *reply);

/* Both need an open connection. The first appends the request, and the second sets the step's state. */
int remote_send_step(struct remote *, const struct prepared_step *);
int remote_receive_step(struct remote *, uint64_t deadline_ms, struct prepared_step *);

/* A command that is being put together. It borrows its arguments. */
struct words {
  size_t count;
  dw_bytes at[16];
};
static inline void words_add(struct words *w, const char *text) {
  w->at[w->count++] = (dw_bytes){text, strlen(text)};
}
int remote_send(struct remote *, const struct words *); /* needs an open connection */

#endif
