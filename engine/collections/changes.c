/* See changes.h. */
#include "engine/collections/changes.h"

#include "engine/collections/list.h"
#include "engine/collections/map.h"
#include "engine/collections/peek.h"
#include "engine/collections/records.h"
#include "engine/collections/split_string.h"
#include "engine/format/format_key.h"
#include "wal/base/minmax.h"

static struct slice key_of(const struct wal_op *op) {
  return (struct slice){op->key + 1, op->klen - 1};
}

/* ---- changes --------------------------------------------------------------------------------------- */

static int take_op(struct change_reader *r, struct wal_op *op) {
  const int rc = body_next_op(r->body.data, r->body.n, &r->at, op);
  r->index += rc == DW_OK;
  return rc;
}

/* Takes the next operation if it deletes a key in the namespace. An `ns` of 0 means any database. */
static bool take_delete(struct change_reader *r, uint8_t ns, struct wal_op *op) {
  struct change_reader ahead = *r;
  if (take_op(&ahead, op) || op->type != OP_DELETE || !(ns ? op->key[0] == ns : ns_is_database(op->key[0])))
    return false;
  *r = ahead;
  return true;
}

static bool is_metadata(uint64_t tag, const struct wal_op *op) {
  struct value_head head;
  return op->type == OP_PUT && ns_is_database(op->key[0]) && value_head_get(tag, op->val, op->vlen, &head) && head.type;
}

/* *op is the record of a large collection, at the offset `start`. If metadata follows the records, advances *op to it
 * and returns them. Otherwise they are deletes of the background cleanup. */
static struct slice take_records(struct change_reader *r, size_t start, struct wal_op *op) {
  struct change_reader ahead = *r;
  struct wal_op next;
  size_t end = r->at;
  int rc;
  while ((rc = take_op(&ahead, &next)) == DW_OK && next.key[0] == NS_ELEMENTS) end = ahead.at;
  if (rc || !is_metadata(r->tag, &next)) {
    r->unowned_until = end;
    return (struct slice){0};
  }
  *r = ahead;
  *op = next;
  return (struct slice){r->body.data + start, end - start};
}

static bool replaces_key(enum collection_operation operation) {
  switch (operation) {
  case DID_RENAME:
  case DID_MOVE:
  case DID_COPY:
  case DID_RESTORE:
  case DID_SPLIT:
  case DID_SORTSTORE:
  case DID_SINTERSTORE:
  case DID_SUNIONSTORE:
  case DID_SDIFFSTORE:
  case DID_ZINTERSTORE:
  case DID_ZUNIONSTORE:
  case DID_ZDIFFSTORE:
  case DID_ZRANGESTORE: return true;
  default: return false;
  }
}

static int finish_collection(struct change_reader *r, struct change *c) {
  struct collection *m = &c->metadata;
  struct wal_op op;
  collection_init(m, &(struct keyspace){0}, c->ns, c->key, VALUE_BYTES);
  const int rc = collection_parse(m, &c->head, &c->value);
  if (rc) return rc;
  if (!m->large) c->records = c->value;
  c->kind = m->type == VALUE_SPLIT ? CHANGE_SPLIT_STRING : CHANGE_COLLECTION;
  c->value = c->old_key = (struct slice){0};
  c->old_ns = 0;
  c->replaces = replaces_key(m->operation);
  c->emptied = !m->count && m->type != VALUE_STREAM;
  c->whole = m->complete || c->emptied;
  if (c->emptied) {
    if (m->large) (void)take_delete(r, NS_OWNERS, &op);
    (void)take_delete(r, c->ns, &op);
  } else if ((m->operation == DID_RENAME || m->operation == DID_MOVE) && take_delete(r, 0, &op)) {
    c->old_ns = op.key[0];
    c->old_key = key_of(&op);
  }
  return DW_OK;
}

int changes_next(struct change_reader *r, struct change *c) {
  const size_t start = r->at;
  struct wal_op *op = &c->op;
  const int rc = take_op(r, op);
  if (rc) return rc;
  c->records = (struct slice){0};
  if (op->key[0] == NS_ELEMENTS && start >= r->unowned_until) c->records = take_records(r, start, op);
  c->index = r->index - 1;
  c->head = (struct value_head){0};
  if (!ns_is_database(op->key[0])) {
    c->kind = CHANGE_INTERNAL;
    if (format_key_is(op)) (void)format_key_read(op->val, op->vlen, &r->tag); /* the block says if it is too new */
    return DW_OK;
  }
  c->ns = op->key[0];
  c->key = key_of(op);
  if (op->type != OP_PUT) {
    c->kind = op->type == OP_DELETE ? CHANGE_KEY_DELETED : CHANGE_RANGE;
    c->value = op->vlen ? (struct slice){op->val + 1, op->vlen - 1} : (struct slice){0};
    return DW_OK;
  }
  const size_t head = value_head_get(r->tag, op->val, op->vlen, &c->head);
  c->kind = CHANGE_STRING;
  c->value = (struct slice){op->val + head, op->vlen - head};
  return c->head.type ? finish_collection(r, c) : DW_OK;
}

/* ---- staged parts ---------------------------------------------------------------------------------- */

bool change_has_staged_parts(const struct change *c, dw_lsn *lsn) {
  const struct collection *m = &c->metadata;
  return c->head.type && !c->old_ns && (m->rebuilt || (c->replaces && !c->whole)) &&
         collection_may_be_unfinished((struct slice){m->id, m->id_n}, 0, lsn);
}

bool commit_is_staged_part(const struct wal_commit *c) {
  struct wal_op op;
  size_t at = 0;
  if (body_next_op(c->body, c->body_bytes, &at, &op) || op.type != OP_PUT || op.key[0] != NS_OWNERS) return false;
  while (body_next_op(c->body, c->body_bytes, &at, &op) == DW_OK)
    if (ns_is_database(op.key[0])) return false;
  return true;
}

struct slice change_after_copy(const struct change *c, struct slice staged) {
  uint8_t room[COLLECTION_ID_BYTES + 1];
  const struct slice mark = records_stored_key(&c->metadata, (struct slice){&(uint8_t){RECORD_COPY_END}, 1}, room);
  struct wal_op op;
  for (size_t at = 0; body_next_op(staged.data, staged.n, &at, &op) == DW_OK;)
    if (slice_equal(mark, key_of(&op))) return (struct slice){staged.data + at, staged.n - at};
  return (struct slice){0};
}

/* ---- elements -------------------------------------------------------------------------------------- */

static bool next_inline(const struct change *c, struct element_cursor *at, struct slice *key,
                        struct changed_element *e) {
  struct slice rest = {c->records.data + at->offset, c->records.n - at->offset};
  if (!records_next_inline(&rest, key, &e->value)) return false;
  e->state = at->record < 64 && c->metadata.put_records >> at->record & 1 ? ELEMENT_PUT : ELEMENT_UNCHANGED;
  at->offset = c->records.n - rest.n;
  at->record++;
  return true;
}

static bool next_logged(const struct change *c, struct element_cursor *at, struct slice *key,
                        struct changed_element *e) {
  const size_t skip = 1 + c->metadata.id_n;
  struct wal_op op;
  do {
    if (body_next_op(c->records.data, c->records.n, &at->offset, &op)) return false;
  } while (op.klen <= skip || memcmp(op.key + 1, c->metadata.id, skip - 1) != 0);
  *key = (struct slice){op.key + skip, op.klen - skip};
  e->state = op.type == OP_PUT ? ELEMENT_PUT : ELEMENT_DELETED;
  if (op.type == OP_PUT) e->value = (struct slice){op.val, op.vlen};
  return true;
}

static bool parse_field(const struct change *c, struct element_cursor at, struct slice key, struct changed_element *e) {
  struct changed_element next;
  struct slice next_key;
  struct map_record r;
  if (e->state == ELEMENT_DELETED) {
    e->field = (struct slice){key.data + 1, key.n - 1};
    return key.data[0] == RECORD_FIELD; /* a long field was reported with the put before its delete */
  }
  if (!map_parse_record(key, e->value, &r)) return false;
  e->field = r.field;
  e->value = r.value;
  e->deadline_ms = r.deadline_ms;
  if (r.moved)
    e->state = key.data[0] == RECORD_LONG_FIELD && next_logged(c, &at, &next_key, &next) && slice_equal(key, next_key)
                   ? ELEMENT_DELETED
                   : ELEMENT_UNCHANGED;
  return true;
}

/* A push that makes the list large logs the older elements again. */
static bool parse_item(const struct collection *m, struct slice key, struct changed_element *e) {
  if (!list_parse_key(key, &e->position)) return false;
  if (!m->large || !m->complete || e->state != ELEMENT_PUT) return true;
  const uint64_t index = (uint64_t)e->position - (uint64_t)list_first_position(m);
  if ((m->operation == DID_RPUSH && index < m->previous_count) ||
      (m->operation == DID_LPUSH && index + m->previous_count >= m->count))
    e->state = ELEMENT_UNCHANGED;
  return true;
}

/* Entries never change, so any other put only stores an older entry again. Pipelined XADDs share a commit, and then
 * every put counts as new, even if the stream has just become large. */
static bool parse_entry(const struct change *c, struct slice key, struct changed_element *e) {
  struct stream_record r;
  if (!stream_parse_record(key, e->state == ELEMENT_DELETED ? NULL : &e->value, &r) || r.kind != STREAM_ENTRY)
    return false;
  e->entry = r.entry;
  e->value = (struct slice){0};
  if (e->state == ELEMENT_PUT && !c->replaces && c->metadata.count <= c->metadata.previous_count + 1 &&
      (c->metadata.operation != DID_XADD || stream_id_compare(r.entry.id, stream_get_state(&c->metadata).last_id)))
    e->state = ELEMENT_UNCHANGED;
  return true;
}

/* The first piece of an append begins with older bytes. */
static bool parse_piece(const struct collection *m, struct slice key, struct changed_element *e) {
  if (e->state != ELEMENT_PUT || !split_string_parse_key(key, &e->position)) return false;
  const uint64_t before = m->state[STATE_LENGTH_BEFORE], offset = (uint64_t)e->position;
  const size_t older = before > offset ? (size_t)least(before - offset, e->value.n) : 0;
  e->position += (int64_t)older;
  e->value = (struct slice){e->value.data + older, e->value.n - older};
  return e->value.n != 0;
}

bool change_next_element(const struct change *c, struct element_cursor *at, struct changed_element *e) {
  const struct collection *m = &c->metadata;
  struct slice key;
  while (at->offset < c->records.n) {
    *e = (struct changed_element){0};
    if (!(m->large ? next_logged : next_inline)(c, at, &key, e)) return false;
    const bool is_element = m->type == VALUE_LIST     ? parse_item(m, key, e)
                            : m->type == VALUE_SPLIT  ? parse_piece(m, key, e)
                            : m->type == VALUE_STREAM ? parse_entry(c, key, e)
                                                      : parse_field(c, *at, key, e);
    if (is_element && (e->state != ELEMENT_UNCHANGED || c->whole)) return true;
  }
  return false;
}

bool change_next_group_record(const struct change *c, struct element_cursor *at, struct stream_record *r,
                              enum element_state *state) {
  struct changed_element e = {0};
  struct slice key;
  while (at->offset < c->records.n && (c->metadata.large ? next_logged : next_inline)(c, at, &key, &e)) {
    *state = e.state;
    if (key.data[0] != STREAM_ENTRY && stream_parse_record(key, e.state == ELEMENT_DELETED ? NULL : &e.value, r))
      return true;
  }
  return false;
}
