/* See pubsub_relay.h. */
#include "replication/node/pubsub_relay.h"

#include "replication/node/node.h"
#include "replication/protocol/pubsub_sharded.h"

static struct buf take(struct node *n, struct buf *queue) {
  pthread_mutex_lock(&n->pubsub_relay.mu);
  const struct buf all = *queue;
  *queue = (struct buf){0};
  pthread_mutex_unlock(&n->pubsub_relay.mu);
  return all;
}

/* ---- front end threads ----------------------------------------------------------------------- */

void pubsub_relay_publish(struct node *n, const struct pubsub_item *m) {
  if (!n || !atomic_load(&n->serving) || engine_role(n->e) != DW_PRIMARY) return;
  pthread_mutex_lock(&n->pubsub_relay.mu);
  if (!pubsub_item_offer(&n->pubsub_relay.told, m)) atomic_fetch_add(&n->pubsub_relay.dropped, 1);
  pthread_mutex_unlock(&n->pubsub_relay.mu);
  node_wake(n, WAKE_NEWS);
}

void pubsub_relay_listen(struct node *n, void (*wake)(void *arg), void *arg) {
  if (!n) return;
  pthread_mutex_lock(&n->pubsub_relay.mu);
  n->pubsub_relay.wake = wake;
  n->pubsub_relay.arg = arg;
  buf_free(&n->pubsub_relay.heard);
  pthread_mutex_unlock(&n->pubsub_relay.mu);
}

struct buf pubsub_relay_take(struct node *n) {
  return n ? take(n, &n->pubsub_relay.heard) : (struct buf){0};
}

uint64_t pubsub_relay_dropped(struct node *n) {
  return n ? atomic_load(&n->pubsub_relay.dropped) : 0;
}

/* ---- loop thread ----------------------------------------------------------------------------- */

static void pass_on(struct node *n, const struct pubsub_item *m) {
  for (struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn) continue;
    if (!shipper_news(p->ship, m)) atomic_fetch_add(&n->pubsub_relay.dropped, 1);
    p->dirty = true;
  }
}

/* The current applied LSN covers every write that a publisher has seen or made. */
void pubsub_relay_pump(struct node *n) {
  struct buf items = take(n, &n->pubsub_relay.told);
  struct engine_positions pos;
  struct pubsub_item m;
  engine_positions(n->e, &pos);
  for (size_t at = 0; pubsub_item_next(&items, &at, &m) == DW_OK;) {
    m.lsn = pos.applied.lsn;
    pass_on(n, &m);
  }
  buf_free(&items);
}

void pubsub_relay_received(struct node *n, const struct buf *items) {
  struct pubsub_item m;
  for (size_t at = 0; pubsub_item_next(items, &at, &m) == DW_OK;)
    if (m.hops++ % PUBSUB_SHARDED < MSG_MAX_HOPS) pass_on(n, &m); /* More hops mean that the followers form a cycle. */
  pthread_mutex_lock(&n->pubsub_relay.mu);
  for (size_t at = 0; n->pubsub_relay.wake && pubsub_item_next(items, &at, &m) == DW_OK;)
    if (!pubsub_item_offer(&n->pubsub_relay.heard, &m)) atomic_fetch_add(&n->pubsub_relay.dropped, 1);
  if (n->pubsub_relay.wake) n->pubsub_relay.wake(n->pubsub_relay.arg);
  pthread_mutex_unlock(&n->pubsub_relay.mu);
}
