/* See payload.h. */
#include "replication/server/rdb/payload.h"

#include "engine/collections/encoding.h"
#include "engine/collections/list.h"
#include "engine/collections/zset.h"
#include "wal/base/status.h"

#define NEWEST_REDIS_VERSION 15u  /* Redis 8.10 */
#define NEWEST_VALKEY_VERSION 81u /* Valkey 9.2 */

struct target {
  struct collection *c;
  struct buf *string;
};

static unsigned version_of(struct slice payload) {
  return get_u16(payload.data + payload.n - RDB_FOOTER_BYTES);
}

static bool is_valkeys(struct slice payload) {
  return version_of(payload) >= RDB_VALKEY_VERSION && version_of(payload) <= NEWEST_VALKEY_VERSION;
}

bool rdb_payload_is_intact(struct slice payload) {
  if (payload.n < RDB_FOOTER_BYTES) return false;
  return (version_of(payload) <= NEWEST_REDIS_VERSION || is_valkeys(payload)) &&
         rdb_checksum(0, payload.data, payload.n - 8) == get_u64(payload.data + payload.n - 8);
}

static int add_element(struct collection *c, const struct rdb_item *item) {
  struct map_entry entry;
  if (c->type == VALUE_LIST) return list_push(c, LIST_RIGHT, item->element);
  const int rc = map_find(c, item->element, &entry);
  if (rc || entry.found) return rc ? rc : rdb_damaged("an element occurs twice");
  entry.deadline_ms = item->deadline_ms;
  return c->type == VALUE_ZSET ? zset_store(c, &entry, item->score) : map_store(c, &entry, item->value);
}

static int add_group(struct collection *c, const struct stream_group *group) {
  const int rc = stream_find_group(c, group->name, &(struct stream_group){0});
  if (rc != DW_NOT_FOUND) return rc ? rc : rdb_damaged("a consumer group occurs twice");
  return stream_put_group(c, group->name, group->last_id, group->entries_read);
}

static int on_item(void *arg, const struct rdb_item *item) {
  const struct target *to = arg;
  struct collection *c = to->c;
  c->type = item->type;
  switch (item->kind) {
  case RDB_STRING: return buf_splice(to->string, 0, 0, &item->value, 1);
  case RDB_ELEMENT: return add_element(c, item);
  case RDB_ENTRY: return stream_add(c, item->entry.id, item->entry.strings);
  case RDB_STATE: stream_set_state(c, item->state); return DW_OK;
  case RDB_GROUP: return add_group(c, &item->group);
  case RDB_CONSUMER: return stream_put_consumer(c, item->group.name, item->consumer.name, item->consumer.seen_ms);
  case RDB_PENDING: return stream_put_pending(c, item->group.name, &item->pending);
  case RDB_OMITTED: return DW_OK;
  case RDB_REFUSED: return dw_fail(DW_UNSUPPORTED, "the payload is a %s, which is not supported", item->what);
  default:
    return c->count || c->type == VALUE_BYTES || c->type == VALUE_STREAM ? DW_OK : rdb_damaged("a collection is empty");
  }
}

int rdb_payload_items(struct slice payload, rdb_item_fn sink, void *arg) {
  enum { FIRST_OPCODE = 240 };
  if (payload.n <= RDB_FOOTER_BYTES || payload.data[0] >= FIRST_OPCODE) return rdb_damaged("the payload has no value");
  struct slice in = {payload.data + 1, payload.n - 1 - RDB_FOOTER_BYTES};
  struct rdb_value reader = {.sink = sink, .arg = arg, .valkey = is_valkeys(payload), .max_bytes = DW_MAX_BATCH_BYTES};
  int rc = rdb_value_begin(&reader, payload.data[0]);
  if (rc) return reader.refused ? rc : DW_CORRUPT;
  rc = rdb_value_feed(&reader, &in);
  rdb_value_free(&reader);
  return rc == RDB_MORE || (rc == DW_OK && in.n) ? rdb_damaged("the payload has the wrong length") : rc;
}

int rdb_read_payload(struct slice payload, struct collection *c, struct buf *string) {
  return rdb_payload_items(payload, on_item, &(struct target){c, string});
}
