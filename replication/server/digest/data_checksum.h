/* Computes one hash over all records, so that nodes and data directories can be compared. */
#ifndef DW_DIGEST_DATA_CHECKSUM_H
#define DW_DIGEST_DATA_CHECKSUM_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "wal/base/hash.h"

/* Hashes all databases at one snapshot, and also returns the number of records and the snapshot's LSN. Expired keys
 * that are not yet deleted are included, so the result does not depend on a clock. If `cancel` is not NULL and
 * becomes true, the function stops early with DW_CLOSED. Also fails with the same errors as a read. */
int records_hash(dw_engine *, const dw_read_options *, const atomic_bool *cancel, uint64_t *records, dw_lsn *,
                 struct hash128 *);

#endif
