/* See pubsub_relay.h. */
#include "replication/node/pubsub_relay.h"

#include "replication/node/node.h"

static struct buf take(struct node *n, struct buf *queue) {
  pthread_mutex_lock(&n->herald.mu);
  const struct buf all = *queue;
  *queue = (struct buf){0};
  pthread_mutex_unlock(&n->herald.mu);
  return all;
}

/* ---- front end threads ----------------------------------------------------------------------- */

void herald_tell(struct node *n, const struct news *m) {
  if (!n || !atomic_load(&n->serving) || engine_role(n->e) != DW_PRIMARY) return;
  pthread_mutex_lock(&n->herald.mu);
  if (!news_offer(&n->herald.told, m)) atomic_fetch_add(&n->herald.dropped, 1);
  pthread_mutex_unlock(&n->herald.mu);
  node_wake(n, WAKE_NEWS);
}

void herald_listen(struct node *n, void (*wake)(void *arg), void *arg) {
  if (!n) return;
  pthread_mutex_lock(&n->herald.mu);
  n->herald.wake = wake;
  n->herald.arg = arg;
  buf_free(&n->herald.heard);
  pthread_mutex_unlock(&n->herald.mu);
}

struct buf herald_take(struct node *n) {
  return n ? take(n, &n->herald.heard) : (struct buf){0};
}

uint64_t herald_dropped(struct node *n) {
  return n ? atomic_load(&n->herald.dropped) : 0;
}

/* ---- loop thread ----------------------------------------------------------------------------- */

static void pass_on(struct node *n, const struct news *m) {
  for (struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn) continue;
    if (!shipper_news(p->ship, m)) atomic_fetch_add(&n->herald.dropped, 1);
    p->dirty = true;
  }
}

/* The current applied LSN covers every write that a publisher has seen or made. */
void herald_pump(struct node *n) {
  struct buf items = take(n, &n->herald.told);
  struct engine_positions pos;
  struct news m;
  engine_positions(n->e, &pos);
  for (size_t at = 0; news_next(&items, &at, &m) == DW_OK;) {
    m.lsn = pos.applied.lsn;
    pass_on(n, &m);
  }
  buf_free(&items);
}

void herald_heard(struct node *n, const struct buf *items) {
  struct news m;
  for (size_t at = 0; news_next(items, &at, &m) == DW_OK;)
    if (m.hops++ < MSG_MAX_HOPS) pass_on(n, &m); /* More hops mean that the followers form a cycle. */
  pthread_mutex_lock(&n->herald.mu);
  for (size_t at = 0; n->herald.wake && news_next(items, &at, &m) == DW_OK;)
    if (!news_offer(&n->herald.heard, &m)) atomic_fetch_add(&n->herald.dropped, 1);
  if (n->herald.wake) n->herald.wake(n->herald.arg);
  pthread_mutex_unlock(&n->herald.mu);
}
