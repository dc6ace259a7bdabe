/* Adds lines to the audit log of a directory, and begins the next file when one is full.
 *
 * Lines are written whole and synced. A crash may leave a piece of the last one; the next writer ends it with a line
 * feed and goes on from the last whole line. A daemon and the command line may both write: each takes a lock on the
 * directory, and first reads what the other has added.
 *
 * Nothing is added to a file that is damaged or shorter than it was, and nothing in it is mended: it is set aside as
 * if it were full, and the first line of the next one says why. So the record goes on, and the damage stays to be seen.
 */
#ifndef DW_CMD_AUDIT_FILE_H
#define DW_CMD_AUDIT_FILE_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_FILE_BYTES (8u << 20) /* a file is full at that, or at an eighth of what is kept */

struct audit_file;

/* The directory is held, not its name; nothing is read yet. keep_bytes: the oldest files are removed while all have
 * more; 0: never. DW_IO, DW_NO_MEMORY. */
int audit_file_open(const char *dir, uint64_t node_id, uint64_t keep_bytes, struct audit_file **);
/* All of them or none. DW_IO, DW_NO_SPACE, DW_NO_MEMORY, DW_LOCKED (another writer did not let go); try again later. */
int audit_file_write(struct audit_file *, const struct audit_entry *const *entries, size_t count);
/* As far as it has written or read. */
const struct audit_chain *audit_file_chain(const struct audit_file *);
/* What was wrong with a file that was set aside since the last call, or NULL. Valid until the next write. */
const char *audit_file_trouble(struct audit_file *);
void audit_file_close(struct audit_file *); /* NULL is fine */

/* One event, for the command line: into the log of a node's directory, whether its daemon runs or not. It is on disk
 * when this returns DW_OK. DW_NOT_FOUND or DW_INVALID: the directory is no node's. Else as audit_file_write. */
int audit_append(const char *data_dir, const struct audit_event *);

#endif
