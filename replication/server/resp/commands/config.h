/* Settings that CONFIG shares with INFO. */
#ifndef DW_RESP_COMMANDS_CONFIG_H
#define DW_RESP_COMMANDS_CONFIG_H

struct resp_server;

/* The closest Redis maxmemory-policy. Job queue libraries read it to warn that their keys may be evicted. */
const char *eviction_policy(const struct resp_server *);

#endif
