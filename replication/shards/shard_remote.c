/* See shard_remote.h. */
#include "replication/shards/shard_remote.h"

#include <stdio.h>

#include "engine/core/access.h"

void shard_remote_aim(struct shard_remote *r, dw_engine *e, const struct shard_map *m, unsigned shard, int wake_fd,
                      const atomic_bool *stopping) {
  const struct shard_entry *entry = &m->shards[shard];
  if (!shard_history_equal(r->entry.history, entry->history) || memcmp(&r->login, &m->login, sizeof r->login) != 0) {
    remote_disconnect(&r->remote);
    r->remote.min_epoch = entry->history.gap_epoch;
  }
  r->entry = *entry;
  r->login = m->login;
  r->credentials[0] = '\0';
  if (r->login.credentials[0])
    (void)snprintf(r->credentials, sizeof r->credentials, LINK_CREDENTIALS_DIR "/%s", r->login.credentials);
  r->remote.addresses = r->entry.addresses;
  r->remote.login = (struct link_login){engine_dir(e), r->credentials, r->login.user};
  r->remote.wake_fd = wake_fd;
  r->remote.stopping = stopping;
  hash128_hex(&entry->history.cluster_id, r->remote.cluster);
}
