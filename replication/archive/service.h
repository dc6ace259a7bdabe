/* A node's two threads for dw_options.archive: one runs the archiver (archiver_run.h), one the keeper (maintenance.h), so
 * that neither a merge nor a base holds the log up. Nothing else in the node ever waits for the archive. */
#ifndef DW_ARCHIVE_SERVICE_H
#define DW_ARCHIVE_SERVICE_H

#include "dabbawal.h"

/* Nothing happens without the option. Does not touch the archive. DW_INVALID (the URL, or the store's settings),
 * DW_UNSUPPORTED (a library is missing), DW_NO_MEMORY. */
int archive_service_start(dw_engine *);
/* Before the engine closes. What is committed and not archived yet gets two seconds. */
void archive_service_stop(dw_engine *);

#endif
