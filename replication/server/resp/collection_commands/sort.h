/* What the permission check needs to know about SORT and SORT_RO. */
#ifndef DW_RESP_COLLECTION_COMMANDS_SORT_H
#define DW_RESP_COLLECTION_COMMANDS_SORT_H

#include "replication/server/resp/command.h"

/* True if the command has a BY or GET pattern that builds key names from the elements, and so may read any key. */
bool sort_reads_any_key(const struct cmd *);

#endif
