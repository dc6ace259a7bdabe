/* See field_table.h. */
#include "replication/server/status/field_table.h"

uint64_t field_spec_value(const struct field_spec *f, const void *owner) {
  const void *member = (const char *)owner + f->offset;
  switch (f->type) {
  case MEMBER_U64: return *(const uint64_t *)member;
  case MEMBER_U32: return *(const uint32_t *)member;
  case MEMBER_INT_FLAG: return *(const int *)member != 0;
  case MEMBER_BOOL: return *(const bool *)member;
  default: return 0;
  }
}

static bool add_field(cJSON *o, const struct field_spec *f, const void *owner) {
  const uint64_t value = field_spec_value(f, owner);
  if (f->type == MEMBER_TEXT) return json_text(o, f->name, (const char *)owner + f->offset);
  if (f->type == MEMBER_INT_FLAG || f->type == MEMBER_BOOL) return json_bool(o, f->name, value);
  return json_u64_if(o, f->name, !f->null_if_unknown || value != UINT64_MAX, value);
}

bool json_fields(cJSON *o, const struct field_spec *table, const void *owner) {
  for (const struct field_spec *f = table; f->type; f++)
    if (f->name && !add_field(o, f, owner)) return false;
  return true;
}
