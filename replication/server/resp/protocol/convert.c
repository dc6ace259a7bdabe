/* resp_convert (codec.h): converts a finished reply between RESP2 and RESP3. Every element starts with a header
 * line, so one flat pass is enough at any nesting depth. */
#include <string.h>

#include "engine/txn/counter.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/status.h"

#define FORMAT_BYTES 4u /* "txt:", before a verbatim string */

struct element {
  uint8_t type;
  const uint8_t *text; /* the line without its type, or the bytes of a string */
  size_t text_n;
  int64_t count; /* of a string or an aggregate; negative: nil */
  size_t bytes;  /* of the element, without the members of an aggregate */
};

static bool parse(const uint8_t *p, size_t n, struct element *e) {
  const uint8_t *end = memmem(p, n, "\r\n", 2);
  if (!end || end == p) return false;
  *e = (struct element){.type = *p, .text = p + 1, .text_n = (size_t)(end - p) - 1, .bytes = (size_t)(end - p) + 2};
  if (!e->type || !strchr("$=*%~", e->type)) return true;
  if (!counter_parse((const char *)e->text, e->text_n, &e->count) || e->count > INT32_MAX) return false;
  if (e->count < 0) return e->type == '$' || e->type == '*';
  if (e->type != '$' && e->type != '=') return true;
  e->text = p + e->bytes;
  e->text_n = (size_t)e->count;
  e->bytes += e->text_n + 2;
  return e->bytes <= n && (e->type == '$' || e->text_n >= FORMAT_BYTES);
}

static bool differs(const struct element *e, enum resp_proto to) {
  return to == RESP3 ? e->count < 0 : e->type && strchr("_%~#,(=", e->type);
}

static int rewrite(struct buf *out, const struct element *e, enum resp_proto to) {
  switch (e->type) {
  case '%': return resp_map(out, to, (size_t)e->count);
  case '~': return resp_set(out, to, (size_t)e->count);
  case '#': return resp_bool(out, to, e->text_n && e->text[0] == 't');
  case '=': return resp_bulk(out, e->text + FORMAT_BYTES, e->text_n - FORMAT_BYTES);
  case ',':
  case '(': return resp_bulk(out, e->text, e->text_n);
  default: return resp_nil(out, to);
  }
}

int resp_convert(struct buf *reply, enum resp_proto to) {
  struct buf out = {0};
  struct element e = {0};
  size_t copied = 0;
  int rc = DW_OK;
  for (size_t at = 0; rc == DW_OK && at < reply->len; at += e.bytes) {
    if (!parse(reply->data + at, reply->len - at, &e)) {
      rc = dw_fail(DW_CORRUPT, "the reply saved for this idempotency token is corrupt (invalid RESP at byte %zu)", at);
    } else if (differs(&e, to)) {
      if (at > copied) rc = resp_raw(&out, reply->data + copied, at - copied);
      if (rc == DW_OK) rc = rewrite(&out, &e, to);
      copied = at + e.bytes;
    }
  }
  if (rc == DW_OK && copied && copied < reply->len) rc = resp_raw(&out, reply->data + copied, reply->len - copied);
  if (rc || !copied) {
    buf_free(&out);
    return rc;
  }
  buf_free(reply);
  *reply = out;
  return DW_OK;
}
