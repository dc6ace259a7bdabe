/* Keeps one runner for each link while this node is the primary. Its thread exists only once the cluster has enabled
 * multi-primary replication. */
#ifndef DW_LINKS_LINK_SERVICE_H
#define DW_LINKS_LINK_SERVICE_H

#include "dabbawal_links.h"

int link_service_create(dw_engine *); /* Errors: DW_NO_MEMORY */
/* Call both, in this order. Between them, other threads may still call the functions below. */
void link_service_stop(dw_engine *);
void link_service_destroy(dw_engine *);

/* These accept an engine without a service, and any thread may call them. link_service_check starts the thread if it is
 * needed, and otherwise costs two atomic loads. link_service_refresh also makes it read the settings without delay. */
void link_service_check(dw_engine *);
void link_service_refresh(dw_engine *);
void link_service_describe(dw_engine *, dw_link *); /* fills in the state and the counters */

#endif
