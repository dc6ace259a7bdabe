/* The stored form of a cluster's libraries (README.md), and the payload of FUNCTION DUMP and RESTORE. Any thread. */
#ifndef DW_RESP_FUNCTIONS_LIBRARY_STORE_H
#define DW_RESP_FUNCTIONS_LIBRARY_STORE_H

#include "replication/server/resp/functions/library.h"

#define LIBRARY_INDEX_KEY "libraries" /* in NS_CLUSTER; equal sets have equal values */

/* Sets *out to a reference to the stored set. It reuses `known`, which may be NULL, or those of its libraries that are
 * still stored. Returns DW_CORRUPT, DW_NO_MEMORY or an error of the keyspace. */
int library_store_read(const struct keyspace *, struct library_set *known, struct library_set **out);
/* Adds the operations that replace the stored set `from` with `to`. Returns DW_OK or an error of the batch. */
int library_store_write(dw_batch *, const struct library_set *from, const struct library_set *to);

/* Sets *out to a payload that the caller frees, also after DW_NO_MEMORY. */
int library_payload_write(const struct library_set *, struct buf *out);
/* Removes a library from *rest, which is a payload without its footer, and replaces *code with its code. Returns
 * DW_INVALID if the payload is malformed or the library is too long, or DW_NO_MEMORY. */
int library_payload_next(struct slice *rest, struct buf *code);

#endif
