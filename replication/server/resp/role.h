/* The node's role as clients see it, and the replies that send a client to the primary. */
#ifndef DW_RESP_ROLE_H
#define DW_RESP_ROLE_H

#include "dabbawal.h"
#include "wal/base/bytes.h"

struct conn;
struct resp_loop;
struct resp_server;

dw_role server_role(const struct resp_server *);
/* Returns the node's status, slightly out of date unless `fresh` is set. It is valid until the loop's next call. */
const dw_status *loop_view(struct resp_loop *, bool fresh);
bool view_is_master(const dw_status *); /* "master" in Redis' sense: the node accepts writes */
/* Copies the address, replacing a wildcard host with the one that this client connected to. "" stays empty. */
void conn_reach(struct conn *, const char *address, char out[DW_ADDRESS_BYTES]);
bool address_split(const char *address, char host[DW_ADDRESS_BYTES], int *port); /* false: it is not an address */
int reply_read_only(struct conn *, struct buf *out);
int reply_fenced(struct conn *, struct buf *out, dw_lsn lsn);

#endif
