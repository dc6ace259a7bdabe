/* The libraries of functions in an export. They are not part of the feed's snapshot. */
#ifndef DW_CLI_EXPORT_EXPORT_LIBRARIES_H
#define DW_CLI_EXPORT_EXPORT_LIBRARIES_H

#include "replication/cli/export/export_format.h"
#include "replication/cli/feed/feed_client.h"

/* Reads the libraries into the writer, from a client that has no feed yet or, if that is NULL, from the engine. Prints
 * a warning if an export leaves them out. Has the errors of the client or of a read. */
int export_libraries(struct feed_client *, dw_engine *, bool strong, struct export_writer *);

#endif
