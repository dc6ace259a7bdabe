/* See withhold.h. */
#include "engine/role/withhold.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/role/role.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define FILE_NAME "WITHHELD" /* one line: the LSN, and the reason for an operator */
#define FILE_MAX_BYTES 4096u

enum evidence { EVIDENCE_ARCHIVE, EVIDENCE_FOLLOWER, EVIDENCE_FILE };

dw_lsn withhold_lsn(const dw_engine *e) {
  const dw_lsn lsn = e->tenure.withheld_lsn;
  return lsn == WITHHELD_LSN_SUSPENDED ? 0 : lsn;
}

bool withhold_has_exact_lsn(dw_engine *e) {
  engine_lock(e);
  const bool is_exact = e->tenure.withheld_lsn_is_exact;
  engine_unlock(e);
  return is_exact;
}

static void begin(dw_engine *e, dw_lsn lsn, const char *why, enum evidence evidence) {
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  if ((evidence == EVIDENCE_FILE || is_primary(e)) && !withhold_lsn(e)) {
    e->tenure.withheld_lsn_is_exact = evidence == EVIDENCE_ARCHIVE;
    snprintf(e->tenure.withheld_why, sizeof e->tenure.withheld_why, "%s", why);
    e->tenure.withheld_lsn = least(lsn, WITHHELD_LSN_SUSPENDED - 1);
    engine_log(e, DW_LOG_ERROR, "this node refuses all reads and writes: %s", why);
    if (is_primary(e)) role_cease(e, "this primary lacks a part of the cluster's history", &done);
  }
  engine_unlock(e);
  pipeline_wake(&done);
}

void withhold_begin(dw_engine *e, dw_lsn lsn, const char *why) {
  begin(e, lsn, why, EVIDENCE_ARCHIVE);
}

static void save(dw_engine *e) {
  char text[24 + sizeof e->tenure.withheld_why];
  pthread_mutex_lock(&e->node_mu);
  const unsigned long long lsn = withhold_lsn(e);
  if (lsn) snprintf(text, sizeof text, "%llu %s\n", lsn, e->tenure.withheld_why);
  if (lsn && env_write_file_atomic(e->env, e->dir, FILE_NAME, text, strlen(text)))
    engine_log(e, DW_LOG_ERROR, "a restart will serve the data again: %s", dw_error_keep().text);
  pthread_mutex_unlock(&e->node_mu);
}

void withhold_begin_for_follower(dw_engine *e, dw_lsn lsn, const char *why) {
  begin(e, lsn, why, EVIDENCE_FOLLOWER);
  save(e);
}

/* A file that cannot be read counts too. */
static int load_withheld(dw_engine *e) {
  char number[24] = "";
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool exists = false;
  const int rc = state_file_exists(e->env, e->dir, FILE_NAME, &exists);
  if (!exists) return rc;
  char *path = path_join(e->dir, FILE_NAME);
  if (path && env_read_file(e->env, path, FILE_MAX_BYTES, &bytes, &n) == DW_OK && n)
    memcpy(number, bytes, least(n, sizeof number - 1));
  begin(e, greatest((dw_lsn)strtoull(number, NULL, 10), (dw_lsn)1),
        "it was started from older data, as the file " FILE_NAME " in its directory explains. Rejoin it as a "
        "follower. To serve that data anyway, stop it and run 'dabbawal declare-copy DIR'",
        EVIDENCE_FILE);
  free(bytes);
  free(path);
  return rc;
}

int withhold_forget(struct env *env, const char *dir) {
  return state_file_delete(env, dir, FILE_NAME);
}

/* Like copy detection, this applies only to real directories. */
int withhold_open(dw_engine *e) {
  if (!e->env->ops->place) return DW_OK;
  const int rc = load_withheld(e);
  return rc ? rc : suspension_open(e);
}

/* ---- checks ---------------------------------------------------------------------------------------- */

bool withhold_is_suspended(const dw_engine *e) {
  return e->tenure.withheld_lsn == WITHHELD_LSN_SUSPENDED;
}

int withhold_check_role(const dw_engine *e) {
  return withhold_lsn(e) ? dw_fail(DW_STALE, "this node serves no data: %s", e->tenure.withheld_why) : DW_OK;
}

int withhold_check(const dw_engine *e) {
  if (!withhold_is_suspended(e)) return withhold_check_role(e);
  return dw_fail(DW_STALE, "this node serves no keys for now: %s", e->tenure.suspended_why);
}

int withhold_check_read(const dw_engine *e, uint8_t ns) {
  return ns_is_database(ns) ? withhold_check(e) : DW_OK;
}

void withhold_note_primary(dw_engine *e, dw_lsn commit_lsn, uint64_t as_of_ns) {
  const dw_lsn lsn = withhold_lsn(e);
  if (withhold_is_suspended(e)) suspension_note_primary(e, commit_lsn, as_of_ns);
  if (!lsn || e->applied_lsn < least(lsn, commit_lsn)) return;
  pthread_mutex_lock(&e->node_mu);
  (void)withhold_forget(e->env, e->dir); /* a file that stays makes the next start wait for a primary, which is safe */
  suspension_end_withholding(e);
  pthread_mutex_unlock(&e->node_mu);
  engine_log(e, DW_LOG_INFO, "this node has caught up with the primary, and serves reads again");
}
