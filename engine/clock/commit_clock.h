/* The time that the blocks of a log carry. Deadlines are measured by it, so it may not be what some clock says just now:
 *
 *   it never falls           it is at least that of the block before, wherever that was written. Old logs, whose times may
 *                            fall, count as their highest time so far
 *   at the first block       of an opening or a promotion this node's wall clock counts, unless other nodes' clocks
 *                            contradict it: then the lower median of all. A weekend switched off is no contradiction
 *   from then on             the wall clock counts as long as the monotonic one agrees. A jump counts if other nodes' clocks
 *                            agree; where none is heard it is followed by an hour at most, up or down, in all
 *   where time is ahead      of what counts it goes on, a tenth slower, until that has caught up: so deadlines end even if a log
 *                            had been told that it was 2038
 *
 * Clocks that stand before the time that the log had at the opening have lost theirs (1970): they have no say. If those are
 * most of all, it is the log that is ahead, and nobody is believed before there is somebody who is not behind it.
 *
 * Pure: readings of clocks are events. All times in ns, wall clocks' since 1970. One thread at a time.
 */
#ifndef DW_BLOCK_CLOCK_H
#define DW_BLOCK_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

/* Clocks that are further apart contradict each other. What keeps clocks together (NTP) leaves milliseconds between them, and
 * speeds the monotonic one up and down with the other; a clock's word may be seconds on its way. */
#define BLOCK_CLOCK_APART_NS 10000000000ull
/* A jump that nobody else vouches for is followed so far. Clocks that are put right by hand or once a day, and hours that
 * were mistaken for another zone's, are within that; and a deadline that is wrong by an hour will still come. */
#define BLOCK_CLOCK_ALONE_NS 3600000000000ull
/* What another node's clock has said counts for so long. */
#define BLOCK_CLOCK_HEARD_NS 600000000000ull
/* So long after it began an opening may still be contradicted: others connect within seconds. */
#define BLOCK_CLOCK_OPENING_NS 60000000000ull
/* Where there are other nodes, and none was heard yet, a time that is further ahead of the log's last one has to wait for
 * them so long: it could never be taken back. */
#define BLOCK_CLOCK_LEAP_NS (30 * 86400000000000ull)
#define BLOCK_CLOCK_PATIENCE_NS 5000000000ull

#define BLOCK_CLOCK_NODES 16u /* whose clocks are remembered: the last ones that were heard */

/* Whose time the last block has. */
enum block_clock_source {
  CLOCK_NONE,   /* nobody's: it goes on from the log's last one */
  CLOCK_OWN,    /* this node's wall clock */
  CLOCK_PARTLY, /* it has jumped, and is followed only so far */
  CLOCK_OTHERS  /* other nodes' clocks, or the monotonic one that they agree with */
};

/* Something to say: this node's clock has jumped, or counts no more or again. */
struct block_clock_news {
  bool any;
  enum block_clock_source source;
  uint64_t wall;     /* what this node's clock says */
  uint64_t expected; /* what it should say by the monotonic clock or other nodes' */
  uint64_t time;     /* what the block has got */
};
#define BLOCK_CLOCK_QUIET_NS 60000000000ull /* between two news: some clocks jump all the time */

struct block_clock {
  uint64_t highest, highest_mono; /* time of the last block, and when it was noted */
  uint64_t began_mono, floor;     /* of this opening or promotion, and the log's time then */
  bool others_exist;
  enum block_clock_source source;

  bool anchored; /* at anchor_mono it was anchor_wall, as far as is known */
  bool doubted;  /* another node's clock has contradicted that since it was last judged */
  uint64_t anchor_wall, anchor_mono;
  uint64_t last_wall, last_mono; /* the last reading; 0: none since it began */

  struct heard_clock {
    uint64_t node_id, wall, mono;
  } others[BLOCK_CLOCK_NODES];
  unsigned others_n;

  struct block_clock_news untold;
  uint64_t told_mono;
  bool told;
};

/* An opening or a promotion: the next block is the first one. others: there are other nodes, heard or not. What was heard
 * stays. All zero is a clock that has seen nothing. */
void block_clock_begin(struct block_clock *, uint64_t mono, bool others);
/* A block with this time stands in the log. */
void block_clock_seen(struct block_clock *, uint64_t time, uint64_t mono);
/* Another node's wall clock said `wall` between `round_trip` ago and now. */
void block_clock_heard(struct block_clock *, uint64_t node_id, uint64_t wall, uint64_t round_trip, uint64_t mono);
/* The time of a block that is written now. */
uint64_t block_clock_stamp(struct block_clock *, uint64_t wall, uint64_t mono, struct block_clock_news *);
/* How it is now: `any` if this node's clock did not count for the last block, and would not for another one. */
void block_clock_look(const struct block_clock *, uint64_t wall, uint64_t mono, struct block_clock_news *);

#endif
