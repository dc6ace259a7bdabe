/* Whether a migration is running, for status and metrics. */
#ifndef DW_STATUS_MIGRATION_STATUS_H
#define DW_STATUS_MIGRATION_STATUS_H

#include "replication/server/status/field_table.h"

struct migration_status {
  bool running;
};
extern const struct field_spec migration_fields[];

bool migration_status_json(cJSON *status, const struct migration_status *); /* returns false as in json.h */

#endif
