/* See memory_plan.h.
 *
 * Every buffer is a multiple of one unit, which is normally 1/32 of the limit, up to the buffer's default size. Larger
 * buffers than the defaults gain little, so a large limit goes mostly to the cache. */
#include "engine/core/memory_plan.h"

#include "engine/apply/apply.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define MIB (1ull << 20)
#define UNITS 32u
#define MIN_UNIT (2 * MIB)
#define MAX_UNIT (128 * MIB) /* every buffer has reached its default size */
#define MIN_CACHE_SHARE 32u  /* buffers shrink until the cache has this fraction of the limit */

#define DEFAULT_CACHE (64 * MIB)
#define DEFAULT_MEMTABLE (64 * MIB)
#define DEFAULT_PENDING (256 * MIB)
#define MAX_CLIENTS (256 * MIB)  /* the largest command fits */
#define QUEUED_WRITE_BYTES 1024u /* a queued write needs less than this besides its data */

#define BASE_RESERVE (48 * MIB)
#define RESERVE_SHARE 16u          /* the allocator's overhead grows with the memory in use */
#define ARCHIVE_RESERVE (48 * MIB) /* one object that is uploaded, and the input and output of one merge */
#define MAX_EVICTION_TABLE (16 * MIB)

static uint64_t given_or(uint64_t given, uint64_t otherwise) {
  return given == MEMORY_AUTO ? otherwise : given;
}

static unsigned long long mib_rounded_up(uint64_t bytes) {
  return (bytes + MIB - 1) / MIB;
}

struct memory_request memory_request_of(const dw_options *o) {
  const uint64_t cache = least(o->block_cache_bytes, 2 * MEMORY_MAX_BYTES); /* so that no sum overflows */
  return (struct memory_request){.limit = o->memory_bytes,
                                 .cache = cache == DEFAULT_CACHE ? MEMORY_AUTO : cache,
                                 .memtable = o->memtable_bytes == DEFAULT_MEMTABLE ? MEMORY_AUTO : o->memtable_bytes,
                                 .clients = MEMORY_AUTO,
                                 .script = MEMORY_AUTO,
                                 .archives = o->archive != NULL,
                                 .eviction_limit = o->max_bytes};
}

uint64_t memory_plan_write_buffers(const struct memory_plan *p) {
  return 2 * p->memtable;
}

uint64_t memory_plan_write_queue(const struct memory_plan *p) {
  return 2 * p->queue + p->pending;
}

uint64_t memory_plan_total(const struct memory_plan *p) {
  /* Only a primary queues writes, and only a follower catches up, so the larger of the two counts. A follower holds a
   * batch three times: as stored, decompressed and sorted. */
  const uint64_t primary = memory_plan_write_queue(p) + p->recent_writes, follower = 3 * p->replay;
  return p->reserve + p->cache + memory_plan_write_buffers(p) + p->log_cache + greatest(primary, follower) +
         p->clients + p->script + p->script_cache;
}

static uint64_t reserve_for(const struct memory_request *r) {
  return BASE_RESERVE + r->limit / RESERVE_SHARE + (r->archives ? ARCHIVE_RESERVE : 0) +
         least(r->eviction_limit / 4, MAX_EVICTION_TABLE);
}

/* An automatic cache has its minimum size in the result. */
static struct memory_plan plan_with_unit(const struct memory_request *r, uint64_t unit) {
  const uint64_t queue = least(unit, 64 * MIB);
  return (struct memory_plan){.limit = r->limit,
                              .reserve = reserve_for(r),
                              .cache = given_or(r->cache, r->limit / MIN_CACHE_SHARE),
                              .memtable = given_or(r->memtable, least(3 * unit, DEFAULT_MEMTABLE)),
                              .log_cache = least(unit, 32 * MIB),
                              .queue = queue,
                              .queue_count = queue / QUEUED_WRITE_BYTES,
                              .pending = queue,
                              .recent_writes = least(unit, 32 * MIB),
                              .replay = least(unit, REPLAY_MAX_BYTES),
                              .clients = given_or(r->clients, least(4 * unit, MAX_CLIENTS)),
                              .script = given_or(r->script, least(unit, 64 * MIB)),
                              .script_cache = least(greatest(unit / 4, MIB), 32 * MIB)};
}

int memory_plan_make(const struct memory_request *r, struct memory_plan *p) {
  if (!r->limit) {
    *p = plan_with_unit(r, MAX_UNIT);
    p->cache = given_or(r->cache, DEFAULT_CACHE);
    p->pending = DEFAULT_PENDING;
    p->clients = given_or(r->clients, 0);
    return DW_OK;
  }
  if (r->limit < MEMORY_MIN_BYTES || r->limit > MEMORY_MAX_BYTES)
    return dw_fail(DW_INVALID, "the memory limit is %llu bytes, but must be from %lluMiB to %lluTiB, or 0 for no limit",
                   (unsigned long long)r->limit, MEMORY_MIN_BYTES / MIB, MEMORY_MAX_BYTES >> 40);
  for (uint64_t unit = least(r->limit / UNITS / MIB * MIB, MAX_UNIT); unit >= MIN_UNIT; unit -= MIB) {
    *p = plan_with_unit(r, unit);
    if (!r->serves_clients) p->clients = p->script = p->script_cache = 0;
    const uint64_t total = memory_plan_total(p);
    if (total > r->limit) continue;
    if (r->cache == MEMORY_AUTO) p->cache += (r->limit - total) / MIB * MIB;
    return DW_OK;
  }
  const uint64_t total = memory_plan_total(p), buffers = memory_plan_write_buffers(p), clients = p->clients + p->script;
  return dw_fail(DW_INVALID,
                 "the memory limit of %lluMiB is too small: these settings need %lluMiB (cache %lluMiB, twice the "
                 "memtable %lluMiB, clients and scripts %lluMiB, everything else %lluMiB%s). Raise the limit, or lower "
                 "or remove the sizes that are set explicitly",
                 r->limit / MIB, mib_rounded_up(total), mib_rounded_up(p->cache), mib_rounded_up(buffers),
                 mib_rounded_up(clients), mib_rounded_up(total - p->cache - buffers - clients),
                 r->archives ? " including the archive" : "");
}
