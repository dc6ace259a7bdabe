/* See commit_clock.h. */
#include "engine/clock/commit_clock.h"

#include <string.h>

#define LOST_NS (2 * BLOCK_CLOCK_ALONE_NS) /* an unconfirmed jump may have put a valid log ahead of correct clocks */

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

void block_clock_begin(struct block_clock *c, uint64_t mono, bool others) {
  c->began_mono = mono;
  c->floor = c->highest;
  c->others_exist = others;
  c->source = CLOCK_OWN;
  c->anchored = c->doubted = false;
  c->last_wall = c->last_mono = 0;
}

void block_clock_seen(struct block_clock *c, uint64_t time, uint64_t mono) {
  if (time < c->highest) return;
  c->highest = time;
  c->highest_mono = mono;
}

/* ---- other nodes' clocks ---------------------------------------------------------------------- */

static bool fresh(const struct heard_clock *h, uint64_t mono) {
  return minus(mono, h->mono) < BLOCK_CLOCK_HEARD_NS;
}

static uint64_t says(const struct heard_clock *h, uint64_t mono) {
  return plus(h->wall, minus(mono, h->mono));
}

static uint64_t expected(const struct block_clock *c, uint64_t mono) {
  return plus(c->anchor_wall, minus(mono, c->anchor_mono));
}

void block_clock_heard(struct block_clock *c, uint64_t node_id, uint64_t wall, uint64_t round_trip, uint64_t mono) {
  if (round_trip > BLOCK_CLOCK_APART_NS) return; /* the reading is too imprecise */
  unsigned i = 0, oldest = 0;
  while (i < c->others_n && c->others[i].node_id != node_id) {
    if (c->others[i].mono < c->others[oldest].mono) oldest = i;
    i++;
  }
  if (i == c->others_n) i = i < BLOCK_CLOCK_NODES ? c->others_n++ : oldest;
  c->others[i] = (struct heard_clock){node_id, plus(wall, round_trip / 2), mono};
  if (c->anchored && apart(c->others[i].wall, expected(c, mono)) > BLOCK_CLOCK_APART_NS) c->doubted = true;
}

/* ---- choosing the trusted time ---------------------------------------------------------------- */

struct ballot {
  uint64_t at[BLOCK_CLOCK_NODES + 2]; /* ascending */
  unsigned n, lost;                   /* lost: clocks that are too far behind to vote */
};

static bool has_say(const struct block_clock *c, uint64_t time) {
  return plus(time, LOST_NS) >= c->floor;
}

static void vote(struct ballot *b, const struct block_clock *c, uint64_t time) {
  if (!has_say(c, time)) {
    b->lost++;
    return;
  }
  unsigned i = b->n++;
  for (; i && b->at[i - 1] > time; i--) b->at[i] = b->at[i - 1];
  b->at[i] = time;
}

/* Collects the votes of this node's clock and of recent readings. Returns the number of other nodes' readings. */
static unsigned ask_all(const struct block_clock *c, uint64_t wall, uint64_t mono, struct ballot *b) {
  unsigned heard = 0;
  b->n = b->lost = 0;
  vote(b, c, wall);
  for (unsigned i = 0; i < c->others_n; i++)
    if (fresh(&c->others[i], mono)) {
      vote(b, c, says(&c->others[i], mono));
      heard++;
    }
  return heard;
}

static uint64_t anchor(struct block_clock *c, enum block_clock_source source, uint64_t wall, uint64_t mono) {
  c->source = source;
  c->anchored = true;
  c->anchor_wall = wall;
  c->anchor_mono = mono;
  return wall;
}

static uint64_t nobody(struct block_clock *c) {
  c->source = CLOCK_NONE;
  c->anchored = false;
  return 0;
}

/* Chooses the time when there is no recent reading from another node. */
static uint64_t judge_alone(struct block_clock *c, uint64_t wall, uint64_t mono) {
  if (!c->anchored) {
    const bool leaps = c->others_exist && c->floor && wall > plus(c->floor, BLOCK_CLOCK_LEAP_NS);
    if (!has_say(c, wall) || (leaps && minus(mono, c->began_mono) < BLOCK_CLOCK_PATIENCE_NS)) return nobody(c);
    return anchor(c, CLOCK_OWN, wall, mono);
  }
  const uint64_t should = expected(c, mono);
  if (c->source == CLOCK_OTHERS || !has_say(c, wall)) { /* the clock is known to be wrong; it has not merely jumped */
    c->source = CLOCK_OTHERS;
    return should;
  }
  if (apart(wall, should) <= BLOCK_CLOCK_ALONE_NS) {
    c->source = CLOCK_OWN;
    return wall;
  }
  c->source = CLOCK_PARTLY;
  return wall > should ? plus(should, BLOCK_CLOCK_ALONE_NS) : minus(should, BLOCK_CLOCK_ALONE_NS);
}

/* Returns the trusted time, or 0 if no clock can be trusted. */
static uint64_t judge(struct block_clock *c, uint64_t wall, uint64_t mono) {
  struct ballot b;
  c->doubted = false;
  if (ask_all(c, wall, mono, &b) == 0) return judge_alone(c, wall, mono);
  /* The monotonic clock breaks ties, except shortly after an open or a promotion, when the lower median is used. */
  const bool opens = minus(mono, c->began_mono) < BLOCK_CLOCK_OPENING_NS;
  if (b.lost > b.n) return nobody(c);
  if (c->anchored && !opens && b.n % 2 == 0) vote(&b, c, expected(c, mono));
  const uint64_t right = b.at[(b.n - 1) / 2];
  return apart(wall, right) <= BLOCK_CLOCK_APART_NS ? anchor(c, CLOCK_OWN, wall, mono)
                                                    : anchor(c, CLOCK_OTHERS, right, mono);
}

/* Clocks drift and are corrected in small steps, so the anchor follows the wall clock by up to 0.1% of elapsed time. */
static void drift(struct block_clock *c, uint64_t wall, uint64_t mono) {
  const uint64_t passed = minus(mono, c->anchor_mono), should = expected(c, mono), off = apart(wall, should);
  if (passed < 1000000000u) return;
  const uint64_t step = off < passed / DRIFT ? off : passed / DRIFT;
  c->anchor_wall = wall > should ? should + step : should - step;
  c->anchor_mono = mono;
}

/* ---- timestamping a block --------------------------------------------------------------------- */

static void tell(struct block_clock *c, const struct block_clock_news *now, uint64_t mono,
                 struct block_clock_news *out) {
  if (now->any) c->untold = *now;
  out->any = false;
  if (!c->untold.any || (c->told && minus(mono, c->told_mono) < BLOCK_CLOCK_QUIET_NS)) return;
  *out = c->untold;
  c->untold.any = false;
  c->told = true;
  c->told_mono = mono;
}

uint64_t block_clock_stamp(struct block_clock *c, uint64_t wall, uint64_t mono, struct block_clock_news *news) {
  const enum block_clock_source before = c->source;
  const uint64_t should = c->anchored ? expected(c, mono) : wall;
  const uint64_t since = minus(mono, c->last_mono);
  const bool jumped = c->last_wall && apart(wall, plus(c->last_wall, since)) > BLOCK_CLOCK_APART_NS + since / DRIFT;
  uint64_t time = wall;
  if (!c->anchored || c->doubted || apart(wall, should) > BLOCK_CLOCK_APART_NS)
    time = judge(c, wall, mono);
  else
    c->source = CLOCK_OWN;
  if (c->anchored && c->source != CLOCK_OTHERS) drift(c, wall, mono);
  const uint64_t passed = minus(mono, c->highest_mono);
  const uint64_t least = plus(c->highest, c->highest ? passed - passed / 10 : 0);
  if (time < least) time = least;
  block_clock_seen(c, time, mono);
  c->last_wall = wall;
  c->last_mono = mono;
  const struct block_clock_news now = {.any = jumped || before != c->source,
                                       .source = c->source,
                                       .wall = wall,
                                       .expected = c->source == CLOCK_OTHERS ? expected(c, mono) : should,
                                       .time = time};
  tell(c, &now, mono, news);
  return time;
}

void block_clock_look(const struct block_clock *c, uint64_t wall, uint64_t mono, struct block_clock_news *out) {
  const uint64_t should = c->anchored ? expected(c, mono) : wall;
  const bool right = c->anchored ? apart(wall, should) <= BLOCK_CLOCK_APART_NS : has_say(c, wall);
  *out = (struct block_clock_news){.any = c->last_wall && c->source != CLOCK_OWN && !right,
                                   .source = c->source,
                                   .wall = wall,
                                   .expected = should,
                                   .time = c->highest};
}
