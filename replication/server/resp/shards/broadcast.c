/* See broadcast.h. */
#include "replication/server/resp/shards/broadcast.h"

#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/broadcast_queue.h"
#include "replication/server/resp/shards/topology.h"
#include "replication/shards/shard_remote.h"
#include "wal/base/service/clock.h"
#include "wal/base/thread.h"

#define ANSWER_MS 5000u
#define RETRY_MS 100u
#define GIVE_UP_MS 10000u /* after a shard has been unreachable for so long, its messages are dropped */

struct sender {
  struct broadcast *all;
  pthread_t thread;
  int wake_fd;
  char name[SHARD_NAME_BYTES];

  /* Guarded by the mutex */
  struct broadcast_queue *queue;
  struct broadcast_position at;
  bool is_active; /* its shard is in the map, so the queue keeps messages for it */

  /* Used by its thread */
  struct shard_remote remote;
  uint64_t aimed_at;         /* the version of the map */
  uint64_t failing_since_ms; /* 0: the last attempt has succeeded */
  bool has_warned;
};

struct broadcast {
  struct resp_server *server;
  atomic_bool stopping;
  atomic_uint_fast64_t dropped;
  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t added;
  struct shard_map *map; /* NULL before the first message */
  uint64_t changes;      /* shard_changes of that map */
  bool lacks_sender;     /* a shard of that map has none */
  struct broadcast_queue for_others, for_primary;
  unsigned count;
  struct sender *senders[MAX_SHARDS];
};

/* ---- a sender's thread ----------------------------------------------------------------------------- */

/* Requires the mutex. */
static void trim(struct broadcast *all, struct broadcast_queue *queue) {
  struct broadcast_position oldest = queue->end;
  for (unsigned i = 0; i < all->count; i++) {
    const struct sender *s = all->senders[i];
    if (s->is_active && s->queue == queue && s->at.bytes < oldest.bytes) oldest = s->at;
  }
  broadcast_queue_trim(queue, oldest);
}

/* Waits for a message, unless `busy` is set. Returns false when the server stops. */
static bool await_work(struct sender *s, bool busy, bool *is_own) {
  struct broadcast *all = s->all;
  pthread_mutex_lock(&all->mu);
  while (!all->stopping && !(s->is_active && (busy || s->at.bytes < s->queue->end.bytes)))
    pthread_cond_wait(&all->added, &all->mu);
  if (!all->stopping && s->aimed_at != all->changes) {
    shard_remote_aim(&s->remote, all->server->e, all->map, (unsigned)shard_map_find(all->map, s->name), s->wake_fd,
                     &all->stopping);
    s->aimed_at = all->changes;
  }
  *is_own = s->queue == &all->for_primary;
  pthread_mutex_unlock(&all->mu);
  return !all->stopping;
}

/* Returns the number of messages in the batch. Without a batch, it drops all waiting messages. */
static uint64_t take(struct sender *s, struct buf *batch) {
  struct broadcast *all = s->all;
  uint64_t taken = 0;
  pthread_mutex_lock(&all->mu);
  const uint64_t before = s->at.messages;
  if (batch)
    taken = broadcast_queue_take(s->queue, &s->at, batch);
  else
    s->at = s->queue->end;
  all->dropped += s->at.messages - before - taken;
  trim(all, s->queue);
  pthread_mutex_unlock(&all->mu);
  return taken;
}

static int send_batch(struct sender *s, const struct buf *batch, bool is_own) {
  struct words w = {0};
  dw_bytes reply;
  words_add(&w, "DW.RELAY");
  w.at[w.count++] = (dw_bytes){batch->data, batch->len};
  if (is_own) words_add(&w, "FOLLOWER");
  const int rc = remote_send(&s->remote.remote, &w);
  return rc ? rc : remote_receive(&s->remote.remote, monotonic_ms() + ANSWER_MS, &reply);
}

/* Returns true once the shard has failed for too long. */
static bool note_failure(struct sender *s) {
  const uint64_t now_ms = monotonic_ms();
  if (!s->failing_since_ms) s->failing_since_ms = now_ms;
  return now_ms - s->failing_since_ms >= GIVE_UP_MS;
}

static void drop_batch(struct sender *s, uint64_t *messages) {
  if (!s->has_warned && !s->all->stopping)
    server_log(s->all->server, DW_LOG_WARN, "RESP: the subscribers of the shard %s may miss Pub/Sub messages: %s",
               s->name, dw_last_error());
  s->has_warned = true;
  s->all->dropped += *messages;
  *messages = 0;
}

static void *run_sender(void *sender) {
  struct sender *s = sender;
  struct buf batch = {0};
  uint64_t messages = 0;
  for (bool is_own; await_work(s, messages != 0, &is_own);) {
    int rc = remote_connect(&s->remote.remote, monotonic_ms() + ANSWER_MS);
    if (rc == DW_OK && !messages) messages = take(s, &batch);
    if (rc == DW_OK && messages) {
      rc = send_batch(s, &batch, is_own);
      /* Only this refusal proves that the messages were not delivered, so that a repeat cannot double them. */
      if (rc && rc != DW_READ_ONLY) drop_batch(s, &messages);
    }
    if (rc == DW_OK) {
      messages = s->failing_since_ms = 0;
      s->has_warned = false;
    } else if (note_failure(s)) {
      drop_batch(s, &messages);
      (void)take(s, NULL);
    }
    if (!messages) buf_free(&batch);
    if (rc && !s->all->stopping) sleep_ms(RETRY_MS);
  }
  buf_free(&batch);
  remote_disconnect(&s->remote.remote);
  return NULL;
}

/* ---- publishing; these require the mutex ----------------------------------------------------------- */

/* Returns NULL if it cannot be started. */
static struct sender *sender_of(struct broadcast *all, const char *name) {
  for (unsigned i = 0; i < all->count; i++)
    if (strcmp(all->senders[i]->name, name) == 0) return all->senders[i];
  struct sender *s = all->count < MAX_SHARDS ? calloc(1, sizeof *s) : NULL;
  if (!s) return NULL;
  s->all = all;
  s->queue = &all->for_others;
  memcpy(s->name, name, sizeof s->name);
  s->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (s->wake_fd >= 0 && thread_start(&s->thread, run_sender, s, "dw-broadcast") == DW_OK)
    return all->senders[all->count++] = s;
  if (s->wake_fd >= 0) close(s->wake_fd);
  free(s);
  return NULL;
}

static struct broadcast_queue *queue_of(struct broadcast *all, int index) {
  if (index < 0 || (index != all->map->self && all->map->shards[index].is_removed)) return NULL;
  return index == all->map->self ? &all->for_primary : &all->for_others;
}

/* Returns false if a sender is missing. The next message then tries again. */
static bool follow_map(struct broadcast *all, const struct shard_map *map) {
  bool is_complete = true;
  *all->map = *map;
  for (unsigned i = 0; i < all->count; i++) {
    struct sender *s = all->senders[i];
    s->is_active &= s->queue == queue_of(all, shard_map_find(map, s->name));
  }
  for (int index = 0; index < map->count; index++) {
    struct broadcast_queue *queue = queue_of(all, index);
    struct sender *s = queue ? sender_of(all, map->shards[index].name) : NULL;
    is_complete &= s || !queue;
    if (!s || s->is_active) continue;
    s->queue = queue;
    s->at = queue->end;
    s->is_active = true;
  }
  trim(all, &all->for_others);
  return is_complete;
}

bool broadcast_publish(struct resp_loop *l, const struct pubsub_item *m, bool on_follower) {
  struct broadcast *all = l->s->delivery.broadcast;
  const struct shard_map *map = topology_map(l);
  if (map && (!map->count || !shard_is_confirmed(l->s->e))) return false; /* a copy must not reach the deployment */
  const bool has_others = !map || shard_map_has_others(map);
  if (!has_others && !on_follower) return false;
  pthread_mutex_lock(&all->mu);
  if (!all->map) all->map = shard_map_create();
  const bool is_ready = map && all->map;
  if (is_ready &&
      (l->shard_map_changes > all->changes || (all->lacks_sender && l->shard_map_changes == all->changes))) {
    all->lacks_sender = !follow_map(all, map);
    all->changes = l->shard_map_changes;
  }
  if (!is_ready || (has_others && broadcast_queue_add(&all->for_others, m)) || all->lacks_sender) all->dropped++;
  const bool comes_back = on_follower && is_ready && broadcast_queue_add(&all->for_primary, m) == DW_OK;
  pthread_cond_broadcast(&all->added);
  pthread_mutex_unlock(&all->mu);
  return comes_back;
}

/* ---- start and stop -------------------------------------------------------------------------------- */

struct broadcast *broadcast_create(struct resp_server *server) {
  struct broadcast *all = calloc(1, sizeof *all);
  if (!all) return NULL;
  all->server = server;
  pthread_mutex_init(&all->mu, NULL);
  pthread_cond_init(&all->added, NULL);
  return all;
}

uint64_t broadcast_dropped(struct broadcast *all) {
  return all->dropped;
}

void broadcast_free(struct broadcast *all) {
  if (!all) return;
  pthread_mutex_lock(&all->mu);
  all->stopping = true;
  pthread_cond_broadcast(&all->added);
  pthread_mutex_unlock(&all->mu);
  for (unsigned i = 0; i < all->count; i++) (void)eventfd_write(all->senders[i]->wake_fd, 1);
  for (unsigned i = 0; i < all->count; i++) pthread_join(all->senders[i]->thread, NULL);
  for (unsigned i = 0; i < all->count; i++) {
    close(all->senders[i]->wake_fd);
    free(all->senders[i]);
  }
  buf_free(&all->for_others.items);
  buf_free(&all->for_primary.items);
  free(all->map);
  pthread_cond_destroy(&all->added);
  pthread_mutex_destroy(&all->mu);
  free(all);
}
