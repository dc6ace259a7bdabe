/* See daemon_hooks.h. */
#include "engine/core/daemon_hooks.h"

#include "engine/core/internal.h"

#define DRAWN_BYTES 10u

void cluster_id_close(struct hash128 *id) {
  const struct hash128 sign = hash128(id->b, DRAWN_BYTES);
  memcpy(id->b + DRAWN_BYTES, sign.b, sizeof id->b - DRAWN_BYTES);
}

bool cluster_id_closed(const struct hash128 *id) {
  struct hash128 closed = *id;
  cluster_id_close(&closed);
  return hash128_eq(&closed, id);
}

int host_may_join(dw_engine *e, const struct hash128 *cluster_id) {
  return e->host ? e->host->may_join(e->host->arg, cluster_id) : DW_OK;
}

void host_warnings_get(dw_engine *e, struct host_warnings *w) {
  w->security[0] = w->audit[0] = 0;
  if (e->host) e->host->warnings(e->host->arg, w);
}

void host_replayed(dw_engine *e, dw_lsn lsn, dw_lsn end) {
  if (!e->host || !e->host->replay) return;
  e->host->replay->lsn = lsn;
  e->host->replay->end = end;
}
