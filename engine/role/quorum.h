/* Who votes, and how many acknowledgements a write needs.
 *
 * These come from the options `peers`, `acks`, `priority` and `region`, unless a system record has set a quorum
 * (modules/system_records.h). The block that holds such a record commits by a rule of its own (commit_gate.h). `mu` is
 * the engine's commit mutex. */
#ifndef DW_ENGINE_ROLE_QUORUM_H
#define DW_ENGINE_ROLE_QUORUM_H

#include <stdatomic.h>

#include "dabbawal.h"
#include "engine/core/commit_mutex.h"
#include "engine/maintenance/repair.h"
#include "wal/base/bytes.h"
#include "wal/format.h"

struct request_list;
struct write_request;

struct quorum_node {
  uint64_t node_id; /* 0 if it is not known yet */
  const char *address;
};

struct quorum {
  dw_lsn lsn; /* of its record; 0 if that is in the store */
  uint32_t voters, acks;
  uint32_t old_acks;  /* for the writes before `lsn` */
  bool forced;        /* the writes before `lsn` wait for no more followers than this quorum has */
  bool needs_regions; /* sync writes wait for other regions */
  bool has_priority;  /* `priority` overrides this node's option */
  uint32_t priority;
  const char *region;              /* of this node; NULL keeps its option */
  const struct quorum_node *peers; /* all other members, also those that do not vote */
  size_t peer_count;
};

static inline bool block_changes_quorum(const struct block_header *h) {
  return (h->flags & BLOCK_FEATURE_MEMBERSHIP) != 0;
}

/* ---- These take no lock, so the caller may hold any. ------------------------------------------ */

/* Increases whenever another quorum, or none, takes effect. */
uint64_t engine_quorum_changes(dw_engine *);
/* Returns the number of voters, or 0 if no quorum is set. */
uint32_t engine_voters(const dw_engine *);
/* Returns true if other nodes take part in promotions: a quorum is set, or the `peers` option is. */
bool engine_clustered(const dw_engine *);
/* Returns true if the quorum has several voters, or if none is set and the `peers` option is. */
bool engine_has_peers(const dw_engine *);
/* Returns the acknowledgements that a write needs by default. */
uint32_t engine_default_acks(const dw_engine *);
/* Returns this node's failover priority. It is 0 if the node may not be promoted. */
uint32_t engine_priority(const dw_engine *);

/* ---- For the module that sets the quorum. ----------------------------------------------------- */

/* The quorum is borrowed until the next call. NULL returns to the options. Requires mu, except at open. */
void quorum_set(dw_engine *, const struct quorum *);
/* Calls replication_ops.membership_changed, as quorum_set does. Takes mu. */
WITHOUT_MU void engine_quorum_announce(dw_engine *);
/* Stops the logged writes from waiting for more followers than a forced quorum of this size allows, before its record
 * is logged. Takes mu. */
WITHOUT_MU void engine_quorum_override(dw_engine *, uint32_t voters, uint32_t acks);

/* ---- For the core. ---------------------------------------------------------------------------- */

struct quorum_state {
  const struct quorum *set; /* mu; NULL while the options apply */

  /* For readers without mu. */
  atomic_uint_fast64_t changes;
  atomic_uint voters, acks;
  atomic_uint_fast64_t priority; /* the priority plus 1, or 0 if the node's own option applies */
  atomic_bool removed;           /* removed.h */
};

/* Returns the nodes to fetch log blocks from. The result is valid until the next call, so only the opening thread and
 * then the scrub job may call it. Takes mu. */
WITHOUT_MU struct block_source quorum_block_source(dw_engine *);
/* Appends the peers' addresses in the form of the `peers` option, or nothing if no quorum is set. Takes mu. */
WITHOUT_MU int quorum_peer_addresses(dw_engine *, struct buf *out);

/* The next four require mu. */

/* Returns this node's region, which is valid until mu is released. */
REQUIRES_MU const char *quorum_region(const dw_engine *);
/* Just before a write is logged under a quorum: gives it the quorum's `acks` unless it chose its own. Returns
 * DW_NOT_ENOUGH_FOLLOWERS if it needs more followers than the quorum has. */
REQUIRES_MU int quorum_check_write(dw_engine *, struct write_request *);
/* The primary has logged the quorum's record, and has put it into the commit gate. */
REQUIRES_MU void quorum_logged(dw_engine *, struct request_list *done);
/* If the quorum is forced, releases what it overrides in the commit gate. */
void quorum_release_forced(dw_engine *);

/* For a primary that takes over the uncommitted end of its log, while nothing appends to it. */

/* Returns true if the quorum was set after the block at `lsn`. */
bool quorum_is_newer(const dw_engine *, dw_lsn lsn);
/* Returns the default acknowledgements of the block at `lsn`. */
uint32_t quorum_acks_at(const dw_engine *, dw_lsn lsn);
/* Returns true if the block is a record that the commit gate must hold back. */
bool quorum_gates(const dw_engine *, const struct block_header *);

#endif
