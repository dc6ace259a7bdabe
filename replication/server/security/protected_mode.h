/* Closed by default: may a daemon serve other machines? docs/operations/security/README.md has the table; engine/core/daemon_hooks.h says which clusters
 * are closed. A daemon asks as soon as it knows enough:
 *
 *   closed_before_open   it begins a cluster, or its directory has one: nothing is made or bound yet
 *   closed_may_join      an empty directory is about to take a cluster: nothing of that has come yet
 *   closed_once_open     whether the cluster has users
 *
 * Each returns DW_OK or DW_INVALID; then closed_refusal has the lines.
 */
#ifndef DW_CMD_CLOSED_H
#define DW_CMD_CLOSED_H

#include "replication/server/config/config.h"
#include "wal/base/hash.h"

#define CLOSED_LINES 3
#define CLOSED_LINE_BYTES 700

struct closed {
  const char *option, *address; /* the first that other machines reach; NULL: none */
  bool nodes, clients;          /* they reach --listen; --resp or --http */
  bool tls, tls_optional, insecure;
};

/* Looks the addresses up, and borrows them. DW_IO, DW_NO_MEMORY: a name could not be, so it can't be bound either. */
int closed_look(const struct config *, struct closed *);

/* It may have no closed cluster, unless that has users. */
bool closed_unguarded(const struct closed *);
/* Clients of other machines have to log in, also while a closed cluster has no users yet. */
bool closed_needs_log_in(const struct closed *);

int closed_before_open(const struct closed *, const struct hash128 *cluster_id /* zero: none */, bool begins);
int closed_may_join(const struct closed *, const struct hash128 *cluster_id);
int closed_once_open(const struct closed *, const struct hash128 *cluster_id, bool has_users);

/* Why, and the two lines that mend it. */
void closed_refusal(const struct closed *, bool joins, char lines[CLOSED_LINES][CLOSED_LINE_BYTES]);
/* What is open to others, and should not be; "": nothing. */
void closed_warning(const struct closed *, bool log_in_required, char *out, size_t cap);

#endif
