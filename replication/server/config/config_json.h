/* Formats a node's settings as JSON for DW.CONFIG SHOW and `dabbawal config --json`. The fields are described in
 * docs/reference/configuration.md. Does no I/O. */
#ifndef DW_CONFIG_CONFIG_JSON_H
#define DW_CONFIG_CONFIG_JSON_H

#include "replication/server/config/config_merge.h"

/* Returns JSON text that the caller must free, or NULL if out of memory. `reload_error` is the error of the last
 * reload, or NULL if there was none. */
char *config_json(const struct config_merge *, const char *reload_error);

#endif
