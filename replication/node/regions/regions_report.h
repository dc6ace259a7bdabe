/* The state of the regions as far as replication knows it. dw_regions_get adds what the coordinator says. */
#ifndef DW_NODE_REGIONS_REGIONS_REPORT_H
#define DW_NODE_REGIONS_REGIONS_REPORT_H

#include "dabbawal_members.h"

void regions_report_get(dw_engine *, dw_regions *out); /* any thread */

#endif
