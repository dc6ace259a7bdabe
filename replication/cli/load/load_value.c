/* See load_value.h. */
#include "replication/cli/load/load_value.h"

#include "engine/collections/encoding.h"
#include "replication/server/rdb/writer.h"
#include "wal/base/status.h"

#define PIECE_ARGUMENTS 2048u
#define PIECE_BYTES (1u << 20)

typedef unsigned long long ull;

static void begin(struct load_command *c, const char *name, struct slice key) {
  load_command_word(c, name);
  load_command_add(c, key);
}

static void add_id(struct load_command *c, struct stream_id id) {
  load_command_format(c, "%llu-%llu", (ull)id.ms, (ull)id.seq);
}

static int send_if_full(struct load_command *c) {
  return c->argc >= PIECE_ARGUMENTS || c->bytes.len >= PIECE_BYTES ? load_command_send(c) : DW_OK;
}

static int send_delete(struct load_command *c, struct slice key) {
  begin(c, "DEL", key);
  return load_command_send(c);
}

static int send_string(struct load_command *c, struct slice key, struct slice value, uint64_t deadline_ms) {
  begin(c, "SET", key);
  load_command_add(c, value);
  if (deadline_ms) {
    load_command_word(c, "PXAT");
    load_command_format(c, "%llu", (ull)deadline_ms);
  }
  return load_command_send(c);
}

/* Redis 7.4 has this command, but not HSETEX. */
static int send_field_expiry(struct load_command *c, struct slice key, const struct rdb_item *item) {
  const int rc = load_command_send(c);
  if (rc) return rc;
  begin(c, "HPEXPIREAT", key);
  load_command_format(c, "%llu", (ull)item->deadline_ms);
  load_command_word(c, "FIELDS");
  load_command_word(c, "1");
  load_command_add(c, item->element);
  return load_command_send(c);
}

static int send_function(struct load_command *c, struct slice code) {
  load_command_word(c, "FUNCTION");
  load_command_word(c, "LOAD");
  begin(c, "REPLACE", code);
  return load_command_send(c);
}

static int add_element(struct load_command *c, struct slice key, const struct rdb_item *item) {
  static const char *const names[] = {
      [VALUE_HASH] = "HSET", [VALUE_LIST] = "RPUSH", [VALUE_SET] = "SADD", [VALUE_ZSET] = "ZADD"};
  if (!c->argc) begin(c, names[item->type], key);
  if (item->type == VALUE_ZSET) load_command_format(c, "%.17g", item->score);
  load_command_add(c, item->element);
  if (item->type == VALUE_HASH) load_command_add(c, item->value);
  return item->deadline_ms ? send_field_expiry(c, key, item) : send_if_full(c);
}

/* ---- streams --------------------------------------------------------------------------------------- */

static int send_entry(struct load_command *c, struct slice key, const struct stream_entry *entry) {
  begin(c, "XADD", key);
  add_id(c, entry->id);
  for (struct slice rest = entry->strings, string; stream_take_string(&rest, &string);) load_command_add(c, string);
  return load_command_send(c);
}

static int send_empty_stream(struct load_command *c, struct slice key) {
  static const char *const words[] = {"MAXLEN", "0", "0-1", "field", "value"};
  begin(c, "XADD", key);
  for (size_t i = 0; i < sizeof words / sizeof *words; i++) load_command_word(c, words[i]);
  return load_command_send(c);
}

static int send_state(struct load_value *v, struct slice key, const struct stream_state *state) {
  struct load_command *c = v->command;
  const int rc = v->has_entries ? DW_OK : send_empty_stream(c, key);
  if (rc) return rc;
  begin(c, "XSETID", key);
  add_id(c, state->last_id);
  load_command_word(c, "ENTRIESADDED");
  load_command_format(c, "%llu", (ull)state->entries_added);
  load_command_word(c, "MAXDELETEDID");
  add_id(c, state->max_deleted_id);
  return load_command_send(c);
}

static int send_group(struct load_command *c, struct slice key, const struct stream_group *group) {
  load_command_word(c, "XGROUP");
  begin(c, "CREATE", key);
  load_command_add(c, group->name);
  add_id(c, group->last_id);
  load_command_word(c, "ENTRIESREAD");
  load_command_format(c, "%lld", (long long)group->entries_read);
  return load_command_send(c);
}

static void begin_consumer(struct load_value *v, struct slice key, struct slice group, struct slice name) {
  begin(v->command, "DW.XRESTORE", key);
  load_command_add(v->command, group);
  load_command_add(v->command, name);
  load_command_format(v->command, "%lld", (long long)v->seen_ms);
}

static int add_pending(struct load_value *v, struct slice key, struct slice group, const struct stream_pending *p) {
  const uint64_t numbers[] = {p->id.ms, p->id.seq, p->delivered_ms, p->deliveries};
  uint8_t bytes[sizeof numbers];
  for (size_t i = 0; i < 4; i++) put_u64(bytes + 8 * i, numbers[i]);
  if (!v->command->argc) begin_consumer(v, key, group, p->consumer);
  load_command_add(v->command, (struct slice){bytes, sizeof bytes});
  return send_if_full(v->command);
}

/* ---- values ---------------------------------------------------------------------------------------- */

static int end_value(struct load_value *v, struct slice key, uint64_t deadline_ms, bool refused) {
  struct load_command *c = v->command;
  const bool begun = v->begun;
  *v = (struct load_value){.command = c};
  if (refused) c->argc = 0;
  const int rc = load_command_send(c);
  if (rc || !begun) return rc;
  if (refused) return send_delete(c, key);
  if (deadline_ms) {
    begin(c, "PEXPIREAT", key);
    load_command_format(c, "%llu", (ull)deadline_ms);
  }
  return load_command_send(c);
}

int load_value_item(struct load_value *v, struct slice key, uint64_t deadline_ms, const struct rdb_item *item) {
  struct load_command *c = v->command;
  if (item->kind == RDB_OMITTED) return DW_OK;
  if (item->kind == RDB_FUNCTION) return send_function(c, item->value);
  if (item->kind == RDB_STRING) return send_string(c, key, item->value, deadline_ms);
  if (item->kind == RDB_END || item->kind == RDB_REFUSED)
    return end_value(v, key, deadline_ms, item->kind == RDB_REFUSED);
  int rc = v->begun ? DW_OK : send_delete(c, key);
  v->begun = true;
  if (rc == DW_OK && item->kind != RDB_ELEMENT && item->kind != RDB_PENDING) rc = load_command_send(c);
  if (rc) return rc;
  switch (item->kind) {
  case RDB_ELEMENT: return add_element(c, key, item);
  case RDB_ENTRY: v->has_entries = true; return send_entry(c, key, &item->entry);
  case RDB_STATE: return send_state(v, key, &item->state);
  case RDB_GROUP: return send_group(c, key, &item->group);
  case RDB_PENDING: return add_pending(v, key, item->group.name, &item->pending);
  default:
    v->seen_ms = item->consumer.seen_ms;
    begin_consumer(v, key, item->group.name, item->consumer.name);
    return DW_OK;
  }
}

/* A stored collection passes through the RDB writer and reader, so that only the writer needs to walk each type. */
struct transfer {
  struct rdb_value reader;
  struct load_value value;
  struct slice key;
  uint64_t deadline_ms;
};

static int on_item(void *arg, const struct rdb_item *item) {
  struct transfer *t = arg;
  const int rc = load_value_item(&t->value, t->key, t->deadline_ms, item);
  return rc || item->kind != RDB_REFUSED ? rc : dw_fail(DW_UNSUPPORTED, "a %s cannot be sent", item->what);
}

static int drain(void *arg, struct buf *out) {
  struct transfer *t = arg;
  struct slice in = {out->data, out->len - 1}; /* keep a byte, so that the value ends only in load_collection */
  const int rc = rdb_value_feed(&t->reader, &in);
  buf_consume(out, out->len - 1 - in.n);
  return rc == RDB_MORE ? DW_OK : rc;
}

int load_collection(struct collection *c, struct slice key, load_send_fn send, void *arg) {
  struct load_command command = {.send = send, .arg = arg};
  struct transfer t = {{.sink = on_item, .arg = &t, .valkey = true}, {.command = &command}, key, c->deadline_ms};
  struct rdb_writer writer = {.drain = drain, .arg = &t};
  int rc = rdb_value_begin(&t.reader, (uint8_t)rdb_type_of(c));
  if (rc == DW_OK) rc = rdb_write_collection(&writer, c);
  if (rc == DW_OK) rc = rdb_value_feed(&t.reader, &(struct slice){writer.out.data, writer.out.len});
  rdb_value_free(&t.reader);
  buf_free(&writer.out);
  buf_free(&command.bytes);
  return rc;
}
