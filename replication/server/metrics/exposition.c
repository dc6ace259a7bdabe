/* See exposition.h. */
#include "replication/server/metrics/exposition.h"

#include <stdarg.h>
#include <stdio.h>

#include "replication/util/text.h"

void expose_print(struct exposition *x, const char *fmt, ...) {
  char text[1024];
  va_list ap;
  va_start(ap, fmt);
  int n = vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  if (n < 0 || (size_t)n >= sizeof text || buf_append(x->out, text, (size_t)n)) x->no_memory = true;
}

void expose_label(char *dst, size_t cap, const char *src) {
  char clean[128];
  size_t n = 0;
  text_clean(clean, sizeof clean, src);
  for (const char *p = clean; *p && n + 3 < cap; p++) {
    if (*p == '\\' || *p == '"') dst[n++] = '\\';
    dst[n++] = *p;
  }
  dst[n] = 0;
}

void expose_family(struct exposition *x, const char *name, const char *type, const char *help) {
  expose_print(x, "# HELP dabbawal_%s %s\n# TYPE dabbawal_%s %s\n", name, help, name, type);
}

void expose_gauge(struct exposition *x, const char *name, uint64_t value, const char *help) {
  expose_family(x, name, "gauge", help);
  expose_print(x, "dabbawal_%s{%s} %llu\n", name, x->base, (unsigned long long)value);
}

void expose_counter(struct exposition *x, const char *name, uint64_t value, const char *help) {
  expose_family(x, name, "counter", help);
  expose_print(x, "dabbawal_%s{%s} %llu\n", name, x->base, (unsigned long long)value);
}

void expose_ms(char *dst, size_t cap, uint64_t ms) {
  if (ms == UINT64_MAX)
    snprintf(dst, cap, "+Inf");
  else
    snprintf(dst, cap, "%llu.%03u", (unsigned long long)(ms / 1000), (unsigned)(ms % 1000));
}

void expose_seconds(struct exposition *x, const char *name, uint64_t ms, const char *help) {
  char value[32];
  expose_ms(value, sizeof value, ms);
  expose_family(x, name, "gauge", help);
  expose_print(x, "dabbawal_%s{%s} %s\n", name, x->base, value);
}
