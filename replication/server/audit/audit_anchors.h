/* The anchors of all nodes' audit logs in the replicated store, and the thread of a daemon that puts them there.
 *
 *   NS_AUDIT:  node id 8, run 8, hour 4 (big-endian)  ->  version 4 (1), hour 4, the anchor 64
 *
 * The hour, since the Unix epoch, is the primary's. Each anchor is written under its hour, and under hour 0, where the
 * furthest of its run stands: one that is no further is not written, so a cluster at rest writes nothing. What stands
 * under an hour that is over, or a run that is, no node can have replaced.
 *
 * Only a cluster that has users has anchors: it is of format 2 by its own wish.
 */
#ifndef DW_CMD_AUDIT_ANCHORS_H
#define DW_CMD_AUDIT_ANCHORS_H

#include "dabbawal.h"
#include "replication/protocol/audit_anchor.h"
#include "replication/util/audit.h"
#include "wal/base/bytes.h"

#define ANCHOR_CURSOR_BYTES 12u /* a key without the node id */
#define ANCHOR_ROW_BYTES (8u + ANCHOR_BYTES)
#define ANCHOR_PAGE 1000u

/* Appends the next ANCHOR_PAGE values, or as many as there are, of a node's keys from `cursor` on (zero: from the first).
 * *more: `cursor` is that of the next page. Reads the disk. Errors as dw_iter's. */
int anchor_rows(dw_engine *, uint64_t node_id, uint8_t cursor[ANCHOR_CURSOR_BYTES], struct buf *rows, bool *more);
/* False: it is not of version 1, or no valid anchor. */
bool anchor_row_decode(const uint8_t row[ANCHOR_ROW_BYTES], struct anchor *, uint32_t *hour);

struct users;
struct anchorer;

/* `audit`: of audit_writer_start. All three outlive it. DW_NO_MEMORY, DW_IO. */
int anchorer_start(dw_engine *, struct audit *audit, struct users *, struct anchorer **);
void anchorer_stop(struct anchorer *); /* after dw_stop, which ends its waiting. NULL is fine */

#endif
