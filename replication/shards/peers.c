/* See peers.h, and peers_state.h for the threads. */
#include "replication/shards/peers.h"

#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/core/access.h"
#include "engine/shard/shard.h"
#include "engine/shard/start.h"
#include "replication/shards/peers_state.h"
#include "replication/util/node_services.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define FIRST_POLLS_MS 3000u /* the longest delay of a start by shards that are silent */

struct shard_peers *shard_peers_of(const dw_engine *e) {
  const struct node_services *services = engine_services(e);
  return services ? services->shard_peers : NULL;
}

/* A program expects to use the keys as soon as dw_open has returned. */
static void await_first_polls(struct shard_peers *p) {
  const uint64_t until_ms = monotonic_ms() + FIRST_POLLS_MS;
  while (!atomic_load(&p->has_polled_all) && monotonic_ms() < until_ms) sleep_ms(1);
}

int shard_peers_create(dw_engine *e) {
  struct shard_peers *p = calloc(1, sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  p->e = e;
  atomic_init(&p->wake_fd, -1);
  pthread_mutex_init(&p->mu, NULL);
  service_init(&p->poller, engine_env(e));
  service_init(&p->learner, engine_env(e));
  engine_services(e)->shard_peers = p;
  shard_peers_check(e);
  if (shard_in_use(e)) await_first_polls(p);
  return DW_OK;
}

void shard_peers_check(dw_engine *e) {
  struct shard_peers *p = shard_in_use(e) ? shard_peers_of(e) : NULL;
  if (!p) return;
  (void)service_start(&p->learner, shard_learner_run, p, "dw-shard-learn");
  (void)service_start(&p->poller, shard_poller_run, p, "dw-shard-poll");
}

static void wake_poller(struct shard_peers *p) {
  const int fd = atomic_load(&p->wake_fd);
  if (fd >= 0) (void)eventfd_write(fd, 1);
}

void shard_peers_stop(dw_engine *e) {
  struct shard_peers *p = shard_peers_of(e);
  if (!p) return;
  atomic_store(&p->stopping, true);
  wake_poller(p);
  service_stop(&p->poller);
  service_stop(&p->learner);
}

void shard_peers_destroy(dw_engine *e) {
  struct shard_peers *p = shard_peers_of(e);
  if (!p) return;
  shard_peers_stop(e);
  engine_services(e)->shard_peers = NULL;
  service_destroy(&p->poller);
  service_destroy(&p->learner);
  if (p->wake_fd >= 0) close(p->wake_fd);
  while (p->inbox_n) buf_free(&p->inbox[--p->inbox_n]);
  free(p->shards);
  pthread_mutex_destroy(&p->mu);
  free(p);
}

const struct peer_state *shard_peers_find(const struct shard_peers *p, const char *name) {
  for (size_t i = 0; i < p->count; i++)
    if (strcmp(p->shards[i].name, name) == 0) return &p->shards[i];
  return NULL;
}

void shard_peers_view(dw_engine *e, const struct shard_entry *entry, struct shard_view *out) {
  struct shard_peers *p = shard_peers_of(e);
  bool is_known = false;
  if (p) {
    pthread_mutex_lock(&p->mu);
    const struct peer_state *s = shard_peers_find(p, entry->name);
    is_known = s && s->incarnation == entry->incarnation;
    if (is_known) *out = s->view;
    pthread_mutex_unlock(&p->mu);
  }
  if (!is_known) peer_view_init(entry, out);
}

uint64_t shard_peers_changes(const dw_engine *e) {
  const struct shard_peers *p = shard_peers_of(e);
  return p ? atomic_load(&p->changes) : 0;
}

void shard_peers_poll_now(dw_engine *e) {
  struct shard_peers *p = shard_peers_of(e);
  shard_peers_check(e);
  if (p && !atomic_exchange(&p->poll_wanted, true)) wake_poller(p);
}

bool shard_peers_take_map(dw_engine *e, const struct shard_map *map, struct buf *encoded) {
  struct shard_peers *p = shard_peers_of(e);
  bool fits = false;
  if (map) shard_notice_map(e, map);
  if (p) {
    pthread_mutex_lock(&p->mu);
    fits = p->inbox_n < INBOX_MAPS;
    if (fits) p->inbox[p->inbox_n++] = *encoded;
    pthread_mutex_unlock(&p->mu);
    service_wake(&p->learner);
  }
  if (!fits) buf_free(encoded);
  *encoded = (struct buf){0};
  return fits;
}

uint32_t shard_peers_excess_slots(dw_engine *e) {
  struct shard_peers *p = shard_peers_of(e);
  if (!p) return 0;
  pthread_mutex_lock(&p->mu);
  const uint32_t excess = p->excess_slots;
  pthread_mutex_unlock(&p->mu);
  return excess;
}

void shard_peers_set_digests(dw_engine *e, shard_digests_fn *update) {
  struct shard_peers *p = shard_peers_of(e);
  if (p) atomic_store(&p->digests, update);
}

int shard_peers_report(dw_engine *e, struct poll_reply *out) {
  struct shard_peers *p = shard_peers_of(e);
  if (!p || !shard_in_use(e)) return DW_NOT_FOUND;
  shard_peers_check(e);
  pthread_mutex_lock(&p->mu);
  *out = p->stored;
  memcpy(out, &p->live, offsetof(struct poll_reply, deployment));
  pthread_mutex_unlock(&p->mu);
  out->is_starting = !shard_is_cleared(e);
  return out->node_id && out->shard[0] ? DW_OK : DW_WOULD_BLOCK;
}
