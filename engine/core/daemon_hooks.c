/* See daemon_hooks.h. */
#include "engine/core/daemon_hooks.h"

#include "engine/core/internal.h"

#define RANDOM_BYTES 10u

void cluster_id_protect(struct hash128 *id) {
  const struct hash128 sign = hash128(id->b, RANDOM_BYTES);
  memcpy(id->b + RANDOM_BYTES, sign.b, sizeof id->b - RANDOM_BYTES);
}

bool cluster_id_is_protected(const struct hash128 *id) {
  struct hash128 protected_id = *id;
  cluster_id_protect(&protected_id);
  return hash128_eq(&protected_id, id);
}

const struct daemon_hooks *daemon_hooks_of(const dw_engine *e) {
  static const struct daemon_hooks none;
  return e->host ? e->host : &none;
}

int daemon_hooks_may_join(dw_engine *e, const struct hash128 *cluster_id) {
  const int rc = e->host && e->host->may_join ? e->host->may_join(e->host->arg, cluster_id) : DW_OK;
  if (rc)
    atomic_fetch_add(&e->users_changes, 2); /* a refusal ends the access of clients, so they must be checked again */
  return rc;
}

void daemon_hooks_get_warnings(dw_engine *e, struct daemon_warnings *w) {
  *w = (struct daemon_warnings){0};
  if (e->host && e->host->warnings) e->host->warnings(e->host->arg, w);
}

const char *daemon_hooks_preferred_region(const dw_engine *e) {
  return e->host && e->host->preferred_region ? e->host->preferred_region : "";
}

const char *daemon_hooks_advertise(const dw_engine *e) {
  const char *address = e->host ? e->host->advertise : NULL;
  return address && strlen(address) < DW_ADDRESS_BYTES ? address : NULL;
}

void daemon_hooks_await_reads(dw_engine *e, bool begins) {
  if (e->host && e->host->awaits_reads) e->host->awaits_reads(e->host->owner, begins);
}

void daemon_hooks_report_replay(dw_engine *e, dw_lsn lsn, dw_lsn end) {
  if (!e->host || !e->host->replay) return;
  e->host->replay->lsn = lsn;
  e->host->replay->end = end;
}
