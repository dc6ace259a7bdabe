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

struct label expose_label(const char *value) {
  struct label l;
  char clean[sizeof l.text / 2], *to = l.text;
  text_clean(clean, sizeof clean, value);
  for (const char *p = clean; *p; p++) {
    if (*p == '\\' || *p == '"') *to++ = '\\';
    *to++ = *p;
  }
  *to = 0;
  return l;
}

void expose_family(struct exposition *x, const char *name, enum metric_kind kind, const char *help) {
  const char *type = kind == METRIC_COUNTER ? "counter" : kind == METRIC_HISTOGRAM ? "histogram" : "gauge";
  x->family = name;
  x->kind = kind;
  expose_print(x, "# HELP dabbawal_%s %s\n# TYPE dabbawal_%s %s\n", name, help, name, type);
}

void expose_sample(struct exposition *x, uint64_t value, const char *labels, ...) {
  const unsigned long long n = value;
  char more[512];
  va_list ap;
  va_start(ap, labels);
  vsnprintf(more, sizeof more, labels, ap);
  va_end(ap);
  expose_print(x, "dabbawal_%s{%s%s} ", x->family, x->base, more);
  if (x->kind == METRIC_SECONDS && value == UINT64_MAX)
    expose_print(x, "+Inf\n");
  else if (x->kind == METRIC_SECONDS)
    expose_print(x, "%llu.%03llu\n", n / 1000, n % 1000);
  else
    expose_print(x, "%llu\n", x->kind == METRIC_WHOLE_SECONDS ? n / 1000 : n);
}

static void expose_one(struct exposition *x, const char *name, enum metric_kind kind, uint64_t value,
                       const char *help) {
  expose_family(x, name, kind, help);
  expose_sample(x, value, "%s", "");
}

void expose_gauge(struct exposition *x, const char *name, uint64_t value, const char *help) {
  expose_one(x, name, METRIC_GAUGE, value, help);
}

void expose_counter(struct exposition *x, const char *name, uint64_t value, const char *help) {
  expose_one(x, name, METRIC_COUNTER, value, help);
}

void expose_seconds(struct exposition *x, const char *name, uint64_t ms, const char *help) {
  expose_one(x, name, METRIC_SECONDS, ms, help);
}

void expose_fields(struct exposition *x, const struct field_spec *table, const void *owner) {
  for (const struct field_spec *f = table; f->type; f++)
    if (f->metric) expose_one(x, f->metric, f->kind, field_spec_value(f, owner), f->help);
}

void expose_each(struct exposition *x, const struct field_spec *table, const void *items, size_t count, size_t size,
                 void (*sample)(struct exposition *, const void *item, uint64_t value)) {
  for (const struct field_spec *f = table; count && f->type; f++) {
    if (!f->metric) continue;
    expose_family(x, f->metric, f->kind, f->help);
    for (const char *item = items, *end = item + count * size; item < end; item += size)
      sample(x, item, field_spec_value(f, item));
  }
}
