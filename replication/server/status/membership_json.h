/* A dw_membership as JSON, for DW.MEMBER LIST and the `membership` field of the status. */
#ifndef DW_STATUS_MEMBERSHIP_JSON_H
#define DW_STATUS_MEMBERSHIP_JSON_H

#include <cjson/cJSON.h>
#include <stdbool.h>

#include "dabbawal_members.h"

/* Adds the fields to `object`. Returns false if memory runs out or `object` is NULL. */
bool membership_json_fill(cJSON *object, const dw_membership *);

uint32_t membership_count(const dw_membership *, dw_member_state);
/* Returns the member's own lag limit, or 0 if it has none or is not a member. */
uint32_t membership_max_lag_ms(const dw_membership *, uint64_t node_id);

#endif
