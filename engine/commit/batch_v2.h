/* What a batch can hold in a cluster that has format 2 (engine_upgrade), beside users' puts and deletes.
 *
 * A value that begins with the cluster's value tag would be taken for one with a header: so a user's gets an empty one, when a batch
 * knows the tag as it is added, else when the batch is written (batch_fit). That holds for the keys of every namespace.
 *
 * All return DW_OK, DW_INVALID (sizes) or DW_NO_MEMORY; the batch is as it was then.
 */
#ifndef DW_BATCH_NEWER_H
#define DW_BATCH_NEWER_H

#include "engine/commit/batch.h"
#include "engine/format/value_header.h"

int batch_put_in(dw_batch *, uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen);
int batch_delete_in(dw_batch *, uint8_t ns, const void *key, size_t klen);
/* What is there in the namespace when it is applied, and what the batch itself has put before; NULL is all of it. For many keys
 * use several: each is applied in one piece, as a delete for every key, unless it is all of a database (apply_v2.h). */
int batch_delete_range(dw_batch *, uint8_t ns, const dw_range *);
/* tag: the cluster's, not 0. From now on the batch can be written there only. */
int batch_put_head(dw_batch *, uint64_t tag, uint8_t ns, const void *key, size_t klen, const struct value_head *,
                   const void *val, size_t vlen);
/* An item of the commit's extension: EXT_*, with EXT_MUST where who does not know it may not go on. Each type once. */
int batch_extend(dw_batch *, uint8_t type, const void *val, size_t n);

/* Makes *b the batch as it is stored where the value tag is `tag`: itself, or a copy in *room (zeroed before), which is to be freed
 * with buf_free(&room->body) in any case. DW_INVALID also for a batch of another cluster. */
int batch_fit_copy(const dw_batch **b, uint64_t tag, dw_batch *room);
static inline int batch_fit(const dw_batch **b, uint64_t tag, dw_batch *room) {
  return tag == (*b)->tag || (*b)->built ? DW_OK : batch_fit_copy(b, tag, room);
}
int batch_fit_own(dw_batch *, uint64_t tag); /* likewise, in place */

#endif
