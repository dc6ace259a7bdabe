/* Asking a node for its status at its RESP or HTTP port, whichever it is. */
#ifndef DW_CLI_ASK_H
#define DW_CLI_ASK_H

#include <cjson/cJSON.h>

#include "replication/server/resp/client/dial.h"
#include "replication/server/status/findings.h"

/* `json` gets the answer, terminated, as one line without control characters; it is the caller's to free. Access NULL:
 * the usual one. timeout_ms is for each step. Errors name the address. */
int ask_status(const char *address, const struct dial_access *, unsigned timeout_ms, struct buf *json, bool *by_http);

/* NULL: it is no JSON, or has an array or object of more than 1024 elements, as no node has. cJSON_Delete it. */
cJSON *ask_json(const char *json);
/* NULL, with a message that names the address: it is no status of dabbawal. cJSON_Delete it. */
cJSON *ask_parse(const char *address, const char *json);

/* The options for getting into nodes that this command was given, as findings_new wants them: so commands that it
 * prints get in, too. No password is among them. */
void ask_options(char out[COMMAND_BYTES]);

#endif
