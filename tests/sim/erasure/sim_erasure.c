/* An operator erases keys and prefixes of the ordinary workload, among the faults of the other worlds. Even seeds also
 * change the members. Odd seeds have fixed peers, and may have relays and followers that are not listed. */
#include "tests/sim/erasure/sim_erasure.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "tests/sim/membership/sim_members.h"
#include "wal/base/status.h"

/* ---- the plan --------------------------------------------------------------------------------- */

bool erasure_world(const struct world *w) {
  return w->seed - ERASURE_FIRST_SEED < ERASURE_SEEDS;
}

/* Without a membership record, an emptied node promises in the place of the old one, so no disk is lost here. */
static void draw_fixed_peers(struct world *w) {
  struct sim_plan *p = &w->plan;
  struct rng *r = &w->erasures->rng;
  p->run_ns = rng_between(r, 4, 12) * SEC;
  p->write_gap_ns = p->run_ns / rng_between(r, 30, 200) * p->burst;
  p->read_gap_ns = p->run_ns / 20;
  p->value_max = (uint32_t)PICK(r, 40, 40, 1000);
  p->big_ppm = 0;
  p->fault_gap_ns = PICK(r, 600 * MS, 2 * SEC);
  p->role_gap_ns = PICK(r, 1 * SEC, 3 * SEC);
  p->promotions = true;
  p->wipes = p->failover = p->rot = false;
  lease_draw(w);
  rejoin_plan(w);
  p->named = p->nodes - (!w->lease && p->nodes > p->opt.acks + 1 && rng_percent(r, 35));
}

bool erasure_plan(struct world *w) {
  if (!erasure_world(w)) return false;
  w->erasures = calloc(1, sizeof *w->erasures);
  w->erasures->rng = rng_make(w->seed, 32);
  if (w->seed % 2)
    draw_fixed_peers(w);
  else
    members_plan(w);
  w->erasures->gap_ns = PICK(&w->erasures->rng, 1 * SEC, 4 * SEC, 10 * SEC);
  w->plan.opt.zstd_level = 0; /* compression would hide the values from the search */
  return true;
}

void erasure_free(struct world *w) {
  while (w->erasures && w->erasures->all) {
    struct sim_erasure *x = w->erasures->all;
    w->erasures->all = x->next;
    free(x);
  }
  free(w->erasures);
}

/* ---- the operator ----------------------------------------------------------------------------- */

static void erase(struct sim_node *n) {
  struct world *w = n->w;
  struct sim_erasure *x = w->erasures->node[n->idx].erasure;
  char key[8];
  const size_t length = model_key(x->first_key, key) - (x->keys > 1 ? 2 : 1);
  world_trace(w, n, "erases %.*s", (int)length, key + 1);
  const int rc = dw_erase(n->e, NULL, key + 1, length, x->keys > 1 ? DW_ERASE_PREFIX : 0, NULL);
  w->erasures->node[n->idx].erasure = NULL;
  if (!disk_alive(n->disk)) return;
  world_trace(w, n, "erase: %s%s%s", dw_rc_name(rc), rc ? ": " : "", rc ? dw_last_error() : "");
  if (rc) return;
  if (!x->rec) world_violation(w, n, "an erasure survives promotions", "dw_erase returned OK without a record");
  x->acknowledged = true;
  w->st.erasures_acked++;
  erasure_check_epochs(n);
}

static void promote_event(struct world *w, struct sim_node *none, void *arg) {
  (void)none;
  if (w->healing) return;
  roles_isolate(w, arg);
  if (!w->lease) roles_promote_soon(w, 500 * MS);
}

static void erase_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_erasures *all = w->erasures;
  struct rng *r = &all->rng;
  struct sim_node *n = workload_target(w, r);
  (void)none, (void)arg;
  if (w->healing) return;
  world_at(w, w->now + rng_between(r, 10 * MS, all->gap_ns), NULL, erase_event, NULL);
  if (!task_may_run(n) || n->role != DW_PRIMARY || all->node[n->idx].call.node) return;
  struct sim_erasure *x = all->node[n->idx].erasure = calloc(1, sizeof *x);
  const unsigned key = (unsigned)rng_below(r, SIM_KEYS), keys = rng_percent(r, 70) ? 10 : 1;
  *x = (struct sim_erasure){.next = all->all, .first_key = key / keys * keys, .keys = keys, .later_value = w->values_n};
  all->all = x;
  if (rng_percent(r, 30)) world_at(w, w->now + rng_skewed(r, 100000, 1 * SEC), NULL, promote_event, n);
  task_start(&all->node[n->idx].call, n, erase);
  for (uint64_t i = rng_below(r, 4); i && node_up(n); i--) workload_write(w, n); /* these race with the deletes */
}

static void forget_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->erasures->rng;
  struct sim_node *n = workload_target(w, r);
  const unsigned other = (unsigned)rng_below(r, w->plan.nodes);
  (void)none, (void)arg;
  if (w->healing) return;
  world_at(w, w->now + rng_between(r, 1 * SEC, 10 * SEC), NULL, forget_event, NULL);
  if (other < w->plan.named || !task_may_run(n) || dw_forget(n->e, other + 1)) return;
  w->erasures->excused |= 1u << other;
  world_trace(w, n, "forgets n%u", other);
}

/* ---- the nodes -------------------------------------------------------------------------------- */

static unsigned excused_nodes(const struct world *w) {
  unsigned nodes = w->erasures->excused;
  for (const struct sim_config *c = w->members ? w->members->configs : NULL; c; c = c->next)
    nodes |= (c->previous->voters | c->previous->learners) & ~(c->voters | c->learners);
  return nodes;
}

static void check_complete(struct sim_node *n, struct sim_erasure *x) {
  struct world *w = n->w;
  dw_unpurged_node unpurged[SIM_NODES];
  size_t count = 0;
  unsigned named = 0;
  if (dw_erasure_unpurged_nodes(n->e, x->id, unpurged, SIM_NODES, &count))
    world_violation(w, n, "reads", "%s", dw_last_error());
  for (size_t i = 0; i < count; i++) named |= 1u << (unpurged[i].node_id - 1);
  world_trace(w, n, "the erasure at LSN %llu is complete, except on the nodes %02x", (unsigned long long)x->lsn, named);
  if (named & ~excused_nodes(w))
    world_violation(w, n, "complete means erased", "it did not wait for the nodes %02x, which nobody removed or forgot",
                    named & ~excused_nodes(w));
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (!(named >> i & 1)) erasure_check_disk(&w->node[i], x);
  x->complete = true;
  w->st.erasures_complete++;
}

static bool says_complete(struct sim_node *n, const struct sim_erasure *x) {
  dw_erasure status;
  return x->rec && dw_erasure_get(n->e, x->id, &status) == DW_OK && status.state == DW_ERASURE_COMPLETE;
}

static void run_job(struct sim_node *n) {
  const struct thread_pool_job *job = &erasures_of(n->e)->job;
  job->run(job->arg);
  for (struct sim_erasure *x = n->w->erasures->all; x && node_up(n); x = x->next)
    if (!x->complete && says_complete(n, x)) check_complete(n, x);
}

static void job_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = arg;
  struct sim_task *job = &w->erasures->node[n->idx].job;
  (void)none;
  world_at(w, w->now + rng_between(&w->erasures->rng, 1 * MS, 300 * MS), NULL, job_event, n);
  if (!task_may_run(n) || job->node || !(engine_features(n->e) & BLOCK_FEATURE_ERASURE)) return;
  if (engine_role(n->e) == DW_PRIMARY)
    task_start(job, n, run_job);
  else
    task_run_directly(n, run_job);
}

void erasure_start(struct world *w) {
  if (!w->erasures) return;
  struct rng *r = &w->erasures->rng;
  world_at(w, w->now + rng_skewed(r, 100 * MS, 3 * SEC), NULL, erase_event, NULL);
  if (rng_percent(r, 30)) world_at(w, w->now + rng_between(r, 1 * SEC, 10 * SEC), NULL, forget_event, NULL);
  for (unsigned i = 0; i < w->plan.nodes; i++) world_at(w, w->now, NULL, job_event, &w->node[i]);
}

void erasure_node_gone(struct sim_node *n) {
  if (!n->w->erasures) return;
  task_abort(&n->w->erasures->node[n->idx].call);
  task_abort(&n->w->erasures->node[n->idx].job);
}

/* ---- the end ---------------------------------------------------------------------------------- */

static bool has_purged(struct sim_node *n) {
  struct erasure_summary s;
  return erasure_summary_applied(n->e, &s) == DW_OK && erasures_purged_lsn(n->e) >= s.cleaned_lsn;
}

/* The erasure's status asks the operator to delete what an abandoned bootstrap has left. None is running any more. */
static void delete_incoming(struct sim_node *n) {
  struct env *env = engine_env(n->e);
  bool exists = false;
  if (env->ops->exists(env, SIM_DIR "/incoming/store", &exists) || !exists) return;
  world_trace(n->w, n, "the operator deletes incoming/");
  (void)env_remove_tree(env, SIM_DIR "/incoming");
}

static void check_in_time(struct sim_node *n, const struct sim_erasure *x) {
  dw_erasure status = {0};
  if (n->w->now < n->w->heal_ns + 170 * SEC) return;
  for (unsigned i = 0; i < n->w->plan.nodes; i++)
    if (dw_erasure_get(n->w->node[i].e, x->id, &status) == DW_OK)
      world_trace(n->w, &n->w->node[i], "waits for %s", status.waiting_for);
  (void)dw_erasure_get(n->e, x->id, &status);
  world_violation(n->w, n, "an erasure completes", "the erasure at LSN %llu still waits for %s",
                  (unsigned long long)status.lsn, status.waiting_for);
}

/* All nodes follow the primary now, so those that an erasure has not waited for must purge too. */
bool erasure_converged(struct world *w) {
  struct sim_node *p = &w->node[w->primary];
  if (!w->erasures) return true;
  for (unsigned i = 0; i < w->plan.nodes; i++) delete_incoming(&w->node[i]);
  for (const struct sim_erasure *x = w->erasures->all; x; x = x->next) {
    if (!x->rec || !model_before(w, x->rec, p->tail) || says_complete(p, x)) continue;
    check_in_time(p, x);
    return false;
  }
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    if (w->erasures->node[i].call.node || w->erasures->node[i].job.node) return false;
    if (has_purged(&w->node[i])) continue;
    workload_write(w, p); /* a purge needs a commit, and the primary logs its own only for an open erasure */
    return false;
  }
  for (const struct sim_erasure *x = w->erasures->all; x; x = x->next)
    for (unsigned i = 0; x->rec && model_before(w, x->rec, p->tail) && i < w->plan.nodes; i++)
      erasure_check_disk(&w->node[i], x);
  return true;
}
