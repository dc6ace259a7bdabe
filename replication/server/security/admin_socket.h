/* DIR/admin.sock: the way into a node for who owns its data directory, whatever has become of users and certificates.
 *
 * It is reached through a descriptor of the directory, so DIR may be longer than the 107 bytes that the address of a Unix socket
 * takes, and may be renamed. One that a crash or a copy has left is a name that nobody listens at; it is replaced. */
#ifndef DW_CMD_LOCAL_SOCKET_H
#define DW_CMD_LOCAL_SOCKET_H

#include <stdbool.h>

#define LOCAL_SOCKET_NAME "admin.sock"

/* For who has the directory's lock. `dir_fd` is of the directory, `dir` its name. A socket that does not listen yet, mode 0600. DW_IO. */
int local_socket_bind(int dir_fd, const char *dir, int *fd);
void local_socket_remove(int dir_fd); /* if a socket has that name */
/* Is the other side this process' user, or root? Who may merely read the directory, as a group may, is not. */
bool local_socket_trusts(int fd);

/* `path`: a data directory, or the socket in it. DW_IO with a message that names it. */
int local_socket_connect(const char *path, int *fd);

#endif
