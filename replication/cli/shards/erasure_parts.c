/* See erasure_parts.h. */
#include "replication/cli/shards/erasure_parts.h"

#include <stdio.h>
#include <string.h>

#include "replication/archive/log/object.h"

const struct erasure_part *erasure_parts_find(const struct erasure_parts *parts, const char *shard) {
  for (size_t i = 0; i < parts->count; i++)
    if (strcmp(parts->at[i].shard, shard) == 0) return &parts->at[i];
  return NULL;
}

static int malformed(void) {
  return dw_fail(DW_INVALID, "the id of an erasure of several shards is SHARD=ID[,SHARD=ID...], with 32 hex digits in "
                             "each ID");
}

int erasure_parts_set(struct erasure_parts *parts, const char *shard, const char *id, dw_lsn lsn) {
  const struct erasure_part *old = erasure_parts_find(parts, shard);
  const size_t digits = strspn(id, "0123456789abcdef");
  if (!shard_name_is_valid(shard) || digits != DW_ERASURE_ID_BYTES - 1 || id[digits] ||
      (!old && parts->count == MAX_SHARDS))
    return malformed();
  struct erasure_part *part = &parts->at[old ? (size_t)(old - parts->at) : parts->count++];
  snprintf(part->shard, sizeof part->shard, "%s", shard);
  memcpy(part->id, id, sizeof part->id);
  part->lsn = lsn;
  return DW_OK;
}

int erasure_parts_parse(const char *text, struct erasure_parts *parts) {
  parts->count = 0;
  do {
    char shard[SHARD_NAME_BYTES], id[DW_ERASURE_ID_BYTES];
    int n = 0;
    if (sscanf(text, "%32[^=]=%32[^,]%n", shard, id, &n) != 2 || (text[n] && text[n] != ',') ||
        erasure_parts_find(parts, shard) || erasure_parts_set(parts, shard, id, 0))
      return malformed();
    text += n;
  } while (*text++);
  return DW_OK;
}

void erasure_parts_format(const struct erasure_parts *parts, char text[ERASURE_PARTS_TEXT_BYTES]) {
  text[0] = 0;
  for (size_t i = 0, n = 0; i < parts->count; i++)
    n += (size_t)snprintf(text + n, ERASURE_PARTS_TEXT_BYTES - n, "%s%s=%s", i ? "," : "", parts->at[i].shard,
                          parts->at[i].id);
}

struct part_record part_with_id(const char *id) {
  struct part_record part = {};
  return archive_name_hash(&id, '\0', &part.id) ? part : (struct part_record){};
}

bool erasure_parts_miss(const struct erasure_parts *parts, const struct deployed_shard *shard) {
  const struct erasure_part *part = erasure_parts_find(parts, shard->entry.name);
  return !part || shard->map->import.attempt > part->lsn;
}
