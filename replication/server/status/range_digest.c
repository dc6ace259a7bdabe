/* See range_digest.h. */
#include "replication/server/status/range_digest.h"

#include <stdlib.h>

#include "engine/collections/list.h"
#include "engine/collections/stream.h"
#include "engine/collections/zset.h"
#include "engine/core/engine.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/hash.h"
#include "wal/format.h"

/* Work is measured in bytes, and each key or element counts ITEM_COST more than its size. */
#define ITEM_COST 256u
#define STEP_COST (1u << 20)
#define DIGEST_COST (64u << 20)
#define LISTED_BYTES (256u << 10)

/* What is being hashed. The numbers are part of the hashes. */
enum phase { AT_KEY, AT_ELEMENT, AT_ENTRY, AT_GROUP, AT_CONSUMER, AT_PENDING };

struct range_digest {
  dw_engine *engine;
  dw_read_options read_options;
  struct digest_request request;
  dw_snapshot *snapshot;
  dw_iter *iter;
  uint64_t now_ms, cost;

  /* The iterator's current key. */
  enum phase phase;
  struct hash128 content;
  struct collection collection;
  uint64_t index;
  struct stream_cursor groups, items;
  struct slice group;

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

static void close_collection(struct range_digest *d) {
  stream_cursor_free(&d->groups);
  stream_cursor_free(&d->items);
  collection_close(&d->collection);
  d->groups = d->items = (struct stream_cursor){0};
  d->collection = (struct collection){0};
}

void range_digest_destroy(struct range_digest *d) {
  if (!d) return;
  close_collection(d);
  dw_iter_destroy(d->iter);
  dw_snapshot_destroy(d->snapshot);
  buf_free(&d->listed);
  free(d);
}

/* ---- hashes ---------------------------------------------------------------------------------------- */

#define ITEM_NUMBERS 5u

/* Any key, element or part of a stream. Unused members are zero. */
struct item {
  struct slice name, value;
  uint64_t numbers[ITEM_NUMBERS];
};

static void add_item(struct range_digest *d, struct hash128 *sum, const struct item *item) {
  struct {
    struct hash128 name, value;
    uint8_t numbers[ITEM_NUMBERS][8], phase;
  } parts = {
      hash128(item->name.data, item->name.n), hash128(item->value.data, item->value.n), {{0}}, (uint8_t)d->phase};
  for (size_t i = 0; i < ITEM_NUMBERS; i++) put_u64(parts.numbers[i], item->numbers[i]);
  const struct hash128 hash = hash128(&parts, sizeof parts);
  for (size_t i = 0; i < sizeof hash.b; i++) sum->b[i] ^= hash.b[i];
  d->cost += ITEM_COST + item->name.n + item->value.n;
}

static int add_content(struct range_digest *d, struct item item) {
  add_item(d, &d->content, &item);
  return DW_OK;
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
  close_collection(d);
  d->phase = AT_KEY;
  d->keys++;
  add_item(d, &d->hash, &(struct item){key, {d->content.b, sizeof d->content.b}, {type, deadline_ms}});
  if (d->request.list) {
    rc = resp_bulk(&d->listed, key.data, key.n);
    if (rc == DW_OK) rc = resp_bulk_str(&d->listed, value_type_name(type));
    if (rc == DW_OK) rc = resp_int(&d->listed, (long long)deadline_ms);
    if (rc == DW_OK) rc = append_hash(&d->listed, &d->content);
  }
  dw_iter_next(d->iter);
  return rc;
}

static int begin_stream(struct range_digest *d) {
  const struct stream_state s = stream_get_state(&d->collection);
  add_content(d, (struct item){.numbers = {s.last_id.ms, s.last_id.seq, s.max_deleted_id.ms, s.max_deleted_id.seq,
                                           s.entries_added}});
  d->phase = AT_ENTRY;
  const int rc = stream_seek_groups(&d->groups, &d->collection);
  return rc ? rc : stream_seek_entries(&d->items, &d->collection, STREAM_MIN_ID, STREAM_MAX_ID, false);
}

static int begin_key(struct range_digest *d) {
  d->content = (struct hash128){{0}};
  if (engine_iter_type(d->iter) == VALUE_BYTES) {
    size_t n;
    const char *value = dw_iter_value(d->iter, &n);
    add_content(d, (struct item){.value = {(const uint8_t *)value, n}});
    return end_key(d);
  }
  d->phase = AT_ELEMENT;
  d->index = 0;
  const int rc = collection_open(&d->collection, &(struct keyspace){.snapshot = d->snapshot},
                                 database_ns(d->request.db), current_key(d), VALUE_BYTES);
  return rc || d->collection.type != VALUE_STREAM ? rc : begin_stream(d);
}

/* A digest stops only at a key that the user may read, because the reply names that key. */
static int visit_key(struct range_digest *d, bool *done) {
  if ((*done = !dw_iter_valid(d->iter))) return dw_iter_status(d->iter);
  const struct slice key = current_key(d);
  const bool readable = !d->request.user || user_may_key(d->request.user, PERM_READ, key.data, key.n);
  if (readable && !deadline_passed(dw_iter_deadline(d->iter), d->now_ms)) {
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

/* ---- collections ----------------------------------------------------------------------------------- */

static int visit_element(struct range_digest *d) {
  struct collection *c = &d->collection;
  struct map_entry e;
  if (d->index == c->count) return end_key(d);
  const uint64_t index = d->index++;
  const int rc = c->type == VALUE_LIST ? list_get(c, index, &e.value) : map_at(c, index, &e);
  if (rc) return rc;
  if (c->type == VALUE_LIST) return add_content(d, (struct item){.value = e.value, .numbers = {index}});
  return add_content(d, (struct item){.name = e.field, .value = e.value});
}

static int visit_entry(struct range_digest *d) {
  struct stream_entry e;
  const int rc = stream_next_entry(&d->items, &e);
  if (rc == DW_OK) return add_content(d, (struct item){.value = e.strings, .numbers = {e.id.ms, e.id.seq}});
  d->phase = AT_GROUP;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int visit_group(struct range_digest *d) {
  struct stream_group g;
  const int rc = stream_next_group(&d->groups, &g);
  if (rc) return rc == DW_NOT_FOUND ? end_key(d) : rc;
  add_content(d, (struct item){.name = g.name, .numbers = {g.last_id.ms, g.last_id.seq, (uint64_t)g.entries_read}});
  d->group = g.name;
  d->phase = AT_CONSUMER;
  return stream_seek_consumers(&d->items, &d->collection, d->group);
}

/* The time at which a consumer was last seen is left out, because Redis's commands cannot restore it. */
static int visit_consumer(struct range_digest *d) {
  struct stream_consumer c;
  const int rc = stream_next_consumer(&d->items, &c);
  if (rc == DW_OK) return add_content(d, (struct item){.name = d->group, .value = c.name});
  if (rc != DW_NOT_FOUND) return rc;
  d->phase = AT_PENDING;
  return stream_seek_pending(&d->items, &d->collection, d->group, NULL, STREAM_MIN_ID, STREAM_MAX_ID, false);
}

static int visit_pending(struct range_digest *d) {
  struct stream_pending p;
  const int rc = stream_next_pending(&d->items, &p);
  if (rc == DW_OK)
    return add_content(d, (struct item){d->group, p.consumer, {p.id.ms, p.id.seq, p.delivered_ms, p.deliveries}});
  d->phase = AT_GROUP;
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* ---- steps ----------------------------------------------------------------------------------------- */

/* The iterator includes expired keys, so that no step has to pass a long run of them. */
static int open_snapshot(struct range_digest *d) {
  const struct digest_request *r = &d->request;
  const dw_range range = {r->from.data, r->from.n, r->to.data, r->to.n};
  int rc = dw_snapshot_create(d->engine, &d->read_options, &d->snapshot);
  if (rc == DW_OK) rc = engine_snapshot_iter(d->snapshot, database_ns(r->db), &range, true, &d->iter);
  if (rc == DW_OK) dw_iter_seek_first(d->iter);
  d->now_ms = dw_now_ms(d->engine);
  return rc;
}

int range_digest_step(struct range_digest *d, bool *done) {
  static int (*const visit[])(struct range_digest *) = {[AT_ELEMENT] = visit_element,
                                                        [AT_ENTRY] = visit_entry,
                                                        [AT_GROUP] = visit_group,
                                                        [AT_CONSUMER] = visit_consumer,
                                                        [AT_PENDING] = visit_pending};
  int rc = d->iter ? DW_OK : open_snapshot(d);
  *done = false;
  for (const uint64_t end = d->cost + STEP_COST; rc == DW_OK && !*done && d->cost < end;)
    rc = d->phase == AT_KEY ? visit_key(d, done) : visit[d->phase](d);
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
