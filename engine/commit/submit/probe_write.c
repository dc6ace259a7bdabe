/* See probe_write.h. */
#include "engine/commit/submit/probe_write.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/internal.h"
#include "engine/maintenance/disk_space.h"

#define PROBE_TIMEOUT_MS 2000u /* a switchover waits for unanswered writes, by default for 5 s */
#define RETRY_NS 50000000u

struct probe_write {
  dw_engine *e;
  uint64_t epoch, retry_ns;
  dw_lsn start_lsn;
  atomic_uint users; /* the owner, and the callback while a write is in progress */
  /* The last answer. The callback writes it, and the owner reads it when it is the only user. */
  int rc;
  dw_lsn lsn;
  uint64_t answered_ns;
};

struct probe_write *probe_write_create(dw_engine *e, uint64_t epoch, dw_lsn start_lsn) {
  struct probe_write *p = malloc(sizeof *p);
  if (p) *p = (struct probe_write){.e = e, .epoch = epoch, .start_lsn = start_lsn, .users = 1};
  return p;
}

void probe_write_destroy(struct probe_write *p) {
  if (p && atomic_fetch_sub(&p->users, 1) == 1) free(p);
}

static void answered(void *arg, int rc, dw_lsn lsn) {
  struct probe_write *p = arg;
  p->rc = rc;
  p->lsn = lsn;
  p->answered_ns = engine_now_ns(p->e);
  probe_write_destroy(p);
}

/* Returns true if `lsn` is applied, and the followers that a write needs are connected and have acknowledged it. */
static bool confirmed(dw_engine *e, dw_lsn lsn) {
  const struct commit_defaults usual = live_commit_defaults(&e->tuned);
  const struct block_need need = {.mode = (uint8_t)usual.mode,
                                  .ack = (uint8_t)usual.ack,
                                  .acks = (uint16_t)engine_default_acks(e),
                                  .default_acks = true};
  engine_lock(e);
  const bool connected = need.mode == DW_SEMI_SYNC
                             ? e->gate.marks.connected >= need.acks || gate_is_degraded(&e->gate, &need)
                             : !gate_lacking(&e->gate, &need);
  /* A full disk accepts deletes, so the probe would succeed while other writes fail. */
  const bool yes = connected && e->applied.lsn >= lsn && gate_acked(&e->gate, &need, lsn) && !disk_space_refusal(e);
  engine_unlock(e);
  return yes;
}

static int queue(struct probe_write *p) {
  char key[64];
  const int n = snprintf(key, sizeof key, PROBE_KEY_PREFIX "%llu", (unsigned long long)p->epoch);
  dw_batch *b = dw_batch_create();
  atomic_fetch_add(&p->users, 1);
  int rc = b ? dw_batch_delete(b, key, (size_t)n) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = dw_write_try(p->e, &(dw_write_options){.timeout_ms = PROBE_TIMEOUT_MS}, b, answered, p);
  if (rc) atomic_fetch_sub(&p->users, 1);
  dw_batch_destroy(b);
  return rc;
}

struct probe_result probe_write_poll(struct probe_write *p, uint64_t now_ns) {
  if (atomic_load(&p->users) > 1) return (struct probe_result){.in_progress = true};
  if (p->lsn && p->rc == DW_OK) return (struct probe_result){.lsn = p->lsn, .committed_ns = p->answered_ns};
  if (p->lsn) /* it is in doubt */
    return (struct probe_result){.lsn = confirmed(p->e, p->lsn) ? p->lsn : 0, .committed_ns = now_ns};
  if (now_ns < p->retry_ns || !confirmed(p->e, p->start_lsn)) return (struct probe_result){0};
  p->retry_ns = now_ns + RETRY_NS;
  return (struct probe_result){.in_progress = queue(p) == DW_OK};
}
