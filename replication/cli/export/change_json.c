/* See change_json.h. The lines are written directly, because cJSON would round 64-bit numbers and copy each value. */
#include "replication/cli/export/change_json.h"

#include <math.h>
#include <stdio.h>

#include "replication/cli/export/record_text.h"
#include "replication/failover/etcd_json.h"

/* ---- values ---------------------------------------------------------------------------------------- */

/* Returns the escape sequence for the character at `text`, or NULL. Some line readers also split at U+2028 and U+2029.
 */
static const char *escape_of(const char *text) {
  switch (text[0]) {
  case '"': return "\\\"";
  case '\\': return "\\\\";
  case '\t': return "\\t";
  case '\n': return "\\n";
  case '\r': return "\\r";
  case '\xe2': return text[1] != '\x80' ? NULL : text[2] == '\xa8' ? "\\u2028" : text[2] == '\xa9' ? "\\u2029" : NULL;
  default: return NULL;
  }
}

static void write_escaped(struct line *l, const char *text, size_t n) {
  size_t start = 0;
  for (size_t i = 0; i < n; i++) {
    const char *escape = escape_of(text + i);
    if (!escape) continue;
    line_bytes(l, text + start, i - start);
    line_text(l, escape);
    start = i + (escape[1] == 'u' ? 3 : 1);
  }
  if (start < n) line_bytes(l, text + start, n - start);
}

void change_json_bytes(struct line *l, dw_bytes b) {
  const bool text = record_is_text(b);
  line_text(l, text ? "\"" : "{\"base64\":\"");
  if (text)
    write_escaped(l, b.data, b.size);
  else if (!l->rc)
    l->rc = base64_encode(l->out, b.data, b.size);
  line_text(l, text ? "\"" : "\"}");
}

/* ---- members --------------------------------------------------------------------------------------- */

static void add_name(struct line *l, const char *name) {
  line_text(l, !l->rc && l->out->data[l->out->len - 1] == '{' ? "\"" : ",\"");
  line_text(l, name);
  line_text(l, "\":");
}

static void add_literal(struct line *l, const char *name, const char *json) {
  add_name(l, name);
  line_text(l, json);
}

static void add_number(struct line *l, const char *name, uint64_t v) {
  add_literal(l, name, record_unsigned(v).text);
}

static void add_bytes(struct line *l, const char *name, dw_bytes b) {
  add_name(l, name);
  change_json_bytes(l, b);
}

static void add_string(struct line *l, const char *name, const char *text) {
  add_bytes(l, name, (dw_bytes){text, strlen(text)});
}

/* ---- the data of a change -------------------------------------------------------------------------- */

static void add_key(struct line *l, const dw_change *c, const char *type) {
  add_number(l, "db", c->database);
  add_bytes(l, "key", c->key);
  if (type) add_string(l, "type", type);
  if (c->deadline_ms) add_number(l, "expires_ms", c->deadline_ms);
}

static void add_stream_state(struct line *l, const dw_change *c) {
  add_string(l, "id", record_id(c->id).text);
  add_string(l, "max_deleted_id", record_id(c->max_deleted_id).text);
  add_number(l, "entries_added", c->entries_added);
}

static void add_fields(struct line *l, const dw_change *c) {
  add_literal(l, "fields", "[");
  for (size_t i = 0; i < c->field_count; i++) {
    if (i) line_text(l, ",");
    change_json_bytes(l, c->fields[i].name);
    line_text(l, ",");
    change_json_bytes(l, c->fields[i].value);
  }
  line_text(l, "]");
}

/* Adds the members that tell a record from the others of its key. */
static void add_identity(struct line *l, const dw_change *c) {
  if (c->kind == DW_CHANGE_ELEMENT) {
    if (c->type == DW_TYPE_HASH) add_bytes(l, "field", c->field);
    if (c->type == DW_TYPE_SET || c->type == DW_TYPE_ZSET) add_bytes(l, "member", c->field);
    if (c->type == DW_TYPE_STREAM) add_string(l, "id", record_id(c->id).text);
  } else if (c->kind != DW_CHANGE_STRING && c->kind != DW_CHANGE_COLLECTION) {
    add_bytes(l, "group", c->group);
    if (c->kind == DW_CHANGE_STREAM_CONSUMER) add_bytes(l, "consumer", c->consumer);
    if (c->kind == DW_CHANGE_STREAM_PENDING) add_string(l, "id", record_id(c->id).text);
  }
}

static void add_content(struct line *l, const dw_change *c) {
  if (c->kind == DW_CHANGE_COLLECTION) {
    add_stream_state(l, c);
  } else if (c->kind == DW_CHANGE_STREAM_GROUP) {
    add_string(l, "id", record_id(c->id).text);
    add_literal(l, "entries_read", record_signed(c->entries_read).text);
  } else if (c->kind == DW_CHANGE_STREAM_CONSUMER) {
    add_number(l, "seen_ms", c->seen_ms);
  } else if (c->kind == DW_CHANGE_STREAM_PENDING) {
    add_bytes(l, "consumer", c->consumer);
    add_number(l, "delivered_ms", c->seen_ms);
    add_number(l, "deliveries", c->deliveries);
  } else if (c->type == DW_TYPE_STREAM) {
    add_fields(l, c);
  } else if (c->type == DW_TYPE_ZSET) {
    (isinf(c->score) ? add_string : add_literal)(l, "score", record_score(c->score).text);
  } else if (c->type != DW_TYPE_SET) {
    add_bytes(l, "value", c->value);
    if (c->field_deadline_ms) add_number(l, "field_expires_ms", c->field_deadline_ms);
  }
}

static void add_record(struct line *l, const dw_change *c) {
  add_key(l, c, record_type_name(c));
  add_identity(l, c);
  if (!(c->flags & DW_CHANGE_REMOVED)) add_content(l, c);
}

static int write_line(struct buf *out, const dw_change *c, void (*add)(struct line *, const dw_change *)) {
  const size_t before = out->len;
  struct line l = {out, DW_OK};
  line_text(&l, "{");
  add(&l, c);
  line_text(&l, "}\n");
  if (l.rc) out->len = before;
  return l.rc;
}

int record_json(struct buf *out, const dw_change *c) {
  return write_line(out, c, add_record);
}

/* ---- lines of the feed ----------------------------------------------------------------------------- */

static const char *const actions[] = {[DW_CHANGE_STRING] = "put",
                                      [DW_CHANGE_DELETE] = "delete",
                                      [DW_CHANGE_DELETE_RANGE] = "delete-range",
                                      [DW_CHANGE_COLLECTION] = "collection",
                                      [DW_CHANGE_RENAME] = "rename",
                                      [DW_CHANGE_ELEMENT] = "put",
                                      [DW_CHANGE_STREAM_GROUP] = "put",
                                      [DW_CHANGE_STREAM_CONSUMER] = "put",
                                      [DW_CHANGE_STREAM_PENDING] = "put",
                                      [DW_CHANGE_COMMIT] = "commit",
                                      [DW_CHANGE_PROGRESS] = "progress",
                                      [DW_CHANGE_SNAPSHOT_BEGIN] = "snapshot-begin",
                                      [DW_CHANGE_SNAPSHOT_END] = "snapshot-end",
                                      [DW_CHANGE_FAILOVER] = "failover",
                                      [DW_CHANGE_SKIPPED] = "skipped"};

static void add_origin(struct line *l, const dw_change *c) {
  char text[DW_POSITION_BYTES];
  if (c->operation && *c->operation) add_string(l, "op", c->operation);
  add_number(l, "lsn", c->lsn);
  if (c->time_ms) add_number(l, "time_ms", c->time_ms);
  if (c->node_id) {
    snprintf(text, sizeof text, "{\"node\":\"%llu\",\"user\":%u}", (unsigned long long)c->node_id, c->user_id);
    add_literal(l, "writer", text);
  }
  if (c->position) add_string(l, "position", dw_position_format(c->position, text));
}

static void add_collection(struct line *l, const dw_change *c) {
  add_key(l, c, record_key_type_name(c->type));
  add_number(l, "count", c->count);
  if (c->flags & DW_CHANGE_RESET) add_literal(l, "reset", "true");
  if (c->flags & DW_CHANGE_AHEAD) add_number(l, "exact_at", c->exact_at);
  if (c->type == DW_TYPE_STREAM) add_stream_state(l, c);
}

static void add_change(struct line *l, const dw_change *c) {
  add_string(l, "action", c->flags & DW_CHANGE_REMOVED ? "remove" : actions[c->kind]);
  add_origin(l, c);
  switch (c->kind) {
  case DW_CHANGE_COMMIT:
  case DW_CHANGE_PROGRESS:
  case DW_CHANGE_SNAPSHOT_BEGIN:
  case DW_CHANGE_SNAPSHOT_END:
  case DW_CHANGE_FAILOVER:
  case DW_CHANGE_SKIPPED: return;
  case DW_CHANGE_DELETE:
    add_key(l, c, c->type == DW_TYPE_STRING ? NULL : record_key_type_name(c->type));
    if (c->flags & DW_CHANGE_AHEAD) add_number(l, "exact_at", c->exact_at);
    return;
  case DW_CHANGE_DELETE_RANGE:
    add_key(l, c, NULL);
    add_bytes(l, "end", c->value);
    return;
  case DW_CHANGE_RENAME:
    add_key(l, c, record_key_type_name(c->type));
    add_number(l, "old_db", c->old_database);
    add_bytes(l, "old_key", c->old_key);
    return;
  case DW_CHANGE_COLLECTION: add_collection(l, c); break;
  default: add_record(l, c);
  }
  if (c->type == DW_TYPE_LIST) add_literal(l, "list_position", record_signed(c->list_position).text);
  if (c->flags & DW_CHANGE_UNCHANGED) add_literal(l, "unchanged", "true");
  if (c->flags & DW_CHANGE_AHEAD && c->kind == DW_CHANGE_STRING) add_number(l, "exact_at", c->exact_at);
}

int change_json(struct buf *out, const dw_change *c) {
  return (size_t)c->kind < sizeof actions / sizeof *actions ? write_line(out, c, add_change) : DW_OK;
}
