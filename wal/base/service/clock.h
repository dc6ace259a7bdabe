/* Reads the clocks of an environment, and sleeps.
 *
 * Code that has an engine passes the engine's environment, so that tests can control its time. Other code uses the
 * functions without an argument, which read env_posix(). Deadlines from the two must not be mixed. */
#ifndef DW_WAL_BASE_SERVICE_CLOCK_H
#define DW_WAL_BASE_SERVICE_CLOCK_H

#include "wal/base/env.h"

#define NS_PER_MS 1000000ull
#define NS_PER_S 1000000000ull

static inline uint64_t env_mono_ns(struct env *env) {
  return env->ops->mono_ns(env);
}

static inline uint64_t env_mono_ms(struct env *env) {
  return env_mono_ns(env) / NS_PER_MS;
}

/* Wall times count from the Unix epoch. */
static inline uint64_t env_wall_ns(struct env *env) {
  return env->ops->wall_ns(env);
}

static inline uint64_t env_wall_ms(struct env *env) {
  return env_wall_ns(env) / NS_PER_MS;
}

static inline uint64_t env_wall_s(struct env *env) {
  return env_wall_ns(env) / NS_PER_S;
}

static inline uint64_t monotonic_ns(void) {
  return env_mono_ns(env_posix());
}

static inline uint64_t monotonic_ms(void) {
  return env_mono_ms(env_posix());
}

/* Sleeps in real time. A signal handler ends the sleep early. */
static inline void sleep_ns(uint64_t ns) {
  nanosleep(&(struct timespec){.tv_sec = (time_t)(ns / NS_PER_S), .tv_nsec = (long)(ns % NS_PER_S)}, NULL);
}

static inline void sleep_ms(uint64_t ms) {
  sleep_ns(ms * NS_PER_MS);
}

#endif
