/* See resolver.h. One thread reads the list of prepared transactions, and hands the questions to the workers. */
#include "replication/two_phase/resolver.h"

#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/format/features.h"
#include "replication/two_phase/resolution.h"
#include "replication/two_phase/resolver_worker.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define SCAN_NS 500000000u
#define MAX_WORKERS 64u
#define IDLE_SCANS 120u /* after which a worker ends */

struct slot {
  struct resolver_worker *worker;
  struct buf questions;
  unsigned idle_scans;
};

struct resolver {
  dw_engine *e;
  atomic_bool started;
  pthread_t thread;
  struct slot slots[MAX_WORKERS]; /* only for the thread, as is the count */
  size_t count;

  pthread_mutex_t mu; /* guards `stopping` */
  pthread_cond_t changed;
  bool stopping;
};

/* Whatever fails here is tried again at the next scan. */
static int take_entry(void *resolver, const dw_prepared *p) {
  struct resolver *r = resolver;
  struct prepared_step question;
  if (!resolution_question(p, &question)) return DW_OK;
  struct slot *s = r->slots;
  while (s < r->slots + r->count && !resolver_worker_serves(s->worker, p)) s++;
  if (s == r->slots + r->count) {
    if (r->count == MAX_WORKERS || resolver_worker_start(r->e, p, &s->worker)) return DW_OK;
    r->count++;
  }
  return buf_append(&s->questions, &question, sizeof question);
}

static void scan(struct resolver *r, bool stopping) {
  const bool runs = !stopping && engine_role(r->e) == DW_PRIMARY;
  if (runs) (void)prepared_each(r->e, NULL, take_entry, r);
  for (size_t i = r->count; i-- > 0;) {
    struct slot *s = &r->slots[i];
    s->idle_scans = s->questions.len ? 0 : s->idle_scans + 1;
    if (s->questions.len) resolver_worker_give(s->worker, &s->questions);
    if (runs && s->idle_scans < (r->count == MAX_WORKERS ? 1 : IDLE_SCANS)) continue;
    resolver_worker_stop(s->worker);
    *s = r->slots[--r->count];
    r->slots[r->count] = (struct slot){0};
  }
}

static void *run(void *resolver) {
  struct resolver *r = resolver;
  struct env *env = engine_env(r->e);
  for (bool stopping = false; !stopping;) {
    const uint64_t until_ns = env->ops->mono_ns(env) + SCAN_NS;
    pthread_mutex_lock(&r->mu);
    while (!r->stopping && env_cond_wait(env, &r->changed, &r->mu, until_ns)) continue;
    stopping = r->stopping;
    pthread_mutex_unlock(&r->mu);
    scan(r, stopping);
  }
  return NULL;
}

int two_phase_resolver_create(dw_engine *e) {
  struct resolver *r = calloc(1, sizeof *r);
  if (!r) return dw_fail_nomem(sizeof *r);
  r->e = e;
  pthread_mutex_init(&r->mu, NULL);
  pthread_cond_init(&r->changed, NULL);
  prepared_set_resolver(e, two_phase_resolver_check, r);
  two_phase_resolver_check(e);
  return DW_OK;
}

void two_phase_resolver_check(dw_engine *e) {
  struct resolver *r = engine_features(e) & BLOCK_FEATURE_TWO_PHASE_COMMIT ? prepared_resolver(e) : NULL;
  if (!r || atomic_load(&r->started)) return;
  pthread_mutex_lock(&r->mu);
  if (!r->stopping && !r->started) r->started = thread_start(&r->thread, run, r, "dw-resolver") == DW_OK;
  pthread_mutex_unlock(&r->mu);
}

void two_phase_resolver_stop(dw_engine *e) {
  struct resolver *r = prepared_resolver(e);
  if (!r) return;
  pthread_mutex_lock(&r->mu);
  r->stopping = true;
  pthread_cond_signal(&r->changed);
  pthread_mutex_unlock(&r->mu);
  if (atomic_load(&r->started)) pthread_join(r->thread, NULL);
}

void two_phase_resolver_destroy(dw_engine *e) {
  struct resolver *r = prepared_resolver(e);
  if (!r) return;
  prepared_set_resolver(e, NULL, NULL);
  pthread_cond_destroy(&r->changed);
  pthread_mutex_destroy(&r->mu);
  free(r);
}
