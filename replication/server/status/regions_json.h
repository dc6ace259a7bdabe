/* The "regions" object of the JSON status. */
#ifndef DW_STATUS_REGIONS_JSON_H
#define DW_STATUS_REGIONS_JSON_H

#include <cjson/cJSON.h>

#include "replication/server/status/status_json.h"

/* Adds the object to `status`. Returns false if out of memory. */
bool regions_json_add(cJSON *status, const dw_status *, const struct status_epochs *);

#endif
