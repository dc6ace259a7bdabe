/* See rewrite_space.h. */
#include "engine/store/rewrite_space.h"

#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define COMPACTION_BYTES (2ull << 30) /* about the most that one compaction writes before it frees its input */
#define DELETES_BYTES (256u << 10)    /* for the log records of deletes, and for the store's list of files */

/* The writes that arrive meanwhile need space for the log and for a flush. */
static uint64_t for_writes(uint64_t memtable_bytes, uint64_t disk_bytes) {
  return least(2 * memtable_bytes, disk_bytes / 8);
}

/* The output may be compressed less than the input. */
uint64_t rewrite_space_needed(const struct rewrite_size *s, uint64_t disk_bytes) {
  const uint64_t written = s->input_stays ? s->input_bytes : least(s->input_bytes, COMPACTION_BYTES);
  return written ? written + written / 4 + for_writes(s->memtable_bytes, disk_bytes) : 0;
}

/* The log refuses writes at half of the full margin (disk_space_evaluate). A small compaction may use half of what is
 * free above that, so that a nearly full disk can still drop its deleted data. */
uint64_t rewrite_space_margin(uint64_t memtable_bytes, uint64_t disk_bytes, uint64_t written_bytes,
                              bool writes_refused) {
  const uint64_t full = for_writes(memtable_bytes, disk_bytes);
  return least(full, writes_refused ? DELETES_BYTES : full / 2 + written_bytes);
}

struct env_space rewrite_space_measure(struct env *env, const char *dir) {
  struct env_space disk;
  const bool known = env && env->ops->disk_space && env->ops->disk_space(env, dir, &disk) == DW_OK;
  return known ? disk : (struct env_space){.free_bytes = UINT64_MAX};
}

int rewrite_space_check(uint64_t needed_bytes, uint64_t free_bytes) {
  if (free_bytes >= needed_bytes) return DW_OK;
  return dw_fail(DW_NO_SPACE, "this node needs %llu MB to rewrite its files, and has %llu MB",
                 (unsigned long long)needed_bytes / 1000000 + 1, (unsigned long long)free_bytes / 1000000);
}
