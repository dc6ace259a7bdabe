/* Decides when to evict keys and which ones, to enforce dw_options.max_bytes.
 *
 *   IDLE --last size + new puts may exceed the limit--> MEASURING --over the limit--> EVICTING --> IDLE
 *
 * Tracking the exact size would make every put read the value that it replaces. Instead, one scan measures the size and
 * samples the keys' ranks. A second scan evicts the lowest ranks until the size is 90% of the limit, which keeps the
 * cost of scanning proportional to the bytes written.
 *
 * This module does no I/O. To initialize the struct, zero it and set max_bytes. */
#ifndef DW_ENGINE_EXPIRY_EVICTION_POLICY_H
#define DW_ENGINE_EXPIRY_EVICTION_POLICY_H

#include <stdbool.h>

#include "dabbawal.h"

#define EVICTION_SAMPLES 2048u

struct eviction {
  uint64_t max_bytes;
  enum { EVICTION_IDLE, EVICTION_MEASURING, EVICTION_EVICTING } phase;
  bool known, over;  /* known: `bytes` is valid. over: the latest measurement exceeded the limit */
  uint64_t bytes;    /* the measured size minus evictions; during a measurement, an upper bound at its start */
  uint64_t put;      /* the total bytes put when the last measurement began */
  uint64_t began_ns; /* when the last measurement began */
  uint64_t again_ns; /* the earliest next measurement, unless many bytes are put */

  uint64_t seen, stride; /* while measuring: the bytes scanned, and the bytes that each sample represents */
  uint32_t n;
  uint64_t samples[EVICTION_SAMPLES];

  uint64_t excess, rank; /* while evicting: the bytes left to evict, and the highest rank to evict */
};

/* Returns a key's rank. The lowest ranks are evicted first. `used` is the key's last read or write, on any
 * increasing scale. The hash breaks ties. */
uint64_t eviction_rank(dw_evict, uint64_t deadline_ms, uint64_t now_ms, uint32_t used, uint64_t hash);
/* Returns the monotonic time of the next work, or UINT64_MAX if there is none until more is put. `put` is the total
 * number of bytes ever put. */
uint64_t eviction_next(const struct eviction *, uint64_t put);
bool eviction_behind(const struct eviction *, uint64_t put); /* true if writes outpace eviction and must be throttled */
/* Starts a measurement. */
void eviction_begin(struct eviction *, uint64_t put, uint64_t now_ns);
bool eviction_visit(struct eviction *, uint64_t rank,
                    uint64_t bytes);                         /* takes the scan's next record; true means evict it */
void eviction_evicted(struct eviction *, uint64_t bytes);    /* reports that selected records were deleted */
void eviction_scan_done(struct eviction *, uint64_t now_ns); /* reports the end of a scan */

#endif
