/* See long_write.h. A request waits among the locked ones while its worker runs. The worker then returns it to the
 * queue, and stays until the request is answered, so that the leader has nothing to free. */
#include <stdlib.h>

#include "engine/commit/pipeline.h"
#include "engine/conditional/long_write_internal.h"
#include "engine/core/background.h"
#include "wal/base/minmax.h"

#define STEPS_PER_CHECK 16u
#define BUDGET_NS 2000000u
/* Without a free slot the budget is larger, so that a write that is just over it need not wait for very long ones. */
#define BUDGET_WITHOUT_SLOT_NS 20000000u
#define FIRST_WORKER_NUMBER (1ull << 32) /* no commit has that many operations */

#define EACH_WRITE(w, l)                                                                                               \
  for (const struct long_slot *slot_ = (l)->slots; slot_ < (l)->slots + LONG_WRITE_SLOTS; slot_++)                     \
    for (struct long_write * (w) = slot_->write; (w); (w) = NULL)

static struct long_writes *long_writes_of(const dw_engine *e) {
  return &e->conditional_writes->long_writes;
}

/* ---- the leader's budget --------------------------------------------------------------------------- */

static struct key_lock lock_of_wait(const struct write_view *v) {
  return (struct key_lock){.ns = v->woken_by->ns, .key = {v->woken_by->data, v->woken_by->n}};
}

bool write_view_begin_short(struct write_view *v) {
  v->budget.state = v->request->is_long ? BUDGET_SPENT : v->e->threads ? BUDGET_RUNNING : BUDGET_NONE;
  return !v->request->is_long;
}

bool write_view_end_short(struct write_view *v) {
  const bool spent = v->budget.state == BUDGET_SPENT;
  v->is_movable = write_view_may_move(v);
  v->budget.state = BUDGET_NONE;
  return spent;
}

bool write_view_may_move(const struct write_view *v) {
  return v->budget.state == BUDGET_RUNNING || v->budget.state == BUDGET_SPENT;
}

int write_view_expect_long(struct write_view *v) {
  if (!write_view_may_move(v)) return DW_OK;
  v->budget.state = BUDGET_SPENT;
  return dw_fail(DW_WOULD_BLOCK, "this write must move to a worker");
}

/* The longest interval does not count, because the thread may have been preempted in it. */
bool leader_budget_is_spent(struct write_view *v, uint64_t budget_ns) {
  struct leader_budget *b = &v->budget;
  if (++b->steps % STEPS_PER_CHECK) return false;
  const uint64_t now = engine_now_ns(v->e), interval = b->checked_ns ? now - b->checked_ns : 0;
  b->checked_ns = now;
  b->spent_ns += interval;
  b->longest_ns = greatest(b->longest_ns, interval);
  return b->spent_ns - b->longest_ns > budget_ns;
}

int write_view_step(struct write_view *v) {
  if (v->worker && atomic_load_explicit(&v->worker->cancelled, memory_order_relaxed))
    return dw_fail(DW_CLOSED, "nothing was written: the node has stopped taking writes");
  if (v->worker && v->worker->needs_restart) return dw_fail(DW_WOULD_BLOCK, "this write must start again");
  if (v->budget.state != BUDGET_RUNNING) return DW_OK;
  const bool has_slot = long_writes_of(v->e)->running < LONG_WRITES_MAX;
  return leader_budget_is_spent(v, has_slot ? BUDGET_NS : BUDGET_WITHOUT_SLOT_NS) ? write_view_expect_long(v) : DW_OK;
}

/* ---- locks ----------------------------------------------------------------------------------------- */

/* Byte 6 tells the two kinds of holder apart. It is 0 here, and has the UUID's version in a prepared transaction's id.
 * In a wait for a slot, `age` is the number of slots that the write may use, and in one for the trigger its `wakeups`.
 */
dw_token long_write_token(enum long_wait kind, uint64_t age) {
  dw_token t = {.bytes[7] = (uint8_t)kind};
  put_u64(t.bytes + 8, age);
  return t;
}

enum long_wait long_wait_of(const dw_token *holder) {
  return holder->bytes[6] ? LONG_WAIT_NONE : (enum long_wait)holder->bytes[7];
}

bool long_wait_goes_on(const dw_engine *e, const dw_token *holder) {
  const struct long_writes *l = long_writes_of(e);
  const enum long_wait kind = long_wait_of(holder);
  if (kind == LONG_WAIT_FOR_TRIGGER) return engine_write_trigger(e)->wakeups == get_u64(holder->bytes + 8);
  if (kind == LONG_WAIT_FOR_SLOT) return l->running >= get_u64(holder->bytes + 8);
  EACH_WRITE(w, l) {
    if (w->age == get_u64(holder->bytes + 8) && !(kind == LONG_WAIT_FOR_LOCK ? w->released : w->finished)) return true;
  }
  return false;
}

const struct long_write *long_write_holding(const struct long_writes *l, const struct long_write *self,
                                            const struct key_lock *lock) {
  EACH_WRITE(w, l) {
    if (w != self && !w->released && lock_set_overlaps(&w->locks, lock)) return w;
  }
  return NULL;
}

static bool name_holder(const struct long_write *w, dw_token *holder) {
  if (w) *holder = long_write_token(LONG_WAIT_FOR_LOCK, w->age);
  return w != NULL;
}

bool long_writes_overlap(struct write_view *v, const struct key_lock *lock, dw_token *holder) {
  const struct long_writes *l = long_writes_of(v->e);
  return long_writes_exist(l) && name_holder(long_write_holding(l, v->request->long_write, lock), holder);
}

/* A woken write keeps its turn only if it locks its key at once. */
static bool can_move_in_turn(const struct write_view *v) {
  return ns_is_database(v->woken_by->ns) && long_writes_of(v->e)->running < LONG_WRITES_MAX;
}

bool write_view_must_keep_waiting(struct write_view *v) {
  if (!v->woken_by || can_move_in_turn(v)) return false;
  dw_batch_clear(v->out);
  return v->woken_by->wait->needs_worker = long_writes_of(v->e)->hold_back = true;
}

bool long_writes_hold_back(struct write_view *v) {
  const struct key_lock lock = lock_of_wait(v);
  const bool lacks_worker = v->woken_by->wait->needs_worker && !can_move_in_turn(v);
  if (!ns_is_database(lock.ns) || !(lacks_worker || long_writes_overlap(v, &lock, &(dw_token){{0}}))) return false;
  write_view_wait(v, v->woken_by->wait);
  return long_writes_of(v->e)->hold_back = true;
}

bool long_writes_search(struct write_view *v, key_lock_match_fn matches, const void *arg, dw_token *holder) {
  EACH_WRITE(w, long_writes_of(v->e)) {
    if (w != v->request->long_write && !w->released && lock_set_search(&w->locks, matches, arg))
      return name_holder(w, holder);
  }
  return false;
}

void long_write_release(dw_engine *e, struct long_write *w) {
  w->released = true;
  engine_key_locks(e)->released = true;
}

void long_writes_begin_group(struct long_writes *l) {
  if (l->leader_holds_mu) return;
  pthread_mutex_lock(&l->mu);
  l->leader_holds_mu = true;
}

/* A write may have left the trigger's settings changed without being logged. Workers must not see those. */
void long_writes_end_group(dw_engine *e, struct conditional_group *turn) {
  struct conditional_writes *x = e->conditional_writes;
  if (x->on && x->trigger.in_use && !x->trigger.loaded) {
    dw_batch_clear(&x->out);
    (void)x->trigger.ops->begin(&(struct write_view){.e = e, .turn = turn, .out = &x->out, .lsn = x->end + 1});
  }
  x->long_writes.state_is_loaded = (!x->trigger.in_use || x->trigger.loaded) && (!x->locks.in_use || x->locks.loaded);
  x->long_writes.leader_holds_mu = false;
  pthread_mutex_unlock(&x->long_writes.mu);
}

/* ---- a worker's life ------------------------------------------------------------------------------- */

void long_write_let_go(dw_engine *e, struct write_request *r) {
  r->long_write->request = NULL;
  r->long_write = NULL;
  pipeline_moved(e);
}

bool long_write_fail_later(struct write_request *r, int rc) {
  struct long_write *w = r->long_write;
  if (w->finished) return false;
  w->failed_rc = rc;
  w->failure = dw_error_keep();
  atomic_store(&w->cancelled, true);
  return true;
}

/* The log role makes sure that the request has reached the list of waiting ones. */
static void return_request(dw_engine *e, struct long_write *w) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  log_role_take(e);
  w->finished = true;
  if (w->failed_rc) {
    request_list_remove(&e->writers.lock_waits.list, w->request);
    pipeline_finish(e, w->request, dw_fail_again(w->failed_rc, &w->failure), &done);
  }
  lock_waits_requeue(e);
  log_role_release(e);
  engine_unlock(e);
  pipeline_wake(&done);
}

static void leave_slot(dw_engine *e, struct long_slot *slot) {
  struct long_writes *l = long_writes_of(e);
  struct long_write *w = slot->write;
  engine_lock(e);
  while (w->request && !e->stopping) pipeline_wait_moved(e, UINT64_MAX);
  log_role_take(e);
  if (w->request) long_write_let_go(e, w->request);
  engine_unlock(e);
  engine_write_trigger(e)->ops->free_worker_state(w->trigger_state);
  pthread_mutex_lock(&l->mu);
  slot->write = NULL;
  l->running--;
  pthread_mutex_unlock(&l->mu);
  if (l->hold_back) wait_table_note_databases(waiting_writes(e)); /* it may have logged nothing */
  l->hold_back = false;
  engine_lock(e);
  lock_waits_requeue(e);
  log_role_release(e);
  engine_unlock(e);
}

static void run_slot(void *arg) {
  struct long_slot *slot = arg;
  struct long_write *w = slot->write;
  if (w->rc == DW_OK) long_write_work(slot->e, w);
  return_request(slot->e, w);
  leave_slot(slot->e, slot);
  lock_set_free(&w->locks);
  buf_free(&w->out.body);
  wal_block_unref(w->block);
  buf_free(&w->increments);
  buf_free(&w->own);
  free(w);
}

void long_writes_init(dw_engine *e) {
  struct long_writes *l = long_writes_of(e);
  pthread_mutex_init(&l->mu, NULL);
  for (struct long_slot *s = l->slots; s < l->slots + LONG_WRITE_SLOTS; s++)
    *s = (struct long_slot){.job = {.run = run_slot, .arg = s}, .e = e};
}

void long_writes_stop(dw_engine *e) {
  if (!e->conditional_writes) return;
  struct long_writes *l = long_writes_of(e);
  pthread_mutex_lock(&l->mu);
  l->stopped = true;
  EACH_WRITE(w, l) atomic_store(&w->cancelled, true);
  pthread_mutex_unlock(&l->mu);
  if (!l->started) return;
  engine_lock(e);
  stir(e);
  pipeline_moved(e);
  while (l->running) pipeline_wait_moved(e, UINT64_MAX);
  engine_unlock(e);
  for (size_t i = 0; i < LONG_WRITE_SLOTS; i++) thread_pool_cancel(&l->slots[i].job);
}

/* ---- starting and adopting ------------------------------------------------------------------------- */

static int wait_for(struct write_view *v, enum long_wait kind, uint64_t age) {
  const dw_token holder = long_write_token(kind, age);
  return write_view_await_holder(v, &holder);
}

/* A part that has the defaults must also change with them, for example when an operator lowers the mode. */
static dw_write_options options_like(const struct write_request *r) {
  const struct block_need *need = &r->asked;
  dw_write_options o = {.durability = (dw_durability)need->durability,
                        .timeout_ms = (uint32_t)(r->timeout_ns / 1000000u)};
  if (need->from_default) return o;
  o.mode = (dw_mode)need->mode;
  o.ack = (dw_ack)need->ack;
  o.acks = need->default_acks ? 0 : need->acks;
  return o;
}

static int copy_operations(struct write_view *v, struct long_write *w) {
  struct slice own = {0};
  int rc = v->drop && !w->work ? DW_OK : write_view_batch(v, &own.data, &own.n);
  if (rc == DW_OK) rc = append_slice(&w->own, own);
  if (rc || w->work) return rc;
  w->out.ops = v->out->ops;
  w->out.ext_bytes = v->out->ext_bytes;
  rc = append_slice(&w->out.body, buf_slice(&v->out->body));
  return rc ? rc : append_slice(&w->increments, buf_slice(&v->e->conditional_writes->increments));
}

void write_view_protect(struct write_view *v, int (*check)(void *arg, struct write_view *), void *arg) {
  v->protection = (struct protection){.check = check, .arg = arg};
}

int long_write_lock_ahead(struct write_view *v, const struct key_lock *l) {
  struct long_write *w = v->request->long_write;
  if (l->flags & LOCK_RANGE || !ns_is_database(l->ns) || lock_set_covers(&w->locks, l) ||
      write_view_is_locked(v, l->ns, l->key.data, l->key.n))
    return DW_OK;
  w->awaited_lsn = v->lsn - 1;
  return lock_set_add(&w->locks, l);
}

/* These locks only give the write its turn, so it is correct without them. */
static void lock_ahead(struct write_view *v) {
  if (v->woken_by) {
    const struct key_lock lock = lock_of_wait(v);
    (void)long_write_lock_ahead(v, &lock);
  }
  v->protection.is_running = true;
  if (v->protection.check) (void)v->protection.check(v->protection.arg, v);
  v->protection.is_running = false;
}

/* A write that starts again because of a key reserves that key. Otherwise all writes that wait for one key would start
 * together, and all but one would have to start again. */
static int start(struct write_view *v, write_decide_fn work, void *arg) {
  struct conditional_writes *x = v->e->conditional_writes;
  struct long_writes *l = &x->long_writes;
  struct write_request *r = v->request;
  if (l->stopped) return dw_fail(DW_CLOSED, "nothing was written: the engine is closing");
  EACH_WRITE(w, l) {
    if (r->wanted_hash && !w->released && w->age < r->number &&
        (w->reserved_hash == r->wanted_hash || lock_set_has_hash(&w->locks, r->wanted_hash)))
      return wait_for(v, LONG_WAIT_FOR_LOCK, w->age);
  }
  const bool has_priority = (x->trigger.in_use && x->trigger.internal) || v->locking.releases;
  const unsigned slots = has_priority ? LONG_WRITE_SLOTS : LONG_WRITES_MAX;
  if (l->running >= slots) return wait_for(v, LONG_WAIT_FOR_SLOT, slots);
  struct long_slot *slot = l->slots;
  while (slot->write) slot++;
  if (!(slot->write = malloc(sizeof *slot->write))) return dw_fail_nomem(sizeof *slot->write);
  *slot->write = (struct long_write){.work = work,
                                     .arg = arg,
                                     .age = r->number,
                                     .options = options_like(r),
                                     .user = r->user,
                                     .prepares = v->locking.takes,
                                     .commits_prepared = v->locking.releases,
                                     .has_long_trigger = r->has_long_trigger,
                                     .awaited_lsn = x->partial || !write_view_tag(v) || v->woken_by ? v->lsn - 1 : 0,
                                     .reserved_hash = r->wanted_hash,
                                     .failed_changes = x->locks.failed_changes,
                                     .allowed_ms = r->allowed_ms,
                                     .turn = *v->turn,
                                     .out.tag = write_view_tag(v),
                                     .request = r};
  if ((slot->write->rc = copy_operations(v, slot->write))) slot->write->error = dw_error_keep();
  r->long_write = slot->write;
  lock_ahead(v);
  l->running++;
  l->started++;
  thread_pool_schedule(&slot->job);
  return wait_for(v, LONG_WAIT_FOR_OWN_WORKER, r->number);
}

/* If the attempt has ended within its allowed time, its keys were alive then. One may still expire while the result is
 * handed over, as it may during any commit. */
static bool has_read_expired_key(const struct write_view *v, const struct long_write *w) {
  return w->took_ms > w->allowed_ms && deadline_passed(w->first_deadline_ms, write_view_now_ms(v));
}

/* This happens only if the clock has been set back. */
static bool has_hidden_live_key(const struct write_view *v, const struct long_write *w) {
  return w->last_hidden_ms >= write_view_now_ms(v);
}

/* After a failed append, the worker may have missed a prepared transaction's lock that was only seemingly released. */
static bool must_restart(const struct write_view *v, const struct long_write *w) {
  return w->needs_restart || w->out.tag != write_view_tag(v) || (w->trigger_state && w->turn.epoch != v->turn->epoch) ||
         w->failed_changes != engine_key_locks(v->e)->failed_changes ||
         (w->rc == DW_OK && (has_read_expired_key(v, w) || has_hidden_live_key(v, w)));
}

bool long_write_has_result(const struct write_request *r) {
  return r->long_write && r->long_write->finished;
}

void long_write_discard(dw_engine *e, struct write_request *r) {
  long_writes_of(e)->restarted++;
  long_write_release(e, r->long_write);
  engine_lock(e);
  long_write_let_go(e, r);
  engine_unlock(e);
}

static int restart(struct write_view *v, const struct long_write *w, write_decide_fn work, void *arg) {
  const dw_token awaited = w->awaited;
  v->request->wanted_hash = w->wanted_hash;
  if (!w->needs_restart) v->request->allowed_ms = has_read_expired_key(v, w) ? 2 * w->took_ms : 0;
  long_write_discard(v->e, v->request);
  engine_lock(v->e);
  const bool waits = key_locks_are_held(v->e, &awaited);
  engine_unlock(v->e);
  if (!waits) return start(v, work, arg);
  const int rc =
      v->locking.takes && !long_wait_of(&awaited) ? engine_key_locks(v->e)->owner->may_await(v, &awaited) : DW_OK;
  return rc ? rc : write_view_await_holder(v, &awaited);
}

bool long_write_restart_if_needed(struct write_view *v, int *rc) {
  const struct long_write *w = v->request->long_write;
  if (!must_restart(v, w)) return false;
  *rc = restart(v, w, w->work, w->arg);
  return true;
}

/* The operations are copied, because the write may still be postponed and decided again. */
static int adopt(struct write_view *v, const struct long_write *w, dw_batch *out) {
  struct key_lock lock;
  if (w->rc) return dw_fail_again(w->rc, &w->error);
  struct buf body = out->body;
  const size_t copied = w->trigger_state ? w->decided_bytes : w->out.body.len;
  int rc = append_slice(&body, (struct slice){w->out.body.data, copied});
  *out = w->out;
  out->body = body;
  v->drop |= w->drops_own;
  if (w->trigger_state) out->ops = w->decided_ops;
  if (rc == DW_OK && w->trigger_state) rc = write_trigger_adopt(v, w);
  if (rc == DW_OK) rc = append_slice(&v->e->conditional_writes->increments, buf_slice(&w->increments));
  for (struct slice rest = {w->locks.locks.data, w->read_locks_bytes};
       rc == DW_OK && w->prepares && key_lock_next(&rest, &lock);)
    rc = write_view_lock_read(v, &lock);
  v->own_writes_bytes = out->body.len - out->ext_bytes; /* the decide function reads none of these keys any more */
  v->budget.state = BUDGET_ADOPTED;
  return rc;
}

struct wal_block *long_write_take_block(struct write_view *v, struct slice body) {
  struct long_write *w = v->request->long_write;
  struct wal_block *block = w->block;
  if (!block || v->request->user != w->user || !slice_equal(body, buf_slice(&w->out.body)) ||
      !log_fits_woken(v->turn, v->kept->count, NULL, v->request))
    return NULL;
  w->block = NULL;
  return block;
}

void write_view_discard_long(struct write_view *v) {
  if (!long_write_has_result(v->request)) return;
  long_writes_begin_group(long_writes_of(v->e));
  long_write_discard(v->e, v->request);
}

int write_view_run_long(struct write_view *v, dw_batch *out, write_decide_fn work, void *arg) {
  struct long_write *w = v->request->long_write;
  v->request->is_long = work != NULL;
  long_writes_begin_group(long_writes_of(v->e));
  int rc = DW_OK;
  if (w && w->work != work) long_write_discard(v->e, v->request);
  if (!v->request->long_write) return start(v, work, arg);
  return long_write_restart_if_needed(v, &rc) ? rc : adopt(v, v->request->long_write, out);
}

/* ---- names ----------------------------------------------------------------------------------------- */

/* In the leader, the name is the position of the next operation. A worker does not know that. It takes the log's end
 * at its start, which every later primary that has any of its commits has passed. */
struct log_name write_view_new_name(struct write_view *v, const dw_batch *out) {
  struct long_writes *l = long_writes_of(v->e);
  if (!v->worker) return (struct log_name){v->lsn, out->ops};
  pthread_mutex_lock(&l->mu);
  const uint64_t number = FIRST_WORKER_NUMBER + l->names++ % FIRST_WORKER_NUMBER;
  pthread_mutex_unlock(&l->mu);
  return (struct log_name){v->turn->written, number};
}

/* The last commit of a long write that has ended may still be unapplied if it is in doubt, or from an earlier primary.
 */
dw_lsn long_writes_bound(dw_engine *e) {
  struct long_writes *l = long_writes_of(e);
  const dw_lsn applied = e->applied_lsn;
  dw_lsn bound = applied;
  EACH_MODULE(m) if (m->unfinished_from) bound = least(bound, m->unfinished_from(e));
  pthread_mutex_lock(&l->mu);
  EACH_WRITE(w, l) bound = least(bound, w->turn.written);
  pthread_mutex_unlock(&l->mu);
  return applied < e->tenure.recovered_lsn || applied < e->tenure.doubt_lsn ? 0 : bound;
}

bool long_write_may_publish(struct log_name name, dw_lsn bound) {
  return name.number >= FIRST_WORKER_NUMBER && name.lsn >= bound;
}

struct long_write_stats long_write_stats_get(const dw_engine *e) {
  const struct long_writes *l = long_writes_of(e);
  return (struct long_write_stats){l->running, l->started, l->restarted};
}
