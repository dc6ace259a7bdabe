/* One merge record and the user's key that shows it (state.h). */
#include <stdio.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "engine/format/features.h"
#include "engine/merge/tasks.h"

#define KEY_AND_FIELD_BYTES 65000u

struct merge_rule merge_rule_of(const struct merge_state *s, struct slice key) {
  const struct merge_row *r = merge_rows_match(&s->settings, ROW_RULE, key);
  return r ? r->rule : (struct merge_rule){MERGE_LWW, 0};
}

struct merge_writer merge_writer_of(struct merge *m, struct write_view *v) {
  const uint64_t time = hybrid_clock_stamp(&m->clock, merge_write_ms(v));
  merge_mark(m);
  return (struct merge_writer){m->origin, m->pending_lsn ? m->pending_lsn : write_view_lsn(v), time,
                               write_view_now_ms(v), m->state.dropped_time};
}

struct merge_key_label merge_key_label(dw_engine *e, struct slice key) {
  struct merge_key_label label;
  snprintf(label.text, sizeof label.text, "\"%s\"", merge_printable(key).text);
  if (!e || !engine_has_users(e)) return label;
  engine_log(e, DW_LOG_DEBUG, "an error about linked keys concerns the key %s", label.text);
  return (struct merge_key_label){"(named in the node's log at the level debug)"};
}

/* ---- the record ------------------------------------------------------------------------------------ */

int merge_record_key(const struct merge_key *k, struct buf *out) {
  const size_t n = 1 + k->key.n + k->field.n + 2;
  if (k->key.n + k->field.n > KEY_AND_FIELD_BYTES)
    return dw_fail(DW_INVALID, "a linked key, together with its field or member, is limited to %u bytes",
                   KEY_AND_FIELD_BYTES);
  out->len = 0;
  const int rc = buf_reserve(out, n);
  if (rc) return rc;
  uint8_t *p = out->data;
  p[0] = (uint8_t)k->database;
  memcpy(p + 1, k->key.data, k->key.n);
  if (k->field.n) memcpy(p + 1 + k->key.n, k->field.data, k->field.n);
  put_big_endian(p + n - 2, k->has_field ? k->field.n + 1 : 0, 2);
  out->len = n;
  return DW_OK;
}

int merge_key_load(struct merge *m, struct write_view *v, const struct merge_key *k) {
  struct value_head head;
  m->stored.len = 0;
  int rc = merge_record_key(k, &m->record_key);
  if (rc == DW_OK && m->pending_lsn) rc = write_view_lock_key(v, database_ns(k->database), k->key.data, k->key.n);
  if (rc) return rc;
  rc = keyspace_get(&(struct keyspace){.log = v}, NS_MERGE_STATE, buf_slice(&m->record_key), &head, &m->stored);
  return rc && rc != DW_NOT_FOUND ? rc : merge_record_decode(&m->record, m->stored.data, m->stored.len);
}

int merge_key_store(struct merge *m, dw_batch *out, const struct merge_record *r) {
  if (!r->entries_n && !r->sums_n) return batch_delete_in(out, NS_MERGE_STATE, m->record_key.data, m->record_key.len);
  merge_tasks_note_record(m, r);
  m->encoded.len = 0;
  int rc = merge_record_encode(r, NULL, &m->encoded);
  if (rc == DW_OK && r->extended && !(engine_features(m->engine) & BLOCK_FEATURE_EXTENDED_MERGE) &&
      (rc = features_check_known(m->engine, BLOCK_FEATURE_EXTENDED_MERGE)) == DW_OK)
    rc = features_require(m->engine, out, BLOCK_FEATURE_EXTENDED_MERGE);
  if (rc) return rc;
  m->record_bytes += m->record_key.len + m->encoded.len;
  return batch_put_in(out, NS_MERGE_STATE, m->record_key.data, m->record_key.len, m->encoded.data, m->encoded.len);
}

static int raise_dropped(struct merge *m, struct merge_origin origin, dw_lsn lsn, bool *changed) {
  const struct merge_row row = {.kind = ROW_DROPPED, .origin = origin, .number = lsn};
  return merge_rows_raise(&m->state.progress, &row, changed);
}

int merge_note_dropped(struct merge *m, const struct merge_record *r, bool *changed) {
  int rc = DW_OK;
  m->trigger->loaded = false;
  for (uint32_t i = 0; rc == DW_OK && i < r->entries_n; i++)
    rc = raise_dropped(m, r->entries[i].origin, r->entries[i].lsn, changed);
  for (uint32_t i = 0; rc == DW_OK && i < r->sums_n; i++) /* only a sum has the LSN of an expiry */
    rc = raise_dropped(m, r->sums[i].origin, r->sums[i].lsn, changed);
  if (rc || !r->extended || !r->deadline_time) return rc;
  return merge_rows_raise(&m->state.progress, &(struct merge_row){.kind = ROW_DROPPED_TIME, .number = r->deadline_time},
                          changed);
}

int merge_key_repeat(struct merge *m, struct write_view *v, dw_batch *out) {
  const struct merge_writer writer = merge_writer_of(m, v);
  const int rc = merge_touch(&m->record, &writer);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

int merge_key_drop(struct merge *m, dw_batch *out, bool *changed) {
  const int rc = merge_note_dropped(m, &m->record, changed);
  merge_record_clear(&m->record);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

/* A cluster that still has a tombstone which was dropped here must see that this write came after it. */
static int cover_dropped(struct merge *m, struct slice key) {
  int rc = DW_OK;
  EACH_ROW(r, &m->state.progress, ROW_DROPPED) {
    const dw_lsn lsn = least(r->number, merge_rows_seen(&m->state.progress, m->state.cluster, key, r->origin));
    if (rc == DW_OK && lsn) rc = merge_record_cover(&m->record, r->origin, lsn);
  }
  return rc;
}

/* Returns what needs an extended record, or NULL. */
static const char *extended_need(const struct merge_key *k, struct merge_rule rule, const struct merge_update *u) {
  if (u->type) return "a collection with the rule home";
  if (!merge_rule_has_elements(rule.kind)) return NULL;
  return !k->has_field          ? "a TTL on a linked collection"
         : u->kind == MERGE_ADD ? "an increment in a linked collection"
                                : NULL;
}

static uint64_t home_moves(const struct merge *m, const struct merge_key *k, struct merge_rule rule) {
  return rule.kind == MERGE_HOME ? merge_rows_match(&m->state.settings, ROW_RULE, k->key)->holder : 0;
}

/* Only an extended record lets a new home win over a former one, which may still refund its reservations. */
static int extend_record(struct merge *m, const struct merge_key *k, struct merge_rule rule,
                         const struct merge_update *u) {
  const char *need = extended_need(k, rule, u);
  const bool is_about_ttl = u->kind == MERGE_SET_DEADLINE || u->kind == MERGE_MARK_EXPIRED;
  const int rc = need ? merge_check_support(&m->state, k->key, true, need) : DW_OK;
  if (need || k->has_field)
    m->record.extended = need || is_about_ttl;
  else
    m->record.extended =
        (rule.kind == MERGE_COUNTER || (is_about_ttl && rule.kind != MERGE_BOUNDED) || home_moves(m, k, rule)) &&
        merge_may_extend(m, k->key);
  return rc;
}

/* The home's expiry of a collection leaves a tombstone, because a version that it has beaten has no elements. So does
 * that of a new home's string, which would otherwise uncover a former home's value. */
static struct merge_update adapt_update(const struct merge *m, const struct merge_key *k, struct merge_rule rule,
                                        struct merge_update u) {
  if (!m->record.extended && u.kind == MERGE_MARK_EXPIRED) u.kind = MERGE_EXPIRE;
  if (!m->record.extended && u.kind == MERGE_SET_DEADLINE && rule.kind != MERGE_COUNTER) u.kind = MERGE_PUT;
  if (!m->record.extended || rule.kind != MERGE_HOME) return u;
  const struct merge_entry *winner = merge_winner(&m->record, &rule);
  if (u.kind == MERGE_MARK_EXPIRED && winner && (winner->type || winner->moves)) u.kind = MERGE_DELETE;
  u.moves = home_moves(m, k, rule);
  /* A former home's write would replace its own version together with the new TTL. */
  if (u.kind == MERGE_SET_DEADLINE && winner && !winner->type && winner->moves < u.moves) u.kind = MERGE_PUT;
  return u;
}

int merge_key_update(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                     const struct merge_update *update) {
  if (update->vlen > DW_MAX_LINKED_VALUE_BYTES)
    return dw_fail(DW_INVALID, "the key %s is linked, so its value is limited to %u bytes",
                   merge_key_label(write_view_engine(v), k->key).text, DW_MAX_LINKED_VALUE_BYTES);
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  struct merge_writer writer = merge_writer_of(m, v);
  int rc = m->record.extended ? DW_OK : extend_record(m, k, rule, update);
  struct merge_update u = adapt_update(m, k, rule, *update);
  /* A key that another cluster had before it was linked loses to every version of the home. */
  if (rule.kind == MERGE_HOME && rule.cluster != m->state.cluster && u.kind == MERGE_PUT && !m->stored.len)
    writer.time = 1, u.moves = 0;
  const bool keeps_version = u.kind == MERGE_SET_DEADLINE || u.kind == MERGE_MARK_EXPIRED;
  /* The record may have come from a cluster that never had the tombstone. Under `prefer`, a later time does not help.
   */
  if (rc == DW_OK && (!m->stored.len || (rule.kind == MERGE_PREFER && !keeps_version))) rc = cover_dropped(m, k->key);
  if (rc == DW_OK && rule.kind == MERGE_BOUNDED && update->kind == MERGE_ADD && update->delta < 0)
    rc = shares_prepare_sale(m, v, k->key, 0 - (uint64_t)update->delta);
  if (rc == DW_OK) rc = merge_update(&m->record, &rule, &writer, &u);
  /* Nor does the time help if that tombstone came from a clock that was ahead. */
  if (rc == DW_OK && m->clock.written < m->clock.last && (u.kind == MERGE_PUT || u.kind == MERGE_DELETE))
    rc = cover_dropped(m, k->key);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

/* ---- the user's key -------------------------------------------------------------------------------- */

static int see_reserved(void *arg, const struct value_head *head, const char *val, size_t n) {
  (void)val, (void)n;
  *(uint64_t *)arg = head->first_reserved;
  return DW_OK;
}

int merge_key_show(struct write_view *v, dw_batch *out, const struct merge_key *k, struct merge_rule rule,
                   const struct merge_visible *shown) {
  const uint8_t ns = database_ns(k->database);
  struct value_head head = {.deadline_ms = shown->deadline_ms};
  int rc = DW_OK;
  if (!merge_rule_fits(rule, k)) return DW_OK;
  if (k->has_field) return merge_show_field(merge_keyspace(v, out), k, rule, shown);
  if (!shown->exists || shown->type) return batch_delete_in(out, ns, k->key.data, k->key.n);
  if (rule.kind == MERGE_COUNTER || rule.kind == MERGE_BOUNDED) /* local reservations outlive a merge */
    rc = write_view_get(v, ns, k->key.data, k->key.n, see_reserved, &head.first_reserved);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (!value_needs_head(&head)) return batch_put_in(out, ns, k->key.data, k->key.n, shown->value, shown->vlen);
  rc = head.deadline_ms ? ttl_add_hint(v, out, ns, k->key.data) : DW_OK;
  return rc ? rc : batch_put_head(out, write_view_tag(v), ns, k->key.data, k->key.n, &head, shown->value, shown->vlen);
}

int merge_key_apply_rule(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  const struct merge_entry *loser;
  struct merge_visible shown;
  struct value_head head = {0};
  if (k->has_field || merge_rule_family(rule.kind) != MERGE_LWW || !merge_has_conflict(&m->record, &rule)) return DW_OK;
  merge_visible(&m->record, &rule, &shown);
  if (shown.type) return DW_OK; /* only the rule `home` has collections */
  struct buf value = {0};
  int rc = keyspace_get(&(struct keyspace){.log = v}, database_ns(k->database), k->key, &head, &value);
  const bool exists = shown.exists && !deadline_passed(shown.deadline_ms, write_view_now_ms(v));
  const bool same = rc ? !exists : exists && slice_equal(buf_slice(&value), (struct slice){shown.value, shown.vlen});
  buf_free(&value);
  if (rc && rc != DW_NOT_FOUND) return rc;
  if (same) return DW_OK;
  rc = merge_key_show(v, out, k, rule, &shown);
  for (uint32_t at = 0;
       rc == DW_OK && (loser = merge_next_new_loser(&(struct merge_record){0}, &m->record, &rule, &at));)
    rc = merge_log_conflict(m, v, out, loser, merge_winner(&m->record, &rule));
  return rc;
}
