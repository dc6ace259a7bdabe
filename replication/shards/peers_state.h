/* The state that the files of the polling service share. It has two threads. The poller (poller.c) never waits for a
 * node or the disk. The learner (learner.c) reads this node's store, and commits. */
#ifndef DW_SHARDS_PEERS_STATE_H
#define DW_SHARDS_PEERS_STATE_H

#include "replication/shards/peer_rules.h"
#include "wal/base/service/service.h"

#define INBOX_MAPS MAX_SHARDS

/* Times are milliseconds of monotonic_ms, or 0 while the condition does not hold. */
struct peer_state {
  char name[SHARD_NAME_BYTES];
  uint32_t incarnation;
  struct shard_view view;
  struct poll_reply report; /* the last one of its primary; its node_id is 0 if there is none */
  uint64_t unreachable_since, unarchived_since;
};

struct shard_peers {
  dw_engine *e;
  struct service poller, learner;
  atomic_int wake_fd; /* an eventfd that ends the poller's wait, or -1 before the poller has started */
  atomic_bool stopping, poll_wanted;
  atomic_bool refetch;        /* the learner needs all maps again */
  atomic_bool has_polled_all; /* this node is not waiting, or each node has answered or failed once */
  atomic_uint_fast64_t changes;
  shard_digests_fn *_Atomic digests;

  pthread_mutex_t mu; /* guards the rest */
  /* The poller writes these. */
  struct peer_state *shards; /* in the order of the map */
  size_t count;
  struct poll_reply live; /* this node's report, up to `primary` */
  bool is_replaced;
  uint32_t unserved_slots, excess_slots;
  struct buf inbox[INBOX_MAPS]; /* maps for the learner; shard_peers_take_map adds them on any thread */
  size_t inbox_n;
  char addresses[DW_LINK_REMOTES_BYTES]; /* to announce, or empty */
  /* The learner writes these. */
  struct poll_reply stored; /* the rest of this node's report; `shard` is empty until the map has been read */
  uint64_t stalled_since;
};

struct shard_peers *shard_peers_of(const dw_engine *);                                   /* may return NULL */
const struct peer_state *shard_peers_find(const struct shard_peers *, const char *name); /* requires mu; may be NULL */

void shard_poller_run(void *peers);
void shard_learner_run(void *peers);

#endif
