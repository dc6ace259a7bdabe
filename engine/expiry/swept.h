/* Tells why a commit deleted a key. Pure.
 *
 * The sweep marks its commits with EXT_SWEPT. It logs the expired keys first and the evicted ones last. The item's
 * value is the number of evicted keys as a varint, or empty if there are none. Older releases ignore the value, and
 * always leave it empty. */
#ifndef DW_ENGINE_EXPIRY_SWEPT_H
#define DW_ENGINE_EXPIRY_SWEPT_H

#include "wal/base/bytes.h"
#include "wal/format.h"

enum delete_reason { DELETE_REQUESTED, DELETE_EXPIRED, DELETE_EVICTED };

/* `index` is the number of the delete among the commit's operations, from 0. */
static inline enum delete_reason delete_reason_of(const struct wal_commit *c, uint32_t index) {
  struct wal_ext ext;
  uint32_t evicted = 0;
  for (size_t at = 0; c->ext_bytes && commit_next_ext(c, &at, &ext) == DW_OK;) {
    if (ext.type != EXT_SWEPT) continue;
    if (ext.n) (void)varint32_get(ext.val, ext.n, &evicted);
    return c->op_count - index <= evicted ? DELETE_EVICTED : DELETE_EXPIRED;
  }
  return DELETE_REQUESTED;
}

#endif
