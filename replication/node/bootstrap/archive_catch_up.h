/* A follower whose primary no longer has its place reads the archive, in place of taking a checkpoint.
 *
 *   [job: backlog_open] --> is its end a boundary of the primary's log? --> [job: backlog_read] --> append, sync --> over
 *                           (FETCH, as a repair asks)                              ^---------------------+
 *
 * The chain hash at that boundary stands for every block before it, so nothing is appended that the primary does not
 * continue. Blocks are applied as far as their own headers say that the primary had committed; the stream tells the rest.
 * Whenever it ends the log is a longer prefix of the primary's, and the receiver dials again.
 *
 * Loop thread only. Nothing else writes the log meanwhile: the receiver has no connection (receiver_archive_read).
 */
#ifndef DW_REPLICATION_NODE_CATCH_UP_H
#define DW_REPLICATION_NODE_CATCH_UP_H

#include "replication/stream/receiver.h"

struct node;
struct catch_up;

/* primary_epoch: as its WELCOME said. NULL: no memory. */
struct catch_up *catch_up_start(struct node *, uint64_t primary_epoch);
/* At each turn of the loop. True: it is over, no job of it runs, and it can be destroyed. */
bool catch_up_pump(struct catch_up *, uint64_t now_ns, enum recv_archive *outcome);
/* Nothing is appended after this; it is over when its job has ended. */
void catch_up_stop(struct catch_up *);
bool catch_up_busy(const struct catch_up *); /* a job runs */
void catch_up_destroy(struct catch_up *);    /* none does. NULL is fine */
void catch_up_describe(const struct catch_up *, char *text, size_t cap);

#endif
