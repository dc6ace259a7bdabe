/* Checks the existing keys of a prefix before it is linked (exchange.h), and then gives them records (state.h). */
#include <inttypes.h>

#include "engine/collections/map.h"
#include "engine/collections/records.h"
#include "engine/commit/batch.h"
#include "engine/core/access.h"
#include "engine/merge/state.h"
#include "engine/txn/counter.h"

#define CHECK_NS 2000000000u /* an operator or a puller waits for the answer */

#define ADOPTED_BYTES (1u << 20) /* a write that has reached this size leaves the rest of a collection for the next */

int merge_check_value(const struct merge_state *s, struct slice key, const struct value_head *head,
                      dw_engine *for_label) {
  const struct merge_rule merges = merge_rule_of(s, key);
  const uint8_t type = merge_rule_type(merges);
  const bool fits = head->type == type || (merges.kind == MERGE_HOME && head->type != VALUE_SPLIT);
  if (head->first_field_ms)
    return dw_fail(DW_UNSUPPORTED, "the key %s is linked, so its hash fields cannot have a TTL; use another prefix",
                   merge_key_label(for_label, key).text);
  if (fits && !(head->deadline_ms && merges.kind == MERGE_BOUNDED)) return DW_OK;
  const struct merge_text rule = merge_rule_text(merge_rows_match(&s->settings, ROW_RULE, key));
  if (fits)
    return dw_fail(DW_UNSUPPORTED, "the key %s is linked with the merge rule %s, which cannot merge an expiry time",
                   merge_key_label(for_label, key).text, rule.text);
  return dw_fail(DW_UNSUPPORTED,
                 "the key %s is linked with the merge rule %s, which can merge a %s but not a %s; use another "
                 "prefix or another rule",
                 merge_key_label(for_label, key).text, rule.text, value_type_name(type), value_type_name(head->type));
}

/* ---- before linking -------------------------------------------------------------------------------- */

struct check {
  dw_engine *e;
  dw_snapshot *snapshot;
  struct merge_state state;
  uint64_t until_ns;
};

/* Returns an error if the key's rule cannot merge the iterator's value. */
static int check_key(dw_engine *e, const struct merge_state *s, const dw_iter *it, struct slice key) {
  const struct value_head head = engine_iter_head(it);
  const int rc = merge_check_value(s, key, &head, e);
  if (rc || head.type) return rc;
  const enum merge_rule_kind kind = merge_rule_of(s, key).kind;
  size_t n;
  int64_t number;
  const char *value = dw_iter_value(it, &n);
  if (n > DW_MAX_LINKED_VALUE_BYTES)
    return dw_fail(DW_INVALID, "the value of the key %s has more than %u bytes", merge_key_label(e, key).text,
                   DW_MAX_LINKED_VALUE_BYTES);
  if (kind != MERGE_COUNTER && kind != MERGE_BOUNDED) return DW_OK;
  if (!counter_parse(value, n, &number))
    return dw_fail(DW_INVALID, "the value of the key %s is not an integer, which its merge rule requires",
                   merge_key_label(e, key).text);
  const int64_t lowest = kind == MERGE_BOUNDED ? 0 : -MERGE_COUNTER_MAX;
  if (number < lowest || number > MERGE_COUNTER_MAX)
    return dw_fail(DW_INVALID,
                   "the value of the key %s is not between %" PRId64 " and %" PRId64 ", which its merge rule requires",
                   merge_key_label(e, key).text, lowest, MERGE_COUNTER_MAX);
  return DW_OK;
}

static int check_database(const struct check *c, unsigned database, struct slice prefix) {
  struct slice key;
  dw_iter *it;
  int rc =
      engine_snapshot_iter(c->snapshot, database_ns(database), &(dw_range){prefix.data, prefix.n, NULL, 0}, false, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it) && engine_mono_ns(c->e) < c->until_ns;
       dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    if (!slice_begins(key, prefix)) break;
    if (check_key(c->e, &c->state, it, key))
      rc = dw_fail_prefix(DW_INVALID,
                          "nothing was linked, because of a key in database %u. Set another rule, delete the key, or "
                          "link other prefixes. The reason",
                          database);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

int merge_check_existing_keys(dw_engine *e, struct merge_prefixes p) {
  struct check c = {.e = e, .until_ns = engine_mono_ns(e) + CHECK_NS};
  int rc = dw_snapshot_create(e, NULL, &c.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &(struct keyspace){.snapshot = c.snapshot}, &c.state);
  for (size_t i = 0; i < p.count; i++) {
    const struct slice prefix = slice_of_bytes(p.at[i]);
    if (merge_rows_match(&c.state.settings, ROW_LINKED, prefix)) continue;
    if (rc == DW_OK) rc = merge_check_not_unlinked(&c.state, prefix);
    for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = check_database(&c, db, prefix);
  }
  merge_state_free(&c.state);
  dw_snapshot_destroy(c.snapshot);
  return rc;
}

/* ---- after linking --------------------------------------------------------------------------------- */

/* If the restored data is older than an earlier link, the other clusters have counted this stock or spent this balance
 * already. See merge_check_source. */
static int note_restored_right(struct merge *m, dw_batch *out, struct slice key) {
  struct merge_state *s = &m->state;
  const struct merge_rule rule = merge_rule_of(s, key);
  bool changed = false;
  if (!s->recovery.has_gap || (rule.kind != MERGE_BOUNDED && (rule.kind != MERGE_HOME || rule.cluster != s->cluster)))
    return DW_OK;
  struct merge_row row = merge_row_of(ROW_RESTORED_RIGHTS, row_prefix(merge_rows_match(&s->settings, ROW_LINKED, key)));
  row.origin.id = s->recovery.incarnation;
  const int rc = merge_rows_raise(&s->progress, &row, &changed);
  return rc || !changed ? rc : merge_save_progress(m, out);
}

static int adopt_whole(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                       const struct value_head *head, struct slice metadata) {
  int rc = merge_key_load(m, v, k);
  if (rc || m->stored.len || (rc = note_restored_right(m, out, k->key))) return rc;
  return merge_home_update(m, v, out, k, head, metadata);
}

static int adopt_deadline(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                          uint64_t deadline_ms) {
  const int rc = merge_key_load(m, v, k);
  if (rc || m->stored.len) return rc;
  return merge_key_update(m, v, out, k, &(struct merge_update){.kind = MERGE_SET_DEADLINE, .deadline_ms = deadline_ms});
}

static int adopt_value(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                       struct slice value, uint64_t deadline_ms) {
  struct merge_update u = {.kind = MERGE_PUT, .value = value.data, .vlen = value.n, .deadline_ms = deadline_ms};
  int rc = merge_key_load(m, v, k);
  if (rc || m->stored.len || (rc = note_restored_right(m, out, k->key))) return rc;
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
  if (rc == DW_OK && head->deadline_ms) rc = adopt_deadline(m, v, out, &k, head->deadline_ms);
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
  const bool has_fields = head.type && merge_rule_of(&m->state, k->key).kind != MERGE_HOME;
  if (rc == DW_OK)
    rc = has_fields  ? adopt_fields(m, v, out, *k, &head, buf_slice(&value), slots)
         : head.type ? adopt_whole(m, v, out, k, &head, buf_slice(&value))
                     : adopt_value(m, v, out, k, buf_slice(&value), head.deadline_ms);
  buf_free(&value);
  if (rc || !has_fields) *slots = 0;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int merge_key_adopt(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  return merge_key_adopt_part(m, v, out, k, &(uint64_t){UINT64_MAX});
}
