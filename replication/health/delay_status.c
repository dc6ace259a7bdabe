/* See delay_status.h. */
#include "replication/health/delay_status.h"

#include <stdio.h>

#include "engine/apply/delay.h"
#include "wal/base/rfc3339.h"

typedef unsigned long long ull;

bool delay_status_has(const dw_status *s, uint64_t node_id) {
  for (uint32_t i = 0; i < s->delayed_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (s->delayed_nodes[i] == node_id) return true;
  return false;
}

static void duration(uint64_t ms, char out[24]) {
  if (ms >= 3600000)
    snprintf(out, 24, "%.4g h", (double)ms / 3600000);
  else if (ms >= 60000)
    snprintf(out, 24, "%.3g min", (double)ms / 60000);
  else
    snprintf(out, 24, "%.3g s", (double)ms / 1000);
}

void delay_status_format(const dw_status *s, char out[DELAY_STATUS_BYTES]) {
  char delay[24], left[24], when[56] = "", hold[128] = "", early[160] = "";
  out[0] = '\0';
  if (!s->apply_delay_ms) return;
  duration(s->apply_delay_ms, delay);
  duration(s->delay_short_ms, left);
  if (s->applied_time_ms) snprintf(when, sizeof when, " (committed %s)", rfc3339_format(s->applied_time_ns).text);
  if (s->hold.kind)
    snprintf(hold, sizeof hold, "; %s at %s", s->hold_reached ? "replay is HELD" : "replay will be held",
             delay_hold_text(&s->hold).text);
  if (s->delay_short_ms && !s->hold.kind)
    snprintf(
        early, sizeof early,
        "; THE FULL DELAY IS NOT IN EFFECT for another %s, because this node was restored from a recent checkpoint",
        left);
  snprintf(out, DELAY_STATUS_BYTES, "delayed by %s; has applied up to LSN %llu%s; the log ends at LSN %llu%s%s", delay,
           (ull)s->applied_lsn, when, (ull)s->written_lsn, hold, early);
}
