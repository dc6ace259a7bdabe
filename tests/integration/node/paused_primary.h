/* A promotion whose handover cannot finish. The test must have called test_clock_start. */
#ifndef DW_TESTS_PAUSED_PRIMARY_H
#define DW_TESTS_PAUSED_PRIMARY_H

#include "engine/core/internal.h"
#include "tests/support/cluster_clock.h"

struct pause_watch {
  dw_engine *primary;
  uint64_t skip_ms;
  atomic_bool returned;
};

static inline bool is_paused(dw_engine *e) {
  pthread_mutex_lock(&e->mu);
  const bool paused = e->tenure.paused_until_ns != 0;
  pthread_mutex_unlock(&e->mu);
  return paused;
}

static inline void *skip_once_paused(void *arg) {
  struct pause_watch *w = arg;
  while (!w->returned && !is_paused(w->primary)) poll(NULL, 0, 1);
  if (!w->returned) test_clock_skip_ms(w->skip_ms);
  return NULL;
}

/* Like dw_promote, but skips `skip_ms` as soon as the primary has paused its writes for the candidate. */
static inline int promote_and_skip(struct cluster_node *candidate, const dw_promote_options *options,
                                   struct cluster_node *primary, uint64_t skip_ms) {
  struct pause_watch w = {.primary = primary->e, .skip_ms = skip_ms};
  pthread_t thread;
  ck_assert_int_eq(pthread_create(&thread, NULL, skip_once_paused, &w), 0);
  const int rc = dw_promote(candidate->e, options);
  w.returned = true;
  pthread_join(thread, NULL);
  return rc;
}

#endif
