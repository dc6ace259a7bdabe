/* See peek.h. */
#include "engine/collections/peek.h"

#include "engine/collections/records.h"
#include "engine/store/store.h"

static bool only_removes(enum collection_operation operation) {
  switch (operation) {
  case DID_HDEL:
  case DID_LPOP:
  case DID_RPOP:
  case DID_LREM:
  case DID_LTRIM:
  case DID_SREM:
  case DID_SPOP:
  case DID_ZREM:
  case DID_ZPOPMIN:
  case DID_ZPOPMAX:
  case DID_ZREMRANGEBYSCORE:
  case DID_ZREMRANGEBYRANK:
  case DID_ZREMRANGEBYLEX:
  case DID_XDEL:
  case DID_XTRIM:
  case DID_XGROUP_DESTROY:
  case DID_XGROUP_DELCONSUMER:
  case DID_XACK: return true;
  default: return false;
  }
}

bool collection_peek(const struct value_head *head, const void *metadata, size_t n, struct collection_summary *out) {
  if (head->type == VALUE_BYTES) return false;
  struct collection c = {0};
  struct slice rest = {metadata, n};
  if (collection_parse(&c, head, &rest)) return false;
  *out = (struct collection_summary){.bytes = c.bytes,
                                     .id = {rest.data, c.id_n},
                                     .renamed = c.operation == DID_RENAME,
                                     .shrinks = only_removes(c.operation)};
  return true;
}

dw_range collection_record_range(struct slice id, uint8_t end[COLLECTION_ID_BYTES]) {
  const size_t n = prefix_end(memcpy(end, id.data, id.n), id.n);
  return (dw_range){id.data, id.n, n ? end : NULL, n};
}
