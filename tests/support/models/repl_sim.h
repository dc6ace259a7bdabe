/* Nodes in memory around the real shipper, receiver, quorum and position code: a log each (memlog.h), a network that is
 * a pair of byte buffers which can be fragmented, cut and black-holed, a clock that moves when told. No threads, files
 * or sockets; the same seed gives the same run.
 */
#ifndef DW_TEST_REPL_SIM_H
#define DW_TEST_REPL_SIM_H

#include "replication/stream/ack_quorum.h"
#include "replication/stream/position_on_reconnect.h"
#include "replication/stream/receiver.h"
#include "replication/stream/shipper.h"
#include "tests/support/models/memlog.h"

#define SIM_MS 1000000ull
#define SIM_WALL_NS 1700000000000000000ull /* of everybody's wall clock, besides `now` */

/* ---- nodes ----------------------------------------------------------------------------------- */
struct sim;
struct sim_node;

struct sim_link { /* a follower's connection, both ends */
  struct sim_node *f, *s;
  struct shipper *ship;
  struct buf up, down;           /* on the wire */
  bool open, hole_up, hole_down; /* holes: bytes vanish, nobody is told */
  bool stuck_down;               /* the follower's kernel takes nothing */
  bool closed_by_ship;
  size_t cursor;
  size_t max_unsent;
  bool superseded;
  unsigned formats_heard; /* so often the follower said that they have changed */
};

#define SIM_FILES 3
struct sim_node {
  struct sim *sim;
  const char *name;
  uint64_t id;
  struct hash128 incarnation;
  dw_role role;
  bool has_cluster;
  struct memlog log;
  uint64_t epoch;
  struct epoch_record epochs[32];
  size_t epoch_count;
  dw_lsn durable, commit;
  struct wal_pos applied;
  struct ack_quorum quorum;
  struct ack_marks marks;
  struct msg_members members; /* a server's: what it tells; a follower's: what it was told */
  bool sync_commit;           /* commit follows the first durable ack instead of the log's end */

  /* as a follower */
  struct receiver *recv;
  struct buf news; /* all items that it has heard */
  struct sim_node *upstream;
  struct sim_link link;
  bool upstream_down; /* connecting fails */
  bool hold_sync, sync_open, hold_apply;
  unsigned syncs, appends, truncates, installs, connects, closes, probes_lost;
  unsigned parts;      /* told to keep what lies beyond a parting */
  struct wal_pos part; /* the last one */
  int last_close_code;
  uint64_t last_retry_ns;
  char last_close[600], refusal_seen[600];
  int fail_append; /* rc for the next append */
  /* incoming checkpoint */
  struct ckpt_manifest incoming;
  struct buf files[SIM_FILES];
  bool held[SIM_FILES];
  uint64_t chunk_bytes_written;
  uint64_t last_done_id;
  dw_lsn last_done_lsn;
  struct msg_clock last_clock;
  uint64_t probe_wall_ns, probe_mono_ns; /* of its last probe, as the server heard it */
  struct msg_formats formats; /* all 0: it says nothing of them, as older releases */
  struct {
    uint64_t id;
    struct sim_link *link;
    struct msg_probe probe;
  } relayed[64];
  unsigned relayed_count;
  /* as a server */
  unsigned checkpoints_made, checkpoints_dropped;
  struct hash128 ckpt_id;
  struct wal_pos ckpt_pos;
  bool ckpt_alive;
  char last_ship_close[600];
  uint64_t file_bytes[SIM_FILES];
};

struct sim {
  uint64_t now, rng;
  struct sim_node *nodes[8];
  size_t count;
  size_t fragment; /* > 0: at most so many bytes arrive at once */
  uint32_t heartbeat_ms, peer_timeout_ms;
  uint64_t pack_rate; /* of every server's shippers */
};

void sim_init(struct sim *, uint64_t seed);
void sim_free(struct sim *);
uint64_t sim_draw(struct sim *, uint64_t below);
/* A primary starts epoch 1 of cluster 7; a follower is empty and dials at once. */
struct sim_node *sim_primary(struct sim *, const char *name, uint64_t id);
struct sim_node *sim_follower(struct sim *, const char *name, uint64_t id, struct sim_node *upstream);
void sim_new_epoch(struct sim_node *);
void sim_write(struct sim_node *, struct block_need, size_t bytes); /* one commit; not yet pumped */
void sim_run(struct sim *);                                         /* until nothing moves; the clock stands */
void sim_pass(struct sim *, uint64_t ms);                           /* in steps of 5 ms */
void sim_disconnect(struct sim_node *follower);
void sim_restart(struct sim_node *follower); /* new receiver, applied kept */
void sim_end_sync(struct sim_node *);        /* answers a held sync */
/* The follower's log is block by block a prefix of the primary's. */
bool sim_is_prefix(const struct sim_node *follower, const struct sim_node *primary);
bool sim_equal(const struct sim_node *, const struct sim_node *);
struct quorum_follower *sim_known(struct sim_node *primary, uint64_t id);

#endif
