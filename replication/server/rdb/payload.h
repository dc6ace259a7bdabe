/* Reads the payload of a RESTORE command. */
#ifndef DW_SERVER_RDB_PAYLOAD_H
#define DW_SERVER_RDB_PAYLOAD_H

#include "replication/server/rdb/value_reader.h"

/* Returns whether the payload has a known version and the right checksum. */
bool rdb_payload_is_intact(struct slice payload);
/* Reads a payload without checking its checksum. `c` must be new and empty, and gets the value's type. A string goes
 * to *string, which the caller frees, and anything else goes to `c`, which is not saved. Returns DW_CORRUPT if the
 * value is malformed, DW_UNSUPPORTED if it cannot be stored here, or an error of collection.h. */
int rdb_read_payload(struct slice payload, struct collection *c, struct buf *string);
/* The same, but passes the value's items to `sink`, and has its errors. */
int rdb_payload_items(struct slice payload, rdb_item_fn sink, void *arg);

#endif
