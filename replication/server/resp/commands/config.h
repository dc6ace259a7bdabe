/* Settings that both CONFIG and INFO report. */
#ifndef DW_RESP_COMMANDS_CONFIG_H
#define DW_RESP_COMMANDS_CONFIG_H

struct resp_server;

/* Returns the closest Redis maxmemory-policy, as a static string. Job queue libraries read it to warn that their
 * keys may be evicted. */
const char *eviction_policy(const struct resp_server *);

#endif
