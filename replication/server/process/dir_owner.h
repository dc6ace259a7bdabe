/* Keeps a command that runs as root from leaving files that the node's user cannot use. */
#ifndef DW_PROCESS_DIR_OWNER_H
#define DW_PROCESS_DIR_OWNER_H

/* Call before writing into `dir`. The owner of `dir` is that of the file `marker` in it. Returns DW_INVALID, with the
 * command to use instead, if the process is root and what it creates there would not belong to that owner. Returns
 * DW_OK for any other user, and if there is no marker. Any thread. */
int owner_check(const char *dir, const char *marker);

/* The same for a daemon and its data directory. A node that root was already running keeps starting. */
int owner_check_node(const char *dir);

/* The same for a directory that the caller may be about to set up. Without a marker, the owner is that of `dir` itself,
 * or of its parent if `dir` does not exist. */
int owner_check_new(const char *dir, const char *marker);

#endif
