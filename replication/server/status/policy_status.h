/* Policies as text and JSON, and their part of the status. */
#ifndef DW_STATUS_POLICY_STATUS_H
#define DW_STATUS_POLICY_STATUS_H

#include "dabbawal_policy.h"
#include "replication/server/status/field_table.h"

#define POLICY_SETTINGS 7u /* the number of different settings */

/* Stores one setting, such as "mode=sync". Returns DW_INVALID if it is malformed, or if the policy already has it. */
int policy_parse_setting(dw_policy *, const char *word);
const char *policy_read_name(dw_policy_read); /* a static string; NULL if the level is unset */
/* Returns the policies as a JSON array, which the caller frees, or NULL with dw_last_error set. */
char *policy_list_json(dw_engine *);

struct policy_status {
  int rc; /* after an error, the counts are 0 */
  uint64_t count, unprotected;
  uint64_t weakened; /* policies whose weaker read level is in effect now */
  uint64_t weakened_reads;
};
extern const struct field_spec policy_fields[];
void policy_status_get(dw_engine *, struct policy_status *);
/* Adds the member "policies", which is null if they could not be read. Returns false if out of memory. */
bool policy_status_json(cJSON *status, const struct policy_status *);

#endif
