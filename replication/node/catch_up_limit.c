/* Decides whose catch-up counts against dw_options.catch_up_bytes_per_s. The shippers apply the limit themselves
 * (shipper_limit), and stop doing so when their follower has caught up.
 *
 * The limit protects the writes that share a link with the catch-up. It therefore does not apply to a follower in this
 * node's own region, which does not use that link, nor to a follower that writes depend on. */
#include <stdlib.h>
#include <string.h>

#include "replication/node/node.h"

/* A commit that takes this long is presumably waiting for a follower that is behind. */
#define COMMIT_WAIT_NS 500000000u

/* Times one write at a time. This covers a write that asks for more acknowledgements than usual, a membership record,
 * and a voter that hangs but is still connected. */
static bool commit_is_overdue(struct node *n, uint64_t now_ns) {
  struct catch_up_limit *c = &n->catch_up;
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  const bool syncs = live_commit_defaults(engine_live_options(n->e)).durability == DW_DURABILITY_DISK;
  const dw_lsn stored = syncs ? pos.durable_lsn : pos.tail.lsn; /* followers cannot help with a slow local disk */
  if (pos.commit_lsn < c->watched_lsn && c->watched_lsn <= stored) return now_ns - c->watched_ns >= COMMIT_WAIT_NS;
  c->watched_lsn = stored;
  c->watched_ns = now_ns;
  return false;
}

/* Returns true if a sync write would be refused without the followers that have not caught up yet. */
static bool lacks_live_followers(const struct node *n) {
  struct ack_quorum live = n->quorum;
  live.followers = calloc(live.count + 1, sizeof *live.followers);
  if (!live.followers) return true;
  for (size_t i = 0; i < live.count; i++) {
    const struct peer *p = n->quorum.followers[i].conn;
    live.followers[i] = n->quorum.followers[i];
    if (p && !shipper_caught_up(p->ship)) live.followers[i].state = DW_PEER_CONNECTING;
  }
  struct commit_gate gate = {0};
  quorum_boil(&live, &gate.marks);
  free(live.followers);
  const struct block_need usual = {.mode = (uint8_t)live_commit_defaults(engine_live_options(n->e)).mode,
                                   .acks = (uint16_t)engine_default_acks(n->e),
                                   .default_acks = true};
  return gate_lacking(&gate, &usual);
}

static bool writes_need_followers(struct node *n, uint64_t now_ns) {
  return n->role == DW_PRIMARY && (commit_is_overdue(n, now_ns) || lacks_live_followers(n));
}

static bool acks_count(const struct peer *p) {
  const struct ack_quorum *q = &p->n->quorum;
  /* A record with too few voters lets any follower supply the missing acknowledgements. */
  if (q->sets && q->set[VOTERS_NEW].voters <= q->set[VOTERS_NEW].acks) return !p->guest;
  for (size_t i = 0; i < q->count; i++)
    if (q->followers[i].conn == p) return q->followers[i].word != ACKS_IGNORED;
  return false;
}

static const char *region_of(const struct node *n, uint64_t node_id, const char *configured) {
  const struct member_entry *member = member_record_by_id(n->membership.record, node_id);
  return member && member->region[0] ? member->region : configured;
}

static bool is_exempt(const struct peer *p, uint64_t now_ns) {
  const struct node *n = p->n;
  const struct msg_hello *hello = shipper_hello(p->ship);
  const char *ours = region_of(n, n->members.self.node_id, n->members.self.region);
  if (ours[0] && strcmp(ours, region_of(n, hello->node_id, hello->region)) == 0) return true;
  if (n->hands_over_to == hello->node_id && now_ns < n->hands_over_until_ns) return true; /* writes are paused for it */
  return n->catch_up.writes_wait && acks_count(p);
}

void catch_up_limit_assign(struct peer *p, uint64_t now_ns) {
  struct rate_limit *limit = &p->n->catch_up.limit;
  shipper_limit(p->ship, limit->bytes_per_s && !is_exempt(p, now_ns) ? limit : NULL);
}

void catch_up_limit_pump(struct node *n, uint64_t now_ns) {
  struct catch_up_limit *c = &n->catch_up;
  const uint64_t rate = engine_live_options(n->e)->catch_up_bytes_per_s;
  if (!rate && !c->limit.bytes_per_s) return;
  rate_limit_set(&c->limit, rate, now_ns);
  c->writes_wait = rate && writes_need_followers(n, now_ns);
  for (struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn || !p->admitted || shipper_caught_up(p->ship)) continue;
    catch_up_limit_assign(p, now_ns);
    p->dirty = true;
  }
}
