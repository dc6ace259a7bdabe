/* Keeps a path that refers to the same directory even if the directory is renamed.
 *
 * While an engine is open, the application may change its working directory, or rename the data directory and put
 * another in its place. Files created later under the original name would end up in the wrong directory. This module
 * therefore keeps the directory open and refers to it as /proc/thread-self/fd/N, which also works for libraries that
 * accept only paths. (/proc/self does not work: it is empty once the main thread has exited.)
 *
 * If /proc is not mounted, the path is the absolute one with symbolic links resolved. That survives a change of the
 * working directory, but not a rename.
 *
 * While a handle is open, descriptors 0 to 2 are also protected from reuse; see standard_fds.h. */
#ifndef DW_WAL_BASE_FILES_DIR_HANDLE_H
#define DW_WAL_BASE_FILES_DIR_HANDLE_H

#include <stdbool.h>
#include <stddef.h>

/* Opens `dir` and sets *path to a stable path for it. The path is valid until dir_handle_close frees it. Returns
 * DW_IO or DW_NO_MEMORY on failure. Thread-safe. */
int dir_handle_open(const char *dir, char **path);
void dir_handle_close(const char *path); /* accepts NULL */

/* Rewrites a message for display: replaces each stable path in `text` with the absolute name under which its
 * directory was opened. `cap` is the size of the buffer. */
void dir_handle_restore_names(char *text, size_t cap);

/* Returns true if `fd` is a file inside one of the open directories. Always false if /proc is not mounted.
 * Thread-safe. */
bool dir_handle_contains(int fd);

#endif
