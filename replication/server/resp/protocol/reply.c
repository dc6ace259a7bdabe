#include "replication/server/resp/protocol/reply.h"

#include <stdio.h>
#include <string.h>

#include "replication/client/reply_scan.h"
#include "replication/util/text.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

static const struct reply_limits limits = {.dialect = REPLY_RESP2, .line_bytes = 65536, .length = 1u << 30};

void resp_reader_free(struct resp_reader *r) {
  buf_free(&r->text);
  buf_free(&r->line);
  buf_free(&r->ends);
}

size_t resp_reader_elements(const struct resp_reader *r) {
  return r->ends.len / sizeof(size_t);
}

const uint8_t *resp_reader_element(const struct resp_reader *r, size_t i, size_t *n) {
  const size_t *ends = (const void *)r->ends.data, from = i ? ends[i - 1] : 0;
  *n = ends[i] - 1 - from;
  return r->text.data + from;
}

bool resp_reader_begins(const struct resp_reader *r, const char *start) {
  return r->text.len >= strlen(start) && memcmp(r->text.data, start, strlen(start)) == 0;
}

static int keep(struct resp_reader *r, const uint8_t *p, size_t n) {
  size_t room = r->text_max > r->text.len ? r->text_max - r->text.len : 0;
  if (n > room) {
    r->text_cut = true;
    n = room;
  }
  return n ? buf_append(&r->text, p, n) : DW_OK;
}

static int strange(const uint8_t *p, size_t n) {
  char shown[41];
  snprintf(shown, sizeof shown, "%.*s", (int)(n < 40 ? n : 40), (const char *)p);
  shown[strcspn(shown, "\r\n")] = 0;
  text_printable(shown);
  return dw_fail(DW_CORRUPT, "the server sent data that is not a RESP reply: '%s'", shown);
}

/* An element has ended. */
static int element_done(struct resp_reader *r) {
  r->pending--;
  if (r->kind != '*' || !r->inside) return DW_OK;
  int rc = keep(r, (const uint8_t *)"\n", 1);
  return rc || r->text_cut ? rc : buf_append(&r->ends, &r->text.len, sizeof r->text.len);
}

static int begin_value(struct resp_reader *r, const struct reply_header *h, const uint8_t *line) {
  if (!r->inside) {
    r->inside = true;
    r->pending = 1;
    r->kind = h->kind;
    r->text.len = r->ends.len = 0;
    r->text_cut = r->has_error = false;
  }
  r->has_error |= h->kind == '-';
  r->body = h->body;
  if (h->kind == '*') r->pending += h->values - 1; /* the array itself is done once its elements are */
  if (h->kind == '*' || h->kind == '$') return DW_OK;
  int rc = h->kind == '_' ? DW_OK : keep(r, line + 1, h->size - 3);
  return rc ? rc : element_done(r);
}

static int take_header(struct resp_reader *r, const uint8_t *data, size_t n, size_t *used) {
  const uint8_t *nl = memchr(data, '\n', n);
  n = *used = nl ? (size_t)(nl - data) + 1 : n;
  if (r->line.len || !nl) {
    int rc = buf_append(&r->line, data, least(n, limits.line_bytes));
    if (rc) return rc;
    data = r->line.data;
    n = r->line.len;
  }
  struct reply_header h;
  int rc = reply_header_parse(&limits, data, n, &h);
  if (rc == DW_WOULD_BLOCK) return DW_OK;
  r->line.len = 0;
  return rc ? strange(data, n) : begin_value(r, &h, data);
}

static int take_body(struct resp_reader *r, const uint8_t *data, size_t n, size_t *used) {
  size_t part = n < r->body ? n : (size_t)r->body;
  size_t crlf = r->body - part >= 2 ? 0 : 2 - (size_t)(r->body - part); /* bytes of CRLF among them */
  if (crlf > part) crlf = part;
  *used = part;
  int rc = keep(r, data, part - crlf);
  r->body -= part;
  return rc || r->body ? rc : element_done(r);
}

int resp_reader_feed(struct resp_reader *r, const uint8_t *data, size_t n, size_t *used, bool *complete) {
  *used = 0;
  *complete = false;
  while (*used < n) {
    size_t part = 0;
    int rc = r->body ? take_body(r, data + *used, n - *used, &part) : take_header(r, data + *used, n - *used, &part);
    *used += part;
    if (rc) return rc;
    if (r->inside && r->pending == 0 && r->body == 0) {
      r->inside = false;
      *complete = true;
      return DW_OK;
    }
  }
  return DW_OK;
}
