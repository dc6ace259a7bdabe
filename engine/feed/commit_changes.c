/* See commit_changes.h. */
#include "engine/feed/commit_changes.h"

#include <inttypes.h>

#include "engine/collections/encoding.h"
#include "engine/collections/records.h"
#include "engine/commit/submit/probe_write.h"
#include "engine/commit/submit/write_user.h"
#include "engine/core/engine.h"
#include "engine/expiry/swept.h"
#include "engine/feed/moved.h"
#include "engine/log_readers/position.h"

int commit_changes_begin(struct commit_changes *x) {
  const struct commit_source *s = x->source;
  x->reader = changes_begin(s->batch.tag, s->commit.body, s->commit.body_bytes);
  x->stage = NEXT_CHANGE;
  x->move_operation = move_operation_of(&s->commit);
  split_values_begin_commit(&x->split_values, s->at.lsn);
  return erasure_filter_any_purged(x->filter->erasures, s->at.lsn, &x->may_name_purged);
}

void commit_changes_describe(const struct commit_changes *x, dw_change *out) {
  const struct commit_source *s = x->source;
  *out = (dw_change){.lsn = s->at.lsn,
                     .time_ms = s->block->wall_ns / 1000000,
                     .node_id = s->block->origin_id,
                     .user_id = s->commit.ext_bytes ? write_user_of_commit(&s->commit) : 0,
                     .operation = ""};
}

static void describe_key(const struct commit_changes *x, dw_change_kind kind, uint8_t ns, struct slice key,
                         const char *operation, dw_change *out) {
  commit_changes_describe(x, out);
  out->kind = kind;
  out->database = database_of_ns(ns);
  out->key = bytes_of(key);
  out->operation = operation;
}

/* ---- erasures -------------------------------------------------------------------------------------- */

static int judge_key(const struct commit_changes *x, struct slice key, enum erasure_verdict *verdict) {
  return erasure_filter_key(x->filter->erasures, key, (struct data_age){.lsn = x->source->at.lsn}, verdict);
}

/* Returns DW_NOT_FOUND if that part of the current change is erased. A later commit then replaces or deletes it. */
static int check_erased(const struct commit_changes *x, const struct changed_element *element,
                        const struct slice *value) {
  struct erasure_filter *f = x->filter->erasures;
  bool shown = x->verdict == DATA_KEPT;
  int rc = DW_OK;
  if (x->verdict == DATA_ERASED_UNLESS_STORED)
    rc = element ? erasure_filter_has_element(f, &x->change, element, &shown)
                 : erasure_filter_is_stored(f, x->change.ns, x->change.key, value, &shown);
  return rc || shown ? rc : DW_NOT_FOUND;
}

/* Returns DW_NOT_FOUND if the change would only give the name of an erased key or field to a reader that lacks it. */
static int check_removal(const struct commit_changes *x, const dw_change *c) {
  bool settled = false;
  if (!x->began_empty || (c->kind != DW_CHANGE_DELETE && !(c->flags & DW_CHANGE_REMOVED))) return DW_OK;
  const int rc =
      erasure_filter_is_settled(x->filter->erasures, (struct slice){c->key.data, c->key.size}, c->lsn, &settled);
  return rc || !settled ? rc : DW_NOT_FOUND;
}

/* Returns DW_STALE if the reader may hold a key that it can no longer be told to delete. The feed's prefix must not
 * matter, or a reader could find the name by trying prefixes. */
static int check_purged(const struct commit_changes *x, uint8_t ns, struct slice key) {
  const dw_lsn lsn = x->source->at.lsn;
  bool purged, settled = false;
  int rc = erasure_filter_is_purged(x->filter->erasures, key, lsn, &purged);
  if (rc || !purged || !filter_permits_key(x->filter, ns, key)) return rc;
  if (x->began_empty) rc = erasure_filter_is_settled(x->filter->erasures, key, lsn, &settled);
  if (rc || settled) return rc;
  return dw_fail(DW_STALE,
                 "the reader is too far behind: LSN %" PRIu64
                 " changes a key that was erased since, so the feed can no "
                 "longer name it; discard the reader's data, and start again with a snapshot",
                 lsn);
}

static int check_purged_keys(const struct commit_changes *x) {
  const struct change *c = &x->change;
  const int rc = check_purged(x, c->ns, c->key);
  return rc || c->kind != CHANGE_COLLECTION || !c->old_ns ? rc : check_purged(x, c->old_ns, c->old_key);
}

/* ---- elements from the store ----------------------------------------------------------------------- */

static void close_store(struct commit_changes *x) {
  lister_free(&x->lister);
  dw_iter_destroy(x->it);
  dw_snapshot_destroy(x->snapshot);
  x->it = NULL;
  x->snapshot = NULL;
}

/* Begins to list the collection under the key that it has now. Returns DW_NOT_FOUND if it has been deleted, or if the
 * reader may not see that key. Either way, a later commit takes it away from the reader. */
static int find_by_id(struct commit_changes *x, struct slice id, struct buf *owner) {
  struct value_head head;
  int rc = keyspace_get(&(struct keyspace){.snapshot = x->snapshot}, NS_OWNERS, id, &head, owner);
  if (rc == DW_OK) rc = buf_append(owner, "", 1); /* the next possible key ends the range */
  if (rc) return rc;
  if (owner->len < 3 || !ns_is_database(owner->data[0])) return collection_damaged(&x->change.metadata);
  const uint8_t ns = owner->data[0];
  const struct slice key = {owner->data + 1, owner->len - 2};
  if (!filter_has_key(x->filter, ns, key)) return DW_NOT_FOUND;
  if ((rc = engine_snapshot_iter(x->snapshot, ns, &(dw_range){key.data, key.n, key.data, key.n + 1}, true, &x->it)))
    return rc;
  dw_iter_seek_first(x->it);
  if (engine_iter_type(x->it) == VALUE_BYTES) return (rc = dw_iter_status(x->it)) ? rc : DW_NOT_FOUND;
  if ((rc = lister_begin(&x->lister, x->snapshot, ns, x->it))) return rc;
  return slice_equal(id, (struct slice){x->lister.collection.id, x->lister.collection.id_n}) ? DW_OK : DW_NOT_FOUND;
}

static int open_store(struct commit_changes *x, dw_change *out) {
  struct commit_source *s = x->source;
  const struct collection *m = &x->change.metadata;
  struct buf owner = {0};
  dw_position taken;
  int rc = log_position_snapshot(s->engine, &s->at, &s->dropped, &x->snapshot, &taken);
  if (rc) return rc;
  position_extend(&s->at, &taken);
  if (taken.lsn > s->at.lsn) {
    out->flags |= DW_CHANGE_AHEAD;
    out->exact_at = taken.lsn;
  }
  rc = find_by_id(x, (struct slice){m->id, m->id_n}, &owner);
  buf_free(&owner);
  x->stage = rc ? NEXT_CHANGE : NEXT_STORED_ELEMENT;
  if (rc != DW_NOT_FOUND) return rc;
  close_store(x);
  return DW_OK;
}

/* ---- the stages ------------------------------------------------------------------------------------ */

/* Each of these returns DW_NOT_FOUND if it has only moved on to another stage or change. */

static int next_collection(struct commit_changes *x, dw_change *out) {
  const struct change *c = &x->change;
  describe_key(x, DW_CHANGE_DELETE, c->ns, c->key, collection_operation_name(c->metadata.operation), out);
  out->type = (dw_type)c->head.type;
  x->stage = NEXT_CHANGE;
  if (c->emptied) return DW_OK;
  out->deadline_ms = c->head.deadline_ms;
  out->count = c->metadata.count;
  x->key = *out;
  describe_collection(out, &c->metadata);
  if (c->whole || x->needs_elements) out->flags |= DW_CHANGE_RESET;
  if (x->needs_elements) return open_store(x, out);
  x->cursor = (struct element_cursor){0};
  x->stage = NEXT_ELEMENT;
  return DW_OK;
}

static int next_element(struct commit_changes *x, dw_change *out) {
  struct changed_element e;
  if (change_next_element(&x->change, &x->cursor, &e)) {
    const int rc = e.state == ELEMENT_DELETED ? DW_OK : check_erased(x, &e, NULL);
    if (rc) return rc;
    *out = x->key;
    return describe_element(out, &e, &x->fields);
  }
  x->cursor = (struct element_cursor){0};
  x->stage = x->change.head.type == VALUE_STREAM ? NEXT_GROUP_RECORD : NEXT_CHANGE;
  return DW_NOT_FOUND;
}

static int next_group_record(struct commit_changes *x, dw_change *out) {
  struct stream_record r;
  enum element_state state;
  if (!change_next_group_record(&x->change, &x->cursor, &r, &state)) {
    x->stage = NEXT_CHANGE;
    return DW_NOT_FOUND;
  }
  *out = x->key;
  if (state == ELEMENT_UNCHANGED) out->flags |= DW_CHANGE_UNCHANGED;
  describe_group_record(out, &r, state == ELEMENT_DELETED);
  return DW_OK;
}

static int next_stored_element(struct commit_changes *x, dw_change *out) {
  const enum collection_operation operation = x->change.metadata.operation;
  *out = x->key;
  if (operation == DID_EXPIRE || operation == DID_PERSIST) out->flags |= DW_CHANGE_UNCHANGED;
  const int rc = lister_next(&x->lister, out);
  if (x->change.metadata.rebuilt && out->kind == DW_CHANGE_ELEMENT && operation != DID_LINSERT)
    out->flags |= DW_CHANGE_UNCHANGED;
  if (rc != DW_NOT_FOUND) return rc;
  close_store(x);
  x->stage = NEXT_CHANGE;
  return DW_NOT_FOUND;
}

/* Reports what has become of the old key, if there is one. */
static int begin_collection(struct commit_changes *x, dw_change *out) {
  const struct change *c = &x->change;
  enum erasure_verdict old_verdict = DATA_KEPT;
  int rc = filter_has_key(x->filter, c->ns, c->key) ? judge_key(x, c->key, &x->verdict) : DW_NOT_FOUND;
  if (rc == DW_OK && !c->emptied) rc = check_erased(x, NULL, NULL);
  if (rc && rc != DW_NOT_FOUND) return rc;
  const bool shown = rc == DW_OK;
  x->stage = shown ? NEXT_COLLECTION : NEXT_CHANGE;
  x->needs_elements = (c->replaces || c->metadata.rebuilt) && !c->whole;
  if (shown && x->may_lack_expired && !x->needs_elements && !c->whole &&
      (rc = renewals_check(&x->renewals, x->source->engine, &c->metadata, &x->needs_elements)))
    return rc;
  if (!c->old_ns || !filter_has_key(x->filter, c->old_ns, c->old_key)) return DW_NOT_FOUND;
  if ((rc = judge_key(x, c->old_key, &old_verdict))) return rc;
  if (shown && x->needs_elements && x->renames && old_verdict == DATA_KEPT) {
    describe_key(x, DW_CHANGE_RENAME, c->ns, c->key, collection_operation_name(c->metadata.operation), out);
    out->old_database = database_of_ns(c->old_ns);
    out->old_key = bytes_of(c->old_key);
    x->needs_elements = false;
  } else {
    describe_key(x, DW_CHANGE_DELETE, c->old_ns, c->old_key,
                 c->metadata.operation == DID_MOVE ? "move_from" : "rename_from", out);
  }
  out->type = (dw_type)c->head.type;
  return DW_OK;
}

/* Reports the part of the range that is inside the prefix. */
static int describe_range(const struct commit_changes *x, dw_change *out) {
  const struct feed_filter *f = x->filter;
  struct slice from = x->change.key, to = x->change.value;
  if (key_cmp(from.data, from.n, f->prefix.data, f->prefix.n) < 0) from = f->prefix;
  if (f->prefix_end.n && (!to.n || key_cmp(to.data, to.n, f->prefix_end.data, f->prefix_end.n) > 0)) to = f->prefix_end;
  if (!filter_has_database(f, database_of_ns(x->change.ns)) || (to.n && key_cmp(from.data, from.n, to.data, to.n) >= 0))
    return DW_NOT_FOUND;
  describe_key(x, DW_CHANGE_DELETE_RANGE, x->change.ns, from, "flush", out);
  out->value = bytes_of(to);
  return DW_OK;
}

/* Permissions are checked when a commit is read, so earlier changes do not affect a reader that began at 0. */
static int describe_permission_change(const struct commit_changes *x, dw_change *out) {
  const struct feed_filter *f = x->filter;
  const struct wal_op *op = &x->change.op;
  if (op->key[0] != NS_USERS || op->type != OP_DELETE || !f->changes_permission ||
      (x->began_empty && x->source->at.lsn <= x->opened_lsn) ||
      !f->changes_permission(f->arg, op->key + 1, op->klen - 1))
    return DW_NOT_FOUND;
  *out = (dw_change){.kind = DW_CHANGE_SKIPPED, .operation = ""};
  return DW_OK;
}

/* A later commit has deleted or replaced the split string, so the reader gets what the key has in the snapshot. */
static int describe_later_value(struct commit_changes *x, const dw_position *taken, dw_change *out) {
  const struct change *c = &x->change;
  struct value_head head = {0};
  enum erasure_verdict verdict;
  int rc = erasure_filter_snapshot_key(x->filter->erasures, c->ns, c->key, taken->lsn, true, &verdict);
  if (rc || verdict != DATA_KEPT || x->verdict != DATA_KEPT) return rc ? rc : DW_NOT_FOUND;
  const bool is_foreign = is_foreign_key(x->source->engine, c->key, taken->lsn);
  rc = keyspace_get(
      &(struct keyspace){.snapshot = x->snapshot, .shows_expired = key_guard_of(x->source->engine) != NULL}, c->ns,
      c->key, &head, &x->fields);
  if (rc && rc != DW_NOT_FOUND) return rc;
  const bool is_string = rc == DW_OK && head.type == VALUE_BYTES;
  position_extend(&x->source->at, taken);
  describe_key(x, is_string ? DW_CHANGE_STRING : DW_CHANGE_DELETE, c->ns, c->key, is_string ? "set" : "del", out);
  if (is_foreign) out->operation = is_string ? OPERATION_SLOT_IN : OPERATION_SLOT_OUT;
  out->flags |= DW_CHANGE_AHEAD;
  out->exact_at = taken->lsn;
  if (is_string) out->deadline_ms = head.deadline_ms, out->value = bytes_of(buf_slice(&x->fields));
  return DW_OK;
}

static int describe_value(struct commit_changes *x, struct slice value, dw_change *out) {
  const int rc = check_erased(x, NULL, &value);
  if (rc) return rc;
  describe_key(x, DW_CHANGE_STRING, x->change.ns, x->change.key, "set", out);
  out->deadline_ms = x->change.head.deadline_ms;
  out->value = bytes_of(value);
  return DW_OK;
}

static int describe_split_string(struct commit_changes *x, dw_change *out) {
  struct commit_source *s = x->source;
  struct slice value;
  dw_position taken;
  int rc = split_values_extend(&x->split_values, &x->change, &value);
  if (rc != DW_NOT_FOUND) return rc ? rc : describe_value(x, value, out);
  if ((rc = log_position_snapshot(s->engine, &s->at, &s->dropped, &x->snapshot, &taken))) return rc;
  rc = split_values_load(&x->split_values, x->snapshot, &value);
  rc = rc == DW_NOT_FOUND ? describe_later_value(x, &taken, out) : rc ? rc : describe_value(x, value, out);
  close_store(x);
  return rc;
}

static int begin_change(struct commit_changes *x, dw_change *out) {
  static const char *const reasons[] = {
      [DELETE_REQUESTED] = "del", [DELETE_EXPIRED] = "expired", [DELETE_EVICTED] = "evicted"};
  const struct change *c = &x->change;
  if (c->kind == CHANGE_INTERNAL) return describe_permission_change(x, out);
  if (c->kind == CHANGE_RANGE) return describe_range(x, out);
  int rc = x->may_name_purged ? check_purged_keys(x) : DW_OK;
  if (rc) return rc;
  if (c->kind == CHANGE_COLLECTION) return begin_collection(x, out);
  if (!filter_has_key(x->filter, c->ns, c->key)) return DW_NOT_FOUND;
  if (c->kind == CHANGE_KEY_DELETED) {
    if (c->ns == NS_USER && probe_write_is_key(c->key.data, c->key.n)) return DW_NOT_FOUND;
    describe_key(x, DW_CHANGE_DELETE, c->ns, c->key, reasons[delete_reason_of(&x->source->commit, c->index)], out);
    return DW_OK;
  }
  if ((rc = judge_key(x, c->key, &x->verdict))) return rc;
  return c->kind == CHANGE_STRING ? describe_value(x, c->value, out) : describe_split_string(x, out);
}

static int next_change(struct commit_changes *x, dw_change *out) {
  int rc = DW_NOT_FOUND;
  while (rc == DW_NOT_FOUND) switch (x->stage) {
    case NEXT_CHANGE:
      if ((rc = changes_next(&x->reader, &x->change))) return rc;
      rc = begin_change(x, out);
      break;
    case NEXT_COLLECTION: rc = next_collection(x, out); break;
    case NEXT_ELEMENT: rc = next_element(x, out); break;
    case NEXT_GROUP_RECORD: rc = next_group_record(x, out); break;
    case NEXT_STORED_ELEMENT: rc = next_stored_element(x, out); break;
    }
  return rc;
}

int commit_changes_next(struct commit_changes *x, dw_change *out) {
  int rc;
  while ((rc = next_change(x, out)) == DW_OK && (rc = check_removal(x, out)) == DW_NOT_FOUND) continue;
  if (rc == DW_OK && x->move_operation && *out->operation) out->operation = x->move_operation;
  return rc;
}

void commit_changes_free(struct commit_changes *x) {
  close_store(x);
  renewals_free(&x->renewals);
  split_values_free(&x->split_values);
  buf_free(&x->fields);
}
