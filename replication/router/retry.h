/* Decides what happens to a request that has no final reply, and tracks the position that reads must see. No I/O. */
#ifndef DW_ROUTER_RETRY_H
#define DW_ROUTER_RETRY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What an earlier attempt means for the next one. */
struct attempts {
  bool changes;    /* running the request twice could differ from running it once */
  bool has_token;  /* the cluster recognizes a repeat */
  bool in_flight;  /* the current attempt has been sent */
  bool maybe_done; /* an earlier attempt may have taken effect */
};

enum retry_verdict { RETRY_SEND, RETRY_FAIL_NOT_DONE, RETRY_FAIL_IN_DOUBT };

/* Ends the current attempt. `refusal` is the node's error without its type byte, or NULL if no reply came. */
void retry_attempt_ended(struct attempts *, const uint8_t *refusal, size_t n);
enum retry_verdict retry_decide(const struct attempts *, bool past_deadline);
uint64_t retry_pause_ms(unsigned failures); /* before the next attempt on the primary */

/* The newest write that was acknowledged through this router. It starts zeroed. */
struct session_mark {
  uint64_t epoch, lsn;
  uint64_t acks; /* counts acknowledgements, so that a probe can tell whether one overtook it */
};
void mark_acknowledged(struct session_mark *, uint64_t lsn);
/* Call with each probe of the primary. `log_end` is its last LSN, and `acks` is the mark's count when the probe was
 * sent. A failover in async mode can lose the marked write, and followers must not wait for an LSN that is gone. */
void mark_primary_seen(struct session_mark *, uint64_t epoch, uint64_t log_end, uint64_t acks);

#endif
