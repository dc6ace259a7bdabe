/* See records.h. A small collection is edited in place. A large one collects its changes in a hash table, so that a
 * record that one command changes many times, such as a tree page, is logged once. */
#include "engine/collections/records.h"

#include "engine/collections/encoding.h"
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
#define FIRST_BYTES 600u /* enough for the other changes of a typical command, so that the buffer need not grow */

enum { CHANGE_PUT = 1, CHANGE_DELETE = 2 }; /* with both, the put is logged first */

struct record_change {
  struct hash_link link;
  size_t at; /* the offset of the key in `bytes`; the value follows it */
  uint32_t klen, vlen, room;
  uint8_t does;
};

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
  if (k->log) return write_view_get_any(k->log, ns, key.data, key.n, copy_with_head, &to);
  if (k->snapshot) return engine_snapshot_look(k->snapshot, ns, key.data, key.n, head, copy_value, &to);
  const int rc = engine_point_look_any(k->point, ns, key.data, key.n, copy_value, &to);
  *head = engine_point_head(k->point);
  const int spent = engine_point_charge(k->point, rc ? 0 : value->len);
  return spent && (rc == DW_OK || rc == DW_NOT_FOUND) ? spent : rc;
}

static struct slice stored_key(const struct collection *c, struct slice key, uint8_t *out) {
  memcpy(out, c->id, c->id_n);
  memcpy(out + c->id_n, key.data, key.n);
  return (struct slice){out, c->id_n + key.n};
}

/* ---- the changes of a large collection ------------------------------------------------------------- */

static struct record_change *find_change(const struct record_changes *t, uint64_t hash, struct slice key) {
  struct record_change *e = hash_index_first(&t->index, hash);
  while (e && !slice_equal(key, (struct slice){t->bytes.data + e->at, e->klen})) e = hash_index_next(&e->link);
  return e;
}

static size_t total_size(const struct slice *parts, size_t count) {
  size_t n = 0;
  for (size_t i = 0; i < count; i++) n += parts[i].n;
  return n;
}

static int add_change(struct record_changes *t, uint8_t does, struct slice key, const struct slice *parts,
                      size_t count) {
  const size_t n = total_size(parts, count);
  if (t->bytes.len + n > 2 * (size_t)DW_MAX_BATCH_BYTES) /* about half of the bytes may be outgrown copies */
    return dw_fail(DW_INVALID, "the batch would exceed the size limit of %u bytes", DW_MAX_BATCH_BYTES);
  const uint64_t hash = key_hash(key.data, key.n);
  struct record_change *e = find_change(t, hash, key);
  const bool is_new = !e;
  if (is_new && !(e = hash_index_new_entry(&t->index, sizeof *e))) return dw_fail_nomem(sizeof *e);
  if (is_new || n > e->room) {
    const size_t room = is_new ? n : 2 * n; /* a record that has grown once will probably grow again */
    const int rc = buf_reserve(&t->bytes, key.n + room + (t->index.count ? 0 : FIRST_BYTES));
    if (rc) return rc;
    if (is_new) hash_index_add(&t->index, &e->link, hash);
    e->at = t->bytes.len;
    e->klen = (uint32_t)key.n;
    e->room = (uint32_t)room;
    memcpy(t->bytes.data + e->at, key.data, key.n);
    t->bytes.len += key.n + room;
  }
  e->does = does;
  e->vlen = (uint32_t)n;
  uint8_t *to = t->bytes.data + e->at + key.n;
  for (size_t i = 0; i < count; to += parts[i++].n)
    if (parts[i].n) memcpy(to, parts[i].data, parts[i].n);
  return DW_OK;
}

static void free_changes(struct record_changes *t) {
  buf_free(&t->bytes);
  hash_index_free(&t->index);
}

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
    const struct slice key = stored_key(c, (struct slice){bytes, e->klen}, room);
    if (e->does & CHANGE_PUT) rc = batch_put_in(out, NS_ELEMENTS, key.data, key.n, bytes + e->klen, e->vlen);
    if (rc == DW_OK && e->does & CHANGE_DELETE) rc = batch_delete_in(out, NS_ELEMENTS, key.data, key.n);
  }
  free_changes(&c->changes);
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

bool records_fit(const struct collection *c, size_t bytes) {
  return c->large || (c->count < SMALL_ELEMENTS && c->inline_records.len + bytes <= SMALL_BYTES);
}

int records_make_room(struct collection *c, size_t bytes) {
  struct slice rest = buf_slice(&c->inline_records), key, value;
  int rc = DW_OK;
  if (records_fit(c, bytes)) return DW_OK;
  while (rc == DW_OK && records_next_inline(&rest, &key, &value))
    rc = add_change(&c->changes, CHANGE_PUT, key, &value, 1);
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

int records_get(struct collection *c, struct slice key, struct slice *value) {
  struct place p;
  if (!c->large) return find_inline(c, key, value, &p) ? give(c, *value, value) : DW_NOT_FOUND;
  const struct record_changes *t = &c->changes;
  const struct record_change *e = t->index.count ? find_change(t, key_hash(key.data, key.n), key) : NULL;
  if (e) {
    if (e->does & CHANGE_DELETE) return DW_NOT_FOUND;
    return give(c, (struct slice){t->bytes.data + e->at + e->klen, e->vlen}, value);
  }
  if (!c->id_n || (c->may_stage && c->staged_keys && !probe_staged(c->staged_keys, key_hash(key.data, key.n), false)))
    return DW_NOT_FOUND;
  uint8_t room[COLLECTION_ID_BYTES + RECORD_KEY_BYTES];
  struct value_head head;
  const int rc = keyspace_get(&c->keyspace, NS_ELEMENTS, stored_key(c, key, room), &head, &c->value);
  *value = buf_slice(&c->value);
  return rc;
}

bool records_may_scan(const struct collection *c) {
  struct write_view *v = c->keyspace.log;
  return c->id_n && !c->changes.index.count && v && write_view_on_worker(v) &&
         !write_view_has_written(v, c->ns, c->key.data, c->key.n);
}

int records_scan(const struct collection *c, uint8_t first_kind, uint8_t last_kind, record_visit_fn visit, void *arg) {
  uint8_t from[COLLECTION_ID_BYTES + 1], to[COLLECTION_ID_BYTES + 1];
  const dw_range range = {from, stored_key(c, (struct slice){&first_kind, 1}, from).n, to,
                          stored_key(c, (struct slice){&(uint8_t){(uint8_t)(last_kind + 1)}, 1}, to).n};
  dw_snapshot *snapshot = NULL;
  dw_iter *it = NULL;
  int rc = write_view_store_snapshot(c->keyspace.log, &snapshot);
  if (rc == DW_OK) rc = engine_snapshot_iter(snapshot, NS_ELEMENTS, &range, true, &it);
  if (rc == DW_OK) dw_iter_seek_first(it);
  for (struct slice key, value; rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    key.data = (const uint8_t *)dw_iter_key(it, &key.n);
    value.data = (const uint8_t *)dw_iter_value(it, &value.n);
    rc = key.n - c->id_n <= RECORD_KEY_BYTES ? visit(arg, (struct slice){key.data + c->id_n, key.n - c->id_n}, value)
                                             : collection_damaged(c);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  dw_snapshot_destroy(snapshot);
  return rc;
}

int records_put(struct collection *c, struct slice key, const struct slice *parts, size_t count) {
  const struct record_changes *t = &c->changes;
  int rc = c->keyspace.log ? write_view_step(c->keyspace.log) : DW_OK;
  if (rc || !c->large) return rc ? rc : put_inline(c, key, parts, count);
  rc = add_change(&c->changes, CHANGE_PUT, key, parts, count);
  const bool stages = c->may_stage && (t->index.count >= STAGE_RECORDS || t->bytes.len >= STAGE_BYTES);
  return rc == DW_OK && stages ? collection_stage(c) : rc;
}

int records_delete(struct collection *c, struct slice key) {
  struct slice old;
  struct place p;
  if (c->large) return add_change(&c->changes, CHANGE_DELETE, key, NULL, 0);
  if (!find_inline(c, key, &old, &p)) return DW_OK;
  const uint64_t before = p.bit - 1;
  c->unsaved_records = (c->unsaved_records & before) | (c->unsaved_records >> 1 & ~before);
  return buf_splice(&c->inline_records, p.at, p.size, NULL, 0);
}

int records_put_and_delete(struct collection *c, struct slice key, const struct slice *parts, size_t count) {
  return c->large ? add_change(&c->changes, CHANGE_PUT | CHANGE_DELETE, key, parts, count) : records_delete(c, key);
}

void records_free(struct collection *c) {
  free_changes(&c->changes);
  buf_free(&c->inline_records);
  free(c->staged_keys);
  c->staged_keys = NULL;
}
