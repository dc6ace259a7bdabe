/* One hash for all records, so that nodes and directories can be compared. */
#ifndef DW_CMD_RECORDS_HASH_H
#define DW_CMD_RECORDS_HASH_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "wal/base/hash.h"

/* Of all that the databases store at one point, also what has expired and is not deleted yet: no clock has a say. And how many
 * records that is, and the point's LSN. Ends early, with a hash of less, once *cancel is set (may be NULL). A read's errors. */
int records_hash(dw_engine *, const dw_read_options *, const atomic_bool *cancel, uint64_t *records, dw_lsn *, struct hash128 *);

#endif
