/* See request.h. */
#include "replication/client/request.h"

#include <stdio.h>

static int append_header(struct buf *out, char kind, size_t length) {
  char line[32];
  return buf_append(out, line, (size_t)snprintf(line, sizeof line, "%c%zu\r\n", kind, length));
}

static int append_word(struct buf *out, const void *data, size_t size) {
  int rc = append_header(out, '$', size);
  if (rc == DW_OK && size) rc = buf_append(out, data, size);
  return rc ? rc : buf_append(out, "\r\n", 2);
}

int resp_request_append(struct buf *out, const dw_bytes *words, size_t count) {
  const size_t before = out->len;
  int rc = append_header(out, '*', count);
  for (size_t i = 0; rc == DW_OK && i < count; i++) rc = append_word(out, words[i].data, words[i].size);
  if (rc) out->len = before;
  return rc;
}

int resp_command_append(struct buf *out, size_t argc, const void *const *argv, const size_t *argl) {
  const size_t before = out->len;
  int rc = append_header(out, '*', argc);
  for (size_t i = 0; rc == DW_OK && i < argc; i++) rc = append_word(out, argv[i], argl[i]);
  if (rc) out->len = before;
  return rc;
}
