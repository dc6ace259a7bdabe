/* The "clients" object of the JSON status: Redis client connections and their limits. */
#ifndef DW_STATUS_CLIENTS_JSON_H
#define DW_STATUS_CLIENTS_JSON_H

#include <stddef.h>

#include "replication/server/status/client_metrics.h"

/* Appends the object to `status`, a text from status_json, and takes ownership of that text. Returns the new text,
 * or NULL if out of memory. Stores the new length in *n unless n is NULL. */
char *client_json_join(char *status, const struct resp_metrics *, size_t *n);

#endif
