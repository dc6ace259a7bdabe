/* See value_header.h. */
#include "engine/format/value_header.h"

#include "wal/base/bytes.h"
#include "wal/base/status.h"

#define FIXED_BYTES 10u /* tag, type, length of the fields */

const char *value_type_name(uint8_t type) {
  static const char *const names[] = {"string", "hash", "list", "set", "zset", "stream", "string"};
  return type < sizeof names / sizeof *names ? names[type] : "unknown";
}

int value_wrong_type(uint8_t type) {
  return dw_fail(DW_WRONG_TYPE, "the key holds a value of the type '%s', which this operation does not accept",
                 value_type_name(type));
}

size_t value_head_get(uint64_t tag, const void *val, size_t n, struct value_head *head) {
  const uint8_t *p = val;
  if (head) *head = (struct value_head){0};
  if (!value_tagged(tag, val, n) || n < FIXED_BYTES || n - FIXED_BYTES < p[9]) return 0;
  if (head) head->type = p[8];
  if (head && p[9] >= 8) head->deadline_ms = get_u64(p + FIXED_BYTES);
  if (head && p[9] >= 16) head->first_reserved = get_u64(p + FIXED_BYTES + 8);
  if (head && p[9] >= 32) {
    head->first_field_ms = get_u64(p + FIXED_BYTES + 16);
    head->last_field_ms = get_u64(p + FIXED_BYTES + 24);
  }
  return FIXED_BYTES + p[9];
}

size_t value_head_put(uint64_t tag, const struct value_head *head, uint8_t out[VALUE_HEAD_BYTES]) {
  memcpy(out, &tag, sizeof tag);
  out[8] = head->type;
  out[9] = head->first_field_ms ? 32 : head->first_reserved ? 16 : head->deadline_ms ? 8 : 0;
  if (out[9] >= 8) put_u64(out + FIXED_BYTES, head->deadline_ms);
  if (out[9] >= 16) put_u64(out + FIXED_BYTES + 8, head->first_reserved);
  if (out[9] >= 32) {
    put_u64(out + FIXED_BYTES + 16, head->first_field_ms);
    put_u64(out + FIXED_BYTES + 24, head->last_field_ms);
  }
  return FIXED_BYTES + out[9];
}
