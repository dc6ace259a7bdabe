/* DIR/admin.sock gives the owner of the data directory access to a node, even if users or certificates are broken.
 *
 * The socket is addressed through a file descriptor of the directory, so DIR may be renamed, and may be longer than
 * the 107 bytes of a Unix socket address. A stale socket file from a crash or a copy is replaced.
 */
#ifndef DW_SECURITY_ADMIN_SOCKET_H
#define DW_SECURITY_ADMIN_SOCKET_H

#include <stdbool.h>

#define ADMIN_SOCKET_NAME "admin.sock"

/* Binds the socket with mode 0600, but does not listen yet. The caller must hold the directory's lock. `dir_fd` and
 * `dir` are the directory's descriptor and path. May return DW_IO. */
int admin_socket_bind(int dir_fd, const char *dir, int *fd);
void admin_socket_remove(int dir_fd); /* removes the file only if it is a socket */
/* Returns true if the peer runs as this process's user or as root. Read access to the directory is not enough. */
bool admin_socket_trusts(int fd);

/* `path` is a data directory or the socket in it. Returns DW_IO with a message that names the path. */
int admin_socket_connect(const char *path, int *fd);

#endif
