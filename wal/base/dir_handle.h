/* A directory that stays the same one, whatever becomes of its name.
 *
 * A program may change its working directory, or rename a directory and put another in its place, while an engine has it
 * open. Files that are made later by that name would land among somebody else's. So the directory itself is held open,
 * and reached through /proc/thread-self/fd/N, also by libraries that take nothing but paths. (Not /proc/self: that is empty
 * once the main thread has ended.) Where /proc is not mounted the path is the absolute one without symbolic links:
 * then a change of the working directory does no harm, a renaming does.
 *
 * While a directory is held no file gets the number of a closed standard descriptor either: standard_fds.h.
 */
#ifndef DW_BASE_HELD_DIR_H
#define DW_BASE_HELD_DIR_H

#include <stdbool.h>
#include <stddef.h>

/* *path leads to the directory until it is given to held_dir_close, which frees it. DW_IO, DW_NO_MEMORY. Any thread. */
int held_dir_open(const char *dir, char **path);
void held_dir_close(const char *path); /* NULL is fine */

/* For people: puts the names that the directories were opened by, made absolute, in place of such paths. */
void held_dir_names(char *text, size_t cap);

/* Is it a file below one of them? Any thread; false where /proc is not mounted. */
bool held_dir_has(int fd);

#endif
