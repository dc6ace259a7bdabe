/* Who may write here: promises, fencing, promotion and demotion, in place.
 *
 *               dw_open PRIMARY                      promise of a newer epoch
 *                     |                             +------------------------+
 *                     v                             |                        v
 *   FOLLOWER --engine_promote--> PRIMARY -----------+                 PRIMARY, fenced
 *      ^                            |                                       | acknowledges nothing,
 *      +-------- engine_demote -----+---------------------------------------+ commit_lsn stands still
 *
 * A promise is durable (NODE) before it is answered and before it has any effect; from then on a primary of a lower
 * epoch is fenced, also when it is opened again. Readers, iterators and the store know nothing of all this: a role is a
 * question of who may append to the log and who decides commit_lsn.
 *
 * Why a promoted node keeps everything that its log holds, and what then still waits for acknowledgements:
 * docs/internals/decisions/0007-epochs-promises-promotion.md.
 */
#include "engine/apply/apply_listeners.h"
#include "engine/role/role.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/apply/apply.h"
#include "engine/clock/cluster_time.h"
#include "engine/commit/commit_gate_run.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/encryption/encryption.h"
#include "engine/role/removed.h"
#include "engine/role/epochs.h"
#include "engine/role/successor_check.h"
#include "engine/role/withhold.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

/* What a block above commit_lsn waits for. ours: this node had it as the primary that it goes on as. So what needed no
 * followers, or not for ever, may have been answered and read here, and settings that ask for more come too late. */
static struct block_need tail_need(const dw_engine *e, const struct block_header *h, bool ours) {
  const struct commit_defaults usual = live_commit_defaults(&e->tuned);
  struct block_need need = h->need;
  if (need.from_default)
    need = (struct block_need){.mode = (uint8_t)usual.mode,
                               .ack = (uint8_t)usual.ack,
                               .acks = (uint16_t)(usual.mode == DW_ASYNC ? 0 : quorum_acks_at(e, h->first_lsn)),
                               .from_default = true};
  if (ours && need.mode > h->need.mode) need = h->need;
  /* A voter that a later record removes never receives this primary's epoch, so it cannot acknowledge the block. */
  const uint32_t voters = engine_voters(e);
  if (quorum_is_newer(e, h->first_lsn) && need.acks >= voters) need.acks = (uint16_t)(voters - 1);
  need.durability = DW_DURABILITY_OS; /* recovery synced it */
  return need;
}

/* What the log holds beyond what is applied, as a primary has to know it that takes it over. */
struct log_tail {
  bool ours;               /* see tail_need */
  bool semi_sync;          /* some of it: there it matters */
  struct commit_gate gate; /* its blocks as entries; nothing else of it is used */
  struct epoch_list epochs;
  uint64_t bytes;
};

static void tail_free(struct log_tail *t) {
  gate_free(&t->gate);
  free(t->epochs.records);
}

static int tail_add(const dw_engine *e, struct log_tail *t, const struct wal_block *block) {
  const struct block_header *h = &block->h;
  if (h->kind == BLOCK_EPOCH) {
    struct epoch_record rec;
    int rc = epoch_record_decode(block->bytes + WAL_BLOCK_HEADER_BYTES, h->stored_bytes, &rec);
    if (rc == DW_OK) rc = epochs_reserve(&t->epochs, 1);
    if (rc == DW_OK) epochs_add(&t->epochs, &rec);
    return rc;
  }
  int rc = gate_reserve(&t->gate, 1);
  if (rc) return rc;
  gate_push(&t->gate, &(struct gate_entry){.last_lsn = block_last_lsn(h),
                                           .commits = h->commit_count,
                                           .need = tail_need(e, h, t->ours),
                                           .membership = quorum_gates(e, h)});
  t->bytes += block_total_bytes(h);
  t->semi_sync |= h->need.mode == DW_SEMI_SYNC;
  return DW_OK;
}

static void forget_tail(dw_engine *e) {
  EACH_MODULE(m) if (m->forget_tail) m->forget_tail(e);
}

/* From the disk, perhaps, and as much as was not committed: without mu, the apply role held or nobody else about. Makes
 * room for what tail_enter and one more epoch need. */
static int tail_read(dw_engine *e, struct log_tail *t) {
  struct wal_cursor *cursor;
  struct wal_block *block;
  forget_tail(e);
  int rc = wal_cursor_open(e->wal, &e->applied, &cursor);
  if (rc) return rc;
  while (rc == DW_OK && (rc = wal_cursor_next(cursor, UINT64_MAX, &block)) == DW_OK) {
    rc = tail_add(e, t, block);
    EACH_MODULE(m) if (rc == DW_OK && m->read_tail) rc = m->read_tail(e, block);
    e->tenure.tail_features |= block->h.flags;
    wal_block_unref(block);
  }
  wal_cursor_close(cursor);
  if (rc != DW_NOT_FOUND) return rc;
  pthread_mutex_lock(&e->mu);
  rc = epochs_reserve(&e->epochs, t->epochs.count + 1);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

/* Puts it before the gate, which has no entries. Followers have their time from now on, however long the disk took
 * since the tail was read. mu held, or nobody else about. */
static void tail_enter(dw_engine *e, struct log_tail *t) {
  commit_take_tail(e, &t->gate, t->ours);
  for (size_t i = 0; i < t->epochs.count; i++) epochs_add(&e->epochs, &t->epochs.records[i]);
  e->unapplied_bytes += t->bytes;
  stir(e);
  if (e->gate.degraded_commits)
    engine_log(e, DW_LOG_WARN,
               "%llu commits at the end of the log may have been confirmed to clients without the required follower "
               "acknowledgements; they are kept and counted as degraded semi-sync commits",
               (ull)e->gate.degraded_commits);
  if (e->gate.count)
    engine_log(e, DW_LOG_WARN, "%llu commits above commit_lsn %llu are pending until followers acknowledge them",
               (ull)(e->gate.written - e->gate.commit), (ull)e->gate.commit);
}

/* Who began the last epoch of this log; 0: unknown, its record was trimmed or can't be read here (then opening says
 * why). */
static int last_owner(dw_engine *e, uint64_t epoch, uint64_t *owner) {
  struct wal_cursor *c;
  struct wal_block *b;
  const struct epoch_record *last = e->epochs.count ? &e->epochs.records[e->epochs.count - 1] : NULL;
  *owner = last ? last->node_id : 0;
  if (last && last->epoch == epoch) return DW_OK; /* the store has it: the log need not be read for it */
  int rc = wal_cursor_open(e->wal, &e->applied, &c);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  while ((rc = wal_cursor_next(c, UINT64_MAX, &b)) == DW_OK) {
    struct epoch_record rec;
    if (epochs_of_block(b, &rec)) *owner = rec.node_id;
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* Does it go on as the primary that it was? Not after it has followed, nor where a newer epoch was promised. */
static int same_primary(dw_engine *e, bool *same) {
  uint64_t owner;
  int rc = last_owner(e, e->tenure.epoch, &owner);
  *same = rc == DW_OK && owner == e->node.node_id && !e->node.follows && e->node.promised_epoch <= e->tenure.epoch;
  return rc;
}

int role_queue_tail(dw_engine *e) {
  struct log_tail tail = {0};
  int rc = same_primary(e, &tail.ours);
  if (rc == DW_OK) rc = tail_read(e, &tail);
  if (rc == DW_OK && tail.ours && tail.semi_sync && role_has_successor(e)) {
    tail_free(&tail);
    tail = (struct log_tail){0};
    rc = tail_read(e, &tail);
  }
  if (rc == DW_OK) tail_enter(e, &tail);
  tail_free(&tail);
  return rc;
}

/* ---- fencing -------------------------------------------------------------------------------- */

int role_refuse_fenced(const dw_engine *e, const char *what) {
  return dw_fail(DW_FENCED, "%s: epoch=%llu primary=%s", what, (ull)e->node.promised_epoch,
                 e->tenure.fence_address[0] ? e->tenure.fence_address : "unknown");
}

/* How long writes wait for the new primary after a switchover has fenced this one. */
#define SUCCESSOR_NS 2000000000ull

/* True if fencing would leave a write in doubt. mu held. */
static bool writes_in_progress(const dw_engine *e) {
  return e->writers.log_busy || e->writers.pending.head || e->writers.lingering.head;
}

static void stop_acknowledging(dw_engine *e) {
  e->tenure.fenced = true;
  atomic_store_explicit(&e->commit_lsn, UINT64_MAX, memory_order_release);
}

void role_fail_writes(dw_engine *e, const char *what, struct request_list *done) {
  char why[160];
  role_refuse_fenced(e, what);
  dw_error_copy(why, sizeof why);
  pipeline_fail_all(e, DW_FENCED, why, done);
}

/* From here on nothing is acknowledged. mu held. */
static void cease(dw_engine *e, const char *what, struct request_list *done) {
  stop_acknowledging(e);
  e->tenure.paused_until_ns = 0;
  role_fail_writes(e, what, done);
  pipeline_wake_queuers(e);
  pipeline_moved(e);
}

/* By a promise. mu held. */
static void fence(dw_engine *e, struct request_list *done) {
  e->tenure.handed_over = e->tenure.paused_until_ns && !writes_in_progress(e);
  engine_log(e, e->tenure.handed_over ? DW_LOG_INFO : DW_LOG_ERROR,
             "fenced: this node promised epoch %llu to node %llu (%s), and its own epoch is %llu. It no longer "
             "acknowledges writes",
             (ull)e->node.promised_epoch, (ull)e->node.promised_node,
             e->tenure.fence_address[0] ? e->tenure.fence_address : "address unknown", (ull)e->tenure.epoch);
  if (!e->tenure.handed_over) {
    cease(e, "this primary is fenced", done);
    return;
  }
  /* The queued writes stay until this node follows its successor. A client that retries then finds a primary. */
  stop_acknowledging(e);
  e->tenure.paused_until_ns = engine_now_ns(e) + SUCCESSOR_NS;
  pipeline_moved(e);
}

void role_release_held(dw_engine *e, uint64_t now_ns, struct request_list *done) {
  if (e->tenure.handed_over && e->tenure.paused_until_ns && e->tenure.paused_until_ns <= now_ns)
    cease(e, "this primary is fenced", done);
}

void role_expire_pause(dw_engine *e, uint64_t now_ns) {
  if (e->tenure.paused_until_ns <= now_ns) e->tenure.paused_until_ns = 0;
}

void role_note_in_doubt(dw_engine *e, dw_lsn lsn) {
  if (lsn > e->tenure.doubt_lsn) e->tenure.doubt_lsn = lsn;
}

void engine_cease(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  e->tenure.ceased = is_primary(e); /* also where it is fenced only as long as it tries to become a follower */
  if (is_primary(e) && !e->tenure.fenced) {
    if (!e->stopping) /* after dw_stop, no role change is recorded, and none needs to be */
      engine_log(e, DW_LOG_ERROR,
                 "this primary must give up its role but could not record the change: it no longer acknowledges writes "
                 "until it "
                 "becomes a follower or is restarted");
    cease(e, "this primary stopped acknowledging writes because it must give up its role", &done);
  }
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
}

void role_cease(dw_engine *e, const char *what, struct request_list *done) {
  e->tenure.ceased = true;
  if (!e->tenure.fenced) cease(e, what, done);
}

void role_cease_if_removed(dw_engine *e, struct request_list *done) {
  if (engine_removed(e) && is_primary(e)) role_cease(e, "this node was removed from the cluster", done);
}

/* Blocks of a later epoch stand behind all that any history has of the one before it. */
bool role_lacks(const struct node_file *n, const struct wal_pos *end) {
  return end->epoch < n->lacks_epoch || (end->epoch == n->lacks_epoch && end->lsn < n->lacks_lsn);
}

/* All that was lacking is here again, and on disk: from now on this is a directory like any other. Only noted when it
 * is opened: the end of a log that runs may be lost yet. */
void role_forget_lack(dw_engine *e, const struct wal_pos *end) {
  struct node_file node = e->node;
  if (!node.lacks_epoch || role_lacks(&node, end)) return;
  node.lacks_lsn = node.lacks_epoch = 0;
  if (role_save_node(e, &node) != DW_OK)
    engine_log(e, DW_LOG_WARN, "cannot record in the NODE file that the missing part of the log was received again: %s",
               dw_last_error());
}

/* node_mu held. */
static int save_node(dw_engine *e, const struct node_file *node) {
  disk_begin(e, DISK_NODE);
  int rc = node_file_save(e->env, e->dir, node);
  disk_end(e, DISK_NODE);
  return rc;
}

/* May `epoch` be promised to `node_id`? mu held. */
static int check_promise(const dw_engine *e, uint64_t epoch, uint64_t node_id) {
  const struct node_file *n = &e->node;
  if (epoch == 0 || node_id == 0)
    return dw_fail(DW_INVALID, "a request for an election promise must have a nonzero epoch and node id");
  if (epoch < n->promised_epoch || (epoch == n->promised_epoch && node_id != n->promised_node))
    return dw_fail(DW_FENCED, "election promise refused: this node has already promised epoch %llu to node %llu",
                   (ull)n->promised_epoch, (ull)n->promised_node);
  if (epoch <= e->tenure.epoch)
    return dw_fail(DW_FENCED,
                   "election promise refused: the requested epoch is too old: this node's log is already at epoch %llu",
                   (ull)e->tenure.epoch);
  uint64_t known = n->promised_epoch > e->tenure.epoch ? n->promised_epoch : e->tenure.epoch;
  if (!epoch_plausible(epoch, known))
    return dw_fail(
        DW_INVALID,
        "election promise refused: epoch %llu is implausibly far above %llu, the highest epoch that this node knows",
        (ull)epoch, (ull)known);
  return DW_OK;
}

int engine_promise(dw_engine *e, uint64_t epoch, uint64_t node_id, const char *address) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->node_mu);
  pthread_mutex_lock(&e->mu);
  struct node_file node = e->node;
  int rc = check_promise(e, epoch, node_id);
  pthread_mutex_unlock(&e->mu);
  const struct node_file before = node;
  bool given = node.promised_epoch == epoch;
  node.promised_epoch = epoch;
  node.promised_node = node_id;
  if (rc == DW_OK && !given && (rc = save_node(e, &node))) {
    /* It may stand there all the same, and whoever asked is told that it was not given: a restart must not find it. */
    const struct dw_message why = dw_error_keep();
    (void)save_node(e, &before);
    dw_fail_again(rc, &why);
  }
  if (rc == DW_OK) {
    pthread_mutex_lock(&e->mu);
    e->node.promised_epoch = epoch;
    e->node.promised_node = node_id;
    if (!given || address[0]) snprintf(e->tenure.fence_address, sizeof e->tenure.fence_address, "%s", address);
    if (is_primary(e) && !e->tenure.fenced) fence(e, &done);
    pthread_mutex_unlock(&e->mu);
    pipeline_wake(&done);
  }
  pthread_mutex_unlock(&e->node_mu);
  return rc;
}

int engine_unpromise(dw_engine *e, uint64_t epoch, const struct engine_promise *before) {
  pthread_mutex_lock(&e->node_mu);
  pthread_mutex_lock(&e->mu);
  struct node_file node = e->node;
  bool own = node.promised_epoch == epoch && node.promised_node == node.node_id;
  bool begun = node.own_epoch >= epoch || e->tenure.epoch >= epoch; /* own_epoch is durable before the epoch's record */
  pthread_mutex_unlock(&e->mu);
  int rc = DW_OK;
  if (!own || begun || before->epoch >= epoch)
    rc = dw_fail(DW_INVALID,
                 "cannot withdraw the candidacy for epoch %llu: the epoch has begun or is not this node's (the current "
                 "promise is epoch %llu to node %llu)",
                 (ull)epoch, (ull)node.promised_epoch, (ull)node.promised_node);
  node.promised_epoch = before->epoch;
  node.promised_node = before->node_id;
  if (rc == DW_OK) rc = role_save_node(e, &node);
  if (rc == DW_OK) {
    pthread_mutex_lock(&e->mu);
    memcpy(e->tenure.fence_address, before->primary, sizeof e->tenure.fence_address);
    pthread_mutex_unlock(&e->mu);
  }
  pthread_mutex_unlock(&e->node_mu);
  return rc;
}

void engine_promised(dw_engine *e, struct engine_promise *out) {
  pthread_mutex_lock(&e->mu);
  *out = (struct engine_promise){
      .epoch = e->node.promised_epoch, .node_id = e->node.promised_node, .fenced = e->tenure.fenced};
  memcpy(out->primary, e->tenure.fence_address, sizeof out->primary);
  pthread_mutex_unlock(&e->mu);
}

void engine_pause(dw_engine *e, uint64_t until_ns, bool *writing) {
  pthread_mutex_lock(&e->mu);
  if (is_primary(e) && !e->tenure.fenced) e->tenure.paused_until_ns = until_ns;
  *writing = writes_in_progress(e);
  stir(e);
  pipeline_kick(e);
  pthread_mutex_unlock(&e->mu);
}

bool engine_stepped_aside(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  const bool aside = !is_primary(e) || e->tenure.handed_over;
  pthread_mutex_unlock(&e->mu);
  return aside;
}

void engine_expect_followers(dw_engine *e, uint64_t until_ns) {
  pthread_mutex_lock(&e->mu);
  e->tenure.followers_due_ns = until_ns;
  pthread_mutex_unlock(&e->mu);
}

bool role_awaits_followers(const dw_engine *e, const struct block_need *need) {
  return gate_lacking(&e->gate, need) && e->env->ops->mono_ns(e->env) < e->tenure.followers_due_ns;
}

/* ---- opening -------------------------------------------------------------------------------- */

void role_init(dw_engine *e) {
  atomic_init(&e->tenure.lease_until_ns, UINT64_MAX);
  e->tenure.writes_until_ns = UINT64_MAX;
}

void role_log_recovered(dw_engine *e, const struct wal_pos *end) {
  e->tenure.epoch = end->epoch;
  if (is_primary(e)) e->tenure.recovered_lsn = end->lsn;
}

/* Where the cluster's nodes are named a role can change while a node is down, or have changed while it ran: so the
 * configured one is for a new directory only, and whoever began the last epoch is primary. Not if it follows since: its
 * log may end in an epoch of its own that it is only catching up with, even one of a directory before it that was lost.
 * And not if it has promised itself a newer one: it was a candidate then, and has begun nothing; nor if its term has no
 * epoch left for one more opening: only a promotion takes the next. Without peers the operator's word counts, as it
 * always did. */
int role_decide(dw_engine *e, const struct wal_recovery *rec) {
  uint64_t owner;
  if (engine_removed(e)) {
    atomic_store(&e->role, DW_FOLLOWER);
    return DW_OK;
  }
  if (engine_alone(e) || rec->end.epoch == 0 || (e->opt.stay_follower && !is_primary(e))) return DW_OK;
  int rc = last_owner(e, rec->end.epoch, &owner);
  if (rc || owner == 0) return rc;
  bool candidate = e->node.promised_epoch > rec->end.epoch && e->node.promised_node == e->node.node_id;
  bool spent = epoch_next_opening(epochs_last_taken(e), 0) == 0;
  /* A coordinator names the last primary, but the other nodes may have more than a copy of that node. */
  const bool needs_election = e->opt.stay_follower && engine_clustered(e) && history_unverified(e);
  bool primary = owner == e->node.node_id && !candidate && !e->node.follows && !spent && !needs_election;
  if (primary == is_primary(e)) return DW_OK;
  engine_log(
      e, DW_LOG_WARN,
      "opening as %s instead of the configured role: the last epoch (period under one primary), %llu, was begun by %s",
      primary ? "primary" : "a follower", (ull)rec->end.epoch,
      owner != e->node.node_id ? "another node"
      : candidate              ? "this node, but it has since been a candidate for a newer epoch that it did not begin"
      : spent                  ? "this node, but its term has no epoch numbers left, so the node must be promoted"
      : needs_election         ? "this node, but it runs on a copy of its data, so it must win an election"
      : primary                ? "this node"
                               : "this node, but it has since become a follower");
  atomic_store(&e->role, primary ? DW_PRIMARY : DW_FOLLOWER);
  return DW_OK;
}

int role_save_node(dw_engine *e, const struct node_file *node) {
  int rc = save_node(e, node);
  if (rc) return rc;
  pthread_mutex_lock(&e->mu);
  node_file_update(&e->node, node);
  pthread_mutex_unlock(&e->mu);
  return DW_OK;
}

int role_save(dw_engine *e, uint64_t own_epoch, bool follows) {
  pthread_mutex_lock(&e->node_mu);
  pthread_mutex_lock(&e->mu);
  struct node_file node = e->node;
  pthread_mutex_unlock(&e->mu);
  if (own_epoch) node.own_epoch = own_epoch;
  node.follows = follows;
  int rc = role_save_node(e, &node);
  pthread_mutex_unlock(&e->node_mu);
  return rc;
}

/* The one that NODE has already, unless the log or the store have met a later one since. */
static uint64_t opening_epoch(const dw_engine *e, uint64_t last, uint32_t draw) {
  return e->noted_epoch > last ? e->noted_epoch : epoch_next_opening(epochs_last_taken(e), draw);
}

/* A follower's directory that opens as primary has won no election. */
static dw_history_gap opening_gap(dw_engine *e, uint32_t reason) {
  if (e->history.opening_gap) return e->history.opening_gap;
  if (history_unverified(e)) return DW_GAP_COPY;
  return reason == EPOCH_PROMOTED || (reason == EPOCH_OPENED && e->node.follows) ? DW_GAP_FORCED : DW_GAP_NONE;
}

int role_open(dw_engine *e, const struct wal_recovery *rec) {
  const struct epoch_list *known = &e->epochs;
  uint64_t last = epochs_last(e), epoch = 1;
  uint32_t reason = EPOCH_OPENED, draw = 0;
  bool ours = known->count == 0 || known->records[known->count - 1].node_id == e->node.node_id;
  if (e->node.promised_epoch > last && e->node.promised_node != e->node.node_id) {
    struct request_list nobody;
    request_list_init(&nobody);
    fence(e, &nobody);
    return DW_OK;
  }
  int rc = e->env->ops->random(e->env, &draw, sizeof draw);
  if (rc) return rc;
  if (rec->end.epoch && (!ours || e->node.promised_epoch > last)) {
    reason = EPOCH_PROMOTED; /* a follower's directory, or a promotion that a crash cut off */
    epoch = epoch_next_term(e->node.promised_epoch > last ? e->node.promised_epoch : last, draw);
  } else {
    if (rec->end.epoch == 0) reason = EPOCH_CREATED;
    if (epochs_last_taken(e)) epoch = opening_epoch(e, last, draw);
  }
  if (epoch == 0)
    return dw_fail(DW_INVALID,
                   "%s: cannot open as primary: term %llu has no epoch numbers left. Open the node as a follower and "
                   "promote it. No data is lost",
                   e->dir, (ull)epoch_term(epochs_last_taken(e)));
  const dw_history_gap gap = opening_gap(e, reason);
  if (epoch != e->noted_epoch) rc = role_save(e, epoch, false);
  cluster_time_begin(e);
  return rc ? rc : epoch_start(e, epoch, reason, gap, e->gate.commit);
}

/* ---- promotion and demotion ------------------------------------------------------------------ */

/* The gate of a follower whose log ends here. mu held. */
static void gate_restart(dw_engine *e) {
  struct wal_stat st;
  wal_stat(e->wal, &st);
  dw_lsn commit = e->gate.commit;
  assert(commit <= st.end.lsn);
  commit_reset(e, commit);
  commit_log_reached(e, st.end.lsn, st.durable_lsn, engine_now_ns(e));
  e->known_commit = commit;
  e->tenure.recovered_lsn = e->tenure.doubt_lsn = 0;
}

#define STORE_PATIENCE_NS 3000000000ull

/* A store that refused is asked again a few times a second, and may have room or memory by then. To give up at once
 * would throw away a promotion that others have promised already. False: nothing to wait for, or long enough. mu held.
 */
static bool await_store(dw_engine *e, uint64_t until_ns) {
  if (!e->threads || !e->trouble.store_error_rc || e->trouble.failed_rc || e->trouble.log_damaged ||
      e->trouble.log_newer || e->stopping)
    return false;
  return pipeline_wait_moved(e, until_ns);
}

/* Applies what is known committed and takes the apply role. mu held. */
static int catch_up(dw_engine *e, struct request_list *done) {
  uint64_t until_ns = engine_now_ns(e) + STORE_PATIENCE_NS;
  while (e->applied.lsn < e->gate.commit) {
    if (e->delay.wanted) { /* it finds that it is too late, and lets go */
      pipeline_wait_moved(e, UINT64_MAX);
    } else if (e->apply_busy) {
      apply_role_take(e);
      apply_role_release(e);
    } else if (pipeline_can_apply(e)) {
      apply_step(e, done);
    } else if (!await_store(e, until_ns)) {
      return dw_fail(e->trouble.failed_rc   ? DW_CLOSED
                     : e->trouble.log_newer ? DW_UNSUPPORTED
                                            : DW_IO,
                     "LSN %llu is committed but cannot be applied: %s", (ull)e->applied.lsn + 1,
                     e->trouble.failed[0] ? e->trouble.failed : "the log is damaged");
    }
  }
  apply_role_take(e);
  return DW_OK;
}

int engine_sound(dw_engine *e) {
  char hang[160];
  if (withhold_check_role(e)) return DW_STALE;
  pthread_mutex_lock(&e->mu);
  int rc =
      e->trouble.failed_rc ? dw_fail(DW_CLOSED, "the engine stopped: %s", e->trouble.failed)
      : e->trouble.store_error_rc
          ? dw_fail(e->trouble.store_error_rc, "this node cannot apply committed writes: %s", e->trouble.failed)
      : e->trouble.log_damaged
          ? dw_fail(DW_CORRUPT, "this node's log is damaged and not repaired yet: %s", e->trouble.failed)
      : e->trouble.log_newer
          ? dw_fail(DW_UNSUPPORTED, "this node needs a newer release to apply committed writes: %s", e->trouble.failed)
      : disk_hangs_now(e, hang, sizeof hang) ? dw_fail(DW_IO, "%s", hang)
                                             : delay_refuse_promotion(e);
  pthread_mutex_unlock(&e->mu);
  return rc;
}

static int check_promotion(dw_engine *e, uint64_t epoch) {
  if (is_primary(e) && !e->tenure.fenced) return dw_fail(DW_INVALID, "this node is the primary already");
  if (is_primary(e)) return dw_fail(DW_INVALID, "cannot promote a fenced primary; make it a follower first");
  if (engine_removed(e)) return engine_refuse_removed(e);
  if (withhold_check_role(e)) return DW_STALE;
  if (encryption_check_promotion(e)) return DW_BAD_KEY;
  if (!e->wal) return dw_fail(DW_INVALID, "cannot promote: this follower has no data yet");
  if (e->trouble.failed_rc) return dw_fail(DW_CLOSED, "the engine stopped: %s", e->trouble.failed);
  if (e->node.promised_epoch != epoch || e->node.promised_node != e->node.node_id || epoch <= e->tenure.epoch)
    return dw_fail(
        DW_FENCED,
        "this node cannot begin epoch %llu as primary: its current election promise is epoch %llu to node %llu",
        (ull)epoch, (ull)e->node.promised_epoch, (ull)e->node.promised_node);
  return delay_refuse_promotion(e);
}

/* The apply role held, not mu. Nothing of the tail is committed, and nobody hears of it, before the epoch's record is
 * durable: what needed no followers is committed by this epoch alone, and where it does not come about the next
 * primary's log may lack it. */
static int begin_epoch(dw_engine *e, uint64_t epoch, dw_history_gap gap, dw_lsn commit, bool followed) {
  struct log_tail tail = {0};
  disk_begin(e, DISK_SYNC);
  int rc = wal_sync(e->wal, NULL);
  disk_end(e, DISK_SYNC);
  if (rc == DW_OK) rc = delay_before_epoch(e);
  if (rc == DW_OK) rc = tail_read(e, &tail);
  if (rc == DW_OK) rc = role_save(e, epoch, false);
  cluster_time_begin(e);
  if (rc == DW_OK && (rc = epoch_start(e, epoch, EPOCH_PROMOTED, gap, commit))) {
    const struct dw_message why = dw_error_keep();
    (void)role_save(e, 0, followed); /* else its history would call it a primary, once others have newer epochs */
    dw_fail_again(rc, &why);
  }
  if (rc == DW_OK) {
    pthread_mutex_lock(&e->mu);
    gate_restart(e);
    assert(e->gate.durable == e->gate.written); /* tail_need relies on it */
    e->tenure.recovered_lsn = e->gate.written;
    e->unapplied_bytes = 0;
    tail_enter(e, &tail);
    pthread_mutex_unlock(&e->mu);
  }
  tail_free(&tail);
  return rc;
}

void role_not_begun(dw_engine *e, int rc, struct request_list *done) {
  struct wal_stat st;
  const struct dw_message why = dw_error_keep();
  wal_stat(e->wal, &st);
  if (st.stopped) engine_stop(e, rc, done);
  dw_fail_again(rc, &why);
}

/* Readers look without mu: what they need of a primary is there before the role is. One that is fenced at once confirms
 * nothing in between. mu held. */
static void become_primary(dw_engine *e, uint64_t epoch) {
  dw_lsn commit = e->node.promised_epoch > epoch ? UINT64_MAX : e->gate.commit;
  atomic_store_explicit(&e->commit_lsn, commit, memory_order_release);
  atomic_store(&e->role, DW_PRIMARY);
}

int engine_promote(dw_engine *e, uint64_t epoch) {
  return engine_promote_with_gap(e, epoch, history_unverified(e) ? DW_GAP_COPY : DW_GAP_NONE);
}

int engine_promote_with_gap(dw_engine *e, uint64_t epoch, dw_history_gap gap) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  int rc = check_promotion(e, epoch);
  if (rc == DW_OK) delay_lift(e, true);
  if (rc == DW_OK && (rc = catch_up(e, &done)) == DW_OK) {
    const dw_lsn commit = e->gate.commit;
    const bool followed = e->node.follows;
    pthread_mutex_unlock(&e->mu);
    rc = begin_epoch(e, epoch, gap, commit, followed);
    pthread_mutex_lock(&e->mu);
    if (rc == DW_OK)
      become_primary(e, epoch);
    else
      role_not_begun(e, rc, &done);
    apply_role_release(e);
  }
  if (!is_primary(e)) delay_lift(e, false);
  if (rc == DW_OK && e->node.promised_epoch > epoch) { /* somebody was faster while our record was written */
    fence(e, &done);
    rc = role_refuse_fenced(e, "this node was promoted, but a newer promotion fenced it immediately");
  } else if (rc == DW_OK && engine_removed(e)) { /* it was told while the epoch record was written */
    role_cease_if_removed(e, &done);
    rc = engine_refuse_removed(e);
  } else if (rc == DW_OK) {
    if (e->rops) { /* the epoch's record, and what of the tail is committed by it */
      e->rops->log_grew(e->rctx, true);
      e->rops->commit_moved(e->rctx, true);
    }
    pipeline_advance(e);
    pipeline_kick(e);
    engine_log(e, DW_LOG_WARN,
               "this node is now the primary: epoch %llu (term %llu) begins after LSN %llu, commit_lsn %llu",
               (ull)epoch, (ull)epoch_term(epoch), (ull)e->gate.written, (ull)e->gate.commit);
  }
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  return rc;
}

int engine_demote(dw_engine *e) {
  struct request_list done;
  request_list_init(&done);
  pthread_mutex_lock(&e->mu);
  if (!is_primary(e)) {
    pthread_mutex_unlock(&e->mu);
    return DW_OK;
  }
  if (!e->threads && (e->writers.log_busy || e->apply_busy)) { /* the caller is inside of it */
    pthread_mutex_unlock(&e->mu);
    return dw_fail(DW_LOCKED, "another engine operation is in progress; try again");
  }
  const dw_lsn shown = atomic_load(&e->commit_lsn);
  const bool before = e->tenure.fenced;
  stop_acknowledging(e); /* a group that is being logged just now is answered DW_FENCED too */
  e->tenure.paused_until_ns = 0;
  pipeline_fail_all(e, DW_FENCED, "this node is becoming a follower", &done);
  pipeline_wake_queuers(e);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done); /* whoever is logging may wait for a disk that hangs; their answers do not */
  pthread_mutex_lock(&e->mu);
  while (e->writers.log_busy) pipeline_wait_moved(e, UINT64_MAX);
  apply_role_take(e);
  pthread_mutex_unlock(&e->mu);
  int rc = role_save(e, 0, true); /* nothing is queued and nothing logged meanwhile: it is fenced */
  pthread_mutex_lock(&e->mu);
  if (rc) { /* then it goes on as what it was */
    e->tenure.fenced = before || e->tenure.ceased || e->node.promised_epoch > e->tenure.epoch;
    if (!e->tenure.fenced) atomic_store_explicit(&e->commit_lsn, shown, memory_order_release);
    apply_role_release(e);
    pthread_mutex_unlock(&e->mu);
    pipeline_wake(&done);
    return rc;
  }
  gate_restart(e);
  atomic_store_explicit(&e->fresh_as_of, UINT64_MAX, memory_order_release);
  apply_listeners_of(e)->led_epoch = e->tenure.epoch;
  atomic_store(&e->role, DW_FOLLOWER);
  forget_tail(e);
  delay_lift(e, false);
  e->tenure.fenced = e->tenure.ceased = e->tenure.handed_over = false;
  apply_role_release(e);
  engine_log(e, DW_LOG_WARN, "this node is now a follower: its log ends at LSN %llu, and it has applied LSN %llu",
             (ull)e->gate.written, (ull)e->applied.lsn);
  pthread_mutex_unlock(&e->mu);
  pipeline_wake(&done);
  return DW_OK;
}
