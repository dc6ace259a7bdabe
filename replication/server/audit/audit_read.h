/* The files of an audit log, found and read: DIR/audit.log, and before it DIR/audit.log.000001 and so on. */
#ifndef DW_CMD_AUDIT_READ_H
#define DW_CMD_AUDIT_READ_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_NAME "audit.log"
#define AUDIT_NAME_BYTES 32

void audit_older_name(uint64_t file, char name[AUDIT_NAME_BYTES]);
/* The numbers of the older files in a directory, rising; the caller frees them. DW_IO, DW_NO_MEMORY. */
int audit_older_files(int dir_fd, uint64_t **numbers, size_t *count);

/* Called behind each whole line; what is not DW_OK ends the walk. */
typedef int (*audit_line_fn)(void *arg, const struct audit_chain *);

/* Takes a file's lines from *offset to its end into the chain; *offset is behind the last one that was taken.
 * `each` may be NULL. DW_CORRUPT: the message names file and line. DW_IO, DW_NO_MEMORY. */
int audit_walk(int fd, const char *name, uint64_t *offset, struct audit_chain *, audit_line_fn each, void *arg);

/* One file by itself. As audit_walk, and DW_NOT_FOUND. */
int audit_verify(const char *path, struct audit_chain *);

#endif
