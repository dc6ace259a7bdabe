/* Upgrades a cluster from format 1 to format 2. The upgrade is one commit, which records the format and a random
 * value tag (docs/operations/deploy/upgrading.md). The steps are:
 *
 *   1. Return if the store already has the format key.
 *   2. Wait until no earlier write is in doubt.
 *   3. Check that all nodes can read format 2 (format_upgrade_policy.h).
 *   4. Log the upgrade commit and wait for it.
 *
 * Two upgrade commits in one log would define two tags. So only one upgrade runs at a time, and none starts while a
 * write is in doubt, because that write could be an upgrade by this node or by the previous primary. Once those writes
 * are resolved, the store shows their result. */
#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/internal.h"
#include "engine/format/features.h"
#include "engine/read/consistency.h"
#include "engine/role/known_nodes_run.h"
#include "wal/base/bytes.h"
#include "wal/base/status.h"

static int wait_for_in_doubt_writes(dw_engine *e) {
  int rc = engine_settled(e, NULL);
  if (rc != DW_STALE) return rc;
  rc = read_consistent(e, &(dw_read_options){.consistency = DW_SETTLED});
  return rc ? dw_fail_prefix(rc, "nothing was written: the upgrade to data format 2 could not start") : DW_OK;
}

static int check_nodes(dw_engine *e, bool finish) {
  struct upgrade_decision v;
  char who[UPGRADE_TEXT_BYTES];
  if (e->reads < BATCH_NEWER_BLOCK)
    return dw_fail(DW_UNSUPPORTED, "nothing was written: this node supports only data formats up to %u", e->reads);
  known_check_upgrade(e, finish, &v);
  const uint32_t acks = engine_default_acks(e);
  if (finish && live_commit_defaults(&e->tuned).mode == DW_SYNC && v.readers < acks)
    return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                   "cannot upgrade to data format 2: sync mode requires %u followers, but only %u other nodes are "
                   "known to support format 2, so no write could complete afterwards. Nothing was written",
                   acks, v.readers);
  if (v.may) return DW_OK;
  return dw_fail(DW_UNSUPPORTED,
                 "nothing was written: the cluster stays on data format 1 until all nodes support format 2 or you run "
                 "`dabbawal upgrade finish`; waiting for %s",
                 upgrade_describe_blockers(&v, who));
}

static int generate_tag(dw_engine *e, uint8_t tag[8]) {
  static const uint8_t none[8];
  int rc = DW_OK;
  while (rc == DW_OK && memcmp(tag, none, sizeof none) == 0) rc = e->env->ops->random(e->env, tag, sizeof none);
  return rc;
}

/* Builds the upgrade commit. The caller frees the batch's body, also after an error. */
static int build_upgrade(dw_engine *e, dw_batch *b) {
  uint8_t val[CLUSTER_FORMAT_BYTES] = {0};
  put_u32(val, BATCH_NEWER_BLOCK);
  int rc = generate_tag(e, val + 8);
  if (rc == DW_OK) rc = batch_put_in(b, NS_CLUSTER, CLUSTER_FORMAT_KEY, strlen(CLUSTER_FORMAT_KEY), val, sizeof val);
  b->kind = BATCH_STEP;
  return rc;
}

static int write_upgrade(dw_engine *e, const dw_write_options *options, dw_lsn *lsn) {
  dw_batch b = {0};
  int rc = build_upgrade(e, &b);
  if (rc == DW_OK) rc = dw_write(e, options, &b, lsn);
  buf_free(&b.body);
  return rc;
}

static bool done(const dw_engine *e) {
  return engine_format(e) >= BATCH_NEWER_BLOCK;
}

enum {
  UPGRADE_NONE,
  UPGRADE_STARTING, /* a thread is queueing the upgrade commit; this is brief */
  UPGRADE_EARLY,    /* the commit was answered before that thread finished; only that thread resets the state */
  UPGRADE_QUEUED,   /* the commit is queued, so any write that is queued now follows it */
  UPGRADE_WAITED    /* a thread waits for the writes in doubt, and then for the upgrade commit */
};

static int enter(dw_engine *e, int how) {
  int none = UPGRADE_NONE;
  if (atomic_compare_exchange_strong(&e->upgrading, &none, how)) return DW_OK;
  return dw_fail(DW_STALE, "nothing was written: the upgrade to data format 2 is in progress; try again");
}

int engine_upgrade(dw_engine *e, bool finish, dw_lsn *lsn) {
  dw_lsn step = 0;
  if (lsn) *lsn = 0;
  if (done(e)) return DW_OK;
  int rc = engine_ours(e);
  if (rc) return rc;
  const unsigned call = engine_call_begin(e);
  pthread_mutex_lock(&e->upgrade_mu);
  while (atomic_load(&e->upgrading) == UPGRADE_STARTING) sched_yield();
  rc = enter(e, UPGRADE_WAITED);
  const bool entered = rc == DW_OK;
  if (rc == DW_OK) rc = wait_for_in_doubt_writes(e);
  if (rc == DW_OK && !done(e)) rc = check_nodes(e, finish);
  if (rc == DW_OK && !done(e)) rc = write_upgrade(e, NULL, &step);
  if (lsn) *lsn = step;
  if (rc == DW_OK && step)
    engine_log(e, DW_LOG_INFO,
               "upgraded to data format 2 at LSN %llu; older releases cannot read data written from now on",
               (unsigned long long)step);
  if (entered) atomic_store(&e->upgrading, UPGRADE_NONE);
  pthread_mutex_unlock(&e->upgrade_mu);
  engine_call_end(e, call);
  return rc;
}

int engine_upgrade_before_write(dw_engine *e) {
  const int rc = engine_upgrade(e, false, NULL);
  if (rc == DW_OK || !dw_error()->in_doubt) return rc;
  return dw_fail(
      rc, "nothing was written: the upgrade to data format 2 must come first, and it has not committed (LSN %llu)",
      (unsigned long long)dw_error()->lsn);
}

struct asked {
  dw_engine *e;
  dw_commit_fn fn;
  void *arg;
  const dw_write_options *options;
};

static void answered(void *arg, int rc, dw_lsn lsn) {
  const struct asked a = *(struct asked *)arg;
  free(arg);
  int asked = UPGRADE_STARTING;
  if (!atomic_compare_exchange_strong(&a.e->upgrading, &asked, UPGRADE_EARLY))
    atomic_store(&a.e->upgrading, UPGRADE_NONE);
  if (a.fn) a.fn(a.arg, rc, lsn);
}

static int queue_upgrade(dw_engine *e, const struct asked *a) {
  dw_batch b = {0};
  struct asked *copy = malloc(sizeof *copy);
  if (!copy) return dw_fail_nomem(sizeof *copy);
  *copy = *a;
  int rc = build_upgrade(e, &b);
  if (rc == DW_OK) rc = (a->fn ? dw_write_async : dw_write_try)(e, a->options, &b, answered, copy);
  if (rc) free(copy);
  buf_free(&b.body);
  return rc;
}

/* The caller has set the state to UPGRADE_STARTING. */
static int start_async(dw_engine *e, bool finish, const struct asked *a) {
  int rc = engine_settled(e, a->options), asked = UPGRADE_STARTING;
  if (rc == DW_OK && done(e)) rc = dw_fail(DW_INVALID, "the cluster already uses data format 2");
  if (rc == DW_OK) rc = check_nodes(e, finish);
  if (rc == DW_OK) rc = queue_upgrade(e, a);
  if (rc || !atomic_compare_exchange_strong(&e->upgrading, &asked, UPGRADE_QUEUED))
    atomic_store(&e->upgrading, UPGRADE_NONE);
  return rc;
}

int engine_upgrade_async(dw_engine *e, bool finish, dw_commit_fn fn, void *arg) {
  const int rc = enter(e, UPGRADE_STARTING);
  return rc ? rc : start_async(e, finish, &(struct asked){e, fn, arg, NULL});
}

int features_force_format_2(dw_engine *e) {
  static const dw_write_options alone = {.mode = DW_ASYNC};
  const int rc = enter(e, UPGRADE_STARTING);
  return rc ? rc : start_async(e, true, &(struct asked){.e = e, .options = &alone});
}

int features_upgrade_empty_log(dw_engine *e) {
  return done(e) ? DW_OK : write_upgrade(e, &(dw_write_options){.mode = DW_ASYNC}, NULL);
}

int engine_format_ahead(dw_engine *e, bool may_wait) {
  while (!done(e)) {
    const int state = atomic_load(&e->upgrading);
    if (state == UPGRADE_QUEUED) return DW_OK;
    if (state == UPGRADE_STARTING || state == UPGRADE_EARLY) {
      sched_yield();
      continue;
    }
    if (state == UPGRADE_NONE && enter(e, UPGRADE_STARTING)) continue; /* another thread was faster */
    int rc = state == UPGRADE_NONE ? start_async(e, false, &(struct asked){.e = e}) : DW_STALE;
    if (rc == DW_OK) return DW_OK;
    if (rc == DW_INVALID && done(e)) return DW_OK;
    if (state == UPGRADE_WAITED && atomic_load(&e->upgrading) != state) continue;
    if (rc != DW_STALE && rc != DW_WOULD_BLOCK) return rc;
    if (!may_wait)
      return dw_fail(DW_WOULD_BLOCK, "nothing was written: this write requires data format 2, and the upgrade cannot "
                                     "start while earlier writes are in doubt; try again");
    rc = engine_upgrade_before_write(e);
    if (rc == DW_STALE && (done(e) || atomic_load(&e->upgrading) == UPGRADE_QUEUED)) return DW_OK;
    return rc == DW_STALE ? dw_fail_prefix(DW_TIMEOUT, "the write was not performed") : rc;
  }
  return DW_OK;
}

int dw_upgrade_finish(dw_engine *e, dw_lsn *lsn) {
  CANCEL_GUARD;
  if (!e) return dw_fail_null("dw_upgrade_finish", "the engine");
  return engine_upgrade(e, true, lsn);
}

void engine_upgrade_look(dw_engine *e, struct upgrade_decision *out) {
  known_check_upgrade(e, done(e), out);
}
