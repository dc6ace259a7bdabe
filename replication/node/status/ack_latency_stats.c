/* See ack_latency_stats.h. */
#include "replication/node/status/ack_latency_stats.h"

#include <stdlib.h>

#include "engine/core/diagnostics/latency_stats.h"
#include "replication/node/node.h"
#include "replication/stream/acks/ack_latency.h"

_Static_assert(DW_ACK_DURABLE == DW_ACK_RECEIVED + 1 && DW_ACK_APPLIED == DW_ACK_RECEIVED + 2, "levels in this order");

struct ack_stats {
  struct ack_stats *next; /* Guarded by report_mu. */
  uint64_t node_id;
  struct ack_latency levels[ACK_LEVELS];
};

void ack_stats_begin(struct peer *p, uint64_t node_id) {
  struct node *n = p->n;
  ack_stats_end(p);
  if (!latency_stats_enabled(n->e)) return;
  p->meter = calloc(1, sizeof *p->meter);
  if (!p->meter) return;
  p->meter->node_id = node_id;
  pthread_mutex_lock(&n->report_mu);
  p->meter->next = n->ack_meters;
  n->ack_meters = p->meter;
  pthread_mutex_unlock(&n->report_mu);
}

void ack_stats_end(struct peer *p) {
  struct node *n = p->n;
  if (!p->meter) return;
  pthread_mutex_lock(&n->report_mu);
  struct ack_stats **at = &n->ack_meters;
  while (*at != p->meter) at = &(*at)->next;
  *at = p->meter->next;
  pthread_mutex_unlock(&n->report_mu);
  free(p->meter);
  p->meter = NULL;
}

void ack_stats_sent(struct ack_stats *m, dw_lsn last, uint64_t now_ns) {
  for (unsigned i = 0; i < ACK_LEVELS; i++) ack_latency_sent(&m->levels[i], last, now_ns);
}

void ack_stats_acked(struct ack_stats *m, const struct msg_ack *marks, uint64_t now_ns) {
  const dw_lsn upto[ACK_LEVELS] = {marks->received, marks->durable, marks->applied};
  for (unsigned i = 0; i < ACK_LEVELS; i++) ack_latency_acked(&m->levels[i], upto[i], now_ns);
}

void ack_stats_read(dw_engine *e, struct ack_readings *out) {
  struct node *n = engine_replication(e);
  out->count = 0;
  if (!n) return;
  pthread_mutex_lock(&n->report_mu);
  for (const struct ack_stats *m = n->ack_meters; m && out->count < DW_STATUS_MAX_FOLLOWERS; m = m->next) {
    struct ack_reading *r = &out->of[out->count++];
    *r = (struct ack_reading){.node_id = m->node_id};
    for (unsigned i = 0; i < ACK_LEVELS; i++) latency_read(&m->levels[i].took, &r->levels[i]);
  }
  pthread_mutex_unlock(&n->report_mu);
}
