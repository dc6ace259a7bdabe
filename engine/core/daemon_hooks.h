/* What a daemon has to say in the engine that it runs, and other programs have not (docs/operations/security/README.md).
 *
 * A cluster that a daemon begins is *closed*: it serves other machines only where it has security settings. That stands
 * in its id, so every node has it with its first byte of data, of whatever release it is, and so has every copy of a
 * directory. A cluster is closed if and only if the last 6 bytes of its id are the first 6 of the XXH3-128 of the 10 before.
 */
#ifndef DW_HOST_H
#define DW_HOST_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "wal/base/hash.h"

void cluster_id_close(struct hash128 *); /* one that was drawn at random */
bool cluster_id_closed(const struct hash128 *);

struct host_warnings { /* sentences; "": none */
  char security[300], audit[300];
};

struct host_replay { /* how far the log is replayed while the engine opens; any thread may look */
  _Atomic dw_lsn lsn, end;
};

struct engine_host {
  bool closes; /* a cluster that begins here */
  /* Before a directory without a cluster takes one: DW_OK, or the error that it fails with. Any of the engine's threads. */
  int (*may_join)(void *arg, const struct hash128 *cluster_id);
  void (*warnings)(void *arg, struct host_warnings *); /* for the status; any thread */
  void *arg;
  struct host_replay *replay; /* NULL: nobody looks */
};

/* These ask the engine's host, if it has one. */
int host_may_join(dw_engine *, const struct hash128 *cluster_id);
void host_warnings_get(dw_engine *, struct host_warnings *);
void host_replayed(dw_engine *, dw_lsn lsn, dw_lsn end);

#endif
