/* Finds the records of erasures in a log directory, and in a store that no engine has opened. */
#ifndef DW_ENGINE_ERASURE_LOG_SEARCH_H
#define DW_ENGINE_ERASURE_LOG_SEARCH_H

#include "engine/erasure/record.h"
#include "wal/base/status.h"

struct env;

struct log_search {
  struct erasure_set *set;
  struct buf *epochs;   /* gets a dw_point for each epoch, with the LSN before its commits */
  const char *data_dir; /* NULL if there is only a log */
  dw_lsn after, last;   /* the range to search */
  bool from_start;      /* the log may begin later than that range */
  dw_lsn durable_lsn;   /* a running node knows that its log goes this far */

  /* The results. Up to unread_lsn, some commits could not be read, so an erasure may be missing from the set. */
  dw_lsn unread_lsn;
  bool no_log;
  struct dw_message why;
};
/* Reads all that it can of a damaged log. A log that ends before the position in DIR/LOCK counts as damaged. The only
 * error is DW_NO_MEMORY. */
int erasures_search_log(struct env *, const char *log_dir, struct log_search *);

/* Adds the erasures in the files of a data directory's store. Returns the LSN up to which that is all of them, or 0 if
 * the store cannot be read. */
dw_lsn erasures_search_store(struct env *, const struct log_search *);

#endif
