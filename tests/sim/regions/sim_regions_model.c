/* Checks the invariants of regions.
 *
 * The settings come from the model's membership records, the list of regions from the simulated etcd, and the copies of
 * a block from the simulated disks. No quorum is computed by production code. */
#include "tests/sim/regions/sim_regions.h"

typedef unsigned long long ull;

/* ---- quorums ---------------------------------------------------------------------------------- */

unsigned regions_bit(const char *name) {
  return name[0] ? 1u << (name[1] - '0') : 0;
}

unsigned regions_of(const struct sim_config *c, unsigned nodes) {
  unsigned regions = 0;
  for (unsigned i = 0; i < SIM_NODES; i++)
    if ((nodes & c->voters) >> i & 1) regions |= c->region[i];
  return regions;
}

static unsigned voters_in(const struct sim_config *c, unsigned regions) {
  unsigned voters = c->voters;
  for (unsigned i = 0; c->since && i < SIM_NODES; i++)
    if (!(c->region[i] & regions)) voters &= ~(1u << i);
  return voters;
}

static unsigned list_of(const struct region_record *key) {
  unsigned regions = 0;
  for (uint32_t i = 0; i < key->in_sync.count; i++) regions |= regions_bit(key->in_sync.name[i]);
  return regions;
}

static unsigned listed_in(const struct region_record *key, const struct sim_config *c) {
  return !c->since ? ALL_REGIONS : key->since == c->since ? list_of(key) : 0;
}

unsigned regions_listed(const struct world *w, const struct sim_config *c) {
  return c->since ? listed_in(&w->lease->etcd.kv.regions, c) : ALL_REGIONS;
}

unsigned regions_claimed(const struct sim_node *n, const struct sim_config *c, uint64_t epoch) {
  const struct region_record *claim = &n->w->regions->claim[n->idx];
  return claim->term == epoch >> 32 ? listed_in(claim, c) : 0;
}

static bool spans_enough(const struct sim_config *c, unsigned listed, unsigned nodes) {
  const unsigned voters = voters_in(c, listed), spanned = regions_of(c, nodes & voters);
  return count_nodes(spanned) > c->ack_regions || (c->since && spanned && spanned == regions_of(c, voters));
}

bool regions_is_quorum(const struct sim_config *c, unsigned listed, unsigned nodes) {
  const unsigned voters = voters_in(c, listed);
  return (count_nodes(nodes & voters) > c->acks || (nodes & voters) == voters) && spans_enough(c, listed, nodes);
}

bool regions_can_elect(const struct world *w, const struct sim_config *c, unsigned listed, unsigned nodes) {
  const unsigned others = c->voters & ~(members_intact(w, c) & nodes);
  return voters_in(c, listed) ? !regions_is_quorum(c, listed, others) : !others;
}

/* ---- positions -------------------------------------------------------------------------------- */

static bool is_after(const struct rec *r, uint64_t epoch, dw_lsn lsn) {
  return r->epoch > epoch || (r->epoch == epoch && r->last_lsn > lsn);
}

static bool reaches(const struct rec *r, const struct region_record *key) {
  return r->epoch > key->epoch || (r->epoch == key->epoch && r->last_lsn >= key->lsn);
}

bool regions_covers(const struct world *w, const struct rec *r) {
  const struct region_record *key = w->regions ? &w->regions->last_list : NULL;
  return key && key->since && !is_after(r, key->epoch, key->lsn);
}

/* ---- candidates that would lose a write ---------------------------------------------------------- */

static bool may_stand(const struct world *w, const struct sim_node *n, const struct sim_config *c, unsigned promises) {
  const unsigned listed = regions_listed(w, c);
  if (c->since && listed && !reaches(n->durable, &w->lease->etcd.kv.regions)) return false;
  return members_can_elect(w, c, promises);
}

/* Returns the nodes that would promise if `n` were a candidate after a power failure of all nodes. */
static unsigned supporters(const struct sim_node *n, const struct rec *write) {
  unsigned nodes = 0;
  for (unsigned i = 0; i < n->w->plan.nodes; i++) {
    const struct sim_node *other = &n->w->node[i];
    if (other->durable && roles_may_promise(other) &&
        !is_after(other->durable, n->durable->epoch, n->durable->last_lsn))
      nodes |= 1u << i;
  }
  return nodes & ~(unsigned)write->away;
}

/* Random promotions would rarely come at the moment at which they lose a write. So this check tries each node as a
 * candidate, by the documented rules. It uses the node's own membership record, however old that is. */
static void check_candidates(struct world *w) {
  const struct wreq *q = w->regions->newest;
  if (!q || q->lost) return;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_node *n = &w->node[i];
    if (!n->durable || model_before(w, q->rec, n->durable)) continue;
    const struct sim_config *c = members_at(w, n->durable);
    const unsigned promises = supporters(n, q->rec);
    if (!(members_intact(w, c) & promises & node_bit(n)) || !may_stand(w, n, c, promises)) continue;
    if (c->version && !c->commit_epoch && !may_stand(w, n, c->previous, promises)) continue;
    world_violation(w, n, "no candidate lacks a write",
                    "it lacks the acknowledged write %u at LSN %llu, but the nodes %02x can elect it with version %llu "
                    "and the regions %x",
                    q->id, (ull)q->rec->last_lsn, promises, (ull)c->version, regions_listed(w, c));
  }
}

/* ---- the key ---------------------------------------------------------------------------------- */

static const struct rec *block_at(const struct world *w, const struct region_record *key) {
  for (const struct rec *r = w->recs; r; r = r->all_next)
    if (r->epoch == key->epoch && r->last_lsn == key->lsn && r->written) return r;
  return NULL;
}

static void check_barrier(struct sim_node *n, const struct region_record *key, const struct rec *r) {
  const struct sim_config *c = members_at(n->w, r);
  if (c->since == key->since && !regions_is_quorum(c, list_of(key), r->durable))
    world_violation(n->w, n, "listed regions have the log",
                    "it lists the regions %x, but LSN %llu is only on the disks %02x of version %llu", list_of(key),
                    (ull)r->last_lsn, r->durable, (ull)c->version);
}

static void check_list(struct sim_node *n, const struct region_record *key) {
  struct world *w = n->w;
  const struct rec *r = block_at(w, key);
  const struct wreq *q = w->regions->newest;
  if (!r)
    world_violation(w, n, "listed regions have the log", "no block of epoch %llu ends at LSN %llu", (ull)key->epoch,
                    (ull)key->lsn);
  check_barrier(n, key, r);
  if (q && !q->lost && is_after(q->rec, key->epoch, key->lsn)) check_barrier(n, key, q->rec);
}

static void list_written(struct sim_node *n, const struct region_record *key) {
  struct world *w = n->w;
  struct region_record *last = &w->regions->last_list;
  const unsigned before = last->since == key->since ? list_of(last) : list_of(key);
  world_trace(w, n, "etcd: the regions %x are in sync since version %llu, term %llu, epoch %llu, LSN %llu",
              list_of(key), (ull)key->since, (ull)key->term, (ull)key->epoch, (ull)key->lsn);
  w->st.reductions += (before & ~list_of(key)) != 0;
  w->st.region_returns += (list_of(key) & ~before) != 0;
  if (w->members->check_rules) check_list(n, key);
  w->regions->list_before = *last;
  *last = *key;
}

void regions_put(struct world *w, const struct lease_request *q) {
  struct sim_node *n = &w->node[q->node];
  struct region_record *key = &w->lease->etcd.kv.regions;
  const struct region_record before = *key;
  *key = q->action.regions;
  if (w->members->check_rules && key->since == before.since && key->term < before.term)
    world_violation(w, n, "terms never go back", "it replaces term %llu by term %llu", (ull)before.term,
                    (ull)key->term);
  if (q->by_primary) {
    list_written(n, key);
  } else {
    world_trace(w, n, "etcd: term %llu is written to the list of regions %x", (ull)key->term, list_of(key));
    w->regions->claim[n->idx] = before;
    w->regions->claim[n->idx].term = key->term;
  }
  if (w->members->check_rules) check_candidates(w);
}

/* ---- writes and promotions ---------------------------------------------------------------------- */

static bool satisfies(const struct sim_node *n, const struct rec *r, const struct region_record *key) {
  const struct sim_config *c = members_at(n->w, r);
  const unsigned listed = key->since == c->since ? listed_in(key, c) : ALL_REGIONS;
  return spans_enough(c, listed, r->durable);
}

/* After the key is deleted, the primary goes on with the last list that it knew to be recorded. */
static void check_setting(struct sim_node *n, const struct wreq *q, const struct sim_config *c) {
  const struct sim_regions *g = n->w->regions;
  const unsigned listed = regions_listed(n->w, c);
  if (!c->ack_regions || (c->since && regions_covers(n->w, q->rec)) || satisfies(n, q->rec, &g->last_list)) return;
  if (!listed && satisfies(n, q->rec, &g->list_before)) return;
  world_violation(n->w, n, "region quorum",
                  "write %u is acknowledged and on the disks %02x, but version %llu has ack-regions %u and the regions "
                  "%x count",
                  q->id, q->rec->durable, (ull)c->version, c->ack_regions, listed);
}

static unsigned other_regions(const struct sim_node *n, const struct sim_config *c, const struct rec *r) {
  return count_nodes(regions_of(c, r->durable) & ~c->region[n->idx]);
}

/* The write may have waited until a later version was in effect. */
static void check_options(struct sim_node *n, const struct wreq *q) {
  const uint32_t regions = q->wo.acks / DW_ACK_REGIONS(1), acks = q->wo.acks % DW_ACK_REGIONS(1);
  const unsigned followers = count_nodes(q->rec->written & ~node_bit(n));
  bool enough = !regions;
  for (const struct sim_config *c = members_at(n->w, n->tail); c && !enough; c = c->previous) {
    enough = other_regions(n, c, q->rec) >= regions;
    if (c == q->rec->config) break;
  }
  if (!enough || followers < acks || (regions && !(q->rec->durable & node_bit(n))))
    world_violation(n->w, n, "answered as asked",
                    "write %u asked for %u followers and %u other regions, but is acknowledged with the disks %02x",
                    q->id, acks, regions, q->rec->durable);
  n->w->st.region_writes += regions != 0;
}

static void check_one_primary(struct sim_node *n, const struct wreq *q) {
  struct world *w = n->w;
  for (struct begun *b = w->begun; b < w->begun + w->begun_n; b++) {
    if (b->epoch == q->rec->epoch && !b->acked_ns) b->acked_ns = w->now;
    if (b->epoch > q->rec->epoch && b->acked_ns && b->acked_ns < q->at_ns)
      world_violation(w, n, "one acknowledging primary",
                      "write %u is acknowledged in epoch %llu, but began after n%d had acknowledged one in epoch %llu",
                      q->id, (ull)q->rec->epoch, b->node, (ull)b->epoch);
  }
}

void regions_acked(struct sim_node *n, const struct wreq *q) {
  struct world *w = n->w;
  struct sim_regions *g = w->regions;
  if (!g || !q->rec || (q->wo.mode && q->wo.mode != DW_SYNC)) return;
  const struct sim_config *c = members_at(w, q->rec);
  const bool waits = members_waits_for_all_acks(w, q);
  if (waits) check_one_primary(n, q);
  if (waits && members_waits_for_disks(w, q) &&
      (!g->newest || is_after(q->rec, g->newest->rec->epoch, g->newest->rec->last_lsn)))
    g->newest = q;
  w->st.reduced_writes += c->since && count_nodes(regions_of(c, q->rec->written)) <= c->ack_regions;
  if (!w->members->check_rules) return;
  check_setting(n, q, c);
  check_options(n, q);
  check_candidates(w);
}

/* A paused candidate may begin its epoch long after it wrote its term, so the key of that moment decides. A
 * candidate that has not written its term needs the promises of all voters, which members_begun checks. */
void regions_begun(struct sim_node *n, const struct begun *b) {
  struct world *w = n->w;
  const struct sim_config *c = w->regions ? members_at(w, b->rec) : NULL;
  if (!c || b->forced) return;
  w->st.region_promotions += c->ack_regions != 0;
  const struct region_record *claim = &w->regions->claim[n->idx];
  const unsigned listed = regions_claimed(n, c, b->epoch);
  if (!w->members->check_rules || !c->since || !listed) return;
  if (!(listed & (c->region[n->idx] | c->previous->region[n->idx])) || !reaches(b->rec->parent, claim))
    world_violation(w, n, "only in-sync nodes are promoted",
                    "it begins epoch %llu after LSN %llu, but the regions %x were in sync, at LSN %llu of epoch %llu",
                    (ull)b->epoch, (ull)b->rec->last_lsn, listed, (ull)claim->lsn, (ull)claim->epoch);
}
