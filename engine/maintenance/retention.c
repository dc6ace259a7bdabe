/* How far may the log be trimmed, and what makes room on a disk that gets full? Pure.
 *
 * A segment may go when RocksDB has persisted all of it (it is not needed for replay), no connected follower and
 * no running bootstrap still reads it (pinned), and it is not kept for followers that are away: for those
 * the newest retain_bytes of log that are younger than retain_ns stay, and not more, so that a follower that never
 * comes back can't fill the disk. Likewise what is not archived yet stays, however old, up to archive_bytes.
 *
 *   oldest                                                   newest
 *   | s1 | s2 | s3 | s4 | s5 | s6 | s7 (being written) |
 *              ^kept for absent ones  ^pinned  ^persisted
 *
 * As the disk gets full, who needs it least gives way first (trim.c carries it out):
 *
 *   1. what is kept for absent followers, feed consumers or the archive, oldest first, as far as room is lacking:
 *      before any write is refused
 *   2. files that are ready for the next segments
 *   3. what a connected follower still reads. One that reads more slowly than the primary writes holds more and more.
 * It may, as long as there is room: to start over from a checkpoint costs it more
 *
 * and never what replay needs. The log leaves the store some room to the last. A log that took all of it could
 * never be trimmed again: what the store can't persist, replay needs.
 */
#include "engine/maintenance/retention.h"

#include <stdio.h>

#include "wal/base/minmax.h"

#define FLUSH_MIN_BYTES (16u << 20)
#define IDLE_MIN_BYTES (1u << 20) /* of memory, for which it is worth a file */
#define SEGMENT_MIN_BYTES (256u << 10)
#define SEGMENT_SHARE_BYTES (8u << 20)          /* however small the disk is */
#define PLAIN_FOR_CONSUMERS_NS 3600000000000ull /* or retain_ns, if that is longer */

static dw_lsn needed_from(const struct retention_in *in) {
  return least(in->persisted, in->pinned);
}

/* How many of the oldest segments end before what is needed. Equal: an epoch record, which uses no LSN, may stand at
 * its end and be needed still. */
static size_t not_needed(const struct retention_in *in, dw_lsn needed) {
  size_t n = 0;
  while (n + 1 < in->n && in->segments[n].last_lsn < needed) n++;
  return n;
}

static bool unarchived(const struct retention_in *in, const struct wal_segment_info *s) {
  return in->archive_bytes && s->last_lsn >= in->archived; /* equal: as above */
}

dw_lsn retention_trim_lsn(const struct retention_in *in) {
  const size_t may = not_needed(in, needed_from(in));
  size_t goes = may;
  if (in->keep_for_absent || in->archive_bytes || in->consumer_bytes) {
    uint64_t kept = 0, freed = 0;
    for (size_t i = may; i < in->n; i++) kept += in->segments[i].bytes;
    for (; goes > 0; goes--) {
      const struct wal_segment_info *s = &in->segments[goes - 1];
      bool young = in->now_ns - s->last_append_mono_ns < in->retain_ns || s->last_append_mono_ns > in->now_ns;
      const bool plain = in->plain && s->last_lsn <= in->plain;
      const bool overdue = plain && !young && in->now_ns - s->last_append_mono_ns >= PLAIN_FOR_CONSUMERS_NS;
      const bool for_absent =
          in->keep_for_absent && young && kept + s->bytes <= in->retain_bytes && (!plain || in->plain_needed);
      const bool erased = in->erased && s->last_lsn <= in->erased;
      const bool for_archive =
          (unarchived(in, s) || (in->keeps_archived && !erased)) && kept + s->bytes <= in->archive_bytes;
      const bool for_consumers = !overdue && kept + s->bytes <= in->consumer_bytes;
      if (!for_archive && (erased || (!for_absent && !for_consumers))) break; /* it and everything older */
      kept += s->bytes;
    }
    for (size_t i = 0; i < goes; i++) freed += in->segments[i].bytes;
    while (goes < may && freed < in->lacking) freed += in->segments[goes++].bytes;
  }
  return goes ? in->segments[goes - 1].last_lsn : 0;
}

void retention_share(const struct retention_in *in, struct retention_share *out) {
  const size_t may = not_needed(in, needed_from(in)), persisted = not_needed(in, in->persisted);
  *out = (struct retention_share){0};
  for (size_t i = 0; i < in->n; i++)
    *(i < may ? &out->absent : i < persisted ? &out->connected : &out->log) += in->segments[i].bytes;
}

uint64_t retention_headroom(const struct retention_in *in, const struct space *space) {
  uint64_t waiting = 0, yields = 0;
  for (size_t i = 0; i < in->n; i++) *(unarchived(in, &in->segments[i]) ? &waiting : &yields) += in->segments[i].bytes;
  const uint64_t by_bound = in->archive_bytes - least(waiting, in->archive_bytes);
  return least(by_bound, least(space->spare, by_bound) + yields - least(space->lacking, yields));
}

/* The store flushes by itself when enough has come, and each flush by request makes more files to merge. But where
 * small commits are synced one by one their log is many times as large as what it protects. */
bool retention_flush_due(const struct flush_in *in) {
  if (in->idle && in->buffered >= IDLE_MIN_BYTES)
    return true;                 /* many stores of a process may rest with what they hold */
  if (!in->closed) return false; /* nothing could go */
  const uint64_t little = least(FLUSH_MIN_BYTES, in->memtable_bytes);
  return in->idle || in->lacking || (in->closed > little && in->closed / 2 > in->buffered);
}

/* The log holds at least two files, the one that is written and the next. So they are small where there is little data
 * and little log, unless so much is written that a new one would be due more than once a second. What is ready for the
 * next segments is lost with a change, so they shrink only where it matters. */
uint64_t retention_segment_bytes(uint64_t most, uint64_t now, uint64_t disk_bytes, uint64_t data_bytes,
                                 uint64_t bytes_per_s) {
  const uint64_t share = disk_bytes / 32 & ~0xfffffull; /* whole MiB */
  if (disk_bytes) most = least(most, greatest(share, SEGMENT_SHARE_BYTES));
  const uint64_t want = greatest(data_bytes / 8, bytes_per_s);
  uint64_t size = SEGMENT_MIN_BYTES;
  while (size < want && size < most) size *= 2;
  if (size > most) size = most;
  return size < now && now <= most && size > now / 4 ? now : size;
}

/* ---- room on the disk ------------------------------------------------------------------------- */

/* After it has met a full disk RocksDB asks for a memtable's worth of room before it goes on, and for twice what it is
 * about to merge. */
static uint64_t store_needs(const struct space_in *in) {
  return in->memtable_bytes + 2 * least(in->store_bytes, in->memtable_bytes);
}

void disk_space_evaluate(const struct space_in *in, struct space *out) {
  const bool refused = in->log_refused || in->store_refused;
  *out = (struct space){.for_log = UINT64_MAX, .lacking = refused, .spare = UINT64_MAX}; /* at least one segment goes */
  if (in->free == UINT64_MAX) return;
  /* A small disk is not kept empty for the store's sake. */
  const uint64_t floor =
      in->reserve_owed + (in->store_refused ? store_needs(in) : least(in->memtable_bytes, in->total / 16));
  const uint64_t comfort = least(store_needs(in), in->total / 4) + 2 * in->segment_bytes;
  const uint64_t want = greatest(floor, comfort);
  out->for_log = in->free > floor ? in->free - floor : 0;
  if (in->free < want) out->lacking = want - in->free;
  out->spare = in->free - least(want, in->free);
  const uint64_t enough = floor + (in->log_refused ? in->segment_bytes : 0);
  if (refused && in->free < enough) out->needed = enough - in->free;
}

static unsigned long long mb(uint64_t bytes) {
  return bytes / 1000000 + (bytes % 1000000 != 0);
}

void disk_space_describe(const struct space_in *in, const struct retention_share *share, const char *dir,
                         const char *why, char *out, size_t cap) {
  struct space space;
  disk_space_evaluate(in, &space);
  const uint64_t log = share->log + share->connected + share->absent, ours = log + in->store_bytes + in->reserve_bytes;
  char followers[80] = "", others[40] = "";
  int n = 0;
  if (share->connected)
    n = snprintf(followers, sizeof followers, ", %llu for connected followers", mb(share->connected));
  if (share->absent)
    snprintf(followers + n, sizeof followers - (size_t)n, ", %llu for offline followers", mb(share->absent));
  if (in->free != UINT64_MAX) {
    const uint64_t used = in->total - least(in->free, in->total);
    snprintf(others, sizeof others, ", other files %llu MB", mb(used > ours ? used - ours : 0));
  }
  if (in->compaction_lacks)
    n = snprintf(out, cap, "No space left for %.64s: free %llu MB more for a compaction", dir,
                 mb(greatest(in->compaction_lacks, space.needed)));
  else if (space.needed)
    n = snprintf(out, cap, "No space left for %.64s: free %llu MB more", dir, mb(space.needed));
  else
    n = snprintf(out, cap, "%.110s; try again once there is space", why);
  if (n > 0 && (size_t)n < cap)
    snprintf(out + n, cap - (size_t)n, "; log %llu MB (%llu for replay%s), data %llu MB%s", mb(log), mb(share->log),
             followers, mb(in->store_bytes), others);
}
