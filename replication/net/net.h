/* What the daemons and the command line connect to. */
#ifndef DW_CMD_NET_H
#define DW_CMD_NET_H

#include <netdb.h>

/* "host:port" to socket addresses; freeaddrinfo releases them. DW_INVALID with a message that quotes the text. */
int net_resolve(const char *text, struct addrinfo **out);
/* A connected TCP socket with both time-outs set, or an error naming the address. */
int net_connect(const char *text, unsigned timeout_ms, int *fd);

#endif
