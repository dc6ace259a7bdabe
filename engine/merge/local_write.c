/* Turns the operations of a local write into updates of merge records, or refuses the write (merge.h). It looks only at
 * what the write logs, so it covers every API and every command. */
#include "engine/collections/changes.h"
#include "engine/collections/map.h"
#include "engine/commit/batch.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/expiry/swept.h"
#include "engine/feed/filter.h"
#include "engine/merge/recovery.h"
#include "engine/merge/state.h"
#include "engine/txn/counter.h"

#define MIN_RECORD_BYTES 23u /* with its stored key, but without the user's key and the field */

struct local {
  struct merge *m;
  struct write_view *view;
  dw_batch *out;
  const struct wal_added *increment, *increments_end;
  struct slice ops; /* those of the current change */
};

static const struct merge_update deletion = {.kind = MERGE_DELETE};

static bool touches(const dw_engine *e, const uint8_t *body, size_t n) {
  const struct merge *m = merge_of(e);
  struct wal_op op;
  for (size_t at = 0; m->state.any_linked && at < n && body_next_op(body, n, &at, &op) == DW_OK;)
    if (ns_is_database(op.key[0]) &&
        (op.type == OP_DELETE_RANGE || merge_is_linked(&m->state, (struct slice){op.key + 1, op.klen - 1})))
      return true;
  return false;
}

static bool has_key(const dw_engine *e, const uint8_t *key, size_t klen) {
  return merge_is_linked(&merge_of(e)->state, (struct slice){key, klen});
}

static __attribute__((noinline)) bool ignores_each(const dw_engine *e, const uint8_t *body, size_t n) {
  struct wal_op op;
  for (size_t at = 0; at < n;)
    if (body_next_op(body, n, &at, &op) || !ns_is_database(op.key[0]) || op.type == OP_DELETE_RANGE ||
        has_key(e, op.key + 1, op.klen - 1))
      return false;
  return true;
}

/* One operation on a short key begins with its type, the key's length, the namespace and the key. */
static bool ignores(const dw_engine *e, const uint8_t *body, size_t n, uint32_t ops) {
  const struct merge *m = merge_of(e);
  if (ops == 1 && body[0] != OP_DELETE_RANGE && body[1] < 0x80 && body[2] == NS_USER && !m->state.first_bytes[body[3]])
    return true;
  return ignores_each(e, body, n);
}

static int check_home(const struct merge_state *s, struct slice key) {
  const struct merge_row *r = merge_rows_match(&s->settings, ROW_RULE, key);
  if (!r || r->rule.kind != MERGE_HOME || r->rule.cluster == s->cluster) return DW_OK;
  return dw_fail(DW_NOT_HOME, "nothing was written: the home of the prefix \"%s\" is the cluster %s; write there",
                 merge_printable(row_prefix(r)).text, r->name);
}

/* The commit of a prepared transaction was promised, so it is not refused. */
static int check_may_write(struct local *l, struct slice key) {
  const struct merge_state *s = &l->m->state;
  const int rc = check_home(s, key);
  if (rc || !s->recovery.is_needed || merge_rule_of(s, key).kind != MERGE_HOME) return rc;
  return write_view_locking(l->view)->releases ? DW_OK : recovery_check(l->m, key, "write as a home");
}

/* Two clusters that raise 5 to 6 write equal values, so a rule that picks one would lose a step without a conflict. */
static int check_increment(const struct merge_state *s, struct slice key, bool is_fraction) {
  const enum merge_rule_kind kind = merge_rule_of(s, key).kind;
  if (kind == MERGE_HOME || (!is_fraction && (kind == MERGE_COUNTER || kind == MERGE_BOUNDED))) return DW_OK;
  return dw_fail(DW_UNSUPPORTED,
                 "nothing was written: the key \"%s\" is linked with the merge rule %s, which would lose such "
                 "increments; use a key with the rule %s",
                 merge_printable(key).text, merge_rule_text(merge_rows_match(&s->settings, ROW_RULE, key)).text,
                 is_fraction ? "home:CLUSTER" : "counter or home:CLUSTER");
}

static int check_key_increment(struct write_view *v, const void *key, size_t klen, bool is_fraction) {
  const struct merge *m = merge_of(write_view_engine(v));
  const struct slice name = {key, klen};
  int rc = check_home(&m->state, name);
  if (rc == DW_OK) rc = check_increment(&m->state, name, is_fraction);
  return rc ? rc : recovery_check(m, name, is_fraction ? "write as a home" : "refund a reservation");
}

/* Makes the view show the current change. */
static int show_change(struct local *l) {
  const int rc = buf_append(&l->out->body, l->ops.data, l->ops.n);
  l->ops.n = 0;
  return rc;
}

/* A commit that another cluster could not merge in one write would stop its link. */
static int check_size(uint64_t record_bytes) {
  if (record_bytes <= DW_MAX_LINKED_COMMIT_BYTES) return DW_OK;
  return dw_fail(DW_INVALID,
                 "nothing was written: one commit can change at most %u bytes of linked keys and their merge records; "
                 "write or delete fewer keys at once, or remove the elements of a large key in parts",
                 DW_MAX_LINKED_COMMIT_BYTES);
}

static int update_loaded(struct local *l, const struct merge_key *k, const struct merge_update *u) {
  const int rc = merge_key_update(l->m, l->view, l->out, k, u);
  return rc ? rc : check_size(l->m->record_bytes);
}

static int load(struct local *l, const struct merge_key *k) {
  const int rc = write_trigger_expect(l->view, 1);
  return rc ? rc : merge_key_load(l->m, l->view, k);
}

static int update(struct local *l, const struct merge_key *k, const struct merge_update *u) {
  const int rc = load(l, k);
  return rc ? rc : update_loaded(l, k, u);
}

/* ---- hashes and sets ------------------------------------------------------------------------------- */

static int update_field(struct local *l, struct merge_key k, struct slice field, const struct slice *value) {
  k.field = field;
  k.has_field = true;
  if (!value) return update(l, &k, &deletion);
  return update(l, &k, &(struct merge_update){.kind = MERGE_PUT, .value = value->data, .vlen = value->n});
}

static int open_map(struct local *l, const struct merge_key *k, struct collection *c) {
  const uint8_t type = merge_rule_type(merge_rule_of(&l->m->state, k->key));
  return collection_open(c, &(struct keyspace){.log = l->view}, database_ns(k->database), k->key, type);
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
  if (rc == DW_OK && c.count > kept) rc = check_size((c.count - kept) * (k->key.n + MIN_RECORD_BYTES));
  if (rc == DW_OK) rc = write_trigger_expect(l->view, c.large ? c.count : 1);
  if (rc == DW_OK) rc = map_each(&c, append_field, &l->m->fields);
  collection_close(&c);
  return rc == DW_WRONG_TYPE ? DW_OK : rc; /* such a key is older than the link, and has no records */
}

static int delete_fields(struct local *l, const struct merge_key *k) {
  struct slice field;
  int rc = list_fields(l, k, 0);
  for (struct slice rest = buf_slice(&l->m->fields); rc == DW_OK && take_bytes(&rest, &field);)
    rc = update_field(l, *k, field, NULL);
  return rc;
}

/* The commit does not show which fields such a change has removed, nor all the fields of a renamed collection. */
static int compare_fields(struct local *l, const struct merge_key *k, bool put_all) {
  struct collection c = {0};
  struct map_entry entry;
  struct slice field;
  int rc = list_fields(l, k, put_all ? 0 : UINT64_MAX);
  if (rc == DW_OK) rc = show_change(l);
  if (rc == DW_OK) rc = open_map(l, k, &c);
  for (struct slice rest = buf_slice(&l->m->fields); rc == DW_OK && take_bytes(&rest, &field);)
    if ((rc = map_find(&c, field, &entry)) == DW_OK && !entry.found) rc = update_field(l, *k, field, NULL);
  for (uint64_t slot = 0; rc == DW_OK && put_all && slot < c.count; slot++)
    if ((rc = map_at(&c, slot, &entry)) == DW_OK) rc = update_field(l, *k, entry.field, &entry.value);
  collection_close(&c);
  return rc;
}

static int change_collection(struct local *l, const struct merge_key *k, const struct change *c) {
  const enum collection_operation did = c->metadata.operation;
  const bool only_adds = did == DID_HSET || did == DID_SADD;
  const bool compares = c->replaces || (!only_adds && (c->whole || !c->metadata.large));
  struct changed_element e;
  if (did == DID_HINCRBY || did == DID_HINCRBYFLOAT) return check_increment(&l->m->state, k->key, did != DID_HINCRBY);
  int rc = compares ? compare_fields(l, k, c->replaces) : DW_OK;
  for (struct element_cursor at = {0}; rc == DW_OK && !c->replaces && change_next_element(c, &at, &e);)
    if (e.state == ELEMENT_PUT || (e.state == ELEMENT_DELETED && !compares))
      rc = update_field(l, *k, e.field, e.state == ELEMENT_PUT ? &e.value : NULL);
  return rc;
}

/* ---- strings --------------------------------------------------------------------------------------- */

/* Returns true if the put changes at most the expiry time of the counter that is loaded. Such a put must not count as a
 * SET: of two concurrent ones, the loser's increments would be lost. */
static bool keeps_number(struct local *l, struct merge_rule rule, const struct change *c) {
  struct merge_visible before;
  merge_visible(&l->m->record, &rule, &before);
  return before.exists && !deadline_passed(before.deadline_ms, write_view_now_ms(l->view)) &&
         slice_equal(c->value, (struct slice){before.value, before.vlen});
}

static int put_string(struct local *l, const struct merge_key *k, const struct change *c) {
  const struct merge_rule rule = merge_rule_of(&l->m->state, k->key);
  struct merge_update u = {
      .kind = MERGE_PUT, .value = c->value.data, .vlen = c->value.n, .deadline_ms = c->head.deadline_ms};
  while (l->increment != l->increments_end && l->increment->op < c->index) l->increment++;
  const bool adds = l->increment != l->increments_end && l->increment->op == c->index;
  const int refused = adds ? check_increment(&l->m->state, k->key, false) : DW_OK;
  if (refused || (rule.kind != MERGE_COUNTER && rule.kind != MERGE_BOUNDED))
    return refused ? refused : update(l, k, &u);
  int rc = adds && !merge_rows_ready(&l->m->state.settings, k->key) ? merge_key_adopt(l->m, l->view, l->out, k) : DW_OK;
  if (rc == DW_OK) rc = load(l, k);
  if (rc) return rc;
  if (adds)
    u.kind = MERGE_ADD, u.delta = l->increment->delta;
  else if (keeps_number(l, rule, c))
    u.kind = MERGE_SET_DEADLINE;
  return update_loaded(l, k, &u);
}

/* ---- deletes --------------------------------------------------------------------------------------- */

static int delete_key(struct local *l, uint8_t ns, struct slice key, enum delete_reason reason) {
  const struct merge_state *s = &l->m->state;
  const struct merge_key k = {.database = database_of_ns(ns), .key = key};
  if (!merge_is_linked(s, key)) return DW_OK;
  if (reason == DELETE_EVICTED) return dw_fail(DW_CONFLICT, "a key that was chosen for eviction is now linked");
  int rc = reason == DELETE_EXPIRED ? check_home(s, key) : check_may_write(l, key);
  if (rc) return reason == DELETE_EXPIRED ? DW_OK : rc; /* the home's own delete will arrive */
  if (merge_rule_type(merge_rule_of(s, key))) return delete_fields(l, &k);
  if ((rc = load(l, &k)) || !l->m->stored.len) return rc; /* no other cluster knows the key */
  const struct merge_update u = {.kind = reason == DELETE_EXPIRED ? MERGE_EXPIRE : MERGE_DELETE};
  return update_loaded(l, &k, &u);
}

static int delete_in_prefix(struct local *l, dw_snapshot *keys, const struct change *c,
                            const struct merge_row *linked) {
  const bool starts_later = key_cmp(c->key.data, c->key.n, linked->prefix, linked->prefix_n) > 0;
  const struct slice from = starts_later ? c->key : row_prefix(linked);
  const dw_range range = {from.data, from.n, c->value.n ? c->value.data : NULL, c->value.n};
  struct slice key;
  dw_iter *it;
  int rc = engine_snapshot_iter(keys, c->ns, &range, true, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    if (!slice_begins(key, row_prefix(linked))) break;
    if (merge_rows_match(&l->m->state.settings, ROW_LINKED, key) == linked)
      rc = delete_key(l, c->ns, key, DELETE_REQUESTED);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

/* FLUSHDB deletes the linked keys that this cluster has, one by one. */
static int delete_range(struct local *l, const struct change *c) {
  dw_snapshot *keys = NULL;
  int rc = write_view_key_snapshot(l->view, c->ns, &keys);
  EACH_ROW(r, &l->m->state.settings, ROW_LINKED)
  if (rc == DW_OK) rc = delete_in_prefix(l, keys, c, r);
  dw_snapshot_destroy(keys);
  return rc;
}

/* ---- the write ------------------------------------------------------------------------------------- */

static int apply_change(struct local *l, const struct wal_commit *commit, const struct change *c) {
  const struct merge_state *s = &l->m->state;
  if (c->kind == CHANGE_RANGE) return delete_range(l, c);
  if (c->kind == CHANGE_KEY_DELETED) return delete_key(l, c->ns, c->key, delete_reason_of(commit, c->index));
  if (c->kind == CHANGE_COLLECTION && c->emptied) return delete_key(l, c->ns, c->key, DELETE_REQUESTED);
  int rc = c->kind == CHANGE_COLLECTION && c->old_ns ? delete_key(l, c->old_ns, c->old_key, DELETE_REQUESTED) : DW_OK;
  if (rc || !merge_is_linked(s, c->key)) return rc;
  if ((rc = check_may_write(l, c->key)) || (rc = merge_check_value(s, c->key, &c->head, NULL))) return rc;
  const struct merge_key k = {.database = database_of_ns(c->ns), .key = c->key};
  return c->kind == CHANGE_STRING ? put_string(l, &k, c) : change_collection(l, &k, c);
}

/* Later changes of the same write read collections and ranges through the view, so it must show the earlier ones. */
static bool is_read_later(const struct local *l, const struct change *c) {
  if (c->kind == CHANGE_COLLECTION || c->kind == CHANGE_RANGE) return true;
  if (c->kind == CHANGE_INTERNAL || !merge_is_linked(&l->m->state, c->key)) return false;
  return c->kind == CHANGE_KEY_DELETED || !merge_rows_ready(&l->m->state.settings, c->key);
}

static int apply_changes(struct local *l, const struct wal_commit *commit) {
  struct change_reader reader = changes_begin(write_view_tag(l->view), commit->body, commit->body_bytes);
  struct change c;
  int rc = DW_OK;
  while (rc == DW_OK && reader.at < commit->body_bytes) {
    const size_t start = reader.at;
    if ((rc = changes_next(&reader, &c))) break;
    l->ops = (struct slice){commit->body + start, reader.at - start};
    if (c.kind != CHANGE_INTERNAL) rc = apply_change(l, commit, &c);
    if (rc == DW_OK && is_read_later(l, &c)) rc = show_change(l);
  }
  return rc;
}

static int add_records(struct write_view *v, const struct triggering_write *w, dw_batch *out) {
  struct merge *m = merge_of(write_view_engine(v));
  int rc = write_view_on_worker(v) ? merge_begin_on_worker(v, &m) : DW_OK;
  if (rc) return rc;
  /* All keys are locked, so none of their records has this LSN. It takes as many bytes as the final one. */
  if (m->pending_lsn) m->pending_lsn = engine_applied_point(m->engine).lsn + 1;
  struct local l = {.m = m, .view = v, .out = out};
  write_view_read_from_group(v);
  rc = apply_changes(&l, &w->own);
  if (w->increments_n) l.increment = w->increments, l.increments_end = w->increments + w->increments_n;
  if (rc == DW_OK) rc = apply_changes(&l, &w->decided);
  return rc ? rc : merge_save_mark(m, v, out);
}

static bool owns_op(const struct wal_op *op) {
  return op->key[0] >= NS_MERGE_RULES && op->key[0] <= NS_CONFLICTS;
}

static int waited_in_vain(void) {
  return dw_fail(DW_TIMEOUT, "nothing was written: this or an earlier write of this client waits for `bounded` stock "
                             "from another cluster; try again");
}

const struct trigger_ops merge_trigger = {.feature = BLOCK_FEATURE_MULTI_PRIMARY,
                                          .lock_ns = NS_MERGE_RULES,
                                          .begin = merge_prepare,
                                          .has_key = has_key,
                                          .touches = touches,
                                          .ignores = ignores,
                                          .check_increment = check_key_increment,
                                          .run = add_records,
                                          .owns_op = owns_op,
                                          .waited_in_vain = waited_in_vain,
                                          .adopt = merge_adopt,
                                          .free_worker_state = merge_free_worker};
