/* See exact_check.h. */
#include "tests/support/checkers/exact_check.h"

#include <stdio.h>
#include <stdlib.h>

typedef long long ll;
typedef unsigned long long ull;

static int by_lsn(const void *a, const void *b) {
  const struct exact_event *x = a, *y = b;
  return x->lsn < y->lsn ? -1 : x->lsn > y->lsn;
}

static bool apply(const struct exact_event *e, const struct exact_number *numbers, int64_t *at, char *why, size_t cap) {
  for (int i = 0; i < e->changes; i++) {
    const struct logged_op *c = &e->change[i];
    at[c->key] += c->by;
    if (c->told && c->now != at[c->key])
      return snprintf(why, cap, "LSN %llu changed number %d by %lld and answered %lld: it was %lld", (ull)e->lsn,
                      c->key, (ll)c->by, (ll)c->now, (ll)at[c->key]),
             false;
    if (numbers[c->key].stock && at[c->key] < 0)
      return snprintf(why, cap, "LSN %llu gave out more than there was of stock %d: %lld", (ull)e->lsn, c->key,
                      (ll)at[c->key]),
             false;
  }
  return true;
}

static bool judge(const struct exact_event *events, size_t n, const struct exact_number *numbers, int keys, int64_t *at,
                  char *why, size_t cap) {
  uint64_t invoked = 0; /* the latest so far */
  for (size_t i = 0; i < n; i++) {
    const struct exact_event *e = &events[i];
    if (!e->lsn) return snprintf(why, cap, "a change of number %d has no LSN", e->change[0].key), false;
    if (i && e->lsn == e[-1].lsn && !(e->expired && e[-1].expired))
      return snprintf(why, cap, "LSN %llu was answered to two writes: number %d by %lld, number %d by %lld",
                      (ull)e->lsn, e[-1].change[0].key, (ll)e[-1].change[0].by, e->change[0].key, (ll)e->change[0].by),
             false;
    if (e->returned < invoked)
      return snprintf(why, cap, "LSN %llu had returned before one with a lower LSN was asked for", (ull)e->lsn), false;
    if (e->invoked > invoked) invoked = e->invoked;
    if (!apply(e, numbers, at, why, cap)) return false;
  }
  for (int k = 0; k < keys; k++)
    if (at[k] != numbers[k].end)
      return snprintf(why, cap, "number %d is %lld in the end: it was %lld", k, (ll)numbers[k].end, (ll)at[k]), false;
  return true;
}

bool judge_exact(struct exact_event *events, size_t n, const struct exact_number *numbers, int keys, char *why,
                 size_t cap) {
  int64_t *at = calloc((size_t)keys, sizeof *at);
  if (!at) return snprintf(why, cap, "no memory"), false;
  qsort(events, n, sizeof *events, by_lsn);
  const bool good = judge(events, n, numbers, keys, at, why, cap);
  free(at);
  return good;
}
