/* The RESP format of `dabbawal export`: commands that Redis 7.0 and dabbawal both accept, except that field TTLs need
 * Redis 7.4 or Valkey 9. It differs from what the
 * loader sends (load_value.h) only in consumers and pending entries, because Redis has no DW.XRESTORE. */
#include "engine/collections/encoding.h"
#include "replication/cli/export/export_format.h"
#include "replication/cli/export/record_text.h"

static struct slice slice_of(dw_bytes b) {
  return (struct slice){b.data, b.size};
}

static struct stream_id id_of(dw_stream_id id) {
  return (struct stream_id){id.ms, id.seq};
}

static int append(void *arg, const uint8_t *command, size_t n) {
  return buf_append(arg, command, n);
}

static int write_command(struct export_writer *w, const char *name, const char *argument) {
  load_command_word(&w->command, name);
  load_command_word(&w->command, argument);
  return load_command_send(&w->command);
}

static int write_consumer(struct export_writer *w, const dw_change *c) {
  load_command_word(&w->command, "XGROUP");
  load_command_word(&w->command, "CREATECONSUMER");
  load_command_add(&w->command, slice_of(c->key));
  load_command_add(&w->command, slice_of(c->group));
  load_command_add(&w->command, slice_of(c->consumer));
  return load_command_send(&w->command);
}

/* XCLAIM ignores an ID that is not in the stream. */
static int write_pending(struct export_writer *w, const dw_change *c) {
  const struct number_text id = record_id(c->id), time = record_unsigned(c->seen_ms),
                           n = record_unsigned(c->deliveries);
  const char *const words[] = {"0", id.text, "TIME", time.text, "RETRYCOUNT", n.text, "FORCE", "JUSTID"};
  w->doubtful_pending += !w->value.has_entries || stream_id_compare(id_of(c->id), id_of(w->first_id)) < 0 ||
                         stream_id_compare(id_of(c->id), id_of(w->collection.max_deleted_id)) <= 0;
  load_command_word(&w->command, "XCLAIM");
  load_command_add(&w->command, slice_of(c->key));
  load_command_add(&w->command, slice_of(c->group));
  load_command_add(&w->command, slice_of(c->consumer));
  for (size_t i = 0; i < sizeof words / sizeof *words; i++) load_command_word(&w->command, words[i]);
  return load_command_send(&w->command);
}

static int make_entry(struct export_writer *w, const dw_change *c, struct rdb_item *item) {
  int rc = DW_OK;
  w->scratch.len = 0;
  for (size_t i = 0; rc == DW_OK && i < c->field_count; i++) {
    rc = stream_append_string(&w->scratch, slice_of(c->fields[i].name));
    if (rc == DW_OK) rc = stream_append_string(&w->scratch, slice_of(c->fields[i].value));
  }
  if (!w->value.has_entries) w->first_id = c->id;
  item->kind = RDB_ENTRY;
  item->entry = (struct stream_entry){id_of(c->id), buf_slice(&w->scratch), 2 * c->field_count};
  return rc;
}

static int write_item(struct export_writer *w, const dw_change *c) {
  struct rdb_item item = {.kind = c->kind == DW_CHANGE_STRING ? RDB_STRING : RDB_ELEMENT,
                          .type = (uint8_t)c->type,
                          .element = slice_of(c->type == DW_TYPE_LIST ? c->value : c->field),
                          .value = slice_of(c->value),
                          .score = c->score,
                          .deadline_ms = c->field_deadline_ms};
  int rc = DW_OK;
  if (c->kind == DW_CHANGE_COLLECTION) {
    item.kind = RDB_STATE;
    item.state = (struct stream_state){id_of(c->id), id_of(c->max_deleted_id), c->entries_added};
  } else if (c->kind == DW_CHANGE_STREAM_GROUP) {
    item.kind = RDB_GROUP;
    item.group = (struct stream_group){slice_of(c->group), id_of(c->id), c->entries_read, 0, 0};
  } else if (c->type == DW_TYPE_STREAM) {
    rc = make_entry(w, c, &item);
  }
  return rc ? rc : load_value_item(&w->value, slice_of(c->key), c->deadline_ms, &item);
}

static int write_resp(struct export_writer *w, const dw_change *c) {
  const int rc = c->database == w->database ? DW_OK : write_command(w, "SELECT", record_unsigned(c->database).text);
  if (rc) return rc;
  w->database = c->database;
  w->records++;
  if (c->kind == DW_CHANGE_STREAM_CONSUMER) return write_consumer(w, c);
  return c->kind == DW_CHANGE_STREAM_PENDING ? write_pending(w, c) : write_item(w, c);
}

static int end_collection(struct export_writer *w) {
  return load_value_item(&w->value, slice_of(w->collection.key), w->collection.deadline_ms,
                         &(struct rdb_item){.kind = RDB_END});
}

static int begin_resp(struct export_writer *w, const dw_change *c) {
  (void)c;
  w->command = (struct load_command){.send = append, .arg = &w->out};
  w->value.command = &w->command;
  const int rc = write_command(w, "ECHO", "dabbawal-export-begin");
  if (rc || !w->libraries.len) return rc;
  load_command_word(&w->command, "FUNCTION");
  load_command_word(&w->command, "RESTORE");
  load_command_add(&w->command, buf_slice(&w->libraries));
  load_command_word(&w->command, "REPLACE");
  return load_command_send(&w->command);
}

/* Ending in database 0 lets exports be concatenated. An export of only that database has no SELECT, which Redis Cluster
 * and many proxies would refuse. */
static int end_resp(struct export_writer *w, const dw_change *c) {
  const int rc = w->database ? write_command(w, "SELECT", "0") : DW_OK;
  (void)c;
  return rc ? rc : write_command(w, "ECHO", "dabbawal-export-end");
}

/* An unknown command makes `redis-cli --pipe` fail too. */
const struct export_format export_resp = {"resp",         begin_resp, write_resp,
                                          end_collection, end_resp,   "*1\r\n$29\r\nDABBAWAL-EXPORT-IS-INCOMPLETE\r\n"};
