/* One node with a RESP server on loopback and a client of it, as the tests of the server share them.
 *
 * A program's setup is what it has different in `server_options`, then `resp_fixture_start`; its teardown
 * `resp_fixture_end`.
 */
#ifndef DW_TESTS_RESP_FIXTURE_H
#define DW_TESTS_RESP_FIXTURE_H

#include "replication/server/resp/server.h"
#include "tests/support/cluster.h"

extern struct cluster cluster;
extern struct resp_options server_options; /* a free port of loopback, two loops; changed before a start */
extern struct resp_server *server;         /* of node 0 */
extern int fd;                             /* connected to it */

void resp_fixture_start(void);
void resp_fixture_end(void); /* after it the options are the usual ones */
/* The server alone, and the connection. */
void start_server(void);
void stop_server(void);

#endif
