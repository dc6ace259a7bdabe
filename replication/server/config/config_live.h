/* Changes the settings of a running daemon. It reloads the configuration file, accepts changes from clients, applies
 * them through a callback, and records them in the log and the audit log. config_merge.h decides which value is in
 * effect. The order of calls is:
 *
 *   live_config_create, live_config_begin, [changes and reloads], live_config_end, live_config_free
 *
 * The main thread makes the first two and the last two calls. Any thread may call the other functions. */
#ifndef DW_CONFIG_CONFIG_LIVE_H
#define DW_CONFIG_CONFIG_LIVE_H

#include "replication/server/config/config_merge.h"
#include "replication/util/audit.h"

struct live_config;
struct logger;

struct live_config_hooks { /* all pointers must stay valid until live_config_end */
  /* Applies changed settings to the engine and the servers. If it returns an error, it has changed nothing. */
  int (*apply)(void *arg, const struct config *);
  const char *(*override)(void *arg, const char *option); /* see struct config_merge */
  void *arg;
  struct audit *audit;
  uint32_t client_limit; /* see struct config_merge */
};

struct live_config_requester { /* the client that requests a change; "" means unknown */
  char user[128], address[DW_ADDRESS_BYTES];
  bool is_program; /* not a client, but the program that embeds the node */
};

#define LIVE_CONFIG_SUMMARY_BYTES 200

/* Borrows `argv`, `start` and the logger until live_config_free. Returns DW_OK or DW_NO_MEMORY. */
int live_config_create(enum daemon_kind, int argc, char **argv, const struct config *start, struct logger *,
                       struct live_config **);
/* Allows changes. Call it once the engine and the servers run with the settings in `start`. */
void live_config_begin(struct live_config *, const struct live_config_hooks *);
void live_config_end(struct live_config *);  /* Stops all use of the hooks. May be called without live_config_begin. */
void live_config_free(struct live_config *); /* accepts NULL */

/* Applies the changes as merge_change does, without waiting for disk I/O. This function and live_config_reload block
 * until live_config_begin, which is called right after the servers start. Both return DW_CLOSED after
 * live_config_end. */
int live_config_change(struct live_config *, const struct config_change *, size_t count,
                       const struct live_config_requester *);
/* Reloads the configuration file and writes a summary of the changes to `said`. Returns DW_INVALID if the file has
 * errors or there is no file, or DW_NO_MEMORY. Nothing is changed on failure. */
int live_config_reload(struct live_config *, const struct live_config_requester *,
                       char said[LIVE_CONFIG_SUMMARY_BYTES]);
/* Handles SIGHUP: reloads the configuration file if there is one. Before live_config_begin, it defers the reload
 * until that call and returns DW_OK. */
int live_config_sighup(struct live_config *);

enum daemon_kind live_config_now(struct live_config *, struct config *now); /* see merge_now */
char *live_config_json(struct live_config *);                               /* see config_json */

#endif
