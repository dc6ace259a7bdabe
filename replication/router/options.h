/* The router's options. One table defines the flags, the configuration file, --help, the man page and completion. */
#ifndef DW_ROUTER_OPTIONS_H
#define DW_ROUTER_OPTIONS_H

#include "replication/server/config/config.h"

/* The strings are NULL if they were not given. */
struct router_config {
  char *file, *nodes, *resp, *http, *region, *user, *password_file, *tls_ca, *tls_dir;
  uint64_t timeout_ms, read_timeout_ms, client_memory, memory, max_clients;
  uint32_t default_read; /* enum default_read */
  uint32_t trust_eof;    /* enum trust_eof */
  bool no_tokens, allow_remote, from_env, help, version;
};

extern const struct option_list router_option_list;

void router_help(FILE *);

#endif
