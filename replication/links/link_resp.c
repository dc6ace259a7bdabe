/* See link_resp.h. */
#include "replication/links/link_resp.h"

#include <stdio.h>

#include "replication/links/link_message.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define LINE_BYTES ((size_t)2048)

int link_resp_command(struct buf *out, const dw_bytes arguments[3]) {
  return link_resp_array(out, arguments, 3);
}

int link_resp_array(struct buf *out, const dw_bytes *arguments, size_t count) {
  char head[32];
  int rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "*%zu\r\n", count));
  for (size_t i = 0; rc == DW_OK && i < count; i++) {
    rc = buf_append(out, head, (size_t)snprintf(head, sizeof head, "$%zu\r\n", arguments[i].size));
    if (rc == DW_OK && arguments[i].size) rc = buf_append(out, arguments[i].data, arguments[i].size);
    if (rc == DW_OK) rc = buf_append(out, "\r\n", 2);
  }
  return rc;
}

static int not_a_link(void) {
  return dw_fail(DW_CORRUPT, "the answer is not a link message; check that the address is the Redis port (--resp) of a "
                             "dabbawal node");
}

int link_resp_parse(const uint8_t *bytes, size_t n, struct link_reply *r) {
  if (!n) return DW_WOULD_BLOCK;
  if (bytes[0] != '+' && bytes[0] != '-' && bytes[0] != '$') return not_a_link();
  const uint8_t *end = memmem(bytes, least(n, LINE_BYTES), "\r\n", 2);
  if (!end) return n < LINE_BYTES ? DW_WOULD_BLOCK : not_a_link();
  const size_t line = (size_t)(end - bytes);
  *r = (struct link_reply){.kind = (char)bytes[0], .text = {bytes + 1, line - 1}, .size = line + 2};
  if (r->kind != '$') return DW_OK;
  size_t length = 0;
  for (size_t i = 1; i < line; i++) {
    if (bytes[i] < '0' || bytes[i] > '9' || length > LINK_MESSAGE_MAX_BYTES) return not_a_link();
    length = length * 10 + (size_t)(bytes[i] - '0');
  }
  if (!length || length > LINK_MESSAGE_MAX_BYTES) return not_a_link();
  r->text = (dw_bytes){bytes + r->size, length};
  r->size += length + 2;
  if (n < r->size) return DW_WOULD_BLOCK;
  return memcmp(bytes + r->size - 2, "\r\n", 2) == 0 ? DW_OK : not_a_link();
}

void link_copy_printable(char *out, size_t cap, dw_bytes text) {
  const size_t n = least(text.size, cap - 1);
  for (size_t i = 0; i < n; i++) {
    const char c = ((const char *)text.data)[i];
    out[i] = (char)(c >= ' ' && c < 0x7f ? c : '?');
  }
  out[n] = 0;
}
