/* See record_text.h. */
#include "replication/cli/export/record_text.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/format/value_header.h"
#include "replication/util/text.h"

const char *record_key_type_name(dw_type type) {
  return value_type_name((uint8_t)type);
}

const char *record_type_name(const dw_change *c) {
  switch (c->kind) {
  case DW_CHANGE_COLLECTION: return "stream-state";
  case DW_CHANGE_STREAM_GROUP: return "stream-group";
  case DW_CHANGE_STREAM_CONSUMER: return "stream-consumer";
  case DW_CHANGE_STREAM_PENDING: return "stream-pending";
  default: return record_key_type_name(c->type);
  }
}

bool record_is_text(dw_bytes b) {
  const char *text = b.data;
  size_t start = 0;
  for (size_t i = 0; i < b.size; i++) {
    if (text[i] != '\t' && text[i] != '\n' && text[i] != '\r') continue;
    if (!text_is_utf8(text + start, i - start)) return false;
    start = i + 1;
  }
  return start == b.size || text_is_utf8(text + start, b.size - start);
}

/* Several numbers per line make snprintf the largest cost of an export. Returns the position of the terminator. */
static char *write_decimal(char *out, uint64_t v) {
  size_t n = 1;
  for (uint64_t rest = v / 10; rest; rest /= 10) n++;
  for (size_t i = n; i--; v /= 10) out[i] = (char)('0' + v % 10);
  out[n] = 0;
  return out + n;
}

struct number_text record_unsigned(uint64_t v) {
  struct number_text t;
  write_decimal(t.text, v);
  return t;
}

struct number_text record_signed(int64_t v) {
  struct number_text t = {"-"};
  write_decimal(t.text + (v < 0), v < 0 ? 0 - (uint64_t)v : (uint64_t)v);
  return t;
}

struct number_text record_score(double score) {
  struct number_text t;
  snprintf(t.text, sizeof t.text, "%.15g", score);
  if (strtod(t.text, NULL) != score) snprintf(t.text, sizeof t.text, "%.17g", score);
  return t;
}

struct number_text record_id(dw_stream_id id) {
  struct number_text t;
  char *hyphen = write_decimal(t.text, id.ms);
  *hyphen = '-';
  write_decimal(hyphen + 1, id.seq);
  return t;
}
