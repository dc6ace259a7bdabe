/* Opening and saving collections, and their metadata. See collection.h.
 *
 *   metadata := operation:u8 flags:u8 count:varint previous:varint put:varint bytes:varint pages:varint
 *               n:u8 state:varint{n} (id | record*) */
#include "engine/collections/collection.h"

#include "engine/collections/encoding.h"
#include "engine/collections/field_ttl.h"
#include "engine/collections/peek.h"
#include "engine/collections/records.h"
#include "engine/collections/split_string.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/expiry/ttl.h"
#include "wal/base/status.h"

enum { FLAG_LARGE = 1, FLAG_COMPLETE = 2, FLAG_COUNTED = 4 /* see tree_counts.c */, FLAG_REBUILT = 8, FLAG_MOVED = 16 };

#define METADATA_HEAD_BYTES (3 + (5 + COLLECTION_STATE_FIELDS) * VARINT64_BYTES)

int collection_check_size(const char *what, size_t n, size_t limit) {
  return n <= limit ? DW_OK : dw_fail(DW_INVALID, "a %s of %zu bytes is too large; the limit is %zu", what, n, limit);
}

/* ---- opening --------------------------------------------------------------------------------------- */

void collection_init(struct collection *c, const struct keyspace *k, uint8_t ns, struct slice key, uint8_t type) {
  *c = (struct collection){.type = type, .keyspace = *k, .ns = ns, .key = key};
}

int collection_parse(struct collection *c, const struct value_head *head, struct slice *value) {
  struct slice in = *value;
  uint64_t operation, flags, fields;
  if (head->type == VALUE_BYTES || (c->type != VALUE_BYTES && c->type != head->type))
    return value_wrong_type(head->type);
  c->type = head->type;
  c->deadline_ms = c->saved_deadline_ms = head->deadline_ms;
  c->exists = true;
  if (c->type > VALUE_SPLIT || !take_varint(&in, &operation) || operation > UINT8_MAX || !take_varint(&in, &flags) ||
      !take_varint(&in, &c->count) || !take_varint(&in, &c->previous_count) || !take_varint(&in, &c->put_records) ||
      !take_varint(&in, &c->bytes) || !take_varint(&in, &c->pages) || !take_varint(&in, &fields) ||
      fields > COLLECTION_STATE_FIELDS)
    return collection_damaged(c);
  for (size_t i = 0; i < fields; i++)
    if (!take_varint(&in, &c->state[i])) return collection_damaged(c);
  c->operation = (enum collection_operation)operation;
  c->saved_count = c->count;
  c->saved_bytes = c->bytes;
  c->large = flags & FLAG_LARGE;
  if (c->type == VALUE_SPLIT && (!c->large || !c->count || !c->bytes || c->bytes > DW_MAX_VALUE_BYTES))
    return collection_damaged(c);
  c->complete = flags & FLAG_COMPLETE;
  c->rebuilt = flags & FLAG_REBUILT;
  c->moved = flags & FLAG_MOVED;
  *value = in;
  if (!c->large) return DW_OK;
  if (c->type == VALUE_ZSET && !(flags & FLAG_COUNTED)) c->state[STATE_COUNTS_GENERATION]++;
  c->renewed_ms = c->put_records; /* they share a field */
  c->put_records = 0;
  if (!in.n || in.n > COLLECTION_ID_BYTES) return collection_damaged(c);
  memcpy(c->id, in.data, c->id_n = in.n);
  return DW_OK;
}

int collection_load(struct collection *c, const struct value_head *head, struct slice in) {
  int rc = collection_parse(c, head, &in);
  if (rc == DW_OK && !c->large) rc = buf_splice(&c->inline_records, 0, 0, &in, 1);
  return rc || !field_ttl_count(c) ? rc : field_ttl_hide_expired(c, head->read_ms);
}

int collection_open(struct collection *c, const struct keyspace *k, uint8_t ns, struct slice key, uint8_t type) {
  struct value_head head;
  collection_init(c, k, ns, key, type);
  const int rc = keyspace_get(k, ns, key, &head, &c->value);
  return rc == DW_NOT_FOUND ? DW_OK : rc ? rc : collection_load(c, &head, buf_slice(&c->value));
}

void collection_close(struct collection *c) {
  records_free(c);
  buf_free(&c->value);
}

/* The old records lose their owner when the collection is saved, and are then deleted in the background. */
void collection_clear(struct collection *c) {
  records_free(c);
  c->large = c->deadlines_changed = false;
  c->count = c->expired = c->bytes = c->pages = c->id_n = c->unsaved_records = 0;
  memset(c->state, 0, sizeof c->state);
}

/* ---- saving ---------------------------------------------------------------------------------------- */

/* The owner record lets the background cleanup find out whether a key still refers to the id. */
static int put_owner(struct collection *c, dw_batch *out) {
  struct buf owner = {0};
  int rc = buf_splice(&owner, 0, 0, (const struct slice[]){{&c->ns, 1}, c->key}, 2);
  if (rc == DW_OK) rc = batch_put_in(out, NS_OWNERS, c->id, c->id_n, owner.data, owner.len);
  buf_free(&owner);
  return rc;
}

/* An id is never reused, and no id is a prefix of another. */
static int assign_id(struct collection *c, dw_batch *out) {
  const struct log_name name = write_view_new_name(c->keyspace.log, out);
  c->id_n = varint64_put(c->id, name.lsn);
  c->id_n += varint64_put(c->id + c->id_n, name.number);
  return put_owner(c, out);
}

int collection_stage(struct collection *c) {
  struct write_view *v = c->keyspace.log;
  c->may_stage = v && (c->id_n || write_view_may_stage(v, c->key.data, c->key.n));
  if (!c->may_stage) return DW_OK;
  return write_view_on_worker(v) ? collection_stage_part(c) : write_view_expect_long(v);
}

/* Each part has the owner record, so that an erasure can tell whose elements the commit holds. */
int collection_stage_part(struct collection *c) {
  dw_batch part = {.tag = c->keyspace.out->tag};
  int rc = batch_check_key(c->key.data, c->key.n);
  if (rc == DW_OK) rc = (c->id_n ? put_owner : assign_id)(c, &part);
  if (rc == DW_OK) rc = records_note_staged(c);
  if (rc == DW_OK) rc = records_write(c, &part);
  if (rc == DW_OK) rc = write_view_stage(c->keyspace.log, &part);
  buf_free(&part.body);
  return rc;
}

static int put_metadata(struct collection *c, bool empty) {
  const struct value_head head = empty ? (struct value_head){.type = c->type} : collection_head(c);
  dw_batch *out = c->keyspace.out;
  uint8_t bytes[METADATA_HEAD_BYTES + COLLECTION_ID_BYTES];
  uint8_t fields = COLLECTION_STATE_FIELDS;
  size_t n = 0;
  while (fields && !c->state[fields - 1]) fields--;
  bytes[n++] = (uint8_t)c->operation;
  bytes[n++] =
      (uint8_t)((c->large ? FLAG_LARGE : 0) | (c->complete ? FLAG_COMPLETE : 0) | (c->rebuilt ? FLAG_REBUILT : 0) |
                (c->moved ? FLAG_MOVED : 0) | (c->large && c->type == VALUE_ZSET ? FLAG_COUNTED : 0));
  n += varint64_put(bytes + n, collection_stored_count(c));
  n += varint64_put(bytes + n, c->previous_count);
  n += varint64_put(bytes + n, c->large ? c->renewed_ms : c->put_records);
  n += varint64_put(bytes + n, c->bytes);
  n += varint64_put(bytes + n, c->pages);
  bytes[n++] = fields;
  for (size_t i = 0; i < fields; i++) n += varint64_put(bytes + n, c->state[i]);
  if (c->large) {
    memcpy(bytes + n, c->id, c->id_n);
    return batch_put_head(out, out->tag, c->ns, c->key.data, c->key.n, &head, bytes, n + c->id_n);
  }
  struct buf *all = &c->inline_records;
  int rc = buf_splice(all, 0, 0, &(struct slice){bytes, n}, 1);
  if (rc == DW_OK) rc = batch_put_head(out, out->tag, c->ns, c->key.data, c->key.n, &head, all->data, all->len);
  return rc ? rc : buf_splice(all, 0, n, NULL, 0);
}

int collection_put_metadata_copy(dw_batch *out, uint8_t ns, struct slice key, const struct value_head *head,
                                 struct slice value, struct slice id, enum metadata_origin origin) {
  struct collection c;
  collection_init(&c, &(struct keyspace){.out = out}, ns, key, VALUE_BYTES);
  int rc = collection_parse(&c, head, &value);
  if (rc == DW_OK && !c.large) rc = append_slice(&c.inline_records, value);
  if (id.n) memcpy(c.id, id.data, c.id_n = id.n);
  if (origin != METADATA_AS_LOGGED) {
    c.operation = c.type == VALUE_SPLIT ? DID_SPLIT : DID_RESTORE;
    c.complete = origin == METADATA_NEW_WHOLE;
    c.rebuilt = c.moved = false;
    c.previous_count = c.renewed_ms = 0;
    c.put_records = c.type == VALUE_STREAM || c.count >= 63 ? UINT64_MAX : (2ull << c.count) - 1;
    if (c.type == VALUE_SPLIT) c.state[STATE_LENGTH_BEFORE] = 0;
  }
  if (rc == DW_OK) rc = put_metadata(&c, !c.count && c.type != VALUE_STREAM);
  collection_close(&c);
  return rc;
}

static int delete_key(struct collection *c) {
  int rc = c->large ? batch_delete_in(c->keyspace.out, NS_OWNERS, c->id, c->id_n) : DW_OK;
  if (rc == DW_OK) rc = batch_delete_in(c->keyspace.out, c->ns, c->key.data, c->key.n);
  collection_clear(c);
  c->deadline_ms = 0;
  return rc;
}

/* The metadata is logged even if the key is then deleted, because it names the type and the operation. */
int collection_save(struct collection *c, enum collection_operation operation) {
  const struct keyspace *k = &c->keyspace;
  const bool empty = !c->count && c->type != VALUE_STREAM;
  if (empty && !c->exists) return DW_OK;
  if (empty && c->expired) collection_clear(c);
  int rc = c->deadlines_changed ? field_ttl_update_state(c) : DW_OK;
  if (rc == DW_OK && records_cost(c) >= REBUILD_COST) rc = collection_consider_rebuild(c, operation);
  c->rebuilt = c->is_copy && c->id_n;
  c->moved = c->rebuilt && c->has_moved;
  if (rc == DW_OK && c->rebuilt) rc = collection_stage_part(c);
  if (rc) return rc;
  c->operation = operation;
  c->complete = !c->id_n;
  c->previous_count = c->saved_count;
  c->put_records = c->large ? 0 : c->unsaved_records;
  c->renewed_ms = !c->deadline_ms || c->deadline_ms > c->saved_deadline_ms ? c->saved_deadline_ms : 0;
  c->saved_deadline_ms = c->deadline_ms;
  c->saved_count = collection_stored_count(c);
  if (c->type == VALUE_SPLIT) c->state[STATE_LENGTH_BEFORE] = c->saved_bytes;
  c->saved_bytes = c->bytes;
  c->unsaved_records = 0;
  c->exists = !empty;
  c->may_stage = c->is_copy = c->has_moved = false;
  rc = batch_check_key(c->key.data, c->key.n);
  if (rc == DW_OK && c->rebuilt) rc = write_view_require_feature(k->log, k->out, BLOCK_FEATURE_REBUILT_COLLECTIONS);
  if (rc == DW_OK) rc = write_view_require_feature(k->log, k->out, BLOCK_FEATURE_COLLECTIONS);
  if (rc == DW_OK && field_ttl_count(c)) rc = write_view_require_feature(k->log, k->out, BLOCK_FEATURE_FIELD_TTLS);
  if (rc == DW_OK && (c->deadline_ms || field_ttl_count(c)) && !empty)
    rc = ttl_add_hint(k->log, k->out, c->ns, c->key.data);
  if (rc == DW_OK && c->large && !c->id_n) rc = assign_id(c, k->out);
  if (rc == DW_OK && c->large) rc = records_write(c, k->out);
  if (rc == DW_OK) rc = put_metadata(c, empty);
  return rc || !empty ? rc : delete_key(c);
}

int collection_rename(struct collection *c, uint8_t ns, struct slice key, enum collection_operation operation) {
  const uint8_t old_ns = c->ns;
  const struct slice old_key = c->key;
  c->ns = ns;
  c->key = key;
  int rc = c->id_n ? put_owner(c, c->keyspace.out) : DW_OK;
  if (rc == DW_OK) rc = collection_save(c, operation);
  return rc ? rc : batch_delete_in(c->keyspace.out, old_ns, old_key.data, old_key.n);
}
