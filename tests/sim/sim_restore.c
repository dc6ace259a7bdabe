/* Simulates restoring an older copy of a node's disk, for example from yesterday's backup.
 *
 *   P:  ... a -- b1 -- b2 -- b3          the copy was taken at `a` while P was stopped; followers have b1 b2 b3
 *            \
 *             c1 -- c2 -- ...            P is stopped, the copy replaces its disk, and P continues
 *
 * P has then lost b1 to b3, even if it had acknowledged them. A follower may have the only copy, so sim_rejoin.c checks
 * that they are saved to files before they are replaced. No two histories may share an epoch (sim_epochs.c). In some
 * seeds, however, P's random number generator is restored too, as with a snapshot of a whole machine. P then draws the
 * same epoch number again, and followers must tell the two epochs apart.
 *
 * This runs only in worlds without promotions, because a promotion would choose between the two histories by their
 * epoch numbers, which are random. */
#include "tests/sim/sim.h"

void restore_plan(struct world *w) {
  struct sim_plan *p = &w->plan;
  struct rng *r = &w->r_restore;
  p->restores = rng_percent(r, 25) && !p->promotions && !w->lease && p->fault_gap_ns;
  p->same_luck = rng_percent(r, 50);
  if (!p->restores || rng_percent(r, 40)) return;
  plan_churn(p, r); /* the place where histories part is soon trimmed */
  p->run_ns = rng_between(r, 4000, 8000) * MS;
  p->opt.mode = DW_ASYNC; /* also while followers are away */
  p->default_pct = 100;
}

static bool stopped(struct world *w, struct sim_node *n) {
  if (n->on_stack) return false;
  if (node_up(n)) node_stop_cleanly(w, n);
  return n->state == NODE_DOWN && !n->damaged && !disk_lost_pages(n->disk);
}

static void take_copy(struct world *w, struct sim_node *n) {
  if (!n->tail || !stopped(w, n)) return;
  if (!n->backup) n->backup = disk_create(w->seed, &(struct disk_watch){.ctx = n, .gone = model_gone});
  disk_copy(n->backup, n->disk, model_copied);
  disk_same_luck(n->backup, n->disk);
  n->backup_tail = n->tail;
  world_trace(w, n, "its disk is copied, up to LSN %llu", (unsigned long long)n->tail->last_lsn);
}

/* Followers that are away just then come back when the log has gone on. */
static void keep_away(struct world *w, const struct sim_node *n) {
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    if ((int)i == n->idx || rng_percent(&w->r_restore, 40)) continue;
    w->blocked_until[n->idx][i] = w->blocked_until[i][n->idx] = w->now + rng_between(&w->r_restore, 300 * MS, 4 * SEC);
    w->st.partitions++;
  }
}

static void put_back(struct world *w, struct sim_node *n) {
  if (!n->backup || !stopped(w, n)) return;
  disk_copy(n->disk, n->backup, model_copied);
  if (w->plan.same_luck) disk_same_luck(n->disk, n->backup);
  n->relived = w->plan.same_luck;
  model_lets_go(w, n->tail, n->backup_tail, n->idx);
  for (struct wreq *q = w->reqs; q && n->role == DW_PRIMARY; q = q->next)
    q->lost |= q->state == WRITE_OK && q->rec && !model_before(w, q->rec, n->backup_tail);
  rejoin_wiped(w, n);
  n->tail = n->durable = n->backup_tail;
  n->applied = n->commit = n->cut_to = NULL;
  n->tail_inode = NULL;
  w->topology_ns = w->now;
  w->st.restores++;
  keep_away(w, n);
  world_trace(w, n, "an older copy of its disk is put back, up to LSN %llu", (unsigned long long)n->tail->last_lsn);
}

static void restore_event(struct world *w, struct sim_node *none, void *arg) {
  struct rng *r = &w->r_restore;
  struct sim_node *n = &w->node[rng_percent(r, 70) ? 0 : rng_below(r, w->plan.nodes)];
  (void)none, (void)arg;
  if (w->healing) return;
  if (n->backup && rng_percent(r, 60))
    put_back(w, n);
  else
    take_copy(w, n);
  world_at(w, w->now + rng_skewed(r, 100 * MS, w->plan.run_ns / 3), NULL, restore_event, NULL);
}

void restore_start(struct world *w) {
  if (w->plan.restores) world_at(w, w->now + rng_skewed(&w->r_restore, 50 * MS, 2 * SEC), NULL, restore_event, NULL);
}

void restore_end(struct world *w) {
  for (unsigned i = 0; i < w->plan.nodes; i++)
    if (w->node[i].backup) disk_destroy(w->node[i].backup);
}
