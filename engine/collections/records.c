/* See records.h. A small collection is edited in place. A large one collects its changes (record_changes.h). */
#include "engine/collections/records.h"

#include "engine/collections/encoding.h"
#include "engine/collections/field_ttl.h"
#include "engine/collections/record_changes.h"
#include "engine/commit/batch_v2.h"
#include "engine/conditional/long_write.h"
#include "engine/core/engine.h"
#include "engine/conditional/conditional_write.h"
#include "engine/read/snapshot.h"
#include "wal/base/index/key_hash.h"
#include "wal/base/status.h"

/* Every change logs a small collection again, and every lookup searches it from the start. */
#define SMALL_BYTES 1024u
#define SMALL_ELEMENTS 64u
#define FILTER_BYTES (4u << 20)
#define PLAIN_READS 64u /* a handle that has made fewer does not read ahead */

/* ---- stored values --------------------------------------------------------------------------------- */

struct copying {
  struct value_head *head;
  struct buf *value;
};

static int copy_value(void *arg, const char *val, size_t n) {
  struct buf *value = ((struct copying *)arg)->value;
  return buf_splice(value, 0, value->len, &(struct slice){(const uint8_t *)val, n}, 1);
}

static int copy_with_head(void *arg, const struct value_head *head, const char *val, size_t n) {
  *((struct copying *)arg)->head = *head;
  return copy_value(arg, val, n);
}

int keyspace_get(const struct keyspace *k, uint8_t ns, struct slice key, struct value_head *head, struct buf *value) {
  struct copying to = {head, value};
  const int refused = k->before_read ? k->before_read(k->arg) : DW_OK;
  if (refused) return refused;
  if (k->log && k->shows_expired) return write_view_get_expired(k->log, ns, key.data, key.n, copy_with_head, &to);
  if (k->log) return write_view_get_any(k->log, ns, key.data, key.n, copy_with_head, &to);
  if (k->snapshot)
    return engine_snapshot_look_stored(k->snapshot, ns, key.data, key.n, k->shows_expired, head, copy_value, &to);
  const int rc = engine_point_look_any(k->point, ns, key.data, key.n, copy_value, &to);
  *head = engine_point_head(k->point);
  const int spent = engine_point_charge(k->point, rc ? 0 : value->len);
  return spent && (rc == DW_OK || rc == DW_NOT_FOUND) ? spent : rc;
}

/* ---- the changes of a large collection ------------------------------------------------------------- */

/* Returns true if the two bits of the hash were set before. */
static bool probe_staged(uint8_t *filter, uint64_t hash, bool set) {
  uint8_t *byte = &filter[hash % FILTER_BYTES];
  const uint8_t bits = (uint8_t)(1u << (hash >> 58 & 7) | 1u << (hash >> 61));
  const bool found = (*byte & bits) == bits;
  if (set) *byte |= bits;
  return found;
}

int records_note_staged(struct collection *c) {
  const struct record_change *entries = c->changes.index.entries;
  if (!c->staged_keys && !(c->staged_keys = calloc(FILTER_BYTES, 1))) return dw_fail_nomem(FILTER_BYTES);
  for (size_t i = 0; i < c->changes.index.count; i++) (void)probe_staged(c->staged_keys, entries[i].link.hash, true);
  return DW_OK;
}

int records_write(struct collection *c, dw_batch *out) {
  const struct record_changes *t = &c->changes;
  const struct record_change *entries = t->index.entries;
  uint8_t room[COLLECTION_ID_BYTES + RECORD_KEY_BYTES];
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < t->index.count; i++) {
    const struct record_change *e = &entries[i];
    const uint8_t *bytes = t->bytes.data + e->at;
    const struct slice key = records_stored_key(c, (struct slice){bytes, e->klen}, room);
    if (e->does & CHANGE_PUT) rc = batch_put_in(out, NS_ELEMENTS, key.data, key.n, bytes + e->klen, e->vlen);
    if (rc == DW_OK && e->does & CHANGE_DELETE) rc = batch_delete_in(out, NS_ELEMENTS, key.data, key.n);
  }
  record_changes_free(&c->changes);
  records_end_read_ahead(c);
  return rc;
}

/* ---- the records of a small collection ------------------------------------------------------------- */

bool records_next_inline(struct slice *rest, struct slice *key, struct slice *value) {
  return take_bytes(rest, key) && key->n && key->n <= RECORD_KEY_BYTES && take_bytes(rest, value);
}

/* Where a record is in inline_records. A missing record has the size 0, at the end. */
struct place {
  size_t at, size;
  uint64_t bit; /* in unsaved_records */
};

static bool find_inline(const struct collection *c, struct slice key, struct slice *value, struct place *p) {
  struct slice rest = buf_slice(&c->inline_records), other;
  for (*p = (struct place){.bit = 1}; records_next_inline(&rest, &other, value); p->at += p->size, p->bit <<= 1) {
    p->size = c->inline_records.len - rest.n - p->at;
    if (other.n == key.n && other.data[key.n - 1] == key.data[key.n - 1] && slice_equal(other, key)) return true;
  }
  p->size = 0;
  return false;
}

static int put_inline(struct collection *c, struct slice key, const struct slice *parts, size_t count) {
  uint8_t klen[VARINT64_BYTES], vlen[VARINT64_BYTES];
  struct slice old;
  struct place p;
  (void)find_inline(c, key, &old, &p);
  c->unsaved_records |= p.bit;
  const struct slice head[] = {
      {klen, varint64_put(klen, key.n)}, key, {vlen, varint64_put(vlen, total_size(parts, count))}};
  const int rc = buf_splice(&c->inline_records, p.at, p.size, parts, count);
  return rc ? rc : buf_splice(&c->inline_records, p.at, 0, head, 3);
}

/* The page of a hash's tree needs a bit in unsaved_records too. */
bool records_fit(const struct collection *c, size_t bytes) {
  const uint64_t records = collection_stored_count(c) + (field_ttl_count(c) != 0);
  return c->large || (records < SMALL_ELEMENTS && c->inline_records.len + bytes <= SMALL_BYTES);
}

int records_make_room(struct collection *c, size_t bytes) {
  struct slice rest = buf_slice(&c->inline_records), key, value;
  int rc = DW_OK;
  if (records_fit(c, bytes)) return DW_OK;
  while (rc == DW_OK && records_next_inline(&rest, &key, &value))
    rc = record_changes_add(&c->changes, CHANGE_PUT, key, &value, 1);
  c->large = true;
  c->inline_records.len = 0;
  return rc;
}

/* ---- both ------------------------------------------------------------------------------------------ */

static int give(struct collection *c, struct slice found, struct slice *value) {
  const int rc = buf_splice(&c->value, 0, c->value.len, &found, 1);
  *value = buf_slice(&c->value);
  return rc;
}

/* A tree's pages are read between the other records, and in no order. */
static bool may_read_ahead(struct collection *c, uint8_t kind) {
  return kind != RECORD_PAGE && kind != RECORD_COUNTS && ++c->stored_reads > PLAIN_READS &&
         keyspace_has_iterators(&c->keyspace);
}

int records_get(struct collection *c, struct slice key, struct slice *value) {
  struct place p;
  if (!c->large) return find_inline(c, key, value, &p) ? give(c, *value, value) : DW_NOT_FOUND;
  const struct record_changes *t = &c->changes;
  const struct record_change *e = record_changes_find(t, key);
  if (e) {
    if (e->does & CHANGE_DELETE) return DW_NOT_FOUND;
    return give(c, (struct slice){t->bytes.data + e->at + e->klen, e->vlen}, value);
  }
  if (!c->id_n || (c->may_stage && c->staged_keys && !probe_staged(c->staged_keys, key_hash(key.data, key.n), false)))
    return DW_NOT_FOUND;
  uint8_t room[COLLECTION_ID_BYTES + RECORD_KEY_BYTES];
  struct value_head head;
  const struct slice stored = records_stored_key(c, key, room);
  int rc = may_read_ahead(c, key.data[0]) ? records_read_ahead(c, stored, value) : RECORD_NEEDS_LOOKUP;
  if (rc != RECORD_NEEDS_LOOKUP) return rc ? rc : give(c, *value, value);
  rc = keyspace_get(&c->keyspace, NS_ELEMENTS, stored, &head, &c->value);
  *value = buf_slice(&c->value);
  return rc;
}

int records_change(struct collection *c, uint8_t does, struct slice key, const struct slice *parts, size_t count) {
  const struct record_changes *t = &c->changes;
  const int rc = record_changes_add(&c->changes, does, key, parts, count);
  if (rc || (t->index.count < STAGE_RECORDS && t->bytes.len < STAGE_BYTES)) return rc;
  return c->may_stage ? collection_stage(c) : collection_consider_rebuild(c, 0);
}

int records_put(struct collection *c, struct slice key, const struct slice *parts, size_t count) {
  const int rc = c->keyspace.log ? write_view_step(c->keyspace.log) : DW_OK;
  return rc ? rc : c->large ? records_change(c, CHANGE_PUT, key, parts, count) : put_inline(c, key, parts, count);
}

int records_put_copy(void *collection, struct slice key, struct slice value) {
  return records_put(collection, key, &value, 1);
}

int records_delete(struct collection *c, struct slice key) {
  struct slice old;
  struct place p;
  if (c->large) return records_change(c, CHANGE_DELETE, key, NULL, 0);
  if (!find_inline(c, key, &old, &p)) return DW_OK;
  const uint64_t before = p.bit - 1;
  c->unsaved_records = (c->unsaved_records & before) | (c->unsaved_records >> 1 & ~before);
  return buf_splice(&c->inline_records, p.at, p.size, NULL, 0);
}

int records_put_and_delete(struct collection *c, struct slice key, const struct slice *parts, size_t count) {
  return c->large ? records_change(c, CHANGE_PUT | CHANGE_DELETE, key, parts, count) : records_delete(c, key);
}

void records_free(struct collection *c) {
  record_changes_free(&c->changes);
  records_end_read_ahead(c);
  buf_free(&c->inline_records);
  buf_free(&c->expired_slots);
  free(c->staged_keys);
  c->staged_keys = NULL;
}
