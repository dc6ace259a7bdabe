/* Applies --memory to a daemon's configuration. engine/core/memory_plan.h divides the limit. */
#ifndef DW_CONFIG_CONFIG_MEMORY_H
#define DW_CONFIG_CONFIG_MEMORY_H

#include "replication/server/config/config.h"

/* Fills `memory`, and stores the resulting sizes in the settings that were not given, so that they show what is in
 * effect. Requires `origin`. Returns DW_OK, or DW_INVALID if the settings do not fit into the limit. */
int config_memory_plan(struct config *);

/* The division is fixed while a node runs. This function makes the live settings of `reloaded` that are not given
 * keep their share of the running node. */
void config_memory_keep(struct config *reloaded, const struct config *running);

/* Returns DW_INVALID if a live setting exceeds its share of the limit, and otherwise DW_OK. */
int config_memory_check(const struct config *now);

#endif
