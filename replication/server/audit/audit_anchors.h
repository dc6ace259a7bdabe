/* Stores anchors in the replicated store, from a thread of the daemon. An anchor is a checkpoint of a node's audit
 * log: a position and the hash at that position.
 *
 *   NS_AUDIT:  node id 8, run 8, hour 4 (big-endian)  ->  version 4 (1), hour 4, the anchor 64
 *
 * The hour counts from the Unix epoch, by the primary's clock. Each anchor is written under its hour and under hour
 * 0, which holds the latest anchor of the run. An anchor that has not advanced is not written, so an idle cluster
 * writes nothing. No node can replace the entry of a past hour or a finished run.
 *
 * Only a cluster with users has anchors, because such a cluster has already chosen to upgrade to format 2.
 */
#ifndef DW_AUDIT_AUDIT_ANCHORS_H
#define DW_AUDIT_AUDIT_ANCHORS_H

#include "dabbawal.h"
#include "replication/protocol/audit_anchor.h"
#include "replication/util/audit.h"
#include "wal/base/bytes.h"

#define ANCHOR_CURSOR_BYTES 12u /* a key without the node id */
#define ANCHOR_ROW_BYTES (8u + ANCHOR_BYTES)
#define ANCHOR_PAGE 1000u

/* Appends up to ANCHOR_PAGE of a node's values, starting at `cursor` (all zero for the first page). If more remain,
 * sets *more and advances `cursor`. Reads from disk, and returns the errors of dw_iter. */
int anchor_rows(dw_engine *, uint64_t node_id, uint8_t cursor[ANCHOR_CURSOR_BYTES], struct buf *rows, bool *more);
/* Returns false if the row is not version 1 or its anchor is not valid. */
bool anchor_row_decode(const uint8_t row[ANCHOR_ROW_BYTES], struct anchor *, uint32_t *hour);

struct users;
struct anchorer;

/* Starts the thread. `audit` must come from audit_writer_start. The engine, `audit` and the users must outlive the
 * thread. May return DW_NO_MEMORY or DW_IO. */
int anchorer_start(dw_engine *, struct audit *audit, struct users *, struct anchorer **);
void anchorer_stop(struct anchorer *); /* call after dw_stop, which unblocks the thread; accepts NULL */

#endif
