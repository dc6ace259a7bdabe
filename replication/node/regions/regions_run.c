/* See regions_run.h. */
#include "replication/election/promotion.h"
#include "replication/node/node.h"
#include "replication/stream/acks/ack_voters.h"

/* ---- the mailbox ------------------------------------------------------------------------------ */

void regions_attach(dw_engine *e, void (*wake)(void *arg), void *arg) {
  struct node *n = engine_replication(e);
  if (!n) return;
  pthread_mutex_lock(&n->regions.mu);
  n->regions.attached = true;
  n->regions.wake = wake;
  n->regions.wake_arg = arg;
  pthread_mutex_unlock(&n->regions.mu);
}

bool regions_have_coordinator(struct node *n) {
  pthread_mutex_lock(&n->regions.mu);
  const bool attached = n->regions.attached;
  pthread_mutex_unlock(&n->regions.mu);
  return attached;
}

void regions_request(dw_engine *e, struct region_request *out) {
  struct node *n = engine_replication(e);
  *out = (struct region_request){0};
  if (!n) return;
  pthread_mutex_lock(&n->regions.mu);
  *out = n->regions.request;
  pthread_mutex_unlock(&n->regions.mu);
}

void regions_reply(dw_engine *e, const struct region_reply *reply) {
  struct node *n = engine_replication(e);
  if (!n) return;
  pthread_mutex_lock(&n->regions.mu);
  n->regions.reply = *reply;
  pthread_mutex_unlock(&n->regions.mu);
  node_wake(n, WAKE_ROLE);
}

/* Replaces the request; NULL withdraws it. */
static void post(struct node_regions *r, const struct region_request *request) {
  pthread_mutex_lock(&r->mu);
  r->request = request ? *request : (struct region_request){0};
  if (request) r->request.id = ++r->last_id;
  if (r->wake && (r->request.write || r->request.urgent)) r->wake(r->wake_arg);
  pthread_mutex_unlock(&r->mu);
  if (!request) r->asks = ASKS_NOTHING;
}

/* Returns true if the current request has been answered. It is then withdrawn. */
static bool take_reply(struct node_regions *r, struct region_reply *reply) {
  pthread_mutex_lock(&r->mu);
  const bool answered = r->request.id && r->reply.id == r->request.id;
  if (answered) *reply = r->reply;
  if (answered && !r->request.write) r->seen = reply->record;
  pthread_mutex_unlock(&r->mu);
  if (answered) post(r, NULL);
  return answered;
}

/* ---- a candidate ------------------------------------------------------------------------------ */

void regions_serve_promotion(struct node *n, struct promotion *p) {
  struct node_regions *r = &n->regions;
  const bool claims = promotion_next(p) == PROMOTION_CLAIM;
  struct region_reply reply;
  if (r->asks != (claims ? ASKS_TO_CLAIM : ASKS_TO_READ)) {
    post(r, &(struct region_request){.write = claims, .urgent = true, .record = p->regions});
    r->asks = claims ? ASKS_TO_CLAIM : ASKS_TO_READ;
  } else if (take_reply(r, &reply)) {
    if (claims)
      promotion_claimed(p, reply.rc, node_now(n));
    else
      promotion_regions_read(p, &reply.record, node_now(n));
    transport_pump_again(n->t);
  }
}

void regions_end_promotion(struct node *n) {
  if (n->regions.asks > ASKS_ROUTINE) post(&n->regions, NULL);
}

void regions_role_changed(struct node *n, const struct promotion *p) {
  struct node_regions *r = &n->regions;
  post(r, NULL);
  r->sync = (struct region_sync){0};
  r->views = n->membership.views - 1;
  if (!p || !p->regions.since || p->cfg.force) return;
  const struct region_names heard = promotion_regions_heard(p);
  region_sync_promoted(&r->sync, &n->quorum, &n->ids.voters, &p->regions, &heard);
}

/* ---- the routine ------------------------------------------------------------------------------ */

static void pump_primary(struct node *n, uint64_t now_ns) {
  struct node_regions *r = &n->regions;
  const struct voters *v = &n->ids.voters;
  struct engine_positions pos;
  struct region_reply reply;
  engine_positions(n->e, &pos);
  bool changed = quorum_judge(&n->quorum, &n->ids, now_ns);
  const bool answered = take_reply(r, &reply);
  if (answered) changed |= region_sync_reply(&r->sync, &n->quorum, v, pos.epoch, &reply);
  const struct region_sync_input in = {.now_ns = now_ns,
                                       .timeout_ns = member_record_region_timeout_ms(n->membership.record) * 1000000ull,
                                       .tail = pos.tail,
                                       .durable_lsn = pos.durable_lsn,
                                       .commit_lsn = pos.commit_lsn};
  const uint64_t since = r->sync.since;
  changed |= region_sync_step(&r->sync, &n->quorum, v, &in);
  n->acks_changed |= changed;
  if (r->sync.step == SYNC_TIGHTENED) transport_pump_again(n->t);
  struct region_request next = region_sync_request(&r->sync);
  next.urgent &=
      !answered || r->sync.step == SYNC_CHECKING || changed; /* a higher term is not asked for again and again */
  if (!r->sync.since)
    post(r, NULL);
  else if (r->asks != ASKS_ROUTINE || next.write != r->request.write || since != r->sync.since)
    post(r, &next);
  if (r->sync.since) r->asks = ASKS_ROUTINE;
}

/* A follower reads the record only to show it. */
static void pump_follower(struct node *n) {
  struct node_regions *r = &n->regions;
  struct region_reply reply;
  if (r->asks == ASKS_ROUTINE) (void)take_reply(r, &reply);
  if (r->asks != ASKS_NOTHING || !voters_since(&n->ids.voters)) return;
  post(r, &(struct region_request){0});
  r->asks = ASKS_ROUTINE;
}

void regions_pump(struct node *n, uint64_t now_ns, bool due) {
  struct node_regions *r = &n->regions;
  if (!due && r->views == n->membership.views && r->sync.step != SYNC_TIGHTENED && r->sync.step != SYNC_CATCHING_UP)
    return;
  if (!n->membership.views || n->membership.outdated) return;
  r->views = n->membership.views;
  if (n->role == DW_PRIMARY && n->membership.record)
    pump_primary(n, now_ns);
  else
    pump_follower(n);
  regions_report(n);
}

region_mask regions_in_sync(const struct node *n) {
  const struct voters *v = &n->ids.voters;
  if (!voters_since(v)) return REGIONS_ALL;
  if (n->role == DW_PRIMARY) return region_list_mask(&n->quorum.in_sync[LIST_RECORDED], v);
  return n->regions.seen.since == voters_since(v) ? voters_mask(v, &n->regions.seen.in_sync) : REGIONS_UNKNOWN;
}
