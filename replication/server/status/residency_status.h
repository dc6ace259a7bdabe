/* The residency rules and the copies of the data as JSON, and their part of the status. */
#ifndef DW_STATUS_RESIDENCY_STATUS_H
#define DW_STATUS_RESIDENCY_STATUS_H

#include "dabbawal.h"
#include "replication/server/status/field_table.h"

/* Adds the arrays "rules" and "copies" to an object. A shard that knows of others adds "shard" and "other_shards".
 * Reads the disk. Errors: those of dw_residency_copies. */
int residency_json_fill(cJSON *, dw_engine *);

struct residency_status {
  uint64_t rules, refusals;
};
extern const struct field_spec residency_fields[];
struct residency_status residency_status_get(dw_engine *);
bool residency_status_json(cJSON *status, const struct residency_status *); /* false if out of memory */

#endif
