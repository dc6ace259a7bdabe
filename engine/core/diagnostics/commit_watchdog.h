/* Detects a commit path that has work but makes no progress, and says what it is doing.
 *
 * It compares samples of counters that the path keeps anyway, so writes pay nothing for it. Unlike a hung disk
 * (disk_watchdog.h), a stall causes no failover: the cause may be a script or a follower, which a new primary would
 * meet too. The module does no I/O, and all times are monotonic. */
#ifndef DW_ENGINE_CORE_DIAGNOSTICS_COMMIT_WATCHDOG_H
#define DW_ENGINE_CORE_DIAGNOSTICS_COMMIT_WATCHDOG_H

#include <stdbool.h>
#include <stdint.h>

#define COMMIT_STALL_NS 5000000000ull

/* If several stages stall, the first is reported, because it may hold up the others. */
enum commit_stage { STAGE_LOG, STAGE_APPLY, STAGE_CALLBACKS, STAGE_GATE, STAGE_QUEUE, COMMIT_STAGES };

enum commit_activity {
  COMMIT_IDLE,
  COMMIT_EVALUATING,
  COMMIT_APPENDING,
  COMMIT_SYNCING,
  COMMIT_APPLYING,
  COMMIT_CALLING_BACK,
  COMMIT_AWAITING_FOLLOWERS,
  COMMIT_AWAITING_EVICTION,
  COMMIT_PAUSED,
  COMMIT_QUEUED
};

struct stage_sample {
  enum commit_activity doing;
  uint64_t progress; /* changes whenever the stage finishes a piece of work */
};

struct commit_watchdog { /* zero-initialize */
  struct stage_sample last[COMMIT_STAGES];
  uint64_t since_ns[COMMIT_STAGES];
};

struct commit_stall {
  enum commit_activity doing; /* COMMIT_IDLE if there is no stall */
  uint64_t seconds;
};

struct commit_stall commit_watchdog_check(struct commit_watchdog *, const struct stage_sample now[COMMIT_STAGES],
                                          uint64_t now_ns);
bool commit_watchdog_idle(const struct commit_watchdog *); /* no stage had work at the last check */

const char *commit_activity_name(enum commit_activity); /* a static name for programs, such as "syncing" */
struct commit_stall_text {
  char text[160];
};
struct commit_stall_text commit_stall_text(const struct commit_stall *);

#endif
