/* Reads what is left of a damaged log. It takes no lock and writes nothing. */
#ifndef DW_WAL_SALVAGE_H
#define DW_WAL_SALVAGE_H

#include "wal/wal.h"

/* Like wal_inspect, but continues behind damage and missing segments. Each block has valid checksums, but need not
 * continue the previous one. Sets *missing to the highest LSN that a gap lacks, to UINT64_MAX if the end of the log is
 * unknown, or to 0 if there is no gap. Returns I/O errors, DW_NO_MEMORY and DW_UNSUPPORTED. */
int wal_salvage(struct env *, const char *dir, const struct wal_inspect *, dw_lsn *missing);

#endif
