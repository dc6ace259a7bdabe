/* See leader.h. */
#include "engine/prepared/leader.h"

#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/format/features.h"
#include "engine/prepared/gap_time.h"
#include "wal/base/status.h"

static struct prepared_state *state_of(const struct write_view *v) {
  return &write_view_engine(v)->prepared;
}

void prepared_state_free(struct prepared_state *p) {
  lock_table_clear(&p->locks);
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
  return (struct prepared_context){.cluster = prepared_cluster_id(e), .now_ms = now_ms};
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
  int rc = prepared_load(v);
  if (rc) return rc;
  write_view_read_from_group(v);
  if ((rc = load_gap_time(v, &history, &gap))) return rc;
  gap_time_set_context(&gap, &history, c);
  for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
    const struct prepared_key key = prepared_key(kinds[i], id);
    if ((rc = write_view_get(v, NS_PREPARED, &key, sizeof key, see_record, state_of(v))) != DW_NOT_FOUND) return rc;
  }
  state_of(v)->record = (struct prepared_record){.state = DW_TXN_UNKNOWN};
  return DW_OK;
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

void prepared_invalidate(dw_engine *e) {
  struct prepared_state *p = &e->prepared;
  p->loaded = false;
  p->released = true;
  p->in_use = p->epoch || (engine_features(e) | p->tail_features) & BLOCK_FEATURE_TWO_PHASE_COMMIT;
}

static int add_locks(struct prepared_state *p, const uint8_t *key, struct slice value) {
  struct prepared_record r;
  dw_token id;
  memcpy(&id, key + 1, sizeof id);
  const int rc = prepared_record_decode(value, &r);
  return rc ? rc : lock_table_add(&p->locks, &id, r.writer, r.locks);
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

int prepared_load(struct write_view *v) {
  static const uint8_t bounds[] = {KIND_PREPARED, KIND_PREPARED + 1};
  struct loading l = {.p = state_of(v)};
  dw_snapshot *keys = NULL;
  dw_iter *it = NULL;
  size_t n;
  if (l.p->loaded) return DW_OK;
  lock_table_clear(&l.p->locks);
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
  l.p->loaded = true;
  l.p->epoch = write_view_epoch(v);
  l.p->in_use = l.p->locks.holder_count != 0;
  return DW_OK;
}

void prepared_note_logged(dw_engine *e, const uint8_t *body, size_t n) {
  struct prepared_state *p = &e->prepared;
  struct wal_op op;
  dw_token id;
  for (size_t at = 0; p->loaded && body_next_op(body, n, &at, &op) == DW_OK;) {
    if (op.key[0] != NS_PREPARED || op.key[1] != KIND_PREPARED) continue;
    const size_t head = op.type == OP_PUT ? value_head_bytes(e->value_tag, op.val, op.vlen) : 0;
    if (op.type != OP_PUT) {
      memcpy(&id, op.key + 2, sizeof id);
      lock_table_remove(&p->locks, &id);
      p->released = true;
    } else if (add_locks(p, op.key + 1, (struct slice){op.val + head, op.vlen - head})) {
      prepared_invalidate(e);
    }
  }
  if (p->loaded) p->in_use = p->locks.holder_count != 0;
  if (p->stored.cap + p->used.cap + p->writes.cap < 65536) return;
  buf_free(&p->stored);
  buf_free(&p->used);
  buf_free(&p->writes);
}

/* ---- checking writes ------------------------------------------------------------------------------- */

int prepared_await(struct write_view *v, const dw_token *holder) {
  if (!holder) return DW_OK;
  write_view_prepared(v)->waits = true;
  state_of(v)->holder = *holder;
  return dw_fail(DW_WOULD_BLOCK, "this write must wait for a prepared transaction");
}

int prepared_check_write(struct write_view *v, struct slice operations) {
  const dw_token *holder = NULL;
  struct wal_op op;
  for (size_t at = 0; !holder && at < operations.n && body_next_op(operations.data, operations.n, &at, &op) == DW_OK;) {
    if (!ns_is_database(op.key[0])) continue;
    const struct key_lock wanted = key_lock_of_op(&op);
    holder = lock_table_conflict(&state_of(v)->locks, &wanted);
  }
  return prepared_await(v, holder);
}

int prepared_await_matching(struct write_view *v, bool (*matches)(const void *arg, const struct key_lock *),
                            const void *arg) {
  return prepared_await(v, lock_table_search(&state_of(v)->locks, matches, arg));
}

static const dw_token *holder_of(struct write_view *v, uint8_t ns, struct slice key) {
  return lock_table_conflict(&state_of(v)->locks, &(struct key_lock){.flags = LOCK_WRITTEN, .ns = ns, .key = key});
}

bool prepared_locks_key(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  return holder_of(v, ns, (struct slice){key, klen}) != NULL;
}

static bool meets_prefix(const void *prefix, const struct key_lock *l) {
  return key_lock_meets_prefix(l, *(const struct slice *)prefix);
}

int prepared_await_key(struct write_view *v, const void *key, size_t klen, bool prefix) {
  const struct slice name = {key, klen};
  const dw_token *holder = NULL;
  if (prefix) return prepared_await_matching(v, meets_prefix, &name);
  for (unsigned db = 0; !holder && db < DATABASES; db++) holder = holder_of(v, database_ns(db), name);
  return prepared_await(v, holder);
}
