/* `quorum` of the status. */
#ifndef DW_SERVER_QUORUM_JSON_H
#define DW_SERVER_QUORUM_JSON_H

#include <cjson/cJSON.h>

#include "replication/health/quorum_report.h"

bool quorum_json_add(cJSON *status, const struct quorum_report *); /* false: no memory */

#endif
