/* Helpers for tests of the RESP server: its port, and a text buffer for building long pipelines. */
#ifndef DW_TESTS_RESP_SERVER_HELPERS_H
#define DW_TESTS_RESP_SERVER_HELPERS_H

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/support/fixtures/resp_fixture.h"

static inline uint16_t port(void) {
  return resp_server_port(server);
}

/* Text that grows. */
struct text {
  char *s;
  size_t n, cap;
};

static inline void add(struct text *t, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static inline void add(struct text *t, const char *fmt, ...) {
  char line[512];
  va_list ap;
  va_start(ap, fmt);
  size_t n = (size_t)vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (t->n + n + 1 > t->cap) t->s = realloc(t->s, t->cap = 2 * (t->n + n + 1));
  memcpy(t->s + t->n, line, n + 1);
  t->n += n;
}

#endif
