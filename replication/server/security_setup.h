/* A daemon's security from its start to its end: it asks protected_mode.h at each step, warns of what is open, puts start and
 * stop on record, and runs the thread that anchors the record. In this order, from the main thread:
 *
 *   guard_begin   [guard_may_begin, guard_role]   the engine opens with `host`   guard_open   guard_stopping   guard_end
 */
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
  /* The daemon's, set before guard_begin. */
  const struct config *config;
  struct logger *log;
  struct audit *audit;
  void (*stop)(void *arg); /* any thread: it has been refused after all, and is to end */
  void *arg;

  struct engine_host host; /* for the engine */
  struct closed closed;
  bool empty;              /* the directory had no cluster at the start */
  atomic_bool refused;     /* closed_refusal says why */
  struct users *users;     /* set before anybody can ask for a status */
  struct anchorer *anchorer;
};

/* All three: DW_INVALID with `refused` set, or another error with its message. own_files: data_dir.h. */
int guard_begin(struct guard *, const char *const *own_files);
/* With a coordinator, a node that may not begin a cluster does not stand for that; then it asks here, once it knows
 * whether there is one. */
int guard_role(struct guard *, bool begins);
int guard_open(struct guard *, dw_engine *, struct users *);
bool guard_may_begin(const struct guard *);

void guard_stopping(struct guard *, const char *why);
void guard_end(struct guard *); /* after dw_stop, before dw_close; also where the others failed or were not called */

#endif
