/* The formats of `dabbawal load`. Whole or in pieces: the same records, the same complaints, the same end; a TSV record
 * written again is the same record; keys and values within the engine's limits.
 * Input: 1 byte: format (modulo 4; 3: the first line tells), the rest the size of pieces; the text.
 * With format 3, the text is also read as CSV and as JSON Lines, and the rest of the byte selects options. */
#include <cjson/cJSON.h>

#include "dabbawal.h"
#include "fuzz/support/fuzz.h"
#include "replication/cli/load/load_aof.h"
#include "replication/cli/load/load_parse.h"

struct heard {
  struct buf all; /* what was found, in order */
  struct buf tsv; /* records, written as TSV */
};

static void note(struct buf *b, char kind, uint64_t line, const void *p, size_t n) {
  uint8_t head[17] = {(uint8_t)kind};
  put_u64(head + 1, line);
  put_u64(head + 9, n);
  CHECK(buf_append(b, head, sizeof head) == DW_OK && buf_append(b, p, n) == DW_OK);
}

static void escape(struct buf *b, const uint8_t *p, size_t n) {
  for (size_t i = 0; i < n; i++) {
    const char *e = p[i] == '\t' ? "\\t" : p[i] == '\n' ? "\\n" : p[i] == '\r' ? "\\r" : p[i] == '\\' ? "\\\\" : NULL;
    CHECK(buf_append(b, e ? e : (const char *)p + i, e ? 2 : 1) == DW_OK);
  }
}

static int on_record(void *arg, uint64_t line, const uint8_t *key, size_t klen, const uint8_t *val, size_t vlen) {
  struct heard *h = arg;
  CHECK(klen > 0 && klen <= DW_MAX_KEY_BYTES && vlen <= DW_MAX_VALUE_BYTES && (val || !vlen));
  note(&h->all, 'k', line, key, klen);
  note(&h->all, 'v', line, val ? val : (const uint8_t *)"", vlen);
  escape(&h->tsv, key, klen);
  CHECK(buf_append(&h->tsv, "\t", 1) == DW_OK);
  escape(&h->tsv, val, vlen);
  return buf_append(&h->tsv, "\n", 1);
}

static int on_command(void *arg, uint64_t line, const uint8_t *p, size_t n) {
  note(&((struct heard *)arg)->all, 'c', line, p, n);
  return DW_OK;
}

static int on_malformed(void *arg, uint64_t line, const char *why) {
  CHECK(*why);
  note(&((struct heard *)arg)->all, '!', line, why, strlen(why));
  return DW_OK;
}

static void on_odd(void *arg, uint64_t line, const char *what) {
  note(&((struct heard *)arg)->all, '?', line, what, strlen(what));
}

static void on_unsupported(void *arg, const char *kind, const char *what) {
  CHECK(strstr(what, kind));
  on_odd(arg, 0, what);
}

static void as_manifest(const uint8_t *text, size_t n) {
  struct aof_entry e;
  for (size_t at = 0; at < n && aof_manifest_line(text, n, &at, &e) == DW_OK;)
    CHECK(!e.type || (e.seq && e.name[0] && !strchr(e.name, '/')));
}

static int parse(enum load_format format, struct load_options options, const uint8_t *p, size_t n, size_t piece,
                 struct heard *h) {
  struct load_sink sink = {on_record, on_command, on_malformed, on_odd, on_unsupported, NULL, h};
  struct load_parser lp;
  int rc = DW_OK;
  load_parser_init(&lp, format, &sink);
  lp.options = options;
  for (size_t at = 0; rc == DW_OK && at < n; at += piece)
    rc = load_parser_feed(&lp, p + at, n - at < piece ? n - at : piece);
  if (rc == DW_OK) rc = load_parser_finish(&lp);
  if (rc == DW_CORRUPT) rc = load_export_abandon(&lp, rc);
  load_parser_free(&lp);
  return rc;
}

static bool same(const struct buf *a, const struct buf *b) {
  return a->len == b->len && (a->len == 0 || memcmp(a->data, b->data, a->len) == 0);
}

static void heard_free(struct heard *h) {
  buf_free(&h->all);
  buf_free(&h->tsv);
}

static struct load_options options_of(unsigned bits) {
  return (struct load_options){.keys = {cell_of("a"), cell_of("2")},
                               .key_count = bits & 1 ? 2 : 0,
                               .value = cell_of((bits & 6) == 2 ? "b" : ""),
                               .hash = bits & 4,
                               .prefix = cell_of(bits & 8 ? "p:" : ""),
                               .header = (enum load_header)(bits / 16 % 3)};
}

static void as_records(enum load_format format, struct load_options options, const uint8_t *text, size_t n) {
  struct heard whole = {0}, pieces = {0};
  const int rc = parse(format, options, text, n, n ? n : 1, &whole);
  CHECK(rc == DW_OK || rc == DW_CORRUPT || rc == DW_UNSUPPORTED);
  CHECK(parse(format, options, text, n, 1 + n / 64, &pieces) == rc);
  CHECK(same(&whole.all, &pieces.all));
  heard_free(&whole);
  heard_free(&pieces);
}

/* cJSON is the more lenient parser, so it must accept what json_split accepts, and find the same strings. */
static void as_json(const uint8_t *text, size_t n) {
  struct json_items ours = {0};
  if (n && text[0] == '{') CHECK(json_split(&ours, (struct slice){text, n}) == DW_OK);
  cJSON *theirs = ours.count ? cJSON_ParseWithLength((const char *)text, n) : NULL;
  const cJSON *member = theirs ? theirs->child : NULL;
  CHECK(theirs || !ours.count || n > 63); /* cJSON rejects longer numbers */
  for (size_t i = 0; theirs && i < ours.count; i++, member = member->next) {
    const struct json_item *item = &ours.items[i];
    CHECK(member && (item->first == '"') == !!cJSON_IsString(member));
    if (item->first == '"' && !memchr(item->text.data, 0, item->text.n))
      CHECK(cell_is(item->text, member->valuestring));
  }
  cJSON_Delete(theirs);
  json_items_free(&ours);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  if (size < 1) return 0;
  enum load_format format = (enum load_format)(data[0] % 4);
  size_t piece = 1 + data[0] / 4;
  uint8_t *text = exact_copy(data + 1, --size);
  struct heard whole = {0}, pieces = {0}, again = {0};
  const struct load_options none = {0};
  int rc = parse(format, none, text, size, size ? size : 1, &whole);
  CHECK(rc == DW_OK || ((rc == DW_CORRUPT || rc == DW_UNSUPPORTED) && (format == LOAD_RESP || format == LOAD_ANY)));
  CHECK(parse(format, none, text, size, piece + size / 64, &pieces) == rc);
  CHECK(same(&whole.all, &pieces.all));
  const struct load_options only_data = {.header = HEADER_ABSENT};
  CHECK(parse(LOAD_TSV, only_data, whole.tsv.data, whole.tsv.len, 1 + whole.tsv.len, &again) == DW_OK);
  CHECK(same(&whole.tsv, &again.tsv));
  as_manifest(text, size);
  if (format == LOAD_ANY) {
    as_records(LOAD_CSV, options_of(data[0] / 4u), text, size);
    as_records(LOAD_JSONL, options_of(data[0] / 4u % 16), text, size);
    as_json(text, size);
  }
  heard_free(&whole);
  heard_free(&pieces);
  heard_free(&again);
  free(text);
  return 0;
}
