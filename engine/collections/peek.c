/* See peek.h. */
#include "engine/collections/peek.h"

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/conditional/long_write.h"
#include "engine/store/store.h"

static bool only_removes(enum collection_operation operation) {
  switch (operation) {
  case DID_HDEL:
  case DID_HEXPIRED:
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
                                     .staged = c.large && !c.complete && !c.previous_count,
                                     .shrinks = only_removes(c.operation)};
  return true;
}

dw_range collection_record_range(struct slice id, uint8_t end[COLLECTION_ID_BYTES]) {
  const size_t n = prefix_end(memcpy(end, id.data, id.n), id.n);
  return (dw_range){id.data, id.n, n ? end : NULL, n};
}

bool collection_may_be_unfinished(struct slice id, dw_lsn bound, dw_lsn *lsn) {
  struct log_name name = {0};
  const bool parsed = take_varint(&id, &name.lsn) && take_varint(&id, &name.number);
  *lsn = name.lsn;
  return parsed && long_write_may_publish(name, bound);
}
