/* Sets up a daemon's security. It runs the checks of protected_mode.h at each step of startup, warns about
 * unprotected ports, audits startup and shutdown, and runs the thread that writes audit log checkpoints. The main
 * thread calls, in this order:
 *
 *   security_begin, [security_may_create_cluster, security_check_role], (open the engine with `host`),
 *   security_open, security_stopping, security_end */
#ifndef DW_CMD_GUARD_H
#define DW_CMD_GUARD_H

#include <stdatomic.h>

#include "engine/core/daemon_hooks.h"
#include "replication/server/process/log.h"
#include "replication/server/security/protected_mode.h"
#include "replication/util/audit.h"

struct users;
struct anchorer;

struct guard {
  /* The daemon sets these fields before security_begin. */
  const struct config *config;
  struct logger *log;
  struct audit *audit;
  void (*stop)(void *arg); /* called from any thread if a later check fails and the daemon must stop */
  void *arg;

  struct engine_host host; /* for the engine */
  struct closed closed;
  bool empty;              /* the data directory belonged to no cluster at startup */
  atomic_bool refused;     /* a check failed; protected_mode_refusal gives the reason */
  struct users *users;     /* set before any status request can arrive */
  struct anchorer *anchorer;
};

/* security_begin, security_check_role and security_open return DW_INVALID and set `refused` if protected mode
 * forbids the start. They can also return other errors. For `own_files`, see data_dir.h. */
int guard_begin(struct guard *, const char *const *own_files);
/* With a coordinator, a node that may not create a cluster does not run for first primary. It calls this function
 * once it knows whether a cluster exists. `begins` is true if none exists. */
int guard_role(struct guard *, bool begins);
int guard_open(struct guard *, dw_engine *, struct users *);
bool guard_may_begin(const struct guard *);

void guard_stopping(struct guard *, const char *why);
/* Call it after dw_stop and before dw_close, even if the other functions failed or were not called. */
void guard_end(struct guard *);

#endif
