/* Batch operations that require format 2 (engine_upgrade): namespaces, range deletes, value headers and commit
 * extensions.
 *
 * A user's value that begins with the cluster's value tag would be mistaken for a value with a header. Such a value
 * is escaped with an empty header, in every namespace. This happens when the value is added if the batch already
 * knows the tag, and otherwise when the batch is written (batch_escape).
 *
 * All functions return DW_OK, DW_INVALID (a size limit) or DW_NO_MEMORY. An error leaves the batch unchanged. */
#ifndef DW_ENGINE_COMMIT_BATCH_V2_H
#define DW_ENGINE_COMMIT_BATCH_V2_H

#include "engine/commit/batch.h"
#include "engine/format/value_header.h"

int batch_put_in(dw_batch *, uint8_t ns, const void *key, size_t klen, const void *val, size_t vlen);
/* Checks only the size of the batch, and does not escape a value. For internal records. */
int batch_add_op(dw_batch *, const struct batch_record *);
int batch_delete_in(dw_batch *, uint8_t ns, const void *key, size_t klen);
/* Deletes the keys that are in the range when the batch is applied, including earlier puts of this batch. NULL means
 * the whole namespace. Split a range with many keys: each range is applied atomically, as one delete for each key,
 * unless it covers a whole database (apply_v2.h). */
int batch_delete_range(dw_batch *, uint8_t ns, const dw_range *);
/* Adds a put with a value header. `tag` is the cluster's value tag and must not be 0. Afterwards the batch can be
 * written only to that cluster. */
int batch_put_head(dw_batch *, uint64_t tag, uint8_t ns, const void *key, size_t klen, const struct value_head *,
                   const void *val, size_t vlen);
/* Adds an item to the commit's extension. `type` is an EXT_* value, with EXT_MUST set if a reader that does not know
 * the type must stop. Each type may occur once. */
int batch_extend(dw_batch *, uint8_t type, const void *val, size_t n);

/* Escapes the values for a cluster whose value tag is `tag`. If any value needs it, builds a copy in *room and
 * points *b at the copy. The caller zeroes *room first and always frees it with buf_free(&room->body). Also returns
 * DW_INVALID for a batch of another cluster. */
int batch_escape_copy(const dw_batch **b, uint64_t tag, dw_batch *room);
static inline int batch_escape(const dw_batch **b, uint64_t tag, dw_batch *room) {
  return tag == (*b)->tag || (*b)->built ? DW_OK : batch_escape_copy(b, tag, room);
}
int batch_escape_in_place(dw_batch *, uint64_t tag); /* Like batch_escape, but changes the batch itself. */

#endif
