/* Values with a TTL. The expiry time is stored in the value's header (value_header.h). Readers hide expired values, and
 * the primary deletes them (sweep.h).
 *
 * There is no index of expiry times, because a key that is renewed often would leave one entry per renewal. The store
 * holds only hints that tell a new primary where to scan:
 *
 *   NS_DEADLINES   namespace:u8 first:u8 -> nothing     some key that begins with this byte has had a TTL */
#ifndef DW_ENGINE_EXPIRY_TTL_H
#define DW_ENGINE_EXPIRY_TTL_H

#include "engine/conditional/conditional_write.h"

#define TTL_HINT_BYTES 2u

/* Adds a put to `out` from a decide function, plus a hint if one is needed. The put becomes the last operation of
 * `out`. A deadline_ms of 0 means no TTL. Returns the errors of write_view_get and batch_put_in. */
int ttl_put(struct write_view *, dw_batch *out, uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen,
            uint64_t deadline_ms);
/* Adds only the hint. Use it for a put with a TTL that was built in advance with batch_put_head. */
int ttl_add_hint(struct write_view *, dw_batch *out, uint8_t ns, const void *key);
/* Like ttl_add_hint, for a plain batch in format 2. Adds nothing if the store has the hint. Any thread may call it. */
int ttl_add_hint_to_batch(dw_engine *, dw_batch *, uint8_t ns, const void *key);
uint64_t ttl_value_tag(const dw_engine *); /* the value tag for batch_put_head; 0 in format 1 */

#endif
