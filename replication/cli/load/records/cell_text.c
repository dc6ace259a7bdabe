/* See cell_text.h. */
#include "replication/cli/load/records/cell_text.h"

#include <ctype.h>

#include "replication/util/text.h"
#include "wal/base/status.h"

/* The code points of the bytes 0x80 to 0x9f; 0 if there is none. All other bytes equal their code points. */
static const uint16_t windows_1252[32] = {0x20ac, 0,      0x201a, 0x0192, 0x201e, 0x2026, 0x2020, 0x2021,
                                          0x02c6, 0x2030, 0x0160, 0x2039, 0x0152, 0,      0x017d, 0,
                                          0,      0x2018, 0x2019, 0x201c, 0x201d, 0x2022, 0x2013, 0x2014,
                                          0x02dc, 0x2122, 0x0161, 0x203a, 0x0153, 0,      0x017e, 0x0178};

static uint32_t code_point_of(uint8_t byte) {
  return byte >= 0x80 && byte < 0xa0 ? windows_1252[byte - 0x80] : byte;
}

static enum cell_encoding legacy_encoding(struct slice s) {
  for (size_t i = 0; i < s.n; i++)
    if (code_point_of(s.data[i]) < ' ' && !isspace(s.data[i])) return CELL_UNKNOWN;
  return CELL_WINDOWS_1252;
}

enum cell_encoding cell_encoding(struct slice s) {
  enum cell_encoding found = CELL_ASCII;
  for (size_t i = 0; i < s.n; i++) {
    const uint8_t *c = s.data + i;
    if (*c < 0x80) continue;
    const size_t n = *c >= 0xf0 ? 4 : *c >= 0xe0 ? 3 : 2;
    if (n > s.n - i) return legacy_encoding(s);
    const bool control = *c == 0xc2 && (c[1] & 0xe0) == 0x80; /* valid, but text_is_utf8 rejects it */
    if (!control && !text_is_utf8((const char *)c, n)) return legacy_encoding(s);
    found = CELL_UTF8;
    i += n - 1;
  }
  return found;
}

size_t cell_put_utf8(uint8_t *out, uint32_t code_point) {
  static const uint8_t first[] = {0, 0, 0xc0, 0xe0, 0xf0};
  const size_t n = code_point < 0x80 ? 1 : code_point < 0x800 ? 2 : code_point < 0x10000 ? 3 : 4;
  for (size_t i = n - 1; i; i--, code_point >>= 6) out[i] = (uint8_t)(0x80 | (code_point & 0x3f));
  out[0] = (uint8_t)(first[n] | code_point);
  return n;
}

int cell_append_windows_1252(struct buf *out, struct slice s) {
  const int rc = buf_reserve(out, 3 * s.n);
  for (size_t i = 0; rc == DW_OK && i < s.n; i++)
    out->len += cell_put_utf8(out->data + out->len, code_point_of(s.data[i]));
  return rc;
}

bool cell_equal_nocase(struct slice a, struct slice b) {
  for (size_t i = 0; a.n == b.n && i < a.n; i++)
    if (tolower(a.data[i]) != tolower(b.data[i])) return false;
  return a.n == b.n;
}

struct slice cell_trim(struct slice s) {
  if (s.n >= 3 && memcmp(s.data, "\xef\xbb\xbf", 3) == 0) s = (struct slice){s.data + 3, s.n - 3};
  while (s.n && isblank(s.data[0])) s = (struct slice){s.data + 1, s.n - 1};
  while (s.n && isblank(s.data[s.n - 1])) s.n--;
  return s;
}

bool cell_number(struct slice s, uint64_t *number) {
  *number = 0;
  for (size_t i = 0; i < s.n; i++)
    if (!isdigit(s.data[i]) || __builtin_mul_overflow(*number, 10, number) ||
        __builtin_add_overflow(*number, s.data[i] - '0', number))
      return false;
  return s.n > 0;
}

struct shown cell_show(struct slice s) {
  struct shown out = {""};
  const size_t room = sizeof out.text - sizeof "...";
  for (size_t i = 0; i < s.n && i < room; i++) out.text[i] = (char)(s.data[i] ? s.data[i] : '?');
  if (s.n > room) memcpy(out.text + room, "...", sizeof "...");
  text_printable(out.text);
  return out;
}

bool cell_looks_like_key(struct slice s) {
  for (size_t i = 1; i + 1 < s.n; i++)
    if ((s.data[i] == ':' || s.data[i] == '@') && s.data[i + 1] != ' ') return true;
  return s.n && isdigit(s.data[0]);
}

/* Returns whether the last word of a name such as "Customer ID" or "customer_id" is in the list. */
static bool ends_in_word(struct slice name, const char *const *words) {
  size_t begin = name.n;
  while (begin && isalpha(name.data[begin - 1])) begin--;
  if (begin && name.data[begin - 1] != '_' && name.data[begin - 1] != ' ') return false;
  for (; *words; words++)
    if (cell_equal_nocase((struct slice){name.data + begin, name.n - begin}, cell_of(*words))) return true;
  return false;
}

bool cell_is_name(struct slice s) {
  for (size_t i = 0; i < s.n; i++)
    if (!isalpha(s.data[i]) && (!i || (s.data[i] != '_' && s.data[i] != ' '))) return false;
  return s.n > 0 && s.n <= 40;
}

bool cells_look_like_header(struct slice key, struct slice value, bool certain) {
  static const char *const keys[] = {"key", "keys", "id", "code", "sku", NULL};
  static const char *const values[] = {"value", "values", "val", "name", "description", NULL};
  key = cell_trim(key);
  value = cell_trim(value);
  if (!cell_is_name(key) || !cell_is_name(value)) return false;
  if (!certain) return ends_in_word(key, keys) || ends_in_word(value, values);
  return ends_in_word(key, keys) && ends_in_word(value, values);
}
