/* Publishes this node's applied position for processes that open the directory read-only (read_only.c). The log
 * alone is not enough: only the next block records that a commit received its acknowledgements, and that block may
 * come much later. */
#ifndef DW_ENGINE_LIFECYCLE_APPLIED_LSN_FILE_H
#define DW_ENGINE_LIFECYCLE_APPLIED_LSN_FILE_H

#include "wal/base/env.h"
#include "wal/format.h"

#define APPLIED_LSN_FILE_NS 50000000u /* the record's maximum age, as long as the disk responds */

/* Writes the position into DIR/LOCK, which is already open and has no other content that is read. */
int applied_lsn_file_write(struct env *, struct env_file *lock, const struct wal_pos *);
/* Returns false if there is no record, or if it is being written. */
bool applied_lsn_file_read(struct env *, const char *dir, struct wal_pos *);

#endif
