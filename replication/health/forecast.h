/* What lies ahead of a node, for its status and metrics (docs/monitoring/forecasts.md). All zero: nothing is known. */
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

/* Any thread; waits neither for the disk nor for the loop. */
void outlook_get(dw_engine *, struct outlook *);

/* Of one of dw_status.followers, which was asked for a moment apart: it may have come or gone in between. */
struct follower_outlook outlook_of(const struct outlook *, const dw_follower_status *);

#endif
