/* Splits the input into lines (line_reader.h), commands (load_resp.c) or rows (records/load_csv.c). load_deb822.c,
 * load_tsv.c and records/load_jsonl.c parse the lines. */
#include "replication/cli/load/load_parse.h"

#include <string.h>

#include "dabbawal.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

/* The longest valid line: a key and a value of maximum size, with every byte escaped. */
#define LINE_MAX_BYTES (2u * (DW_MAX_VALUE_BYTES + DW_MAX_KEY_BYTES) + 16u)

const char *const load_format_names[LOAD_FORMATS] = {
    [LOAD_DEB822] = "deb822", [LOAD_TSV] = "tsv", [LOAD_RESP] = "resp", [LOAD_CSV] = "csv", [LOAD_JSONL] = "jsonl"};

static void begin(struct load_parser *p, enum load_format format) {
  p->format = format;
  p->lines.binary = format == LOAD_TSV;
  if (format == LOAD_JSONL) p->lines.max = ROW_MAX_BYTES;
}

void load_parser_init(struct load_parser *p, enum load_format format, const struct load_sink *sink) {
  *p = (struct load_parser){.sink = *sink, .covered = 1, .lines = {.max = LINE_MAX_BYTES}};
  begin(p, format);
  load_resp_init(p);
  load_records_init(p);
}

void load_parser_free(struct load_parser *p) {
  lines_free(&p->lines);
  buf_free(&p->paragraph);
  for (size_t i = 0; i < 3; i++) buf_free(&p->field[i]);
  buf_free(&p->key);
  buf_free(&p->value);
  for (size_t i = 0; i < TSV_START_LINES; i++) buf_free(&p->start.lines[i].text);
  buf_free(&p->pending);
  resp_parser_free(&p->resp);
  rdb_file_free(&p->rdb);
  buf_free(&p->command.bytes);
  buf_free(&p->arguments);
  buf_free(&p->keys);
  buf_free(&p->multi_keys);
  load_records_free(&p->records);
}

static int line(void *arg, const uint8_t *s, size_t n) {
  struct load_parser *p = arg;
  if (p->lines.wrong) return p->sink.malformed(p->sink.arg, p->lines.number, p->lines.wrong);
  if (p->lines.number <= p->options.skip_lines) return DW_OK;
  if (p->format == LOAD_JSONL) return load_jsonl_line(p, (struct slice){s, n});
  if (p->lines.odd) p->sink.odd(p->sink.arg, p->lines.number, p->lines.odd);
  if (!p->foreign && !p->options.has_encoding && text_is_foreign((const char *)s, n)) {
    p->foreign = true;
    p->sink.odd(p->sink.arg, p->lines.number,
                "is not valid UTF-8 and is stored unchanged; if the file uses a legacy code page, convert it with "
                "--encoding, or first with iconv -f WINDOWS-1252 -t UTF-8");
  }
  return p->format == LOAD_DEB822 ? load_deb822_line(p, s, n) : load_tsv_line(p, s, n);
}

/* Returns the name of an option that was given but has no meaning for the format, or NULL. */
static const char *unusable_option(enum load_format format, const struct load_options *o) {
  if (format == LOAD_CSV) return NULL;
  if (o->delimiter) return "--delimiter";
  if (o->header && format != LOAD_TSV) return o->header == HEADER_PRESENT ? "--header" : "--no-header";
  if (format == LOAD_JSONL) return NULL;
  if (load_chooses_columns(o)) return o->key_count ? "--key" : o->hash ? "--hash" : "--value";
  if (format != LOAD_RESP) return NULL;
  if (o->prefix.n || o->ttl_ms) return o->ttl_ms ? "--ttl" : "--key-prefix";
  return o->skip_lines ? "--skip-lines" : o->has_encoding ? "--encoding" : NULL;
}

static int feed(struct load_parser *p, const uint8_t *data, size_t n) {
  const char *option = unusable_option(p->format, &p->options);
  if (option)
    return dw_fail(DW_UNSUPPORTED, "%s cannot be used with the %s format; if the input is a table, use --format csv",
                   option, load_format_names[p->format]);
  if (p->format == LOAD_CSV) return load_csv_feed(p, (struct slice){data, n});
  return p->format == LOAD_RESP ? load_resp_feed(p, data, n) : lines_feed(&p->lines, data, n, line, p);
}

/* Tries to detect the format. Once it is known, parses the input that was buffered until then. */
static int feed_first(struct load_parser *p, bool end) {
  enum load_format format = load_guess(p, end);
  if (format == LOAD_ANY) return DW_OK;
  struct buf first = p->pending;
  p->pending = (struct buf){0};
  begin(p, format);
  int rc = feed(p, first.data, first.len);
  buf_free(&first);
  return rc;
}

int load_parser_feed(struct load_parser *p, const uint8_t *data, size_t n) {
  if (p->format != LOAD_ANY) return feed(p, data, n);
  int rc = buf_append(&p->pending, data, n);
  return rc ? rc : feed_first(p, false);
}

bool load_parser_looks_ahead(const struct load_parser *p) {
  return p->start.count || (p->pending.len && (p->format == LOAD_ANY || p->format == LOAD_CSV));
}

int load_parser_pause(struct load_parser *p) {
  if (p->format == LOAD_TSV) return load_tsv_release(p);
  const bool has_csv_lines =
      p->format == LOAD_ANY && memchr(p->pending.data, '\n', p->pending.len) && load_guess(p, true) == LOAD_CSV;
  const int rc = has_csv_lines ? feed_first(p, true) : DW_OK;
  return rc == DW_OK && p->format == LOAD_CSV && p->pending.len ? load_csv_pause(p) : rc;
}

int load_parser_finish(struct load_parser *p) {
  int rc = p->format == LOAD_ANY ? feed_first(p, true) : DW_OK;
  if (rc) return rc;
  if (p->format == LOAD_RESP) return load_resp_end(p, true);
  rc = p->format == LOAD_CSV ? load_csv_end(p) : lines_finish(&p->lines, line, p);
  if (rc == DW_OK && p->records.is_export) rc = load_export_end(p);
  if (rc == DW_OK && p->format == LOAD_TSV) rc = load_tsv_release(p);
  if (rc == DW_OK && p->format == LOAD_DEB822) rc = load_deb822_end(p);
  return rc;
}
