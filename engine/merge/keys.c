/* One merge record and the user's key that shows it (state.h). */
#include <stdio.h>

#include "engine/collections/map.h"
#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "engine/merge/tasks.h"
#include "engine/txn/counter.h"

#define KEY_AND_FIELD_BYTES 65000u
#define UNSAVED_COST (24u << 20) /* a link sees only the saved changes when it limits the size of its write */
#define ADOPTED_BYTES (1u << 20) /* a write that has reached this size leaves the rest of a collection for the next */

struct merge_rule merge_rule_of(const struct merge_state *s, struct slice key) {
  const struct merge_row *r = merge_rows_match(&s->settings, ROW_RULE, key);
  return r ? r->rule : (struct merge_rule){MERGE_LWW, 0};
}

struct merge_writer merge_writer_of(struct merge *m, struct write_view *v) {
  const uint64_t time = hybrid_clock_next(&m->clock, merge_write_ms(v));
  m->wrote = true;
  return (struct merge_writer){m->origin, m->pending_lsn ? m->pending_lsn : write_view_lsn(v), time,
                               write_view_now_ms(v)};
}

struct merge_key_label merge_key_label(dw_engine *e, struct slice key) {
  struct merge_key_label label;
  snprintf(label.text, sizeof label.text, "\"%s\"", merge_printable(key).text);
  if (!e || !engine_has_users(e)) return label;
  engine_log(e, DW_LOG_DEBUG, "an error about linked keys concerns the key %s", label.text);
  return (struct merge_key_label){"(named in the node's log at the level debug)"};
}

int merge_check_value(const struct merge_state *s, struct slice key, const struct value_head *head,
                      dw_engine *for_label) {
  const struct merge_rule merges = merge_rule_of(s, key);
  const uint8_t type = merge_rule_type(merges);
  if (head->type == type && !(head->deadline_ms && (type || merges.kind == MERGE_BOUNDED))) return DW_OK;
  const struct merge_text rule = merge_rule_text(merge_rows_match(&s->settings, ROW_RULE, key));
  if (head->type == type)
    return dw_fail(DW_UNSUPPORTED, "the key %s is linked with the merge rule %s, which cannot merge an expiry time",
                   merge_key_label(for_label, key).text, rule.text);
  return dw_fail(DW_UNSUPPORTED,
                 "the key %s is linked with the merge rule %s, which can merge a %s but not a %s; use another "
                 "prefix or another rule",
                 merge_key_label(for_label, key).text, rule.text, value_type_name(type), value_type_name(head->type));
}

/* ---- the record ------------------------------------------------------------------------------------ */

int merge_key_load(struct merge *m, struct write_view *v, const struct merge_key *k) {
  struct value_head head;
  const size_t n = 1 + k->key.n + k->field.n + 2;
  if (k->key.n + k->field.n > KEY_AND_FIELD_BYTES)
    return dw_fail(DW_INVALID, "a linked key, together with its field or member, is limited to %u bytes",
                   KEY_AND_FIELD_BYTES);
  m->record_key.len = m->stored.len = 0;
  int rc = buf_reserve(&m->record_key, n);
  if (rc == DW_OK && m->pending_lsn) rc = write_view_lock_key(v, database_ns(k->database), k->key.data, k->key.n);
  if (rc) return rc;
  uint8_t *p = m->record_key.data;
  p[0] = (uint8_t)k->database;
  memcpy(p + 1, k->key.data, k->key.n);
  if (k->field.n) memcpy(p + 1 + k->key.n, k->field.data, k->field.n);
  put_big_endian(p + n - 2, k->has_field ? k->field.n + 1 : 0, 2);
  m->record_key.len = n;
  rc = keyspace_get(&(struct keyspace){.log = v}, NS_MERGE_STATE, buf_slice(&m->record_key), &head, &m->stored);
  return rc && rc != DW_NOT_FOUND ? rc : merge_record_decode(&m->record, m->stored.data, m->stored.len);
}

int merge_key_store(struct merge *m, dw_batch *out, const struct merge_record *r) {
  if (!r->entries_n && !r->sums_n) return batch_delete_in(out, NS_MERGE_STATE, m->record_key.data, m->record_key.len);
  merge_tasks_note_record(m, r);
  m->encoded.len = 0;
  const int rc = merge_record_encode(r, NULL, &m->encoded);
  if (rc) return rc;
  m->record_bytes += m->record_key.len + m->encoded.len;
  return batch_put_in(out, NS_MERGE_STATE, m->record_key.data, m->record_key.len, m->encoded.data, m->encoded.len);
}

int merge_note_dropped(struct merge *m, const struct merge_record *r, bool *changed) {
  int rc = DW_OK;
  m->trigger->loaded = false;
  for (uint32_t i = 0; rc == DW_OK && i < r->entries_n; i++) {
    const struct merge_row row = {.kind = ROW_DROPPED, .origin = r->entries[i].origin, .number = r->entries[i].lsn};
    rc = merge_rows_raise(&m->state.progress, &row, changed);
  }
  return rc;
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

int merge_key_update(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                     const struct merge_update *update) {
  if (update->vlen > DW_MAX_LINKED_VALUE_BYTES)
    return dw_fail(DW_INVALID, "the key %s is linked, so its value is limited to %u bytes",
                   merge_key_label(write_view_engine(v), k->key).text, DW_MAX_LINKED_VALUE_BYTES);
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  const struct merge_writer writer = merge_writer_of(m, v);
  /* The record may have come from a cluster that never had the tombstone. Under `prefer`, a later time does not help.
   */
  int rc = m->stored.len && rule.kind != MERGE_PREFER ? DW_OK : cover_dropped(m, k->key);
  if (rc == DW_OK && rule.kind == MERGE_BOUNDED && update->kind == MERGE_ADD && update->delta < 0)
    rc = shares_prepare_sale(m, v, k->key, 0 - (uint64_t)update->delta);
  if (rc == DW_OK) rc = merge_update(&m->record, &rule, &writer, update);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

/* ---- the user's key -------------------------------------------------------------------------------- */

int merge_save_fields(struct changed_fields *f) {
  if (f->did && !f->c.count && f->c.saved_count > TRIGGER_SHORT_RECORDS) collection_clear(&f->c); /* logs no deletes */
  const int rc = f->did ? collection_save(&f->c, f->did) : DW_OK;
  collection_close(&f->c);
  *f = (struct changed_fields){0};
  return rc;
}

int merge_change_field(struct changed_fields *f, const struct keyspace *space, const struct merge_key *k,
                       struct merge_rule rule, const struct merge_visible *shown) {
  const uint8_t ns = database_ns(k->database), type = merge_rule_type(rule);
  const bool hash = type == VALUE_HASH;
  const enum collection_operation does = shown->exists ? (hash ? DID_HSET : DID_SADD) : (hash ? DID_HDEL : DID_SREM);
  uint64_t removed = 0;
  int rc = DW_OK;
  if (f->did != does || f->c.ns != ns || !slice_equal(f->c.key, k->key) || records_cost(&f->c) >= UNSAVED_COST) {
    if (f->c.type) rc = merge_save_fields(f);
    if (rc || (rc = collection_open(&f->c, space, ns, k->key, type))) return rc;
  }
  rc = shown->exists ? map_put(&f->c, k->field, (struct slice){shown->value, hash ? shown->vlen : 0}, NULL)
                     : map_remove(&f->c, k->field, &removed);
  if (shown->exists || removed) f->did = does;
  return rc;
}

static int show_field(struct write_view *v, dw_batch *out, const struct merge_key *k, struct merge_rule rule,
                      const struct merge_visible *shown) {
  struct changed_fields f = {0};
  const int rc = merge_change_field(&f, &(struct keyspace){.log = v, .out = out}, k, rule, shown);
  if (rc) collection_close(&f.c);
  return rc ? rc : merge_save_fields(&f);
}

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
  if (k->has_field) return show_field(v, out, k, rule, shown);
  if (!shown->exists) return batch_delete_in(out, ns, k->key.data, k->key.n);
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

/* ---- keys that existed before they were linked ----------------------------------------------------- */

static int adopt_value(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                       struct slice value, uint64_t deadline_ms) {
  struct merge_update u = {.kind = MERGE_PUT, .value = value.data, .vlen = value.n, .deadline_ms = deadline_ms};
  const int rc = merge_key_load(m, v, k);
  if (rc || m->stored.len) return rc;
  if (merge_rule_of(&m->state, k->key).kind == MERGE_BOUNDED &&
      counter_parse((const char *)value.data, value.n, &u.delta))
    u.kind = MERGE_ADD;
  return merge_key_update(m, v, out, k, &u);
}

/* It begins with the last slot, because a removal between two writes moves the last field into the gap. */
static int adopt_fields(struct merge *m, struct write_view *v, dw_batch *out, struct merge_key k,
                        const struct value_head *head, struct slice value, uint64_t *slots) {
  struct collection c;
  struct map_entry entry;
  collection_init(&c, &(struct keyspace){.log = v}, database_ns(k.database), k.key, head->type);
  int rc = collection_load(&c, head, value);
  k.has_field = true;
  for (*slots = c.large ? least(*slots, c.count) : c.count; rc == DW_OK && *slots;) {
    if ((rc = map_at(&c, --*slots, &entry))) break;
    k.field = entry.field;
    rc = adopt_value(m, v, out, &k, entry.value, 0);
    if (c.large && out->body.len >= ADOPTED_BYTES) break;
  }
  collection_close(&c);
  return rc;
}

int merge_key_adopt_part(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                         uint64_t *slots) {
  struct value_head head = {0};
  struct buf value = {0};
  int rc = keyspace_get(&(struct keyspace){.log = v}, database_ns(k->database), k->key, &head, &value);
  if (rc == DW_OK) rc = merge_check_value(&m->state, k->key, &head, write_view_engine(v));
  if (rc == DW_OK)
    rc = head.type ? adopt_fields(m, v, out, *k, &head, buf_slice(&value), slots)
                   : adopt_value(m, v, out, k, buf_slice(&value), head.deadline_ms);
  buf_free(&value);
  if (rc || !head.type) *slots = 0;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int merge_key_adopt(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  return merge_key_adopt_part(m, v, out, k, &(uint64_t){UINT64_MAX});
}
