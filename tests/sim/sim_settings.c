/* Simulates an operator who changes the replication mode of running nodes (engine/core/live_options.h) at any time.
 * In-doubt writes may then commit without followers, but a writer that requested sync mode must not receive OK as a
 * result. All promotion checks (sim_epochs.c) still apply. */
#include "engine/core/internal.h"
#include "tests/sim/sim.h"

/* By the seed's number, so that a hundred of them in a row can be asked for: --seeds 1100..1199. */
void settings_plan(struct world *w) {
  w->plan.tuned = w->seed / 100 % 12 == 11 && w->plan.opt.mode != DW_ASYNC;
}

bool settings_lowered(const struct sim_node *n) {
  return n->lowered && n->lowered_life == n->life;
}

void settings_acked(struct world *w, struct sim_node *n, const struct wreq *q, unsigned holders) {
  const struct block_need *need = &q->rec->need;
  if (w->plan.tuned && need->mode == DW_SYNC && holders < need->acks)
    world_violation(w, n, "answered as asked", "write %u has asked for %u followers, and is answered OK with %u", q->id,
                    need->acks, holders);
}

void settings_change(struct world *w, struct sim_node *n) {
  if (!node_up(n) || n->freeze_ns > w->now) return;
  dw_options o = *engine_options(n->e);
  o.mode = (dw_mode)PICK(&w->r_settings, DW_ASYNC, DW_SEMI_SYNC, DW_SYNC, DW_SYNC);
  const uint64_t token_ms = n->e->tuned.token_ms; /* sim_token.c has one beyond the bounds */
  if (o.mode != DW_SYNC) n->lowered = true, n->lowered_life = n->life;
  if (engine_set_live_options(n->e, &o) != DW_OK) world_violation(w, n, "answered as asked", "%s", dw_last_error());
  n->e->tuned.token_ms = token_ms;
}

static void change_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->r_settings;
  struct sim_node *n = rng_percent(r, 70) ? workload_target(w, r) : &w->node[rng_below(r, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  settings_change(w, n);
  world_at(w, w->now + rng_skewed(r, 1000, 1500 * MS), NULL, change_event, NULL);
}

void settings_start(struct world *w) {
  if (w->plan.tuned) world_at(w, w->now + 100 * MS, NULL, change_event, NULL);
}
