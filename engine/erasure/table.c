/* The records in NS_ERASURES.
 *
 *   "s"    -> secret:32 total:u64 open:u64 last_ms:u64 changed_lsn:u64 cleaned_lsn:u64
 *             [last_id:16 [without_integers:u8]]
 *   "n" cluster -> the roster (nodes.c)
 *   "o" id -> an open erasure
 *   "c" id -> a closed one
 *   "i" id -> an erasure or a removal that a shard passes on (shards/inherited.c) */
#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/write_trigger.h"
#include "engine/erasure/interface/deleting.h"
#include "engine/erasure/internal.h"
#include "engine/format/features.h"
#include "wal/base/minmax.h"

#define SUMMARY_BYTES (CIPHER_KEY_BYTES + 40u)
static const uint8_t SUMMARY_KEY = 's';

static int decode_summary(void *arg, const char *val, size_t n) {
  struct erasure_summary *s = arg;
  if (n < SUMMARY_BYTES) return dw_fail(DW_CORRUPT, "the summary of the erasures is damaged");
  const char *p = val + CIPHER_KEY_BYTES;
  *s = (struct erasure_summary){.total = get_u64(p),
                                .open = get_u64(p + 8),
                                .last_ms = get_u64(p + 16),
                                .changed_lsn = get_u64(p + 24),
                                .cleaned_lsn = get_u64(p + 32)};
  if (n >= SUMMARY_BYTES + sizeof s->last_id) memcpy(&s->last_id, val + SUMMARY_BYTES, sizeof s->last_id);
  s->without_integers = n > SUMMARY_BYTES + sizeof s->last_id && val[SUMMARY_BYTES + sizeof s->last_id];
  memcpy(s->secret, val, sizeof s->secret);
  return DW_OK;
}

int erasure_summary_get(const struct keyspace *k, struct erasure_summary *s) {
  struct value_head head;
  struct buf value = {0};
  *s = (struct erasure_summary){0};
  int rc = keyspace_get(k, NS_ERASURES, (struct slice){&SUMMARY_KEY, 1}, &head, &value);
  if (rc == DW_OK) rc = decode_summary(s, (const char *)value.data, value.len);
  buf_free(&value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int erasure_summary_applied(dw_engine *e, struct erasure_summary *s) {
  *s = (struct erasure_summary){0};
  if (!(engine_features(e) & BLOCK_FEATURE_ERASURE)) return DW_OK;
  const int rc = engine_look(e, NULL, NS_ERASURES, &SUMMARY_KEY, 1, decode_summary, s);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int erasure_summary_put(dw_batch *out, const struct erasure_summary *s) {
  const uint64_t numbers[] = {s->total, s->open, s->last_ms, s->changed_lsn, s->cleaned_lsn};
  uint8_t value[SUMMARY_BYTES + sizeof s->last_id + 1];
  value[sizeof value - 1] = s->without_integers;
  memcpy(value + SUMMARY_BYTES, &s->last_id, sizeof s->last_id);
  memcpy(value, s->secret, sizeof s->secret);
  for (size_t i = 0; i < 5; i++) put_u64(value + CIPHER_KEY_BYTES + 8 * i, numbers[i]);
  return batch_put_in(out, NS_ERASURES, &SUMMARY_KEY, 1, value, sizeof value);
}

struct slice erasure_key(enum erasure_kind kind, const struct hash128 *id, uint8_t key[ERASURE_KEY_BYTES]) {
  key[0] = (uint8_t)kind;
  memcpy(key + 1, id->b, sizeof id->b);
  return (struct slice){key, ERASURE_KEY_BYTES};
}

static struct slice key_of(const struct hash128 *id, bool closed, uint8_t key[ERASURE_KEY_BYTES]) {
  return erasure_key(closed ? RECORD_CLOSED : RECORD_OPEN, id, key);
}

int erasure_get(const struct keyspace *k, const struct hash128 *id, struct erasure *r, bool *closed) {
  struct value_head head;
  struct buf value = {0};
  uint8_t key[ERASURE_KEY_BYTES];
  int rc = keyspace_get(k, NS_ERASURES, key_of(id, false, key), &head, &value);
  *closed = rc == DW_NOT_FOUND;
  if (*closed) rc = keyspace_get(k, NS_ERASURES, key_of(id, true, key), &head, &value);
  if (rc == DW_OK) rc = erasure_decode(value.data, value.len, r);
  buf_free(&value);
  return rc;
}

int erasure_put(struct write_view *v, dw_batch *out, struct erasure *r, bool closed) {
  const struct keyspace k = {.log = v};
  struct erasure_summary s;
  struct erasure before;
  uint8_t key[ERASURE_KEY_BYTES], value[ERASURE_RECORD_MAX_BYTES];
  bool was_closed;
  int rc = r->linked ? write_trigger_lock(v) : DW_OK; /* a link's worker may be reading it */
  if (rc) return rc;
  rc = erasure_summary_get(&k, &s);
  if (rc == DW_OK && !s.total) rc = write_view_require_feature(v, out, BLOCK_FEATURE_ERASURE);
  if (rc == DW_OK) rc = erasure_get(&k, &r->id, &before, &was_closed);
  const bool is_new = rc == DW_NOT_FOUND;
  if (is_new) {
    s.last_id = r->id;
    s.last_ms = r->recorded_ms = write_view_now_ms(v);
    r->recorded_lsn = write_view_lsn(v);
    s.total++;
    s.open++;
  } else if (rc) {
    return rc;
  } else {
    r->recorded_ms = before.recorded_ms; /* an archive can have a widened erasure twice */
    r->recorded_lsn = before.recorded_lsn;
    s.open = s.open + was_closed - closed;
    if (closed != was_closed)
      rc = batch_delete_in(out, NS_ERASURES, key_of(&r->id, was_closed, key).data, ERASURE_KEY_BYTES);
    if (rc) return rc;
  }
  recent_erasures_note(v, s.changed_lsn, is_new || (r->widened && r->stage == ERASURE_RECEIVED) ? &r->id : NULL);
  s.changed_lsn = r->changed_lsn = write_view_lsn(v);
  s.without_integers |= r->cleaned_lsn > s.cleaned_lsn;
  s.cleaned_lsn = greatest(s.cleaned_lsn, r->cleaned_lsn);
  if (!r->remote) memcpy(s.secret, r->secret, sizeof s.secret);
  rc = batch_put_in(out, NS_ERASURES, key_of(&r->id, closed, key).data, ERASURE_KEY_BYTES, value,
                    erasure_encode(r, value));
  return rc ? rc : erasure_summary_put(out, &s);
}

int erasure_scan(dw_snapshot *snapshot, uint8_t ns, struct slice prefix, erasure_visit_fn visit, void *arg) {
  struct slice key, value;
  dw_iter *it;
  int rc = engine_snapshot_iter(snapshot, ns, &(dw_range){prefix.data, prefix.n, NULL, 0}, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(it, &value.n);
    if (key.n < prefix.n || !slice_equal((struct slice){key.data, prefix.n}, prefix)) break;
    rc = visit(arg, key, value);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

struct loading {
  struct erasure_set *set;
  dw_lsn from; /* records that were last changed before it are left out */
};

static int load_record(void *arg, struct slice key, struct slice value) {
  const struct loading *l = arg;
  struct erasure r;
  (void)key;
  const int rc = erasure_decode(value.data, value.n, &r);
  return rc || r.changed_lsn < l->from ? rc : erasure_set_add(l->set, &r);
}

static int load_from(dw_snapshot *snapshot, enum erasure_kind kind, dw_lsn from, struct erasure_set *set) {
  const struct slice prefix = {&(uint8_t){(uint8_t)kind}, 1};
  return erasure_scan(snapshot, NS_ERASURES, prefix, load_record, &(struct loading){set, from});
}

int erasure_load(dw_snapshot *snapshot, bool closed, struct erasure_set *set) {
  return load_from(snapshot, closed ? RECORD_CLOSED : RECORD_OPEN, 0, set);
}

int erasures_inherited(dw_engine *e, struct erasure_set *set) {
  dw_snapshot *snapshot = NULL;
  if (!(engine_features(e) & BLOCK_FEATURE_SHARDING)) return DW_OK;
  int rc = dw_snapshot_create(e, NULL, &snapshot);
  if (rc == DW_OK) rc = load_from(snapshot, RECORD_INHERITED, 0, set);
  dw_snapshot_destroy(snapshot);
  return rc;
}

struct sample {
  struct loading loading;
  size_t limit;
};

static int load_into_sample(void *arg, struct slice key, struct slice value) {
  struct sample *s = arg;
  return erasure_set_count(s->loading.set) < s->limit ? load_record(&s->loading, key, value) : DW_NOT_FOUND;
}

int erasure_load_some_open(dw_snapshot *snapshot, size_t limit, struct erasure_set *set) {
  const struct slice prefix = {(const uint8_t *)"o", 1};
  const int rc = erasure_scan(snapshot, NS_ERASURES, prefix, load_into_sample, &(struct sample){{set, 0}, limit});
  return rc == DW_NOT_FOUND ? DW_OK : rc; /* the sample is full */
}

int erasures_changed(dw_engine *e, dw_snapshot *snapshot, dw_lsn *lsn, struct erasure_set *set) {
  struct keyspace k = {.snapshot = snapshot};
  struct erasure_summary s;
  /* A snapshot can have the first erasure before the engine has published that feature. */
  int rc = snapshot ? erasure_summary_get(&k, &s) : erasure_summary_applied(e, &s);
  if (rc || s.changed_lsn <= *lsn) return rc;
  if (!snapshot && (rc = dw_snapshot_create(e, NULL, &k.snapshot)) == DW_OK) rc = erasure_summary_get(&k, &s);
  if (rc == DW_OK) rc = load_from(k.snapshot, RECORD_OPEN, *lsn + 1, set);
  if (rc == DW_OK) rc = load_from(k.snapshot, RECORD_CLOSED, *lsn + 1, set);
  if (rc == DW_OK) *lsn = s.changed_lsn;
  if (!snapshot) dw_snapshot_destroy(k.snapshot);
  return rc;
}

static int stop_at_uncleaned(void *arg, struct slice key, struct slice value) {
  struct erasure r;
  (void)arg, (void)key;
  const int rc = erasure_decode(value.data, value.n, &r);
  return rc || r.stage >= ERASURE_CLEANED ? rc : DW_CONFLICT;
}

/* The summary is read last, so that it shows an erasure that is cleaned during the scan. */
int erasures_were_deleting(dw_engine *e, dw_lsn lsn, bool *deleting) {
  struct erasure_summary s;
  dw_snapshot *snapshot = NULL;
  int rc = erasure_summary_applied(e, &s);
  if (rc == DW_OK && s.open && (rc = dw_snapshot_create(e, NULL, &snapshot)) == DW_OK)
    rc = erasure_scan(snapshot, NS_ERASURES, (struct slice){(const uint8_t *)"o", 1}, stop_at_uncleaned, NULL);
  dw_snapshot_destroy(snapshot);
  if (rc == DW_OK && s.open) rc = erasure_summary_applied(e, &s);
  *deleting = rc == DW_CONFLICT || s.cleaned_lsn > lsn;
  return rc == DW_CONFLICT ? DW_OK : rc;
}

int erasures_are_deleting(dw_engine *e, uint64_t min_age_ms, bool *deleting) {
  struct erasure_summary s;
  const int rc = erasure_summary_applied(e, &s);
  *deleting = s.total && dw_now_ms(e) - s.last_ms < min_age_ms; /* a future time wraps around */
  return rc || *deleting ? rc : erasures_were_deleting(e, UINT64_MAX, deleting);
}

uint64_t erasures_last_ms(dw_engine *e) {
  struct erasure_summary s;
  return erasure_summary_applied(e, &s) ? UINT64_MAX : s.last_ms;
}

int erasures_mark(dw_engine *e, dw_point *mark) {
  struct engine_positions positions;
  struct erasure_summary s;
  engine_positions(e, &positions);
  const int rc = erasure_summary_applied(e, &s);
  *mark = (dw_point){positions.tail.epoch, s.changed_lsn};
  return rc;
}
