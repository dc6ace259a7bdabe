/* See region_record.h. */
#include "replication/membership/region_record.h"

#include <stdio.h>
#include <string.h>

bool region_names_has(const struct region_names *list, const char *name) {
  for (uint32_t i = 0; i < list->count; i++)
    if (strcmp(list->name[i], name) == 0) return true;
  return false;
}

bool region_names_equal(const struct region_names *a, const struct region_names *b) {
  for (uint32_t i = 0; i < a->count; i++)
    if (!region_names_has(b, a->name[i])) return false;
  return a->count == b->count;
}

bool region_names_add(struct region_names *list, const char *name) {
  if (region_names_has(list, name)) return true;
  if (list->count == DW_MAX_REGIONS) return false;
  snprintf(list->name[list->count++], DW_REGION_BYTES, "%s", name);
  return true;
}

struct region_text region_names_text(const struct region_names *list) {
  struct region_text out = {""};
  size_t at = 0;
  for (uint32_t i = 0; i < list->count; i++)
    at += (size_t)snprintf(out.text + at, sizeof out.text - at, "%s%s", i ? ", " : "", list->name[i]);
  return out;
}
