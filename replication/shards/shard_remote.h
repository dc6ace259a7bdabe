/* A connection from this node to another shard, with this shard's login. It is a `struct remote`, which finds the
 * primary and accepts only the cluster that the shard's entry names. One thread at a time may use it. */
#ifndef DW_SHARDS_SHARD_REMOTE_H
#define DW_SHARDS_SHARD_REMOTE_H

#include "engine/shard/shard_map.h"
#include "replication/two_phase/remote.h"

/* Start with a zeroed struct, and do not move it. End with remote_disconnect(&r->remote). */
struct shard_remote {
  struct remote remote;
  /* The rest is private. */
  struct shard_entry entry;
  struct shard_login login;
  char credentials[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES];
};

/* Points the connection at a shard of the map. Call it again whenever the map may have changed; it disconnects only if
 * the shard's cluster or the login has changed. `wake_fd` and `stopping` are as in struct remote. */
void shard_remote_aim(struct shard_remote *, dw_engine *, const struct shard_map *, unsigned shard, int wake_fd,
                      const atomic_bool *stopping);

#endif
