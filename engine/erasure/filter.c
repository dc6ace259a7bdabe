/* See interface/filter.h. */
#include "engine/erasure/interface/filter.h"

#include <stdlib.h>

#include "engine/collections/changes.h"
#include "engine/collections/list.h"
#include "engine/collections/map.h"
#include "engine/collections/records.h"
#include "engine/collections/zset.h"
#include "engine/erasure/internal.h"
#include "engine/erasure/log_search.h"
#include "engine/format/features.h"
#include "engine/lifecycle/identity.h"
#include "engine/log_readers/log_readers.h"
#include "engine/log_readers/position.h"
#include "engine/merge/state.h"
#include "engine/prepared/record.h"
#include "engine/role/diverged.h"
#include "engine/txn/reservations.h"
#include "wal/base/minmax.h"

struct erasure_filter {
  dw_engine *e;              /* may be NULL */
  struct erasure_set logged; /* from a log directory, or from the files of a store */
  struct buf epochs;         /* for those; see log_search.h */
  /* The store's erasures that have changed since from_lsn. Earlier ones cannot affect later commits, so a reader that
   * keeps up holds none. */
  struct erasure_set stored;
  dw_lsn from_lsn;
  dw_lsn applied_lsn, changed_lsn; /* of the store when it was last looked at */
  dw_lsn created_lsn;              /* the applied LSN when the filter was created */
  dw_lsn relied_lsn;               /* of the last record that has affected a verdict */
  struct merge_state merge;

  /* The highest values in both sets. */
  dw_lsn last_lsn, recorded_lsn, cleaned_lsn, purged_lsn;
  uint64_t recorded_ms;
};

/* ---- learning of erasures -------------------------------------------------------------------------- */

static void summarize(struct erasure_filter *f, const struct erasure_set *set) {
  for (size_t i = 0; i < erasure_set_count(set); i++) {
    const struct erasure *r = erasure_set_at(set, i);
    f->last_lsn = greatest(f->last_lsn, r->changed_lsn);
    f->recorded_lsn = greatest(f->recorded_lsn, r->recorded_lsn);
    f->cleaned_lsn = greatest(f->cleaned_lsn, r->cleaned_lsn);
    f->purged_lsn = greatest(f->purged_lsn, r->purged_lsn);
    f->recorded_ms = greatest(f->recorded_ms, r->recorded_ms);
    /* If a position depended on whether the keys match a reader's prefix, the reader could spell them out. */
    if (r->purged_lsn) f->relied_lsn = greatest(f->relied_lsn, r->recorded_lsn);
  }
}

static int read_links(struct erasure_filter *f) {
  return f->e && engine_features(f->e) & BLOCK_FEATURE_MULTI_PRIMARY ? merge_state_read_applied(f->e, &f->merge)
                                                                     : DW_OK;
}

/* Loads the erasures that can affect data from this LSN on. */
static int update(struct erasure_filter *f, dw_lsn lsn) {
  struct erasure_summary s;
  if (!f->e || !(engine_features(f->e) & BLOCK_FEATURE_ERASURE)) return DW_OK;
  const dw_lsn applied_lsn = engine_applied_point(f->e).lsn;
  if (applied_lsn == f->applied_lsn && lsn >= f->from_lsn) return DW_OK;
  int rc = erasure_summary_applied(f->e, &s);
  if (rc == DW_OK && (s.changed_lsn != f->changed_lsn || lsn < f->from_lsn)) {
    buf_free(&f->stored.bytes);
    f->from_lsn = UINT64_MAX; /* an error must not leave an empty set that looks current */
    rc = erasures_changed(f->e, NULL, &(dw_lsn){lsn ? lsn - 1 : 0}, &f->stored);
    if (rc || (rc = read_links(f))) return rc;
    summarize(f, &f->stored);
    f->from_lsn = lsn;
    f->changed_lsn = s.changed_lsn;
  }
  if (rc == DW_OK) f->applied_lsn = applied_lsn;
  return rc;
}

static int fail_unchecked(const struct log_search *s) {
  return dw_fail(DW_CORRUPT, "cannot check for erasures, because a part of the log cannot be read (%.600s)",
                 s->why.text);
}

int erasure_filter_add_directory(struct erasure_filter *f, struct env *env, const char *dir, const char *log_dir,
                                 dw_lsn from) {
  struct log_search s = {
      .set = &f->logged, .epochs = &f->epochs, .data_dir = dir, .last = UINT64_MAX, .from_start = from != 0};
  const dw_lsn stored_lsn = dir ? erasures_search_store(env, &s) : 0;
  s.after = greatest(stored_lsn, from ? from - 1 : 0);
  int rc = erasures_search_log(env, log_dir, &s);
  /* A running node may have moved that part of the log into its store in the meantime. */
  if (rc == DW_OK && s.unread_lsn > s.after && (!dir || s.unread_lsn > erasures_search_store(env, &s)))
    rc = fail_unchecked(&s);
  summarize(f, &f->logged);
  return rc;
}

static int add_unapplied_log(struct erasure_filter *f, dw_lsn last) {
  struct log_search s = {
      .set = &f->logged, .epochs = &f->epochs, .data_dir = engine_dir(f->e), .after = f->created_lsn, .last = last};
  struct engine_positions now;
  engine_positions(f->e, &now);
  if (last != UINT64_MAX) s.durable_lsn = least(last, now.durable_lsn);
  char *dir = path_generation(engine_dir(f->e), "wal", engine_generation(f->e));
  int rc = dir ? erasures_search_log(engine_env(f->e), dir, &s) : DW_NO_MEMORY;
  free(dir);
  summarize(f, &f->logged);
  if (rc == DW_OK && erasure_set_count(&f->logged)) rc = read_links(f);
  /* A copy of a store may have no log. */
  if (rc || s.no_log || s.unread_lsn <= engine_applied_point(f->e).lsn) return rc;
  return erasures_of(f->e)->accepts_damage ? DW_OK : fail_unchecked(&s);
}

void erasure_filter_accept_damage(dw_engine *e) {
  erasures_of(e)->accepts_damage = true;
}

/* A running node ignores uncommitted records. If they were truncated, no deletes would follow what it has left out. */
int erasure_filter_create(dw_engine *e, struct erasure_filter **out) {
  struct erasure_filter *f = *out = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  f->e = e;
  f->from_lsn = UINT64_MAX;
  if (!e) return DW_OK;
  f->created_lsn = engine_applied_point(e).lsn;
  const bool read_only = engine_refuse_read_only(e) != DW_OK;
  if (!read_only && (!engine_options(e)->apply_delay_ms || engine_is_primary(e))) return DW_OK;
  return add_unapplied_log(f, read_only ? UINT64_MAX : engine_commit_lsn(e));
}

void erasure_filter_destroy(struct erasure_filter *f) {
  if (!f) return;
  buf_free(&f->logged.bytes);
  buf_free(&f->epochs);
  buf_free(&f->stored.bytes);
  merge_state_free(&f->merge);
  free(f);
}

/* ---- the rule -------------------------------------------------------------------------------------- */

/* What the erasures that cover one key say about data of one age. */
struct judgement {
  const struct erasure_filter *filter;
  struct data_age age;
  bool linked;
  enum erasure_verdict verdict;
  const struct erasure *last; /* the last recorded of those that affect the data, or NULL */
  dw_lsn cleaned_lsn;         /* the lowest of those that are cleaned */
  bool purged;                /* all nodes have purged one of them */
};

struct data_age erasure_age_of_diverged(const struct diverged_header *file, const struct block_header *block) {
  const struct wal_pos *shared = wal_pos_before(&file->from, &file->parted) ? &file->from : &file->parted;
  return (struct data_age){.written_ms = block->wall_ns / 1000000u, .shared = {shared->epoch, shared->lsn}};
}

/* The clocks of two primaries may disagree, so data is newer only if its own history has the erasure. The times still
 * matter in a restored cluster, which uses positions again. */
bool erasure_follows_diverged(dw_point record, uint64_t recorded_ms, struct data_age age) {
  return age.written_ms <= recorded_ms || record.lsn > age.shared.lsn || record.epoch > age.shared.epoch;
}

/* Returns 0 for an epoch that is too old to be known. */
static uint64_t epoch_at(const struct erasure_filter *f, dw_lsn lsn) {
  const dw_point *starts = (const dw_point *)(const void *)f->epochs.data;
  dw_position p;
  uint64_t epoch = f->e && log_position_at(f->e, lsn, &p) == DW_OK ? p.epoch : 0;
  for (size_t i = 0; i < f->epochs.len / sizeof *starts; i++)
    if (starts[i].lsn < lsn) epoch = greatest(epoch, starts[i].epoch);
  return epoch;
}

static bool follows_diverged(const struct erasure_filter *f, dw_lsn lsn, uint64_t recorded_ms, struct data_age age) {
  return erasure_follows_diverged((dw_point){age.written_ms ? epoch_at(f, lsn) : 0, lsn}, recorded_ms, age);
}

/* Older values of a linked key can arrive from other clusters until the erasure is cleaned. */
static enum erasure_verdict verdict_of(const struct erasure_filter *f, const struct erasure *r, bool linked,
                                       struct data_age age) {
  if (r->remote && !linked) return DATA_KEPT;
  if (!age.lsn) return follows_diverged(f, r->recorded_lsn, r->recorded_ms, age) ? DATA_ERASED : DATA_KEPT;
  if (!r->remote && age.lsn <= r->recorded_lsn) /* an erasure that was applied again keeps the writes of the copy */
    return r->kept_keys && f->e && r->recorded_lsn <= engine_applied_point(f->e).lsn ? DATA_ERASED_UNLESS_STORED
                                                                                     : DATA_ERASED;
  const dw_lsn end_lsn = r->cleaned_lsn ? r->cleaned_lsn : r->changed_lsn;
  return linked && r->linked && age.lsn <= end_lsn ? DATA_ERASED_UNLESS_STORED : DATA_KEPT;
}

static void weigh(void *arg, struct erasure *r) {
  struct judgement *j = arg;
  const enum erasure_verdict verdict = verdict_of(j->filter, r, j->linked, j->age);
  if (verdict > j->verdict) j->verdict = verdict;
  if (verdict == DATA_KEPT) return;
  if (!j->last || r->recorded_lsn > j->last->recorded_lsn) j->last = r;
  j->purged |= j->age.lsn < r->purged_lsn; /* a reopened erasure also covers later commits */
  if (r->cleaned_lsn) j->cleaned_lsn = least(j->cleaned_lsn, r->cleaned_lsn);
}

/* Without an engine, the linked prefixes are unknown. */
static int match(struct erasure_filter *f, struct slice key, struct data_age age, struct judgement *j) {
  *j = (struct judgement){.filter = f, .age = age, .cleaned_lsn = UINT64_MAX};
  int rc = update(f, age.lsn);
  if (rc || !f->last_lsn || age.lsn > f->last_lsn) return rc;
  j->linked = !f->e || merge_is_linked(&f->merge, key);
  rc = erasure_set_each_match(&f->stored, key.data, key.n, weigh, j);
  return rc ? rc : erasure_set_each_match(&f->logged, key.data, key.n, weigh, j);
}

/* For data that the reader would get unless it is erased. */
static int judge(struct erasure_filter *f, struct slice key, struct data_age age, struct judgement *j) {
  const int rc = match(f, key, age, j);
  if (j->last) f->relied_lsn = greatest(f->relied_lsn, j->last->recorded_lsn);
  return rc;
}

void erasure_filter_extend_position(const struct erasure_filter *f, dw_position *p) {
  dw_position record;
  if (f->relied_lsn > position_horizon(p) && f->relied_lsn <= engine_applied_point(f->e).lsn &&
      log_position_at(f->e, f->relied_lsn, &record) == DW_OK)
    position_extend(p, &record);
}

int erasure_filter_key(struct erasure_filter *f, struct slice key, struct data_age age, enum erasure_verdict *verdict) {
  struct judgement j;
  const int rc = judge(f, key, age, &j);
  *verdict = j.verdict;
  return rc;
}

int erasure_filter_is_settled(struct erasure_filter *f, struct slice key, dw_lsn lsn, bool *settled) {
  struct judgement j;
  const int rc = judge(f, key, (struct data_age){.lsn = lsn}, &j);
  *settled = j.cleaned_lsn <= f->created_lsn;
  return rc;
}

/* This node's own purge counts too, because a follower may apply the later stages long after they were logged. */
int erasure_filter_any_purged(struct erasure_filter *f, dw_lsn lsn, bool *any) {
  const int rc = update(f, lsn);
  *any = lsn <= f->last_lsn && lsn <= greatest(f->purged_lsn, erasures_purged_lsn(f->e));
  return rc;
}

int erasure_filter_is_purged(struct erasure_filter *f, struct slice key, dw_lsn lsn, bool *purged) {
  struct judgement j;
  const int rc = match(f, key, (struct data_age){.lsn = lsn}, &j);
  *purged = j.purged || j.cleaned_lsn <= erasures_purged_lsn(f->e);
  return rc;
}

int erasure_filter_last(struct erasure_filter *f, struct slice key, struct last_erasure *out) {
  struct judgement j;
  const int rc = judge(f, key, (struct data_age){0}, &j);
  *out = (struct last_erasure){0};
  if (rc || !j.last) return rc;
  hash128_hex(&j.last->id, out->id);
  out->recorded_ms = j.last->recorded_ms;
  return DW_OK;
}

/* ---- the kinds of data ----------------------------------------------------------------------------- */

/* Returns DW_NOT_FOUND if the collection has nothing in the element's place. */
static int compare_element(struct collection *c, const struct changed_element *e, bool *same) {
  struct stream_entry item = {0};
  struct map_entry entry = {0};
  int rc;
  if (c->type == VALUE_STREAM) {
    rc = stream_find(c, e->entry.id, &item);
    *same = rc == DW_OK && slice_equal(item.strings, e->entry.strings);
  } else if (c->type == VALUE_LIST) {
    const uint64_t index = (uint64_t)e->position - (uint64_t)list_first_position(c);
    rc = index < c->count ? list_get(c, index, &entry.value) : DW_NOT_FOUND;
    *same = rc == DW_OK && slice_equal(entry.value, e->value);
  } else {
    rc = map_find(c, e->field, &entry);
    *same = rc == DW_OK && entry.found &&
            (c->type == VALUE_ZSET ? zset_score_of(entry.value) == zset_score_of(e->value)
                                   : slice_equal(entry.value, e->value));
  }
  return rc;
}

int erasure_filter_has_element(struct erasure_filter *f, const struct change *change, const struct changed_element *e,
                               bool *stored) {
  struct keyspace k = {0};
  struct collection c = {0};
  *stored = false;
  int rc = dw_snapshot_create(f->e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = collection_open(&c, &k, change->ns, change->key, change->head.type);
  if (rc == DW_OK && c.exists) rc = compare_element(&c, e, stored);
  collection_close(&c);
  dw_snapshot_destroy(k.snapshot);
  return rc == DW_NOT_FOUND || rc == DW_WRONG_TYPE ? DW_OK : rc;
}

int erasure_filter_is_stored(struct erasure_filter *f, uint8_t ns, struct slice key, const struct slice *value,
                             bool *stored) {
  struct keyspace k = {0};
  struct value_head head = {0};
  struct buf now = {0};
  int rc = dw_snapshot_create(f->e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = keyspace_get(&k, ns, key, &head, &now);
  *stored = rc == DW_OK && (!value || (!head.type && slice_equal(buf_slice(&now), *value)));
  buf_free(&now);
  dw_snapshot_destroy(k.snapshot);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* A snapshot from after the erasure's record shows no more than any read did then. */
int erasure_filter_snapshot_key(struct erasure_filter *f, uint8_t ns, struct slice key, dw_lsn lsn, bool changes_follow,
                                enum erasure_verdict *verdict) {
  struct judgement j;
  bool stored = false;
  int rc = judge(f, key, (struct data_age){.lsn = lsn + 1}, &j);
  *verdict = j.last && j.last->recorded_lsn > lsn ? j.verdict : DATA_KEPT;
  if (rc || *verdict != DATA_ERASED_UNLESS_STORED || !changes_follow) return rc;
  rc = erasure_filter_is_stored(f, ns, key, NULL, &stored);
  *verdict = stored ? DATA_KEPT : DATA_ERASED;
  return rc;
}

bool erasure_ns_holds_user_data(uint8_t ns) {
  return ns == NS_TOKENS || ns == NS_RESERVATIONS || ns == NS_DEADLINES || ns == NS_MERGE_STATE || ns == NS_CONFLICTS ||
         ns == NS_PREPARED || ns == NS_ELEMENTS || ns == NS_OWNERS;
}

/* The record of an erasure is included, because it lets its reader test guesses of the key. */
int erasure_filter_system_op(struct erasure_filter *f, const struct wal_op *op, struct data_age age, bool *erased) {
  const int rc = update(f, age.lsn);
  const bool earlier = age.lsn ? age.lsn <= f->cleaned_lsn || f->recorded_lsn > f->cleaned_lsn
                               : f->recorded_lsn && follows_diverged(f, f->recorded_lsn, f->recorded_ms, age);
  *erased = op->key[0] == NS_ERASURES || (earlier && erasure_ns_holds_user_data(op->key[0]));
  return rc;
}

static bool has_value(const struct merge_record *record, uint64_t up_to_ms) {
  for (uint32_t i = 0; i < record->entries_n; i++)
    if (record->entries[i].kind == MERGE_VALUE && hybrid_time_ms(record->entries[i].time) <= up_to_ms) return true;
  return false;
}

/* Sets *replaced if the store's record has no value from up to that time. */
static int is_replaced(struct erasure_filter *f, struct slice record_key, uint64_t up_to_ms, bool *replaced) {
  struct keyspace k = {0};
  struct merge_record record = {0};
  struct value_head head;
  struct buf bytes = {0};
  int rc = dw_snapshot_create(f->e, NULL, &k.snapshot);
  if (rc == DW_OK) rc = keyspace_get(&k, NS_MERGE_STATE, record_key, &head, &bytes);
  if (rc == DW_OK) rc = merge_record_decode(&record, bytes.data, bytes.len);
  if (rc == DW_NOT_FOUND) rc = DW_OK;
  *replaced = rc == DW_OK && !has_value(&record, up_to_ms);
  merge_record_free(&record);
  buf_free(&bytes);
  dw_snapshot_destroy(k.snapshot);
  return rc;
}

static bool has_increments(const struct merge_record *r) {
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (!r->extended || r->sums[i].account != MERGE_ACCOUNT_REQUESTS) return true; /* a TTL change adds such a sum */
  return false;
}

/* The clusters converge only if they all get the deletes, the increments, and the values that can still win. */
int erasure_filter_merge_record(struct erasure_filter *f, struct slice record_key, struct slice bytes, dw_lsn lsn,
                                bool *erased) {
  struct merge_record record = {0};
  struct judgement j = {0};
  struct merge_key k;
  *erased = false;
  int rc = merge_key_parse(record_key, &k) ? judge(f, k.key, (struct data_age){.lsn = lsn}, &j) : DW_OK;
  if (rc || !j.last) return rc;
  const uint64_t requested_ms = j.last->requested_ms;
  rc = merge_record_decode(&record, bytes.data, bytes.n);
  if (rc == DW_OK && !has_increments(&record) && has_value(&record, requested_ms) &&
      hybrid_time_ms(merge_record_time(&record)) <= requested_ms)
    rc = is_replaced(f, record_key, requested_ms, erased);
  merge_record_free(&record);
  return rc;
}

/* Closed erasures have deleted their conflicts. */
int erasure_filter_conflict(struct erasure_filter *f, const dw_conflict *c, bool *erased) {
  struct erasure_summary s;
  struct judgement j = {0};
  int rc = erasure_summary_applied(f->e, &s);
  if (rc == DW_OK && (s.open || f->last_lsn))
    rc = judge(f, (struct slice){c->key.data, c->key.size}, (struct data_age){0}, &j);
  *erased = j.last && (c->written_ms <= j.last->requested_ms || c->time_ms <= j.last->recorded_ms);
  return rc;
}

/* ---- the keys of a commit -------------------------------------------------------------------------- */

/* Returns the user's key that the operation names, or an empty one. */
static struct slice key_of(const struct wal_op *op) {
  struct slice key = {op->key + 1, op->klen - 1}, none = {0};
  struct merge_key merged;
  if (ns_is_database(op->key[0])) return key;
  if (op->key[0] == NS_OWNERS && op->type == OP_PUT && op->vlen) return (struct slice){op->val + 1, op->vlen - 1};
  if (op->key[0] == NS_MERGE_STATE) return merge_key_parse(key, &merged) ? merged.key : none;
  return reservation_counter_key(op, &key.data, &key.n) ? key : none;
}

/* Returns the locks of the transaction that the operation prepares. They name all keys of its stored writes. */
static struct slice locks_of(const struct wal_op *op) {
  struct prepared_record r;
  const bool prepares = op->type == OP_PUT && op->key[0] == NS_PREPARED && op->key[1] == KIND_PREPARED;
  return prepares && prepared_record_decode((struct slice){op->val, op->vlen}, &r) == DW_OK ? r.locks
                                                                                            : (struct slice){0};
}

int erasure_each_key_of_op(const struct wal_op *op, int (*visit)(void *, struct slice), void *arg) {
  const struct slice key = key_of(op);
  struct key_lock lock;
  int rc = key.n ? visit(arg, key) : DW_OK;
  for (struct slice locks = locks_of(op); rc == DW_OK && key_lock_next(&locks, &lock);)
    if (lock.key.n) rc = visit(arg, lock.key);
  return rc;
}

int erasure_each_key_of(const struct wal_commit *commit, int (*visit)(void *, struct slice), void *arg) {
  struct wal_op op;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && body_next_op(commit->body, commit->body_bytes, &at, &op) == DW_OK;)
    rc = erasure_each_key_of_op(&op, visit, arg);
  return rc;
}
