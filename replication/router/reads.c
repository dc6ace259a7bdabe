/* Holds a client's reads at the default level until the router has a read point for them. See read_point.h. */
#include "replication/router/client.h"

void reads_stop_waiting(struct client *c) {
  if (c->awaits_point) LIST_REMOVE(c, readers);
  c->awaits_point = false;
}

static uint64_t ticket_of(const struct client *c, const struct request *q) {
  return q->ticket > c->min_ticket ? q->ticket : c->min_ticket;
}

enum point_verdict reads_decide(struct client *c, const struct request *q) {
  struct router *r = c->router;
  if (q->route != TO_READER || q->level.kind != READ_SESSION || q->level.value != LATEST_LSN) return POINT_FOLLOWER;
  const enum point_verdict verdict = read_point_decide(&r->v.point, ticket_of(c, q), r->v.now_ms);
  if (verdict == POINT_WAIT && !c->awaits_point) {
    c->awaits_point = true;
    LIST_INSERT_HEAD(&r->readers, c, readers);
  }
  return verdict;
}

uint64_t reads_session_lsn(struct client *c, const struct request *q) {
  struct router_view *v = &c->router->v;
  uint64_t lsn = q->level.value;
  if (lsn == LATEST_LSN) {
    lsn = read_point_lsn(&v->point, v->now_ms);
    v->session_reads += !c->on_primary && (v->point.answered < ticket_of(c, q) || lsn != v->point.lsn);
  }
  return lsn > v->mark.lsn ? lsn : v->mark.lsn;
}

void clients_wake_readers(struct router *r) {
  for (struct client *c; (c = LIST_FIRST(&r->readers));) {
    reads_stop_waiting(c);
    client_wake(c);
  }
}
