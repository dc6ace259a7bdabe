/* A primary that learns that it holds data which its cluster has removed for good "withholds" its data: it is fenced,
 * and refuses reads of keys, followers and promotions. That ends when it has caught up with another primary,
 * or with a restart unless the state was saved. Any thread may call these functions, without the engine's mutex. */
#ifndef DW_ENGINE_ROLE_WITHHOLD_H
#define DW_ENGINE_ROLE_WITHHOLD_H

#include "engine/core/engine.h"

/* `lsn` is where the history that this node lacks has removed the data. `why` tells clients and the log the cause and
 * the remedy. Does nothing on a follower, or if the node withholds its data already. */
void withhold_begin(dw_engine *, dw_lsn lsn, const char *why);
/* Saves the state in DIR/WITHHELD, for evidence that a restart would not find again. Blocks, and logs a failure. */
void withhold_save(dw_engine *);
int withhold_open(dw_engine *);                     /* at open: reads that file */
int withhold_forget(struct env *, const char *dir); /* deletes it durably, if it exists */

/* Returns DW_STALE while the data is withheld. Takes no lock, so the engine's mutex may be held. */
int withhold_check(const dw_engine *);
/* The same for a read in a namespace. System records stay readable, so that an operator can log in and act. */
int withhold_check_read(const dw_engine *, uint8_t ns);
/* Reports that this follower streams from a primary with this commit LSN. */
void withhold_note_primary(dw_engine *, dw_lsn commit_lsn);

#endif
