/* See login_throttle.h. A host's next turn ranks after its previous one and after all that have started, so each
 * host gets one turn per round. */
#include "replication/server/users/login_throttle.h"

#include <string.h>

#define FAILURES_MOST 16u

/* ---- failures ---------------------------------------------------------------------------------------- */

static unsigned failures_of(const struct lane_failures *d, uint64_t now_ns) {
  return now_ns - d->failed_ns < FAILURES_RESET_NS ? d->failures : 0;
}

/* Returns the time before which the lane may not start a turn. */
static uint64_t paused_until(const struct login_throttle *t, uint64_t lane) {
  for (unsigned i = 0; i < FAILURE_TABLE_WAYS; i++) {
    const struct lane_failures *d = &t->failure_table[lane % FAILURE_TABLE_SETS][i];
    if (!d->failures || d->lane != lane) continue;
    const uint64_t pause = PAUSE_FIRST_NS << (d->failures - 1);
    return d->failed_ns + (pause < PAUSE_MOST_NS ? pause : PAUSE_MOST_NS);
  }
  return 0;
}

/* Evicts the entry with the fewest failures, so that failing under other names cannot erase a large count. */
static void count_failure(struct login_throttle *t, uint64_t lane, uint64_t now_ns) {
  struct lane_failures *set = t->failure_table[lane % FAILURE_TABLE_SETS], *d = set;
  for (unsigned i = 0; i < FAILURE_TABLE_WAYS; i++) {
    if (set[i].failures && set[i].lane == lane) {
      d = &set[i];
      break;
    }
    if (failures_of(&set[i], now_ns) < failures_of(d, now_ns)) d = &set[i];
  }
  const unsigned before = d->lane == lane ? failures_of(d, now_ns) : 0;
  *d = (struct lane_failures){lane, now_ns, before + (before < FAILURES_MOST)};
}

/* ---- asking ------------------------------------------------------------------------------------------ */

static bool same_secret(const struct attempt *a, const struct attempt *b) {
  return memcmp(a->secret, b->secret, sizeof a->secret) == 0;
}

struct survey {
  unsigned of_lane, of_host;
  uint64_t rank;          /* the rank that a new turn would get */
  struct turn *own, *any; /* turns with the same secret: one in this lane, and a prompt one in any lane */
  struct turn *room;      /* a free slot, else the last turn if it ranks after a new one, else NULL */
};

static struct survey survey(struct login_throttle *t, const struct attempt *a) {
  struct survey s = {.rank = t->rank + 1, .room = t->end < TURNS_MAX ? &t->at[t->end] : NULL};
  struct turn *last = NULL;
  for (struct turn *k = t->at + t->end; k != t->at;) {
    if (!(--k)->rank) {
      s.room = k;
      continue;
    }
    s.of_lane += k->of.lane == a->lane;
    s.of_host += k->of.host == a->host;
    if (k->of.host == a->host && k->rank >= s.rank) s.rank = k->rank + 1;
    if (!k->running && (!last || k->rank > last->rank)) last = k;
    if (!same_secret(&k->of, a)) continue;
    if (k->of.lane == a->lane) s.own = k;
    if (k->prompt) s.any = k;
  }
  if (!s.room && last && last->rank > s.rank) s.room = last;
  return s;
}

enum turn_answer login_throttle_submit(struct login_throttle *t, const struct attempt *a, bool proven, uint64_t now_ns,
                                       unsigned *place) {
  const struct survey s = survey(t, a);
  const bool clear = !s.of_lane && now_ns >= paused_until(t, a->lane);
  const bool full = !s.room || s.of_lane >= TURNS_OF_LANE || s.of_host >= TURNS_OF_HOST;
  if (clear && proven) return TURN_PASSES;
  struct turn *shared = clear ? s.any : full ? NULL : s.own;
  if (shared) {
    if (clear && s.rank < shared->rank) shared->rank = s.rank;
    *place = (unsigned)(shared - t->at);
    return TURN_SHARED;
  }
  if (full) {
    if (clear) count_failure(t, a->lane, now_ns);
    return TURN_NONE;
  }
  const bool displaces = s.room->rank != 0;
  if (displaces) count_failure(t, s.room->of.lane, now_ns);
  *s.room = (struct turn){.of = *a, .rank = s.rank, .prompt = clear};
  *place = (unsigned)(s.room - t->at);
  if (*place == t->end) t->end++;
  return displaces ? TURN_DISPLACES : TURN_NEW;
}

/* ---- taking turns ------------------------------------------------------------------------------------ */

static bool waits_for_another(const struct login_throttle *t, const struct turn *k) {
  for (const struct turn *o = t->at; o < t->at + t->end; o++)
    if (o->running && (o->of.lane == k->of.lane || same_secret(&o->of, &k->of))) return true;
  return false;
}

bool login_throttle_begin(struct login_throttle *t, uint64_t now_ns, unsigned *place, uint64_t *wake_ns) {
  struct turn *first = NULL;
  *wake_ns = UINT64_MAX;
  for (struct turn *k = t->at; k < t->at + t->end; k++) {
    if (!k->rank || k->running || (first && first->rank <= k->rank)) continue;
    const uint64_t until = paused_until(t, k->of.lane);
    if (until > now_ns && until < *wake_ns) *wake_ns = until;
    if (until <= now_ns && !waits_for_another(t, k)) first = k;
  }
  if (!first) return false;
  first->running = true;
  if (first->rank > t->rank) t->rank = first->rank;
  *place = (unsigned)(first - t->at);
  return true;
}

void login_throttle_end(struct login_throttle *t, unsigned place, bool failed, uint64_t now_ns) {
  if (failed) count_failure(t, t->at[place].of.lane, now_ns);
  t->at[place] = (struct turn){0};
  while (t->end && !t->at[t->end - 1].rank) t->end--;
}
