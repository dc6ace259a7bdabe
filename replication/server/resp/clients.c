/* All connections of the server, whichever loop they belong to: their ids, how many there may be, CLIENT LIST.
 *
 * What others may see of a connection is copied from it by its own loop (clients_show), at the end of each burst of
 * commands and before its answers leave: so who has got an answer finds what it answers for.
 */
#include "replication/server/resp/clients.h"

#include <stdlib.h>

#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/minmax.h"

#define LOCAL_MORE 16u /* a node that is full still takes its administrators */

uint64_t clients_next_id(struct resp_server *s) {
  return atomic_fetch_add(&s->clients.last_id, 1) + 1;
}

/* A router's client can need two connections, a link and a listener. A new connection cannot be told from a direct
 * client yet, so each connection of a router makes room for one more, up to twice the limit. */
static uint64_t connection_limit(const struct resp_server *s) {
  const uint64_t max = s->opt.max_clients, with_routers = max + least(s->clients.routed, max);
  return s->opt.descriptors ? greatest(max, least(with_routers, s->opt.descriptors)) : with_routers;
}

bool clients_add(struct conn *c) {
  struct clients *all = &c->s->clients;
  pthread_mutex_lock(&all->mu);
  bool welcome = all->count < connection_limit(c->s) + (c->local ? LOCAL_MORE : 0);
  if (welcome) {
    all->total++;
    all->count++;
    all->routed += c->id >= ROUTED_ID_MIN;
    c->all_next = all->head;
    if (all->head) all->head->all_prev = c;
    all->head = c;
    c->listed = true;
  } else {
    uint64_t so_far = ++all->rejected; /* 1, 2, 4, 8...: a crowd at the door must not fill the log */
    if (!(so_far & (so_far - 1)))
      server_log(
          c->s, DW_LOG_WARN,
          "RESP: refused a connection because the limit of %u clients (--max-clients) is reached; %llu refused so far",
          c->s->opt.max_clients, (unsigned long long)so_far);
  }
  pthread_mutex_unlock(&all->mu);
  return welcome;
}

void clients_set_routed_id(struct conn *c, uint64_t id, bool listens) {
  pthread_mutex_lock(&c->s->clients.mu);
  c->s->clients.routed += c->listed && c->id < ROUTED_ID_MIN;
  c->id = id;
  c->listens = listens;
  pthread_mutex_unlock(&c->s->clients.mu);
}

void clients_set_probe(struct conn *c) {
  pthread_mutex_lock(&c->s->clients.mu);
  c->probes = true;
  pthread_mutex_unlock(&c->s->clients.mu);
}

void clients_remove(struct conn *c) {
  if (!c->listed) return;
  struct clients *all = &c->s->clients;
  pthread_mutex_lock(&all->mu);
  *(c->all_prev ? &c->all_prev->all_next : &all->head) = c->all_next;
  if (c->all_next) c->all_next->all_prev = c->all_prev;
  all->count--;
  all->routed -= c->id >= ROUTED_ID_MIN;
  pthread_mutex_unlock(&all->mu);
  c->listed = false;
}

bool clients_would_fill(struct resp_server *s, uint64_t more) {
  pthread_mutex_lock(&s->clients.mu);
  const bool full = s->clients.count + more >= connection_limit(s);
  pthread_mutex_unlock(&s->clients.mu);
  return full;
}

uint32_t clients_count(struct resp_server *s) {
  pthread_mutex_lock(&s->clients.mu);
  uint32_t n = s->clients.count;
  pthread_mutex_unlock(&s->clients.mu);
  return n;
}

int clients_set_label(struct conn *c, enum client_label label, const void *text, size_t n) {
  char *mine = n ? malloc(n + 1) : NULL;
  if (n && !mine) return DW_NO_MEMORY;
  if (n) {
    memcpy(mine, text, n);
    mine[n] = 0;
  }
  pthread_mutex_lock(&c->s->clients.mu);
  free(c->labels[label]);
  c->labels[label] = mine;
  pthread_mutex_unlock(&c->s->clients.mu);
  return DW_OK;
}

void clients_show(struct conn *c) {
  atomic_store_explicit(&c->shown.input, c->input.buf.len - c->input.used, memory_order_relaxed);
  atomic_store_explicit(&c->shown.output, c->output.buf.len + c->output.sending, memory_order_relaxed);
  atomic_store_explicit(&c->shown.multi_bytes, c->txn.commands.len, memory_order_relaxed);
  atomic_store_explicit(&c->shown.multi, c->txn.open ? (int)c->txn.count : -1, memory_order_relaxed);
  atomic_store_explicit(&c->shown.proto, c->proto, memory_order_relaxed);
  atomic_store_explicit(&c->shown.db, (int)c->db, memory_order_relaxed);
  const size_t patterns = c->pubsub.subscriber ? subscriber_count(c->pubsub.subscriber, TOPIC_PATTERN) : 0;
  const size_t channels = c->pubsub.subscriber ? subscriber_count(c->pubsub.subscriber, TOPIC_CHANNEL) : 0;
  const size_t sharded = c->pubsub.subscriber ? subscriber_count(c->pubsub.subscriber, TOPIC_SHARDED) : 0;
  atomic_store_explicit(&c->shown.sharded_channels, (int)sharded, memory_order_relaxed);
  atomic_store_explicit(&c->shown.patterns, (int)patterns, memory_order_relaxed);
  atomic_store_explicit(&c->shown.channels, (int)channels, memory_order_relaxed);
  atomic_store_explicit(&c->shown.command, c->current.spec ? (int)catalog_position(c->current.spec, c->subcommand) : -1,
                        memory_order_relaxed);
  atomic_store_explicit(&c->shown.blocked,
                        c->blocking.reason == BLOCK_WAIT || c->blocking.reason == BLOCK_READ ||
                            (c->blocking.work && c->blocking.work->waits),
                        memory_order_relaxed);
}

bool client_is_blocked(const struct conn *c) {
  return atomic_load_explicit(&c->shown.blocked, memory_order_relaxed) || waiter_is_blocked(c);
}

unsigned clients_blocked(struct resp_server *s) {
  unsigned n = 0;
  pthread_mutex_lock(&s->clients.mu);
  for (const struct conn *c = s->clients.head; c; c = c->all_next) n += client_is_blocked(c);
  pthread_mutex_unlock(&s->clients.mu);
  return n;
}

void clients_close_killed(struct resp_loop *l) {
  if (!atomic_exchange(&l->any_killed, false)) return;
  for (struct conn *c = l->conns, *next; c; c = next) {
    next = c->next;
    if (atomic_load(&c->killed)) delivery_disconnect(c);
  }
}
