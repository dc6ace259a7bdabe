/* Reads between pipelined writes. Call these functions on the connection's loop, while its queue is not empty. */
#ifndef DW_RESP_EXEC_PIPELINE_READS_H
#define DW_RESP_EXEC_PIPELINE_READS_H

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

struct job;
struct pending_write;

bool ordered_is_read(const struct cmd_spec *); /* true if ordered_read accepts this command */
/* Replaces the command's handler: the read joins the queue, or waits until the queue is empty. */
enum handled ordered_read(struct conn *, const struct cmd *);
/* The same for the EXEC of a read-only transaction. If it returns true, it owns the job and the argument buffer.
 * Otherwise it may have blocked the connection until the job's keys are loaded. */
bool ordered_transaction(struct conn *, const struct cmd *, struct job *, struct buf *arguments);
void ordered_lsn(struct conn *); /* answers DW.LSN after the writes in the queue */
/* Call when a finished ordered read is at the head of the queue. False: its reply is not ready, and queue_drain will be
 * called again. */
bool ordered_finish(struct conn *, struct pending_write *);

#endif
