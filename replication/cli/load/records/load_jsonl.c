/* The `jsonl` input format: one JSON object on each line. The first object decides how all are read. See records.h. */
#include "engine/collections/encoding.h"
#include "replication/cli/load/load_parse.h"
#include "wal/base/status.h"

static const struct json_item *member(const struct json_items *object, const char *name) {
  return json_find(object, cell_of(name));
}

int load_json_bytes(struct load_parser *p, const struct json_item *item, struct buf *memory, struct slice *bytes) {
  struct json_items *wrapper = &p->records.json.wrapper;
  *bytes = item->text;
  if (item->first != '{') return DW_OK;
  int rc = json_split(wrapper, item->text);
  if (rc || wrapper->count != 1 || !member(wrapper, "base64") || wrapper->items->first != '"') return rc;
  rc = load_base64(p, wrapper->items->text, memory);
  *bytes = buf_slice(memory);
  return rc;
}

static struct slice key_name(const struct load_options *o, size_t i) {
  return o->key_count ? o->keys[i] : cell_of("key");
}

static int begin_file(struct load_parser *p, const struct json_items *object) {
  const struct load_options *o = &p->options;
  struct load_records *r = &p->records;
  r->json.begun = true;
  const struct json_item *marker = member(object, "dabbawal");
  if (marker && cell_is(marker->text, "export")) return load_export_begin(p, false);
  if (!load_chooses_columns(o) && member(object, "action") && (member(object, "lsn") || member(object, "position")))
    return load_stop(p, "this is the output of dabbawal feed, which cannot be loaded; use dabbawal export instead");
  if (!load_chooses_columns(o) && load_export_is_record(object)) {
    load_warn(p, NULL, "is not the first line of an export, so the file cannot be checked for completeness");
    return load_export_begin(p, false);
  }
  if (!o->key_count && !member(object, "key"))
    return load_stop(p, "the object has no member 'key'; name the member that holds the key with --key");
  r->json.pairs = !load_chooses_columns(o) && object->count == 2 && member(object, "value");
  if (o->value.n || o->hash || r->json.pairs || !member(object, "value")) return DW_OK;
  return load_stop(p, "cannot tell what to store; use --value value for that member, --value . for the whole line, or "
                      "--hash");
}

/* Reports a member that is absent or null. */
static int skip_missing(struct load_parser *p, struct slice name, const struct json_item *item) {
  return load_skip(p, item ? "the member '%s' is null" : "the object has no member '%s'", cell_show(name).text);
}

static int load_pair(struct load_parser *p, const struct json_items *object) {
  struct buf *memory = p->records.export.decoded;
  const struct json_item *key = member(object, "key"), *value = member(object, "value");
  if (!key || key->first == 'n') return skip_missing(p, cell_of("key"), key);
  if (!value || value->first == 'n') return skip_missing(p, cell_of("value"), value);
  if (object->count > 2)
    return load_skip(p, "the object has members other than 'key' and 'value'; use --value value to ignore them");
  struct slice key_bytes, value_bytes;
  int rc = load_json_bytes(p, key, &memory[EXPORT_KEY], &key_bytes);
  if (rc == DW_OK) rc = load_json_bytes(p, value, &memory[EXPORT_VALUE], &value_bytes);
  return rc ? rc : load_row(p, &key_bytes, 1, value_bytes);
}

static int add_fields(struct load_parser *p, const struct json_items *object) {
  int rc = DW_OK;
  for (const struct json_item *item = object->items; rc == DW_OK && item < object->items + object->count; item++)
    if (item->first == 'n')
      load_warn(p, &p->records.told_null, "has null in '%s'; null members are left out of hashes",
                cell_show(item->name).text);
    else
      rc = load_add_field(p, item->name, item->text);
  return rc;
}

static int load_object(struct load_parser *p, const struct json_items *object, struct slice line) {
  const struct load_options *o = &p->options;
  const size_t parts = o->key_count ? o->key_count : 1;
  struct slice key[KEY_COLUMNS_MAX];
  for (size_t i = 0; i < parts; i++) {
    const struct json_item *item = json_find(object, key_name(o, i));
    if (!item || item->first == 'n') return skip_missing(p, key_name(o, i), item);
    if (item->first == '{' || item->first == '[')
      return load_skip(p, "the key '%s' is not a string or a number", cell_show(item->text).text);
    key[i] = item->text;
  }
  if (o->hash) {
    const int rc = add_fields(p, object);
    return rc ? rc : load_row(p, key, parts, cell_of(""));
  }
  if (!o->value.n || cell_is(o->value, ".")) return load_row(p, key, parts, line);
  const struct json_item *value = json_find(object, o->value);
  return !value || value->first == 'n' ? skip_missing(p, o->value, value) : load_row(p, key, parts, value->text);
}

static int load_members(struct load_parser *p, const struct json_items *object, struct slice line) {
  const struct slice *duplicate = NULL;
  const int rc = object->count
                     ? load_find_duplicate(&object->items->name, object->count, sizeof *object->items, &duplicate)
                     : DW_OK;
  if (rc) return rc;
  if (duplicate) return load_skip(p, "the object has two members named '%s'", cell_show(*duplicate).text);
  return p->records.json.pairs ? load_pair(p, object) : load_object(p, object, line);
}

static int load_line(struct load_parser *p, struct slice line) {
  struct load_records *r = &p->records;
  struct json_items *object = &r->json.line;
  if (!r->json.begun && line.data[0] == '[')
    return load_stop(p, "expected one JSON object on each line, but found an array; convert it with jq -c '.[]'");
  if (!r->json.begun && cell_is(line, "{"))
    return load_stop(p,
                     "expected one JSON object on each line, but this one has several lines; convert it with jq -c .");
  if (line.data[0] != '{') return load_skip(p, "the line is not a JSON object");
  int rc = json_split(object, line);
  if (rc) return rc;
  if (object->error)
    return load_skip(p, "invalid JSON at byte %zu: %s%s", object->error_at + 1, object->error,
                     r->export.open && object->error_at == line.n ? "; the export may be truncated" : "");
  if (!r->json.begun && (rc = begin_file(p, object))) return rc;
  return r->is_export ? load_export_json(p, object) : load_members(p, object, line);
}

int load_jsonl_line(struct load_parser *p, struct slice line) {
  struct load_records *r = &p->records;
  r->line = p->lines.number;
  if (p->lines.cut) return load_skip(p, "the line is longer than 256 MiB");
  line = cell_trim(line);
  if (!line.n) return DW_OK;
  const enum cell_encoding encoding = p->options.has_encoding ? CELL_ASCII : cell_encoding(line);
  const char *why = load_check_encoding(p, encoding);
  if (why) return load_skip(p, "%s", why);
  if (encoding != CELL_WINDOWS_1252) return load_line(p, line);
  r->json.converted.len = 0;
  const int rc = cell_append_windows_1252(&r->json.converted, line);
  return rc ? rc : load_line(p, buf_slice(&r->json.converted));
}
