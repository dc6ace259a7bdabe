/* The settings of a membership record that concern regions; a part of member_change.h. No I/O. */
#ifndef DW_MEMBERSHIP_REGION_SETTINGS_H
#define DW_MEMBERSHIP_REGION_SETTINGS_H

#include "engine/membership/member_record.h"

/* Changes "ack-regions", "on-region-loss" or "region-timeout". Errors: DW_NOT_FOUND without a message for any other
 * name, and DW_INVALID. */
int region_setting_apply(struct member_record *, const char *name, const char *value, bool *changed);

/* Returns DW_INVALID if the voters cannot satisfy the record's "ack-regions". */
int region_settings_check(const struct member_record *);

#endif
