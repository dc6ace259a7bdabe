/* See json_items.h. */
#include "replication/cli/load/records/json_items.h"

#include <ctype.h>

#include "replication/cli/load/records/cell_text.h"
#include "wal/base/status.h"

struct scanner {
  const uint8_t *at, *end;
  struct json_items *out;
  int rc;
};

static bool fail(struct scanner *s, const char *why) {
  s->out->error = s->at == s->end ? "the line ends too early" : why;
  return false;
}

static bool take(struct scanner *s, char c) {
  const bool found = s->at < s->end && *s->at == (uint8_t)c;
  s->at += found;
  return found;
}

static void skip_space(struct scanner *s) {
  while (s->at < s->end && (*s->at == ' ' || *s->at == '\t' || *s->at == '\r' || *s->at == '\n')) s->at++;
}

static bool take_word(struct scanner *s, const char *word) {
  const size_t n = strlen(word);
  const bool found = (size_t)(s->end - s->at) >= n && memcmp(s->at, word, n) == 0;
  if (found) s->at += n;
  return found;
}

static bool take_digits(struct scanner *s) {
  const uint8_t *begin = s->at;
  while (s->at < s->end && isdigit(*s->at)) s->at++;
  return s->at > begin;
}

static bool scan_number(struct scanner *s) {
  take(s, '-');
  if (!take(s, '0') && !take_digits(s)) return fail(s, "expected a value");
  if (take(s, '.') && !take_digits(s)) return fail(s, "expected a digit");
  if (!take(s, 'e') && !take(s, 'E')) return true;
  if (!take(s, '+')) take(s, '-');
  return take_digits(s) || fail(s, "expected a digit");
}

static bool scan_hex(struct scanner *s, uint32_t *unit) {
  *unit = 0;
  for (int i = 0; i < 4; i++, s->at++) {
    if (s->at == s->end || !isxdigit(*s->at)) return fail(s, "expected four hexadecimal digits after \\u");
    *unit = *unit << 4 | (uint32_t)(isdigit(*s->at) ? *s->at - '0' : tolower(*s->at) - 'a' + 10);
  }
  return true;
}

/* Reads what follows a backslash. */
static bool scan_escape(struct scanner *s, uint32_t *code_point) {
  static const char letters[] = "\"\\/bfnrt", bytes[] = "\"\\/\b\f\n\r\t";
  for (size_t i = 0; letters[i]; i++) {
    *code_point = (uint8_t)bytes[i];
    if (take(s, letters[i])) return true;
  }
  if (!take(s, 'u')) return fail(s, "invalid backslash escape");
  if (!scan_hex(s, code_point)) return false;
  if (*code_point < 0xd800 || *code_point > 0xdfff) return true;
  uint32_t low;
  if (*code_point > 0xdbff || !take_word(s, "\\u") || !scan_hex(s, &low) || low < 0xdc00 || low > 0xdfff)
    return fail(s, "half of a surrogate pair cannot be stored as UTF-8");
  *code_point = 0x10000 + ((*code_point - 0xd800) << 10) + (low - 0xdc00);
  return true;
}

/* Reads what follows an opening quote. json_split has reserved the room, because decoding never adds bytes. */
static bool scan_string(struct scanner *s, struct slice *text) {
  struct buf *strings = &s->out->strings;
  uint8_t *begin = strings->data + strings->len, *to = begin;
  while (!take(s, '"')) {
    uint32_t code_point;
    if (s->at == s->end || *s->at < ' ') return fail(s, "a control character in a string must be escaped");
    if (!take(s, '\\'))
      *to++ = *s->at++;
    else if (scan_escape(s, &code_point))
      to += cell_put_utf8(to, code_point);
    else
      return false;
  }
  *text = (struct slice){begin, (size_t)(to - begin)};
  strings->len += text->n;
  return true;
}

static bool scan_name(struct scanner *s, struct slice *name) {
  if (!take(s, '"')) return fail(s, "expected a member name in double quotes");
  if (!scan_string(s, name)) return false;
  skip_space(s);
  if (!take(s, ':')) return fail(s, "expected ':'");
  skip_space(s);
  return true;
}

static bool keep_item(struct scanner *s, const struct json_item *item) {
  if (s->out->memory.len == JSON_MAX_ITEMS * sizeof *item) return fail(s, "too many members or elements");
  s->rc = buf_append(&s->out->memory, item, sizeof *item);
  return s->rc == DW_OK;
}

/* NOLINTNEXTLINE(misc-no-recursion): the depth is limited */
static bool scan_value(struct scanner *s, unsigned depth, struct json_item *value) {
  const uint8_t *begin = s->at;
  value->first = s->at < s->end ? *s->at : 0;
  if (take(s, '"')) return scan_string(s, &value->text);
  if (take(s, '{') || take(s, '[')) {
    const bool object = value->first == '{';
    if (depth == JSON_MAX_DEPTH) return fail(s, "too many levels of nesting");
    skip_space(s);
    for (bool first = true; !take(s, object ? '}' : ']'); first = false) {
      struct json_item item = {0};
      if (!first && !take(s, ',')) return fail(s, object ? "expected ',' or '}'" : "expected ',' or ']'");
      skip_space(s);
      if (object && !scan_name(s, &item.name)) return false;
      if (!scan_value(s, depth + 1, &item) || (!depth && !keep_item(s, &item))) return false;
      skip_space(s);
    }
  } else if (!take_word(s, "true") && !take_word(s, "false") && !take_word(s, "null") && !scan_number(s)) {
    return false;
  }
  value->text = (struct slice){begin, (size_t)(s->at - begin)};
  return true;
}

int json_split(struct json_items *out, struct slice text) {
  struct json_item whole;
  out->count = out->memory.len = out->strings.len = 0;
  out->error = NULL;
  struct scanner s = {text.data, text.data + text.n, out, buf_reserve(&out->strings, text.n)};
  if (s.rc == DW_OK && scan_value(&s, 0, &whole)) {
    skip_space(&s);
    if (s.at < s.end) fail(&s, "unexpected text after the end");
  }
  out->error_at = (size_t)(s.at - text.data);
  out->items = (const void *)out->memory.data;
  if (s.rc == DW_OK && !out->error) out->count = out->memory.len / sizeof *out->items;
  return s.rc;
}

const struct json_item *json_find(const struct json_items *object, struct slice name) {
  for (size_t i = 0; i < object->count; i++)
    if (slice_equal(object->items[i].name, name)) return &object->items[i];
  return NULL;
}

void json_items_free(struct json_items *items) {
  buf_free(&items->memory);
  buf_free(&items->strings);
}
