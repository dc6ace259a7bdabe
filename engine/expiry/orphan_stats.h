/* The statistics of the background job that deletes the records of deleted collections (sweep_orphans.c). */
#ifndef DW_ENGINE_EXPIRY_ORPHAN_STATS_H
#define DW_ENGINE_EXPIRY_ORPHAN_STATS_H

#include <stdbool.h>

#include "dabbawal.h"

struct orphan_stats {
  uint64_t collections, records; /* deleted by this node as the primary, since it was opened */
  bool active;                   /* the job has found records to delete, and has not finished its scan */
};

struct orphan_stats orphan_stats_get(dw_engine *); /* any thread; takes no lock */

#endif
