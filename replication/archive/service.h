/* The two threads that a node runs when dw_options.archive is set. One uploads the log (archiver_run.h) and the
 * other does maintenance (maintenance.h), so that a merge or a base backup never delays uploads. Apart from
 * these threads, only an erasure waits for the archive. */
#ifndef DW_ARCHIVE_SERVICE_H
#define DW_ARCHIVE_SERVICE_H

#include "dabbawal.h"

/* Starts the threads, or does nothing if the option is not set. Does not access the archive. Returns DW_INVALID for
 * a bad URL or store setting, DW_UNSUPPORTED if a library is missing, or DW_NO_MEMORY. */
int archive_service_start(dw_engine *);
/* Stops the threads. Call it before the engine closes. Allows two seconds for uploading commits that are not yet
 * archived. */
void archive_service_stop(dw_engine *);

#endif
