/* See asker.h. */
#include "replication/node/role/asker.h"

#include <string.h>

#include "replication/node/node.h"
#include "replication/node/role/role_watch.h"

#define OUT_IOVECS 4

static void on_connected(void *owner, const char *why) {
  struct asker *a = owner;
  a->connected = why == NULL;
  if (why)
    fencer_eof(&a->f, why);
  else
    link_read(a->conn, true);
  transport_pump_again(a->n->t);
}

static void on_input(void *owner, const void *bytes, size_t count) {
  struct asker *a = owner;
  fencer_input(&a->f, bytes, count);
  transport_pump_again(a->n->t);
}

static void on_drained(void *owner, size_t count) {
  struct asker *a = owner;
  outq_drained(&a->f.q.out, count);
}

static void on_eof(void *owner, const char *why) {
  struct asker *a = owner;
  fencer_eof(&a->f, why);
  transport_pump_again(a->n->t);
}

static const struct conn_events asker_events = {
    .connected = on_connected, .input = on_input, .drained = on_drained, .eof = on_eof};

size_t asker_peers(struct node *n, struct asker *askers, size_t cap) {
  const char *list = n->opt->peers && !n->ids.voters.sets ? n->opt->peers : "";
  size_t count = 0;
  char name[ADDRESS_BYTES];
  for (; count < cap && count < n->ids.voters.count; count++) {
    askers[count] = (struct asker){.n = n};
    memcpy(askers[count].address, n->ids.at[count].address, DW_ADDRESS_BYTES);
  }
  while (count < cap && address_next(&list, name)) {
    if (n->opt->listen && strcmp(name, n->opt->listen) == 0) continue;
    struct asker *a = &askers[count++];
    *a = (struct asker){.n = n};
    memcpy(a->address, name, sizeof name);
  }
  return count;
}

size_t asker_count(const struct node *n) {
  const char *list = n->opt->peers ? n->opt->peers : "";
  size_t count = 0;
  char name[ADDRESS_BYTES];
  while (address_next(&list, name)) count += !n->opt->listen || strcmp(name, n->opt->listen) != 0;
  return count;
}

void asker_dial(struct asker *a) {
  struct node *n = a->n;
  struct engine_identity id;
  struct engine_positions pos;
  engine_identity(n->e, &id);
  engine_positions(n->e, &pos);
  fencer_init(&a->f, &(struct msg_sender){.epoch = pos.tail.epoch, .node_id = id.node_id}, &id.cluster_id);
  a->dialled = true;
  a->conn = link_connect(n, a->address, &asker_events, a);
  if (!a->conn) fencer_eof(&a->f, "out of memory for a connection");
}

static void flush(struct asker *a) {
  struct iovec iov[OUT_IOVECS];
  while (a->connected && a->f.q.out.bytes && !link_writing(a->conn)) {
    const char *why = NULL;
    ssize_t sent = link_send(a->conn, iov, outq_iov(&a->f.q.out, iov, OUT_IOVECS), &why);
    if (sent < 0) fencer_eof(&a->f, why);
    if (sent <= 0) return;
    outq_drained(&a->f.q.out, (size_t)sent);
  }
}

void asker_ask(struct asker *a, const struct msg_fence *ask) {
  struct msg_fence m = *ask;
  struct engine_identity id;
  engine_identity(a->n->e, &id);
  m.formats = a->n->members.self.formats;
  m.incarnation = id.incarnation;
  fencer_ask(&a->f, &m);
  flush(a);
}

enum asker_state asker_pump(struct asker *a) {
  if (!a->dialled) return ASKER_NONE;
  flush(a);
  if (a->f.q.state == PEER_REQUEST_ANSWERED && removal_ignores_answer(a->n, a->address, &a->f.answer))
    fencer_eof(&a->f, "the node at this address was removed from the cluster");
  switch (a->f.q.state) {
  case PEER_REQUEST_FAILED: (void)removal_reported(a->n, a->f.q.refuser, &a->f.q.removal); return ASKER_FAILED;
  case PEER_REQUEST_ANSWERED: return ASKER_ANSWERED;
  case PEER_REQUEST_IDLE: return a->connected ? ASKER_IDLE : ASKER_BUSY;
  default: return ASKER_BUSY;
  }
}

const struct msg_fenced *asker_take(struct asker *a) {
  const struct msg_fenced *m = fencer_take(&a->f);
  const enum log_end_kind kind = !m->has_data || m->formats.features & NODE_MAY_LACK_WRITES ? LOG_END_OF_A_COPY
                                 : m->fenced || m->role == DW_FOLLOWER                      ? LOG_END_FINAL
                                                                                            : LOG_END_MAY_GROW;
  role_watch_log_end(a->n, m->node_id, &m->durable, kind);
  return m;
}

const char *asker_why(const struct asker *a) {
  return a->f.q.text;
}

bool asker_found_no_data(const struct asker *a) {
  return a->f.q.refuser && a->f.q.code == DW_STALE && a->f.q.refuser_epoch == 0;
}

uint64_t asker_refuser(const struct asker *a) {
  return a->f.q.refuser;
}

void asker_drop(struct asker *a) {
  if (!a->dialled) return;
  link_close(a->conn);
  a->conn = NULL;
  a->dialled = a->connected = false;
  fencer_free(&a->f);
}
