/* What the daemons and the command line connect to. */
#ifndef DW_CMD_NET_H
#define DW_CMD_NET_H

/* A connected TCP socket with both time-outs set, or an error naming the address. The first lookup of a name is
 * not limited by timeout_ms. */
int net_connect(const char *text, unsigned timeout_ms, int *fd);

#endif
