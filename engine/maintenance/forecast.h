/* What lies ahead of an engine, beside dw_status: its disk, its writes in doubt, other nodes' clocks (docs/monitoring/forecasts.md).
 *
 * The engine's own jobs keep watch (disk_forecast.h, in_doubt_timer.h), so the answers do not depend on who asks how often.
 * Any thread may ask; nobody waits for the disk.
 */
#ifndef DW_ENGINE_OUTLOOK_H
#define DW_ENGINE_OUTLOOK_H

#include "dabbawal.h"
#include "engine/maintenance/disk_forecast.h"

struct disk_outlook {
  uint64_t total_bytes; /* 0: nothing is known */
  uint64_t free_bytes;
  uint64_t left_bytes; /* until writes are refused: with the log that gives way, without the store's reserve */
  uint64_t store_bytes;
  uint64_t replay_bytes, connected_bytes, absent_bytes; /* of the log: struct retention_share */
  bool full; /* writes are refused now */
  bool only_store_full; /* dw_status.failed is set, and only because the store has no space */
  struct disk_forecast forecast;
};

struct doubt_outlook {
  dw_lsn first_lsn, last_lsn; /* logged here, and not committed; 0: there are none */
  uint64_t for_ms;            /* at least */
  bool since_open;            /* the first one was in the log when this node was opened or promoted */
};
static inline uint64_t doubt_writes(const struct doubt_outlook *d) {
  return d->last_lsn ? d->last_lsn - d->first_lsn + 1 : 0;
}

void engine_disk_outlook(dw_engine *, struct disk_outlook *);
void engine_doubt_outlook(dw_engine *, struct doubt_outlook *);
/* That node's wall clock less this one's. False: it was not heard lately. */
bool engine_clock_ahead(dw_engine *, uint64_t node_id, int64_t *ms);

/* What a follower's applier is at. False: it has no thread, and moves only when it is told to. */
struct applier_look {
  dw_lsn commit_lsn, applied_lsn;
  bool store_waits; /* the store holds writes back until it has merged its files */
};
bool engine_applier_look(dw_engine *, struct applier_look *);

/* For the engine's jobs; mu held. */
void outlook_see_disk(dw_engine *, uint64_t free_for_log); /* struct disk_room was just updated */
void outlook_tick(dw_engine *, uint64_t now_ns);

#endif
