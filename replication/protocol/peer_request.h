/* Sends one request at a time to a peer on a dedicated connection. Shared by fencer.h and fetcher.h. No I/O.
 *
 *   IDLE --peer_request_put--> ASKED --response--> ANSWERED --response taken--> IDLE
 *                              ASKED --REFUSE, invalid data or EOF--> FAILED (final) */
#ifndef DW_PROTOCOL_PEER_REQUEST_H
#define DW_PROTOCOL_PEER_REQUEST_H

#include "replication/protocol/message.h"
#include "replication/protocol/outq.h"

enum peer_request_state { PEER_REQUEST_IDLE, PEER_REQUEST_ASKED, PEER_REQUEST_ANSWERED, PEER_REQUEST_FAILED };

struct peer_request {
  enum peer_request_state state;
  struct hash128 cluster_id;
  uint16_t answer; /* The MSG_* type of the expected response. */
  struct frame_reader in;
  struct outq out;
  uint64_t id;            /* The id of the last request. */
  int code;               /* If FAILED: the peer's or a local error code. `text` has the reason. */
  uint64_t refuser;       /* If FAILED: the id of the node that refused, or 0. */
  uint64_t refuser_epoch; /* The last epoch in that node's log, or 0 if it has no data. */
  char text[MSG_TEXT_BYTES + 32];
  struct msg_removal removal; /* If FAILED: the node that the peer reported as removed, if any. */
};

void peer_request_init(struct peer_request *, const struct hash128 *cluster_id, uint16_t answer);
void peer_request_free(struct peer_request *);
/* Queues the request in `b`, frees `b` and enters ASKED. `rc` is the result of encoding the request; if it is an
 * error, the request fails with DW_NO_MEMORY. */
void peer_request_put(struct peer_request *, int rc, struct buf *b);
/* peer_request_input processes bytes from the peer and passes the response frame to `take`. That function either
 * sets the state to ANSWERED or returns an error. */
typedef int (*peer_request_take_fn)(void *arg, const struct frame *);
void peer_request_input(struct peer_request *, const void *, size_t n, peer_request_take_fn take, void *arg);
void peer_request_eof(struct peer_request *, const char *why);
/* For use in `take`. Returns DW_CORRUPT if the response does not match the open request, and DW_DIVERGED if it comes
 * from another cluster. */
int peer_request_check(const struct peer_request *, uint64_t id, const struct hash128 *cluster_id);

#endif
