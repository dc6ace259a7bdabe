/* Polls one node of a shard over a connection that stays open. It never waits, so one thread can serve all nodes. Times
 * are milliseconds of monotonic_ms. Not thread-safe. */
#ifndef DW_SHARDS_NODE_POLL_H
#define DW_SHARDS_NODE_POLL_H

#include <poll.h>

#include "replication/links/link_socket.h"
#include "replication/shards/peer_rules.h"

/* It starts zeroed, except for `result`. */
struct node_poll {
  struct poll_result *result; /* borrowed; it has the address */
  struct map_hashes fetched;  /* of its last map; zero it to get the map again */
  bool has_old_entry;         /* the caller sets it if that map has an old entry of this node's shard */
  /* The rest is private. */
  bool is_open, is_refused, has_fetched;
  enum { AWAITS_NOTHING, AWAITS_LOGIN, AWAITS_REPORT, AWAITS_MAP, AWAITS_NOTICE } awaits;
  uint64_t asked_ms;
  unsigned failures;
  struct link_socket socket;
};

/* The input and the output of one step. */
struct poll_step {
  dw_engine *e;
  const struct shard_map *map;     /* this node's */
  const struct shard_entry *entry; /* of the shard that the node should belong to */
  uint64_t entries_hash;           /* of `map` */
  uint64_t now_ms;
  uint64_t round_ms; /* a node that was last asked before this time is asked again */
  enum { FETCH_NO_MAP, FETCH_PRIMARYS_MAP, FETCH_ANY_MAP } fetch;
  bool needs_slots; /* if not, a map is fetched only for its entries */
  /* Whose answer this node needs to be cleared. It then fetches that node's map with each poll. */
  enum { NEEDS_NO_ANSWER, NEEDS_CLEARED_NODE, NEEDS_CLEARED_PRIMARY, NEEDS_PRIMARY } needs;
  bool sends_map; /* to a node that serves slots, which it must stop doing */

  bool has_news;      /* set if the result has been written */
  struct buf new_map; /* set if a map has arrived; the caller frees it */
};

/* `has_events` says whether poll() has reported the descriptor. */
void node_poll_step(struct node_poll *, struct poll_step *, bool has_events);
struct pollfd node_poll_descriptor(const struct node_poll *); /* its fd is -1 if there is nothing to wait for */
bool node_poll_is_answer(const struct node_poll *, const struct poll_step *); /* by its last report */
bool node_poll_has_finished(const struct node_poll *); /* its first poll, with the map if it needs that */
void node_poll_close(struct node_poll *);              /* a later step connects again */

#endif
