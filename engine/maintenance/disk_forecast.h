/* When will the disk be full?
 *
 * What is left of a disk is a sawtooth: segments come and go, the store flushes, a merge holds its input and its output at
 * once. A line through it says anything. So time is cut into buckets, of each the most that was left is kept (the teeth's
 * tips: what stays used whatever is tidied up), and only tips that fall in every one of the last buckets are growth:
 *
 *   left  |\  |\
 *         | \ | \ |\  |\
 *         |  \|  \| \ | \ |\        tips fall by about the same each time: growth
 *                    \|  \| \       the next trough is what has to fit
 *
 * A file that is copied there once is one step, and no growth. Teeth have any width, so there are buckets of seven lengths,
 * from 10 s to 11 h; the earliest end that any of them sees counts. The flank of a tooth that is wider than all buckets of one
 * length looks like growth to them. Therefore they foresee no more than DISK_TREND_REACH times as far as they have watched,
 * and nothing at a level from which longer buckets have seen the disk come back twice.
 *
 * Pure. It is fed by time, at least every few seconds; asking changes nothing. All zero has seen nothing.
 */
#ifndef DW_ENGINE_DISK_TREND_H
#define DW_ENGINE_DISK_TREND_H

#include <stdbool.h>
#include <stdint.h>

#define DISK_TREND_SCALES 7u
#define DISK_TREND_BUCKETS 6u               /* of each length, besides the one that is being filled */
#define DISK_TREND_BUCKET_NS 10000000000ull /* the shortest; each next one is four times as long */
#define DISK_TREND_REACH 32u
#define DISK_TREND_BLIND_NS (DISK_TREND_BUCKETS * DISK_TREND_BUCKET_NS) /* before that nothing is foreseen */

struct disk_trend {
  uint64_t total; /* of the disk; 0: nothing was seen */
  uint64_t began_ns, seen_ns;
  struct disk_scale {
    unsigned closed; /* buckets; the one behind them is being filled */
    struct disk_bucket {
      uint64_t least, most;
    } at[DISK_TREND_BUCKETS + 1]; /* oldest first */
  } scale[DISK_TREND_SCALES];
};

struct disk_forecast {
  bool grows; /* steadily, towards an end that is within reach: else the next two are 0 */
  uint64_t bytes_per_hour, full_in_ms;
  uint64_t watched_ms;
};

/* So many bytes are left of a disk of `total`, which is not 0. A disk of another size begins anew. */
void disk_trend_see(struct disk_trend *, uint64_t left, uint64_t total, uint64_t now_ns);
/* As of the last look. */
struct disk_forecast disk_trend_foresee(const struct disk_trend *);

#endif
