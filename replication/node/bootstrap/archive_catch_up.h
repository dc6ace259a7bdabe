/* Lets a follower catch up from the archive instead of a checkpoint, if the primary has trimmed the log it needs.
 *
 *   1. A job opens the archived log (backlog_open).
 *   2. A FETCH request checks that the end of the archive is a position in the primary's log.
 *   3. Jobs read blocks (backlog_read), and the loop appends and syncs them.
 *
 * The chain hash at that position covers every earlier block, so only blocks of the primary's history are appended.
 * Blocks are applied up to the commit LSN in their headers; the stream supplies later commits. However the catch-up
 * ends, the log is still a prefix of the primary's log, and the receiver reconnects.
 *
 * Loop thread only. Nothing else writes the log meanwhile, because the receiver stays disconnected until
 * receiver_archive_read. */
#ifndef DW_NODE_BOOTSTRAP_ARCHIVE_CATCH_UP_H
#define DW_NODE_BOOTSTRAP_ARCHIVE_CATCH_UP_H

#include "replication/stream/receiver.h"

struct node;
struct catch_up;

/* `primary_epoch` comes from the primary's WELCOME. Returns NULL if out of memory. */
struct catch_up *catch_up_start(struct node *, uint64_t primary_epoch);
/* Call in each loop iteration. Returns true when the catch-up has ended and may be destroyed. */
bool catch_up_pump(struct catch_up *, uint64_t now_ns, enum recv_archive *outcome);
/* Stops appending at once. The catch-up ends when its running job returns. */
void catch_up_stop(struct catch_up *);
bool catch_up_busy(const struct catch_up *); /* Returns true while a job is running. */
void catch_up_destroy(struct catch_up *);    /* No job may be running. Accepts NULL. */
void catch_up_describe(const struct catch_up *, char *text, size_t cap);

#endif
