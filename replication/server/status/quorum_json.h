/* The "quorum" object of the JSON status. */
#ifndef DW_STATUS_QUORUM_JSON_H
#define DW_STATUS_QUORUM_JSON_H

#include <cjson/cJSON.h>

#include "replication/health/quorum_report.h"
#include "replication/membership/members.h"

/* Adds the object to `status`. `known` supplies the names of the peers. Returns false if out of memory. */
bool quorum_json_add(cJSON *status, const struct quorum_report *, const struct msg_members *known);

#endif
