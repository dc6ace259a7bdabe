/* The conflict log, in NS_CONFLICTS.
 *
 *   "n"           -> dropped:u64 last:u64 bytes:u64
 *   "c" id:u64be  -> time_ms written_ms winner_ms deadline_ms cluster winner flags record_key value
 *
 * The record key has a varint length, and the numbers of a conflict are varints. A score is stored as text. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/cancel_guard.h"
#include "engine/erasure/interface/filter.h"
#include "engine/erasure/interface/mark.h"
#include "engine/expiry/ttl.h"
#include "engine/merge/rules/sums.h"
#include "engine/merge/state.h"

#define ID_KEY_BYTES 9u
#define TOTALS_BYTES 24u
static const uint8_t TOTALS_KEY = 'n';
enum { WINNER_DELETED = 1, IS_DESCRIPTION = 2 };

static struct slice id_key(uint64_t id, uint8_t key[ID_KEY_BYTES]) {
  key[0] = 'c';
  put_big_endian(key + 1, id, 8);
  return (struct slice){key, ID_KEY_BYTES};
}

int merge_conflict_totals(const struct keyspace *k, struct conflict_totals *t) {
  struct value_head head;
  struct buf b = {0};
  const int rc = keyspace_get(k, NS_CONFLICTS, (struct slice){&TOTALS_KEY, 1}, &head, &b);
  *t = (struct conflict_totals){0};
  if (rc == DW_OK && b.len >= TOTALS_BYTES)
    *t = (struct conflict_totals){get_u64(b.data), get_u64(b.data + 8), get_u64(b.data + 16)};
  buf_free(&b);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- logging --------------------------------------------------------------------------------------- */

static int subtract_size(void *arg, const struct value_head *head, const char *val, size_t n) {
  struct conflict_totals *t = arg;
  (void)head, (void)val;
  t->bytes -= least(t->bytes, n);
  return DW_OK;
}

static int drop_oldest(struct write_view *v, dw_batch *out, struct conflict_totals *t) {
  uint8_t key[ID_KEY_BYTES];
  id_key(++t->dropped, key);
  const int rc = write_view_get(v, NS_CONFLICTS, key, sizeof key, subtract_size, t);
  return rc && rc != DW_NOT_FOUND ? rc : batch_delete_in(out, NS_CONFLICTS, key, sizeof key);
}

static int put_totals(dw_batch *out, const struct conflict_totals *t) {
  uint8_t totals[TOTALS_BYTES];
  put_u64(totals, t->dropped);
  put_u64(totals + 8, t->last);
  put_u64(totals + 16, t->bytes);
  return batch_put_in(out, NS_CONFLICTS, &TOTALS_KEY, 1, totals, sizeof totals);
}

static int log_value(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_entry *loser,
                     const struct merge_entry *winner, unsigned flags) {
  flags |= winner->kind == MERGE_TOMBSTONE ? WINNER_DELETED : 0;
  const uint64_t numbers[] = {write_view_now_ms(v),
                              hybrid_time_ms(loser->time),
                              hybrid_time_ms(winner->time),
                              loser->deadline_ms,
                              loser->origin.cluster,
                              winner->origin.cluster,
                              flags,
                              m->record_key.len};
  uint8_t key[ID_KEY_BYTES], head[8 * VARINT64_BYTES];
  struct conflict_totals t;
  size_t n = 0;
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) n += varint64_put(head + n, numbers[i]);
  const struct slice parts[] = {{head, n}, buf_slice(&m->record_key), {loser->value, loser->vlen}};
  m->encoded.len = 0;
  int rc = merge_conflict_totals(&(struct keyspace){.log = v}, &t);
  if (rc == DW_OK) rc = buf_splice(&m->encoded, 0, 0, parts, 3);
  t.bytes += m->encoded.len;
  while (rc == DW_OK && t.dropped < t.last &&
         (t.last - t.dropped >= DW_MAX_CONFLICTS || t.bytes > DW_MAX_CONFLICT_BYTES))
    rc = drop_oldest(v, out, &t);
  id_key(++t.last, key);
  if (rc == DW_OK) rc = batch_put_in(out, NS_CONFLICTS, key, sizeof key, m->encoded.data, m->encoded.len);
  return rc ? rc : put_totals(out, &t);
}

static int log_text(struct merge *m, struct write_view *v, dw_batch *out, struct merge_entry loser,
                    const struct merge_entry *winner, struct merge_text text, unsigned flags) {
  loser.value = (const uint8_t *)text.text;
  loser.vlen = (uint32_t)strlen(text.text);
  return log_value(m, v, out, &loser, winner, flags);
}

int merge_log_conflict(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_entry *loser,
                       const struct merge_entry *winner) {
  struct merge_key k;
  struct merge_text score;
  if (loser->type) return log_text(m, v, out, *loser, winner, merge_home_describe(loser), IS_DESCRIPTION);
  if (!merge_key_parse(buf_slice(&m->record_key), &k) || merge_rule_of(&m->state, k.key).kind != MERGE_ZSET)
    return log_value(m, v, out, loser, winner, 0);
  snprintf(score.text, sizeof score.text, "%.17g", zset_score_of((struct slice){loser->value, loser->vlen}));
  return log_text(m, v, out, *loser, winner, score, 0);
}

struct merge_entry merge_entry_here(struct merge *m, struct write_view *v, enum merge_version_kind kind) {
  return (struct merge_entry){
      .origin = m->origin, .kind = kind, .time = hybrid_clock_stamp(&m->clock, merge_write_ms(v))};
}

/* Steps have no time, and may come from several clusters. So the conflict has this cluster and the present time. */
int merge_log_lost_steps(struct merge *m, struct write_view *v, dw_batch *out, struct merge_rule rule,
                         uint64_t amount) {
  const struct merge_entry here = merge_entry_here(m, v, MERGE_VALUE);
  struct merge_text text;
  if (rule.kind == MERGE_ZSET)
    snprintf(text.text, sizeof text.text, "increments of %.15g in total", score_of_bits(amount));
  else
    snprintf(text.text, sizeof text.text, "increments of %" PRId64 " in total", (int64_t)amount);
  return log_text(m, v, out, here, &here, text, IS_DESCRIPTION);
}

/* The record does not show which write has won. */
int merge_log_lost_ttl(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_entry *loser) {
  struct merge_text text;
  snprintf(text.text, sizeof text.text, "a TTL change in %.*s", DW_CLUSTER_NAME_BYTES - 1,
           merge_cluster_name(&m->state, loser->origin.cluster).text);
  return log_text(m, v, out, *loser, loser, text, IS_DESCRIPTION);
}

int merge_delete_conflict(struct write_view *v, dw_batch *out, uint64_t id) {
  uint8_t key[ID_KEY_BYTES];
  struct conflict_totals t;
  int rc = write_trigger_lock(v);
  if (rc == DW_OK) rc = merge_conflict_totals(&(struct keyspace){.log = v}, &t);
  if (rc == DW_OK) rc = write_view_get(v, NS_CONFLICTS, id_key(id, key).data, sizeof key, subtract_size, &t);
  if (rc == DW_OK) rc = batch_delete_in(out, NS_CONFLICTS, key, sizeof key);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  while (t.dropped < t.last && write_view_get(v, NS_CONFLICTS, id_key(t.dropped + 1, key).data, sizeof key,
                                              write_view_ignore_value, NULL) == DW_NOT_FOUND)
    t.dropped++;
  return put_totals(out, &t);
}

/* ---- reading --------------------------------------------------------------------------------------- */

/* Calls `fn` unless the filter, which may be NULL, sets *erased. */
static int report(const struct merge_state *s, struct erasure_filter *filter, uint64_t id, struct slice in,
                  dw_conflict_fn fn, void *arg, bool *erased) {
  dw_conflict c = {.id = id};
  uint64_t cluster, winner, flags;
  struct slice record_key;
  struct merge_key k;
  if (!take_varint(&in, &c.time_ms) || !take_varint(&in, &c.written_ms) || !take_varint(&in, &c.winner_ms) ||
      !take_varint(&in, &c.deadline_ms) || !take_varint(&in, &cluster) || !take_varint(&in, &winner) ||
      !take_varint(&in, &flags) || !take_bytes(&in, &record_key) || !merge_key_parse(record_key, &k))
    return dw_fail(DW_CORRUPT, "conflict %llu in the conflict log is damaged", (unsigned long long)id);
  const struct merge_text names[] = {merge_cluster_name(s, cluster), merge_cluster_name(s, winner)};
  c.database = k.database;
  c.has_field = k.has_field;
  c.key = (dw_bytes){k.key.data, k.key.n};
  c.field = (dw_bytes){k.field.data, k.field.n};
  c.value = (dw_bytes){in.data, in.n};
  c.cluster = names[0].text;
  c.winner = names[1].text;
  c.winner_deleted = (flags & WINNER_DELETED) != 0;
  c.is_description = (flags & IS_DESCRIPTION) != 0;
  const int rc = filter ? erasure_filter_conflict(filter, &c, erased) : DW_OK;
  return rc || *erased ? rc : dw_fail_callback(fn(arg, &c));
}

static int list_filtered(dw_engine *e, struct erasure_filter *filter, uint64_t from_id, size_t limit, bool exact,
                         dw_conflict_fn fn, void *arg) {
  struct keyspace k = {0};
  struct merge_state s = {0};
  struct conflict_totals t = {0};
  struct value_head head;
  struct buf value = {0};
  uint8_t key[ID_KEY_BYTES];
  int rc = dw_snapshot_create(e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &k, &s);
  if (rc == DW_OK) rc = merge_conflict_totals(&k, &t);
  if (rc == DW_OK && exact && (from_id <= t.dropped || from_id > t.last))
    rc = dw_fail(DW_NOT_FOUND, "the conflict log has no conflict %llu", (unsigned long long)from_id);
  for (uint64_t id = greatest(from_id, t.dropped + 1); rc == DW_OK && id <= t.last && limit; id++) {
    rc = keyspace_get(&k, NS_CONFLICTS, id_key(id, key), &head, &value);
    bool erased = rc == DW_NOT_FOUND;
    if (rc == DW_OK) rc = report(&s, filter, id, buf_slice(&value), fn, arg, &erased);
    if (erased) rc = exact ? dw_fail(DW_NOT_FOUND, "the conflict %llu was erased", (unsigned long long)id) : DW_OK;
    limit -= !erased;
  }
  buf_free(&value);
  merge_state_free(&s);
  dw_snapshot_destroy(k.snapshot);
  return rc;
}

int merge_each_stored_conflict(dw_engine *e, dw_conflict_fn fn, void *arg) {
  return list_filtered(e, NULL, 0, SIZE_MAX, false, fn, arg);
}

/* An erasure deletes its conflicts only once all linked clusters have answered, which may take days. */
static int list(dw_engine *e, uint64_t from_id, size_t limit, bool exact, dw_conflict_fn fn, void *arg) {
  struct erasure_filter *filter;
  if (!e || !fn) return dw_fail_null("dw_conflicts_list", e ? "the callback" : "the engine");
  if (engine_ours(e)) return DW_INVALID;
  int rc = erasure_filter_create(e, &filter);
  if (rc == DW_OK) rc = list_filtered(e, filter, from_id, limit, exact, fn, arg);
  erasure_filter_destroy(filter);
  return rc;
}

int dw_conflicts_list(dw_engine *e, uint64_t from_id, size_t limit, dw_conflict_fn fn, void *arg) {
  CANCEL_GUARD;
  return list(e, from_id, limit, false, fn, arg);
}

int dw_conflict_get(dw_engine *e, uint64_t id, dw_conflict_fn fn, void *arg) {
  CANCEL_GUARD;
  return list(e, id, 1, true, fn, arg);
}

/* ---- restoring ------------------------------------------------------------------------------------- */

struct restore {
  dw_engine *engine;
  const dw_write_options *options;
  const dw_conflict *conflict;
  dw_lsn *lsn;
  dw_point erasure_mark; /* from before the conflict was read */
};

/* This is a client's write, so an expired collection does not exist for it. */
static int restore_field(struct write_view *v, dw_batch *out, const struct merge_key *k, struct merge_visible value) {
  const bool is_score = merge_rule_of(&merge_of(write_view_engine(v))->state, k->key).kind == MERGE_ZSET;
  uint8_t score[ZSET_SCORE_BYTES];
  if (is_score) {
    zset_score_put(strtod(merge_printable((struct slice){value.value, value.vlen}).text, NULL), score);
    value.value = score, value.vlen = sizeof score;
  }
  return merge_show_field((struct keyspace){.log = v, .out = out}, k,
                          (struct merge_rule){is_score ? MERGE_ZSET : MERGE_HASH, 0}, &value);
}

static int decide_restore(void *arg, struct write_view *v, dw_batch *out) {
  const struct restore *r = arg;
  const dw_conflict *c = r->conflict;
  enum recent_verdict verdict;
  const int rc = recent_erasures_check(v, r->erasure_mark, slice_of_bytes(c->key), &verdict);
  if (rc) return rc;
  if (verdict == ERASED_SINCE) return dw_fail(DW_NOT_FOUND, "the conflict %llu was erased", (unsigned long long)c->id);
  if (verdict == MARK_TOO_OLD)
    return dw_fail(DW_CONFLICT, "nothing was written, because an erasure may have covered the key; try again");
  const struct merge_key k = {c->database, slice_of_bytes(c->key), slice_of_bytes(c->field), c->has_field != 0};
  const struct merge_visible value = {.exists = true,
                                      .value = c->value.data,
                                      .vlen = c->value.size,
                                      .deadline_ms = c->deadline_ms > write_view_now_ms(v) ? c->deadline_ms : 0};
  return c->has_field ? restore_field(v, out, &k, value) : merge_key_show(v, out, &k, (struct merge_rule){0}, &value);
}

static int restore(void *arg, const dw_conflict *c) {
  struct restore *r = arg;
  if (c->is_description)
    return dw_fail(DW_INVALID,
                   "this conflict only describes what was lost. Repeat increments and TTL changes by hand, and take a "
                   "collection from a backup of its cluster");
  r->conflict = c;
  return conditional_write(r->engine, r->options, NULL, &(struct conditional_write){decide_restore, r}, r->lsn);
}

int dw_conflict_restore(dw_engine *e, const dw_write_options *options, uint64_t id, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (lsn) *lsn = 0;
  if (!e) return dw_fail_null("dw_conflict_restore", "the engine");
  const unsigned call = engine_call_begin(e);
  struct restore r = {.engine = e, .options = options, .lsn = lsn};
  int rc = engine_ours(e) ? DW_INVALID : erasures_mark(e, &r.erasure_mark);
  if (rc == DW_OK) rc = list(e, id, 1, true, restore, &r);
  engine_call_end(e, call);
  return rc;
}
