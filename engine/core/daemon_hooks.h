/* Hooks that a daemon installs in its engine, as do dw_server_open and dw_open_coordinated. dw_open installs none.
 *
 * A cluster that a daemon creates is in protected mode: it serves other machines only if it has security settings
 * (docs/operations/security/README.md). The mode is encoded in the cluster id, so it reaches every node, of any
 * release, together with the first data, and it is part of every copy of a directory. A cluster is protected if and
 * only if the last 6 bytes of its id equal the first 6 bytes of the XXH3-128 hash of the first 10. */
#ifndef DW_ENGINE_CORE_DAEMON_HOOKS_H
#define DW_ENGINE_CORE_DAEMON_HOOKS_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "wal/base/hash.h"
#include "wal/crypto/master_key.h"

void cluster_id_protect(struct hash128 *); /* Marks a randomly generated id as protected. */
bool cluster_id_is_protected(const struct hash128 *);

struct role_hook_status { /* Of the --on-role-change command. */
  bool configured, running;
  uint64_t failures; /* since the start */
  char error[260];   /* the last failure that no later run has made up for, or "" */
};

struct daemon_warnings { /* Complete sentences. An empty string means no warning. */
  char security[300], audit[300];
  struct role_hook_status role_hook;
};

struct replay_progress { /* Progress of the log replay while the engine opens. Any thread may read it. */
  _Atomic dw_lsn lsn, end;
};

struct failover_run;
struct memory_plan;

struct daemon_hooks {
  bool protects; /* A cluster that this engine creates is in protected mode. */
  /* Called before a directory without a cluster joins one. Returns DW_OK, or the error with which joining fails. Any
   * of the engine's threads may call it. This and `warnings` may be NULL. */
  int (*may_join)(void *arg, const struct hash128 *cluster_id);
  void (*warnings)(void *arg, struct daemon_warnings *); /* Fills in warnings for the status. Any thread. */
  void *arg;
  struct replay_progress *replay;   /* Receives the replay progress. May be NULL. */
  const struct memory_plan *memory; /* Includes the daemon's own parts. If NULL, the engine makes its own plan. */
  const char *preferred_region;     /* Where the primary should be, for the status. May be NULL. */
  const char *advertise;            /* The address at which other nodes reach `listen`. May be NULL. */
  struct key_source key_source;     /* Where the master key comes from. May be empty. */
  struct failover_run *failover;    /* NULL: there is no coordinator. The engine itself does not use it. */
  bool has_settings;                /* The owner keeps the live options, so nobody else may change them. */
  /* If it is set, dw_close calls it, and it closes the engine together with what the owner runs around it. */
  int (*close)(void *owner);
  /* The closing engine begins (true) or ends a wait for threads that may be reading files. May be NULL. */
  void (*awaits_reads)(void *owner, bool begins);
  void *owner;
};

const struct daemon_hooks *daemon_hooks_of(const dw_engine *); /* All zero if the engine has none. */

/* These use the engine's hooks. Without hooks, any cluster may be joined and there are no warnings. */
int daemon_hooks_may_join(dw_engine *, const struct hash128 *cluster_id);
void daemon_hooks_get_warnings(dw_engine *, struct daemon_warnings *);
const char *daemon_hooks_preferred_region(const dw_engine *); /* "" if there is none */
const char *daemon_hooks_advertise(const dw_engine *); /* NULL if there is none, or if it is too long for a message */
void daemon_hooks_await_reads(dw_engine *, bool begins);
void daemon_hooks_report_replay(dw_engine *, dw_lsn lsn, dw_lsn end);

#endif
