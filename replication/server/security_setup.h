/* Sets up a daemon's security. It runs the checks of protected_mode.h at each step of startup, warns about
 * unprotected ports, audits startup and shutdown, and runs the thread that writes audit log checkpoints. The main
 * thread calls, in this order:
 *
 *   security_begin, [security_may_create_cluster, security_check_role], (open the engine with `host`),
 *   security_open, security_stopping, security_end */
#ifndef DW_SECURITY_SETUP_H
#define DW_SECURITY_SETUP_H

#include <stdatomic.h>

#include "engine/core/daemon_hooks.h"
#include "replication/server/process/log.h"
#include "replication/server/security/protected_mode.h"
#include "replication/util/audit.h"

struct users;
struct anchorer;
struct role_hook;

struct security_setup {
  /* The daemon sets these fields before security_begin. */
  const struct config *config;
  struct logger *log;
  struct audit *audit;
  void (*stop)(void *arg); /* called from any thread if a later check fails and the daemon must stop */
  void *arg;

  struct daemon_hooks host; /* for the engine */
  struct protected_mode protected_mode;
  bool empty;                  /* the data directory belonged to no cluster at startup */
  atomic_bool refused;         /* a check failed; protected_mode_refusal gives the reason */
  struct users *users;         /* set before any status request can arrive */
  struct role_hook *role_hook; /* for the status; set before the engine opens */
  struct anchorer *anchorer;
};

/* security_begin, security_check_role and security_open return DW_INVALID and set `refused` if protected mode
 * forbids the start. They can also return other errors. For `own_files`, see data_dir.h. */
int security_begin(struct security_setup *, const char *const *own_files);
/* With a coordinator, a node that may not create a cluster does not run for first primary. It calls this function
 * once it knows whether a cluster exists. `begins` is true if none exists. */
int security_check_role(struct security_setup *, bool begins);
int security_open(struct security_setup *, dw_engine *, struct users *);
bool security_may_create_cluster(const struct security_setup *);

void security_stopping(struct security_setup *, const char *why);
/* Call it after dw_stop and before dw_close, even if the other functions failed or were not called. */
void security_end(struct security_setup *);

#endif
