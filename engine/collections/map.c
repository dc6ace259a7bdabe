/* See map.h.
 *
 *   'e' field          -> head value
 *   'h' hash128(field) -> head length:varint field value
 *   's' slot:u48       -> the key of the field's record
 *   head := (expires << 49 | slot << 1 | moved):varint [deadline_ms:varint if expires]
 *
 * A small map has no slot records. Its slots are the positions of its field records, which store the slot 0. */
#include "engine/collections/map.h"

#include "engine/collections/encoding.h"
#include "engine/collections/field_ttl.h"
#include "engine/collections/records.h"
#include "engine/conditional/long_write.h"
#include "engine/conditional/write_trigger.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define SLOT_KEY_BYTES 7u
#define SCAN_MIN_FIELDS 1024u /* for fewer, an iterator costs more than it saves */
#define SCANNED_PER_ERASE 16u /* the lookups for one removal take as long as scanning this many fields */
#define ELEMENT_OVERHEAD_BYTES 16u
#define TTL_OVERHEAD_BYTES 24u /* in the record and in the tree, which also repeats the field */
#define EXPIRES_FLAG (1ull << 49)

static struct slice slot_key(uint64_t slot, uint8_t out[SLOT_KEY_BYTES]) {
  out[0] = RECORD_SLOT;
  put_big_endian(out + 1, slot, SLOT_KEY_BYTES - 1);
  return (struct slice){out, SLOT_KEY_BYTES};
}

static struct slice key_of(const struct map_entry *e) {
  return (struct slice){e->key, e->key_n};
}

bool map_parse_record(struct slice key, struct slice value, struct map_record *r) {
  if (!key.n || key.n > 1 + MAP_SHORT_FIELD_BYTES || !take_varint(&value, &r->slot)) return false;
  r->deadline_ms = 0;
  if (r->slot & EXPIRES_FLAG && !take_varint(&value, &r->deadline_ms)) return false;
  r->field = (struct slice){key.data + 1, key.n - 1};
  if (key.data[0] != RECORD_FIELD && (key.data[0] != RECORD_LONG_FIELD || !take_bytes(&value, &r->field))) return false;
  r->value = value;
  r->moved = r->slot & 1;
  r->slot = (r->slot & ~EXPIRES_FLAG) >> 1;
  return true;
}

typedef int (*put_fn)(struct collection *, struct slice key, const struct slice *parts, size_t count);

static int put_record(struct collection *c, put_fn put, struct slice key, const struct map_record *r) {
  uint8_t head[3 * VARINT64_BYTES];
  const bool is_long = key.data[0] == RECORD_LONG_FIELD;
  size_t n = varint64_put(head, (r->deadline_ms ? EXPIRES_FLAG : 0) | r->slot << 1 | r->moved);
  if (r->deadline_ms) n += varint64_put(head + n, r->deadline_ms);
  if (is_long) n += varint64_put(head + n, r->field.n);
  return put(c, key, (const struct slice[]){{head, n}, {r->field.data, is_long ? r->field.n : 0}, r->value}, 3);
}

/* Writes the field's record, and points its slot at it. */
static int put_in_slot(struct collection *c, struct slice key, const struct map_record *r) {
  uint8_t slot[SLOT_KEY_BYTES];
  const int rc = put_record(c, records_put, key, r);
  return rc ? rc : records_put(c, slot_key(r->slot, slot), &key, 1);
}

/* ---- reading --------------------------------------------------------------------------------------- */

static int read_record(struct collection *c, const struct map_entry *e, struct map_record *r) {
  struct slice value;
  const int rc = records_get(c, key_of(e), &value);
  return rc || map_parse_record(key_of(e), value, r) ? rc : collection_damaged(c);
}

static bool has_expired(const struct collection *c, uint64_t deadline_ms) {
  return deadline_passed(deadline_ms, c->read_ms);
}

static void take_record(const struct collection *c, const struct map_record *r, struct map_entry *e) {
  e->is_stored = true;
  e->slot = r->slot;
  e->stored_value = r->value;
  e->stored_deadline_ms = r->deadline_ms;
  e->found = !has_expired(c, r->deadline_ms);
  e->value = e->found ? r->value : (struct slice){0};
  e->deadline_ms = e->found ? r->deadline_ms : 0;
}

int map_find(struct collection *c, struct slice field, struct map_entry *e) {
  struct map_record r = {0};
  e->field = field;
  e->value = (struct slice){0};
  e->found = e->is_stored = e->collides = false;
  e->deadline_ms = e->stored_deadline_ms = 0;
  if (field.n <= MAP_SHORT_FIELD_BYTES) {
    e->key[0] = RECORD_FIELD;
    if (field.n) memcpy(e->key + 1, field.data, field.n);
    e->key_n = 1 + field.n;
  } else {
    const struct hash128 hash = hash128(field.data, field.n);
    e->key[0] = RECORD_LONG_FIELD;
    memcpy(e->key + 1, &hash, sizeof hash);
    e->key_n = 1 + sizeof hash;
  }
  const int rc = read_record(c, e, &r);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  e->collides = !slice_equal(r.field, field);
  if (!e->collides) take_record(c, &r, e);
  return DW_OK;
}

static int find_inline_slot(const struct collection *c, uint64_t slot, struct slice *key) {
  struct slice rest = buf_slice(&c->inline_records), value;
  while (records_next_inline(&rest, key, &value))
    if (key->data[0] != RECORD_PAGE && !slot--) return DW_OK;
  return DW_NOT_FOUND;
}

int map_at_key(struct collection *c, struct slice key, struct map_entry *e) {
  if (!key.n || key.n > sizeof e->key) return collection_damaged(c);
  memcpy(e->key, key.data, e->key_n = key.n);
  struct map_record r = {.field = {e->key + 1, key.n - 1}, .value = {e->key, 0}};
  const int rc = c->type != VALUE_SET || e->key[0] != RECORD_FIELD ? read_record(c, e, &r) : DW_OK;
  e->field = r.field;
  e->collides = false;
  take_record(c, &r, e);
  return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
}

int map_at_slot(struct collection *c, uint64_t slot, struct map_entry *e) {
  uint8_t room[SLOT_KEY_BYTES];
  struct slice key;
  int rc = c->large ? records_get(c, slot_key(slot, room), &key) : find_inline_slot(c, slot, &key);
  if (rc) return rc == DW_NOT_FOUND ? collection_damaged(c) : rc;
  rc = map_at_key(c, key, e);
  e->slot = slot;
  return rc;
}

static int visible_inline_slot(const struct collection *c, uint64_t index, uint64_t *slot) {
  struct slice rest = buf_slice(&c->inline_records), key, value;
  struct map_record r;
  for (*slot = 0; records_next_inline(&rest, &key, &value);) {
    if (!map_parse_record(key, value, &r)) continue;
    if (!has_expired(c, r.deadline_ms) && !index--) return DW_OK;
    ++*slot;
  }
  return collection_damaged(c);
}

int map_at(struct collection *c, uint64_t index, struct map_entry *e) {
  uint64_t slot = index;
  const int rc = !c->expired ? DW_OK
                 : c->large  ? field_ttl_visible_slot(c, index, &slot)
                             : visible_inline_slot(c, index, &slot);
  return rc ? rc : map_at_slot(c, slot, e);
}

struct visitor {
  struct collection *c;
  map_visit_fn visit;
  void *arg;
};

static int visit_record(void *visitor, struct slice key, struct slice value) {
  const struct visitor *v = visitor;
  struct map_record r;
  if (!map_parse_record(key, value, &r)) return collection_damaged(v->c);
  return has_expired(v->c, r.deadline_ms) ? DW_OK : v->visit(v->arg, r.field, r.value);
}

bool map_is_scanned(const struct collection *c) {
  return c->count >= SCAN_MIN_FIELDS && records_may_scan(c, 0);
}

int map_each(struct collection *c, map_visit_fn visit, void *arg) {
  struct map_entry e;
  int rc = DW_OK;
  if (map_is_scanned(c))
    return records_scan(c, RECORD_FIELD, RECORD_LONG_FIELD, visit_record, &(struct visitor){c, visit, arg});
  for (uint64_t slot = 0; rc == DW_OK && slot < c->count; slot++)
    if ((rc = map_at(c, slot, &e)) == DW_OK) rc = visit(arg, e.field, e.value);
  return rc;
}

/* ---- changing -------------------------------------------------------------------------------------- */

/* Makes a small map large, and finds the slot of the entry. */
static int make_large(struct collection *c, struct map_entry *e) {
  struct buf old = c->inline_records;
  struct slice rest = buf_slice(&old), key, value;
  struct map_record r;
  int rc = DW_OK;
  c->inline_records = (struct buf){0};
  c->large = true;
  for (uint64_t slot = 0, bit = 1; rc == DW_OK && records_next_inline(&rest, &key, &value); bit <<= 1) {
    if (!map_parse_record(key, value, &r)) {
      rc = records_put(c, key, &value, 1); /* the page of a tree */
      continue;
    }
    r.slot = slot++;
    r.moved = !(c->unsaved_records & bit);
    if (slice_equal(key, key_of(e))) e->slot = r.slot;
    rc = put_in_slot(c, key, &r);
  }
  buf_free(&old);
  return rc;
}

/* Adds 1 or -1 to the number of visible or expired fields. */
static void count_field(struct collection *c, uint64_t deadline_ms, int change) {
  *(has_expired(c, deadline_ms) ? &c->expired : &c->count) += (uint64_t)change;
  c->expired_slots.len = 0;
}

int map_store(struct collection *c, struct map_entry *e, struct slice value) {
  int rc = collection_check_size(c->type == VALUE_HASH ? "hash field" : "member", e->field.n, COLLECTION_MEMBER_BYTES);
  if (rc == DW_OK) rc = collection_check_size("hash value", value.n, COLLECTION_VALUE_BYTES);
  if (rc) return rc;
  if (e->collides)
    return dw_fail(DW_INVALID, "cannot add the element: the %s has another one with the same 128-bit hash",
                   value_type_name(c->type));
  const bool gains_ttl = e->deadline_ms && !e->stored_deadline_ms;
  const size_t size = e->field.n + value.n + ELEMENT_OVERHEAD_BYTES + (gains_ttl ? e->key_n + TTL_OVERHEAD_BYTES : 0);
  const bool grows = !e->is_stored || value.n > e->stored_value.n || gains_ttl;
  if (grows && !records_fit(c, c->type == VALUE_ZSET ? 2 * size : size) && (rc = make_large(c, e))) return rc;
  const uint64_t slot = !c->large ? 0 : e->is_stored ? e->slot : collection_stored_count(c);
  const struct map_record r = {e->field, value, slot, false, e->deadline_ms};
  c->bytes += e->is_stored ? value.n - e->stored_value.n : e->field.n + value.n;
  if (e->is_stored) count_field(c, e->stored_deadline_ms, -1);
  count_field(c, e->deadline_ms, 1);
  rc = c->large && !e->is_stored ? put_in_slot(c, key_of(e), &r) : put_record(c, records_put, key_of(e), &r);
  if (rc || e->deadline_ms == e->stored_deadline_ms) return rc;
  return field_ttl_change(c, key_of(e), e->stored_deadline_ms, e->deadline_ms);
}

int map_set_deadline(struct collection *c, struct map_entry *e, uint64_t deadline_ms) {
  struct buf value = c->value; /* takes over the memory that the entry points to, which the next read would reuse */
  c->value = (struct buf){0};
  e->deadline_ms = deadline_ms;
  const int rc = map_store(c, e, e->value);
  buf_free(&value);
  return rc;
}

/* Moves the field in the highest slot, whose number is the new count, into a gap. */
static int fill_gap(struct collection *c, uint64_t gap) {
  uint8_t room[SLOT_KEY_BYTES];
  struct map_entry last;
  const uint64_t highest = collection_stored_count(c);
  int rc = gap == highest ? DW_OK : map_at_slot(c, highest, &last);
  if (rc == DW_OK && gap != highest)
    rc = put_in_slot(c, key_of(&last),
                     &(struct map_record){last.field, last.stored_value, gap, true, last.stored_deadline_ms});
  return rc ? rc : records_delete(c, slot_key(highest, room));
}

static int delete_field(struct collection *c, struct slice key, struct slice field, size_t value_bytes) {
  c->bytes -= field.n + value_bytes;
  count_field(c, 0, -1);
  return key.data[0] == RECORD_FIELD
             ? records_delete(c, key)
             : put_record(c, records_put_and_delete, key, &(struct map_record){.field = field, .moved = true});
}

int map_erase(struct collection *c, struct map_entry *e) {
  int rc = delete_field(c, key_of(e), e->field, e->value.n);
  if (rc == DW_OK && e->stored_deadline_ms) rc = field_ttl_change(c, key_of(e), e->stored_deadline_ms, 0);
  return rc || !c->large ? rc : fill_gap(c, e->slot);
}

int map_put_until(struct collection *c, struct slice field, struct slice value, uint64_t deadline_ms, uint64_t *added) {
  struct map_entry e;
  const int rc = map_find(c, field, &e);
  if (rc == DW_OK && added) *added += !e.found;
  e.deadline_ms = deadline_ms;
  return rc ? rc : map_store(c, &e, value);
}

int map_put(struct collection *c, struct slice field, struct slice value, uint64_t *added) {
  return map_put_until(c, field, value, 0, added);
}

int map_add_member(struct collection *c, struct slice member, uint64_t *added, bool *stored) {
  struct map_entry e;
  const int rc = map_find(c, member, &e);
  if (rc || (e.found && !(c->keyspace.log && write_view_has_element_trigger(c->keyspace.log, c->key.data, c->key.n))))
    return rc;
  *added += !e.found;
  *stored = true;
  return map_store(c, &e, (struct slice){0});
}

int map_remove(struct collection *c, struct slice field, uint64_t *removed) {
  struct map_entry e;
  const int rc = map_find(c, field, &e);
  if (rc || !e.found) return rc;
  if (removed) ++*removed;
  return map_erase(c, &e);
}

/* ---- removing many fields -------------------------------------------------------------------------- */

struct erasing {
  struct collection *c;
  map_choose_fn choose;
  void *arg;
  uint64_t kept;
  struct buf gaps;   /* the free slots below `kept`, as varints */
  struct buf moving; /* the keys and values of the kept records in higher slots, each after its length */
};

bool map_erases_by_scan(const struct collection *c, uint64_t count) {
  return count >= SCAN_MIN_FIELDS && count * SCANNED_PER_ERASE >= c->count && records_may_scan(c, count);
}

static int erase_if_chosen(void *erasing, struct slice key, struct slice value) {
  struct erasing *x = erasing;
  uint8_t slot[VARINT64_BYTES];
  struct map_record r;
  bool chosen = false;
  if (!map_parse_record(key, value, &r)) return collection_damaged(x->c);
  int rc = x->choose(x->arg, r.field, r.value, &chosen);
  if (rc == DW_OK && chosen) rc = delete_field(x->c, key, r.field, r.value.n);
  if (rc || chosen != (r.slot < x->kept)) return rc;
  if (chosen) return buf_append(&x->gaps, slot, varint64_put(slot, r.slot));
  rc = append_with_length(&x->moving, key);
  return rc ? rc : append_with_length(&x->moving, value);
}

static int fill_gaps(const struct erasing *x) {
  struct slice gaps = buf_slice(&x->gaps), moving = buf_slice(&x->moving), key, value;
  struct map_record r;
  int rc = DW_OK;
  while (rc == DW_OK && take_bytes(&moving, &key) && take_bytes(&moving, &value)) {
    if (!map_parse_record(key, value, &r) || !take_varint(&gaps, &r.slot)) return collection_damaged(x->c);
    r.moved = true;
    rc = put_in_slot(x->c, key, &r);
  }
  return rc == DW_OK && (gaps.n || x->c->count != x->kept) ? collection_damaged(x->c) : rc;
}

int map_erase_chosen(struct collection *c, uint64_t count, map_choose_fn choose, void *arg) {
  struct erasing x = {c, choose, arg, .kept = c->count - count};
  uint8_t room[SLOT_KEY_BYTES];
  int rc = records_scan(c, RECORD_FIELD, RECORD_LONG_FIELD, erase_if_chosen, &x);
  if (rc == DW_OK) rc = fill_gaps(&x);
  for (uint64_t i = 0; rc == DW_OK && i < count; i++) rc = records_delete(c, slot_key(x.kept + i, room));
  buf_free(&x.gaps);
  buf_free(&x.moving);
  return rc;
}
