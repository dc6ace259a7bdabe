/* See migration_status.h. */
#include "replication/server/status/migration_status.h"

/* @rows migration */
const struct field_spec migration_fields[] = {
    /* @status migration.running (boolean): True from the start of a load from a Redis server until its cutover. */
    {FIELD(struct migration_status, running), METRIC_GAUGE, "migrating",
     "1 from the start of a load from a Redis server until its cutover. The cluster refuses other writes meanwhile."},
    {0}};

/* @status migration (object): The [migration from Redis](docs/guides/from-redis.md). */
bool migration_status_json(cJSON *status, const struct migration_status *s) {
  return json_fields(cJSON_AddObjectToObject(status, "migration"), migration_fields, s);
}
