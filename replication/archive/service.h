/* The threads that a node runs when dw_options.archive is set. One uploads the log (archiver_run.h) and another does
 * maintenance (maintenance.h), so that a merge or a base backup never delays uploads. A third searches for lost
 * erasures (erasure_check.h). Apart from these threads, only an erasure, a start, and the promotion or discovery of a
 * copy wait for the archive. */
#ifndef DW_ARCHIVE_SERVICE_H
#define DW_ARCHIVE_SERVICE_H

#include "dabbawal_admin.h"

/* Starts the threads, or does nothing if the option is not set. Returns DW_INVALID for a bad URL or store setting,
 * DW_UNSUPPORTED if a library is missing, or DW_NO_MEMORY. The last two functions must follow, also after an error. */
int archive_service_start(dw_engine *);
/* Calls engine_promote_with_gap, and keeps the new primary from serving keys that its archive shows as erased. */
int archive_service_promote(dw_engine *, uint64_t epoch, dw_history_gap);
/* Stops the threads. Allows two seconds for uploading commits that are not yet archived. */
void archive_service_stop(dw_engine *);
/* Call it once no promotion can run, and before the engine closes. */
void archive_service_destroy(dw_engine *);

#endif
