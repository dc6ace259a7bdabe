/* How the command line gets into a node: options and variables that all commands have. cli_arguments takes them,
 * and replication/server/resp/client/dial.h asks for them when a connection is made: so no file is read and nobody is asked for a password by a command that
 * talks to no node. */
#ifndef DW_CLI_ACCESS_H
#define DW_CLI_ACCESS_H

#include "replication/cli/cli.h"
#include "replication/server/resp/client/dial.h"
#include "replication/tls/tls.h"

extern const struct cli_option cli_access_options[];
extern const size_t cli_access_option_count;

void cli_access_install(void); /* once, in main */
/* What connections get that name no access, for who makes his own of it. The first call may ask for a password. DW_INVALID. */
int cli_access_get(struct dial_access *);
struct tls_settings cli_access_tls(void); /* for who dials the port for nodes: all NULL, or what is given */

/* A node as somebody has named it: as parse_address, or the path of a data directory or of its local socket. The caller frees it.
 * NULL: dw_last_error() says why. */
char *cli_node(const char *text);

#endif
