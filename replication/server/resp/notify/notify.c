/* See notify.h. */
#include "replication/server/resp/notify/notify.h"

#include <stdlib.h>
#include <uv.h>

#include "engine/core/engine.h"
#include "replication/server/config/event_classes.h"
#include "replication/server/resp/notify/key_events.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

struct notifications {
  struct apply_listener listener;
  bool events_on;
  atomic_uint_fast64_t gaps, from;
  _Atomic uint32_t classes;
  uint64_t process;
};

/* Invalidations come first, so that a client that reacts to an event does not find the old value in its cache. */
static void on_applied(void *server, const struct applied_commit *commit) {
  struct resp_server *s = server;
  const uint32_t classes = s->opt.keyspace_events;
  tracking_applied(s->tracking, commit);
  if (events_are_on(classes) && !key_events_publish(s->delivery.channels, classes, commit)) s->notify->gaps++;
}

static void on_missed(void *server) {
  struct resp_server *s = server;
  tracking_invalidate_all(s->tracking);
  if (events_are_on(s->opt.keyspace_events)) s->notify->gaps++;
}

int notifications_start(struct resp_server *s) {
  s->tracking = tracking_create(s);
  s->notify = s->tracking ? calloc(1, sizeof *s->notify) : NULL;
  if (!s->notify) return dw_fail_nomem(sizeof *s->notify);
  s->notify->listener = (struct apply_listener){.applied = on_applied, .missed = on_missed, .arg = s};
  uint64_t random = server_now_ns();
  (void)uv_random(NULL, NULL, &random, sizeof random, 0, NULL);
  s->notify->process = random >> 8 | 1;
  s->notify->classes = s->opt.keyspace_events;
  apply_listener_add(s->e, &s->notify->listener);
  notifications_tune(s);
  return DW_OK;
}

static void set_events_on(struct resp_server *s, bool on) {
  if (on != s->notify->events_on) apply_listeners_demand(s->e, on ? 1 : -1);
  s->notify->events_on = on;
}

void notifications_tune(struct resp_server *s) {
  if (!s->notify) return;
  const uint32_t classes = s->opt.keyspace_events;
  set_events_on(s, events_are_on(classes));
  if (classes & ~s->notify->classes) {
    struct engine_positions now;
    engine_positions(s->e, &now);
    s->notify->from = event_position(now.applied.lsn, EVENT_INDEX_MAX);
  }
  s->notify->classes = classes;
  tracking_limits_changed(s->tracking);
}

void notifications_stop(struct resp_server *s) {
  if (s->notify) apply_listener_remove(s->e, &s->notify->listener);
}

void notifications_free(struct resp_server *s) {
  if (s->notify) set_events_on(s, false);
  free(s->notify);
  tracking_free(s->tracking);
}

uint64_t notifications_gaps(const struct resp_server *s) {
  return s->notify->gaps;
}

uint64_t notifications_process(const struct resp_server *s) {
  return s->notify->process;
}

uint32_t notifications_classes(const struct resp_server *s) {
  return s->notify->classes;
}

uint64_t notifications_from(const struct resp_server *s) {
  return s->notify->from;
}
