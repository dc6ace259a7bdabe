/* Whom this node has met: the file DIR/KNOWN, and the list that it holds. Byte table: docs/internals/data-directory.md.
 *
 * Three questions need an answer at once after a restart, when nobody has connected yet: is there a follower that log
 * has to be kept for, which node ids are those of the configured peers, whose word counts, and how many
 * acknowledgements may they have waited for as primaries? All rest on what was seen before. Nothing of it is a promise
 * to others: a file that is lost or damaged is written anew, and whoever asks the list then has to take the careful
 * answer until nodes have been met again.
 */
#ifndef DW_KNOWN_NODES_H
#define DW_KNOWN_NODES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "engine/role/quorum_settings.h"
#include "wal/base/env.h"
#include "wal/base/hash.h"

#define KNOWN_NODES_MAX 256u
#define KNOWN_ADDRESS_BYTES 64u

struct known_node {
  uint64_t node_id;                  /* not 0 */
  struct hash128 incarnation;        /* zero: not told */
  bool follower;                     /* it has followed this node */
  bool peer;                         /* it has answered at an address that `peers` names */
  bool member;                       /* it was in the cluster when this node followed: it will follow whoever is promoted */
  uint64_t seen_wall_ns;             /* when it was last connected or answered, by this node's clock */
  struct node_settings settings;     /* a peer's: see engine_known_settings */
  uint8_t reads;                     /* the newest format that it reads, as it has said; 0: it has not, so 1 */
  uint8_t all_read;                  /* likewise it and all who follow it */
  uint64_t applied_lsn;              /* a follower had applied so much when it was last seen; 0: not told */
  char address[KNOWN_ADDRESS_BYTES]; /* a peer: as `peers` names it; else where it came from, for people. Terminated */
};

struct known_nodes {
  bool unsure; /* it was begun in a directory of an older program: there may be followers that are not in it */
  uint32_t count;
  struct known_node node[KNOWN_NODES_MAX]; /* node ids differ */
};

/* DW_NOT_FOUND: no file, so nobody was met (or an older program wrote the directory). DW_CORRUPT, DW_UNSUPPORTED: it
 * says nothing that can be used; the list is empty then. */
int known_nodes_load(struct env *, const char *dir, struct known_nodes *);
int known_nodes_save(struct env *, const char *dir, const struct known_nodes *); /* atomically, durably */

struct known_node *known_nodes_find(struct known_nodes *, uint64_t node_id); /* NULL: never met */
/* The entry of that node, made if missing; in a full list the follower that was seen longest ago gives way, a peer only
 * where all are peers. */
struct known_node *known_nodes_put(struct known_nodes *, uint64_t node_id);
void known_nodes_forget(struct known_nodes *, uint64_t node_id);

/* Is it to follow the primary? Somebody that `peers` names always, else for as long as log is kept for it. */
bool known_node_expected(const struct known_node *, uint64_t wall_ns, uint64_t retain_ms, bool peers_named);

#endif
