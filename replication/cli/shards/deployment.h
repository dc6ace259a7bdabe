/* The command line's view of all shards. A look asks the shards one after the other, so it is not an atomic snapshot:
 * during a hand-over, it may find no shard that serves a slot. Connections use dial.h's default access. The functions
 * print nothing, and are not thread-safe. */
#ifndef DW_CLI_SHARDS_DEPLOYMENT_H
#define DW_CLI_SHARDS_DEPLOYMENT_H

#include "engine/shard/shard_map.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define DEPLOYMENT_NOBODY 0xffu

struct deployed_shard {
  struct shard_entry entry;    /* the newest version that any map has */
  char primary[ADDRESS_BYTES]; /* where its primary has answered; it may be a data directory */
  struct shard_map *map;       /* its primary's own map, or NULL if the shard is unreachable */
  struct dw_message error;     /* why it is unreachable */
  bool is_named;               /* the caller has named one of its nodes */
  bool is_confirmed;           /* it is reachable and confirmed, and no map knows a newer incarnation */
  bool is_skipped;             /* the caller may set it on an unreachable shard, for deployment_look_again */
};

struct deployment {
  size_t count;   /* of shards that are not removed. They come first in `shards`, sorted by name */
  size_t removed; /* of removed shards, which follow them. Most of them are not asked, and have no map */
  size_t named;   /* the index of the shard of the first node that the caller has named */
  struct deployed_shard shards[MAX_SHARDS];
  /* The index of the confirmed shard whose own map has the slot as SLOT_OWNED, or DEPLOYMENT_NOBODY. */
  uint8_t server[SLOT_COUNT];
};

/* Finds the primary and the map of every shard. `node` is a NODE argument as the user has typed it: a data directory,
 * or addresses of one cluster that are separated by commas. Sets *out to NULL if that cluster is not a shard, which
 * needs no primary and also works with an older release or Redis. An unreachable shard is not an error. Errors: those
 * of a request to `node`, DW_INVALID, DW_NO_MEMORY. */
int deployment_look(const char *node, struct deployment **out);
/* Likewise for nodes of several shards, which must belong to one deployment. Each named cluster stands for the shard
 * whose name it has, even if it is a restored copy at other addresses. */
int deployment_look_from(const char *const *nodes, size_t count, struct deployment **out);
/* Like deployment_look, but a shard that is skipped in `before` stays unreachable unless `node` belongs to it. */
int deployment_look_again(const char *node, struct deployment *before, struct deployment **out);
void deployment_free(struct deployment *); /* accepts NULL */

struct deployed_shard *deployment_find(struct deployment *, const char *name); /* also a removed one; NULL: none */
/* Returns the number of slots that the shard at this index serves, or that DEPLOYMENT_NOBODY does. `out` may be NULL.
 */
unsigned deployment_slots(const struct deployment *, size_t shard, struct slot_set *out);

/* Returns the entry of another cluster that a confirmed shard has under this reachable shard's name, or NULL. Either
 * may have the higher incarnation, because a restore of all shards forgets the later ones. */
const struct shard_entry *deployment_rival(const struct deployment *, const struct deployed_shard *);

/* These return DW_OK, or an error whose message names the shard or the slots. */
int shard_fail_unconfirmed(const char *name, const char *address); /* DW_INVALID */
/* Refuses a first node that is unconfirmed or has a rival. It may be a copy for tests or an old cluster, whose map
 * leads to the shards of the real one. */
int deployment_check_named(const struct deployment *);
int deployment_check_reachable(const struct deployment *); /* the error of the first unreachable shard */
int deployment_check_confirmed(const struct deployment *); /* also requires that all are confirmed (DW_INVALID) */
/* Also requires that each slot is served (DW_CONFLICT). */
int deployment_check_complete(const struct deployment *);

/* ---- one cluster ------------------------------------------------------------------------------------- */

/* Finds the primary of the cluster of a NODE argument. Unless `history` is NULL, it accepts only that cluster, and no
 * primary from before that gap. Errors: those of the last node that it asked; DW_READ_ONLY if that is no primary. */
int cluster_find_primary(const char *node, const struct shard_history *history, char primary[ADDRESS_BYTES]);
/* Reads one node's map, which the caller frees. Sets *out to NULL if the node is not a shard. A router of shards gives
 * DW_INVALID, because it does not stand for one of them. */
int cluster_read_map(const char *address, struct shard_map **out);
/* Likewise, but also accepts such a router, which gives the map of one of its shards. */
int server_read_map(const char *address, unsigned timeout_ms, struct shard_map **out, bool *from_router);

#endif
