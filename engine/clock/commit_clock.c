/* See commit_clock.h. */
#include "engine/clock/commit_clock.h"

#include <string.h>

#define LOST_NS                                                                                                        \
  (2 * COMMIT_CLOCK_MAX_JUMP_NS) /* an unconfirmed jump may have put a valid log ahead of correct clocks */

#define DRIFT 1000 /* a clock without NTP drifts by less than one part in DRIFT */

static uint64_t apart(uint64_t a, uint64_t b) {
  return a > b ? a - b : b - a;
}

static uint64_t plus(uint64_t a, uint64_t b) {
  return a + b < a ? UINT64_MAX : a + b;
}

static uint64_t minus(uint64_t a, uint64_t b) {
  return a > b ? a - b : 0;
}

void commit_clock_begin(struct commit_clock *c, uint64_t mono, bool others) {
  c->began_mono = mono;
  c->floor = c->highest;
  c->others_exist = others;
  c->source = CLOCK_OWN;
  c->anchored = c->doubted = false;
  c->last_wall = c->last_mono = 0;
}

void commit_clock_seen(struct commit_clock *c, uint64_t time, uint64_t mono) {
  if (time < c->highest) return;
  c->highest = time;
  c->highest_mono = mono;
}

/* ---- other nodes' clocks ---------------------------------------------------------------------- */

static bool fresh(const struct peer_clock *h, uint64_t mono) {
  return minus(mono, h->mono) < COMMIT_CLOCK_PEER_VALID_NS;
}

static uint64_t peer_time(const struct peer_clock *h, uint64_t mono) {
  return plus(h->wall, minus(mono, h->mono));
}

static uint64_t expected(const struct commit_clock *c, uint64_t mono) {
  return plus(c->anchor_wall, minus(mono, c->anchor_mono));
}

void commit_clock_report_peer(struct commit_clock *c, uint64_t node_id, uint64_t wall, uint64_t round_trip,
                              uint64_t mono) {
  if (round_trip > COMMIT_CLOCK_MAX_SKEW_NS) return; /* the reading is too imprecise */
  unsigned i = 0, oldest = 0;
  while (i < c->others_n && c->others[i].node_id != node_id) {
    if (c->others[i].mono < c->others[oldest].mono) oldest = i;
    i++;
  }
  if (i == c->others_n) i = i < COMMIT_CLOCK_NODES ? c->others_n++ : oldest;
  c->others[i] = (struct peer_clock){node_id, plus(wall, round_trip / 2), mono};
  if (c->anchored && apart(c->others[i].wall, expected(c, mono)) > COMMIT_CLOCK_MAX_SKEW_NS) c->doubted = true;
}

/* ---- choosing the trusted time ---------------------------------------------------------------- */

struct ballot {
  uint64_t at[COMMIT_CLOCK_NODES + 2]; /* ascending */
  unsigned n, lost;                    /* lost: clocks that are too far behind to vote */
};

static bool may_vote(const struct commit_clock *c, uint64_t time) {
  return plus(time, LOST_NS) >= c->floor;
}

static void vote(struct ballot *b, const struct commit_clock *c, uint64_t time) {
  if (!may_vote(c, time)) {
    b->lost++;
    return;
  }
  unsigned i = b->n++;
  for (; i && b->at[i - 1] > time; i--) b->at[i] = b->at[i - 1];
  b->at[i] = time;
}

/* Collects the votes of this node's clock and of recent readings. Returns the number of other nodes' readings. */
static unsigned collect_votes(const struct commit_clock *c, uint64_t wall, uint64_t mono, struct ballot *b) {
  unsigned heard = 0;
  b->n = b->lost = 0;
  vote(b, c, wall);
  for (unsigned i = 0; i < c->others_n; i++)
    if (fresh(&c->others[i], mono)) {
      vote(b, c, peer_time(&c->others[i], mono));
      heard++;
    }
  return heard;
}

static uint64_t anchor(struct commit_clock *c, enum commit_clock_source source, uint64_t wall, uint64_t mono) {
  c->source = source;
  c->anchored = true;
  c->anchor_wall = wall;
  c->anchor_mono = mono;
  return wall;
}

static uint64_t trust_none(struct commit_clock *c) {
  c->source = CLOCK_NONE;
  c->anchored = false;
  return 0;
}

/* Chooses the time when there is no recent reading from another node. */
static uint64_t choose_time_alone(struct commit_clock *c, uint64_t wall, uint64_t mono) {
  if (!c->anchored) {
    const bool leaps = c->others_exist && c->floor && wall > plus(c->floor, COMMIT_CLOCK_LEAP_NS);
    if (!may_vote(c, wall) || (leaps && minus(mono, c->began_mono) < COMMIT_CLOCK_PATIENCE_NS)) return trust_none(c);
    return anchor(c, CLOCK_OWN, wall, mono);
  }
  const uint64_t should = expected(c, mono);
  if (c->source == CLOCK_OTHERS || !may_vote(c, wall)) { /* the clock is known to be wrong; it has not merely jumped */
    c->source = CLOCK_OTHERS;
    return should;
  }
  if (apart(wall, should) <= COMMIT_CLOCK_MAX_JUMP_NS) {
    c->source = CLOCK_OWN;
    return wall;
  }
  c->source = CLOCK_PARTLY;
  return wall > should ? plus(should, COMMIT_CLOCK_MAX_JUMP_NS) : minus(should, COMMIT_CLOCK_MAX_JUMP_NS);
}

/* Returns the trusted time, or 0 if no clock can be trusted. */
static uint64_t choose_time(struct commit_clock *c, uint64_t wall, uint64_t mono) {
  struct ballot b;
  c->doubted = false;
  if (collect_votes(c, wall, mono, &b) == 0) return choose_time_alone(c, wall, mono);
  /* The monotonic clock breaks ties, except shortly after an open or a promotion, when the lower median is used. */
  const bool opens = minus(mono, c->began_mono) < COMMIT_CLOCK_OPENING_NS;
  if (b.lost > b.n) return trust_none(c);
  if (c->anchored && !opens && b.n % 2 == 0) vote(&b, c, expected(c, mono));
  const uint64_t right = b.at[(b.n - 1) / 2];
  return apart(wall, right) <= COMMIT_CLOCK_MAX_SKEW_NS ? anchor(c, CLOCK_OWN, wall, mono)
                                                        : anchor(c, CLOCK_OTHERS, right, mono);
}

/* Clocks drift and are corrected in small steps, so the anchor follows the wall clock by up to 0.1% of elapsed time. */
static void drift(struct commit_clock *c, uint64_t wall, uint64_t mono) {
  const uint64_t passed = minus(mono, c->anchor_mono), should = expected(c, mono), off = apart(wall, should);
  if (passed < 1000000000u) return;
  const uint64_t step = off < passed / DRIFT ? off : passed / DRIFT;
  c->anchor_wall = wall > should ? should + step : should - step;
  c->anchor_mono = mono;
}

/* ---- timestamping a block --------------------------------------------------------------------- */

static void report_event(struct commit_clock *c, const struct commit_clock_event *now, uint64_t mono,
                         struct commit_clock_event *out) {
  if (now->any) c->pending_event = *now;
  out->any = false;
  if (!c->pending_event.any || (c->reported && minus(mono, c->reported_mono) < COMMIT_CLOCK_QUIET_NS)) return;
  *out = c->pending_event;
  c->pending_event.any = false;
  c->reported = true;
  c->reported_mono = mono;
}

uint64_t commit_clock_stamp(struct commit_clock *c, uint64_t wall, uint64_t mono, struct commit_clock_event *event) {
  const enum commit_clock_source before = c->source;
  const uint64_t should = c->anchored ? expected(c, mono) : wall;
  const uint64_t since = minus(mono, c->last_mono);
  const bool jumped = c->last_wall && apart(wall, plus(c->last_wall, since)) > COMMIT_CLOCK_MAX_SKEW_NS + since / DRIFT;
  uint64_t time = wall;
  if (!c->anchored || c->doubted || apart(wall, should) > COMMIT_CLOCK_MAX_SKEW_NS)
    time = choose_time(c, wall, mono);
  else
    c->source = CLOCK_OWN;
  if (c->anchored && c->source != CLOCK_OTHERS) drift(c, wall, mono);
  const uint64_t passed = minus(mono, c->highest_mono);
  const uint64_t least = plus(c->highest, c->highest ? passed - passed / 10 : 0);
  if (time < least) time = least;
  commit_clock_seen(c, time, mono);
  c->last_wall = wall;
  c->last_mono = mono;
  const struct commit_clock_event now = {.any = jumped || before != c->source,
                                         .source = c->source,
                                         .wall = wall,
                                         .expected = c->source == CLOCK_OTHERS ? expected(c, mono) : should,
                                         .time = time};
  report_event(c, &now, mono, event);
  return time;
}

void commit_clock_state(const struct commit_clock *c, uint64_t wall, uint64_t mono, struct commit_clock_event *out) {
  const uint64_t should = c->anchored ? expected(c, mono) : wall;
  const bool right = c->anchored ? apart(wall, should) <= COMMIT_CLOCK_MAX_SKEW_NS : may_vote(c, wall);
  *out = (struct commit_clock_event){.any = c->last_wall && c->source != CLOCK_OWN && !right,
                                     .source = c->source,
                                     .wall = wall,
                                     .expected = should,
                                     .time = c->highest};
}
