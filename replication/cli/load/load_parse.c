/* Splits the input into lines (line_reader.h) or commands (load_resp.c). load_deb822.c and load_tsv.c parse the
 * lines. */
#include "replication/cli/load/load_parse.h"

#include <string.h>

#include "dabbawal.h"
#include "replication/util/text.h"
#include "wal/base/status.h"

/* The longest valid line: a key and a value of maximum size, with every byte escaped. */
#define LINE_MAX_BYTES (2u * (DW_MAX_VALUE_BYTES + DW_MAX_KEY_BYTES) + 16u)

static void begin(struct load_parser *p, enum load_format format) {
  p->format = format;
  p->lines.binary = format == LOAD_TSV;
}

void load_parser_init(struct load_parser *p, enum load_format format, const struct load_sink *sink) {
  *p = (struct load_parser){.sink = *sink, .lines = {.max = LINE_MAX_BYTES}};
  begin(p, format);
  load_resp_init(p);
}

void load_parser_free(struct load_parser *p) {
  lines_free(&p->lines);
  buf_free(&p->paragraph);
  for (size_t i = 0; i < 3; i++) buf_free(&p->field[i]);
  buf_free(&p->key);
  buf_free(&p->value);
  buf_free(&p->pending);
  resp_parser_free(&p->resp);
  rdb_file_free(&p->rdb);
  buf_free(&p->command.bytes);
  buf_free(&p->arguments);
  buf_free(&p->keys);
  buf_free(&p->multi_keys);
}

static int line(void *arg, const uint8_t *s, size_t n) {
  struct load_parser *p = arg;
  if (p->lines.wrong) return p->sink.malformed(p->sink.arg, p->lines.number, p->lines.wrong);
  if (p->lines.odd) p->sink.odd(p->sink.arg, p->lines.number, p->lines.odd);
  if (!p->foreign && text_is_foreign((const char *)s, n)) {
    p->foreign = true;
    p->sink.odd(p->sink.arg, p->lines.number,
                "is not valid UTF-8 and is stored unchanged; if the file uses a legacy code page, convert it first, "
                "for example with iconv -f WINDOWS-1252 -t UTF-8");
  }
  return p->format == LOAD_DEB822 ? load_deb822_line(p, s, n) : load_tsv_line(p, s, n);
}

static int feed(struct load_parser *p, const uint8_t *data, size_t n) {
  return p->format == LOAD_RESP ? load_resp_feed(p, data, n) : lines_feed(&p->lines, data, n, line, p);
}

/* Tries to detect the format. Once it is known, parses the input that was buffered until then. */
static int feed_first(struct load_parser *p, bool end) {
  enum load_format format = load_guess(p->pending.data, p->pending.len, end);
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

int load_parser_finish(struct load_parser *p) {
  int rc = p->format == LOAD_ANY ? feed_first(p, true) : DW_OK;
  if (rc) return rc;
  if (p->format == LOAD_RESP) return load_resp_end(p, true);
  rc = lines_finish(&p->lines, line, p);
  if (rc == DW_OK && p->format == LOAD_DEB822) rc = load_deb822_end(p);
  return rc;
}
