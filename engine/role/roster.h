/* A roster lists the nodes whose disks may hold the cluster's data. Unlike in the list of known nodes, a node stays in
 * it when it leaves, and is only marked when an operator removes or forgets it. No I/O and no locking.
 * engine/FILES.md has the byte layout. */
#ifndef DW_ENGINE_ROLE_ROSTER_H
#define DW_ENGINE_ROLE_ROSTER_H

#include "dabbawal.h"
#include "engine/role/known_nodes.h"
#include "wal/base/bytes.h"

#define ROSTER_MAX KNOWN_NODES_MAX
#define ROSTER_MAX_BYTES (64u << 10)
#define ROSTER_PART_MIN_BYTES 120u /* a roster with one node */

struct roster_node {
  uint64_t id;
  uint64_t wall_ns; /* when it was seen or forgotten; between two rosters, the later statement wins */
  /* The node has not confirmed the erasures that were cleaned after purged_lsn: all of them if it is forgotten, and
   * otherwise those up to returned_lsn. Only the roster in the log has these. */
  dw_lsn purged_lsn, returned_lsn;
  bool forgotten;
  char address[KNOWN_ADDRESS_BYTES];
};

struct roster {
  uint32_t count;
  struct roster_node node[ROSTER_MAX];
};

const struct roster_node *roster_find(const struct roster *, uint64_t id); /* NULL if the node is not listed */
/* Adds a statement about a node, unless the roster has a later one. A full roster drops the node that was forgotten
 * first. Returns true if a node was added, forgotten or brought back. */
bool roster_add(struct roster *, const struct roster_node *);
bool roster_merge(struct roster *into, const struct roster *from); /* roster_add for each node */
/* Like roster_add, for what has just happened. It wins even if the clock is behind. `address` may be NULL. */
bool roster_set(struct roster *, uint64_t id, const char *address, bool forgotten, uint64_t wall_ns);

int roster_encode(const struct roster *, struct buf *out);
/* Encodes as many nodes from index *next on as fit, and advances *next. max_bytes >= ROSTER_PART_MIN_BYTES. */
int roster_encode_part(const struct roster *, uint32_t *next, size_t max_bytes, struct buf *out);
int roster_decode(const void *, size_t n, struct roster *); /* returns DW_CORRUPT, and then leaves it empty */

#endif
