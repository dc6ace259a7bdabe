/* See store_damage.h. */
#include "engine/core/diagnostics/store_damage.h"

#include <stdio.h>

#include "engine/core/internal.h"

void store_damage_note(void *engine, int rc, const char *why) {
  dw_engine *e = engine;
  struct store_damage *d = &e->store_damage;
  const uint64_t now = engine_now_ns(e), until = rc == DW_CORRUPT ? UINT64_MAX : now + STORE_READ_ERROR_NS;
  pthread_mutex_lock(&d->mu);
  const bool first = d->until_ns <= now || (until == UINT64_MAX && d->until_ns != UINT64_MAX);
  if (first) snprintf(d->why, sizeof d->why, "%s", why);
  if (until > d->until_ns) d->until_ns = until;
  pthread_mutex_unlock(&d->mu);
  if (first) engine_log(e, DW_LOG_ERROR, "a file of the store is damaged or unreadable: %s", why);
}

void store_damage_get(dw_engine *e, char why[STORE_DAMAGE_BYTES]) {
  struct store_damage *d = &e->store_damage;
  pthread_mutex_lock(&d->mu);
  snprintf(why, STORE_DAMAGE_BYTES, "%s", d->until_ns && d->until_ns > engine_now_ns(e) ? d->why : "");
  pthread_mutex_unlock(&d->mu);
}

void store_damage_clear(dw_engine *e) {
  pthread_mutex_lock(&e->store_damage.mu);
  e->store_damage.until_ns = 0;
  pthread_mutex_unlock(&e->store_damage.mu);
}
