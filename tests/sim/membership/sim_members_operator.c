/* The operator of a membership world adds and removes nodes, changes settings and replaces lost machines. The operator
 * also makes mistakes, but stays within the guarantees: disks are lost only while enough copies remain, and a change is
 * forced only for machines that are gone. */
#include "tests/sim/regions/sim_regions.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/role/removed.h"
#include "wal/base/status.h"

#define FOR_GOOD UINT64_MAX /* until the faults end and a new machine takes the address */

typedef unsigned long long ull;

/* ---- the plan --------------------------------------------------------------------------------- */

/* Favors protected writes, and a network that is fast enough for a promotion during a short partition. */
static void draw_load(struct sim_plan *p, struct rng *r) {
  p->opt.mode = (dw_mode)PICK(r, DW_ASYNC, DW_SEMI_SYNC, DW_SYNC, DW_SYNC, DW_SYNC);
  p->opt.acks = p->named > 2 && rng_percent(r, 30) ? 2 : 1;
  if (rng_percent(r, 70)) {
    p->opt.ack = DW_ACK_DURABLE;
    p->opt.durability = DW_DURABILITY_DISK;
  }
  p->opt.heartbeat_ms = (uint32_t)PICK(r, 100, 300, 500);
  p->opt.peer_timeout_ms = p->opt.heartbeat_ms * (uint32_t)PICK(r, 5, 10);
  p->run_ns = rng_between(r, 5, 20) * SEC;
  p->burst = (uint32_t)PICK(r, 1, 1, 4);
  p->batch_max = 2;
  p->write_gap_ns = p->run_ns / rng_between(r, 20, 150) * p->burst;
  p->read_gap_ns = p->run_ns / 20;
  p->value_max = rng_percent(r, 15) ? 4000 : 40; /* large values make new nodes start from a checkpoint */
  p->big_ppm = 0;
  p->default_pct = (uint32_t)PICK(r, 50, 100);
  p->delay_ns_max = (uint32_t)PICK(r, 200000, 2 * MS, 20 * MS);
  p->job_ns_max = (uint32_t)PICK(r, 1 * MS, 20 * MS, 100 * MS);
}

static void draw_faults(struct sim_plan *p, struct rng *r) {
  p->fault_gap_ns = PICK(r, 500 * MS, 2 * SEC, 5 * SEC);
  p->role_gap_ns = PICK(r, 1 * SEC, 3 * SEC, 10 * SEC);
  p->promotions = true;
  p->wipes = rng_percent(r, 50);
  p->disk_errors = rng_percent(r, 10);
  p->full = rng_percent(r, 10);
  p->rot = p->failover = false;
  p->auto_rejoin = rng_percent(r, 70) ? (1u << p->nodes) - 1 : 0;
}

void members_draw_basics(struct world *w) {
  struct sim_plan *p = &w->plan;
  for (unsigned i = 0; i < p->nodes; i++) p->upstream[i] = i ? 0 : -1;
  draw_load(p, &w->members->rng);
  draw_faults(p, &w->members->rng);
}

static void draw_world(struct world *w) {
  struct sim_plan *p = &w->plan;
  struct sim_members *m = w->members;
  struct rng *r = &m->rng;
  p->nodes = (unsigned)PICK(r, 3, 4, 4, 5, 5);
  p->named = (unsigned)PICK(r, 1, 2, 3, 3, 3);
  members_draw_basics(w);
  /* In async mode, a coordinator could promote a node that does not know yet that it is removed. */
  if (p->named > 1 && p->opt.mode != DW_ASYNC && rng_percent(r, 60)) lease_draw(w);
  lag_plan(w);
  if (p->delay_ms && p->opt.ack == DW_ACK_APPLIED) p->opt.ack = DW_ACK_DURABLE; /* it may be the only follower */
  m->other_modes = !w->lease && rng_percent(r, 25);
  p->tuned = !w->lease && !m->other_modes && p->opt.mode != DW_ASYNC && rng_percent(r, 30);
  m->forces = p->wipes && !m->other_modes && rng_percent(r, 50);
  m->peers_on_spares = !w->lease && rng_percent(r, 50);
  m->aim_pct = (uint32_t)PICK(r, 10, 30, 60);
  m->change_gap_ns = PICK(r, 100 * MS, 300 * MS, 1 * SEC);
}

bool members_plan(struct world *w) {
  const uint64_t range = w->seed / MEMBERS_FIRST_SEED;
  const struct sim_plan *p = &w->plan;
  if ((range < 1 || range > 4) && !w->erasures) return false;
  struct sim_members *m = w->members = calloc(1, sizeof *m);
  m->rng = rng_make(w->seed, 29);
  m->check_rules = range % 2;
  (w->seed < REGIONS_FIRST_SEED || w->erasures ? draw_world : regions_plan)(w);
  m->first = (struct sim_config){.mode = p->opt.mode, .acks = p->opt.acks, .voters = (1u << p->named) - 1};
  return true;
}

void members_print(const struct world *w) {
  const struct sim_members *m = w->members;
  if (!m) return;
  printf("  plan: a membership change every %.1f s, a partition at %u%% of their steps%s%s%s%s\n",
         (double)m->change_gap_ns / 1e9, m->aim_pct, m->forces ? ", forced changes" : "",
         m->other_modes ? ", restarts in other modes" : "", m->peers_on_spares ? ", spares have peers" : "",
         m->check_rules ? "" : ", rules are not checked");
}

void members_print_node(const struct sim_node *n) {
  if (!n->w->members) return;
  const struct sim_config *c = members_at(n->w, n->tail);
  printf("; membership version %llu%s: voters %02x (intact %02x), learners %02x, mode %d, acks %u%s", (ull)c->version,
         c->version && !c->commit_epoch ? " (pending)" : "", c->voters, members_intact(n->w, c), c->learners,
         (int)c->mode, c->acks, members_removed(n) ? "; removed" : "");
  if (c->ack_regions)
    printf("; region %x, ack-regions %u since %llu, listed %x", c->region[n->idx], c->ack_regions, (ull)c->since,
           regions_listed(n->w, c));
}

void members_free(struct world *w) {
  struct sim_members *m = w->members;
  while (m && m->configs) {
    struct sim_config *c = m->configs;
    m->configs = c->next;
    free(c);
  }
  free(m);
}

/* ---- what the operator allows ------------------------------------------------------------------ */

static struct sim_member *member_of(const struct sim_node *n) {
  return &n->w->members->node[n->idx];
}

bool members_has_peers(const struct sim_node *n) {
  const struct world *w = n->w;
  if (!w->members) return true;
  return w->plan.named > 1 && (w->members->peers_on_spares || (members_intact(w, &w->members->first) & node_bit(n)));
}

bool members_stays_off(const struct sim_node *n) {
  return n->w->members && !n->w->healing && member_of(n)->off_until_ns > n->w->now;
}

static bool all_others_hold(const struct sim_node *n, const struct rec *r) {
  const unsigned others = ((1u << n->w->plan.nodes) - 1) & ~node_bit(n);
  return r && (r->durable & r->kept & others) == others;
}

/* In async mode a node can promote itself alone, and so undo its removal until all others know that it is committed. */
static bool could_undo_removal(const struct sim_node *n) {
  const struct world *w = n->w;
  if (members_at(w, n->tail)->mode != DW_ASYNC) return false;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_member *other = &w->members->node[i];
    if (other->asking && other->request.change.kind == MEMBER_REMOVE) return true;
  }
  for (const struct sim_config *c = w->members->configs; c; c = c->next)
    if ((c->leaving & node_bit(n)) && hash128_eq(&c->incarnation[n->idx], &member_of(n)->incarnation) &&
        !all_others_hold(n, c->confirmation))
      return true;
  return false;
}

/* A new node that has `peers` but no record yet cannot know that it has no vote. */
bool members_may_promote(const struct sim_node *n) {
  if (!members_at(n->w, n->tail)->version && !members_is_voter(n) && members_has_peers(n)) return false;
  return n->w->healing || !could_undo_removal(n);
}

bool members_has_candidate(const struct world *w) {
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (w->node[i].asking || (node_up(&w->node[i]) && node_driver(&w->node[i])->candidate)) return true;
  return false;
}

static uint64_t own_epoch(const struct sim_node *n) {
  return n->tail && n->tail->epoch > n->promised ? n->tail->epoch : n->promised;
}

/* The emptied node would forget its promise, and could then acknowledge the writes of a replaced primary. It would
 * also not know that a primary is a removed node. */
static bool promise_is_needed(const struct sim_node *n) {
  const struct world *w = n->w;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_node *p = &w->node[i];
    const struct begun *b = p->tail ? epochs_find(w, p->tail->epoch) : NULL;
    if (p == n || !b) continue;
    const struct sim_config *c = members_at(w, p->tail);
    const unsigned counted = c->voters | (c->version && !c->commit_epoch ? c->previous->voters : 0);
    const bool leads = p->role == DW_PRIMARY && !p->fenced;
    if (b->outside ? !members_removed(n) : leads && b->epoch < own_epoch(n) && (counted & node_bit(n))) return true;
  }
  return members_has_candidate(w);
}

/* Returns the nodes that could start an epoch below the one that `n` has promised or started. */
static unsigned unaware_of(const struct sim_node *n) {
  unsigned nodes = 0;
  for (unsigned i = 0; i < n->w->plan.nodes; i++) {
    const struct sim_node *other = &n->w->node[i];
    if (other->promised < own_epoch(n) && (!other->durable || other->durable->epoch < own_epoch(n))) nodes |= 1u << i;
  }
  return nodes & ~node_bit(n);
}

/* Without a record, an emptied node can promise in the place of the old one. */
static bool survives_loss(const struct sim_node *n, const struct sim_config *c) {
  const unsigned intact = members_intact(n->w, c), lost = count_nodes(c->voters & ~intact);
  if (!(intact & node_bit(n))) return true;
  if (!c->version || lost >= c->acks || count_nodes(intact) < 2 || members_can_elect(n->w, c, unaware_of(n)))
    return false;
  return c->commit_epoch || survives_loss(n, c->previous);
}

/* A node that has no vote cannot lead the others to an epoch that only it has. */
static bool is_stranded(const struct sim_node *n) {
  const struct world *w = n->w;
  for (unsigned i = 0; n->tail && i < w->plan.nodes; i++) {
    const struct sim_node *v = &w->node[i];
    if (v->tail && v->tail->epoch >= n->tail->epoch && members_is_voter(v) && !members_removed(v)) return false;
  }
  return n->tail && n->tail->epoch;
}

bool members_may_wipe(const struct sim_node *n) {
  const struct world *w = n->w;
  if (w->healing && is_stranded(n)) return !members_has_candidate(w);
  if (!w->members->configs && n->idx < (int)w->plan.named) return false;
  for (unsigned i = 0; i < w->plan.nodes && !members_removed(n); i++) {
    const struct sim_node *other = &w->node[i];
    if (!other->tail || (members_removed(other) && members_at(w, other->durable)->version)) continue;
    if (!survives_loss(n, members_at(w, other->tail)) || !survives_loss(n, members_at(w, other->durable))) return false;
  }
  return !promise_is_needed(n) && regions_may_wipe(n);
}

bool members_needs_force(const struct sim_node *n) {
  const struct world *w = n->w;
  const struct sim_config *c = members_at(w, n->tail);
  unsigned able = 0;
  for (unsigned i = 0; i < w->plan.nodes; i++) able |= (unsigned)roles_may_promise(&w->node[i]) << i;
  if (!members_can_elect(w, c, able)) return true;
  if (!c->version) return w->plan.named == 1;
  const bool pending = node_up(n) && !c->record.forced && !engine_membership_committed(n->e, c->rec->last_lsn);
  return pending && !members_can_elect(w, c->previous, able);
}

/* ---- changes ---------------------------------------------------------------------------------- */

void members_request(struct world *w, struct sim_node *n, const struct member_change *change) {
  static const char *const kinds[] = {"add", "remove", "set for", "set"};
  struct sim_member *me = member_of(n);
  if (!node_up(n) || me->asking || n->freeze_ns > w->now) return;
  me->request =
      (struct member_request){.change = *change, .timeout_ms = (uint32_t)PICK(&w->members->rng, 50, 300, 1000, 0)};
  if (member_request_begin(node_driver(n), &me->request)) return;
  me->asking = true;
  me->races = rng_percent(&w->members->rng, 50);
  w->st.changes_asked++;
  world_trace(w, n, "is asked to %s %s %s %s%s", kinds[change->kind], change->member, change->name, change->value,
              change->force ? ", forced" : "");
}

/* Returns a random node of the set, or -1 if the set is empty. */
static int draw_from(struct world *w, unsigned set) {
  if (!set) return -1;
  for (uint64_t skip = rng_below(&w->members->rng, count_nodes(set)); skip; skip--) set &= set - 1;
  return __builtin_ctz(set);
}

/* No node listens at n9. Port 7401 is a second address of a node. */
static void draw_add(struct world *w, const struct sim_config *c, struct member_change *change) {
  struct rng *r = &w->members->rng;
  const unsigned all = (1u << w->plan.nodes) - 1;
  int node = draw_from(w, rng_percent(r, 90) ? all & ~c->voters & ~c->learners : all);
  if (node < 0 || rng_percent(r, 5)) node = 9;
  change->kind = MEMBER_ADD;
  snprintf(change->member, sizeof change->member, "n%d:%d", node, rng_percent(r, 5) ? 7401 : 7400);
}

static void draw_member(struct world *w, const struct sim_config *c, struct member_change *change) {
  struct rng *r = &w->members->rng;
  const struct member_entry *e = c->version ? &c->record.entry[rng_below(r, c->record.count)] : NULL;
  const int node = draw_from(w, c->voters);
  if (e && e->state != DW_MEMBER_REMOVED)
    memcpy(change->member, e->address, sizeof change->member);
  else if (rng_percent(r, 50))
    snprintf(change->member, sizeof change->member, "n%d:7400", node);
  else
    snprintf(change->member, sizeof change->member, "%d", node + 1);
}

static void set_value(struct member_change *change, enum member_change_kind kind, const char *name, uint64_t value) {
  change->kind = kind;
  snprintf(change->name, sizeof change->name, "%s", name);
  snprintf(change->value, sizeof change->value, "%llu", (ull)value);
}

/* A forced record also commits a pending one, which must not exclude a node that still runs. */
static bool draw_forced(struct world *w, struct sim_node *n, const struct sim_config *c, struct member_change *change) {
  unsigned gone = 0;
  for (unsigned i = 0; i < w->plan.nodes; i++) gone |= (unsigned)(w->members->node[i].off_until_ns == FOR_GOOD) << i;
  const unsigned left = count_nodes(c->voters & ~gone);
  if (!(gone & c->voters) || !c->version || !roles_newest(w, n) || members_has_candidate(w)) return false;
  if (!c->commit_epoch && (c->leaving || c->acks != c->previous->acks)) return false;
  change->force = true;
  if (left > 1 && left <= c->acks) {
    set_value(change, CLUSTER_SET, "acks", left - 1);
    return true;
  }
  change->kind = MEMBER_REMOVE;
  snprintf(change->member, sizeof change->member, "%d", draw_from(w, gone & c->voters) + 1);
  return true;
}

/* See could_undo_removal. */
static bool may_remove(const struct sim_node *primary) {
  const struct world *w = primary->w;
  return members_at(w, primary->tail)->mode != DW_ASYNC || (roles_newest(w, primary) && !members_has_candidate(w));
}

bool members_remove(struct sim_node *primary, const struct sim_node *n) {
  struct member_change change = {.kind = MEMBER_REMOVE};
  if (!may_remove(primary)) return false;
  snprintf(change.member, sizeof change.member, "%d", n->idx + 1);
  members_request(primary->w, primary, &change);
  return true;
}

static void draw_setting(struct world *w, const struct sim_config *c, struct member_change *change) {
  struct rng *r = &w->members->rng;
  if (rng_percent(r, 60)) {
    draw_member(w, c, change);
    set_value(change, MEMBER_SET, "priority", rng_between(r, w->lease != NULL, 3));
    return;
  }
  const int node = draw_from(w, c->voters);
  *change = (struct member_change){.kind = MEMBER_SET, .name = "address"};
  snprintf(change->member, sizeof change->member, "%d", node + 1);
  snprintf(change->value, sizeof change->value, "n%d:%d", node, rng_percent(r, 50) ? 7401 : 7400);
}

void members_change(struct world *w, struct sim_node *n) {
  struct rng *r = &w->members->rng;
  const struct sim_config *c = members_at(w, n->tail);
  const bool full = count_nodes(c->voters | c->learners) == w->plan.nodes;
  const uint64_t kind = rng_below(r, 10);
  struct member_change change = {0};
  if (w->members->forces && rng_percent(r, 50) && draw_forced(w, n, c, &change)) {
    members_request(w, n, &change);
    return;
  }
  if (regions_draw_change(w, c, &change)) {
    members_request(w, n, &change);
    return;
  }
  if (kind < 4 && !(full && kind)) {
    draw_add(w, c, &change);
  } else if (kind < 7) {
    if (!may_remove(n)) return;
    change.kind = MEMBER_REMOVE;
    draw_member(w, c, &change);
  } else if (kind < 9) {
    set_value(&change, CLUSTER_SET, "acks", c->acks > 1 && rng_percent(r, 70) ? c->acks - 1 : c->acks + 1);
  } else {
    draw_setting(w, c, &change);
  }
  members_request(w, n, &change);
}

static bool setting_in_effect(const struct member_record *r, const struct member_change *change, uint32_t value) {
  if (strcmp(change->name, "on-region-loss") == 0) return r->continues == (strcmp(change->value, "continue") == 0);
  if (strcmp(change->name, "region-timeout") == 0) return r->region_timeout_ms == value;
  return (strcmp(change->name, "acks") == 0 ? r->acks : r->regions.acks) == value;
}

static bool in_effect(const struct member_record *r, const struct member_change *change) {
  const uint32_t value = (uint32_t)strtoul(change->value, NULL, 10);
  if (change->kind == CLUSTER_SET) return setting_in_effect(r, change, value);
  for (uint32_t i = 0; i < r->count; i++) {
    const struct member_entry *e = &r->entry[i];
    const bool named = change->member[0] == 'n' ? strcmp(e->address, change->member) == 0
                                                : e->node_id == strtoull(change->member, NULL, 10);
    if (!named || e->state == DW_MEMBER_REMOVED) continue;
    if (change->kind != MEMBER_SET) return change->kind == MEMBER_ADD;
    if (strcmp(change->name, "region") == 0) return strcmp(e->region, change->value) == 0;
    return strcmp(change->name, "address") == 0 ? strcmp(e->address, change->value) == 0 : e->priority == value;
  }
  return change->kind == MEMBER_REMOVE;
}

static void check_done(struct world *w, struct sim_node *n, const struct member_change *change) {
  const struct sim_config *c = members_at(w, n->tail);
  while (c->version && !c->commit_epoch) c = c->previous;
  if (w->members->check_rules && c->version && !in_effect(&c->record, change))
    world_violation(w, n, "a change is in effect", "the change returned OK, but the committed version %llu lacks it",
                    (ull)c->version);
}

void members_poll(struct sim_node *n) {
  struct world *w = n->w;
  struct sim_member *me = w->members ? member_of(n) : NULL;
  int rc;
  if (!me || !me->asking || !node_up(n)) return;
  if (me->races && node_driver(n)->membership.for_request && !w->healing) {
    me->races = false;
    workload_write(w, n);
  }
  if (!member_request_poll(node_driver(n), &me->request, &rc)) return;
  world_trace(w, n, "membership change: %s%s%s", dw_rc_name(rc), rc ? ": " : "", rc ? dw_last_error() : "");
  member_request_end(node_driver(n), &me->request);
  me->asking = false;
  if (rc == DW_OK) check_done(w, n, &me->request.change);
}

void members_closed(struct sim_node *n) {
  if (n->w->members) member_of(n)->asking = false;
}

static void change_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->members->rng;
  (void)none, (void)arg;
  if (w->healing) return;
  members_change(w, workload_target(w, r));
  world_at(w, w->now + rng_skewed(r, 1 * MS, 5 * w->members->change_gap_ns), NULL, change_event, NULL);
}

/* ---- machines --------------------------------------------------------------------------------- */

/* A machine is down for a long time, or is lost with its disk. */
static void outage_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->members->rng;
  struct sim_node *n = &w->node[rng_below(r, w->plan.nodes)];
  const uint32_t wipes = n->wipes;
  (void)none, (void)arg;
  if (w->healing) return;
  world_at(w, w->now + rng_between(r, 1 * SEC, 10 * SEC), NULL, outage_event, NULL);
  if (members_stays_off(n)) return;
  if (w->plan.wipes)
    faults_wipe(w, n);
  else
    node_kill(w, n, w->plan.power);
  const bool for_good = w->members->forces && n->wipes != wipes;
  member_of(n)->off_until_ns = for_good ? FOR_GOOD : w->now + rng_skewed(r, 0, 8 * SEC);
}

void members_start(struct world *w) {
  if (!w->members) return;
  struct rng *r = &w->members->rng;
  world_at(w, w->now + rng_skewed(r, 1 * MS, 2 * SEC), NULL, change_event, NULL);
  world_at(w, w->now + rng_between(r, 1 * SEC, 10 * SEC), NULL, outage_event, NULL);
  members_faults_start(w);
}

/* Empties removed nodes, which then become spares. The operator waits until the node reports its removal, so the
 * liveness check fails if a node is never told. */
void members_operate(struct world *w) {
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[i];
    if (members_removed(n) ? member_of(n)->knows_removed && rng_percent(&w->members->rng, 20) : is_stranded(n))
      faults_wipe(w, n);
  }
}

bool members_converged(struct world *w) {
  struct sim_members *m = w->members;
  if (!m) return true;
  struct sim_node *p = &w->node[w->primary];
  const struct sim_config *c = members_at(w, p->tail);
  if (members_intact(w, c) != c->voters || (c->learners & ~c->voters)) return false;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    if (m->node[i].asking || m->node[i].removed) return false;
    if (c->version && !engine_membership_committed(w->node[i].e, c->rec->last_lsn)) return false;
  }
  if (m->last_write && m->last_write->state == WRITE_OK) return true;
  w->plan.default_pct = 100;
  workload_write(w, p);
  m->last_write = w->reqs;
  return false;
}
