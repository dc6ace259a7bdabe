/* The plain fields of a node's status (field_table.h). There is one table for each subject, because the JSON status and
 * the metrics have the subjects in different orders. A feature with its own status file has its tables there. */
#ifndef DW_STATUS_NODE_FIELDS_H
#define DW_STATUS_NODE_FIELDS_H

#include "replication/server/status/field_table.h"

/* Of dw_status. */
extern const struct field_spec format_fields[], degraded_fields[], lsn_fields[], log_fields[], record_cache_fields[],
    token_fields[], expiry_fields[], catch_up_fields[], damage_fields[], diverged_fields[], bootstrap_fields[],
    archive_fields[], delay_fields[];
extern const struct field_spec follower_fields[];   /* of dw_follower_status */
extern const struct field_spec encryption_fields[]; /* of struct encryption_progress */
extern const struct field_spec disk_fields[];       /* of struct disk_usage_report */

#endif
