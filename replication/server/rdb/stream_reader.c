/* Turns the parts of a stream into items. The shapes are in value_reader.c, and use these letters:
 *
 *   N  a node of entries         S, R  the stream's state (R: before Redis 7)     G, F  a group (F: before Redis 7)
 *   P  a group's pending entry   C     a consumer                                 A     an ID that the consumer owns
 *   U  the end of a group        W     the entries released by XNACK              I     an idempotent producer
 *
 * A node is the ID that its entries are relative to, and a listpack:
 *
 *   node  := live deleted n field{n} 0 entry{live + deleted}
 *   entry := flags ms seq (value{n} | m (field value){m}) items */
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "replication/server/rdb/packed.h"
#include "replication/server/rdb/value_reader.h"

/* RDB lists a group's pending entries before it says which consumers own them. */
struct listed_pending {
  struct stream_id id;
  uint64_t delivered_ms, deliveries;
  bool owned;
};

static struct stream_id id_at(const struct rdb_value *r, size_t seq) {
  return (struct stream_id){r->numbers[seq + 1], r->numbers[seq]};
}

/* ---- entries --------------------------------------------------------------------------------------- */

struct node {
  struct packed items, fields; /* `fields` is the position of the node's common field names */
  int64_t field_count;
  struct stream_id base;
};

static int read_strings(struct rdb_value *r, struct node *node, int64_t flags, struct stream_entry *entry) {
  struct buf *strings = &r->stream.strings;
  const bool same = flags & RDB_ENTRY_SAME_FIELDS;
  struct packed fields = node->fields;
  int64_t count = node->field_count;
  int rc = same ? DW_OK : packed_next_number(&node->items, &count);
  if (rc == DW_OK && (count < 1 || count > INT32_MAX)) rc = rdb_damaged("a stream entry has no fields");
  strings->len = 0;
  for (int64_t i = 0; rc == DW_OK && i < 2 * count && !r->refused; i++) {
    struct packed_item item;
    rc = packed_next(same && i % 2 == 0 ? &fields : &node->items, &item);
    if (rc || flags & RDB_ENTRY_DELETED) continue;
    rc = stream_append_string(strings, item.text);
    if (rc == DW_OK && strings->len > COLLECTION_VALUE_BYTES) rc = rdb_value_refuse(r, RDB_ELEMENT_TOO_LARGE);
  }
  entry->strings = buf_slice(strings);
  entry->string_count = 2 * (size_t)count;
  return rc;
}

static int read_entry(struct rdb_value *r, struct node *node) {
  struct rdb_item item = {.kind = RDB_ENTRY};
  int64_t flags, ms, seq, items;
  int rc = packed_next_number(&node->items, &flags);
  if (rc || (rc = packed_next_number(&node->items, &ms)) || (rc = packed_next_number(&node->items, &seq)) ||
      (rc = read_strings(r, node, flags, &item.entry)) || r->refused)
    return rc;
  if ((rc = packed_next_number(&node->items, &items)) || flags & RDB_ENTRY_DELETED) return rc;
  item.entry.id = (struct stream_id){node->base.ms + (uint64_t)ms, node->base.seq + (uint64_t)seq};
  if (stream_id_compare(item.entry.id, r->stream.last_id) <= 0) return rdb_damaged("a stream's IDs are out of order");
  if (!r->stream.count++) r->stream.first_id = item.entry.id;
  r->stream.last_id = item.entry.id;
  return rdb_value_emit(r, &item);
}

static int read_node(struct rdb_value *r) {
  const struct buf *id = &r->strings[1];
  if (id->len != RDB_ID_BYTES) return rdb_damaged("a stream node has an invalid ID");
  struct node node = {.base = {get_big_endian(id->data, 8), get_big_endian(id->data + 8, 8)}};
  struct packed_item field;
  int64_t live, unused;
  int rc = packed_open(&node.items, PACKED_LISTPACK, buf_slice(&r->strings[0]));
  if (rc || (rc = packed_next_number(&node.items, &live)) || (rc = packed_next_number(&node.items, &unused)) ||
      (rc = packed_next_number(&node.items, &node.field_count)))
    return rc;
  node.fields = node.items;
  for (int64_t i = 0; rc == DW_OK && i < node.field_count; i++) rc = packed_next(&node.items, &field);
  if (rc == DW_OK) rc = packed_next_number(&node.items, &unused);
  const uint64_t before = r->stream.count;
  while (rc == DW_OK && node.items.rest.n && !r->refused) rc = read_entry(r, &node);
  if (rc || r->refused || r->stream.count - before == (uint64_t)live) return rc;
  return rdb_damaged("a stream node has the wrong number of entries");
}

static int emit_state(struct rdb_value *r, uint64_t count, struct stream_state state) {
  if (count != r->stream.count || stream_id_compare(state.last_id, r->stream.last_id) < 0)
    return rdb_damaged("a stream's length or last ID does not match its entries");
  r->stream.last_id = state.last_id;
  return rdb_value_emit(r, &(struct rdb_item){.kind = RDB_STATE, .state = state});
}

/* ---- groups ---------------------------------------------------------------------------------------- */

/* Older versions did not store a group's position. It is known only at the two ends of the stream. */
static int64_t estimate_entries_read(const struct rdb_stream *s, struct stream_id id) {
  if (!s->count || stream_id_compare(id, s->last_id) == 0) return (int64_t)s->count;
  const int order = stream_id_compare(id, s->first_id);
  return order > 0 ? STREAM_UNKNOWN : order == 0;
}

static int emit_in_group(struct rdb_value *r, struct rdb_item *item) {
  item->group.name = buf_slice(&r->stream.group);
  return rdb_value_emit(r, item);
}

static int check_name(struct rdb_value *r, struct slice name) {
  return name.n > STREAM_NAME_BYTES ? rdb_value_refuse(r, "stream with a name over the size limit") : DW_OK;
}

static int begin_group(struct rdb_value *r, struct stream_id last_id, int64_t entries_read) {
  const struct slice name = buf_slice(&r->strings[0]);
  struct rdb_item item = {.kind = RDB_GROUP, .group = {.last_id = last_id, .entries_read = entries_read}};
  if (entries_read < STREAM_UNKNOWN) return rdb_damaged("a consumer group has a negative position");
  r->stream.pending.len = 0;
  int rc = check_name(r, name);
  if (rc == DW_OK) rc = buf_splice(&r->stream.group, 0, r->stream.group.len, &name, 1);
  return rc ? rc : emit_in_group(r, &item);
}

static int begin_consumer(struct rdb_value *r, struct slice name, uint64_t seen_ms) {
  const int rc = check_name(r, name);
  return rc ? rc
            : emit_in_group(r,
                            &(struct rdb_item){.kind = RDB_CONSUMER, .consumer = {.name = name, .seen_ms = seen_ms}});
}

static struct listed_pending *listed(const struct rdb_value *r, size_t *count) {
  *count = r->stream.pending.len / sizeof(struct listed_pending);
  return (void *)r->stream.pending.data;
}

static int list_pending(struct rdb_value *r) {
  const struct listed_pending p = {id_at(r, 2), r->numbers[1], r->numbers[0], false};
  size_t count;
  const struct listed_pending *all = listed(r, &count);
  if (count && stream_id_compare(p.id, all[count - 1].id) <= 0) return rdb_damaged("pending entries are out of order");
  return buf_append(&r->stream.pending, &p, sizeof p);
}

static int emit_pending(struct rdb_value *r, struct listed_pending *p, struct slice consumer) {
  p->owned = true;
  return emit_in_group(
      r, &(struct rdb_item){.kind = RDB_PENDING, .pending = {p->id, consumer, p->delivered_ms, p->deliveries}});
}

static int compare_with_listed(const void *id, const void *p) {
  return stream_id_compare(*(const struct stream_id *)id, ((const struct listed_pending *)p)->id);
}

static int assign_pending(struct rdb_value *r) {
  const struct stream_id id = id_at(r, 0);
  size_t count;
  struct listed_pending *all = listed(r, &count);
  struct listed_pending *p = count ? bsearch(&id, all, count, sizeof *all, compare_with_listed) : NULL;
  if (!p || p->owned) return rdb_damaged("a consumer's pending entry is missing from its group, or has two owners");
  return emit_pending(r, p, buf_slice(&r->strings[0]));
}

/* Entries that XNACK has released have no consumer. Redis reports them with an empty name, so they get that owner. */
static int handle_unowned(struct rdb_value *r, bool allowed) {
  const struct slice nobody = {(const uint8_t *)"", 0};
  size_t count, found = 0;
  struct listed_pending *all = listed(r, &count);
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    if (all[i].owned) continue;
    if (!allowed) return rdb_damaged("a pending entry has no consumer");
    if (!found++) rc = begin_consumer(r, nobody, 0);
    if (rc == DW_OK) rc = emit_pending(r, &all[i], nobody);
  }
  return rc;
}

int rdb_stream_action(struct rdb_value *r, char action) {
  const uint64_t *n = r->numbers;
  switch (action) {
  case 'N': return read_node(r);
  case 'S': return emit_state(r, n[7], (struct stream_state){id_at(r, 5), id_at(r, 1), n[0]});
  case 'R': return emit_state(r, n[2], (struct stream_state){id_at(r, 0), STREAM_MIN_ID, n[2]});
  case 'G': return begin_group(r, id_at(r, 1), (int64_t)n[0]);
  case 'F': return begin_group(r, id_at(r, 0), estimate_entries_read(&r->stream, id_at(r, 0)));
  case 'P': return list_pending(r);
  case 'C': return begin_consumer(r, buf_slice(&r->strings[0]), n[0]);
  case 'A': return assign_pending(r);
  case 'I': return rdb_value_emit(r, &(struct rdb_item){.kind = RDB_OMITTED, .what = RDB_IDEMPOTENCY_RECORDS});
  default: return handle_unowned(r, action == 'W');
  }
}
