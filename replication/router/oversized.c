/* See oversized.h. */
#include "replication/router/oversized.h"

#include <stdio.h>

#include "replication/server/resp/command.h"

static void remove_bytes(struct buf *in, size_t at, size_t n) {
  memmove(in->data + at, in->data + at + n, in->len - at - n);
  in->len -= n;
}

bool oversized_replace(struct oversized *o, struct resp_parser *parser, struct buf *in, size_t at, const char *error) {
  size_t n = 0;
  const uint8_t *name = parser->skippable ? resp_partial_name(parser, in->data + at, &n) : NULL;
  const struct cmd_spec *spec = name ? resp_find(name, n) : NULL;
  /* The name alone must be invalid. A WATCH without keys would not make the transaction fail. */
  if (!spec || arity_fits(spec->arity, 1) || strcmp(spec->name, "watch") == 0) return false;
  char start[64];
  const size_t size = (size_t)snprintf(start, sizeof start, "*1\r\n$%zu\r\n%s\r\n", n, spec->name);
  snprintf(o->reply, sizeof o->reply, "-ERR %s\r\n", error);
  const size_t read = resp_skip_begin(&o->rest, parser);
  resp_parser_free(parser);
  memcpy(in->data + at, start, size); /* it is the shortest form of what has been read */
  remove_bytes(in, at + size, read - size);
  return true;
}

enum resp_result oversized_discard(struct oversized *o, struct buf *in, size_t at) {
  size_t used = 0;
  const enum resp_result result = resp_skip(&o->rest, in->data + at, in->len - at, &used);
  remove_bytes(in, at, used);
  return result;
}
