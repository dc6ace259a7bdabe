/* The latency histograms in the JSON status. See docs/reference/metrics.md. */
#ifndef DW_STATUS_LATENCY_JSON_H
#define DW_STATUS_LATENCY_JSON_H

#include "engine/core/diagnostics/latency_stats.h"
#include "replication/server/status/client_metrics.h"

/* Takes ownership of `status`, a malloc'd JSON object, and returns it with "latency" appended, or NULL if out of
 * memory. Stores the length in *n. `clients` and n may be NULL. */
char *latency_json_join(char *status, const struct latency_snapshot *, const struct resp_metrics *clients, size_t *n);

#endif
