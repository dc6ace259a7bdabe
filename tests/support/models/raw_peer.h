/* A peer made of one socket: says frames to a real node and hears its answers, in whatever order a test likes. */
#ifndef DW_TESTS_RAW_PEER_H
#define DW_TESTS_RAW_PEER_H

#include "replication/protocol/message.h"
#include "tests/support/cluster.h"

struct raw_peer {
  int fd;
  struct frame_reader in;
  struct msg_sender me;
  struct hash128 cluster_id;
  uint64_t question;
};

/* Connects to `to`, as a node of its cluster with this id and the epoch of its log. */
void raw_dial(struct raw_peer *, struct cluster_node *to, uint64_t node_id);
void raw_hang_up(struct raw_peer *);
void raw_say(struct raw_peer *, struct buf *); /* frees it */
/* A HELLO of a follower whose log ends at `tail`, all of it applied. */
struct msg_hello raw_hello(const struct raw_peer *, const struct wal_pos *tail);
/* The next frame but heartbeats, valid until the next call; false: the other side has closed. Fails the test if neither
 * comes within AWAIT_MS. */
bool raw_hear(struct raw_peer *, struct frame *);
/* Puts a question of a candidate and returns the verdict; DW_STALE...: it was refused with a REFUSE, negative. */
struct msg_fenced raw_fence(struct raw_peer *, const struct msg_fence *);

#endif
