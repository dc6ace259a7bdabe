/* Follows the commits of erasures. The workload of these worlds deletes nothing, so every delete is an erasure's. The
 * model takes those deletes into its state, against which all reads are checked. */
#include <stdlib.h>
#include <string.h>

#include "engine/erasure/record.h"
#include "tests/sim/erasure/sim_erasure.h"
#include "tests/sim/membership/sim_members.h"

typedef unsigned long long ull;

static struct wreq *own_request(struct world *w, const struct sim_node *n) {
  struct wreq *q = calloc(1, sizeof *q);
  *q = (struct wreq){.w = w, .id = ++w->next_req, .node = n->idx, .state = WRITE_DOUBT, .next = w->reqs};
  return w->reqs = q;
}

struct wreq *erasure_upgrade(struct sim_node *n) {
  struct wreq *q = own_request(n->w, n);
  q->step = true;
  return q;
}

static void take_delete(struct sim_node *n, struct rec *r, const struct wal_op *op) {
  const struct sim_erasure *x = n->w->erasures->node[n->idx].erasure;
  const unsigned key = op->klen == 4 ? (op->key[2] - (unsigned)'0') * 10 + op->key[3] - '0' : SIM_KEYS;
  if (!x || x->rec || !erasure_covers(x, key))
    world_violation(n->w, n, "an erasure spares other data", "the block at LSN %llu deletes %.*s %s", (ull)r->first_lsn,
                    (int)op->klen - 1, op->key + 1, x && !x->rec ? "for an erasure of other keys" : "after the record");
  r->state[key] = 0;
}

static bool is_known(const struct world *w, const char *id) {
  for (const struct sim_erasure *x = w->erasures->all; x; x = x->next)
    if (strcmp(x->id, id) == 0) return true;
  return false;
}

static void take_record(struct sim_node *n, struct rec *r, const struct erasure *record) {
  struct world *w = n->w;
  struct sim_erasure *x = w->erasures->node[n->idx].erasure;
  char id[DW_ERASURE_ID_BYTES];
  hash128_hex(&record->id, id);
  world_trace(w, n, "writes stage %d of the erasure at LSN %llu", (int)record->stage, (ull)record->recorded_lsn);
  if (is_known(w, id)) return;
  if (!x) world_violation(w, n, "atomicity", "LSN %llu records an erasure that nobody asked for", (ull)r->first_lsn);
  memcpy(x->id, id, sizeof id);
  x->rec = r;
  x->lsn = record->recorded_lsn;
  w->st.erasures++;
  for (unsigned key = 0; key < SIM_KEYS; key++)
    if (erasure_covers(x, key) && r->state[key])
      world_violation(w, n, "an erasure deletes its keys", "k%02u still exists at the record, LSN %llu", key,
                      (ull)x->lsn);
}

struct wreq *erasure_own_commit(struct sim_node *n, struct rec *r, const struct wal_commit *c) {
  struct erasure record;
  struct wal_op op;
  bool deletes = false, system = false, has_record = false;
  for (size_t off = 0; n->w->erasures && body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;) {
    if (op.key[0] == NS_USER && op.type != OP_DELETE) return NULL;
    if (op.key[0] == NS_USER) take_delete(n, r, &op);
    deletes |= op.key[0] == NS_USER;
    system |= op.key[0] == NS_ERASURES;
    if (op.key[0] == NS_ERASURES && op.type == OP_PUT && !has_record)
      has_record = erasure_decode(op.val, op.vlen, &record) == DW_OK;
  }
  if (!deletes && !system) return NULL;
  if (has_record) take_record(n, r, &record);
  struct wreq *q = own_request(n->w, n);
  q->newer = system;
  return q;
}

/* A forced promotion or change of members gives up the guarantee, also for the epochs that follow it. */
static bool was_forced(const struct world *w) {
  for (size_t i = 0; i < w->begun_n; i++)
    if (w->begun[i].forced) return true;
  return w->members && w->members->any_forced;
}

void erasure_check_epochs(struct sim_node *n) {
  struct world *w = n->w;
  if (!w->erasures || was_forced(w)) return;
  for (const struct sim_erasure *x = w->erasures->all; x; x = x->next)
    for (const struct begun *b = w->begun; x->acknowledged && b < w->begun + w->begun_n; b++)
      if (b->reason == EPOCH_PROMOTED && !b->outside && b->epoch > x->rec->epoch && !model_before(w, x->rec, b->rec))
        world_violation(w, n, "an erasure survives promotions",
                        "the erasure at LSN %llu of epoch %llu returned OK, and epoch %llu of n%d began without it",
                        (ull)x->lsn, (ull)x->rec->epoch, (ull)b->epoch, b->node);
}
