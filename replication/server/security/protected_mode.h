/* Protected mode decides whether a daemon may serve other machines. docs/operations/security/README.md has the
 * rules, and engine/core/daemon_hooks.h says which clusters are protected. The daemon checks as early as it can:
 *
 *   protected_mode_before_open   for a new or existing cluster, before anything is created or bound
 *   protected_mode_may_join      before an empty directory receives any data of the cluster that it joins
 *   protected_mode_after_open    once it is known whether the cluster has users
 *
 * Each returns DW_OK or DW_INVALID. After DW_INVALID, protected_mode_refusal gives the text for the operator.
 */
#ifndef DW_CMD_CLOSED_H
#define DW_CMD_CLOSED_H

#include "replication/server/config/config.h"
#include "wal/base/hash.h"

#define CLOSED_LINES 3
#define CLOSED_LINE_BYTES 700

struct closed {
  const char *option, *address; /* the first listener that other machines can reach; NULL if none */
  bool nodes, clients;          /* other machines can reach --listen; --resp or --http */
  bool tls, tls_optional, insecure;
};

/* Resolves the listen addresses and borrows their strings. Returns DW_IO or DW_NO_MEMORY if a name cannot be
 * resolved, in which case it cannot be bound either. */
int closed_look(const struct config *, struct closed *);

/* Returns true if the node is exposed without TLS or --insecure. It may then serve a protected cluster only if that
 * has users. */
bool closed_unguarded(const struct closed *);
/* Returns true if clients of a protected cluster must log in even before it has users. */
bool closed_needs_log_in(const struct closed *);

int closed_before_open(const struct closed *, const struct hash128 *cluster_id /* zero if none */, bool begins);
int closed_may_join(const struct closed *, const struct hash128 *cluster_id);
int closed_once_open(const struct closed *, const struct hash128 *cluster_id, bool has_users);

/* Writes the reason for the refusal, and two lines of commands that fix it. */
void closed_refusal(const struct closed *, bool joins, char lines[CLOSED_LINES][CLOSED_LINE_BYTES]);
/* Writes a warning about insecure exposure to other machines, or "" if there is none. */
void closed_warning(const struct closed *, bool log_in_required, char *out, size_t cap);

#endif
