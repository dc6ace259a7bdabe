/* The members of the cluster as JSON: DW.MEMBER LIST, and `membership`, `quorum` and `regions` in the status. */
#ifndef DW_STATUS_MEMBERSHIP_JSON_H
#define DW_STATUS_MEMBERSHIP_JSON_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "dabbawal_members.h"

struct msg_members;
struct quorum_report;
struct status_epochs;

/* Adds the fields to `object`. Returns false if memory runs out or `object` is NULL. */
bool membership_json_fill(cJSON *object, const dw_membership *);
/* These add their object to `status`, and return false if out of memory. `known` supplies the names of the peers. */
bool quorum_json_add(cJSON *status, const struct quorum_report *, const struct msg_members *known);
bool regions_json_add(cJSON *status, const dw_status *, const struct status_epochs *);

uint32_t membership_count(const dw_membership *, dw_member_state);
/* Returns the member's own lag limit, or 0 if it has none or is not a member. */
uint32_t membership_max_lag_ms(const dw_membership *, uint64_t node_id);

#endif
