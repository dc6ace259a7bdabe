/* See range_digest.h. */
#include "replication/server/digest/range_digest.h"

#include <stdlib.h>

#include "engine/collections/field_ttl.h"
#include "engine/conditional/key_guard.h"
#include "engine/core/engine.h"
#include "engine/feed/elements.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/hash.h"
#include "wal/format.h"

/* Work is measured in bytes, and each key or element counts ITEM_COST more than its size. */
#define ITEM_COST 256u
#define STEP_COST (1u << 20)
#define DIGEST_COST (64u << 20)
#define LISTED_BYTES (256u << 10)

struct range_digest {
  dw_engine *engine;
  dw_read_options read_options;
  struct digest_request request;
  dw_snapshot *snapshot;
  dw_iter *iter;
  uint64_t now_ms, cost;

  /* The iterator's current key. */
  struct hash128 content;
  bool in_collection;
  struct element_lister lister;
  uint64_t index; /* of the next element */

  /* The result. */
  uint64_t keys;
  struct hash128 hash;
  struct slice next;
  struct buf listed;

  uint8_t bounds[];
};

struct range_digest *range_digest_create(dw_engine *e, const dw_read_options *ro, const struct digest_request *r) {
  struct range_digest *d = calloc(1, sizeof *d + r->from.n + r->to.n);
  if (!d) return NULL;
  d->engine = e;
  d->read_options = *ro;
  d->request = *r;
  d->request.from.data = r->from.n ? memcpy(d->bounds, r->from.data, r->from.n) : NULL;
  d->request.to.data = r->to.n ? memcpy(d->bounds + r->from.n, r->to.data, r->to.n) : NULL;
  return d;
}

void range_digest_destroy(struct range_digest *d) {
  if (!d) return;
  lister_free(&d->lister);
  dw_iter_destroy(d->iter);
  dw_snapshot_destroy(d->snapshot);
  buf_free(&d->listed);
  free(d);
}

/* ---- hashes ---------------------------------------------------------------------------------------- */

#define ITEM_NUMBERS 5u

/* A key, an element or another part of a value. Unused members are zero. */
struct item {
  char tag;
  dw_bytes name, value;
  uint64_t numbers[ITEM_NUMBERS];
};

static void add_item(struct range_digest *d, struct hash128 *sum, const struct item *item) {
  struct {
    struct hash128 name, value;
    uint8_t numbers[ITEM_NUMBERS][8];
    char tag;
  } parts = {hash128(item->name.data, item->name.size), hash128(item->value.data, item->value.size), {{0}}, item->tag};
  for (size_t i = 0; i < ITEM_NUMBERS; i++) put_u64(parts.numbers[i], item->numbers[i]);
  const struct hash128 hash = hash128(&parts, sizeof parts);
  for (size_t i = 0; i < sizeof hash.b; i++) sum->b[i] ^= hash.b[i];
  d->cost += ITEM_COST + item->name.size + item->value.size;
}

static void add_content(struct range_digest *d, struct item item) {
  add_item(d, &d->content, &item);
}

static void add_element(struct range_digest *d, const dw_change *c) {
  uint64_t score;
  memcpy(&score, &c->score, sizeof score);
  if (c->type != DW_TYPE_STREAM)
    add_content(d, (struct item){
                       'e', c->field, c->value, {c->type == DW_TYPE_LIST ? d->index++ : score, c->field_deadline_ms}});
  for (size_t i = 0; i < c->field_count; i++)
    add_content(d, (struct item){'f', c->fields[i].name, c->fields[i].value, {c->id.ms, c->id.seq, i}});
}

/* The time at which a consumer was last seen is left out, because Redis's commands cannot restore it. */
static void add_part(struct range_digest *d, const dw_change *c) {
  if (c->kind == DW_CHANGE_ELEMENT)
    add_element(d, c);
  else if (c->kind == DW_CHANGE_STREAM_GROUP)
    add_content(d, (struct item){'g', c->group, {0}, {c->id.ms, c->id.seq, (uint64_t)c->entries_read}});
  else if (c->kind == DW_CHANGE_STREAM_CONSUMER)
    add_content(d, (struct item){'c', c->group, c->consumer, {0}});
  else
    add_content(d, (struct item){'p', c->group, c->consumer, {c->id.ms, c->id.seq, c->seen_ms, c->deliveries}});
}

/* ---- keys ------------------------------------------------------------------------------------------ */

static struct slice current_key(const struct range_digest *d) {
  size_t n;
  const char *key = dw_iter_key(d->iter, &n);
  return (struct slice){(const uint8_t *)key, n};
}

static int append_hash(struct buf *out, const struct hash128 *hash) {
  char hex[33];
  hash128_hex(hash, hex);
  return resp_bulk_str(out, hex);
}

static int end_key(struct range_digest *d) {
  const struct slice key = current_key(d);
  const uint8_t type = engine_iter_type(d->iter);
  const uint64_t deadline_ms = dw_iter_deadline(d->iter);
  int rc = DW_OK;
  d->in_collection = false;
  d->keys++;
  add_item(d, &d->hash, &(struct item){'k', bytes_of(key), {d->content.b, sizeof d->content.b}, {type, deadline_ms}});
  if (d->request.list) {
    rc = resp_bulk(&d->listed, key.data, key.n);
    if (rc == DW_OK) rc = resp_bulk_str(&d->listed, value_type_name(type));
    if (rc == DW_OK) rc = resp_int(&d->listed, (long long)deadline_ms);
    if (rc == DW_OK) rc = append_hash(&d->listed, &d->content);
  }
  dw_iter_next(d->iter);
  return rc;
}

static int begin_key(struct range_digest *d) {
  d->content = (struct hash128){{0}};
  if (engine_iter_type(d->iter) == VALUE_BYTES) {
    struct item string = {.tag = 'v'};
    string.value.data = dw_iter_value(d->iter, &string.value.size);
    add_content(d, string);
    return end_key(d);
  }
  d->in_collection = true;
  d->index = 0;
  int rc = lister_begin(&d->lister, d->snapshot, database_ns(d->request.db), d->iter);
  if (rc == DW_OK) rc = field_ttl_hide_expired(&d->lister.collection, d->now_ms);
  if (rc || engine_iter_type(d->iter) != VALUE_STREAM) return rc;
  const struct stream_state s = stream_get_state(&d->lister.collection);
  add_content(d, (struct item){'s', .numbers = {s.last_id.ms, s.last_id.seq, s.max_deleted_id.ms, s.max_deleted_id.seq,
                                                s.entries_added}});
  return DW_OK;
}

static int visit_part(struct range_digest *d) {
  dw_change part = {.type = (dw_type)engine_iter_type(d->iter)};
  const int rc = lister_next(&d->lister, &part);
  if (rc == DW_OK) add_part(d, &part);
  return rc == DW_NOT_FOUND ? end_key(d) : rc;
}

static bool is_served(const struct range_digest *d, struct slice key) {
  const struct key_guard *guard = key_guard_of(d->engine);
  return !guard || guard->shows(d->engine, key, (struct read_position){dw_snapshot_lsn(d->snapshot), true});
}

/* A digest stops only at a key that the user may read, because the reply names that key. */
static int visit_key(struct range_digest *d, bool *done) {
  if ((*done = !dw_iter_valid(d->iter))) return dw_iter_status(d->iter);
  const struct slice key = current_key(d);
  const bool readable = !d->request.user || user_may_key(d->request.user, PERM_READ, key.data, key.n);
  const struct value_head head = engine_iter_head(d->iter);
  if (readable && !deadline_passed(value_expiry_ms(&head), d->now_ms) && is_served(d, key)) {
    *done = d->keys && (d->keys == d->request.max_keys || d->cost >= DIGEST_COST || d->listed.len >= LISTED_BYTES);
    if (*done) d->next = key;
    return *done ? DW_OK : begin_key(d);
  }
  uint8_t target[PATTERN_MAX];
  const int skip = readable ? 0 : user_skip_keys(d->request.user, key.data, key.n, target);
  d->cost += ITEM_COST;
  *done = skip < 0;
  if (skip > 0) dw_iter_seek(d->iter, target, (size_t)skip);
  if (skip == 0) dw_iter_next(d->iter);
  return DW_OK;
}

/* ---- steps ----------------------------------------------------------------------------------------- */

/* The iterator includes expired keys, so that no step has to pass a long run of them. */
static int open_snapshot(struct range_digest *d) {
  const struct digest_request *r = &d->request;
  const dw_range range = {r->from.data, r->from.n, r->to.data, r->to.n};
  const struct key_guard *guard = key_guard_of(d->engine);
  int rc = guard ? guard->check_scan(d->engine) : DW_OK;
  if (rc == DW_OK) rc = dw_snapshot_create(d->engine, &d->read_options, &d->snapshot);
  if (rc == DW_OK) rc = engine_snapshot_iter(d->snapshot, database_ns(r->db), &range, true, &d->iter);
  if (rc == DW_OK) dw_iter_seek_first(d->iter);
  d->now_ms = dw_now_ms(d->engine);
  return rc;
}

int range_digest_step(struct range_digest *d, bool *done) {
  int rc = d->iter ? DW_OK : open_snapshot(d);
  *done = false;
  for (const uint64_t end = d->cost + STEP_COST; rc == DW_OK && !*done && d->cost < end;)
    rc = d->in_collection ? visit_part(d) : visit_key(d, done);
  return rc;
}

int range_digest_reply(const struct range_digest *d, struct buf *out) {
  const size_t before = out->len;
  int rc = resp_array(out, DIGEST_FIELDS + (d->request.list ? d->keys * DIGEST_KEY_FIELDS : 0));
  if (rc == DW_OK) rc = resp_bulk(out, d->next.n ? (const void *)d->next.data : "", d->next.n);
  if (rc == DW_OK) rc = resp_int(out, (long long)d->keys);
  if (rc == DW_OK) rc = resp_int(out, (long long)dw_snapshot_lsn(d->snapshot));
  if (rc == DW_OK) rc = resp_int(out, (long long)d->now_ms);
  if (rc == DW_OK) rc = append_hash(out, &d->hash);
  if (rc == DW_OK && d->listed.len) rc = resp_raw(out, d->listed.data, d->listed.len);
  if (rc) out->len = before;
  return rc;
}
