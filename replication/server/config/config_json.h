/* A node's settings as DW.CONFIG SHOW and `dabbawal config --json` have them: docs/reference/configuration.md. Pure. */
#ifndef DW_CMD_CONFIG_JSON_H
#define DW_CMD_CONFIG_JSON_H

#include "replication/server/config/config_merge.h"

/* reload_error NULL: there is none. The caller frees it. NULL: no memory. */
char *config_json(const struct config_merge *, const char *reload_error);

#endif
