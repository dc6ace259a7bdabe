/* See released_slots.h. */
#include "replication/server/resp/shards/released_slots.h"

#include "engine/shard/shard.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"

static void wake_loops(void *server) {
  struct resp_server *s = server;
  for (unsigned i = 0; i < s->loop_count; i++) uv_async_send(&s->loops[i]->wake);
}

void released_slots_start(struct resp_server *s) {
  s->shard_listener = (struct shard_listener){.changed = wake_loops, .arg = s};
  shard_listen(s->e, &s->shard_listener);
}

void released_slots_stop(struct resp_server *s) {
  shard_unlisten(s->e, &s->shard_listener);
}

void released_slots_run(struct resp_loop *l) {
  struct resp_server *s = l->s;
  const uint64_t releases = shard_releases(s->e);
  if (releases == l->releases_seen) return;
  l->releases_seen = releases;
  if (l->index == 0 && s->tracking) tracking_invalidate_all(s->tracking);
  waiters_release_moved(l->waiters);
  for (struct conn *c = l->conns; c; c = c->next)
    if (c->pubsub.subscriber && !c->listens && !c->quit) unsubscribe_moved_channels(c);
}
