/* See reply_scan.h. */
#include "replication/client/reply_scan.h"

#include <stdbool.h>
#include <string.h>

#include "wal/base/minmax.h"

#define LENGTH_LINE_BYTES 23u /* limits leading zeros, because the line is scanned again while its string arrives */

/* An unknown type has the dialect 0. */
static const struct {
  uint8_t dialect;
  bool is_string;
  uint8_t values; /* for each element that an aggregate announces */
} types[256] = {
    ['+'] = {REPLY_STRINGS, false, 0}, ['-'] = {REPLY_STRINGS, false, 0}, ['$'] = {REPLY_STRINGS, true, 0},
    [':'] = {REPLY_RESP2, false, 0},   ['*'] = {REPLY_RESP2, false, 1},   ['='] = {REPLY_ROUTED, true, 0},
    ['~'] = {REPLY_ROUTED, false, 1},  ['>'] = {REPLY_ROUTED, false, 1},  ['%'] = {REPLY_ROUTED, false, 2},
    ['_'] = {REPLY_ROUTED, false, 0},  ['#'] = {REPLY_ROUTED, false, 0},  [','] = {REPLY_ROUTED, false, 0},
    ['('] = {REPLY_ROUTED, false, 0},  ['@'] = {REPLY_ROUTED, false, 0},  ['!'] = {REPLY_ROUTED, false, 0},
};

/* The router scans every reply, so this is inlined into reply_scan. */
static inline __attribute__((always_inline)) int parse_header(const struct reply_limits *limits, const uint8_t *data,
                                                              size_t n, struct reply_header *h) {
  if (!n) return DW_WOULD_BLOCK;
  const uint8_t type = data[0];
  if (!types[type].dialect || types[type].dialect > limits->dialect) return DW_CORRUPT;
  const uint8_t *digit = data + 1, *stop = data + least(n, limits->line_bytes);
  uint64_t length = 0;
  while (digit < stop && *digit >= '0' && *digit <= '9' && length <= limits->length)
    length = length * 10 + (*digit++ & 15u);
  /* Most lines are a number, and need no search. */
  const uint8_t *end = stop - digit >= 2 && digit[1] == '\n' ? digit + 1 : memchr(digit, '\n', (size_t)(stop - digit));
  if (!end) return n < limits->line_bytes ? DW_WOULD_BLOCK : DW_CORRUPT;
  *h = (struct reply_header){.kind = (char)type, .size = (size_t)(end + 1 - data)};
  if (*--end != '\r') return DW_CORRUPT;
  if (!types[type].is_string && !types[type].values) return DW_OK;
  if (h->size == 5 && memcmp(data + 1, "-1", 2) == 0) {
    h->kind = '_';
    return DW_OK;
  }
  if (digit == data + 1 || digit != end || length > limits->length || h->size > LENGTH_LINE_BYTES) return DW_CORRUPT;
  h->body = types[type].is_string ? length + 2 : 0;
  h->values = length * types[type].values;
  return DW_OK;
}

int reply_header_parse(const struct reply_limits *limits, const uint8_t *data, size_t n, struct reply_header *h) {
  return parse_header(limits, data, n, h);
}

int reply_scan(struct reply_scan *s, const struct reply_limits *limits, uint8_t *data, size_t n,
               struct scanned_reply *r) {
  struct reply_header h;
  if (!s->at) s->pending = 1;
  do {
    const int rc = parse_header(limits, data + s->at, n - s->at, &h);
    if (rc) return rc;
    if (h.body > n - s->at - h.size) return DW_WOULD_BLOCK;
    if (h.kind == '!' && s->at) data[s->at] = '-';
    s->at += h.size + h.body;
    s->pending = s->pending - 1 + h.values;
    if (memcmp(data + s->at - 2, "\r\n", 2) != 0 || s->at + s->pending > limits->reply_bytes) return DW_CORRUPT;
  } while (s->pending);
  *r = (struct scanned_reply){.kind = h.kind, .size = s->at, .text = {data, s->at}};
  if (s->at > h.size + h.body)
    r->kind = (char)data[0]; /* the header is that of an aggregate's last value */
  else if (!types[(uint8_t)h.kind].values)
    r->text = h.body ? (dw_bytes){data + h.size, h.body - 2} : (dw_bytes){data + 1, h.size - 3};
  s->at = 0;
  return DW_OK;
}

void reply_copy_printable(char *out, size_t cap, dw_bytes text) {
  const size_t n = least(text.size, cap - 1);
  for (size_t i = 0; i < n; i++) {
    const char c = ((const char *)text.data)[i];
    out[i] = (char)(c >= ' ' && c < 0x7f ? c : '?');
  }
  out[n] = 0;
}
