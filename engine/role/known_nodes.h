/* The list of other nodes that this node has seen, and the file DIR/KNOWN that stores it. The byte layout is in
 * engine/FILES.md.
 *
 * The list answers three questions right after a restart, before any node has connected:
 *   - Is there a follower for which the log must be retained?
 *   - Which node ids belong to the configured peers, so that their acknowledgements and votes count?
 *   - How many acknowledgements may those peers have required while they were primary?
 *
 * Other nodes do not depend on the list. A lost or damaged file is rewritten, and callers must assume the safe
 * answer until the nodes have been seen again. The functions do no locking. */
#ifndef DW_ENGINE_ROLE_KNOWN_NODES_H
#define DW_ENGINE_ROLE_KNOWN_NODES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/role/quorum_settings.h"
#include "wal/base/env.h"
#include "wal/base/hash.h"

#define KNOWN_NODES_MAX 256u
#define KNOWN_ADDRESS_BYTES 64u

struct known_node {
  uint64_t node_id;              /* never 0 */
  struct hash128 incarnation;    /* zero if the node has not reported it */
  bool follower;                 /* the node has followed this one */
  bool peer;                     /* the node has answered at an address in `peers` */
  bool member;                   /* in the cluster while this node followed; it will follow a promoted node */
  uint64_t seen_wall_ns;         /* when the node was last connected or answered, by this node's clock */
  struct node_settings settings; /* for a peer; see engine_known_settings */
  uint8_t reads;                 /* the newest format that the node reads; 0 (not reported) means 1 */
  uint8_t all_read;              /* the same for the node and all of its followers */
  uint32_t features;             /* the BLOCK_FEATURE_* flags that the node has reported support for */
  uint32_t shared_features;      /* those that all of its followers support too */
  uint64_t applied_lsn;          /* a follower's applied LSN when it was last seen; 0 if not reported */
  /* NUL-terminated. For a peer, its entry in `peers`; otherwise the remote address, for display */
  char address[KNOWN_ADDRESS_BYTES];
  char listen[KNOWN_ADDRESS_BYTES]; /* the address that a follower announced when it connected; not saved */
};

struct known_nodes {
  bool unsure; /* an older release used the directory before the list began, so followers may be missing */
  uint32_t count;
  struct known_node node[KNOWN_NODES_MAX]; /* each node id occurs once */
};

/* Reads DIR/KNOWN. Returns DW_NOT_FOUND if the file is missing: no node was seen, or an older release wrote the
 * directory. Returns DW_CORRUPT or DW_UNSUPPORTED if the file is unusable. The list is empty after an error. */
int known_nodes_load(struct env *, const char *dir, struct known_nodes *);
int known_nodes_save(struct env *, const char *dir, const struct known_nodes *); /* atomic and durable */

struct known_node *known_nodes_find(struct known_nodes *, uint64_t node_id); /* NULL if the node is not listed */
/* Returns the node's entry, and adds it if it is missing. A full list drops the node that was seen least recently.
 * It drops a peer only if all entries are peers. */
struct known_node *known_nodes_put(struct known_nodes *, uint64_t node_id);
void known_nodes_forget(struct known_nodes *, uint64_t node_id);

/* Returns true if the node is expected to follow the primary. A node in `peers` always is. Any other node is
 * expected for as long as the log is retained for it. */
bool known_node_expected(const struct known_node *, uint64_t wall_ns, uint64_t retain_ms, bool peers_named);

#endif
