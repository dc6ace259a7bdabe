/* Simulates a delayed follower. In every tenth world the last node has an apply delay, and an operator sets, moves and
 * releases a hold while the usual faults occur.
 *
 * The node must not apply a commit before the delay has passed by every clock that a primary had. It must not apply
 * commits beyond an accepted hold, even after a crash or inside a block. Its keys expire by the time of the last
 * applied commit, and it serves no bounded reads. The general liveness check verifies that it catches up after the
 * release. */
#include <stdlib.h>
#include <string.h>

#include "engine/clock/cluster_time_internal.h"
#include "engine/core/internal.h"
#include "tests/sim/sim.h"

#define UNSEEN_NS (100 * MS) /* a primary's time between two looks at it */

typedef unsigned long long ull;

/* An older copy of its disk would bring an older hold back, and a coordinator's nodes have priorities of their own. */
void lag_plan(struct world *w) {
  w->lag.r = rng_make(w->seed, 1950);
  if (w->seed % 10 == 4 && !w->plan.restores && !w->lease)
    w->plan.delay_ms = (uint32_t)PICK(&w->lag.r, 100, 500, 2000, 5000);
}

uint64_t lag_of(const struct sim_node *n) {
  return (unsigned)n->idx == n->w->plan.nodes - 1 ? n->w->plan.delay_ms : 0;
}

bool lag_inside_block(const struct sim_node *n) {
  return n->e->delay.part.lsn != 0;
}

/* The block of its log that has this commit; NULL: none. */
static const struct rec *block_of(const struct sim_node *n, dw_lsn lsn) {
  const struct rec *r = n->tail;
  while (r && (!r->commits || r->first_lsn > lsn)) r = r->parent;
  return r && r->last_lsn >= lsn ? r : NULL;
}

/* ---- what it shows ------------------------------------------------------------------------------- */

/* By the fastest monotonic clock that there is. */
static uint64_t fast(uint64_t true_ns) {
  return true_ns + true_ns / 100;
}

static void time_said(struct world *w, uint64_t time, uint64_t true_ns) {
  if (time > fast(true_ns) + w->lag.ahead) w->lag.ahead = time - fast(true_ns);
}

static void look_at_clocks(struct world *w, struct sim_node *n) {
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    struct sim_node *p = &w->node[i];
    if (p->role == DW_PRIMARY) time_said(w, node_wall(p), w->now);
    if (p->tail) time_said(w, p->tail->wall_ns, w->now);
  }
  const struct commit_clock *c = &n->e->time->clock;
  if (n->role == DW_PRIMARY) time_said(w, c->highest, node_true_after(n, c->highest_mono));
}

static void check_part(struct world *w, struct sim_node *n, const struct rec *block, dw_lsn shown) {
  struct rec at = *block->parent;
  dw_iter *it;
  for (dw_lsn lsn = block->first_lsn; lsn <= shown; lsn++) {
    const struct wreq *q = block->who[lsn - block->first_lsn];
    for (unsigned k = 0; k < q->ops; k++) at.state[q->op[k].key] = q->op[k].value;
  }
  at.last_lsn = shown;
  if (dw_iter_create(n->e, NULL, &it)) world_violation(w, n, "reads", "no iterator: %s", dw_last_error());
  check_iterator(w, n, it, &at);
  dw_iter_destroy(it);
}

static void check_shown(struct world *w, struct sim_node *n, const struct rec *block, dw_lsn shown) {
  const dw_hold *hold = &w->lag.hold;
  const bool behind = hold->kind == DW_HOLD_TIME ? block->wall_ns > hold->at : hold->kind && shown > hold->at;
  if (behind && !w->lag.unsure)
    world_violation(w, n, "held", "it shows LSN %llu of %llu ns, and is held at %llu", (ull)shown, (ull)block->wall_ns,
                    (ull)hold->at);
  if (dw_now_ms(n->e) > block->wall_ns / MS)
    world_violation(w, n, "none dies early", "it goes by %llu ms, the last commit that it shows is of %llu",
                    (ull)dw_now_ms(n->e), block->wall_ns / MS);
  if (shown <= w->lag.allowed) return;
  const uint64_t most = w->lag.ahead + fast(w->now) + UNSEEN_NS;
  if (block->wall_ns + w->plan.delay_ms * MS > most && !hold->at_once && !w->lag.unsure)
    world_violation(w, n, "none is applied early", "it shows LSN %llu of %llu ms, no primary can be beyond %llu",
                    (ull)shown, block->wall_ns / MS, most / MS);
  w->lag.allowed = shown;
  if (shown == block->last_lsn) return;
  w->st.held_inside++;
  check_part(w, n, block, shown);
}

static void forget_with_disk(struct world *w, const struct sim_node *n) {
  if (w->lag.wipes == n->wipes) return;
  w->lag = (struct sim_lag){.r = w->lag.r, .ahead = w->lag.ahead, .wipes = n->wipes};
}

void lag_watch_sample(struct world *w, struct sim_node *n) {
  if (!w->plan.delay_ms) return;
  look_at_clocks(w, n);
  if (!lag_of(n)) return;
  const dw_lsn shown = atomic_load(&n->e->applied_lsn);
  forget_with_disk(w, n);
  if (w->lag.generation != n->e->node.generation) w->lag.allowed = shown; /* a checkpoint brings the present */
  w->lag.generation = n->e->node.generation;
  if (n->role == DW_PRIMARY || n->asking) w->lag.allowed = n->tail->last_lsn;
  if (n->role == DW_PRIMARY && w->lag.hold.kind && !w->lag.unsure)
    world_violation(w, n, "held", "it is held, and has become the primary");
  const struct rec *block = block_of(n, shown);
  if (!is_primary(n->e) && block) check_shown(w, n, block, shown);
}

/* ---- the operator -------------------------------------------------------------------------------- */

/* Inside a block only where all that is written are plain puts and deletes. */
static dw_hold draw_hold(struct world *w, const struct sim_node *n, dw_lsn shown) {
  struct rng *r = &w->lag.r;
  const dw_lsn lsn = rng_between(r, shown > 2 ? shown - 2 : 0, n->tail->last_lsn);
  const struct rec *block = block_of(n, lsn);
  const int at_once = rng_percent(r, 25);
  if (!block || rng_percent(r, 30)) return (dw_hold){.kind = rng_percent(r, 20) ? DW_HOLD_HERE : DW_HOLD_NONE};
  if (rng_percent(r, 30)) return (dw_hold){DW_HOLD_TIME, at_once, block->wall_ns - rng_below(r, 2)};
  const bool plain = !w->plan.newer && !w->plan.exact && !w->plan.counters && !w->plan.rejoins;
  return (dw_hold){DW_HOLD_LSN, at_once, plain ? lsn : block->last_lsn};
}

static void hold(struct world *w, struct sim_node *n) {
  const dw_lsn shown = atomic_load(&n->e->applied_lsn);
  dw_hold asked = w->healing ? (dw_hold){0} : draw_hold(w, n, shown);
  n->on_stack++;
  const int rc = dw_hold_at(n->e, &asked);
  n->on_stack--;
  world_trace(w, n, "is told to hold, kind %d at %llu: %s", (int)asked.kind, (ull)asked.at, dw_rc_name(rc));
  if (asked.kind == DW_HOLD_LSN && (rc == DW_OK ? asked.at < shown : rc == DW_STALE && asked.at >= shown))
    world_violation(w, n, "held", "it shows LSN %llu, and a hold at %llu is %s", (ull)shown, (ull)asked.at,
                    dw_rc_name(rc));
  if (rc == DW_STALE) return;
  if (asked.kind == DW_HOLD_HERE) asked = (dw_hold){.kind = DW_HOLD_LSN, .at = shown};
  w->lag.hold = asked;
  w->lag.unsure = rc != DW_OK;
  w->st.holds += rc == DW_OK && asked.kind;
  node_kick(w, n);
}

static void read_bounded(struct world *w, struct sim_node *n) {
  size_t vlen;
  const dw_read_options any_age = {.consistency = DW_BOUNDED, .max_staleness_ms = 86400000};
  const int rc = dw_get_into(n->e, &any_age, "k00", 3, NULL, 0, &vlen);
  if (rc != DW_STALE)
    world_violation(w, n, "bounded staleness", "it lags, and answers a bounded read %s", dw_rc_name(rc));
}

static void operator_event(struct world *w, struct sim_node *none, void *arg) {
  struct sim_node *n = &w->node[w->plan.nodes - 1];
  (void)none, (void)arg;
  forget_with_disk(w, n);
  if (node_up(n) && !n->on_stack && !n->asking && n->role == DW_FOLLOWER && n->tail && n->freeze_ns <= w->now) {
    read_bounded(w, n);
    if (!w->healing || w->lag.hold.kind || w->lag.unsure) hold(w, n);
  }
  if (!w->healing || w->lag.hold.kind || w->lag.unsure)
    world_at(w, w->now + rng_skewed(&w->lag.r, 10 * MS, 3 * SEC), NULL, operator_event, NULL);
}

void lag_start(struct world *w) {
  if (!w->plan.delay_ms) return;
  w->st.delayed++;
  if (rng_percent(&w->lag.r, 75)) world_at(w, w->now + 300 * MS, NULL, operator_event, NULL);
}
