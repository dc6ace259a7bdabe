/* Disk and lag forecasts for a node's status and metrics (docs/monitoring/forecasts.md). A zeroed struct means that
 * nothing is known. */
#ifndef DW_REPLICATION_OUTLOOK_H
#define DW_REPLICATION_OUTLOOK_H

#include "engine/maintenance/forecast.h"
#include "replication/health/lag_diagnosis.h"

struct follower_outlook {
  uint64_t node_id;
  struct lag_verdict lag;
  bool clock_heard;
  int64_t clock_ahead_ms;
};

struct follower_outlooks {
  uint32_t count;
  struct follower_outlook at[DW_STATUS_MAX_FOLLOWERS];
};

struct outlook {
  struct disk_outlook disk;
  struct doubt_outlook doubt;
  struct follower_outlooks followers;
};

/* Copies the current forecast. May be called from any thread, and never waits for the disk or the event loop. */
void outlook_get(dw_engine *, struct outlook *);

/* Returns the forecast for an entry of dw_status.followers. The status and the forecast are read at slightly
 * different times, so the follower may be missing from the forecast; its lag cause is then LAG_UNKNOWN. */
struct follower_outlook outlook_of(const struct outlook *, const dw_follower_status *);

#endif
