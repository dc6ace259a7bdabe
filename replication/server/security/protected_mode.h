/* Protected mode decides whether a daemon may serve other machines. docs/operations/security/README.md has the
 * rules, and engine/core/daemon_hooks.h says which clusters are protected. The daemon checks as early as it can:
 *
 *   protected_mode_before_open   for a new or existing cluster, before anything is created or bound
 *   protected_mode_may_join      before an empty directory receives any data of the cluster that it joins
 *   protected_mode_after_open    once it is known whether the cluster has users
 *
 * Each returns DW_OK or DW_INVALID. After DW_INVALID, protected_mode_refusal gives the text for the operator.
 */
#ifndef DW_SECURITY_PROTECTED_MODE_H
#define DW_SECURITY_PROTECTED_MODE_H

#include "replication/server/config/config.h"
#include "wal/base/hash.h"

#define PROTECTED_MODE_LINES 3
#define PROTECTED_MODE_LINE_BYTES 700

struct protected_mode {
  const char *option, *address; /* the first listener that other machines can reach; NULL if none */
  bool nodes, clients;          /* other machines can reach --listen; --resp or --http */
  bool tls, tls_optional, insecure;
};

/* Resolves the listen addresses and borrows their strings. Returns DW_IO or DW_NO_MEMORY if a name cannot be
 * resolved, in which case it cannot be bound either. */
int protected_mode_init(const struct config *, struct protected_mode *);

/* Returns true if the node is exposed without TLS or --insecure. It may then serve a protected cluster only if that
 * has users. */
bool protected_mode_exposed(const struct protected_mode *);
/* Returns true if clients of a protected cluster must log in even before it has users. */
bool protected_mode_needs_login(const struct protected_mode *);

int protected_mode_before_open(const struct protected_mode *, const struct hash128 *cluster_id /* zero if none */,
                               bool begins);
int protected_mode_may_join(const struct protected_mode *, const struct hash128 *cluster_id);
int protected_mode_after_open(const struct protected_mode *, const struct hash128 *cluster_id, bool has_users);

/* Writes the reason for the refusal, and two lines of commands that fix it. */
void protected_mode_refusal(const struct protected_mode *, bool joins,
                            char lines[PROTECTED_MODE_LINES][PROTECTED_MODE_LINE_BYTES]);
/* Writes a warning about insecure exposure to other machines, or "" if there is none. */
void protected_mode_warning(const struct protected_mode *, bool log_in_required, char *out, size_t cap);

#endif
