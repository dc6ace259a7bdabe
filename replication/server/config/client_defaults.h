/* Default limits for Redis clients. The configuration and the RESP server both use them. */
#ifndef DW_CONFIG_CLIENT_DEFAULTS_H
#define DW_CONFIG_CLIENT_DEFAULTS_H

#define RESP_LOGIN_MS 10000u
#define RESP_SCRIPT_TIMEOUT_MS 20000u
#define RESP_SCRIPT_MEMORY (64u << 20)

#endif
