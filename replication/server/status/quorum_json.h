/* `quorum` of the status. */
#ifndef DW_SERVER_QUORUM_JSON_H
#define DW_SERVER_QUORUM_JSON_H

#include <cjson/cJSON.h>

#include "replication/health/quorum_report.h"
#include "replication/membership/members.h"

/* `known` supplies the names of the peers. False: no memory. */
bool quorum_json_add(cJSON *status, const struct quorum_report *, const struct msg_members *known);

#endif
