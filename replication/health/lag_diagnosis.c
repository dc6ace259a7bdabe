/* See lag_diagnosis.h. The times and totals that a follower reports may have any value. They are compared only with
 * other values from the same follower. */
#include "replication/health/lag_diagnosis.h"

#include <stdio.h>

#define RECENT_NS 5000000000ull
#define ENOUGH_NS 1500000000ull /* The shortest interval over which a rate or share is computed. */
#define SILENT_NS 2000000000ull
#define NEARLY_ALL 0.9
#define HALF 0.5
#define NOISE 32 /* A gain below 1/NOISE of the apply rate counts as zero. */

/* Returns the i-th most recent sample; 0 is the newest. */
static const struct lag_watch_sample *back(const struct lag_watch *w, unsigned i) {
  return &w->seen[(w->next + LAG_WATCH_SAMPLES - 1 - i) % LAG_WATCH_SAMPLES];
}

/* Returns the newest sample that is at least `ns` older than the latest one, or NULL. */
static const struct lag_watch_sample *ago(const struct lag_watch *w, uint64_t ns) {
  for (unsigned i = 0; i < w->count; i++)
    if (back(w, 0)->at_ns - back(w, i)->at_ns >= ns) return back(w, i);
  return NULL;
}

/* Returns the sample from `ns` ago, but not one from before the follower fell behind or sampling began. */
static const struct lag_watch_sample *from(const struct lag_watch *w, uint64_t ns) {
  const uint64_t behind_ns = w->behind ? back(w, 0)->at_ns - w->since_ns : ns;
  const struct lag_watch_sample *then = ago(w, ns < behind_ns ? ns : behind_ns);
  return then ? then : back(w, w->count - 1);
}

static uint64_t less(uint64_t a, uint64_t b) {
  return a > b ? a - b : 0;
}

void lag_watch_record(struct lag_watch *w, const struct lag_watch_sample *now, uint64_t lag_ns) {
  if (w->count && less(now->at_ns, back(w, 0)->at_ns) < LAG_WATCH_STEP_NS) return;
  w->seen[w->next] = *now;
  w->next = (w->next + 1) % LAG_WATCH_SAMPLES;
  if (w->count < LAG_WATCH_SAMPLES) w->count++;
  const uint64_t bound = w->behind ? LAG_WATCH_BEHIND_NS / 2 : LAG_WATCH_BEHIND_NS;
  const struct lag_watch_sample *then = ago(w, bound);
  const bool behind = now->applied < now->tail && (lag_ns >= bound || (then && now->applied < then->tail));
  if (behind && !w->behind) w->since_ns = less(now->at_ns, LAG_WATCH_BEHIND_NS);
  w->behind = behind;
}

/* ---- cause ---------------------------------------------------------------------------------- */

static bool silent(const struct lag_watch *w) {
  const struct lag_watch_sample *now = back(w, 0), *then = ago(w, SILENT_NS);
  return then && then->heard.its_ns == now->heard.its_ns && then->durable == now->durable;
}

/* For older releases, which report no stall times: a backlog that is already on disk points to slow apply. */
static enum lag_cause cause_from_lsns(const struct lag_watch *w, bool delayed) {
  const struct lag_watch_sample *now = back(w, 0), *then = ago(w, RECENT_NS);
  if (delayed || !then || silent(w)) return LAG_UNKNOWN;
  const dw_lsn had = then->durable < then->commit ? then->durable : then->commit;
  const bool there = less(now->durable, now->applied) > less(now->tail, now->durable);
  return now->applied < had && there ? LAG_PROCESSOR : LAG_UNKNOWN;
}

static enum lag_cause cause_from_stalls(const struct lag_watch *w, bool delayed) {
  const struct lag_probe *now = &back(w, 0)->heard;
  const struct lag_watch_sample *look = from(w, RECENT_NS);
  /* Skip the samples from before the first probe. */
  for (unsigned i = w->count; i-- > 0 && !look->heard.stall.told;) look = back(w, i);
  const struct lag_probe *then = &look->heard;
  const uint64_t ns = less(now->its_ns, then->its_ns);
  if (ns < ENOUGH_NS) return LAG_UNKNOWN;
  const double disk = (double)less(now->stall.disk_ns, then->stall.disk_ns) / (double)ns;
  const double apply = delayed ? 0 : (double)less(now->stall.apply_ns, then->stall.apply_ns) / (double)ns;
  if (apply >= NEARLY_ALL) return LAG_PROCESSOR;
  if (disk >= HALF) return LAG_DISK;
  if (apply >= HALF) return LAG_PROCESSOR;
  return silent(w) ? LAG_UNKNOWN : LAG_NETWORK;
}

static bool mostly_limited(const struct lag_watch *w) {
  const uint64_t since_ns = from(w, RECENT_NS)->at_ns;
  unsigned samples = 0, limited = 0;
  for (; samples < w->count && back(w, samples)->at_ns >= since_ns; samples++) limited += back(w, samples)->limited;
  return limited >= samples * HALF;
}

static enum lag_cause why(const struct lag_watch *w, bool delayed) {
  const struct lag_watch_sample *now = back(w, 0), *then = ago(w, LAG_WATCH_BEHIND_NS);
  if (!then) then = now;
  const bool has_all = now->durable >= then->tail;
  if (has_all && delayed) return LAG_ON_PURPOSE;
  if (has_all && now->applied >= then->commit && then->commit < then->tail && now->commit < then->tail)
    return LAG_COMMIT;
  if (mostly_limited(w)) return LAG_RATE_LIMIT;
  return now->heard.stall.told ? cause_from_stalls(w, delayed) : cause_from_lsns(w, delayed);
}

/* ---- rates ---------------------------------------------------------------------------------- */

struct pace {
  double applies, gains; /* LSNs per second */
};

static struct pace pace_since(const struct lag_watch_sample *then, const struct lag_watch_sample *now) {
  const double s = (double)(now->at_ns - then->at_ns) / 1e9, applies = (double)less(now->applied, then->applied) / s;
  return (struct pace){applies, applies - (double)less(now->tail, then->tail) / s};
}

static bool gains(struct pace p) {
  return p.gains * NOISE > p.applies;
}

static int64_t whole(double x) {
  return x >= 0x1p62 ? INT64_MAX : x <= -0x1p62 ? -INT64_MAX : (int64_t)(x < 0 ? x - 0.5 : x + 0.5);
}

static void estimate_rates(const struct lag_watch *w, struct lag_diagnosis *v) {
  const struct lag_watch_sample *now = back(w, 0), *then = from(w, RECENT_NS);
  if (now->at_ns - then->at_ns < ENOUGH_NS) return;
  const struct pace recent = pace_since(then, now), longer = pace_since(from(w, 2 * RECENT_NS), now);
  v->has_rates = true;
  v->applies_per_s = (uint64_t)whole(recent.applies);
  v->gains_per_s = whole(recent.gains);
  const bool held_up = v->cause != LAG_NONE && v->cause != LAG_ON_PURPOSE && v->cause != LAG_COMMIT;
  if (!held_up || now->at_ns - w->since_ns < 2 * ENOUGH_NS || gains(recent) != gains(longer)) return;
  v->trend = gains(recent) ? LAG_CATCHES_UP : LAG_STAYS_BEHIND;
  if (gains(recent)) v->caught_up_in_ms = (uint64_t)whole((double)less(now->tail, now->applied) * 1000 / recent.gains);
}

struct lag_diagnosis lag_watch_diagnose(const struct lag_watch *w, dw_peer_state state, bool delayed) {
  if (state == DW_PEER_BOOTSTRAPPING) return (struct lag_diagnosis){.cause = LAG_BOOTSTRAP};
  if (!w || (state != DW_PEER_STREAMING && state != DW_PEER_CATCHING_UP))
    return (struct lag_diagnosis){.cause = LAG_AWAY};
  if (!w->count) return (struct lag_diagnosis){.cause = LAG_UNKNOWN};
  struct lag_diagnosis v = {.cause = LAG_NONE, .trend = LAG_CATCHES_UP};
  if (w->behind) v = (struct lag_diagnosis){.cause = why(w, delayed)};
  estimate_rates(w, &v);
  for (unsigned i = 0; i < w->count; i++) {
    const uint64_t ns = back(w, i)->heard.round_trip_ns;
    if (ns && (!v.round_trip_ns || ns < v.round_trip_ns)) v.round_trip_ns = ns;
  }
  return v;
}

/* ---- text ----------------------------------------------------------------------------------- */

static const struct {
  const char *name, *text;
} causes[LAG_CAUSES] = {
    [LAG_NONE] = {"no", ""},
    [LAG_NETWORK] = {"network", "The network delivers the log too slowly; the follower's disk and CPU are keeping up."},
    [LAG_DISK] = {"disk", "The follower's disk is too slow."},
    [LAG_PROCESSOR] = {"processor", "The follower applies the log too slowly because it is limited by CPU."},
    [LAG_COMMIT] = {"commit", "The follower has the whole log, but the latest writes are still waiting for other "
                              "followers to acknowledge them."},
    [LAG_ON_PURPOSE] = {"on-purpose", "The follower has the whole log and is configured to apply it with a delay."},
    [LAG_AWAY] = {"away", "The follower is not connected."},
    [LAG_BOOTSTRAP] = {"bootstrap", "The follower is receiving a full copy of the data."},
    [LAG_RATE_LIMIT] = {"rate-limit", "The upstream node's catch-up-rate limits how fast the follower gets the log."},
    [LAG_UNKNOWN] = {"unknown", "The cause of the lag is unknown."}};

const char *lag_cause_name(enum lag_cause cause) {
  return causes[(unsigned)cause < LAG_CAUSES ? cause : LAG_UNKNOWN].name;
}

void lag_diagnosis_format(const struct lag_diagnosis *v, char text[LAG_TEXT_BYTES]) {
  const char *cause = causes[(unsigned)v->cause < LAG_CAUSES ? v->cause : LAG_UNKNOWN].text;
  const unsigned long long applies = v->applies_per_s, s = v->caught_up_in_ms / 1000 + 1;
  const unsigned long long count = s < 120 ? s : s < 7200 ? s / 60 : s / 3600;
  if (v->cause == LAG_NONE || v->trend == LAG_TREND_UNKNOWN)
    snprintf(text, LAG_TEXT_BYTES, "%s", cause);
  else if (v->trend == LAG_STAYS_BEHIND)
    snprintf(text, LAG_TEXT_BYTES, "%s The follower applies %llu writes per second and will not catch up at this rate.",
             cause, applies);
  else
    snprintf(text, LAG_TEXT_BYTES, "%s The follower applies %llu writes per second and will catch up in about %llu %s.",
             cause, applies, count,
             s < 120    ? "s"
             : s < 7200 ? "minutes"
                        : "hours");
}
