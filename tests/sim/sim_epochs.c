/* Who began which epoch, and what promotions must not lose.
 *
 *   P, epoch 1   ... w1 w2 w3 ...                 w2: acknowledged in sync mode, acks = 1, so on two logs
 *   F, promoted            \ epoch 2 ... w4       F has the promises of nodes - acks of them: w2 is before its record
 *
 * A promotion has met one of every acks + 1 nodes. So a sync write that was acknowledged, and that as many nodes still
 * have in their logs as it takes (`kept`), is on the path of every epoch that is begun later by a promotion; and what
 * an older primary still acknowledges after that is on it, too. Not protected, and why:
 *   - asynchronous writes, semi-sync ones (they may have been degraded), and sync writes that asked for fewer acks than
 * the settings say, because promotions count with the settings; with mode async in the settings nothing is;
 *   - what too many nodes have lost since, with their disks or, unsynced, with their power (durability OS, acks
 * `received`);
 *   - where nodes wait for different numbers of acks, what only so many have that the new primary, who had never been
 * told that somebody waits for so few, did not have to meet them;
 *   - what only nodes have that no promotion asks, because they are not named;
 *   - what a node acknowledges that has forgotten a promise, because its disk was lost after it gave it;
 *   - what a primary has lost with its power and goes on without (durability OS): `lost`.
 * What a node had, whose log was trimmed, and which rejoined by an operator's command, is protected as if it had it
 * still: it promises nothing before that is there again (`away`). A handover loses nothing at all: everything that the
 * old primary acknowledged and still has, in whatever mode, is on the path.
 */
#include "tests/sim/regions/sim_regions.h"

#include <stdlib.h>
#include <string.h>

#include "tests/sim/erasure/sim_erasure.h"

typedef unsigned long long ull;

const struct begun *epochs_find(const struct world *w, uint64_t epoch) {
  for (size_t i = w->begun_n; i-- > 0;)
    if (w->begun[i].epoch == epoch) return &w->begun[i];
  return NULL;
}

/* acks: that promotions count with. */
static bool guarded(const struct world *w, const struct wreq *q, uint32_t acks) {
  const dw_options *o = &w->plan.opt;
  if (w->members) return q->state == WRITE_OK && !q->lost && q->rec && members_protects(w, q);
  if ((q->state != WRITE_OK && !q->relied) || q->lost || !q->rec || o->mode == DW_ASYNC) return false;
  if (q->rec->need.mode != DW_SYNC || q->rec->need.acks < o->acks) return false;
  /* Copies that nobody asks for are none, unless they are what the answer stood on: no named node has lost one. */
  const unsigned named = plan_named(w);
  unsigned by = q->rec->kept | q->rec->away;
  for (unsigned i = 0; i < w->plan.nodes; i++) /* who has forgotten a promise lets in what it must not */
    if (w->node[i].forgot > q->rec->epoch) by &= ~(1u << i);
  const bool all_there = q->rec->need.acks >= acks && !(q->rec->written & named & ~by);
  unsigned have = 0;
  for (unsigned i = 0; i < w->plan.nodes; i++) have += (by & (all_there ? ~0u : named) & (1u << i)) != 0;
  return have >= acks + 1;
}

/* Handed over by its own primary, which still has it. */
static bool handed_over(const struct world *w, const struct wreq *q, const struct begun *b) {
  if (b->from < 0 || q->state != WRITE_OK || q->lost || !q->rec || q->node != b->from) return false;
  const struct sim_node *from = &w->node[b->from];
  return from->tail && model_before(w, q->rec, from->tail);
}

static void must_have(struct world *w, struct sim_node *n, struct wreq *q, const struct begun *b) {
  if (b->outside || !q->rec || q->rec->epoch >= b->epoch) return;
  q->lost |= b->reason == EPOCH_PROMOTED && members_missed_force(w, q->rec, b);
  if (q->state != WRITE_OK && q->relied > b->epoch) return; /* in doubt until a later epoch had committed it */
  bool promoted = b->reason == EPOCH_PROMOTED, sync = promoted && guarded(w, q, b->acks);
  q->lost |= promoted && !sync && guarded(w, q, w->plan.opt.acks) && !model_before(w, q->rec, b->rec);
  if (!sync && !handed_over(w, q, b)) return;
  w->st.guarded += sync;
  if (model_before(w, q->rec, b->rec)) return;
  world_violation(w, n, sync ? "sync survives promotions" : "a handover loses nothing",
                  "write %u, LSN %llu of epoch %llu, was acknowledged by n%d, and epoch %llu of n%d began without it",
                  q->id, (ull)q->lsn, (ull)q->rec->epoch, q->node, (ull)b->epoch, b->node);
}

static void must_not_be_in_doubt(struct world *w, struct sim_node *n, const struct wreq *q, const struct begun *b) {
  if (q->fenced_for == b->epoch && q->node == b->from)
    world_violation(w, n, "a switchover leaves no write in doubt",
                    "write %u, LSN %llu, was left in doubt when n%d handed over to epoch %llu of n%d", q->id,
                    (ull)q->lsn, q->node, (ull)b->epoch, b->node);
}

void epochs_fenced_in_doubt(struct world *w, struct sim_node *n, struct wreq *q) {
  struct engine_promise promise;
  engine_promised(n->e, &promise);
  q->fenced_for = promise.epoch;
  const struct begun *b = epochs_find(w, promise.epoch);
  if (b && b->at > q->at_ns) must_not_be_in_doubt(w, n, q, b);
}

void epochs_begun(struct world *w, struct sim_node *n, struct rec *r, uint32_t reason) {
  for (size_t i = 0; i < w->begun_n; i++) {
    const struct begun *b = &w->begun[i];
    if (b->epoch != r->epoch || b->rec == r) continue;
    bool never_was = b->node == n->idx && b->reason != EPOCH_PROMOTED && !(b->rec->durable & (1u << n->idx));
    /* The luck of an older copy: followers have to tell the two apart. */
    bool again = b->node == n->idx && n->relived && !model_before(w, b->rec, r);
    if (!never_was && !again) /* else: this node died before its record was on its disk, and nobody else has met it */
      world_violation(w, n, "one primary per epoch", "epoch %llu was begun by n%d already", (ull)r->epoch, b->node);
  }
  if (r->epoch < n->promised)
    world_violation(w, n, "a promise is kept", "it begins epoch %llu, promised is %llu", (ull)r->epoch,
                    (ull)n->promised);
  if (reason == EPOCH_PROMOTED && n->state == NODE_OPENING)
    world_violation(w, n, "who is promoted", "it opens as a primary of epoch %llu, nobody has promised it",
                    (ull)r->epoch);
  if (w->begun_n == w->begun_cap) {
    w->begun_cap = w->begun_cap ? 2 * w->begun_cap : 16;
    w->begun = realloc(w->begun, w->begun_cap * sizeof *w->begun);
  }
  struct begun *b = &w->begun[w->begun_n++];
  *b = (struct begun){.epoch = r->epoch, .at = w->now, .rec = r, .reason = reason, .node = n->idx, .from = -1};
  w->st.begun += reason == EPOCH_PROMOTED;
  b->acks = w->plan.opt.acks;
  if (reason == EPOCH_PROMOTED && w->plan.more_acks) {
    struct node_settings all = {.mode = (uint8_t)w->plan.opt.mode, .acks = (uint8_t)plan_acks(w, n->idx)};
    engine_known_careful(n->e, &all);
    b->acks = all.acks;
  }
  b->by_hand = n->asking && n->ask.promote;
  b->forced = b->by_hand && n->ask.opt.force;
  if (reason == EPOCH_PROMOTED) regions_begun(n, b);
  members_begun(n, b);
  lease_begun(w, n, r, reason);
  erasure_check_epochs(n);
  if (reason == EPOCH_PROMOTED && n->asking && n->ask.promote && n->ask.opt.handover) {
    const struct begun *before = epochs_find(w, r->parent->epoch);
    if (before && before->at < n->ask_ns) b->from = before->node; /* else promoted by itself meanwhile */
  }
  for (struct wreq *q = w->reqs; q; q = q->next) {
    must_have(w, n, q, b);
    must_not_be_in_doubt(w, n, q, b);
  }
}

void epochs_acked(struct world *w, struct sim_node *n, struct wreq *q) {
  for (size_t i = 0; i < w->begun_n; i++) must_have(w, n, q, &w->begun[i]);
  regions_acked(n, q);
  members_acked(n, q);
}

void epochs_relied(struct world *w, struct sim_node *n, struct wreq *q) {
  if (q->relied) return;
  q->relied = n->commit && n->commit->epoch ? n->commit->epoch : 1;
  epochs_acked(w, n, q);
}

bool epochs_twice(const struct world *w, uint64_t epoch) {
  unsigned times = 0;
  for (size_t i = 0; i < w->begun_n; i++) times += w->begun[i].epoch == epoch;
  return times > 1;
}

/* It joins somebody who has r, too, and from a checkpoint that ends before a hole in its own log: what the log has
 * behind that can't be taken over. */
static bool behind_hole(const struct world *w, const struct sim_node *n, const struct rec *r, const struct rec *to) {
  const struct sim_node *u = &w->node[n->dial_to];
  if (!u->tail || !model_before(w, r, u->tail)) return false;
  while (r && !model_before(w, r, to) && (!r->commits || r->held == n->held_stamp)) r = r->parent;
  return r && !model_before(w, r, to);
}

/* Its store had it, its log not any more, or nothing that leads there, and an operator has let the store go. */
static bool given_away(const struct world *w, const struct sim_node *n, const struct rec *r, const struct rec *to) {
  return n->told_rejoin && n->sealed && (r->held != n->held_stamp || behind_hole(w, n, r, to));
}

void epochs_dropped(struct world *w, struct sim_node *n, struct rec *tail, const struct rec *to) {
  for (struct rec *r = tail; r && !model_before(w, r, to); r = r->parent)
    if (given_away(w, n, r, to)) r->away |= (uint16_t)(1u << n->idx);
  for (struct rec *r = tail; r && !model_before(w, r, to); r = r->parent)
    for (uint32_t i = 0; i < r->commits; i++)
      if (r->who[i]->rec == r && guarded(w, r->who[i], w->plan.opt.acks) && !given_away(w, n, r, to))
        world_violation(w, n, "sync survives promotions", "write %u, LSN %llu, was acknowledged and is dropped",
                        r->who[i]->id, (ull)r->first_lsn + i);
  model_lets_go(w, tail, to, n->idx);
}

void epochs_reopened(struct world *w, struct sim_node *n) {
  for (struct wreq *q = w->reqs; q; q = q->next)
    q->lost |= (q->state == WRITE_OK || q->relied) && q->rec && q->rec->epoch < n->tail->epoch &&
               !model_before(w, q->rec, n->tail);
}
