/* See leader.h. */
#include "engine/prepared/leader.h"

#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/prepared/gap_time.h"
#include "engine/role/history.h"
#include "engine/txn/token_internal.h"
#include "wal/base/status.h"

static int load_locks(struct write_view *);

static void free_buffers(struct prepared_state *p) {
  buf_free(&p->stored);
  buf_free(&p->used);
  buf_free(&p->writes);
}

/* ---- records --------------------------------------------------------------------------------------- */

static int see_record(void *arg, const struct value_head *head, const char *val, size_t n) {
  struct prepared_state *p = arg;
  (void)head;
  p->stored.len = 0;
  const int rc = n ? buf_append(&p->stored, val, n) : DW_OK;
  return rc ? rc : prepared_record_decode(buf_slice(&p->stored), &p->record);
}

/* gap_time_set_context adds the rest. */
struct prepared_context prepared_context_at(dw_engine *e, uint64_t now_ms) {
  return (struct prepared_context){.cluster = engine_cluster_id(e), .now_ms = now_ms};
}

static int see_gap_time(void *gap_time, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return gap_time_decode((struct slice){(const uint8_t *)val, n}, gap_time);
}

static int load_gap_time(struct write_view *v, dw_history *history, struct gap_time *gap) {
  *history = history_get(write_view_engine(v));
  *gap = (struct gap_time){0};
  const int rc = history->gap ? write_view_get(v, NS_PREPARED, GAP_TIME_KEY, 1, see_gap_time, gap) : DW_OK;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int prepared_gap_time_update(struct write_view *v, dw_batch *out) {
  uint8_t value[GAP_TIME_BYTES];
  dw_history history;
  struct gap_time gap;
  const int rc = load_gap_time(v, &history, &gap);
  if (rc || !gap_time_note_prepare(&gap, &history, &state_of(v)->record)) return rc;
  gap_time_encode(&gap, value);
  return batch_put_in(out, NS_PREPARED, GAP_TIME_KEY, 1, value, sizeof value);
}

int prepared_record_load(struct write_view *v, const dw_token *id, struct prepared_context *c) {
  static const enum prepared_kind kinds[] = {KIND_PREPARED, KIND_UNCONFIRMED, KIND_OUTCOME};
  dw_history history;
  struct gap_time gap;
  *c = prepared_context_at(write_view_engine(v), write_view_now_ms(v));
  int rc = load_locks(v);
  if (rc) return rc;
  write_view_read_from_group(v);
  if ((rc = load_gap_time(v, &history, &gap))) return rc;
  gap_time_set_context(&gap, &history, c);
  for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
    const struct prepared_key key = prepared_key(kinds[i], id);
    if ((rc = write_view_get(v, NS_PREPARED, &key, sizeof key, see_record, state_of(v))) != DW_NOT_FOUND) return rc;
  }
  bool replayed; /* a failover has lost its commit, and an operator has repeated the writes */
  const dw_token lasting = prepared_lasting_token(id);
  rc = token_was_replayed(v, id, &replayed);
  if (rc == DW_OK && !replayed) rc = token_was_replayed(v, &lasting, &replayed);
  state_of(v)->record = (struct prepared_record){.state = replayed ? DW_TXN_COMMITTED : DW_TXN_UNKNOWN};
  return rc;
}

int prepared_owner(struct write_view *v, const dw_token *id, uint32_t *user_id) {
  struct prepared_context c;
  const int rc = prepared_record_load(v, id, &c);
  *user_id = state_of(v)->record.writer;
  return rc || prepared_kind_of(&state_of(v)->record) != KIND_OUTCOME ? rc : DW_NOT_FOUND;
}

int prepared_record_put(dw_batch *out, const dw_token *id, const struct prepared_record *r) {
  const struct prepared_key key = prepared_key(prepared_kind_of(r), id);
  struct buf value = {0};
  int rc = prepared_record_encode(r, &value);
  if (rc == DW_OK) rc = batch_put_in(out, NS_PREPARED, &key, sizeof key, value.data, value.len);
  buf_free(&value);
  return rc;
}

/* ---- keeping the table equal to the log ------------------------------------------------------------ */

static int add_locks(struct prepared_state *p, const uint8_t *key, struct slice value) {
  struct prepared_record r;
  dw_token id;
  memcpy(&id, key + 1, sizeof id);
  const int rc = prepared_record_decode(value, &r);
  return rc ? rc : lock_table_add(&p->locks->table, &id, r.writer, r.locks);
}

struct loading {
  struct prepared_state *p;
  const uint8_t *key;
};

static int see_locks(void *arg, const struct value_head *head, const char *val, size_t n) {
  const struct loading *l = arg;
  (void)head;
  return add_locks(l->p, l->key, (struct slice){(const uint8_t *)val, n});
}

static int load_locks(struct write_view *v) {
  static const uint8_t bounds[] = {KIND_PREPARED, KIND_PREPARED + 1};
  struct loading l = {.p = state_of(v)};
  dw_snapshot *keys = NULL;
  dw_iter *it = NULL;
  size_t n;
  if (l.p->locks->loaded) return DW_OK;
  lock_table_clear(&l.p->locks->table);
  int rc = write_view_key_snapshot(v, NS_PREPARED, &keys);
  if (rc == DW_OK) rc = engine_snapshot_iter(keys, NS_PREPARED, &(dw_range){bounds, 1, bounds + 1, 1}, true, &it);
  if (rc == DW_OK) dw_iter_seek_first(it);
  for (; rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    l.key = (const uint8_t *)dw_iter_key(it, &n);
    if (n == sizeof(struct prepared_key)) rc = write_view_get(v, NS_PREPARED, l.key, n, see_locks, &l);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  dw_snapshot_destroy(keys);
  if (rc) return rc;
  l.p->locks->loaded = true;
  l.p->locks->epoch = write_view_epoch(v);
  l.p->locks->in_use = l.p->locks->table.holder_count != 0;
  return DW_OK;
}

static void note_logged(dw_engine *e, const uint8_t *body, size_t n) {
  struct prepared_state *p = prepared_of(e);
  struct wal_op op;
  dw_token id;
  for (size_t at = 0; p->locks->loaded && body_next_op(body, n, &at, &op) == DW_OK;) {
    if (op.key[0] != NS_PREPARED || op.key[1] != KIND_PREPARED) continue;
    const size_t head = op.type == OP_PUT ? value_head_bytes(engine_value_tag(e), op.val, op.vlen) : 0;
    if (op.type != OP_PUT) {
      memcpy(&id, op.key + 2, sizeof id);
      lock_table_remove(&p->locks->table, &id);
      p->locks->released = true;
    } else if (add_locks(p, op.key + 1, (struct slice){op.val + head, op.vlen - head})) {
      key_locks_invalidate(e);
    }
  }
  if (p->locks->loaded) p->locks->in_use = p->locks->table.holder_count != 0;
  if (p->stored.cap + p->used.cap + p->writes.cap >= 65536) free_buffers(p);
}

/* ---- the module ------------------------------------------------------------------------------------ */

static bool holds_writes(const struct wal_op *op) {
  return op->key[0] == NS_PREPARED && op->klen > 1 && op->key[1] == KIND_WRITES;
}

static int timed_out(const dw_token *holder, bool behind) {
  return dw_fail(DW_TIMEOUT,
                 "nothing was written: %s locked by the prepared transaction %s; try again, or see "
                 "'dabbawal prepared list'",
                 behind ? "an earlier write of this client waits for a key that is" : "a key is",
                 prepared_id_text(holder).text);
}

static int init(dw_engine *e) {
  static const struct lock_owner owner = {.feature = BLOCK_FEATURE_TWO_PHASE_COMMIT,
                                          .releasing = prepared_step_decide,
                                          .load = load_locks,
                                          .note_read = prepare_note_read,
                                          .take = prepare_take,
                                          .may_await = prepare_may_await,
                                          .store = prepare_store,
                                          .note_logged = note_logged,
                                          .holds_writes = holds_writes,
                                          .timed_out = timed_out};
  struct prepared_state *p = prepared_of(e);
  pthread_mutex_init(&p->summary_mu, NULL);
  p->locks = engine_key_locks(e);
  p->locks->owner = &owner;
  return DW_OK;
}

static void destroy(dw_engine *e) {
  free_buffers(prepared_of(e));
  pthread_mutex_destroy(&prepared_of(e)->summary_mu);
}

const struct engine_module prepared_state_module = {
    .state_bytes = sizeof(struct prepared_state), .init = init, .destroy = destroy};
