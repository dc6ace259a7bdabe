/* See link_service.h. */
#include "replication/links/link_service.h"

#include <stdlib.h>

#include "engine/format/features.h"
#include "replication/links/link_runner.h"
#include "replication/util/node_services.h"
#include "wal/base/minmax.h"
#include "wal/base/service/service.h"

#define CHECK_NS 200000000u /* between checks of the role and of the list of links */

struct link_service {
  dw_engine *e;
  struct link_backlog backlog;
  struct service thread;
  dw_lsn listed; /* only for the thread: the runners match the links of this LSN, or it is UINT64_MAX */

  pthread_mutex_t mu; /* guards the rest. Only the thread changes the runners */
  struct link_runner *runners[DW_MAX_LINKS];
  size_t count;
};

static struct link_service *service_of(const dw_engine *e) {
  const struct node_services *services = engine_services(e);
  return services ? services->links : NULL;
}

/* Requires mu, except on the service's thread. */
static struct link_runner *find_runner(const struct link_service *s, const char *name) {
  for (size_t i = 0; i < s->count; i++)
    if (strcmp(link_runner_name(s->runners[i]), name) == 0) return s->runners[i];
  return NULL;
}

static void stop_others(struct link_service *s, const dw_link *links, size_t count) {
  for (size_t i = s->count; i-- > 0;) {
    struct link_runner *r = s->runners[i];
    size_t k = 0;
    while (k < count && strcmp(links[k].name, link_runner_name(r)) != 0) k++;
    if (k < count) continue;
    pthread_mutex_lock(&s->mu);
    s->runners[i] = s->runners[--s->count];
    pthread_mutex_unlock(&s->mu);
    link_runner_stop(r);
  }
}

/* Whatever fails here is tried again at the next check. */
static void update_runners(struct link_service *s) {
  const bool primary = engine_role(s->e) == DW_PRIMARY;
  dw_lsn changed_at = UINT64_MAX;
  if (primary && link_settings_changed_at(s->e, &changed_at)) changed_at = UINT64_MAX;
  if (changed_at != UINT64_MAX && changed_at == s->listed) return;
  s->listed = UINT64_MAX;
  dw_link *links = primary ? malloc(DW_MAX_LINKS * sizeof *links) : NULL;
  size_t count = 0;
  if (!primary || (links && link_settings_list(s->e, NULL, links, DW_MAX_LINKS, &count) == DW_OK)) {
    count = least(count, (size_t)DW_MAX_LINKS);
    stop_others(s, links, count);
    s->listed = changed_at;
  }
  for (size_t i = 0; i < count; i++) {
    struct link_runner *r;
    if (find_runner(s, links[i].name) || link_runner_start(s->e, links[i].name, &s->backlog, &r)) continue;
    pthread_mutex_lock(&s->mu);
    s->runners[s->count++] = r;
    pthread_mutex_unlock(&s->mu);
  }
  if (s->count != count) s->listed = UINT64_MAX;
  free(links);
}

static void run(void *arg) {
  struct link_service *s = arg;
  do {
    update_runners(s);
  } while (service_sleep(&s->thread, CHECK_NS));
  stop_others(s, NULL, 0);
}

int link_service_create(dw_engine *e) {
  struct link_service *s = calloc(1, sizeof *s);
  if (!s) return dw_fail_nomem(sizeof *s);
  s->e = e;
  s->listed = UINT64_MAX;
  pthread_mutex_init(&s->mu, NULL);
  pthread_mutex_init(&s->backlog.mesh.mu, NULL);
  service_init(&s->thread, engine_env(e));
  engine_services(e)->links = s;
  link_service_check(e);
  return DW_OK;
}

void link_service_check(dw_engine *e) {
  struct link_service *s = engine_features(e) & BLOCK_FEATURE_MULTI_PRIMARY ? service_of(e) : NULL;
  if (s) (void)service_start(&s->thread, run, s, "dw-links");
}

void link_service_refresh(dw_engine *e) {
  struct link_service *s = service_of(e);
  if (!s) return;
  link_service_check(e);
  pthread_mutex_lock(&s->mu);
  for (size_t i = 0; i < s->count; i++) link_runner_wake(s->runners[i]);
  pthread_mutex_unlock(&s->mu);
  service_wake(&s->thread);
}

void link_service_describe(dw_engine *e, dw_link *l) {
  struct link_service *s = service_of(e);
  const bool runs = s && engine_role(e) == DW_PRIMARY;
  l->state = l->paused ? DW_LINK_PAUSED : runs ? DW_LINK_CONNECTING : DW_LINK_STANDBY;
  if (!runs) return;
  pthread_mutex_lock(&s->mu);
  struct link_runner *r = find_runner(s, l->name);
  if (r) link_runner_describe(r, l);
  pthread_mutex_unlock(&s->mu);
}

void link_service_stop(dw_engine *e) {
  struct link_service *s = service_of(e);
  if (s) service_stop(&s->thread);
}

void link_service_destroy(dw_engine *e) {
  struct link_service *s = service_of(e);
  if (!s) return;
  engine_services(e)->links = NULL;
  service_destroy(&s->thread);
  pthread_mutex_destroy(&s->mu);
  pthread_mutex_destroy(&s->backlog.mesh.mu);
  free(s);
}
