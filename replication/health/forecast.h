/* Disk and lag forecasts for a node's status and metrics (docs/monitoring/forecasts.md). A zeroed struct means that
 * nothing is known. */
#ifndef DW_HEALTH_FORECAST_H
#define DW_HEALTH_FORECAST_H

#include "engine/maintenance/forecast.h"
#include "replication/health/lag_diagnosis.h"

struct follower_forecast {
  uint64_t node_id;
  struct lag_diagnosis lag;
  bool clock_heard;
  int64_t clock_ahead_ms;
};

struct follower_forecasts {
  uint32_t count;
  struct follower_forecast at[DW_STATUS_MAX_FOLLOWERS];
};

struct node_forecast {
  struct disk_usage_report disk;
  struct in_doubt_report doubt;
  struct follower_forecasts followers;
};

/* Copies the current forecast. May be called from any thread, and never waits for the disk or the event loop. */
void forecast_get(dw_engine *, struct node_forecast *);

/* Returns the forecast for an entry of dw_status.followers. The status and the forecast are read at slightly
 * different times, so the follower may be missing from the forecast; its lag cause is then LAG_UNKNOWN. */
struct follower_forecast forecast_for_follower(const struct node_forecast *, const dw_follower_status *);

#endif
