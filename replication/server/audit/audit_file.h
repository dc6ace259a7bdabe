/* Appends lines to the audit log of a directory, and rotates the file when it is full. Use an audit_file from one
 * thread at a time.
 *
 * Lines are written whole and synced. A crash may leave a partial last line; the next writer terminates it with a
 * line feed and continues the chain from the last complete line. The daemon and the CLI may both write: each locks
 * the directory and first reads what the other has added.
 *
 * A damaged or truncated file is never extended or repaired. It is rotated, and the first line of the next file
 * gives the reason. So logging continues, and the evidence is preserved.
 */
#ifndef DW_AUDIT_AUDIT_FILE_H
#define DW_AUDIT_AUDIT_FILE_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_FILE_BYTES (8u << 20) /* rotate at this size, or at keep_bytes / 8 if that is less */

struct audit_file;

/* Opens the directory, which may be renamed later, and reads nothing yet. The oldest files are removed while the
 * total size exceeds keep_bytes; 0 keeps all files. May return DW_IO or DW_NO_MEMORY. */
int audit_file_open(const char *dir, uint64_t node_id, uint64_t keep_bytes, struct audit_file **);
/* Writes all entries or none. After DW_IO, DW_NO_SPACE, DW_NO_MEMORY or DW_LOCKED (another writer kept the lock),
 * retry later. */
int audit_file_write(struct audit_file *, const struct audit_entry *const *entries, size_t count);
/* Returns the chain up to the last line written or read. */
const struct audit_chain *audit_file_chain(const struct audit_file *);
/* Returns the problem of a damaged file that was found since the last call, or NULL. The text is valid until the
 * next write. */
const char *audit_file_trouble(struct audit_file *);
void audit_file_close(struct audit_file *); /* accepts NULL */

/* Appends one event to a node's audit log, whether or not its daemon is running. For the CLI. The event is on disk
 * when this returns DW_OK. Returns DW_NOT_FOUND or DW_INVALID if `data_dir` is not a data directory, or an error of
 * audit_file_write. */
int audit_append(const char *data_dir, const struct audit_event *);

#endif
