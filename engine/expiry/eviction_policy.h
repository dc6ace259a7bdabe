/* A size that is kept (dw_options.max_bytes): when to look, and what has to go.
 *
 *   RESTS --what was there + what was put since may be too much--> MEASURES --it is--> EVICTS --> RESTS
 *
 * To know the size at every moment each put would have to read the value that it replaces. So it is measured, by a pass over
 * the keys, which also draws samples of their ranks; a second pass takes the lowest ones, down to nine tenths, so that passes
 * cost in proportion to what is written. Pure. All zero but for max_bytes is one that knows nothing yet. */
#ifndef DW_LID_H
#define DW_LID_H

#include <stdbool.h>

#include "dabbawal.h"

#define LID_SAMPLES 2048u

struct lid {
  uint64_t max_bytes;
  enum { LID_RESTS, LID_MEASURES, LID_EVICTS } phase;
  bool known, over;  /* over: the last pass that could tell has found too much */
  uint64_t bytes;    /* as measured, less what was evicted since; while it measures: at most, when that began */
  uint64_t put;      /* bytes ever put, when the last measuring began */
  uint64_t began_ns; /* likewise */
  uint64_t again_ns; /* for a few puts it does not look sooner */

  uint64_t seen, stride; /* measuring: bytes so far; each sample stands for so many of them */
  uint32_t n;
  uint64_t samples[LID_SAMPLES];

  uint64_t excess, rank; /* evicting: so many bytes still, of no higher rank */
};

/* The lowest go first. used: when it was read or written last, by any count that rises; the hash orders equal ones. */
uint64_t lid_rank(dw_evict, uint64_t deadline_ms, uint64_t now_ms, uint32_t used, uint64_t hash);
/* When there is something to do; UINT64_MAX: not before more is put. put: bytes ever put. */
uint64_t lid_next(const struct lid *, uint64_t put);
bool lid_behind(const struct lid *, uint64_t put); /* writes come faster than it evicts: they have to wait for it */
void lid_begin(struct lid *, uint64_t put, uint64_t now_ns);
bool lid_see(struct lid *, uint64_t rank, uint64_t bytes); /* the pass's next record. True: it has to go */
void lid_evicted(struct lid *, uint64_t bytes);            /* some of those have gone */
void lid_passed(struct lid *, uint64_t now_ns);            /* the pass has seen all */

#endif
