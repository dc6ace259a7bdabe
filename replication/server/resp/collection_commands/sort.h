/* What the checks of permissions and slots need to know about SORT and SORT_RO. */
#ifndef DW_RESP_COLLECTION_COMMANDS_SORT_H
#define DW_RESP_COLLECTION_COMMANDS_SORT_H

#include "replication/server/resp/command.h"

/* True if the command has a BY or GET pattern that builds key names from the elements, and so may read any key. */
bool sort_reads_any_key(const struct cmd *);
/* True if such a pattern can name a key outside the slot of the sorted key, and also if memory runs out. */
bool sort_may_leave_slot(const struct cmd *);

#endif
