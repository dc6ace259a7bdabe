/* What DW.STATUS and /status say about Redis clients and their limits: the object "clients". */
#ifndef DW_CMD_CLIENT_STATUS_H
#define DW_CMD_CLIENT_STATUS_H

#include <stddef.h>

#include "replication/server/status/client_metrics.h"

/* Puts it at the end of a status_json text, which it takes over. *n (may be NULL) is the new length. NULL: no memory. */
char *client_json_join(char *status, const struct resp_metrics *, size_t *n);

#endif
