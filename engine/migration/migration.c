/* See migration.h. There are two records, because every commit that changes a system record needs a block with the
 * feature's flag, and the state changes with each commit. */
#include "engine/migration/migration.h"

#include <stdlib.h>

#include "engine/collections/encoding.h"
#include "engine/commit/batch_v2.h"
#include "engine/commit/failover_safety.h"
#include "engine/conditional/key_restrictions.h"
#include "engine/conditional/key_guard.h"
#include "engine/conditional/key_locks.h"
#include "engine/conditional/write_trigger.h"
#include "engine/core/live_options.h"
#include "engine/expiry/sweep.h"
#include "engine/format/features.h"
#include "engine/modules/system_records.h"
#include "wal/base/status.h"

#define RUNNING_KEY "migrating" /* the system record: one byte during a migration, and empty after it */
#define STATE_KEY "migration"
#define REFUSAL                                                                                                        \
  "nothing was written: this cluster is a copy of a Redis server until `dabbawal cutover` ends the migration"

static int decode(const struct record_search *search, const char *value, size_t n, void **decoded) {
  (void)search, (void)value;
  bool *running = *decoded = malloc(sizeof *running);
  if (!running) return dw_fail_nomem(sizeof *running);
  *running = n > 0;
  return DW_OK;
}

static void install(dw_engine *e, const void *running) {
  exclusive_writer_set(e, running && *(const bool *)running ? REFUSAL : NULL);
}

static const struct system_record record = {BLOCK_FEATURE_MIGRATION, NS_CLUSTER, RUNNING_KEY, NULL, decode, install};

const struct engine_module migration_module = {.record = &record};

bool migration_is_running(dw_engine *e) {
  return exclusive_writer_exists(e);
}

/* ---- the state ------------------------------------------------------------------------------------- */

static int append_state(void *state, const char *value, size_t n) {
  return append_slice(state, (struct slice){(const uint8_t *)value, n});
}

int migration_read_state(dw_engine *e, struct buf *state) {
  const int rc = engine_look(e, NULL, NS_CLUSTER, STATE_KEY, strlen(STATE_KEY), append_state, state);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static int compare_state(void *expected, const struct value_head *head, const char *value, size_t n) {
  (void)head;
  return slice_equal(*(struct slice *)expected, (struct slice){(const uint8_t *)value, n}) ? DW_OK : DW_CONFLICT;
}

static int replace_state(struct write_view *v, dw_batch *out, bool running, struct slice expected, struct slice state) {
  if (!state.n || state.n > MIGRATION_STATE_BYTES)
    return dw_fail(DW_INVALID, "the state of a migration must have 1 to %u bytes", MIGRATION_STATE_BYTES);
  int rc = write_view_get(v, NS_CLUSTER, STATE_KEY, strlen(STATE_KEY), compare_state, &expected);
  if (rc == DW_NOT_FOUND) rc = expected.n ? DW_CONFLICT : DW_OK;
  if (rc == DW_CONFLICT || (rc == DW_OK && migration_is_running(write_view_engine(v)) != running))
    return dw_fail(DW_CONFLICT, "nothing was written: the migration is not in the expected state");
  return rc ? rc : batch_put_in(out, NS_CLUSTER, STATE_KEY, strlen(STATE_KEY), state.data, state.n);
}

int migration_step(struct write_view *v, dw_batch *out, struct slice expected, struct slice state) {
  const int rc = replace_state(v, out, true, expected, state);
  if (rc == DW_OK) write_view_be_exclusive(v);
  return rc;
}

/* ---- the beginning and the end --------------------------------------------------------------------- */

static int check_empty(struct write_view *v, unsigned db) {
  bool is_empty;
  const int rc = write_view_is_empty(v, database_ns(db), &is_empty);
  if (rc || is_empty) return rc;
  return dw_fail(DW_INVALID,
                 "a migration needs an empty cluster, but database %u has keys; if you do not need them, run FLUSHALL "
                 "on this cluster",
                 db);
}

/* A migration replaces all keys, and must not destroy a write that the cluster has acknowledged. */
static int check_unused(struct write_view *v) {
  const dw_engine *e = write_view_engine(v);
  if (key_guard_of(e))
    return dw_fail(DW_INVALID, "a live migration needs a cluster that is not a shard. Migrate into one cluster, and "
                               "run 'dabbawal shard init' after the cutover");
  if (engine_write_trigger(e)->in_use || engine_key_locks(e)->in_use)
    return dw_fail(DW_INVALID, "a migration needs a cluster without merge rules and prepared transactions");
  int rc = DW_OK;
  for (unsigned db = 0; rc == DW_OK && db < DATABASES; db++) rc = check_empty(v, db);
  return rc;
}

/* In async mode, only a write that all followers have is safe, and a node that is down must not prevent a cutover. If
 * that node is promoted later, it is still migrating, and so refuses writes until the loader has run again. */
static int require_copies(struct write_view *v) {
  const bool is_async = live_commit_defaults(write_view_options(v)).mode == DW_ASYNC;
  for (uint32_t copies = failover_safe_copies(write_view_engine(v));; copies--) {
    const int rc = write_view_require_copies(v, copies);
    if (rc != DW_NOT_ENOUGH_FOLLOWERS || !is_async || !copies) return rc;
  }
}

struct change_of_mode {
  bool begins;
  struct slice expected, state;
};

static int change_mode(void *arg, struct write_view *v, dw_batch *out) {
  const struct change_of_mode *c = arg;
  int rc = c->begins ? check_unused(v) : DW_OK;
  if (rc == DW_OK) rc = write_view_require_feature(v, out, BLOCK_FEATURE_MIGRATION);
  if (rc == DW_OK) rc = replace_state(v, out, !c->begins, c->expected, c->state);
  if (rc == DW_OK) rc = require_copies(v);
  if (rc == DW_OK) rc = features_require(write_view_engine(v), out, BLOCK_FEATURE_MIGRATION);
  if (rc == DW_OK) rc = batch_put_in(out, NS_CLUSTER, RUNNING_KEY, strlen(RUNNING_KEY), "1", c->begins);
  write_view_end_group(v); /* the record takes effect when the group is appended */
  return rc;
}

int migration_begin(dw_engine *e, const dw_write_options *wo, struct slice expected, struct slice state) {
  struct change_of_mode change = {true, expected, state};
  int rc = features_check(e, BLOCK_FEATURE_MIGRATION);
  if (rc == DW_OK) rc = engine_format_ahead(e, true);
  return rc ? rc : conditional_write(e, wo, NULL, &(struct conditional_write){change_mode, &change}, NULL);
}

int migration_end(dw_engine *e, const dw_write_options *wo, struct slice expected, struct slice state) {
  struct change_of_mode change = {false, expected, state};
  const int rc = conditional_write(e, wo, NULL, &(struct conditional_write){change_mode, &change}, NULL);
  sweep_wake(e);
  return rc;
}
