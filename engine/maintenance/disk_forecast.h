/* Predicts when the disk will be full.
 *
 * Free space follows a sawtooth: segments are created and deleted, the store flushes, and a compaction holds its
 * input and output at the same time. A line fitted through it would be meaningless. So time is divided into buckets,
 * and each bucket records its peak free space, which reflects the data that remains after all cleanup. Usage counts
 * as growing only if the peak falls in every recent bucket:
 *
 *   free  |\  |\
 *         | \ | \ |\  |\
 *         |  \|  \| \ | \ |\        the peaks fall by about the same amount each time: growth
 *                    \|  \| \       the disk is full when a trough reaches zero
 *
 * A file that is copied to the disk once is a single step, not growth. Teeth can have any width, so there are seven
 * bucket lengths, from 10 s to 11 h, and the earliest prediction wins. The slope of a tooth that is wider than all
 * buckets of one length looks like growth at that length. So each length predicts at most DISK_TREND_REACH times as
 * far as it has observed, and predicts nothing at a level from which longer buckets have seen the disk recover
 * twice.
 *
 * Pure. Add a sample at least every few seconds. Queries do not change the state. All zeros is the initial state. */
#ifndef DW_ENGINE_MAINTENANCE_DISK_FORECAST_H
#define DW_ENGINE_MAINTENANCE_DISK_FORECAST_H

#include <stdbool.h>
#include <stdint.h>

#define DISK_TREND_SCALES 7u
#define DISK_TREND_BUCKETS 6u               /* per length, in addition to the one being filled */
#define DISK_TREND_BUCKET_NS 10000000000ull /* the shortest length; each is four times the previous one */
#define DISK_TREND_REACH 32u
#define DISK_TREND_BLIND_NS (DISK_TREND_BUCKETS * DISK_TREND_BUCKET_NS) /* there is no forecast before this time */

struct disk_trend {
  uint64_t total; /* the disk's size in bytes; 0 before the first sample */
  uint64_t began_ns, seen_ns;
  struct disk_scale {
    unsigned closed; /* number of completed buckets; at[closed] is being filled */
    struct disk_bucket {
      uint64_t least, most;
    } at[DISK_TREND_BUCKETS + 1]; /* oldest first */
  } scale[DISK_TREND_SCALES];
};

struct disk_forecast {
  bool grows; /* usage grows steadily and fills the disk within the forecast range; if false, the next two are 0 */
  uint64_t bytes_per_hour, full_in_ms;
  uint64_t watched_ms;
};

/* Records that `left` bytes of `total` are free. `total` must not be 0. A change of the disk's size resets the
 * history. */
void disk_trend_add_sample(struct disk_trend *, uint64_t left, uint64_t total, uint64_t now_ns);
/* Returns the forecast as of the last sample. */
struct disk_forecast disk_trend_forecast(const struct disk_trend *);

#endif
