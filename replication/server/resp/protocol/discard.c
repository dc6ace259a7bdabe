#include "replication/server/resp/protocol/discard.h"

#include <stdlib.h>

size_t resp_skip_begin(struct resp_skip *s, const struct resp_parser *p) {
  *s = (struct resp_skip){.args = (uint64_t)p->expect, .body = p->bulk < 0 ? 0 : (uint64_t)p->bulk + 2};
  return p->pos;
}

/* Parses the complete bulk header in `line`: "$", digits, "\r\n". */
static bool take_length(struct resp_skip *s) {
  const char *from = s->line + 1;
  char *end;
  if (s->line[0] != '$' || *from < '0' || *from > '9') return false;
  s->line[s->line_n] = 0;
  unsigned long long n = strtoull(from, &end, 10);
  s->body = n + 2;
  return n <= RESP_SKIP_MAX && strcmp(end, "\r\n") == 0;
}

enum resp_result resp_skip(struct resp_skip *s, const uint8_t *data, size_t n, size_t *used) {
  size_t at = 0;
  enum resp_result r = RESP_MORE;
  while (s->args && at < n && r == RESP_MORE) {
    if (s->body) {
      size_t part = n - at < s->body ? n - at : (size_t)s->body;
      at += part;
      s->body -= part;
      if (!s->body) s->args--;
    } else {
      s->line[s->line_n++] = (char)data[at++];
      if (s->line[s->line_n - 1] == '\n') {
        if (!take_length(s)) r = RESP_ERROR;
        s->line_n = 0;
      } else if (s->line_n == sizeof s->line - 1) {
        r = RESP_ERROR;
      }
    }
  }
  *used = at;
  s->skipped += at;
  if (r == RESP_ERROR || s->skipped > RESP_SKIP_MAX) return RESP_ERROR;
  return s->args ? RESP_MORE : RESP_COMMAND;
}
