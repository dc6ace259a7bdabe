/* Turns the operations of a local write into updates of merge records, or refuses the write (merge.h). It looks only at
 * what the write logs, so it covers every API and every command. */
#include "engine/clock/cluster_time.h"
#include "engine/commit/batch.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/long_write.h"
#include "engine/core/access.h"
#include "engine/expiry/swept.h"
#include "engine/feed/filter.h"
#include "engine/format/format_key.h"
#include "engine/merge/local_write.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/rules/sums.h"
#include "engine/txn/reservations.h"

static bool confirms_linked_reservation(const struct merge_state *s, const struct wal_op *op, struct slice *key) {
  return reservation_counter_key(op, &key->data, &key->n) && op->val[0] == RESERVATION_CONFIRMED &&
         merge_is_linked(s, *key);
}

static bool has_key(const dw_engine *e, const uint8_t *key, size_t klen) {
  const struct merge_state *s = &merge_of(e)->state;
  return merge_is_linked(s, (struct slice){key, klen}) || recovery_may_lack_link(s, (struct slice){key, klen});
}

static bool touches(const dw_engine *e, const uint8_t *body, size_t n) {
  const struct merge_state *s = &merge_of(e)->state;
  struct wal_op op;
  if (!s->any_linked && !s->recovery.lacks_link) return false;
  for (size_t at = 0; at < n && body_next_op(body, n, &at, &op) == DW_OK;)
    if (ns_is_database(op.key[0]) ? op.type == OP_DELETE_RANGE || has_key(e, op.key + 1, op.klen - 1)
                                  : confirms_linked_reservation(s, &op, &(struct slice){0}))
      return true;
  return false;
}

static bool has_elements(const dw_engine *e, const uint8_t *key, size_t klen) {
  return has_key(e, key, klen) && merge_rule_of(&merge_of(e)->state, (struct slice){key, klen}).kind != MERGE_HOME;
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

static int check_waiting(struct write_view *v, const void *key, size_t klen) {
  return check_home(&merge_of(write_view_engine(v))->state, (struct slice){key, klen});
}

/* The commit of a prepared transaction was promised, so only an unconfirmed start postpones it: the commit then fails
 * with DW_TIMEOUT, and the transaction stays prepared. */
static int check_may_write(struct local *l, struct slice key) {
  const struct merge_state *s = &l->m->state;
  int rc = check_home(s, key);
  const bool may_wait = recovery_is_unfinished(s) || s->recovery.lacks_link || s->has_new_home || s->confirms_starts;
  if (rc || !(may_wait || l->m->first_link_due_ns)) return rc;
  const bool is_prepared = write_view_locking(l->view)->releases;
  if (merge_rule_of(s, key).kind != MERGE_HOME) return is_prepared ? DW_OK : recovery_check_not_replaced(l->m, key);
  if (is_prepared) return starts_await_confirmation(l->m, l->view, key, "commit as a home");
  rc = recovery_check_spending(l->m, l->view, key, "write as a home");
  return rc ? rc : home_await_others(l->m, l->view, key);
}

static int check_unlinked_key(const struct merge *m, struct write_view *v, struct slice key) {
  const bool waits = recovery_may_lack_link(&m->state, key) && !write_view_locking(v)->releases;
  return waits ? recovery_check(m, key, "write the key") : DW_OK;
}

/* A TTL would count from the time of the backup, so the other clusters would delete the key early. */
static int check_clock_runs(struct local *l, const struct change *c) {
  if (!c->head.deadline_ms || !cluster_time_is_frozen(l->m->engine) || write_view_locking(l->view)->releases)
    return DW_OK;
  return dw_fail(DW_CONFLICT,
                 "nothing was written: the key \"%s\" is linked and has a TTL, but a restore has frozen this "
                 "cluster's clock; run `dabbawal go-on`",
                 merge_printable(c->key).text);
}

/* Two clusters that raise 5 to 6 write equal values, so a rule that picks one would lose a step without a conflict. */
int local_check_increment(const struct merge_state *s, struct slice key, bool is_fraction) {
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
  if (!merge_is_linked(&m->state, name)) return check_unlinked_key(m, v, name);
  int rc = check_home(&m->state, name);
  if (rc == DW_OK) rc = local_check_increment(&m->state, name, is_fraction);
  return rc ? rc : recovery_check(m, name, is_fraction ? "write as a home" : "refund a reservation");
}

int local_show_change(struct local *l) {
  const int rc = buf_append(&l->out->body, l->ops.data, l->ops.n);
  l->ops.n = 0;
  return rc;
}

/* A commit that another cluster could not merge in one write would stop its link. */
int local_check_size(uint64_t record_bytes) {
  if (record_bytes <= DW_MAX_LINKED_COMMIT_BYTES) return DW_OK;
  return dw_fail(DW_INVALID,
                 "nothing was written: one commit can change at most %u bytes of linked keys and their merge records; "
                 "write or delete fewer keys at once, or remove the elements of a large key in parts",
                 DW_MAX_LINKED_COMMIT_BYTES);
}

int local_update_loaded(struct local *l, const struct merge_key *k, const struct merge_update *u) {
  const int rc = merge_key_update(l->m, l->view, l->out, k, u);
  return rc ? rc : local_check_size(l->m->record_bytes);
}

int local_load(struct local *l, const struct merge_key *k) {
  const int rc = write_trigger_expect(l->view, 1);
  return rc ? rc : merge_key_load(l->m, l->view, k);
}

int local_update(struct local *l, const struct merge_key *k, const struct merge_update *u) {
  const int rc = local_load(l, k);
  return rc ? rc : local_update_loaded(l, k, u);
}

/* ---- strings --------------------------------------------------------------------------------------- */

/* Returns true if the put changes at most the expiry time of the key that is loaded. For a counter, such a put never
 * counts as a SET: of two concurrent ones, the loser's increments would be lost. */
static bool keeps_value(struct local *l, struct merge_rule rule, const struct change *c) {
  struct merge_visible before;
  merge_visible(&l->m->record, &rule, &before);
  return before.exists && !deadline_passed(before.deadline_ms, write_view_now_ms(l->view)) &&
         slice_equal(c->value, (struct slice){before.value, before.vlen});
}

static int check_value_start(struct local *l, const struct merge_key *k, struct merge_rule rule) {
  struct merge_visible before;
  merge_visible(&l->m->record, &rule, &before);
  return ttl_check_new_start(l->m, l->view, k->key, before.deadline_ms);
}

static int put_string(struct local *l, const struct merge_key *k, const struct change *c) {
  const struct merge_rule rule = merge_rule_of(&l->m->state, k->key);
  struct merge_update u = {
      .kind = MERGE_PUT, .value = c->value.data, .vlen = c->value.n, .deadline_ms = c->head.deadline_ms};
  while (l->note != l->notes_end && l->note->op < c->index) l->note++;
  const bool has_note = l->note != l->notes_end && l->note->op == c->index;
  const bool counts = rule.kind == MERGE_COUNTER || rule.kind == MERGE_BOUNDED;
  const bool only_ttl = has_note && l->note->kind == NOTE_TTL_CHANGE;
  const bool follows_miss = has_note && l->note->kind == NOTE_AFTER_MISS;
  const bool is_increment = has_note && l->note->kind == NOTE_INCREMENT, adds = is_increment && counts;
  int rc = is_increment ? local_check_increment(&l->m->state, k->key, false) : DW_OK;
  if (rc == DW_OK && adds && !merge_rows_ready(&l->m->state.settings, k->key))
    rc = merge_key_adopt(l->m, l->view, l->out, k);
  if (rc == DW_OK) rc = local_load(l, k);
  /* The commit does not show whether a home has computed the value from the old one. */
  if (rc == DW_OK && (adds || follows_miss || rule.kind == MERGE_HOME)) rc = check_value_start(l, k, rule);
  if (rc) return rc;
  if (adds)
    u.kind = MERGE_ADD, u.delta = l->note->delta;
  else if ((counts || only_ttl) && keeps_value(l, rule, c))
    u.kind = MERGE_SET_DEADLINE;
  if (u.kind == MERGE_SET_DEADLINE) rc = ttl_check_change(l->m, l->view, k->key, u.deadline_ms);
  return rc ? rc : local_update_loaded(l, k, &u);
}

/* ---- deletes --------------------------------------------------------------------------------------- */

static int delete_key(struct local *l, uint8_t ns, struct slice key, enum delete_reason reason) {
  const struct merge_state *s = &l->m->state;
  const struct merge_key k = {.database = database_of_ns(ns), .key = key};
  if (!merge_is_linked(s, key)) return reason == DELETE_REQUESTED ? check_unlinked_key(l->m, l->view, key) : DW_OK;
  if (reason == DELETE_EVICTED) return dw_fail(DW_CONFLICT, "a key that was chosen for eviction is now linked");
  int rc = reason == DELETE_EXPIRED ? check_home(s, key) : check_may_write(l, key);
  if (rc) return reason == DELETE_EXPIRED ? DW_OK : rc; /* the home's own delete will arrive */
  if (reason == DELETE_EXPIRED && s->has_new_home && home_find_awaited(s, key))
    return DW_OK; /* the old home may have extended the TTL */
  if (merge_rule_type(merge_rule_of(s, key))) return local_delete_elements(l, &k, reason == DELETE_EXPIRED);
  if ((rc = local_load(l, &k)) || !l->m->stored.len) return rc; /* no other cluster knows the key */
  const struct merge_update u = {.kind = reason == DELETE_EXPIRED ? MERGE_MARK_EXPIRED : MERGE_DELETE};
  return local_update_loaded(l, &k, &u);
}

/* A string that has expired here can live on in a cluster with a longer TTL, so its delete must travel. */
static int check_swept_key(struct write_view *v, uint8_t ns, const void *key, size_t klen) {
  struct merge *m = merge_of(write_view_engine(v));
  const struct merge_key k = {.database = database_of_ns(ns), .key = {key, klen}};
  if (merge_rule_type(merge_rule_of(&m->state, k.key))) return DW_NOT_FOUND;
  const int rc = merge_key_load(m, v, &k);
  if (rc) return rc == DW_INVALID ? DW_NOT_FOUND : rc; /* such a key is too long to have a record */
  return merge_may_come_back(&m->record) ? DW_OK : DW_NOT_FOUND;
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
  if (rc || !merge_is_linked(s, c->key)) return rc ? rc : check_unlinked_key(l->m, l->view, c->key);
  if ((rc = check_may_write(l, c->key)) || (rc = merge_check_value(s, c->key, &c->head, NULL))) return rc;
  if ((rc = check_clock_runs(l, c))) return rc;
  const struct merge_key k = {.database = database_of_ns(c->ns), .key = c->key};
  if (c->kind == CHANGE_STRING) return put_string(l, &k, c);
  if (merge_rule_of(s, c->key).kind != MERGE_HOME) return local_change_elements(l, &k, c);
  const size_t head = value_head_bytes(write_view_tag(l->view), c->op.val, c->op.vlen);
  if ((rc = local_load(l, &k))) return rc;
  if ((c->replaces || !c->metadata.previous_count) && (rc = check_value_start(l, &k, merge_rule_of(s, c->key))))
    return rc;
  rc = merge_home_update(l->m, l->view, l->out, &k, &c->head, (struct slice){c->op.val + head, c->op.vlen - head});
  return rc ? rc : local_check_size(l->m->record_bytes);
}

/* A confirmation leaves the counter as it is. But if a restore loses it, the returning record must show that, or the
 * reservation is refunded (recovery_note_returned_write). */
static int note_confirmation(struct local *l, const struct wal_op *op) {
  struct merge_key k = {0};
  if (!confirms_linked_reservation(&l->m->state, op, &k.key)) return DW_OK;
  int rc = local_load(l, &k);
  if (rc || !l->m->stored.len) return rc;
  const struct merge_writer writer = merge_writer_of(l->m, l->view);
  rc = merge_add_step(&l->m->record, &writer, MERGE_ACCOUNT_REQUESTS, 0); /* it only records the write's LSN */
  return rc ? rc : merge_key_store(l->m, l->out, &l->m->record);
}

/* Later changes of the same write read collections and ranges through the view, so it must show the earlier ones. */
static bool is_read_later(const struct local *l, const struct change *c) {
  if (c->kind == CHANGE_COLLECTION || c->kind == CHANGE_RANGE) return true;
  if (c->kind == CHANGE_INTERNAL) return false;
  return (c->kind == CHANGE_KEY_DELETED || !merge_rows_ready(&l->m->state.settings, c->key)) &&
         merge_is_linked(&l->m->state, c->key);
}

static int apply_changes(struct local *l, const struct wal_commit *commit) {
  struct change_reader reader = changes_begin(write_view_tag(l->view), commit->body, commit->body_bytes);
  struct change c;
  int rc = DW_OK;
  while (rc == DW_OK && reader.at < commit->body_bytes) {
    const size_t start = reader.at;
    if ((rc = changes_next(&reader, &c))) break;
    l->ops = (struct slice){commit->body + start, reader.at - start};
    rc = c.kind == CHANGE_INTERNAL ? note_confirmation(l, &c.op) : apply_change(l, commit, &c);
    if (rc == DW_OK && is_read_later(l, &c)) rc = local_show_change(l);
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
  if (w->own.body_bytes) rc = apply_changes(&l, &w->own);
  if (w->notes_n) l.note = w->notes, l.notes_end = w->notes + w->notes_n;
  if (rc == DW_OK && w->decided.body_bytes) rc = apply_changes(&l, &w->decided);
  return rc ? rc : merge_save_mark(m, v, out);
}

static bool owns_op(const struct wal_op *op) {
  if (op->key[0] == NS_CLUSTER) return format_key_is(op) || format_key_feature(op);
  return op->key[0] >= NS_MERGE_RULES && op->key[0] <= NS_CONFLICTS;
}

static int waited_in_vain(void) {
  return dw_fail(DW_TIMEOUT, "nothing was written: this or an earlier write of this client waits for `bounded` stock "
                             "or an answer from another cluster; try again");
}

const struct trigger_ops merge_trigger = {.feature = BLOCK_FEATURE_MULTI_PRIMARY,
                                          .lock_ns = NS_MERGE_RULES,
                                          .begin = merge_prepare,
                                          .has_key = has_key,
                                          .has_elements = has_elements,
                                          .check_expiry = local_check_expiry,
                                          .touches = touches,
                                          .ignores = ignores,
                                          .check_waiting = check_waiting,
                                          .check_increment = check_key_increment,
                                          .check_past_deadline = ttl_check_past_deadline,
                                          .check_swept_key = check_swept_key,
                                          .may_refund = recovery_may_refund,
                                          .check_token = recovery_check_token,
                                          .use_token = token_times_note,
                                          .check_reservation = recovery_check_reservation,
                                          .run = add_records,
                                          .owns_op = owns_op,
                                          .waited_in_vain = waited_in_vain,
                                          .adopt = merge_adopt,
                                          .free_worker_state = merge_free_worker};
