/* See replay_plan.h. */
#include "replication/cli/wal/replay_plan.h"

#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"

struct replay_entry {
  size_t key; /* offset in replay_plan.keys */
  uint32_t klen;
  uint64_t ordinal;
  bool value, stands; /* value: not an increment. stands: a real operation, not derived from a reservation */
  bool collection, replaces;
  dw_lsn lsn;
  uint64_t first_ordinal; /* of its key */
  bool deletes, has_token;
  bool is_skipped, is_done; /* the new primary knows its token, and has performed it */
  int64_t delta;
  bool linked_increment;
  bool is_number, may_count, renamed_away, stays_held, has_reservations;
};

static int add_entry(struct replay_plan *x, const struct wal_op *op, struct replay_entry entry) {
  entry.key = x->keys.len;
  entry.klen = op->klen;
  const int rc = buf_append(&x->entries, &entry, sizeof entry);
  return rc ? rc : buf_append(&x->keys, op->key, op->klen);
}

static int note_skipped(struct replay_plan *x, uint64_t ordinal, const struct replay_step *s) {
  struct lost_collection *l = lost_collections_find(&x->collections, (struct slice){s->op.key, s->op.klen});
  const bool collection = s->collection && s->op.type == OP_PUT && !s->collection->replaces;
  const int rc = l && collection ? lost_collection_leave_out(l, s->collection, s->token->is_done) : DW_OK;
  if (rc) return rc;
  return add_entry(x, &s->op,
                   (struct replay_entry){
                       .ordinal = ordinal, .collection = collection, .is_skipped = true, .is_done = s->token->is_done});
}

static int note(void *arg, uint64_t ordinal, const struct replay_step *s) {
  struct replay_plan *x = arg;
  const struct wal_op *op = &s->op;
  const struct replay_sum *sum = s->sum;
  const bool collection = s->collection && op->type == OP_PUT, stands = !sum || sum->key;
  x->ordinals = ordinal + 1;
  if (s->token && s->token->known) return note_skipped(x, ordinal, s);
  if (s->collection && !collection && !x->renamed) return DW_OK;
  int rc = collection ? lost_collections_add(&x->collections, s->collection, s->wall_ms, s->linked, &x->renamed)
           : stands   ? lost_collections_forget(&x->collections, (struct slice){op->key, op->klen})
                      : DW_OK;
  if (rc) return rc;
  const bool counts = sum && !deadline_passed(s->deadline_ms, x->now_ms); /* otherwise it expired with its counter */
  const enum number_kind number =
      op->type == OP_PUT ? replay_number_kind((struct slice){op->val, op->vlen}) : NOT_A_NUMBER;
  const bool may_count = sum || number >= OTHER_NUMBER || (number && (s->hides_increments || s->deadline_ms));
  const struct replay_entry entry = {.ordinal = ordinal,
                                     .lsn = s->lsn,
                                     .deletes = op->type != OP_PUT,
                                     .has_token = s->token != NULL,
                                     .value = !sum,
                                     .stands = stands,
                                     .collection = collection,
                                     .replaces = collection && s->collection->replaces,
                                     .delta = counts ? sum->delta : 0,
                                     .linked_increment = sum && s->linked,
                                     .is_number = number != NOT_A_NUMBER,
                                     .may_count = may_count,
                                     .renamed_away = s->renamed_away,
                                     .has_reservations = s->has_reservations,
                                     .stays_held = s->stays_held};
  return add_entry(x, op, entry);
}

static int by_key(const void *pa, const void *pb, void *keys) {
  const struct replay_entry *a = pa, *b = pb;
  const uint8_t *k = keys;
  int d = memcmp(k + a->key, k + b->key, a->klen < b->klen ? a->klen : b->klen);
  if (d) return d;
  if (a->klen != b->klen) return a->klen < b->klen ? -1 : 1;
  return a->ordinal < b->ordinal ? -1 : 1;
}

static bool same_key(const struct replay_plan *x, const struct replay_entry *a, const struct replay_entry *b) {
  return a->klen == b->klen && memcmp(x->keys.data + a->key, x->keys.data + b->key, a->klen) == 0;
}

/* Decides what to write for the n operations on one key. The sum is unsigned, so intermediate overflow is harmless. */
static int decide(struct replay_plan *x, const struct replay_entry *op, size_t n) {
  uint64_t sum = 0, held = 0;
  bool value = false, overwritten = false, linked = false, is_unknown = false;
  for (size_t i = 0; i < n; i++) {
    value |= op[i].value;
    linked |= op[i].linked_increment;
    overwritten |= op[i].stands && !op[i].collection;
    if (op[i].value) is_unknown = op[i].has_reservations;
    sum += (uint64_t)op[i].delta;
    held = op[i].value ? 0 : held + (op[i].stays_held ? (uint64_t)op[i].delta : 0);
  }
  if (op[n - 1].renamed_away) return DW_OK; /* the new primary may have the only copy of its elements */
  x->adds |= !value || op[n - 1].collection;
  if (linked) {
    x->outcome[op[n - 1].ordinal] = (struct replay_outcome){.what = REPLAY_ADDED, .sum = (int64_t)sum, .linked = true};
    return DW_OK;
  }
  while (value && !op[n - 1].stands) n--;
  const struct slice key = {x->keys.data + op->key, op->klen};
  /* A client may have repeated a held reservation on the new primary. */
  const bool may_count = value && (op->may_count || held || is_unknown) && op[n - 1].is_number;
  x->outcome[op[n - 1].ordinal] = value ? (struct replay_outcome){.what = REPLAY_AS_IT_IS,
                                                                  .held = (int64_t)held,
                                                                  .is_unknown = is_unknown,
                                                                  .may_count = may_count}
                                        : (struct replay_outcome){.what = REPLAY_ADDED, .sum = (int64_t)sum};
  if (!op[n - 1].collection) return may_count ? replay_counters_watch(&x->counters, key) : DW_OK;
  x->outcome[op[n - 1].ordinal].what = REPLAY_COLLECTION;
  lost_collections_find(&x->collections, key)->replaces |= overwritten;
  return DW_OK;
}

/* A retry ran on other data than its first attempt, so the file does not show what the key should hold after both. */
static bool conflicts_with_skipped(const struct replay_entry *op, size_t n) {
  bool overwrites = false, has_elements = false, undoes = false, follows_refused = false, includes_refused = false;
  for (const struct replay_entry *e = op; e < op + n; e++) {
    if (e->is_done) undoes |= overwrites || (has_elements && !e->collection);
    follows_refused |= e->is_skipped && !e->is_done;
    if (e->is_skipped) continue;
    overwrites |= e->replaces || (e->value && !e->collection);
    has_elements = e->collection;
    follows_refused &= !e->deletes;
    includes_refused = follows_refused;
    if (e->replaces || (e->stands && !e->collection)) undoes = false; /* it has the whole value */
  }
  return undoes || (overwrites && includes_refused);
}

static void note_tokens(struct replay_plan *x, const struct replay_entry *op, size_t n) {
  bool has_token = false;
  for (size_t i = 0; i < n; i++) has_token |= op[i].has_token;
  for (size_t i = 0; i < n; i++) x->outcome[op[i].ordinal].has_token = has_token;
}

static int latest_first(const void *a, const void *b) {
  return ((const struct replay_entry *)a)->ordinal > ((const struct replay_entry *)b)->ordinal ? -1 : 1;
}

/* A key must not be deleted if its value has moved to a key that is skipped. Only the first outcome of each key shows a
 * conflict before this call. */
static void spread_conflicts(struct replay_plan *x, struct replay_entry *entry, size_t n) {
  qsort(entry, n, sizeof *entry, latest_first);
  for (size_t first = 0, end = 0; first < n; first = end) {
    bool skips_put = false;
    for (; end < n && entry[end].lsn == entry[first].lsn; end++)
      skips_put |= !entry[end].deletes && x->outcome[entry[end].first_ordinal].is_in_conflict;
    for (size_t i = first; i < end; i++)
      x->outcome[entry[i].first_ordinal].is_in_conflict |= skips_put && entry[i].deletes;
  }
  for (size_t i = 0; i < n; i++)
    x->outcome[entry[i].ordinal].is_in_conflict = x->outcome[entry[i].first_ordinal].is_in_conflict;
}

static int find_last(struct replay_plan *x) {
  struct replay_entry *entry = (void *)x->entries.data;
  const size_t n = x->entries.len / sizeof *entry;
  x->outcome = calloc(x->ordinals + 1, sizeof *x->outcome);
  if (!x->outcome) return dw_fail_nomem((x->ordinals + 1) * sizeof *x->outcome);
  if (n) qsort_r(entry, n, sizeof *entry, by_key, x->keys.data);
  size_t kept = 0;
  bool has_conflicts = false;
  for (size_t i = 0, next = 0; i < n; i++) {
    if (i + 1 < n && same_key(x, &entry[i], &entry[i + 1])) continue;
    const bool conflicts = conflicts_with_skipped(entry + next, i + 1 - next);
    const size_t first = kept;
    for (; next <= i; next++) {
      if (entry[next].is_skipped) continue;
      memmove(&entry[kept], &entry[next], sizeof *entry);
      entry[kept++].first_ordinal = entry[first].ordinal;
    }
    if (kept == first) continue;
    const int rc = decide(x, entry + first, kept - first);
    if (rc) return rc;
    note_tokens(x, entry + first, kept - first);
    has_conflicts |= x->outcome[entry[first].ordinal].is_in_conflict = conflicts;
  }
  if (has_conflicts) spread_conflicts(x, entry, kept);
  return DW_OK;
}

int replay_plan_make(struct replay_plan *x, const char *path, struct replay_tokens *tokens, uint64_t now_ms) {
  x->now_ms = now_ms;
  const int rc = replay_walk(path, tokens, note, x);
  return rc ? rc : find_last(x);
}

void replay_plan_free(struct replay_plan *x) {
  buf_free(&x->entries);
  free(x->outcome);
  lost_collections_free(&x->collections);
  replay_counters_free(&x->counters);
  buf_free(&x->keys);
}
