/* See role_events.h. */
#include "replication/node/role/role_events.h"

#include <stdlib.h>

#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

union event {
  dw_role_event role;
  dw_primary primary;
};

struct role_events {
  struct env *env;
  dw_role_fn fn; /* exactly one of the two is set */
  dw_primary_fn primary_fn;
  void *arg;
  pthread_t thread;
  pthread_mutex_t mu; /* guards the fields below; not held during the callback */
  pthread_cond_t changed;
  bool closing, ended;
  bool abandoned; /* closing has timed out, so the thread frees the queue */
  unsigned head, count;
  uint64_t dropped; /* immediately before `head` */
  union event ring[ROLE_EVENTS_MAX];
};

static void dispose(struct role_events *q) {
  pthread_cond_destroy(&q->changed);
  pthread_mutex_destroy(&q->mu);
  free(q);
}

static void remove_oldest(struct role_events *q) {
  q->head = (q->head + 1) % ROLE_EVENTS_MAX;
  q->count--;
}

static void *deliver(void *arg) {
  struct role_events *q = arg;
  pthread_mutex_lock(&q->mu);
  while (!q->abandoned && (q->count || !q->closing)) {
    if (!q->count) {
      pthread_cond_wait(&q->changed, &q->mu);
      continue;
    }
    union event event = q->ring[q->head];
    if (q->fn) event.role.dropped = q->dropped;
    q->dropped = 0;
    remove_oldest(q);
    pthread_mutex_unlock(&q->mu);
    if (q->fn)
      q->fn(q->arg, &event.role);
    else
      q->primary_fn(q->arg, &event.primary);
    pthread_mutex_lock(&q->mu);
  }
  const bool abandoned = q->abandoned;
  q->ended = true;
  pthread_cond_broadcast(&q->changed);
  pthread_mutex_unlock(&q->mu);
  if (abandoned) dispose(q);
  return NULL;
}

static int create(struct env *env, dw_role_fn fn, dw_primary_fn primary_fn, void *arg, struct role_events **out) {
  struct role_events *q = calloc(1, sizeof *q);
  if (!q) return dw_fail_nomem(sizeof *q);
  q->env = env;
  q->fn = fn;
  q->primary_fn = primary_fn;
  q->arg = arg;
  pthread_mutex_init(&q->mu, NULL);
  pthread_cond_init(&q->changed, NULL);
  const int rc = thread_start(&q->thread, deliver, q, "dw-role");
  if (rc)
    dispose(q);
  else
    *out = q;
  return rc;
}

int role_events_create(struct env *env, dw_role_fn fn, void *arg, struct role_events **out) {
  return create(env, fn, NULL, arg, out);
}

int role_events_create_primary(struct env *env, dw_primary_fn fn, void *arg, struct role_events **out) {
  return create(env, NULL, fn, arg, out);
}

static void add(struct role_events *q, const union event *event) {
  pthread_mutex_lock(&q->mu);
  if (q->count == ROLE_EVENTS_MAX) {
    remove_oldest(q);
    q->dropped++;
  }
  q->ring[(q->head + q->count++) % ROLE_EVENTS_MAX] = *event;
  pthread_cond_broadcast(&q->changed);
  pthread_mutex_unlock(&q->mu);
}

void role_events_add(struct role_events *q, const dw_role_event *event) {
  add(q, &(union event){.role = *event});
}

void role_events_add_primary(struct role_events *q, const dw_primary *primary) {
  add(q, &(union event){.primary = *primary});
}

void role_events_close(struct role_events *q, uint32_t timeout_ms) {
  if (!q) return;
  const uint64_t until_ns = env_mono_ns(q->env) + timeout_ms * NS_PER_MS;
  const pthread_t thread = q->thread;
  pthread_mutex_lock(&q->mu);
  q->closing = true;
  pthread_cond_broadcast(&q->changed);
  while (!q->ended && env_cond_wait(q->env, &q->changed, &q->mu, until_ns)) continue;
  const bool abandoned = q->abandoned = !q->ended;
  pthread_mutex_unlock(&q->mu);
  if (abandoned) {
    pthread_detach(thread);
    return;
  }
  pthread_join(thread, NULL);
  dispose(q);
}
