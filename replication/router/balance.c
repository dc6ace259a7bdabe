/* See balance.h. */
#include "replication/router/balance.h"

#define SESSION_LAG_MS 50u /* a follower that lags more would only make the read wait */
#define EVENTUAL_STALENESS_MS 30000u
#define NOISE_US 1000u /* smaller differences in latency say nothing about a node */

static uint64_t random_below(uint64_t *state, uint64_t n) {
  *state = *state * 6364136223846793005u + 1442695040888963407u;
  return (*state >> 33) % n;
}

enum breaker_state breaker_state(const struct candidate *c, uint64_t now_ms) {
  if (now_ms < c->open_until_ms) return BREAKER_OPEN;
  return c->open_until_ms && now_ms < c->open_until_ms + BREAKER_RECOVERY_MS ? BREAKER_RECOVERING : BREAKER_CLOSED;
}

void breaker_failure(struct candidate *all, size_t count, size_t failed, uint64_t now_ms) {
  struct candidate *c = &all[failed];
  const enum breaker_state state = breaker_state(c, now_ms);
  if (state == BREAKER_OPEN || (++c->failures < BREAKER_FAILURES && state == BREAKER_CLOSED)) return;
  size_t followers = 0, open = 0;
  for (size_t i = 0; i < count; i++) {
    followers += all[i].serves || i == failed;
    open += all[i].serves && breaker_state(&all[i], now_ms) == BREAKER_OPEN;
  }
  if (open >= (followers + 1) / 2) return;
  c->open_until_ms = now_ms + ((uint64_t)BREAKER_OPEN_MS << c->trips);
  c->trips += c->trips < 4;
  c->failures = 0;
}

void breaker_success(struct candidate *c, uint64_t now_ms) {
  c->failures = 0;
  if (breaker_state(c, now_ms) == BREAKER_CLOSED) c->trips = 0;
}

/* The average falls faster than it rises. Probes also provide samples, so a node that gets no reads recovers. */
void balance_sample(struct candidate *c, uint64_t latency_us) {
  c->latency_us = latency_us < c->latency_us ? (c->latency_us + latency_us) / 2 : (c->latency_us * 7 + latency_us) / 8;
}

static bool fresh_enough(const struct candidate *c, struct read_level level) {
  switch (level.kind) {
  case READ_EVENTUAL: return c->staleness_ms <= EVENTUAL_STALENESS_MS;
  case READ_BOUNDED: return c->staleness_ms <= level.value;
  case READ_SESSION: return c->staleness_ms <= EVENTUAL_STALENESS_MS && c->lag_ms <= SESSION_LAG_MS;
  default: return false; /* a follower would have to ask the primary anyway */
  }
}

static bool breaker_admits(const struct candidate *c, uint64_t now_ms, uint64_t *random) {
  const enum breaker_state state = breaker_state(c, now_ms);
  if (state != BREAKER_RECOVERING) return state == BREAKER_CLOSED;
  return random_below(random, BREAKER_RECOVERY_MS) <= now_ms - c->open_until_ms;
}

static uint64_t cost(const struct candidate *c) {
  return (c->latency_us + NOISE_US + c->lag_ms * 10) * (c->load + 4);
}

int balance_choose(const struct candidate *all, size_t count, const struct read_request *r, uint64_t now_ms,
                   uint64_t *random) {
  int fit[ROUTER_NODES];
  size_t n = 0;
  bool local_only = r->primary_local;
  for (size_t i = 0; i < count; i++) {
    const struct candidate *c = &all[i];
    if (!c->serves || r->avoid >> i & 1 || !fresh_enough(c, r->level) || !breaker_admits(c, now_ms, random)) continue;
    if (c->local && !local_only) {
      local_only = true;
      n = 0;
    }
    if (c->local || !local_only) fit[n++] = (int)i;
  }
  if (n < 2) return n ? fit[0] : NO_NODE;
  const size_t first = random_below(random, n), second = (first + 1 + random_below(random, n - 1)) % n;
  /* The second must be clearly better. Otherwise the slightly slowest of equal followers would never get a read. */
  return fit[2 * cost(&all[fit[second]]) < cost(&all[fit[first]]) ? second : first];
}
