/* See resolver.h. One thread reads the list of prepared transactions, and starts workers for their deciders. */
#include "replication/two_phase/resolver.h"

#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/core/access.h"
#include "engine/format/features.h"
#include "engine/prepared/summary.h"
#include "replication/two_phase/frozen_ages.h"
#include "replication/two_phase/resolver_worker.h"
#include "replication/util/node_services.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define SCAN_NS 500000000u
#define IDLE_MS 60000u /* after which a decider without transactions is forgotten */

struct slot {
  struct resolver_shared *shared;
  pthread_t thread;
  bool started;
  atomic_bool ended;
  struct decider *decider;
  struct buf questions;
};

struct resolver {
  struct resolver_shared shared;
  struct service thread;
  dw_token oldest;                      /* guarded by shared.mu */
  struct slot slots[DECIDERS_MAX_BUSY]; /* only for the thread */
  struct frozen_ages ages;              /* likewise */
};

static void *work(void *slot) {
  struct slot *s = slot;
  while (s->decider) {
    const bool reached = resolver_worker_ask(s->shared, s->decider, &s->questions);
    pthread_mutex_lock(&s->shared->mu);
    deciders_put_back(&s->shared->deciders, s->decider, reached);
    s->decider = deciders_take(&s->shared->deciders, &s->questions);
    pthread_mutex_unlock(&s->shared->mu);
  }
  atomic_store(&s->ended, true);
  return NULL;
}

static void join_workers(struct resolver *r, bool all) {
  for (struct slot *s = r->slots; s < r->slots + DECIDERS_MAX_BUSY; s++) {
    if (!s->started || !(all || atomic_load(&s->ended))) continue;
    pthread_join(s->thread, NULL);
    s->started = false;
  }
}

/* Requires the mutex. */
static void start_workers(struct resolver *r) {
  struct resolver_shared *shared = &r->shared;
  for (struct slot *s = r->slots; s < r->slots + DECIDERS_MAX_BUSY; s++) {
    if (s->started) continue;
    if (!(s->decider = deciders_take(&shared->deciders, &s->questions))) return;
    if (shared->wake_fd < 0) shared->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK | EFD_SEMAPHORE);
    s->shared = shared;
    atomic_store(&s->ended, false);
    s->started = shared->wake_fd >= 0 && thread_start(&s->thread, work, s, "dw-resolve") == DW_OK;
    if (s->started) continue;
    buf_free(&s->questions);
    deciders_put_back(&shared->deciders, s->decider, true);
    return;
  }
}

struct scan {
  struct resolver_shared *shared;
  struct frozen_ages *ages;
  dw_token oldest;
  uint64_t oldest_ms;
};

static int note_entry(void *scan, const dw_prepared *entry) {
  struct scan *s = scan;
  struct resolver_shared *shared = s->shared;
  dw_prepared p = *entry;
  p.age_ms = frozen_ages_note(s->ages, entry, monotonic_ms());
  if (p.state == DW_TXN_PREPARED && p.age_ms > s->oldest_ms) s->oldest = p.id, s->oldest_ms = p.age_ms;
  pthread_mutex_lock(&shared->mu);
  const int rc = deciders_note(&shared->deciders, &p, monotonic_ms());
  pthread_mutex_unlock(&shared->mu);
  return rc;
}

static void begin_scan(struct resolver_shared *shared) {
  pthread_mutex_lock(&shared->mu);
  deciders_begin_scan(&shared->deciders);
  pthread_mutex_unlock(&shared->mu);
}

/* Whatever fails here is tried again at the next scan. */
static void scan(struct resolver *r) {
  struct resolver_shared *shared = &r->shared;
  struct scan found = {.shared = shared, .ages = &r->ages};
  begin_scan(shared);
  frozen_ages_begin_scan(&r->ages);
  const uint64_t now_ms = monotonic_ms();
  if (engine_role(shared->e) == DW_PRIMARY) (void)prepared_each(shared->e, NULL, note_entry, &found);
  prepared_summary_refresh(shared->e);
  join_workers(r, false);
  pthread_mutex_lock(&shared->mu);
  r->oldest = found.oldest;
  deciders_drop(&shared->deciders, now_ms - least(now_ms, IDLE_MS), resolver_worker_close);
  start_workers(r);
  pthread_mutex_unlock(&shared->mu);
}

static void run(void *resolver) {
  struct resolver *r = resolver;
  struct resolver_shared *shared = &r->shared;
  while (service_sleep(&r->thread, SCAN_NS)) scan(r);
  begin_scan(shared); /* drops the open questions, so that the workers end */
  if (shared->wake_fd >= 0) (void)eventfd_write(shared->wake_fd, UINT32_MAX); /* enough for every worker */
  join_workers(r, true);
  deciders_drop(&shared->deciders, UINT64_MAX, resolver_worker_close);
  frozen_ages_free(&r->ages);
  if (shared->wake_fd >= 0) close(shared->wake_fd);
}

static struct resolver *resolver_of(const dw_engine *e) {
  const struct node_services *services = engine_services(e);
  return services ? services->resolver : NULL;
}

int two_phase_resolver_create(dw_engine *e) {
  struct resolver *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->shared.e = e;
  r->shared.wake_fd = -1;
  deciders_init(&r->shared.deciders);
  pthread_mutex_init(&r->shared.mu, NULL);
  service_init(&r->thread, engine_env(e));
  engine_services(e)->resolver = r;
  prepared_on_prepare(e, two_phase_resolver_check);
  two_phase_resolver_check(e);
  return DW_OK;
}

void two_phase_resolver_check(dw_engine *e) {
  struct resolver *r = engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT ? resolver_of(e) : NULL;
  if (r) (void)service_start(&r->thread, run, r, "dw-resolver");
}

dw_token two_phase_resolver_oldest(dw_engine *e) {
  struct resolver *r = resolver_of(e);
  if (!r) return (dw_token){{0}};
  pthread_mutex_lock(&r->shared.mu);
  const dw_token oldest = r->oldest;
  pthread_mutex_unlock(&r->shared.mu);
  return oldest;
}

void two_phase_resolver_stop(dw_engine *e) {
  struct resolver *r = resolver_of(e);
  if (!r) return;
  atomic_store(&r->shared.stopping, true);
  service_stop(&r->thread);
}

void two_phase_resolver_destroy(dw_engine *e) {
  struct resolver *r = resolver_of(e);
  if (!r) return;
  engine_services(e)->resolver = NULL;
  service_destroy(&r->thread);
  pthread_mutex_destroy(&r->shared.mu);
  free(r);
}
