/* Diagnoses why a follower lags and estimates when it will catch up. The upstream node keeps one lag_watch for each
 * connection.
 *
 * A follower is behind once it has not applied what was written a second ago, and stays behind until its lag is
 * below half a second. The first matching cause is reported:
 *
 *   on-purpose   it is a delayed follower, and the log is on its disk
 *   commit       it has the whole log and has applied all commits; the writes wait for other followers
 *   rate-limit   this node's limit on catch-up held the log back for half of the time
 *   processor    its applier had a backlog nearly all the time, so receiving the log faster would not help
 *   disk         its disk stalled it for half of the time (follower_stall.h)
 *   processor    its applier had a backlog for half of the time
 *   network      it is responding and none of the above applies, so it is waiting for the log
 *
 * Shares of time cover the last few seconds, excluding the time before the follower fell behind. The cause is
 * `unknown` at first, while the follower is silent (a broken link and a hung disk look the same), and if an older
 * release reports no stall times and its LSNs do not reveal the cause.
 *
 * Rates cover the last five seconds. A trend is reported only if the last ten seconds agree with it.
 *
 * No I/O. The caller supplies the time, and queries do not change the state. A zeroed struct has no samples. */
#ifndef DW_HEALTH_LAG_DIAGNOSIS_H
#define DW_HEALTH_LAG_DIAGNOSIS_H

#include "dabbawal.h"
#include "replication/protocol/follower_stall.h"

#define LAG_WATCH_STEP_NS 250000000ull
#define LAG_WATCH_SAMPLES 41u /* ten seconds */
#define LAG_WATCH_BEHIND_NS 1000000000ull

enum lag_cause {
  LAG_NONE,
  LAG_NETWORK,
  LAG_DISK,
  LAG_PROCESSOR,
  LAG_COMMIT,
  LAG_ON_PURPOSE,
  LAG_AWAY,
  LAG_BOOTSTRAP,
  LAG_RATE_LIMIT,
  LAG_UNKNOWN,
  LAG_CAUSES
};
enum lag_trend { LAG_TREND_UNKNOWN, LAG_CATCHES_UP, LAG_STAYS_BEHIND };

/* The contents of the follower's latest probe. */
struct lag_probe {
  uint64_t its_ns; /* The follower's monotonic clock. */
  struct stall_totals stall;
  uint64_t round_trip_ns; /* 0 if unknown */
};

struct lag_watch_sample {
  uint64_t at_ns;
  dw_lsn tail, commit;     /* on this node */
  dw_lsn durable, applied; /* on the follower */
  bool limited;            /* The limit on catch-up is slowing the follower down. */
  struct lag_probe heard;
};

struct lag_watch {
  struct lag_watch_sample seen[LAG_WATCH_SAMPLES]; /* ring buffer */
  unsigned count, next;
  bool behind;
  uint64_t since_ns; /* If `behind`: approximately when the follower fell behind. */
};

struct lag_diagnosis {
  enum lag_cause cause;
  bool has_rates;
  uint64_t applies_per_s;
  int64_t gains_per_s; /* LSNs per second by which the lag shrinks. */
  enum lag_trend trend;
  uint64_t caught_up_in_ms; /* Valid only with LAG_CATCHES_UP. */
  uint64_t round_trip_ns;   /* The shortest in the samples, which excludes queueing. 0 if unknown. */
};

/* Records a sample. Call at any frequency while the follower streams or catches up. `lag_ns` is the age of the
 * oldest commit that the follower lacks, which may predate the first sample. */
void lag_watch_record(struct lag_watch *, const struct lag_watch_sample *, uint64_t lag_ns);
/* Returns the diagnosis. The watch may be NULL if the follower is not connected. */
struct lag_diagnosis lag_watch_diagnose(const struct lag_watch *, dw_peer_state, bool delayed);

const char *lag_cause_name(enum lag_cause); /* Returns a static name: "no", "network" and so on. */
#define LAG_TEXT_BYTES 240u
/* Formats full sentences, or "" if the follower is not behind. */
void lag_diagnosis_format(const struct lag_diagnosis *, char text[LAG_TEXT_BYTES]);

#endif
