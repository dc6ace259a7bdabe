/* The histograms of latency in the JSON of DW.STATUS and /status (docs/reference/metrics.md). */
#ifndef DW_CMD_LATENCY_JSON_H
#define DW_CMD_LATENCY_JSON_H

#include "engine/core/latency_stats.h"
#include "replication/server/status/client_metrics.h"

/* Takes `status`, a malloc'd JSON object, and returns it with "latency" as its last member; NULL: no memory. `clients` and n, which
 * gets the length, may be NULL. */
char *latency_json_join(char *status, const struct meter_readings *, const struct resp_metrics *clients, size_t *n);

#endif
