/* Adds the elements of collections with the rule `home` (engine/merge/exchange.h) to the records of a commit. */
#ifndef DW_LINKS_LINK_PIECES_H
#define DW_LINKS_LINK_PIECES_H

#include "replication/links/link_records.h"

/* Puts each collection's changes before its record, among the entries that begin at the offset `from`. If the commit
 * does not show them, it puts a copy of the present collection and its present record there. It leaves a copy of
 * several MiB for the puller to ask for. `tag` is the cluster's value tag. */
int link_pieces_add(dw_engine *, const struct wal_commit *, uint64_t tag, struct buf *entries, size_t from);

#endif
