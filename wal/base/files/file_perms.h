/* Removes all permissions of "other" users (neither owner nor group) from the engine's files. */
#ifndef DW_WAL_BASE_FILES_FILE_PERMS_H
#define DW_WAL_BASE_FILES_FILE_PERMS_H

#include <stdbool.h>

/* Removes the permissions of other users from `dir` and its contents. A default ACL does the same for files created
 * later, for example by RocksDB, regardless of the application's umask. Without default ACLs in the file system,
 * later files keep the mode that they are created with, and only the directory's mode protects them.
 *
 * If `made` is true the directory is new, and only its owner gets access. Otherwise the group keeps its permissions.
 * Sets *changed if other users had access to the directory and lost it. Returns DW_IO if something is still
 * accessible to them; everything else has then been restricted. */
int file_perms_restrict_dir(const char *dir, bool made, bool *changed);
/* Removes the permissions of other users from a regular file, and ignores other file types. Returns true if it
 * removed any. */
bool file_perms_restrict_file(int fd);

#endif
