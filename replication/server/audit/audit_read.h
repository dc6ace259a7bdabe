/* Lists and reads the files of an audit log: DIR/audit.log, and the rotated files DIR/audit.log.000001 and so on. */
#ifndef DW_AUDIT_AUDIT_READ_H
#define DW_AUDIT_AUDIT_READ_H

#include "replication/server/audit/audit_line.h"

#define AUDIT_NAME "audit.log"
#define AUDIT_NAME_BYTES 32

void audit_older_name(uint64_t file, char name[AUDIT_NAME_BYTES]);
/* Returns the numbers of the rotated files in ascending order. The caller frees *numbers. May return DW_IO or
 * DW_NO_MEMORY. */
int audit_older_files(int dir_fd, uint64_t **numbers, size_t *count);

/* Called after each complete line. Any result other than DW_OK stops the walk. */
typedef int (*audit_line_fn)(void *arg, const struct audit_chain *);

/* Verifies the lines from *offset to the end of the file, and advances the chain and *offset past each accepted
 * line. `each` may be NULL. Returns DW_CORRUPT with the file and line in the message, DW_IO or DW_NO_MEMORY. */
int audit_walk(int fd, const char *name, uint64_t *offset, struct audit_chain *, audit_line_fn each, void *arg);

/* Verifies a single file. Returns DW_NOT_FOUND or the results of audit_walk. */
int audit_verify(const char *path, struct audit_chain *);

#endif
