/* Turns a local change of a hash, set or sorted set into updates of its elements' records (local_write.h). The record
 * of the key itself holds only the expiry time. */
#include "engine/collections/map.h"
#include "engine/feed/filter.h"
#include "engine/merge/local_write.h"
#include "engine/merge/tasks.h"
#include "engine/txn/counter.h"

#define MIN_RECORD_BYTES 23u /* with its stored key, but without the user's key and the field */
#define BYTES_PER_RECORD 4096u
#define EXPIRED_AT_ONCE (TRIGGER_SHORT_RECORDS / 2)

static int update_field(struct local *l, struct merge_key k, struct slice field, const struct slice *value) {
  k.field = field;
  k.has_field = true;
  if (!value) return local_update(l, &k, &(struct merge_update){.kind = MERGE_DELETE});
  return local_update(l, &k, &(struct merge_update){.kind = MERGE_PUT, .value = value->data, .vlen = value->n});
}

static int open_map(struct local *l, const struct merge_key *k, struct collection *c) {
  const uint8_t type = merge_rule_type(merge_rule_of(&l->m->state, k->key));
  const struct keyspace space = merge_keyspace(l->view, NULL);
  return collection_open(c, &space, database_ns(k->database), k->key, type);
}

static int append_field(void *fields, struct slice field, struct slice value) {
  (void)value;
  return append_with_length(fields, field);
}

/* Copies the fields that the key has into the buffer `fields`. At most `kept` of them will get no new record. */
static int list_fields(struct local *l, const struct merge_key *k, uint64_t kept) {
  struct collection c;
  l->m->fields.len = 0;
  int rc = open_map(l, k, &c);
  if (rc == DW_OK && c.count > kept) rc = local_check_size((c.count - kept) * (k->key.n + MIN_RECORD_BYTES));
  if (rc == DW_OK) rc = write_trigger_expect(l->view, c.large ? c.count : 1);
  if (rc == DW_OK) rc = map_each(&c, append_field, &l->m->fields);
  collection_close(&c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc; /* such a key is older than the link, and has no records */
}

static int update_all_fields(struct local *l, struct merge_key k, const struct merge_update *u) {
  int rc = list_fields(l, &k, 0);
  k.has_field = true;
  for (struct slice rest = buf_slice(&l->m->fields); rc == DW_OK && take_bytes(&rest, &k.field);)
    rc = local_update(l, &k, u);
  return rc;
}

/* The commit does not show which fields such a change has removed, nor all the fields of a renamed collection. */
static int compare_fields(struct local *l, const struct merge_key *k, bool put_all) {
  struct collection c = {0};
  struct map_entry entry;
  struct slice field;
  int rc = list_fields(l, k, put_all ? 0 : UINT64_MAX);
  if (rc == DW_OK) rc = local_show_change(l);
  if (rc == DW_OK) rc = open_map(l, k, &c);
  for (struct slice rest = buf_slice(&l->m->fields); rc == DW_OK && take_bytes(&rest, &field);)
    if ((rc = map_find(&c, field, &entry)) == DW_OK && !entry.found) rc = update_field(l, *k, field, NULL);
  for (uint64_t slot = 0; rc == DW_OK && put_all && slot < c.count; slot++)
    if ((rc = map_at(&c, slot, &entry)) == DW_OK) rc = update_field(l, *k, entry.field, &entry.value);
  collection_close(&c);
  return rc;
}

/* ---- expiry times ---------------------------------------------------------------------------------- */

/* Marks the loaded TTL as expired, and sets the update that does the same for an element. */
static int expire_ttl(struct local *l, const struct merge_key *k, struct merge_update *u) {
  *u = (struct merge_update){.kind = MERGE_MARK_EXPIRED, .ttl_time = l->m->record.deadline_time};
  return merge_record_has_expired(&l->m->record) ? DW_OK : local_update_loaded(l, k, u);
}

static bool has_ttl(const struct merge_record *r) {
  return r->extended && r->deadline_ms;
}

/* The record of the TTL gets a write, so that it stays until concurrent additions have arrived. They keep the TTL. */
int local_delete_elements(struct local *l, const struct merge_key *k, bool has_expired) {
  struct merge_update u = {.kind = has_expired ? MERGE_EXPIRE : MERGE_DELETE};
  int rc = local_load(l, k);
  if (rc == DW_OK && has_ttl(&l->m->record)) rc = has_expired ? expire_ttl(l, k, &u) : local_update_loaded(l, k, &u);
  return rc ? rc : update_all_fields(l, *k, &u);
}

/* The record keeps the TTL of a deleted collection. */
static int check_collection_start(struct local *l, const struct merge_key *k) {
  struct collection c;
  int rc = open_map(l, k, &c);
  if (rc == DW_OK && c.exists) rc = ttl_check_new_start(l->m, l->view, k->key, l->m->record.deadline_ms);
  collection_close(&c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc;
}

/* The key may still hold an expired collection. Even a change that replaces the key may have read it, as SUNIONSTORE
 * does. */
static int begin_collection(struct local *l, const struct merge_key *k, const struct change *c) {
  int rc = local_load(l, k);
  const bool had_ttl = has_ttl(&l->m->record);
  const bool has_expired = had_ttl && deadline_passed(l->m->record.deadline_ms, write_view_now_ms(l->view));
  if (rc == DW_OK && has_expired) rc = check_collection_start(l, k);
  if (rc == DW_OK && has_expired) rc = local_delete_elements(l, k, true);
  /* Another cluster may still have a TTL that this one has dropped. */
  const bool may_have_had_ttl = !l->m->stored.len && l->m->state.dropped_time && merge_may_extend(l->m, k->key);
  if (rc || !(had_ttl || may_have_had_ttl || c->head.deadline_ms)) return rc;
  return local_update(l, k,
                      &(struct merge_update){.kind = c->head.deadline_ms ? MERGE_SET_DEADLINE : MERGE_CREATE,
                                             .deadline_ms = c->head.deadline_ms});
}

/* Only the records of the elements show whether another cluster has written a collection without a TTL. */
static int check_first_deadline(struct local *l, const struct merge_key *k, uint64_t deadline_ms) {
  struct merge_key element = {k->database, k->key, .has_field = true};
  int rc = list_fields(l, k, UINT64_MAX);
  for (struct slice rest = buf_slice(&l->m->fields); rc == DW_OK && take_bytes(&rest, &element.field);)
    if ((rc = local_load(l, &element)) == DW_OK) rc = ttl_check_change(l->m, l->view, k->key, deadline_ms);
  return rc ? rc : local_load(l, k);
}

static int change_deadline(struct local *l, const struct merge_key *k, uint64_t deadline_ms) {
  int rc = local_load(l, k);
  if (rc == DW_OK && !has_ttl(&l->m->record) && ttl_has_passed_elsewhere(l->m, l->view, deadline_ms))
    rc = check_first_deadline(l, k, deadline_ms);
  if (rc == DW_OK) rc = ttl_check_change(l->m, l->view, k->key, deadline_ms);
  return rc ? rc
            : local_update_loaded(l, k, &(struct merge_update){.kind = MERGE_SET_DEADLINE, .deadline_ms = deadline_ms});
}

/* Long keys and elements count several times, because their records must fit into one commit. */
static uint64_t expiry_cost(const struct collection *c) {
  return c->count + (c->bytes + c->count * c->key.n) / BYTES_PER_RECORD;
}

static bool must_shrink(const struct collection *c) {
  return c->count > 1 && expiry_cost(c) > EXPIRED_AT_ONCE;
}

int local_check_expiry(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  struct merge *m = merge_of(write_view_engine(v));
  const struct merge_key k = {.database = database_of_ns(ns), .key = {key, klen}};
  struct collection c;
  if (!merge_rule_has_elements(merge_rule_of(&m->state, k.key).kind)) return DW_OK;
  if (m->expiring > EXPIRED_AT_ONCE) return DW_CONFLICT;
  int rc = open_map(&(struct local){.m = m, .view = v}, &k, &c);
  if (rc == DW_OK && must_shrink(&c) && (rc = merge_record_key(&k, &m->record_key)) == DW_OK) {
    merge_tasks_note_expiry(m);
    rc = DW_CONFLICT;
  }
  if (rc == DW_OK) m->expiring += expiry_cost(&c);
  collection_close(&c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc;
}

int local_shrink_expired(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  const struct keyspace space = merge_keyspace(v, out);
  const uint64_t now_ms = merge_expiry_ms(m->engine, &m->state, write_view_now_ms(v));
  struct changed_fields f = {.did = 0};
  struct merge_key field = {k->database, k->key, .has_field = true};
  struct merge_update u = {.kind = MERGE_MARK_EXPIRED, .ttl_time = m->record.deadline_time};
  struct map_entry last;
  int rc = collection_open(&f.c, &space, database_ns(k->database), k->key, merge_rule_type(rule));
  const bool shrinks = rc == DW_OK && deadline_passed(f.c.deadline_ms, now_ms);
  if (shrinks && has_ttl(&m->record) && !merge_record_has_expired(&m->record)) rc = merge_key_update(m, v, out, k, &u);
  while (rc == DW_OK && shrinks && must_shrink(&f.c) && m->expiring < EXPIRED_AT_ONCE) {
    m->fields.len = 0;
    if ((rc = map_at(&f.c, f.c.count - 1, &last)) || (rc = append_slice(&m->fields, last.field))) break;
    field.field = buf_slice(&m->fields);
    m->expiring += 1 + (k->key.n + field.field.n) / BYTES_PER_RECORD;
    if ((rc = merge_key_load(m, v, &field)) == DW_OK) rc = merge_key_update(m, v, out, &field, &u);
    if (rc == DW_OK) rc = merge_change_field(&f, &space, &field, rule, &(struct merge_visible){0});
  }
  if (rc) collection_close(&f.c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc ? rc : merge_save_fields(&f);
}

/* ---- changes --------------------------------------------------------------------------------------- */

/* Otherwise the whole value of a field that is older than the link would count as a step. */
static int adopt_field(struct local *l, const struct merge_key *k) {
  struct collection c;
  struct map_entry old = {.found = false};
  int rc = local_load(l, k);
  if (rc || l->m->stored.len) return rc;
  rc = collection_open(&c, &(struct keyspace){.log = l->view}, database_ns(k->database), k->key,
                       merge_rule_type(merge_rule_of(&l->m->state, k->key)));
  if (rc == DW_OK) rc = map_find(&c, k->field, &old);
  if (rc == DW_OK && old.found) rc = update_field(l, *k, k->field, &old.value);
  collection_close(&c);
  return rc;
}

/* The commit has only the result. */
static int increment_field(struct local *l, struct merge_key k, const struct changed_element *e) {
  const struct merge_rule rule = merge_rule_of(&l->m->state, k.key);
  struct merge_update u = {.kind = MERGE_ADD, .value = e->value.data, .vlen = e->value.n};
  struct merge_visible shown;
  int64_t before = 0, after;
  k.field = e->field;
  k.has_field = true;
  int rc = merge_rows_ready(&l->m->state.settings, k.key) ? DW_OK : adopt_field(l, &k);
  if (rc || (rc = local_load(l, &k))) return rc;
  merge_visible(&l->m->record, &rule, &shown);
  if (rule.kind == MERGE_HASH &&
      ((shown.exists && !counter_parse((const char *)shown.value, shown.vlen, &before)) ||
       !counter_parse(u.value, u.vlen, &after) || __builtin_sub_overflow(after, before, &u.delta)))
    u.kind = MERGE_PUT;
  return local_update_loaded(l, &k, &u);
}

int local_change_elements(struct local *l, const struct merge_key *k, const struct change *c) {
  const enum collection_operation did = c->metadata.operation;
  const bool increments = did == DID_HINCRBY || did == DID_ZINCR;
  const bool only_adds = increments || did == DID_HSET || did == DID_SADD || did == DID_ZADD;
  const bool compares = c->replaces || (!only_adds && (c->whole || !c->metadata.large));
  struct changed_element e;
  if (did == DID_HINCRBYFLOAT) return local_check_increment(&l->m->state, k->key, true);
  if (did == DID_EXPIRE || did == DID_PERSIST) return change_deadline(l, k, c->head.deadline_ms);
  int rc = c->replaces || !c->metadata.previous_count ? begin_collection(l, k, c) : DW_OK;
  if (rc == DW_OK && compares) rc = compare_fields(l, k, c->replaces);
  for (struct element_cursor at = {0}; rc == DW_OK && !c->replaces && change_next_element(c, &at, &e);)
    if (e.state == ELEMENT_PUT && increments)
      rc = increment_field(l, *k, &e);
    else if (e.state == ELEMENT_PUT || (e.state == ELEMENT_DELETED && !compares))
      rc = update_field(l, *k, e.field, e.state == ELEMENT_PUT ? &e.value : NULL);
  return rc;
}
