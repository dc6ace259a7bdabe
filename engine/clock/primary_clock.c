/* See primary_clock.h. */
#include "engine/clock/primary_clock.h"

#define DRIFT 1000u               /* monotonic clocks drift by less than one part in DRIFT */
#define DRIFT_MAX_NS 100000000ull /* so that a promotion after a long silence does not expire every lock */

static uint64_t plus(uint64_t a, uint64_t b) {
  return a + b < a ? UINT64_MAX : a + b;
}

static uint64_t since(const struct primary_clock *c, uint64_t mono) {
  return c->time && mono > c->mono ? mono - c->mono : 0;
}

uint64_t primary_clock_now(const struct primary_clock *c, uint64_t mono) {
  const uint64_t now = plus(c->time, since(c, mono));
  return now > c->held ? now : c->held;
}

uint64_t primary_clock_latest(const struct primary_clock *c, uint64_t mono) {
  const uint64_t passed = since(c, mono), drift = passed / DRIFT < DRIFT_MAX_NS ? passed / DRIFT : DRIFT_MAX_NS;
  const uint64_t latest = plus(plus(c->time, passed), plus(c->uncertainty, drift));
  return latest > c->held ? latest : c->held;
}

void primary_clock_report(struct primary_clock *c, uint64_t time, uint64_t round_trip, uint64_t mono) {
  const uint64_t before = primary_clock_now(c, mono), most = plus(plus(time, round_trip), PRIMARY_CLOCK_HOLD_NS);
  const uint64_t latest = primary_clock_latest(c, mono);
  if (latest >= time && latest - time < round_trip) round_trip = latest - time; /* a slow reply adds no uncertainty */
  *c = (struct primary_clock){
      .time = time, .mono = mono, .uncertainty = round_trip, .held = before <= most ? before : 0};
}

void primary_clock_block(struct primary_clock *c, uint64_t time, uint64_t mono) {
  if (time <= plus(c->time, since(c, mono))) return;
  const uint64_t latest = primary_clock_latest(c, mono);
  if (latest >= time) c->uncertainty = latest - time; /* otherwise the primary's clock has jumped */
  c->time = time;
  c->mono = mono;
}
