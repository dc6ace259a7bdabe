/* Loads the CSV and JSON Lines files of `dabbawal export` (replication/cli/export/README.md). See records.h.
 *
 * Each record becomes an item for load_value.h. The key of the latest record is in the parser's `key`. */
#include <math.h>
#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "replication/cli/load/load_parse.h"
#include "wal/base/status.h"
#include "wal/format.h"

typedef unsigned long long ull;

static const char *const column_names[EXPORT_COLUMNS] = {"db",    "key",   "type",  "expires_ms", "id",
                                                         "field", "value", "group", "consumer",   "encoding"};

static const struct record_type {
  const char *name;
  enum rdb_item_kind kind;
  uint8_t type;
  const char *members[5]; /* the JSON members for the columns EXPORT_ID to EXPORT_CONSUMER */
} record_types[] = {
    {"string", RDB_STRING, VALUE_BYTES, {NULL, NULL, "value"}},
    {"hash", RDB_ELEMENT, VALUE_HASH, {"field_expires_ms", "field", "value"}},
    {"list", RDB_ELEMENT, VALUE_LIST, {NULL, NULL, "value"}},
    {"set", RDB_ELEMENT, VALUE_SET, {NULL, "member"}},
    {"zset", RDB_ELEMENT, VALUE_ZSET, {NULL, "member", "score"}},
    {"stream", RDB_ENTRY, VALUE_STREAM, {"id", "fields"}},
    {"stream-state", RDB_STATE, VALUE_STREAM, {"id", "max_deleted_id", "entries_added"}},
    {"stream-group", RDB_GROUP, VALUE_STREAM, {"id", NULL, "entries_read", "group"}},
    {"stream-consumer", RDB_CONSUMER, VALUE_STREAM, {NULL, NULL, "seen_ms", "group", "consumer"}},
    {"stream-pending", RDB_PENDING, VALUE_STREAM, {"id", "delivered_ms", "deliveries", "group", "consumer"}},
};

static const struct record_type *find_type(struct slice name) {
  for (size_t i = 0; i < sizeof record_types / sizeof *record_types; i++)
    if (cell_is(name, record_types[i].name)) return &record_types[i];
  return NULL;
}

/* ---- cells to items -------------------------------------------------------------------------------- */

static bool parse_id(struct slice s, struct stream_id *id) {
  const uint8_t *dash = s.n ? memchr(s.data, '-', s.n) : NULL;
  const size_t at = dash ? (size_t)(dash - s.data) : 0;
  return dash && cell_number((struct slice){s.data, at}, &id->ms) &&
         cell_number((struct slice){dash + 1, s.n - at - 1}, &id->seq);
}

static bool parse_score(struct slice s, double *score) {
  char text[64] = "", *end;
  if (!s.n || s.n >= sizeof text) return false;
  memcpy(text, s.data, s.n);
  *score = strtod(text, &end);
  return end == text + s.n && !isnan(*score);
}

/* Some of a stream's numbers are signed, and may be printed either way. */
static bool parse_integer(struct slice s, uint64_t *number) {
  const bool negative = s.n && s.data[0] == '-';
  if (!cell_number(negative ? (struct slice){s.data + 1, s.n - 1} : s, number)) return false;
  if (negative) *number = 0 - *number;
  return true;
}

static bool parse_item(const struct record_type *type, const struct slice *cells, struct rdb_item *item) {
  const struct slice id = cells[EXPORT_ID], field = cells[EXPORT_FIELD], value = cells[EXPORT_VALUE];
  uint64_t entries_read;
  *item = (struct rdb_item){.kind = type->kind, .type = type->type, .value = value};
  item->element = type->type == VALUE_LIST ? value : field;
  item->group.name = cells[EXPORT_GROUP];
  switch (type->kind) {
  case RDB_ENTRY: return parse_id(id, &item->entry.id);
  case RDB_STATE:
    return parse_id(id, &item->state.last_id) && parse_id(field, &item->state.max_deleted_id) &&
           cell_number(value, &item->state.entries_added);
  case RDB_GROUP:
    if (!parse_integer(value, &entries_read)) return false;
    item->group.entries_read = (int64_t)entries_read;
    return parse_id(id, &item->group.last_id);
  case RDB_CONSUMER: item->consumer.name = cells[EXPORT_CONSUMER]; return parse_integer(value, &item->consumer.seen_ms);
  case RDB_PENDING:
    item->pending.consumer = cells[EXPORT_CONSUMER];
    return parse_id(id, &item->pending.id) && parse_integer(field, &item->pending.delivered_ms) &&
           parse_integer(value, &item->pending.deliveries);
  default:
    if (type->type == VALUE_HASH && id.n) return cell_number(id, &item->deadline_ms) && item->deadline_ms;
    return type->type != VALUE_ZSET || parse_score(value, &item->score);
  }
}

/* ---- items to commands ----------------------------------------------------------------------------- */

static int send_item(struct load_parser *p, const struct rdb_item *item) {
  return load_value_item(&p->records.export.value, buf_slice(&p->key), p->records.export.deadline_ms, item);
}

static int end_entry(struct load_parser *p) {
  struct load_records *r = &p->records;
  if (!r->export.entry.string_count) return DW_OK;
  struct rdb_item item = {.kind = RDB_ENTRY, .type = VALUE_STREAM, .entry = r->export.entry};
  item.entry.strings = buf_slice(&r->export.strings);
  r->export.entry.string_count = r->export.strings.len = 0;
  return send_item(p, &item);
}

static int end_key(struct load_parser *p) {
  const int rc = end_entry(p);
  p->records.export.has_key = p->records.export.has_consumer = false;
  return rc ? rc : send_item(p, &(struct rdb_item){.kind = RDB_END});
}

static int begin_key(struct load_parser *p, unsigned db, struct slice key) {
  struct load_records *r = &p->records;
  bool found = false;
  int rc = end_key(p);
  if (rc == DW_OK && !p->options.allow_duplicates) rc = key_set_add(&r->seen, db, key, &found);
  if (rc) return rc;
  if (found)
    return load_stop(p,
                     "the key '%s' has appeared before, but the lines of a key must be consecutive; use "
                     "--allow-duplicates to let the later lines replace it",
                     cell_show(key).text);
  p->keys.len = p->key.len = 0;
  if (db != p->database) {
    p->database = db;
    load_command_word(&r->command, "SELECT");
    load_command_format(&r->command, "%u", db);
    rc = load_command_send(&r->command);
  }
  if (rc == DW_OK) rc = buf_splice(&p->key, 0, 0, (const struct slice[]){p->options.prefix, key}, 2);
  r->export.has_key = rc == DW_OK;
  return rc ? rc : load_keys_add(&p->keys, db, buf_slice(&p->key));
}

static int select_key(struct load_parser *p, const struct record_type *type, const struct slice *cells) {
  struct load_records *r = &p->records;
  const struct slice key = cells[EXPORT_KEY], expires = cells[EXPORT_EXPIRES];
  const size_t prefix = p->options.prefix.n;
  uint64_t db = 0, deadline_ms = 0;
  if (cells[EXPORT_DB].n && (!cell_number(cells[EXPORT_DB], &db) || db >= DATABASES))
    return load_stop(p, "the database '%s' is not a number from 0 to %u", cell_show(cells[EXPORT_DB]).text,
                     DATABASES - 1);
  if (expires.n && (!cell_number(expires, &deadline_ms) || !deadline_ms))
    return load_stop(p, "expires_ms '%s' is not a Unix time in milliseconds", cell_show(expires).text);
  if (r->export.has_key && db == p->database && r->export.type == type->type && type->kind != RDB_STRING &&
      slice_equal(key, (struct slice){p->key.data + prefix, p->key.len - prefix}))
    return deadline_ms == r->export.deadline_ms ? DW_OK : load_stop(p, "expires_ms differs from the previous line");
  const int rc = begin_key(p, (unsigned)db, key);
  r->export.type = type->type;
  r->export.deadline_ms = deadline_ms;
  return rc;
}

/* load_value.h adds a pending entry to the latest consumer, whatever the entry's own names are. */
static int check_consumer(struct load_parser *p, enum rdb_item_kind kind, const struct slice *cells) {
  struct load_records *r = &p->records;
  if (kind == RDB_PENDING)
    return r->export.has_consumer && slice_equal(cells[EXPORT_GROUP], buf_slice(&r->export.group)) &&
                   slice_equal(cells[EXPORT_CONSUMER], buf_slice(&r->export.consumer))
               ? DW_OK
               : load_stop(p, "a stream-pending record must follow its stream-consumer record");
  r->export.has_consumer = kind == RDB_CONSUMER;
  if (kind != RDB_CONSUMER) return DW_OK;
  const int rc = buf_splice(&r->export.group, 0, r->export.group.len, &cells[EXPORT_GROUP], 1);
  return rc ? rc : buf_splice(&r->export.consumer, 0, r->export.consumer.len, &cells[EXPORT_CONSUMER], 1);
}

/* `counted` is false for the further fields of a stream entry that is a single record. */
static int load_record(struct load_parser *p, const struct record_type *type, const struct slice *cells, bool counted) {
  struct load_records *r = &p->records;
  struct rdb_item item;
  if (r->export.ended) return load_stop(p, "there is a record after the end of the export");
  if (!parse_item(type, cells, &item)) return load_stop(p, "the %s record has an invalid number or ID", type->name);
  int rc = select_key(p, type, cells);
  if (rc == DW_OK) rc = check_consumer(p, type->kind, cells);
  if (rc == DW_OK && (type->kind != RDB_ENTRY || stream_id_compare(item.entry.id, r->export.entry.id)))
    rc = end_entry(p);
  if (rc) return rc;
  r->export.count += counted;
  r->export.unsent += counted;
  if (type->kind != RDB_ENTRY) return send_item(p, &item);
  if (r->export.strings.len > ROW_MAX_BYTES) return load_stop(p, "the stream entry is larger than 256 MiB");
  r->export.entry.id = item.entry.id;
  r->export.entry.string_count += 2;
  rc = stream_append_string(&r->export.strings, cells[EXPORT_FIELD]);
  return rc ? rc : stream_append_string(&r->export.strings, cells[EXPORT_VALUE]);
}

/* ---- the first and the last line ------------------------------------------------------------------- */

static int truncated(struct load_parser *p) {
  return load_stop(p, "the export is truncated: it ends after %llu records, without its last line",
                   (ull)p->records.export.count);
}

int load_export_begin(struct load_parser *p, bool has_marker) {
  struct load_records *r = &p->records;
  if (load_chooses_columns(&p->options) || p->options.ttl_ms)
    return load_stop(p, "this is an export, so --key, --value, --hash and --ttl cannot be used");
  if (r->export.open) return truncated(p);
  const int rc = end_key(p);
  key_set_free(&r->seen);
  r->is_export = true;
  r->export.open = has_marker;
  r->export.ended = false;
  r->export.count = 0;
  return rc;
}

static int last_line(struct load_parser *p, struct slice count) {
  struct load_records *r = &p->records;
  uint64_t expected;
  const int rc = end_key(p);
  r->export.open = false;
  r->export.ended = true;
  if (rc || (cell_number(count, &expected) && expected == r->export.count)) return rc;
  return load_stop(p, "the export was written with %s records, but has %llu; lines are missing or were added",
                   cell_show(count).text, (ull)r->export.count);
}

int load_export_end(struct load_parser *p) {
  return p->records.export.open ? truncated(p) : end_key(p);
}

int load_export_abandon(struct load_parser *p, int rc) {
  struct load_records *r = &p->records;
  if (!r->export.has_key || !r->export.value.begun) return rc;
  char why[400], key[LOAD_KEY_TEXT_BYTES];
  dw_error_copy(why, sizeof why);
  load_key_text(key, p->database, buf_slice(&p->key));
  load_warn(p, NULL, "interrupts the key %s, which is deleted because it may be incomplete", key);
  const int sent = send_item(p, &(struct rdb_item){.kind = RDB_REFUSED});
  return sent ? sent : dw_fail(rc, "%s", why);
}

/* ---- CSV ------------------------------------------------------------------------------------------- */

bool load_export_is_header(const struct csv_row *row) {
  for (size_t i = 0; row->width == EXPORT_COLUMNS && i < EXPORT_COLUMNS; i++)
    if (!cell_is(cell_trim(row->cells[i]), column_names[i])) return false;
  return row->width == EXPORT_COLUMNS;
}

/* Applies a word of the encoding column, such as "key:base64". */
static int decode_cell(struct load_parser *p, struct slice word, struct slice *cells) {
  for (size_t i = 0; i < EXPORT_ENCODING; i++) {
    const size_t n = strlen(column_names[i]);
    if (word.n <= n || memcmp(word.data, column_names[i], n) != 0) continue;
    const struct slice how = {word.data + n, word.n - n};
    struct buf *memory = &p->records.export.decoded[i];
    if (cell_is(how, ":apostrophe") && cells[i].n && cells[i].data[0] == '\'') {
      cells[i] = (struct slice){cells[i].data + 1, cells[i].n - 1};
      return DW_OK;
    }
    if (cell_is(how, ":base64")) {
      struct buf decoded = {0}; /* the cell may point into `memory`, if the word is repeated */
      const int rc = load_base64(p, cells[i], &decoded);
      buf_free(memory);
      *memory = decoded;
      cells[i] = buf_slice(memory);
      return rc;
    }
  }
  return load_stop(p, "the encoding '%s' is unknown or does not match its cell", cell_show(word).text);
}

int load_export_csv(struct load_parser *p, const struct csv_row *row) {
  p->records.line = row->line;
  if (load_export_is_header(row)) return load_export_begin(p, true);
  const bool fits = row->count >= EXPORT_COLUMNS && row->width <= EXPORT_COLUMNS;
  if (fits && cell_is(row->cells[EXPORT_TYPE], "end")) return last_line(p, row->cells[EXPORT_VALUE]);
  if (!row->ended && p->records.export.open) return truncated(p); /* the row may have lost its encoding */
  if (!fits) return load_stop(p, "the row has %zu cells, but an export has %d columns", row->count, EXPORT_COLUMNS);
  const char *why = load_check_encoding(p, row->encodings);
  if (why) return load_stop(p, "%s", why);
  struct slice cells[EXPORT_COLUMNS];
  memcpy(cells, row->cells, sizeof cells);
  const struct slice words = cells[EXPORT_ENCODING];
  for (size_t at = 0, end; at < words.n; at = end + 1) {
    for (end = at; end < words.n && words.data[end] != ' ';) end++;
    const int rc = decode_cell(p, (struct slice){words.data + at, end - at}, cells);
    if (rc) return rc;
  }
  const struct record_type *type = find_type(cells[EXPORT_TYPE]);
  return type ? load_record(p, type, cells, true)
              : load_stop(p, "the type '%s' is unknown", cell_show(cells[EXPORT_TYPE]).text);
}

/* ---- JSON Lines ------------------------------------------------------------------------------------ */

static struct slice text_of(const struct json_items *object, const char *name, const char *otherwise) {
  const struct json_item *item = json_find(object, cell_of(name));
  return item && item->first != 'n' ? item->text : cell_of(otherwise);
}

static const char *member_name(const struct record_type *type, size_t column) {
  return column < EXPORT_ID ? column_names[column] : type->members[column - EXPORT_ID];
}

static bool is_required(const struct record_type *type, size_t column) {
  return column == EXPORT_KEY || column > EXPORT_ID || (column == EXPORT_ID && type->type != VALUE_HASH);
}

bool load_export_is_record(const struct json_items *object) {
  const struct record_type *type = find_type(text_of(object, "type", "string"));
  size_t known = 0;
  for (size_t i = 0; type && i < EXPORT_ENCODING; i++) {
    if (!member_name(type, i)) continue;
    if (json_find(object, cell_of(member_name(type, i))))
      known++;
    else if (is_required(type, i))
      return false;
  }
  return known > 2 && known == object->count;
}

static int json_marker(struct load_parser *p, const struct json_items *object, struct slice marker) {
  if (cell_is(marker, "end")) return last_line(p, text_of(object, "records", "?"));
  if (cell_is(marker, "export") && cell_is(text_of(object, "version", ""), "1")) return load_export_begin(p, true);
  return load_stop(p, "this kind of export is unknown; load it with the release of dabbawal that wrote it");
}

static int json_entry(struct load_parser *p, const struct record_type *type, const struct json_item *fields,
                      struct slice *cells) {
  struct json_items *list = &p->records.json.list;
  struct buf *memory = p->records.export.decoded;
  int rc = fields->first == '[' ? json_split(list, fields->text) : DW_OK;
  if (rc == DW_OK && (fields->first != '[' || !list->count || list->count % 2))
    return load_stop(p, "'fields' is not an array of fields and values");
  for (size_t i = 0; rc == DW_OK && i < list->count; i += 2) {
    rc = load_json_bytes(p, &list->items[i], &memory[EXPORT_FIELD], &cells[EXPORT_FIELD]);
    if (rc == DW_OK) rc = load_json_bytes(p, &list->items[i + 1], &memory[EXPORT_VALUE], &cells[EXPORT_VALUE]);
    if (rc == DW_OK) rc = load_record(p, type, cells, i == 0);
  }
  return rc;
}

int load_export_json(struct load_parser *p, const struct json_items *object) {
  const struct json_item *marker = json_find(object, cell_of("dabbawal"));
  if (marker) return json_marker(p, object, marker->text);
  struct slice cells[EXPORT_COLUMNS] = {[EXPORT_DB] = text_of(object, "db", ""),
                                        [EXPORT_TYPE] = text_of(object, "type", "string"),
                                        [EXPORT_EXPIRES] = text_of(object, "expires_ms", "")};
  const struct record_type *type = find_type(cells[EXPORT_TYPE]);
  if (!type) return load_stop(p, "the type '%s' is unknown", cell_show(cells[EXPORT_TYPE]).text);
  for (size_t i = 0; i < EXPORT_ENCODING; i++) {
    const char *name = i == EXPORT_KEY || i >= EXPORT_ID ? member_name(type, i) : NULL;
    if (!name) continue;
    const struct json_item *item = json_find(object, cell_of(name));
    const bool is_missing = !item || item->first == 'n';
    if (is_missing && is_required(type, i)) return load_stop(p, "the %s record has no '%s'", type->name, name);
    if (is_missing) continue;
    const int rc = load_json_bytes(p, item, &p->records.export.decoded[i], &cells[i]);
    if (rc) return rc;
  }
  if (type->kind == RDB_ENTRY) return json_entry(p, type, json_find(object, cell_of("fields")), cells);
  return load_record(p, type, cells, true);
}
