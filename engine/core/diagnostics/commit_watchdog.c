/* See commit_watchdog.h. */
#include "engine/core/diagnostics/commit_watchdog.h"

#include <stdio.h>

static const struct {
  const char *name, *text;
} activities[] = {
    [COMMIT_IDLE] = {"", "idle"},
    [COMMIT_EVALUATING] = {"evaluating", "evaluating a write, such as a command or a condition that reads the store"},
    [COMMIT_APPENDING] = {"appending", "appending to the log"},
    [COMMIT_SYNCING] = {"syncing", "syncing the log"},
    [COMMIT_APPLYING] = {"applying", "applying commits to the store"},
    [COMMIT_CALLING_BACK] = {"callback", "running the program's write callbacks"},
    [COMMIT_AWAITING_FOLLOWERS] = {"followers", "waiting for followers"},
    [COMMIT_AWAITING_EVICTION] = {"evicting", "waiting for keys to be evicted"},
    [COMMIT_PAUSED] = {"paused", "pausing writes for a switchover"},
    [COMMIT_QUEUED] = {"queued", "waiting to log the queued writes"}};

struct commit_stall commit_watchdog_check(struct commit_watchdog *w, const struct stage_sample now[COMMIT_STAGES],
                                          uint64_t now_ns) {
  struct commit_stall stall = {0};
  for (unsigned i = 0; i < COMMIT_STAGES; i++) {
    if (!w->last[i].doing || w->last[i].progress != now[i].progress) w->since_ns[i] = now_ns;
    w->last[i] = now[i];
    if (!stall.doing && now[i].doing && now_ns >= w->since_ns[i] + COMMIT_STALL_NS)
      stall = (struct commit_stall){now[i].doing, (now_ns - w->since_ns[i]) / 1000000000u};
  }
  return stall;
}

bool commit_watchdog_idle(const struct commit_watchdog *w) {
  for (unsigned i = 0; i < COMMIT_STAGES; i++)
    if (w->last[i].doing) return false;
  return true;
}

const char *commit_activity_name(enum commit_activity doing) {
  return activities[doing].name;
}

struct commit_stall_text commit_stall_text(const struct commit_stall *s) {
  struct commit_stall_text out;
  snprintf(out.text, sizeof out.text, "writes have made no progress for %llu s: the primary is %s",
           (unsigned long long)s->seconds, activities[s->doing].text);
  return out;
}
