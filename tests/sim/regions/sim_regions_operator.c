/* The operator of a region world makes the region settings at the start, and later changes them at random. After the
 * other faults have ended, the cluster must survive the loss of one more region and then be fully protected again. */
#include "replication/node/regions/regions_report.h"
#include "tests/sim/regions/sim_regions.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

#define PROBE_GAP_NS (300 * MS)
#define SURVIVAL_NS (30 * SEC)

static const char *const names[SIM_REGIONS] = {"r0", "r1", "r2"};

/* ---- the plan --------------------------------------------------------------------------------- */

/* A layout has one digit for each voter, which is its region. Node 0 is the first primary. */
static unsigned draw_layout(struct world *w) {
  static const char *const layouts[] = {"01", "01", "001", "001", "011", "0001", "0011", "012", "012", "00112"};
  struct sim_regions *g = w->regions;
  struct sim_plan *p = &w->plan;
  const char *layout = layouts[rng_below(&g->rng, sizeof layouts / sizeof *layouts)];
  p->named = (unsigned)strlen(layout);
  p->nodes = p->named + (p->named < SIM_NODES && rng_percent(&g->rng, 30));
  for (unsigned i = 0; i < p->nodes; i++)
    g->site[i] = i < p->named ? (unsigned)(layout[i] - '0') : (unsigned)rng_below(&g->rng, SIM_REGIONS);
  return g->site[p->named - 1] + 1;
}

static void draw_coordinator(struct world *w) {
  struct rng *r = &w->regions->rng;
  lease_draw(w);
  struct lease_plan *l = &w->lease->plan;
  l->opt.max_per_hour = 0;
  l->opt.cooldown_ns = PICK(r, 0, 0, 2) * SEC;
  l->hand = rng_percent(r, 60);
  l->gap_ns = PICK(r, 2, 5, 15) * SEC;
}

static void make_flap(struct world *w) {
  struct sim_regions *g = w->regions;
  struct lease_plan *l = &w->lease->plan;
  g->flaps = l->hand = true;
  g->timeout_ms = (uint32_t)PICK(&g->rng, 200, 300);
  g->aim_pct = (uint32_t)PICK(&g->rng, 30, 60);
  g->fault_gap_ns = 4 * SEC;
  w->plan.fault_gap_ns = l->put_ns = l->answer_ns = 0;
  w->plan.wipes = false;
  w->members->change_gap_ns = 20 * SEC;
}

void regions_plan(struct world *w) {
  struct sim_regions *g = w->regions = calloc(1, sizeof *g);
  struct sim_members *m = w->members;
  struct sim_plan *p = &w->plan;
  struct rng *r = &g->rng;
  g->rng = rng_make(w->seed, 30);
  const unsigned regions = draw_layout(w);
  members_draw_basics(w);
  p->opt.mode = DW_SYNC;
  p->opt.catch_up_bytes_per_s = rng_percent(r, 20) ? 64 * 1024 : 0;
  p->wipes = rng_percent(r, 15);
  if (rng_percent(r, 85)) draw_coordinator(w);
  p->fault_gap_ns = PICK(r, 2, 5, 15) * SEC;
  p->run_ns = rng_between(r, 8, 20) * SEC;
  p->write_gap_ns = p->run_ns / rng_between(r, 40, 150) * p->burst;
  p->read_gap_ns = p->run_ns / 20;
  m->aim_pct = (uint32_t)PICK(r, 5, 15, 40);
  m->change_gap_ns = PICK(r, 300 * MS, 1 * SEC, 10 * SEC);
  g->ack_regions = regions > 2 && rng_percent(r, 40) ? 2 : 1;
  g->timeout_ms = (uint32_t)PICK(r, 200, 500, 500, 1000);
  g->continues = w->lease && rng_percent(r, 85);
  g->deletes = w->lease && rng_percent(r, 30);
  g->aim_pct = (uint32_t)PICK(r, 15, 30, 50);
  g->fault_gap_ns = PICK(r, 4, 8) * SEC;
  if (w->lease && g->continues && rng_percent(r, 50)) make_flap(w);
}

void regions_print(const struct world *w) {
  const struct sim_regions *g = w->regions;
  if (!g) return;
  printf("  plan: nodes in the regions");
  for (unsigned i = 0; i < w->plan.nodes; i++) printf(" %s", names[g->site[i]]);
  printf(", ack-regions %u, %s after %u ms, faults at %u%% of the writes of the key%s%s\n", g->ack_regions,
         g->continues ? "continue" : "wait", g->timeout_ms, g->aim_pct, g->deletes ? ", the key is deleted" : "",
         g->flaps ? ", regions flap" : "");
}

const char *regions_option(const struct sim_node *n) {
  return n->w->regions ? names[n->w->regions->site[n->idx]] : NULL;
}

/* ---- changes ---------------------------------------------------------------------------------- */

static struct member_change setting(const char *name, uint64_t value, const char *unit) {
  struct member_change change = {.kind = CLUSTER_SET};
  snprintf(change.name, sizeof change.name, "%s", name);
  snprintf(change.value, sizeof change.value, "%llu%s", (unsigned long long)value, unit);
  return change;
}

static struct member_change loss_policy(bool continues) {
  struct member_change change = {.kind = CLUSTER_SET, .name = "on-region-loss"};
  snprintf(change.value, sizeof change.value, "%s", continues ? "continue" : "wait");
  return change;
}

struct member_change regions_move(int node, unsigned region_index) {
  struct member_change change = {.kind = MEMBER_SET, .name = "region"};
  snprintf(change.member, sizeof change.member, "n%d:7400", node);
  snprintf(change.value, sizeof change.value, "%s", names[region_index]);
  return change;
}

bool regions_draw_change(struct world *w, const struct sim_config *c, struct member_change *change) {
  struct rng *r = w->regions ? &w->regions->rng : NULL;
  if (!r || rng_percent(r, 40)) return false;
  const uint64_t kind = rng_below(r, 3);
  if (!c->ack_regions || kind == 0) {
    *change = setting("ack-regions", PICK(r, 0, 1, 1, 2), "");
  } else if (kind == 1 || (w->regions->continues && !c->since)) {
    *change = loss_policy(!c->since || rng_percent(r, 40));
  } else {
    const int node = (int)rng_below(r, w->plan.nodes);
    *change = regions_move(node, (unsigned)rng_below(r, SIM_REGIONS));
  }
  return true;
}

static void setup_event(struct world *w, struct sim_node *none, void *arg) {
  const struct sim_regions *g = w->regions;
  struct sim_node *p = &w->node[w->primary];
  const struct sim_config *c = members_at(w, p->tail);
  struct member_change change;
  (void)none, (void)arg;
  if (c->record.region_timeout_ms != g->timeout_ms)
    change = setting("region-timeout", g->timeout_ms, "ms");
  else if (c->record.continues != g->continues && (c->ack_regions || w->seed % 2))
    change = loss_policy(g->continues);
  else if (!c->ack_regions)
    change = setting("ack-regions", g->ack_regions, "");
  else
    return;
  if (w->healing) return;
  if (p->role == DW_PRIMARY) members_request(w, p, &change);
  world_at(w, w->now + rng_skewed(&w->regions->rng, 20 * MS, 400 * MS), NULL, setup_event, NULL);
}

void regions_start(struct world *w) {
  if (!w->regions) return;
  world_at(w, w->now + 200 * MS, NULL, setup_event, NULL);
  regions_faults_start(w);
}

bool regions_may_wipe(const struct sim_node *n) {
  const struct sim_regions *g = n->w->regions;
  if (!g) return true;
  const struct rec *r = g->newest ? g->newest->rec : NULL;
  unsigned others = 0;
  for (unsigned i = 0; i < n->w->plan.nodes; i++)
    if (members_is_voter(&n->w->node[i]) && !members_removed(&n->w->node[i])) others |= 1u << i;
  others &= ~node_bit(n);
  /* The primary may have committed a write alone, and acknowledge it later. */
  const struct rec *committed = n->role == DW_PRIMARY ? n->commit : NULL;
  return (!r || (r->durable & r->kept & others)) && (!committed || (committed->durable & committed->kept & others));
}

/* ---- the end ---------------------------------------------------------------------------------- */

bool regions_converged(struct world *w) {
  if (!w->regions) return true;
  const struct sim_node *p = &w->node[w->primary];
  const struct sim_config *c = members_at(w, p->tail);
  dw_regions state;
  if (regions_of(c, c->voters) & ~regions_listed(w, c)) return false;
  regions_report_get(p->e, &state);
  if (state.blocked) return false;
  return state.reason > DW_REDUCED_OUT_OF_SYNC || /* the other reasons depend on the nodes' settings */
         state.protection == (c->ack_regions ? DW_PROTECTION_FULL : DW_PROTECTION_OFF);
}

static void probe_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_regions *g = w->regions;
  (void)none, (void)arg;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *n = &w->node[i];
    const struct wreq *q = g->probe[i];
    if (q && q->state == WRITE_OK) {
      world_trace(w, n, "acknowledges %.3f s after the region was lost", (double)(w->now - w->calm.since_ns) / 1e9);
      w->st.survivals++;
      w->calm.waits = false;
      faults_end(w);
      return;
    }
    if ((g->lost & node_bit(n)) || !node_up(n) || n->role != DW_PRIMARY || (q && q->state == WRITE_PENDING)) continue;
    workload_write(w, n);
    g->probe[i] = w->reqs;
  }
  if (w->now > w->calm.until_ns)
    world_violation(w, NULL, "the survivors go on", "no write is acknowledged %.0f s after the nodes %02x were lost",
                    (double)SURVIVAL_NS / 1e9, g->lost);
  world_at(w, w->now + PROBE_GAP_NS, NULL, probe_event, NULL);
}

/* A delayed write from the time of the faults may still record the survivors as out of sync. */
static bool list_may_change(const struct world *w) {
  for (const struct lease_request *q = w->lease->requests; q; q = q->next)
    if (q->action.kind == FO_REGIONS) return true;
  return false;
}

bool regions_lose_one(struct world *w) {
  struct sim_regions *g = w->regions;
  const struct sim_config *c = members_at(w, w->node[w->primary].tail);
  const uint64_t victim = rng_percent(&g->rng, 60) ? (uint64_t)w->primary : rng_below(&g->rng, w->plan.nodes);
  const bool crashes = rng_percent(&g->rng, 50);
  g->lost = regions_neighbors(&w->node[victim]);
  if (!w->lease || !c->ack_regions || !(c->voters & ~g->lost) || rng_percent(&g->rng, 50)) return false;
  if (c->since ? list_may_change(w) : !regions_is_quorum(c, ALL_REGIONS, ~g->lost)) return false;
  w->calm.waits = true;
  w->calm.since_ns = w->now;
  w->calm.until_ns = w->now + SURVIVAL_NS;
  w->st.region_losses++;
  members_split(w, g->lost, SURVIVAL_NS + 1 * SEC);
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    if (!(g->lost >> i & 1)) continue;
    lease_cut_off(w, &w->node[i], w->members->split_ns);
    if (crashes) node_kill(w, &w->node[i], w->plan.power);
  }
  probe_event(w, NULL, NULL);
  return true;
}
