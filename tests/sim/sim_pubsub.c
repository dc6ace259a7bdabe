/* Simulates Pub/Sub. Messages, some larger than a frame, are published on the primary, and every node subscribes. On
 * each connection they must arrive whole, in order, once, and not before the writes that the publisher could see. */
#include <string.h>

#include "engine/core/access.h"
#include "replication/node/pubsub_relay.h"
#include "tests/sim/sim.h"

typedef unsigned long long ull;

/* The channel's name. The bytes of the text count up from at_ns. */
struct published {
  uint64_t at_ns, applied, bytes, node;
};

void heard_plan(struct world *w) {
  struct rng r = rng_make(w->seed, 1940); /* as sim_newer.c's */
  w->plan.news = rng_percent(&r, 8);
}

static void wake(void *arg) {
  (void)arg;
}

void heard_opened(struct sim_node *n) {
  pubsub_relay_listen(node_driver(n), wake, NULL);
}

static void check_heard(struct world *w, struct sim_node *n, const struct pubsub_item *m) {
  struct published p = {0};
  if (m->channel_n == sizeof p) memcpy(&p, m->channel, sizeof p);
  bool whole = p.at_ns && p.node < SIM_NODES && m->text_n == p.bytes;
  for (size_t i = 0; whole && i < m->text_n; i++) whole = m->text[i] == (uint8_t)(p.at_ns + i);
  if (!whole) world_violation(w, n, "messages", "it hears one that nobody has published");
  if (p.at_ns <= n->heard_ns[p.node] && p.at_ns > w->topology_ns && p.at_ns > n->dial_ns)
    world_violation(w, n, "messages", "it hears that of %llu ns behind that of %llu", (ull)p.at_ns,
                    (ull)n->heard_ns[p.node]);
  if (engine_applied_point(n->e).lsn < p.applied)
    world_violation(w, n, "messages", "it hears one before it shows LSN %llu", (ull)p.applied);
  n->heard_ns[p.node] = p.at_ns;
  w->st.heard++;
}

void heard_look(struct world *w, struct sim_node *n) {
  if (!w->plan.news) return;
  struct buf items = pubsub_relay_take(node_driver(n));
  struct pubsub_item m;
  for (size_t at = 0; pubsub_item_next(&items, &at, &m) == DW_OK;) check_heard(w, n, &m);
  buf_free(&items);
}

static void publish_event(struct world *w, struct sim_node *none, void *arg) {
  static uint8_t text[2 * PUBSUB_PIECE];
  struct sim_node *n = workload_target(w, &w->r_news);
  (void)none, (void)arg;
  if (w->healing) return;
  if (node_up(n) && n->freeze_ns <= w->now) {
    const struct published p = {w->now, engine_applied_point(n->e).lsn, rng_skewed(&w->r_news, 0, sizeof text),
                                (uint64_t)n->idx};
    for (size_t i = 0; i < p.bytes; i++) text[i] = (uint8_t)(p.at_ns + i);
    pubsub_relay_publish(
        node_driver(n),
        &(struct pubsub_item){.channel = (const uint8_t *)&p, .channel_n = sizeof p, .text = text, .text_n = p.bytes});
  }
  world_at(w, w->now + rng_skewed(&w->r_news, 1000, 400 * MS), NULL, publish_event, NULL);
}

void heard_start(struct world *w) {
  if (w->plan.news) world_at(w, w->now + 75 * MS, NULL, publish_event, NULL);
}
