/* See writer.h. Only streams are packed, because RDB has no other encoding for them. Nothing is compressed. */
#include "replication/server/rdb/writer.h"

#include "engine/collections/encoding.h"
#include "engine/collections/field_ttl.h"
#include "engine/collections/list.h"
#include "engine/collections/records.h"
#include "engine/collections/stream.h"
#include "engine/collections/zset.h"
#include "replication/server/rdb/packed.h"

#define DRAIN_BYTES 65536u
#define NODE_ENTRIES 100u /* Redis's default limits for a node of a stream */
#define NODE_BYTES 4096u

/* Keeps the first error. Returns true if there has been none. */
static bool ok(struct rdb_writer *w, int rc) {
  if (!w->rc) w->rc = rc;
  return !w->rc;
}

static void drain(struct rdb_writer *w) {
  if (!w->rc && w->drain && w->out.len >= DRAIN_BYTES) w->rc = w->drain(w->arg, &w->out);
}

enum rdb_type rdb_type_of(const struct collection *c) {
  switch (c->type) {
  case VALUE_HASH: return field_ttl_count(c) > c->expired ? RDB_TYPE_VALKEY_HASH : RDB_TYPE_HASH;
  case VALUE_LIST: return RDB_TYPE_LIST;
  case VALUE_SET: return RDB_TYPE_SET;
  case VALUE_ZSET: return RDB_TYPE_ZSET;
  case VALUE_STREAM: return RDB_TYPE_STREAM;
  default: return RDB_TYPE_STRING;
  }
}

int rdb_write_bytes(struct rdb_writer *w, const void *p, size_t n) {
  if (!w->rc && n) w->rc = buf_append(&w->out, p, n);
  return w->rc;
}

int rdb_write_length(struct rdb_writer *w, uint64_t n) {
  uint8_t bytes[9] = {n > UINT32_MAX ? 0x81 : 0x80};
  const size_t size = n < 64 ? 1 : n < 16384 ? 2 : n <= UINT32_MAX ? 5 : 9, prefix = size > 2;
  put_big_endian(bytes + prefix, size == 2 ? n | 0x4000 : n, size - prefix);
  return rdb_write_bytes(w, bytes, size);
}

int rdb_write_string(struct rdb_writer *w, struct slice s) {
  rdb_write_length(w, s.n);
  return rdb_write_bytes(w, s.data, s.n);
}

static void write_u64(struct rdb_writer *w, uint64_t v) {
  uint8_t bytes[8];
  put_u64(bytes, v);
  rdb_write_bytes(w, bytes, sizeof bytes);
}

int rdb_finish_payload(struct rdb_writer *w) {
  rdb_write_bytes(w, (const uint8_t[]){w->needs_valkey ? RDB_VALKEY_VERSION : RDB_WRITTEN_VERSION, 0}, 2);
  write_u64(w, rdb_checksum(0, w->out.data, w->out.len));
  return w->rc;
}

/* ---- lists, hashes, sets and sorted sets ----------------------------------------------------------- */

static void write_element(struct rdb_writer *w, struct collection *c, uint64_t i) {
  struct map_entry e;
  if (!ok(w, c->type == VALUE_LIST ? list_get(c, i, &e.field) : map_at(c, i, &e))) return;
  rdb_write_string(w, e.field);
  if (c->type == VALUE_HASH) rdb_write_string(w, e.value);
  if (rdb_type_of(c) == RDB_TYPE_VALKEY_HASH) write_u64(w, e.deadline_ms ? e.deadline_ms : UINT64_MAX);
  if (c->type == VALUE_ZSET) {
    const double score = zset_score_of(e.value);
    uint64_t bits;
    memcpy(&bits, &score, sizeof bits);
    write_u64(w, bits);
  }
  drain(w);
}

/* ---- streams (stream_reader.c describes the nodes) ------------------------------------------------- */

/* For a cursor that must have another item according to the stream's counts. */
static bool found(struct rdb_writer *w, const struct collection *c, int rc) {
  return ok(w, rc == DW_NOT_FOUND ? collection_damaged(c) : rc);
}

static void write_id(struct rdb_writer *w, struct stream_id id) {
  rdb_write_length(w, id.ms);
  rdb_write_length(w, id.seq);
}

static void write_raw_id(struct rdb_writer *w, struct stream_id id) {
  uint8_t bytes[RDB_ID_BYTES];
  put_big_endian(bytes, id.ms, 8);
  put_big_endian(bytes + 8, id.seq, 8);
  rdb_write_bytes(w, bytes, sizeof bytes);
}

struct node {
  struct buf items;
  uint64_t item_count;
};

static void add_number(struct rdb_writer *w, struct node *node, uint64_t number) {
  ok(w, listpack_append_number(&node->items, (int64_t)number));
  node->item_count++;
}

static void add_strings(struct rdb_writer *w, struct node *node, const struct stream_entry *e, bool values) {
  struct slice rest = e->strings, string;
  add_number(w, node, e->string_count / 2);
  for (size_t i = 0; stream_take_string(&rest, &string); i++) {
    w->is_ambiguous |= listpack_is_ambiguous(string);
    if ((values || i % 2 == 0) && ok(w, listpack_append_string(&node->items, string))) node->item_count++;
  }
}

/* Each entry has its own field names. The node must nevertheless begin with those of its first entry. */
static void write_node(struct rdb_writer *w, struct collection *c, struct stream_cursor *cursor, uint64_t count) {
  struct node node = {0};
  struct stream_entry e;
  struct stream_id base = STREAM_MIN_ID;
  add_number(w, &node, count);
  add_number(w, &node, 0);
  for (uint64_t i = 0; i < count && found(w, c, stream_next_entry(cursor, &e)); i++) {
    if (!i) {
      base = e.id;
      add_strings(w, &node, &e, false);
      add_number(w, &node, 0);
    }
    add_number(w, &node, 0);
    add_number(w, &node, e.id.ms - base.ms);
    add_number(w, &node, e.id.seq - base.seq);
    add_strings(w, &node, &e, true);
    add_number(w, &node, e.string_count + 4);
  }
  uint8_t header[LISTPACK_HEADER_BYTES];
  const size_t size = sizeof header + node.items.len + 1;
  ok(w, collection_check_size("stream node", size, UINT32_MAX));
  put_u32(header, (uint32_t)size);
  put_u16(header + 4, node.item_count < UINT16_MAX ? (uint16_t)node.item_count : UINT16_MAX);
  rdb_write_length(w, RDB_ID_BYTES);
  write_raw_id(w, base);
  rdb_write_length(w, size);
  rdb_write_bytes(w, header, sizeof header);
  rdb_write_bytes(w, node.items.data, node.items.len);
  rdb_write_bytes(w, &(uint8_t){PACKED_END}, 1);
  buf_free(&node.items);
  drain(w);
}

/* The number of nodes comes first, so their length must follow from the average size of an entry. */
static void write_entries(struct rdb_writer *w, struct collection *c) {
  const uint64_t average = c->count ? c->bytes / c->count : 0;
  const uint64_t per_node = average < NODE_BYTES / (NODE_ENTRIES - 1) + 1 ? NODE_ENTRIES : NODE_BYTES / average + 1;
  struct stream_cursor cursor = {0};
  rdb_write_length(w, (c->count + per_node - 1) / per_node);
  ok(w, stream_seek_entries(&cursor, c, STREAM_MIN_ID, STREAM_MAX_ID, false));
  for (uint64_t i = 0; !w->rc && i < c->count; i += per_node)
    write_node(w, c, &cursor, c->count - i < per_node ? c->count - i : per_node);
  stream_cursor_free(&cursor);
}

/* Writes the pending entries of a group, or only their IDs for a consumer. */
static void write_pending(struct rdb_writer *w, struct collection *c, struct slice group, const struct slice *consumer,
                          uint64_t count) {
  struct stream_cursor cursor = {0};
  struct stream_pending p = {0};
  rdb_write_length(w, count);
  ok(w, stream_seek_pending(&cursor, c, group, consumer, STREAM_MIN_ID, STREAM_MAX_ID, false));
  while (!w->rc && count-- &&
         found(w, c, consumer ? stream_next_id(&cursor, &p.id) : stream_next_pending(&cursor, &p))) {
    write_raw_id(w, p.id);
    if (!consumer) {
      write_u64(w, p.delivered_ms);
      rdb_write_length(w, p.deliveries);
    }
    drain(w);
  }
  stream_cursor_free(&cursor);
}

static void write_group(struct rdb_writer *w, struct collection *c, const struct stream_group *group) {
  struct stream_cursor cursor = {0};
  struct stream_consumer consumer;
  rdb_write_string(w, group->name);
  write_id(w, group->last_id);
  rdb_write_length(w, (uint64_t)group->entries_read);
  write_pending(w, c, group->name, NULL, group->pending);
  rdb_write_length(w, group->consumers);
  ok(w, stream_seek_consumers(&cursor, c, group->name));
  for (uint64_t i = 0; !w->rc && i < group->consumers && found(w, c, stream_next_consumer(&cursor, &consumer)); i++) {
    rdb_write_string(w, consumer.name);
    write_u64(w, consumer.seen_ms);
    write_pending(w, c, group->name, &consumer.name, consumer.pending);
    drain(w);
  }
  stream_cursor_free(&cursor);
  drain(w);
}

static void write_stream(struct rdb_writer *w, struct collection *c) {
  const struct stream_state state = stream_get_state(c);
  struct stream_cursor cursor = {0};
  struct stream_group group;
  struct stream_id first_id;
  write_entries(w, c);
  if (w->rc || !ok(w, stream_edge_id(c, false, &first_id))) return;
  rdb_write_length(w, c->count);
  write_id(w, state.last_id);
  write_id(w, first_id);
  write_id(w, state.max_deleted_id);
  rdb_write_length(w, state.entries_added);
  rdb_write_length(w, stream_group_count(c));
  ok(w, stream_seek_groups(&cursor, c));
  for (uint64_t i = 0; !w->rc && i < stream_group_count(c) && found(w, c, stream_next_group(&cursor, &group)); i++)
    write_group(w, c, &group);
  stream_cursor_free(&cursor);
}

int rdb_write_collection(struct rdb_writer *w, struct collection *c) {
  if (c->type == VALUE_STREAM) {
    write_stream(w, c);
    return w->rc;
  }
  w->needs_valkey |= rdb_type_of(c) == RDB_TYPE_VALKEY_HASH;
  rdb_write_length(w, c->count);
  for (uint64_t i = 0; !w->rc && i < c->count; i++) write_element(w, c, i);
  return w->rc;
}
