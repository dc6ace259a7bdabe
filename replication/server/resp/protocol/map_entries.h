/* Each function appends one entry of a map reply: its name, then its value. resp_lost reports a lack of memory. */
#ifndef DW_RESP_PROTOCOL_MAP_ENTRIES_H
#define DW_RESP_PROTOCOL_MAP_ENTRIES_H

#include "dabbawal_collections.h"
#include "replication/server/resp/protocol/codec.h"

static inline void map_add_bytes(struct buf *out, const char *name, dw_bytes value) {
  resp_bulk_str(out, name);
  resp_bulk(out, value.data, value.size);
}

static inline void map_add_text(struct buf *out, const char *name, const char *value) {
  map_add_bytes(out, name, (dw_bytes){value, strlen(value)});
}

static inline void map_add_number(struct buf *out, const char *name, uint64_t value) {
  resp_bulk_str(out, name);
  resp_int(out, (long long)value);
}

#endif
