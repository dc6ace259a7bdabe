/* Saves this node's estimate of the primary's clock, so that a follower that restarts without a primary does not show expired keys again.
 *
 * The note pairs that time with this machine's monotonic and wall clocks. Both keep running while the process is down, so the note
 * needs rewriting only when the estimate jumps. After a reboot only the saved time itself counts.
 * The note is stored in DIR/LOCK and is not synced. If it is missing, damaged or old, the follower continues from an earlier time. All times are in ns. */
#ifndef DW_CLOCK_NOTE_H
#define DW_CLOCK_NOTE_H

#include <stdbool.h>

#include "dabbawal.h"

struct clock_note {
  uint64_t time, mono, wall; /* time 0: no note */
};

/* The earliest time that the primary's clock can show now, within the note's boot. It counts the smaller of the two local intervals, so
 * neither a wall clock that jumped ahead nor a container's shifted monotonic clock makes a key expire early. */
uint64_t clock_note_time(const struct clock_note *, uint64_t mono, uint64_t wall);

/* While the engine opens, once its role is known. */
void clock_note_load(dw_engine *);
/* From the maintenance job, or once that has stopped (`closing`). A failed write is tried again by the next call. */
void clock_note_save(dw_engine *, bool closing);

#endif
