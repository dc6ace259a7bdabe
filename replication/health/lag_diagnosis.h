/* Why is a follower behind, how fast does it go, and when will it have caught up? One for each connection, at the node that
 * serves it.
 *
 * It is behind once it has not applied what was written a second ago, and until it is within half of that. Then, in this order:
 *
 *   on purpose   it is a delayed follower, and has on its disk what it should have
 *   commit       it has all on its disk and has applied what is committed: the writes wait for somebody else
 *   processor    its applier has had work waiting nearly all the time: more log would not help it
 *   disk         its disk has held it up for half of the time (follower_stall.h)
 *   processor    its applier has, for half of the time
 *   network      it is heard, and neither: it waits for the log
 *
 * Shares of time are of the last seconds, but not of those before it fell behind. Whatever can't be told is `unknown`: in the
 * first moments, while it is silent (a link that is cut and a disk that hangs look the same), and where an older release does
 * not say what holds it up and its marks do not show it.
 *
 * Rates are those of the last five seconds. That it will catch up, or never, is said only if the last ten agree.
 *
 * Pure. It is fed by time; asking changes nothing. All zero has seen nothing.
 */
#ifndef DW_REPLICATION_LAG_WATCH_H
#define DW_REPLICATION_LAG_WATCH_H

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
  LAG_UNKNOWN,
  LAG_CAUSES
};
enum lag_trend { LAG_TREND_UNKNOWN, LAG_CATCHES_UP, LAG_STAYS_BEHIND };

/* Its last probe. */
struct lag_heard {
  uint64_t its_ns; /* its own monotonic clock */
  struct hindrance_told hindrance;
};

struct lag_look {
  uint64_t at_ns;
  dw_lsn tail, commit;     /* here */
  dw_lsn durable, applied; /* there */
  struct lag_heard heard;
};

struct lag_watch {
  struct lag_look seen[LAG_WATCH_SAMPLES]; /* a ring */
  unsigned count, next;
  bool behind;
  uint64_t since_ns; /* behind: it was in time until about then */
};

struct lag_verdict {
  enum lag_cause cause;
  bool has_rates;
  uint64_t applies_per_s;
  int64_t gains_per_s; /* LSNs by which its lag shrinks */
  enum lag_trend trend;
  uint64_t caught_up_in_ms; /* with LAG_CATCHES_UP */
};

/* While it streams or catches up, as often as is convenient. lag_ns: how long the oldest commit that it lacks has waited,
 * which may be longer than it has been watched. */
void lag_watch_see(struct lag_watch *, const struct lag_look *, uint64_t lag_ns);
/* The watch may be NULL: it has no connection. */
struct lag_verdict lag_watch_judge(const struct lag_watch *, dw_peer_state, bool delayed);

const char *lag_cause_name(enum lag_cause); /* "no", "network", ...; static */
#define LAG_TEXT_BYTES 240u
void lag_verdict_say(const struct lag_verdict *, char text[LAG_TEXT_BYTES]); /* sentences; "" if it is not behind */

#endif
