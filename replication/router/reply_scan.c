/* See reply_scan.h. */
#include "replication/router/reply_scan.h"

/* Parses the length in a header that ends at `end`. A nil has the length -1. */
static bool header_length(const uint8_t *p, const uint8_t *end, int64_t *length) {
  *length = -1;
  if (end - p == 2 && p[0] == '-' && p[1] == '1') return true;
  if (p == end || end - p > 10) return false;
  for (*length = 0; p < end && *p >= '0' && *p <= '9'; p++) *length = *length * 10 + (*p - '0');
  return p == end;
}

enum resp_result reply_scan(struct reply_scan *s, uint8_t *data, size_t n, size_t *used) {
  if (!s->at) s->pending = 1;
  while (s->pending) {
    uint8_t *line = data + s->at;
    const uint8_t *end = s->at < n ? memchr(line, '\n', n - s->at) : NULL;
    if (!end) return RESP_MORE;
    if (end - line < 2 || end[-1] != '\r') return RESP_ERROR;
    size_t next = (size_t)(end + 1 - data);
    int64_t length;
    switch (*line) {
    case '$':
    case '=':
      if (!header_length(line + 1, end - 1, &length)) return RESP_ERROR;
      if (length >= 0) next += (size_t)length + 2;
      if (next > n) return RESP_MORE;
      break;
    case '*':
    case '~':
    case '>':
    case '%':
      if (!header_length(line + 1, end - 1, &length)) return RESP_ERROR;
      if (length > 0) s->pending += (uint64_t)length * (*line == '%' ? 2 : 1);
      break;
    case '!':
      if (s->at) *line = '-';
      break;
    default:
      if (!*line || !strchr("+-:_#,(@", *line)) return RESP_ERROR;
    }
    s->at = next;
    s->pending--;
  }
  *used = s->at;
  s->at = 0;
  return RESP_COMMAND;
}
