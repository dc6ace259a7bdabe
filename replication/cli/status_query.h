/* Fetches a node's status from its RESP or HTTP port, detecting the protocol automatically. */
#ifndef DW_CLI_STATUS_QUERY_H
#define DW_CLI_STATUS_QUERY_H

#include <cjson/cJSON.h>

#include "replication/server/resp/client/dial.h"
#include "replication/server/status/findings/findings.h"

/* Fetches the status, blocking until it arrives. Stores it in `json` as one NUL-terminated line without control
 * characters; the caller frees the buffer. A NULL access means the default (dial.h). timeout_ms applies to each step
 * separately. Error messages include the address. */
int status_query_fetch(const char *address, const struct dial_access *, unsigned timeout_ms, struct buf *json,
                       bool *by_http);

/* Parses JSON; free the result with cJSON_Delete. Returns NULL if the text is not JSON or has an array or object
 * with more than 1024 elements, which no real node sends. */
cJSON *status_query_parse_json(const char *json);
/* Like status_query_parse_json, but also checks that the JSON is a node status. On failure, returns NULL and sets an
 * error message that includes the address. */
cJSON *status_query_parse(const char *address, const char *json);

/* Formats this command's connection options as shell words for findings_new, so that the commands it suggests can
 * connect too. Never includes a password. */
void status_query_options(char out[COMMAND_BYTES]);

#endif
