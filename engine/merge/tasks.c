/* See tasks.h. */
#include "engine/merge/tasks.h"

#include <stdlib.h>

#include "engine/admission/admission_run.h"
#include "engine/core/access.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/merge/local_write.h"
#include "engine/merge/recovery/recovery.h"
#include "wal/base/hash.h"

#define QUEUE_MAX_BYTES (4u << 20)
#define KEYS_PER_WRITE 256u
#define RECORDS_PER_SCAN 256u
#define RESOLUTIONS 16u
#define RESOLUTION_BYTES (4u << 20) /* no further conflict is taken once those in progress are this large */
#define RESOLVER_STEP_NS 20000000u  /* the job also deletes expired keys, so it yields between slow resolvers */
#define SCAN_POLL_NS 20000000u
#define LOOK_AGAIN_NS 250000000u
#define RETRY_NS 1000000000u

/* A queue holds items of the form  needed:u64 since_ns:u64 length:u32 record key. */
#define ITEM_HEAD_BYTES 20u

struct merge_tasks {
  struct resolver resolver;
  pthread_mutex_t mu; /* guards the next three; taken after all other locks */
  struct buf queue, later;
  uint64_t later_ns;      /* when `later` joins the queue, unless it is empty */
  atomic_bool rescan;     /* some work may be missing from the queue */
  atomic_bool recovering; /* the progress has changed during a recovery (recovery.h) */
  atomic_bool marks;      /* see merge_tasks_request_mark */

  /* Only the log leader uses these. */
  uint64_t state_hash;
  bool was_waiting; /* for a recovery */

  atomic_bool writing; /* if set, the write in progress owns the fields below; otherwise the job does */
  uint64_t epoch, retry_ns;
  struct write_stream stream; /* so that the write never waits behind a sale that needs it */
  struct buf batch;           /* the items of the next write */
  size_t batch_done;          /* the bytes of those that the write has handled */
  bool incomplete;            /* the write has left out a move, because followers are missing */
  bool scanning, scan_waits;
  struct apply_barrier scan_after; /* the scan waits until it has passed */
  uint64_t scan_since_ns;          /* for its tasks, so that the answer which caused the scan counts */
  struct buf scan_from;
  struct resolution found[RESOLUTIONS], ready[RESOLUTIONS];
  size_t found_n, ready_n, run_n; /* the resolver has run for the first run_n of `ready` */
};

int merge_tasks_create(struct merge *m) {
  if (!(m->tasks = calloc(1, sizeof *m->tasks))) return dw_fail_nomem(sizeof *m->tasks);
  pthread_mutex_init(&m->tasks->mu, NULL);
  pthread_mutex_init(&m->tasks->resolver.mu, NULL);
  return DW_OK;
}

static void free_resolutions(struct resolution *r) {
  for (size_t i = 0; i < RESOLUTIONS; i++) {
    buf_free(&r[i].record_key);
    buf_free(&r[i].record);
    buf_free(&r[i].value);
    r[i].resolved = false;
  }
}

void merge_tasks_destroy(struct merge *m) {
  struct merge_tasks *t = m->tasks;
  if (!t) return;
  pthread_mutex_destroy(&t->mu);
  pthread_mutex_destroy(&t->resolver.mu);
  buf_free(&t->queue);
  buf_free(&t->later);
  buf_free(&t->batch);
  buf_free(&t->scan_from);
  free_resolutions(t->found);
  free_resolutions(t->ready);
  free(t);
}

struct resolver *merge_tasks_resolver(dw_engine *e) {
  return &merge_of(e)->tasks->resolver;
}

void merge_tasks_rescan(dw_engine *e) {
  atomic_store(&merge_of(e)->tasks->rescan, true);
  sweep_wake(e);
}

void merge_tasks_request_mark(dw_engine *e) {
  struct merge *m = merge_of(e);
  if (!merge_origin_compare(m->state.marked, m->origin)) return;
  atomic_store(&m->tasks->marks, true);
  sweep_wake(e);
}

/* ---- the queue ------------------------------------------------------------------------------------- */

static int append_item(struct buf *items, struct slice record_key, struct stock_task task) {
  uint8_t head[ITEM_HEAD_BYTES];
  put_u64(head, (uint64_t)task.needed);
  put_u64(head + 8, task.since_ns);
  put_u32(head + 16, (uint32_t)record_key.n);
  return buf_splice(items, items->len, 0, (struct slice[]){{head, sizeof head}, record_key}, 2);
}

static void enqueue(struct merge *m, int64_t needed) {
  struct merge_tasks *t = m->tasks;
  pthread_mutex_lock(&t->mu);
  const bool first = !t->queue.len;
  if (t->queue.len > QUEUE_MAX_BYTES ||
      append_item(&t->queue, buf_slice(&m->record_key), (struct stock_task){.needed = needed}))
    atomic_store(&t->rescan, true);
  pthread_mutex_unlock(&t->mu);
  if (first) sweep_wake(m->engine);
}

void merge_tasks_note_record(struct merge *m, const struct merge_record *r) {
  struct merge_key k;
  if ((r->entries_n < 2 && !r->sums_n) || !merge_key_parse(buf_slice(&m->record_key), &k)) return;
  const struct merge_rule rule = merge_rule_of(&m->state, k.key);
  if (rule.kind == MERGE_BOUNDED ? shares_should_move(m, k.key, r, &m->scratch)
                                 : resolver_is_needed(&m->state, rule, r))
    enqueue(m, 0);
}

void merge_tasks_note_expiry(struct merge *m) {
  enqueue(m, 0);
}

void merge_tasks_note_shortage(struct merge *m, int64_t needed) {
  enqueue(m, needed);
}

void merge_tasks_look_again(struct merge *m) {
  struct merge_tasks *t = m->tasks;
  const uint64_t now_ns = engine_mono_ns(m->engine);
  pthread_mutex_lock(&t->mu);
  const bool first = !t->later.len;
  if (first) t->later_ns = now_ns + LOOK_AGAIN_NS;
  if (t->later.len > QUEUE_MAX_BYTES ||
      append_item(&t->later, buf_slice(&m->record_key), (struct stock_task){.since_ns = now_ns}))
    atomic_store(&t->rescan, true);
  pthread_mutex_unlock(&t->mu);
  if (first) sweep_wake(m->engine);
}

int merge_tasks_delay_write(struct merge *m, struct write_view *v, struct slice key) {
  const int rc = merge_record_key(&(struct merge_key){.key = key}, &m->record_key);
  if (rc) return rc;
  merge_tasks_look_again(m);
  return write_trigger_wait(v);
}

static bool has_tasks(const struct merge_row *rule) {
  return rule->rule.kind == MERGE_BOUNDED || rule->rule.kind == MERGE_SCRIPT;
}

/* The hash covers what can create work without changing a record: the rules, the links and the set of clusters. */
void merge_tasks_note_state(struct merge *m) {
  struct merge_tasks *t = m->tasks;
  uint64_t hash = 0;
  EACH_ROW(r, &m->state.settings, ROW_RULE) {
    if (has_tasks(r)) hash += hash64(r->prefix, r->prefix_n) + r->number;
  }
  if (!hash && !m->state.recovery.is_needed) return;
  EACH_ROW(r, &m->state.settings, ROW_LINKED) hash += r->number + 1;
  EACH_ROW(r, &m->state.progress, ROW_SEEN) hash += r->holder + r->prefix_n;
  EACH_ROW(r, &m->state.progress, ROW_FORGOTTEN) hash += r->holder + r->number + r->prefix_n;
  EACH_ROW(r, &m->state.progress, ROW_HEARD) hash += r->holder + r->number + r->prefix_n;
  EACH_ROW(r, &m->state.progress, ROW_NEW_LINK) hash += r->holder + r->prefix_n + 1;
  EACH_ROW(r, &m->state.progress, ROW_PULLED) hash += r->holder + r->origin.id + r->number + r->prefix_n;
  if (hash != t->state_hash) {
    t->state_hash = hash;
    merge_tasks_rescan(m->engine);
  } else if (m->state.recovery.is_needed) {
    atomic_store(&t->recovering, true);
    sweep_wake(m->engine);
  }
}

/* ---- the write ------------------------------------------------------------------------------------- */

static bool can_take_conflict(const struct merge_tasks *t) {
  size_t bytes = 0;
  for (size_t i = 0; i < t->found_n; i++) bytes += t->found[i].record.len;
  return t->found_n < RESOLUTIONS && bytes < RESOLUTION_BYTES;
}

static int take_conflict(struct merge *m) {
  struct merge_tasks *t = m->tasks;
  for (size_t i = 0; i < t->found_n; i++)
    if (slice_equal(buf_slice(&t->found[i].record_key), buf_slice(&m->record_key))) return DW_OK;
  struct resolution *r = &t->found[t->found_n++];
  r->record_key.len = r->record.len = 0;
  const int rc = buf_append(&r->record_key, m->record_key.data, m->record_key.len);
  return rc ? rc : merge_record_encode(&m->record, NULL, &r->record);
}

static int handle_item(struct merge *m, struct write_view *v, dw_batch *out, struct slice record_key,
                       struct stock_task task) {
  struct merge_key k;
  if (task.since_ns) write_trigger_wake(v); /* a write that waits must notice when its time is up */
  if (!merge_key_parse(record_key, &k) || k.has_field || !merge_is_linked(&m->state, k.key)) return DW_OK;
  const struct merge_rule rule = merge_rule_of(&m->state, k.key);
  int rc = merge_key_load(m, v, &k);
  if (rc) return rc;
  if (merge_rule_has_elements(rule.kind)) return local_shrink_expired(m, v, out, &k);
  if (rule.kind != MERGE_BOUNDED)
    return resolver_is_needed(&m->state, rule, &m->record) && !recovery_waits(m, k.key) ? take_conflict(m) : DW_OK;
  rc = shares_work(m, v, out, &k, task);
  m->tasks->incomplete |= rc == DW_NOT_ENOUGH_FOLLOWERS;
  return rc == DW_NOT_ENOUGH_FOLLOWERS ? DW_OK : rc;
}

static int decide(void *arg, struct write_view *v, dw_batch *out) {
  struct merge_tasks *t = arg;
  struct merge *m;
  bool waiting = false;
  t->found_n = t->batch_done = 0;
  int rc = merge_begin(v, &m);
  if (rc == DW_OK) rc = recovery_step(m, v, out, &waiting);
  if (rc) return rc;
  if (atomic_exchange(&t->marks, false)) merge_mark(m);
  if (t->was_waiting && !waiting) atomic_store(&t->rescan, true);
  t->was_waiting = waiting;
  for (size_t i = 0; rc == DW_OK && i < t->ready_n; i++) rc = resolver_write(m, v, out, &t->ready[i]);
  for (unsigned i = 0; rc == DW_OK && i < KEYS_PER_WRITE && t->batch_done < t->batch.len && can_take_conflict(t); i++) {
    const uint8_t *item = t->batch.data + t->batch_done;
    const struct slice key = {item + ITEM_HEAD_BYTES, get_u32(item + 16)};
    rc = handle_item(m, v, out, key, (struct stock_task){(int64_t)get_u64(item), get_u64(item + 8)});
    t->batch_done += ITEM_HEAD_BYTES + key.n;
  }
  return rc ? rc : merge_save_mark(m, v, out);
}

static void finish_write(dw_engine *e, int rc) {
  struct merge_tasks *t = merge_of(e)->tasks;
  free_resolutions(t->ready);
  if (rc) t->found_n = 0, t->batch_done = t->batch.len;
  memcpy(t->ready, t->found, sizeof t->ready);
  memset(t->found, 0, sizeof t->found);
  t->ready_n = t->found_n;
  t->found_n = t->run_n = 0;
  if (t->batch_done == t->batch.len)
    buf_free(&t->batch);
  else
    buf_consume(&t->batch, t->batch_done);
  if ((rc || t->incomplete) && !t->retry_ns) t->retry_ns = engine_mono_ns(e) + RETRY_NS;
  t->incomplete = false;
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  dw_engine *e = arg;
  (void)lsn;
  finish_write(e, rc);
  atomic_store(&merge_of(e)->tasks->writing, false);
  sweep_wake(e);
}

/* ---- the job --------------------------------------------------------------------------------------- */

static bool slice_before(struct slice a, struct slice b) {
  const int order = a.n && b.n ? memcmp(a.data, b.data, least(a.n, b.n)) : 0;
  return order ? order < 0 : a.n < b.n;
}

/* Sets *next to the first place after `key` at which the records of a rule with tasks can begin. Returns its length, or
 * 0 if there is none. */
static size_t next_range(const struct merge_state *s, struct slice key, uint8_t next[1 + DW_MAX_PREFIX_BYTES]) {
  for (unsigned db = key.n ? key.data[0] : 0; db < DATABASES; db++) {
    size_t n = 0;
    EACH_ROW(r, &s->settings, ROW_RULE) {
      uint8_t start[1 + DW_MAX_PREFIX_BYTES] = {(uint8_t)db};
      const struct slice range = {start, 1u + r->prefix_n};
      memcpy(start + 1, r->prefix, r->prefix_n);
      if (has_tasks(r) && slice_before(key, range) && (!n || slice_before(range, (struct slice){next, n})))
        memcpy(next, start, n = range.n);
    }
    if (n) return n;
  }
  return 0;
}

static bool in_task_range(const struct merge_state *s, struct slice record_key) {
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (has_tasks(r) && slice_begins((struct slice){record_key.data + 1, record_key.n - 1}, row_prefix(r))) return true;
  }
  return false;
}

/* Adds the next records' keys to the batch. The write checks them in log order. */
static int scan(dw_engine *e, const struct merge_state *s) {
  struct merge_tasks *t = merge_of(e)->tasks;
  uint8_t next[1 + DW_MAX_PREFIX_BYTES];
  dw_iter *it;
  const dw_range range = {t->scan_from.data, t->scan_from.len, NULL, 0};
  int rc = engine_iter(e, NULL, NS_MERGE_STATE, &range, true, &it);
  if (rc) return rc;
  t->scanning = false;
  dw_iter_seek_first(it);
  for (unsigned seen = 0; rc == DW_OK && dw_iter_valid(it); seen++) {
    struct slice key;
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    if (seen == RECORDS_PER_SCAN) {
      t->scanning = true;
      rc = buf_splice(&t->scan_from, 0, t->scan_from.len, &key, 1);
      break;
    }
    if (in_task_range(s, key)) {
      rc = append_item(&t->batch, key, (struct stock_task){.since_ns = t->scan_since_ns});
      dw_iter_next(it);
      continue;
    }
    const size_t n = next_range(s, key, next);
    if (!n) break;
    dw_iter_seek(it, next, n);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static void run_resolvers(dw_engine *e, const struct merge_state *s) {
  struct merge_tasks *t = merge_of(e)->tasks;
  const uint64_t end_ns = engine_mono_ns(e) + RESOLVER_STEP_NS;
  do {
    resolver_run(e, &t->resolver, s, &t->ready[t->run_n++]);
  } while (t->run_n < t->ready_n && engine_mono_ns(e) < end_ns);
}

/* Returns DW_NOT_FOUND if there is nothing to write. */
static int prepare_write(dw_engine *e) {
  struct merge_tasks *t = merge_of(e)->tasks;
  struct merge_state s = {0};
  uint8_t first[1 + DW_MAX_PREFIX_BYTES];
  int rc = merge_state_read_applied(e, &s);
  if (rc == DW_OK && !next_range(&s, (struct slice){0}, first)) {
    t->scanning = false;
    rc = t->batch.len || t->ready_n || s.recovery.is_needed || atomic_load(&t->marks) ? DW_OK : DW_NOT_FOUND;
  }
  if (rc == DW_OK && t->run_n < t->ready_n) run_resolvers(e, &s);
  if (rc == DW_OK && t->scanning && t->batch.len < RECORDS_PER_SCAN * ITEM_HEAD_BYTES) rc = scan(e, &s);
  merge_state_free(&s);
  return rc;
}

/* Returns true if there is work. Otherwise *due_ns is when there may be some. */
static bool collect_work(dw_engine *e, uint64_t epoch, uint64_t now_ns, uint64_t *due_ns) {
  struct merge_tasks *t = merge_of(e)->tasks;
  const bool retry = t->retry_ns && t->retry_ns <= now_ns;
  if (retry || epoch != t->epoch) atomic_store(&t->rescan, true);
  if (retry) t->retry_ns = 0;
  t->epoch = epoch;
  pthread_mutex_lock(&t->mu);
  if (t->later.len && t->later_ns <= now_ns) {
    (void)append_slice(&t->queue, buf_slice(&t->later));
    buf_free(&t->later);
  }
  *due_ns = least(t->later.len ? t->later_ns : UINT64_MAX, t->retry_ns ? t->retry_ns : UINT64_MAX);
  if (!t->batch.len) {
    buf_free(&t->batch);
    t->batch = t->queue;
    t->queue = (struct buf){0};
  }
  pthread_mutex_unlock(&t->mu);
  return atomic_exchange(&t->recovering, false) || (atomic_load(&t->marks) && !t->retry_ns) || t->scanning ||
         t->batch.len || t->ready_n;
}

/* A scan reads the store, so it begins only when the change that asked for it has been applied. Returns true while it
 * waits for that. */
static bool begin_scan(dw_engine *e) {
  struct merge_tasks *t = merge_of(e)->tasks;
  if (t->scanning) return false;
  if (!t->scan_waits && atomic_exchange(&t->rescan, false)) {
    t->scan_waits = true;
    t->scan_since_ns = greatest(engine_mono_ns(e), (uint64_t)CONTACT_NS + 1) - CONTACT_NS;
    t->scan_after = engine_barrier_now(e);
  }
  if (!t->scan_waits) return false;
  t->scan_waits = !engine_barrier_passed(e, &t->scan_after);
  t->scanning = !t->scan_waits;
  t->scan_from.len = 0;
  return t->scan_waits;
}

uint64_t merge_tasks_step(dw_engine *e, uint64_t epoch) {
  struct merge_tasks *t = merge_of(e)->tasks;
  if (!(engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY) || atomic_load(&t->writing)) return UINT64_MAX;
  const uint64_t now_ns = engine_mono_ns(e);
  uint64_t due_ns;
  const bool work = collect_work(e, epoch, now_ns, &due_ns), scan_waits = begin_scan(e);
  if (!work && !t->scanning) return scan_waits ? now_ns + SCAN_POLL_NS : due_ns;
  int rc = prepare_write(e);
  if (rc == DW_NOT_FOUND || (rc == DW_OK && t->run_n < t->ready_n)) return now_ns;
  atomic_store(&t->writing, true);
  t->stream = (struct write_stream){0};
  write_source_of_thread.stream = &t->stream;
  if (rc == DW_OK)
    rc = conditional_write_async(e, NULL, NULL, &(struct conditional_write){decide, t}, true, answered, e);
  write_source_of_thread.stream = NULL;
  if (rc == DW_OK) return UINT64_MAX;
  t->scanning = false;
  finish_write(e, rc);
  atomic_store(&t->writing, false);
  return t->retry_ns;
}
