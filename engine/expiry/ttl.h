/* Values that end. The deadline stands in the value's header (value_header.h); readers hide what is past it, and the primary
 * deletes it (sweep.h). There is no index of deadlines: a session that is renewed with each click would leave an entry for
 * each. All that the store has besides says where a new primary has to look:
 *
 *   NS_DEADLINES   namespace:u8 first:u8 -> nothing     keys that begin with this byte have had deadlines
 */
#ifndef DW_DEADLINE_H
#define DW_DEADLINE_H

#include "engine/txn/conditional_write.h"

#define DEADLINE_HINT_BYTES 2u

/* In the log's order, with the errors of exact_look and batch_put_in. The put is the last operation of `out` then.
 * deadline_ms 0: it has none. */
int deadline_put(struct exact_view *, dw_batch *out, uint8_t ns, const void *key, size_t klen, const void *val,
                 size_t vlen, uint64_t deadline_ms);
/* What deadline_put adds besides, for a put with a deadline that was made before its turn (batch_put_head). */
int deadline_announce(struct exact_view *, dw_batch *out, uint8_t ns, const void *key);
/* Likewise by any thread, in format 2, for a batch that takes no turn: it adds nothing once the store has it. */
int deadline_announce_ahead(dw_engine *, dw_batch *, uint8_t ns, const void *key);
uint64_t deadline_tag(const dw_engine *); /* for batch_put_head; 0: the cluster has format 1 */

/* Of a batch's plan: its operation number `op` is a put that ends. */
struct plan_end {
  uint32_t op;
  bool relative; /* so long after its commit */
  uint64_t ms;
};

#endif
