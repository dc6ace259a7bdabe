/* Runs everything that a daemon has inside your program: the Redis port, which the dabbawal command and the router also
 * use, the admin socket, the HTTP port, users and the audit log. docs/guides/embedding.md has an example.
 *
 * Only libdabbawal-server has these functions. It also contains all of libdabbawal, so link it in place of that
 * library. The conventions of dabbawal.h apply. In particular, the library installs no signal handler, never exits, and
 * leaves the allocator, resource limits, core dumps, stdout and systemd to the program. */
#ifndef DABBAWAL_SERVER_H
#define DABBAWAL_SERVER_H

#include "dabbawal.h"
#include "dabbawal_failover.h"

#ifdef __cplusplus
extern "C" {
#endif

/* All zero means the defaults. The strings are copied. The struct grows at its end. */
typedef struct {
  dw_role role;              /* DW_PRIMARY starts as dabbawal-primary does, and DW_FOLLOWER as dabbawal-follower */
  const char *app_address;   /* as in dw_coordinator; needs --coordinator */
  dw_primary_fn on_primary;  /* as in dw_coordinator; needs --coordinator */
  dw_role_fn on_role_change; /* as in dw_options */
  dw_log_fn log;             /* as in dw_options; NULL: the log goes to --log-file, or else to stderr */
  dw_cancel_fn cancel;       /* as in dw_coordinator */
  void *arg;                 /* of the four functions */
  uint64_t wait_ms;          /* as in dw_coordinator */
} dw_server_options;

/* Opens a node and its ports. `flags` is a daemon's command line without the program's name, and ends with NULL:
 * {"--data", "db", "--listen", "7400", "--resp", "6400", NULL}. It is copied. Every option of the daemons
 * works, including --config and --coordinator, except for --help, --version and --pid-file. The defaults are the
 * daemons', and so is protected mode. The options may be NULL; pass sizeof(dw_server_options) as `size`.
 *
 * Use the engine like any other. Users' permissions do not apply to the program's own calls. dw_close stops the node as
 * SIGTERM stops a daemon: a primary with a coordinator first hands over to a follower, and then the ports close.
 *
 * Errors: those of dw_open_coordinated; DW_INVALID (a flag is wrong, or protected mode forbids the start), DW_IO (a
 * port is in use), DW_UNSUPPORTED (the program's other calls go to a separate libdabbawal; the message goes to stderr).
 */
DW_API int dw_server_open(const char *const *flags, const dw_server_options *, size_t size, dw_engine **);

/* The next four functions need an engine from dw_server_open, and return DW_INVALID for any other. Any thread. */

/* Gets the ports that are bound, which is useful with port 0. A port that is not open is 0. Each pointer may be NULL.
 */
DW_API int dw_server_ports(dw_engine *, uint16_t *resp, uint16_t *http);

/* Changes a setting until the node stops, as CONFIG SET does: dw_server_set(db, "ack-timeout", "2s"). A NULL value goes
 * back to the configured one. The change is logged, and audited with `via` set to `program`. DW_INVALID: the name or
 * the value is wrong, or the setting needs a restart. */
DW_API int dw_server_set(dw_engine *, const char *name, const char *value);

/* Gets the value that a setting has now; see dw_metrics for `value`. DW_NOT_FOUND: it has none. DW_INVALID: the name is
 * unknown.
 */
DW_API int dw_server_get(dw_engine *, const char *name, dw_value *value);

/* Does what SIGHUP does to a daemon: reopens --log-file, and reloads --config if there is one. DW_INVALID: the file has
 * errors, and no setting was changed. */
DW_API int dw_server_reload(dw_engine *);

/* Gets the Prometheus text that /metrics serves. It works for every engine, and needs no open port. The text is
 * followed by a zero byte, which `size` does not count. Release it with dw_value_release. Any thread. Errors:
 * DW_INVALID, DW_NO_MEMORY. */
DW_API int dw_metrics(dw_engine *, dw_value *text);

#ifdef __cplusplus
}
#endif

#endif
