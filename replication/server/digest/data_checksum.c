/* See data_checksum.h. */
#include "replication/server/digest/data_checksum.h"

#include "engine/read/store_checksum.h"
#include "wal/base/status.h"

static int check_cancelled(void *arg) {
  const atomic_bool *cancel = *(const atomic_bool **)arg;
  return cancel && atomic_load(cancel) ? dw_fail(DW_CLOSED, "the checksum was cancelled") : DW_OK;
}

int records_hash(dw_engine *e, const dw_read_options *ro, const atomic_bool *cancel, uint64_t *records, dw_lsn *lsn,
                 struct hash128 *out) {
  struct store_checksum sum;
  const int rc = store_checksum_of_engine(e, ro, check_cancelled, &cancel, &sum, lsn);
  *records = sum.records;
  *out = sum.hash;
  return rc;
}
