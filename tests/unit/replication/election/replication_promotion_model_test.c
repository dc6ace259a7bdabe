/* The promotion machine (replication/election/promotion.h) as a model, in which several candidates, nodes that crash
 * and messages that get lost, overtake each other or come twice try to lose an acknowledged write. */
#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/election/promotion.h"
#include "tests/sim/sim_rand.h"
#include "tests/support/check_main.h"

#define MS 1000000ull

/* Nodes with logs of single entries. Whoever is primary sends its log; who takes it acknowledges what it has made
 * durable, with the epoch of its end. Entry: its epoch and a number that no other entry has. */
#define NODES 5
#define ENTRIES 40
#define NET 96

struct log {
  unsigned n;
  uint64_t epoch[ENTRIES]; /* an epoch's record is an entry, too */
  uint32_t what[ENTRIES];
};
struct member {
  struct log log, durable; /* durable: what a crash leaves */
  uint64_t promised, promised_to;
  bool up, leads, asks;
  uint64_t epoch;        /* leads: this one */
  unsigned acked[NODES]; /* of others, in this epoch */
  unsigned committed;
  struct promotion p;
  uint64_t question[NODES]; /* id of the open one, per peer; 0: none */
  uint64_t since;
};
struct letter {
  enum { ASK, ANSWER, COPY, ACK } kind;
  unsigned from, to;
  uint64_t id, epoch;
  unsigned n;
  enum fence_what what;
  struct wal_pos pos;
  struct msg_fenced m;
  struct log log;
};
struct begin {
  uint64_t epoch;
  struct log log;
};
static struct model {
  struct rng r;
  unsigned nodes;
  uint32_t acks, next;
  uint64_t now, id, seed;
  struct member node[NODES];
  struct letter net[NET];
  unsigned letters;
  struct {
    uint32_t what;
    uint64_t epoch;
  } safe[4000]; /* acknowledged */
  unsigned safes;
  struct begin begins[200];
  unsigned begun, refused;
} M;

static struct wal_pos end_of(const struct log *l) {
  return (struct wal_pos){.lsn = l->n, .epoch = l->n ? l->epoch[l->n - 1] : 0};
}
static bool holds(const struct log *l, uint32_t what) {
  for (unsigned i = 0; i < l->n; i++)
    if (l->what[i] == what) return true;
  return false;
}
static void post(const struct letter *l) {
  if (M.letters < NET) M.net[M.letters++] = *l; /* else lost */
}
static unsigned peer_of(unsigned i, unsigned k) { /* the k-th peer of node i */
  return k < i ? k : k + 1;
}

static void must_hold(uint32_t what, const struct begin *b) {
  ck_assert_msg(holds(&b->log, what), "seed %llu: entry %u was acknowledged, epoch %llu begins without it",
                (unsigned long long)M.seed, what, (unsigned long long)b->epoch);
}

static void append(struct member *n, uint64_t epoch) {
  n->log.epoch[n->log.n] = epoch;
  n->log.what[n->log.n++] = ++M.next;
}

static void begin(struct member *n) {
  n->leads = true;
  n->epoch = promotion_epoch(&n->p);
  n->committed = 0;
  memset(n->acked, 0, sizeof n->acked);
  struct begin *b = &M.begins[M.begun++];
  *b = (struct begin){n->epoch, n->log};
  for (unsigned i = 0; i < M.safes; i++)
    if (M.safe[i].epoch < b->epoch) must_hold(M.safe[i].what, b);
  append(n, n->epoch);
  n->durable = n->log;
  promotion_begun(&n->p, DW_OK, "", M.now);
}

/* What the driver does between turns: carries out what the machine wants. */
static void drive(unsigned i) {
  struct member *n = &M.node[i];
  enum fence_what what;
  if (!n->asks) return;
  promotion_tick(&n->p, M.now);
  if (promotion_next(&n->p) == PROMOTION_PROMISE_SELF) {
    uint64_t e = promotion_epoch(&n->p);
    bool fine = e > n->promised && e > end_of(&n->log).epoch;
    n->durable = n->log;
    if (fine) n->promised = e, n->promised_to = i + 1;
    struct promotion_self self = {.durable = end_of(&n->log), .promised_epoch = n->promised};
    promotion_promised(&n->p, fine ? DW_OK : DW_FENCED, "promised", &self, M.now);
  }
  for (unsigned k = 0; k + 1 < M.nodes; k++) {
    if (!promotion_wants(&n->p, k, &what)) continue;
    promotion_asked(&n->p, k);
    n->question[k] = ++M.id;
    post(&(struct letter){.kind = ASK,
                          .from = i,
                          .to = peer_of(i, k),
                          .id = M.id,
                          .what = what,
                          .pos = end_of(&n->log),
                          .epoch = what == FENCE_PROMISE || what == FENCE_BEGUN ? promotion_epoch(&n->p) : 0});
  }
  if (promotion_next(&n->p) == PROMOTION_BEGIN) {
    if (n->promised == promotion_epoch(&n->p) && M.begun < 200 && n->log.n < ENTRIES)
      begin(n);
    else
      promotion_begun(&n->p, DW_FENCED, "promised elsewhere", M.now);
  }
  if (promotion_settled(&n->p) && (n->leads || promotion_next(&n->p) == PROMOTION_FAILED)) n->asks = false;
}

/* replication/node/role/fence.c in short. */
static void asked(struct member *n, const struct letter *l) {
  struct msg_fenced m = {.node_id = l->to + 1, .has_data = n->log.n != 0, .role = n->leads ? DW_PRIMARY : DW_FOLLOWER};
  struct wal_pos end = end_of(&n->log);
  if (l->what == FENCE_PROMISE) {
    bool fine = n->log.n && !promotion_has_more(&end, &l->pos) && l->epoch > end.epoch &&
                (l->epoch > n->promised || (l->epoch == n->promised && l->from + 1 == n->promised_to));
    m.verdict = fine ? FENCE_PROMISED : FENCE_REFUSED;
    M.refused += !fine;
    if (fine) {
      n->promised = l->epoch;
      n->promised_to = l->from + 1;
      n->durable = n->log;
      n->leads = false;
      if (n->asks) promotion_beaten(&n->p, l->epoch, l->from + 1);
      n->asks = false;
    }
  }
  m.durable = end_of(&n->log);
  m.priority = 100;
  m.promised_epoch = n->promised;
  m.promised_node = n->promised_to;
  post(&(struct letter){.kind = ANSWER, .from = l->to, .to = l->from, .id = l->id, .m = m});
}

static void answered(struct member *n, const struct letter *l) {
  unsigned k = l->from < l->to ? l->from : l->from - 1;
  if (!n->asks || n->question[k] != l->id) return; /* fencer.c: an answer to no question */
  n->question[k] = 0;
  promotion_answer(&n->p, k, &l->m, M.now);
}

/* A stream in one letter: the primary's whole log. */
static void copied(struct member *n, const struct letter *l) {
  struct wal_pos end = end_of(&n->log), theirs = end_of(&l->log);
  if (n->leads || n->asks || l->epoch < n->promised || l->epoch < end.epoch) return;
  if (promotion_has_more(&end, &theirs) || (end.epoch == theirs.epoch && end.lsn > theirs.lsn)) return;
  n->log = l->log;
  if (rng_percent(&M.r, 70)) n->durable = n->log; /* else later, or never */
  post(&(struct letter){
      .kind = ACK, .from = l->to, .to = l->from, .n = n->durable.n, .epoch = end_of(&n->durable).epoch});
}

static void acked(struct member *n, const struct letter *l) {
  if (!n->leads || l->epoch < n->epoch) return; /* shipper_input.c: of an earlier epoch nothing counts */
  if (l->n > n->acked[l->from]) n->acked[l->from] = l->n;
  for (; n->committed < n->log.n; n->committed++) {
    unsigned have = 0;
    for (unsigned i = 0; i < M.nodes; i++) have += n->acked[i] > n->committed;
    if (have < M.acks || n->durable.n <= n->committed) return;
    uint32_t what = n->log.what[n->committed];
    for (unsigned b = 0; b < M.begun; b++)
      if (M.begins[b].epoch > n->epoch) must_hold(what, &M.begins[b]);
    if (M.safes < 4000) M.safe[M.safes].epoch = n->epoch, M.safe[M.safes++].what = what;
  }
}

static void deliver(void) {
  if (!M.letters) return;
  unsigned at = (unsigned)rng_below(&M.r, M.letters);
  struct letter l = M.net[at];
  if (!rng_percent(&M.r, 10)) M.net[at] = M.net[--M.letters]; /* else once more */
  struct member *n = &M.node[l.to];
  if (!n->up || rng_percent(&M.r, 10)) return;
  switch (l.kind) {
  case ASK: asked(n, &l); break;
  case ANSWER: answered(n, &l); break;
  case COPY: copied(n, &l); break;
  case ACK: acked(n, &l); break;
  }
  if (n->leads && n->log.n > ENTRIES - 2) M.letters = 0; /* full: nothing more happens in this run */
}

static void candidate(unsigned i) {
  struct member *n = &M.node[i];
  if (!n->up || n->leads || n->asks || !n->log.n) return;
  struct promotion_config cfg = {.node_id = i + 1,
                                 .peers = M.nodes - 1,
                                 .mode = DW_SYNC,
                                 .acks = M.acks,
                                 .timeout_ns = 100,
                                 .draw = (uint32_t)rng_next(&M.r)};
  struct promotion_self self = {.durable = end_of(&n->log), .promised_epoch = n->promised};
  memset(n->question, 0, sizeof n->question);
  n->asks = true;
  promotion_start(&n->p, &cfg, &self, M.now);
}

static void crash(struct member *n) {
  n->up = !n->up;
  n->log = n->durable;
  n->leads = n->asks = false; /* it comes back as a follower; an old primary has to be promoted again */
}

static void model_step(void) {
  unsigned i = (unsigned)rng_below(&M.r, M.nodes);
  struct member *n = &M.node[i];
  M.now++;
  switch (rng_below(&M.r, 40)) {
  case 0: candidate(i); break;
  case 1:
    if (!n->up || rng_percent(&M.r, 20)) crash(n);
    break;
  case 2:
    if (n->asks) promotion_unreachable(&n->p, rng_below(&M.r, M.nodes - 1), "cut", M.now);
    break;
  case 3:
  case 4:
  case 5:
    if (n->leads && n->log.n < ENTRIES) {
      append(n, n->epoch);
      if (rng_percent(&M.r, 90)) n->durable = n->log;
    }
    break;
  case 6:
  case 7:
  case 8:
  case 9:
    if (n->leads && n->durable.n == n->log.n)
      post(&(struct letter){.kind = COPY,
                            .from = i,
                            .to = peer_of(i, (unsigned)rng_below(&M.r, M.nodes - 1)),
                            .epoch = n->epoch,
                            .log = n->log});
    break;
  default: deliver();
  }
  for (unsigned k = 0; k < M.nodes; k++) drive(k);
}

START_TEST(no_two_candidates_ever_part_what_was_acknowledged) {
  unsigned begun = 0, safes = 0, refused = 0, contested = 0;
  for (uint64_t seed = 1; seed <= 3000; seed++) {
    memset(&M, 0, sizeof M);
    M.seed = seed;
    M.r = rng_make(seed, 1);
    M.nodes = 2 + (unsigned)rng_below(&M.r, NODES - 1);
    M.acks = 1 + (uint32_t)rng_below(&M.r, M.nodes - 1);
    for (unsigned i = 0; i < M.nodes; i++) {
      struct member *n = &M.node[i];
      n->up = true;
      n->log.epoch[0] = 1;
      n->log.what[0] = M.next = 1;
      n->log.n = 1;
      n->durable = n->log;
    }
    for (int step = 0; step < 1500; step++) model_step();
    begun += M.begun, safes += M.safes, refused += M.refused;
    for (unsigned i = 0, two = 0; i < M.nodes; i++) contested += M.node[i].leads && two++;
  }
  /* The model is worth something only if all of it happens. */
  ck_assert_msg(begun > 5000 && safes > 20000 && refused > 1000 && contested > 10,
                "%u epochs, %u writes, %u refusals, %u rivals", begun, safes, refused, contested);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replication_promotion_model");
  TCase *t = tcase_create("model");
  tcase_set_timeout(t, 120);
  tcase_add_test(t, no_two_candidates_ever_part_what_was_acknowledged);
  suite_add_tcase(s, t);
  return check_main(s);
}
