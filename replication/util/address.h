/* "host:port" as people write it: 127.0.0.1:7400, [::1]:7400, db1.example:7400, :7400 or *:7400 (listening: any). */
#ifndef DW_REPLICATION_ADDRESS_H
#define DW_REPLICATION_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/socket.h>

#define ADDRESS_HOST_BYTES 256

struct address {
  char host[ADDRESS_HOST_BYTES]; /* without brackets; "" for any */
  char port[8];                  /* decimal, 0 to 65535 */
};
/* DW_INVALID with a message that quotes the text and says what is wrong with it. */
int address_parse(const char *text, struct address *out);
/* Returns true if the host is empty, 0.0.0.0 or ::, which other nodes cannot connect to. */
bool address_is_wildcard(const struct address *);
/* The other way round. False, and "", if it does not fit: half a name is somebody else's. */
bool address_join(const struct address *, char *out, size_t cap);

#define ADDRESS_BYTES 300u
/* The next name of a list separated by commas or spaces, which *list moves behind; false at its end. */
bool address_next(const char **list, char out[ADDRESS_BYTES]);
/* Of a list that somebody typed: nothing between two commas is a mistake. DW_INVALID. */
int address_check_list(const char *list);
/* One to connect to: a host and a port are needed. DW_INVALID. */
int address_check_peer(const char *name);
/* Several of them, NULL or "": none. DW_INVALID, also if there are PEERS_MAX or more. */
int address_check_peers(const char *list);
#define PEERS_MAX 64u

/* Reports an error of getaddrinfo(what): DW_IO, or DW_NO_MEMORY if memory or file descriptors ran out. Set errno to 0 before
 * getaddrinfo, and call this right after it. */
int address_lookup_failed(int gai_error, const char *doing, const char *what);

#define ADDRESS_SOCKET_BYTES 64u
/* Of a socket: "127.0.0.1:1234", "[::1]:1234". An IPv4 peer of an IPv6 socket is shown as what it is. */
void address_format(const struct sockaddr *, char *out, size_t cap);
uint16_t address_port(const struct sockaddr *);

#endif
