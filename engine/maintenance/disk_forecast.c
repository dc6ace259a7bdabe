/* See disk_forecast.h. */
#include "engine/maintenance/disk_forecast.h"

#include <string.h>

#define STEPS (DISK_TREND_BUCKETS - 1)
#define UNEVEN 8 /* the smallest step may be this many times smaller than the typical one */

static uint64_t bucket_ns(unsigned scale) {
  return DISK_TREND_BUCKET_NS << 2 * scale;
}

static void see(struct disk_scale *s, uint64_t left, uint64_t passed) {
  if (passed > 1) {
    s->closed = 0; /* a whole bucket passed without a sample */
  } else if (passed && s->closed == DISK_TREND_BUCKETS) {
    memmove(s->at, s->at + 1, DISK_TREND_BUCKETS * sizeof *s->at);
  } else if (passed) {
    s->closed++;
  }
  struct disk_bucket *b = &s->at[s->closed];
  if (passed || left < b->least) b->least = left;
  if (passed || left > b->most) b->most = left;
}

void disk_trend_add_sample(struct disk_trend *t, uint64_t left, uint64_t total, uint64_t now_ns) {
  /* File systems that share a pool report a slightly different size each time. */
  const bool restart = total > t->total + t->total / 16 || total < t->total - t->total / 16 || now_ns < t->seen_ns;
  if (restart) t->began_ns = t->seen_ns = now_ns;
  for (unsigned i = 0; i < DISK_TREND_SCALES; i++) {
    const uint64_t passed = (now_ns - t->began_ns) / bucket_ns(i) - (t->seen_ns - t->began_ns) / bucket_ns(i);
    see(&t->scale[i], left, restart ? UINT64_MAX : passed);
  }
  t->total = total;
  t->seen_ns = now_ns;
}

/* Returns the average fall of the peaks per bucket, without the largest and smallest step. Returns 0 if the fall is
 * not steady. */
static double usual_step(const struct disk_scale *s) {
  if (s->closed < DISK_TREND_BUCKETS || s->at[s->closed].most > s->at[s->closed - 1].most) return 0;
  uint64_t smallest = UINT64_MAX, largest = 0;
  for (unsigned i = 0; i < STEPS; i++) {
    if (s->at[i + 1].most >= s->at[i].most) return 0;
    const uint64_t step = s->at[i].most - s->at[i + 1].most;
    if (step < smallest) smallest = step;
    if (step > largest) largest = step;
  }
  const double usual = (double)(s->at[0].most - s->at[STEPS].most - smallest - largest) / (STEPS - 2);
  return (double)smallest * UNEVEN >= usual ? usual : 0;
}

/* Returns true if free space has recovered from this level twice. A single recovery may have been a manual cleanup. */
static bool comes_back(const struct disk_scale *s, uint64_t left) {
  unsigned times = 0;
  for (unsigned i = 0; i < s->closed; i++) {
    if (s->at[i].least > left || s->at[i + 1].most <= left) continue;
    times++;
    i++; /* one recovery shows in two buckets */
  }
  return times >= 2;
}

static bool is_a_tooth(const struct disk_trend *t, unsigned scale, uint64_t left) {
  for (unsigned i = scale + 1; i < DISK_TREND_SCALES; i++)
    if (comes_back(&t->scale[i], left)) return true;
  return false;
}

struct disk_forecast disk_trend_forecast(const struct disk_trend *t) {
  struct disk_forecast f = {.watched_ms = (t->seen_ns - t->began_ns) / 1000000};
  for (unsigned i = 0; i < DISK_TREND_SCALES; i++) {
    const struct disk_scale *s = &t->scale[i];
    const double bucket_ms = (double)bucket_ns(i) / 1e6, step = usual_step(s);
    if (step <= 0) continue;
    const uint64_t last = s->at[s->closed - 1].least, open = s->at[s->closed].least, trough = last < open ? last : open;
    const double buckets = (double)trough / step, per_hour = step * 3600e3 / bucket_ms;
    if (buckets > DISK_TREND_REACH * DISK_TREND_BUCKETS || per_hour >= 0x1p63 || is_a_tooth(t, i, trough)) continue;
    const uint64_t ms = (uint64_t)(buckets * bucket_ms);
    if (f.grows && f.full_in_ms <= ms) continue;
    f.grows = true;
    f.full_in_ms = ms;
    f.bytes_per_hour = (uint64_t)per_hour;
  }
  return f;
}
