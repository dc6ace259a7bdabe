/* Tracks the membership in each history, and checks the invariants of membership changes.
 *
 * The versions come from the blocks that primaries write, and the copies of a block from the simulated disks. The
 * quorums are computed here, so an error in the production code's counting cannot hide itself. */
#include "tests/sim/regions/sim_regions.h"

#include <stdlib.h>
#include <string.h>

#include "engine/role/removed.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* ---- quorums ---------------------------------------------------------------------------------- */

const struct sim_config *members_at(const struct world *w, const struct rec *r) {
  return r && r->config ? r->config : &w->members->first;
}

/* Returns the nodes of `set` that still have the data directory that the version names. */
static unsigned still_there(const struct world *w, const struct sim_config *c, unsigned set) {
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const bool same = c->version ? hash128_eq(&c->incarnation[i], &w->members->node[i].incarnation) : !w->node[i].wipes;
    if (!same) set &= ~(1u << i);
  }
  return set;
}

unsigned members_intact(const struct world *w, const struct sim_config *c) {
  return still_there(w, c, c->voters);
}

bool members_can_elect(const struct world *w, const struct sim_config *c, unsigned nodes) {
  if (c->ack_regions) return regions_can_elect(w, c, regions_listed(w, c), nodes);
  const unsigned voters = count_nodes(c->voters);
  const unsigned promises = c->mode == DW_ASYNC || voters <= c->acks ? 1 : voters - c->acks;
  return count_nodes(members_intact(w, c) & nodes) >= promises;
}

bool members_is_voter(const struct sim_node *n) {
  return members_intact(n->w, members_at(n->w, n->tail)) & node_bit(n);
}

bool members_removed(const struct sim_node *n) {
  return n->w->members && n->w->members->node[n->idx].removed;
}

/* The acknowledgements come from the request, because the block header is the production code's claim. */
bool members_waits_for_all_acks(const struct world *w, const struct wreq *q) {
  const struct sim_config *c = members_at(w, q->rec);
  const uint32_t acks = q->wo.acks % DW_ACK_REGIONS(1);
  return c->mode != DW_ASYNC && q->rec->need.mode == DW_SYNC && (!acks || acks >= c->acks);
}

bool members_waits_for_disks(const struct world *w, const struct wreq *q) {
  const struct block_need *need = &q->rec->need;
  return members_at(w, q->rec)->ack_regions || (need->durability == DW_DURABILITY_DISK && need->ack != DW_ACK_RECEIVED);
}

bool members_protects(const struct world *w, const struct wreq *q) {
  return members_waits_for_all_acks(w, q) && (members_waits_for_disks(w, q) || !(w->plan.power || w->plan.disk_errors));
}

bool members_missed_force(const struct world *w, const struct rec *r, const struct begun *b) {
  for (const struct sim_config *c = r->config; c && c->version; c = c->previous)
    if (c->record.forced && !model_before(w, c->rec, b->rec)) return true;
  return false;
}

static bool holds_record(const struct rec *r) {
  return r->config && r->config->rec == r;
}

/* A primary limits the writes that it inherits, or that precede a forced record, to the voters that remain. So
 * does one that continues without a region; regions_acked checks its answers. */
bool members_lowers(const struct sim_node *n, const struct rec *r) {
  const struct sim_members *m = n->w->members;
  return m && (m->any_forced || holds_record(r) || members_at(n->w, r)->since || r->epoch != n->tail->epoch);
}

/* ---- records ---------------------------------------------------------------------------------- */

static struct wreq *own_request(struct world *w, const struct sim_node *n) {
  struct wreq *q = calloc(1, sizeof *q);
  *q = (struct wreq){.w = w, .id = ++w->next_req, .node = n->idx, .state = WRITE_DOUBT, .next = w->reqs};
  return w->reqs = q;
}

struct wreq *members_upgrade(struct sim_node *n) {
  if (!n->w->members) return NULL;
  struct wreq *q = own_request(n->w, n);
  q->step = true;
  return q;
}

/* Returns the voters that the record names for its previous version. */
static unsigned read_entries(struct sim_node *n, struct sim_config *c) {
  unsigned old_voters = 0;
  for (uint32_t i = 0; i < c->record.count; i++) {
    const struct member_entry *e = &c->record.entry[i];
    if (e->state == DW_MEMBER_LEARNER) {
      c->learners |= 1u << (e->address[1] - '0');
      continue;
    }
    if (e->state == DW_MEMBER_REMOVED && !e->node_id) continue; /* a learner that never answered */
    if (e->node_id > n->w->plan.nodes)
      world_violation(n->w, n, "valid records", "version %llu lists the unknown node %llu", (ull)c->version,
                      (ull)e->node_id);
    const unsigned node = (unsigned)e->node_id - 1, bit = 1u << node;
    if (e->was_voter) old_voters |= bit;
    if (e->state == DW_MEMBER_VOTER) {
      if (c->voters & bit)
        world_violation(n->w, n, "valid records", "n%u has two votes in version %llu", node, (ull)c->version);
      c->voters |= bit;
      c->region[node] = regions_bit(e->region);
      c->incarnation[node] = e->incarnation;
    } else if (e->was_member && hash128_eq(&e->incarnation, &n->w->members->node[node].incarnation)) {
      c->leaving |= bit;
      c->incarnation[node] = e->incarnation;
    }
  }
  c->learners &= (1u << n->w->plan.nodes) - 1;
  return old_voters;
}

static void check_record(struct sim_node *n, const struct sim_config *c, unsigned old_voters) {
  const struct sim_config *old = c->previous;
  if (!n->w->members->check_rules) return;
  if (c->version != old->version + 1 || (old_voters != old->voters && !c->forced) || c->record.old_acks != old->acks ||
      (old->version && c->record.old_mode != old->mode) || c->rec->commits != 1)
    world_violation(n->w, n, "valid records",
                    "version %llu names the old voters %02x with acks %u, but follows version %llu with %02x and %u",
                    (ull)c->version, old_voters, c->record.old_acks, (ull)old->version, old->voters, old->acks);
  if (old->version && !old->commit_epoch && !c->forced)
    world_violation(n->w, n, "one pending record", "version %llu is written while version %llu is pending",
                    (ull)c->version, (ull)old->version);
}

static void add_record(struct sim_node *n, struct rec *r, const struct wal_op *op) {
  struct world *w = n->w;
  struct sim_members *m = w->members;
  struct sim_config *c = calloc(1, sizeof *c);
  c->next = m->configs;
  m->configs = c;
  if (member_record_decode(op->val, op->vlen, &c->record))
    world_violation(w, n, "valid records", "LSN %llu: %s", (ull)r->first_lsn, dw_last_error());
  c->previous = members_at(w, r->parent);
  c->rec = r;
  c->version = c->record.version;
  c->mode = (dw_mode)c->record.mode;
  c->acks = c->record.acks;
  c->ack_regions = c->record.regions.acks;
  c->since = c->record.regions.since;
  c->forced = c->record.forced;
  const unsigned old_voters = read_entries(n, c);
  world_trace(w, n, "writes version %llu at LSN %llu: voters %02x, learners %02x, mode %d, acks %u%s", (ull)c->version,
              (ull)r->first_lsn, c->voters, c->learners, (int)c->mode, c->acks, c->forced ? ", forced" : "");
  if (w->regions)
    world_trace(w, n, "its voters are in the regions %x %x %x %x %x, ack-regions %u, continue since %llu", c->region[0],
                c->region[1], c->region[2], c->region[3], c->region[4], c->ack_regions, (ull)c->since);
  check_record(n, c, old_voters);
  if (c->forced && r->config && !r->config->commit_epoch) r->config->forced = true;
  r->config = c;
  m->any_forced |= c->forced;
  w->st.records++;
  members_aim(n, c->voters & ~c->previous->voters);
}

static bool is_key(const struct wal_op *op, const char *name) {
  return op->key[0] == NS_MEMBERS && op->klen == strlen(name) + 1 && memcmp(op->key + 1, name, op->klen - 1) == 0;
}

struct wreq *members_own_commit(struct sim_node *n, struct rec *r, const struct wal_commit *c) {
  struct wal_op op;
  for (size_t off = 0; n->w->members && body_next_op(c->body, c->body_bytes, &off, &op) == DW_OK;) {
    if (is_key(&op, "record"))
      add_record(n, r, &op);
    else if (!is_key(&op, "committed"))
      continue;
    else if (r->config && !r->config->confirmation)
      r->config->confirmation = r;
    struct wreq *q = own_request(n->w, n);
    q->newer = true;
    return q;
  }
  return NULL;
}

/* ---- commits and promotions ------------------------------------------------------------------- */

static void check_epoch_has(struct sim_node *n, const struct sim_config *c, const struct begun *b) {
  if (!n->w->members->check_rules || b->reason != EPOCH_PROMOTED || b->outside) return;
  if (c->forced || !c->commit_epoch || c->commit_epoch >= b->epoch || model_before(n->w, c->rec, b->rec)) return;
  if (members_missed_force(n->w, c->rec, b)) return;
  world_violation(n->w, n, "a committed record survives", "epoch %llu of n%d began without version %llu at LSN %llu",
                  (ull)b->epoch, b->node, (ull)c->version, (ull)c->rec->first_lsn);
}

static void count_change(struct world *w, const struct sim_config *c) {
  const struct sim_config *old = c->previous;
  w->st.changes++;
  w->st.changes_forced += c->record.forced;
  w->st.votes += (c->voters & ~old->voters) != 0;
  w->st.removals += (old->voters & ~c->voters) != 0;
  w->st.replacements += (members_intact(w, c) & old->voters & ~members_intact(w, old)) != 0;
  w->st.acks_changes += c->acks != old->acks;
  w->st.mode_changes += c->mode != old->mode;
}

void members_committed(struct sim_node *n, const struct rec *r) {
  if (!holds_record(r)) return;
  struct world *w = n->w;
  struct sim_config *c = r->config;
  const unsigned copies = r->durable & (r->kept | r->away), leaving = still_there(w, c, c->leaving);
  const unsigned excused = c->previous->mode == DW_ASYNC ? leaving : 0;
  c->commit_epoch = n->tail->epoch;
  world_trace(w, n, "commits version %llu, which is durable on %02x", (ull)c->version, copies);
  if (w->members->check_rules && !c->forced && !(c->previous->since && regions_covers(w, r)) &&
      members_can_elect(w, c->previous, ~(copies | excused)))
    world_violation(w, n, "record quorum",
                    "version %llu is committed and durable on %02x, but the rest of the old voters %02x can elect a "
                    "primary",
                    (ull)c->version, copies, c->previous->voters);
  for (size_t i = 0; i < w->begun_n; i++) check_epoch_has(n, c, &w->begun[i]);
  for (unsigned i = 0; i < w->plan.nodes; i++) w->members->node[i].removed |= (leaving >> i) & 1;
  count_change(w, c);
  members_aim(n, c->learners | (c->voters & ~c->previous->voters));
}

void members_acked(struct sim_node *n, const struct wreq *q) {
  struct world *w = n->w;
  if (!w->members || !w->members->check_rules || !q->rec || !members_protects(w, q)) return;
  const struct sim_config *c = members_at(w, q->rec);
  const unsigned copies = q->rec->kept | q->rec->away;
  if (!(c->since && regions_covers(w, q->rec)) && members_can_elect(w, c, ~copies))
    world_violation(w, n, "write quorum",
                    "write %u is acknowledged and stored on %02x, but the rest of the voters %02x of version %llu can "
                    "elect a primary",
                    q->id, copies, c->voters, (ull)c->version);
}

/* A node that is down or in the middle of an event may have promised since the simulator last looked. */
static unsigned may_have_promised(const struct world *w, uint64_t epoch) {
  unsigned nodes = 0;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_node *n = &w->node[i];
    if (n->promised >= epoch || !node_up(n) || n->on_stack) nodes |= 1u << i;
  }
  return nodes;
}

/* Before the first membership record, the last primary needs no promise from a node that has no data. */
static unsigned without_data(const struct world *w) {
  unsigned nodes = 0;
  for (unsigned i = 0; i < w->plan.nodes; i++) {
    const struct sim_node *n = &w->node[i];
    struct engine_positions pos;
    if (!node_up(n) || n->on_stack) continue;
    engine_positions(n->e, &pos);
    if (pos.tail.epoch == 0) nodes |= 1u << i;
  }
  return nodes;
}

static void check_promises(struct sim_node *n, const struct sim_config *c, uint64_t epoch) {
  const unsigned promised = may_have_promised(n->w, epoch) | (c->version ? 0 : without_data(n->w));
  if (!(c->since ? regions_can_elect(n->w, c, regions_claimed(n, c, epoch), promised)
                 : members_can_elect(n->w, c, promised)))
    world_violation(n->w, n, "promise quorum",
                    "epoch %llu begins with promises from %02x, but version %llu has the voters %02x and acks %u",
                    (ull)epoch, promised, (ull)c->version, c->voters, c->acks);
}

void members_begun(struct sim_node *n, struct begun *b) {
  struct world *w = n->w;
  if (!w->members || b->reason != EPOCH_PROMOTED) return;
  const struct sim_config *c = members_at(w, b->rec);
  const bool pending = c->version && !c->commit_epoch;
  w->st.promoted_pending += pending || (c->version && !engine_membership_committed(n->e, c->rec->last_lsn));
  b->outside = members_removed(n) && c->mode == DW_ASYNC;
  w->st.promoted_removed += b->outside;
  if (!w->members->check_rules) return;
  if (w->members->node[n->idx].knows_removed || !(members_intact(w, c) & node_bit(n)))
    world_violation(w, n, "only voters are promoted",
                    "it begins epoch %llu, but is removed or not a voter of version %llu", (ull)b->epoch,
                    (ull)c->version);
  if (!b->forced) check_promises(n, c, b->epoch);
  if (!b->forced && pending && !c->forced) check_promises(n, c->previous, b->epoch);
  for (const struct sim_config *old = w->members->configs; old; old = old->next) check_epoch_has(n, old, b);
}

/* ---- nodes ------------------------------------------------------------------------------------ */

static bool same_record(const struct member_record *a, const struct member_record *b) {
  struct buf x = {0}, y = {0};
  const bool same = member_record_encode(a, &x) == DW_OK && member_record_encode(b, &y) == DW_OK && x.len == y.len &&
                    memcmp(x.data, y.data, x.len) == 0;
  buf_free(&x);
  buf_free(&y);
  return same;
}

static void check_newest_record(struct sim_node *n, const struct sim_config *c) {
  struct sim_members *m = n->w->members;
  struct sim_member *me = &m->node[n->idx];
  const uint64_t changes = engine_quorum_changes(n->e);
  if (me->checked == c && me->checked_changes == changes && me->checked_life == n->life) return;
  me->checked = c;
  me->checked_changes = changes;
  me->checked_life = n->life;
  dw_lsn lsn = 0;
  const bool has = engine_membership_get(n->e, &m->scratch, &lsn);
  const bool same = has && c->version && (lsn ? lsn == c->rec->last_lsn : c->commit_epoch != 0) &&
                    same_record(&m->scratch, &c->record);
  if (has ? !same : c->version != 0)
    world_violation(n->w, n, "newest record", "it uses version %llu from LSN %llu, but its log ends with version %llu",
                    has ? (ull)m->scratch.version : 0, (ull)lsn, (ull)c->version);
}

void members_check_node(struct sim_node *n) {
  struct world *w = n->w;
  if (!w->members) return;
  struct sim_member *me = &w->members->node[n->idx];
  const struct sim_config *c = members_at(w, n->tail);
  if (hash128_zero(&me->incarnation)) {
    struct engine_identity id;
    engine_identity(n->e, &id);
    me->incarnation = id.incarnation;
  }
  if (n->on_stack) return;
  if (n->openings && (w->plan.disk_errors || w->plan.full)) me->knows_removed = false; /* it may not have been stored */
  me->knows_removed |= engine_removed(n->e);
  if (!w->members->check_rules) return;
  check_newest_record(n, c);
  if (c->version && !c->commit_epoch && engine_membership_committed(n->e, c->rec->last_lsn))
    world_violation(w, n, "newest record", "it treats the pending version %llu as committed", (ull)c->version);
  if (me->knows_removed && !(me->removed && engine_removed(n->e)))
    world_violation(w, n, "removed nodes",
                    me->removed ? "it has forgotten its removal" : "it reports a removal that is not committed");
  if (still_there(w, c, c->leaving) & node_bit(n))
    world_violation(w, n, "removed nodes", "it has received version %llu, which removes it", (ull)c->version);
  const struct begun *b = w->st.promoted_removed && n->tail ? epochs_find(w, n->tail->epoch) : NULL;
  if (b && b->outside && !me->removed)
    world_violation(w, n, "removed nodes", "it follows epoch %llu of the removed n%d", (ull)b->epoch, b->node);
}

void members_wiped(struct sim_node *n) {
  if (!n->w->members) return;
  struct sim_member *me = &n->w->members->node[n->idx];
  *me = (struct sim_member){.off_until_ns = me->off_until_ns};
}
