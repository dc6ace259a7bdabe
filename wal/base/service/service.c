/* See service.h. */
#include "wal/base/service/service.h"

#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

void service_init(struct service *s, struct env *env) {
  *s = (struct service){.env = env};
  pthread_mutex_init(&s->mu, NULL);
  pthread_cond_init(&s->changed, NULL);
}

static void set_flag(struct service *s, bool *flag) {
  pthread_mutex_lock(&s->mu);
  *flag = true;
  pthread_cond_broadcast(&s->changed);
  pthread_mutex_unlock(&s->mu);
}

static void *service_main(void *service) {
  struct service *s = service;
  s->run(s->arg);
  set_flag(s, &s->ended);
  return NULL;
}

int service_start(struct service *s, void (*run)(void *), void *arg, const char *name) {
  if (atomic_load(&s->started)) return DW_OK;
  int rc = DW_OK;
  pthread_mutex_lock(&s->mu);
  if (!s->stopping && !atomic_load(&s->started)) {
    s->run = run;
    s->arg = arg;
    rc = thread_start(&s->thread, service_main, s, name);
    atomic_store(&s->started, rc == DW_OK);
  }
  pthread_mutex_unlock(&s->mu);
  return rc;
}

bool service_wait(struct service *s, uint64_t until_ns) {
  pthread_mutex_lock(&s->mu);
  while (!s->stopping && !s->woken && env_cond_wait(s->env, &s->changed, &s->mu, until_ns)) continue;
  s->woken = false;
  const bool goes_on = !s->stopping;
  pthread_mutex_unlock(&s->mu);
  return goes_on;
}

bool service_sleep(struct service *s, uint64_t duration_ns) {
  return service_wait(s, env_mono_ns(s->env) + duration_ns);
}

void service_wake(struct service *s) {
  set_flag(s, &s->woken);
}

void service_request_stop(struct service *s) {
  set_flag(s, &s->stopping);
}

void service_await_end(struct service *s, uint64_t until_ns) {
  pthread_mutex_lock(&s->mu);
  while (atomic_load(&s->started) && !s->ended && env_cond_wait(s->env, &s->changed, &s->mu, until_ns)) continue;
  pthread_mutex_unlock(&s->mu);
}

void service_stop(struct service *s) {
  service_request_stop(s);
  if (atomic_load(&s->started) && !s->joined) pthread_join(s->thread, NULL);
  s->joined = true;
}

void service_destroy(struct service *s) {
  service_stop(s);
  pthread_cond_destroy(&s->changed);
  pthread_mutex_destroy(&s->mu);
}
