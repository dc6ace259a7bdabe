/* Stores a row of an ordinary CSV or JSON Lines file, and has the helpers that both formats use. See records.h. */
#include <stdarg.h>
#include <stdio.h>

#include "dabbawal.h"
#include "engine/collections/encoding.h"
#include "replication/cli/load/load_parse.h"
#include "replication/failover/etcd_json.h"
#include "wal/base/status.h"

#define MESSAGE_BYTES 400

/* The records of an export count as loaded with the command that contains them, which is never the DEL. */
static int send_command(void *arg, const uint8_t *bytes, size_t n) {
  static const char del[] = "*2\r\n$3\r\nDEL\r\n";
  struct load_parser *p = arg;
  struct load_records *r = &p->records;
  if (r->is_export) {
    p->covered = n >= sizeof del && memcmp(bytes, del, sizeof del - 1) == 0 ? 0 : r->export.unsent;
    r->export.unsent -= p->covered;
  }
  return p->sink.command(p->sink.arg, r->line, bytes, n);
}

void load_records_init(struct load_parser *p) {
  p->records.command = (struct load_command){.send = send_command, .arg = p};
  p->records.export.value.command = &p->records.command;
}

void load_records_free(struct load_records *r) {
  struct buf *const buffers[] = {&r->command.bytes,  &r->pairs,          &r->csv.names,    &r->csv.name_text,
                                 &r->json.converted, &r->export.strings, &r->export.group, &r->export.consumer};
  for (size_t i = 0; i < sizeof buffers / sizeof(struct buf *); i++) buf_free(buffers[i]);
  for (size_t i = 0; i < EXPORT_COLUMNS; i++) buf_free(&r->export.decoded[i]);
  key_set_free(&r->seen);
  csv_rows_close(r->csv.rows);
  json_items_free(&r->json.line);
  json_items_free(&r->json.list);
  json_items_free(&r->json.wrapper);
}

/* ---- messages -------------------------------------------------------------------------------------- */

int load_stop(struct load_parser *p, const char *format, ...) {
  char text[MESSAGE_BYTES];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  return dw_fail(DW_CORRUPT, "line %llu: %s", (unsigned long long)p->records.line, text);
}

int load_skip(struct load_parser *p, const char *format, ...) {
  char text[MESSAGE_BYTES];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  return p->records.is_export ? load_stop(p, "%s", text) : p->sink.malformed(p->sink.arg, p->records.line, text);
}

void load_warn(struct load_parser *p, bool *told, const char *format, ...) {
  if (told && *told) return;
  if (told) *told = true;
  char text[MESSAGE_BYTES];
  va_list arguments;
  va_start(arguments, format);
  vsnprintf(text, sizeof text, format, arguments);
  va_end(arguments);
  p->sink.odd(p->sink.arg, p->records.line, text);
}

/* ---- text ------------------------------------------------------------------------------------------ */

const char *load_check_encoding(struct load_parser *p, unsigned encodings) {
  struct load_records *r = &p->records;
  r->has_utf8 |= (encodings & CELL_UTF8) != 0;
  if (encodings & CELL_UNKNOWN || (encodings & CELL_WINDOWS_1252 && r->has_utf8))
    return "the text is not valid UTF-8; name the file's encoding with --encoding, or use --encoding binary to store "
           "the bytes unchanged";
  if (encodings & CELL_WINDOWS_1252)
    load_warn(p, &r->told_encoding,
              "is not valid UTF-8, so the file is read as Windows-1252; if that is wrong, use --encoding");
  return NULL;
}

int load_base64(struct load_parser *p, struct slice text, struct buf *out) {
  out->len = 0;
  const int rc = buf_splice(out, 0, 0, (const struct slice[]){text, {(const uint8_t *)"", 1}}, 2);
  if (rc) return rc;
  const char *copy = (const char *)out->data;
  if (strlen(copy) == text.n && base64_decode(copy, text.n, out->data, &out->len) == DW_OK) return DW_OK;
  return load_stop(p, "'%s' is not valid base64", cell_show(text).text);
}

int load_find_duplicate(const struct slice *names, size_t count, size_t stride, const struct slice **duplicate) {
  struct key_set seen = {0};
  int rc = DW_OK;
  bool found = false;
  for (size_t i = 0; rc == DW_OK && !found && i < count; i++) {
    *duplicate = (const void *)((const char *)names + i * stride);
    rc = key_set_add(&seen, 0, **duplicate, &found);
  }
  if (!found) *duplicate = NULL;
  key_set_free(&seen);
  return rc;
}

/* ---- rows ------------------------------------------------------------------------------------------ */

int load_add_field(struct load_parser *p, struct slice field, struct slice value) {
  const struct slice pair[] = {field, value};
  return buf_append(&p->records.pairs, pair, sizeof pair);
}

/* Begins a command of a row's transaction, after sending the previous one. */
static int next_command(struct load_parser *p, const char *name, const struct slice *key) {
  struct load_command *c = &p->records.command;
  const int rc = load_command_send(c);
  load_command_word(c, name);
  if (key) load_command_add(c, *key);
  return rc;
}

/* A transaction replaces the key, so a rejected row leaves the old value, and nobody sees the hash without its TTL. */
static int send_hash(struct load_parser *p, const struct slice *strings, size_t count) {
  struct load_command *c = &p->records.command;
  int rc = buf_splice(&p->key, 0, 0, &p->options.prefix, 1);
  const struct slice key = buf_slice(&p->key);
  p->covered = p->keys.len = 0;
  if (rc || (rc = next_command(p, "MULTI", NULL)) || (rc = next_command(p, "DEL", &key)) ||
      (rc = next_command(p, "HSET", &key)))
    return rc;
  for (size_t i = 0; i < count; i++) load_command_add(c, strings[i]);
  if (p->options.ttl_ms) {
    rc = next_command(p, "PEXPIRE", &key);
    load_command_format(c, "%llu", (unsigned long long)p->options.ttl_ms);
  }
  if (rc || (rc = next_command(p, "EXEC", NULL)) || (rc = load_keys_add(&p->keys, 0, key))) return rc;
  p->covered = 1;
  return load_command_send(c);
}

static int check_duplicate(struct load_parser *p, bool *found) {
  struct load_records *r = &p->records;
  *found = false;
  if (p->options.allow_duplicates) return DW_OK;
  if (r->seen.count == KEY_SET_MAX)
    load_warn(p, &r->told_full, "and later lines are checked for duplicates only against the first %u keys",
              KEY_SET_MAX);
  return key_set_add(&r->seen, 0, buf_slice(&p->key), found);
}

int load_row(struct load_parser *p, const struct slice *key_parts, size_t count, struct slice value) {
  struct load_records *r = &p->records;
  const size_t strings = r->pairs.len / sizeof(struct slice);
  r->pairs.len = p->key.len = 0;
  for (size_t i = 0; i < count; i++) {
    const struct slice part = key_parts[i];
    if (!cell_trim(part).n) return load_skip(p, count > 1 ? "a part of the key is empty" : "the key is empty");
    if (cell_trim(part).n != part.n)
      load_warn(p, &r->told_spaces, "has white space around its key '%s'; it is stored as part of the key",
                cell_show(part).text);
    const int rc = buf_splice(&p->key, p->key.len, 0, (const struct slice[]){cell_of(i ? ":" : ""), part}, 2);
    if (rc) return rc;
  }
  if (p->options.prefix.n + p->key.len > DW_MAX_KEY_BYTES) return load_skip(p, "the key is longer than 64 KiB");
  if (value.n > DW_MAX_VALUE_BYTES) return load_skip(p, "the value is larger than 64 MiB");
  bool found;
  const int rc = check_duplicate(p, &found);
  if (rc) return rc;
  if (found)
    return load_skip(p,
                     "an earlier row has the same key '%s'; choose other columns with --key, or use "
                     "--allow-duplicates to keep the last row",
                     cell_show(buf_slice(&p->key)).text);
  if (p->options.hash) return send_hash(p, (const void *)r->pairs.data, strings);
  return p->sink.record(p->sink.arg, r->line, p->key.data, p->key.len, value.data, value.n);
}
