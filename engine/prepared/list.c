/* Reads the records of prepared transactions, on any node. */
#include "engine/clock/cluster_time.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/feed/filter.h"
#include "engine/format/features.h"
#include "engine/prepared/gap_time.h"
#include "engine/prepared/leader.h"
#include "engine/role/history.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

static void copy_text(char *to, struct slice text) {
  if (text.n) memcpy(to, text.data, text.n);
}

static void describe(const struct prepared_context *c, const dw_token *id, const struct prepared_record *r,
                     dw_prepared *out) {
  *out = (dw_prepared){.id = *id,
                       .state = r->state,
                       .flags = r->flags,
                       .restored = rules_is_restored(c, r),
                       .prepared_ms = r->prepared_ms,
                       .finished_ms = r->finished_ms,
                       .age_ms = c->now_ms - least(c->now_ms, greatest(r->prepared_ms, r->finished_ms)),
                       .participant = r->participant,
                       .participants = r->participants,
                       .unconfirmed = r->unconfirmed,
                       .user_id = r->writer,
                       .predates_gap = rules_predates_gap(c, id, r)};
  struct key_lock l;
  for (struct slice rest = r->locks; key_lock_next(&rest, &l);) out->locks++;
  if (r->participants) hash128_hex(&r->decider, out->decider);
  copy_text(out->remotes, r->remotes);
  copy_text(out->user, r->user);
  copy_text(out->credentials, r->credentials);
}

/* One of the two functions is set. */
struct reading {
  int (*on_entry)(void *arg, const dw_prepared *);
  int (*on_lock)(void *arg, const dw_lock *);
  void *arg;
  struct prepared_context context;
  dw_token id;
  bool found;
};

static int see_record(void *arg, const char *val, size_t n) {
  struct reading *reading = arg;
  struct prepared_record r;
  dw_prepared entry;
  reading->found = true;
  int rc = prepared_record_decode((struct slice){(const uint8_t *)val, n}, &r);
  if (rc == DW_OK && reading->on_entry) {
    describe(&reading->context, &reading->id, &r, &entry);
    return reading->on_entry(reading->arg, &entry);
  }
  for (struct key_lock l; rc == DW_OK && reading->on_lock && key_lock_next(&r.locks, &l);)
    rc = reading->on_lock(reading->arg, &(dw_lock){.database = database_of_ns(l.ns),
                                                   .written = (l.flags & LOCK_WRITTEN) != 0,
                                                   .is_range = (l.flags & LOCK_RANGE) != 0,
                                                   .key = {l.key.data, l.key.n},
                                                   .end = {l.end.data, l.end.n}});
  return dw_fail_callback(rc);
}

static int read_listed(dw_snapshot *snapshot, struct reading *reading) {
  static const uint8_t bounds[] = {KIND_PREPARED, KIND_UNCONFIRMED + 1};
  dw_iter *it;
  int rc = engine_snapshot_iter(snapshot, NS_PREPARED, &(dw_range){bounds, 1, bounds + 1, 1}, false, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    size_t klen, n;
    const char *key = dw_iter_key(it, &klen), *value = dw_iter_value(it, &n);
    if (klen != sizeof(struct prepared_key)) continue;
    memcpy(&reading->id, key + 1, sizeof reading->id);
    rc = see_record(reading, value, n);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static int read_one(dw_snapshot *snapshot, struct reading *reading) {
  static const enum prepared_kind kinds[] = {KIND_PREPARED, KIND_UNCONFIRMED, KIND_OUTCOME};
  for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
    const struct prepared_key key = prepared_key(kinds[i], &reading->id);
    struct value_head head;
    const int rc = engine_snapshot_look(snapshot, NS_PREPARED, &key, sizeof key, &head, see_record, reading);
    if (reading->found || rc != DW_NOT_FOUND) return rc;
  }
  return dw_fail(DW_NOT_FOUND, "this node has no record of the transaction %s", prepared_id_text(&reading->id).text);
}

static int see_gap_time(void *gap_time, const char *val, size_t n) {
  return gap_time_decode((struct slice){(const uint8_t *)val, n}, gap_time);
}

static int read_context(dw_engine *e, dw_snapshot *snapshot, struct prepared_context *c) {
  const dw_history history = history_get(e);
  struct gap_time gap = {0};
  struct value_head head;
  const int rc =
      history.gap ? engine_snapshot_look(snapshot, NS_PREPARED, GAP_TIME_KEY, 1, &head, see_gap_time, &gap) : DW_OK;
  *c = prepared_context_at(e, cluster_time_now_ms(e));
  gap_time_set_context(&gap, &history, c);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int read_records(dw_engine *e, const dw_read_options *ro, const dw_token *id, struct reading *reading) {
  dw_snapshot *snapshot = NULL;
  if (engine_ours(e)) return DW_INVALID;
  const unsigned call = engine_call_begin(e);
  int rc = dw_snapshot_create(e, ro, &snapshot);
  if (rc == DW_OK) rc = read_context(e, snapshot, &reading->context);
  if (id) reading->id = *id;
  if (rc == DW_OK) rc = id ? read_one(snapshot, reading) : read_listed(snapshot, reading);
  dw_snapshot_destroy(snapshot);
  engine_call_end(e, call);
  return rc;
}

int prepared_each(dw_engine *e, const dw_read_options *ro, int (*fn)(void *arg, const dw_prepared *), void *arg) {
  if (!ro && !(engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT)) return DW_OK;
  return read_records(e, ro, NULL, &(struct reading){.on_entry = fn, .arg = arg});
}

struct listing {
  dw_prepared *out;
  size_t cap, count;
};

static int copy_entry(void *arg, const dw_prepared *entry) {
  struct listing *l = arg;
  if (l->count < l->cap) l->out[l->count] = *entry;
  l->count++;
  return DW_OK;
}

int dw_prepared_list(dw_engine *e, const dw_read_options *ro, dw_prepared *out, size_t cap, size_t *count) {
  CANCEL_GUARD;
  struct listing l = {out, cap, 0};
  if (!e || !count || (cap && !out)) return dw_fail_null("dw_prepared_list", e ? "an output pointer" : "the engine");
  const int rc = read_records(e, ro, NULL, &(struct reading){.on_entry = copy_entry, .arg = &l});
  *count = l.count;
  return rc;
}

int dw_prepared_get(dw_engine *e, const dw_read_options *ro, const dw_token *id, dw_prepared *out) {
  CANCEL_GUARD;
  if (!e || !id || !out) return dw_fail_null("dw_prepared_get", e ? "the id or the output pointer" : "the engine");
  return read_records(e, ro, id, &(struct reading){.on_entry = copy_entry, .arg = &(struct listing){out, 1, 0}});
}

int dw_prepared_locks(dw_engine *e, const dw_read_options *ro, const dw_token *id,
                      int (*fn)(void *arg, const dw_lock *), void *arg) {
  CANCEL_GUARD;
  if (!e || !id || !fn) return dw_fail_null("dw_prepared_locks", e ? "the id or the function" : "the engine");
  return read_records(e, ro, id, &(struct reading){.on_lock = fn, .arg = arg});
}
