/* See drill.h. */
#include "replication/server/drill/drill.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dabbawal_members.h"
#include "replication/failover/run.h"
#include "replication/node/node.h"
#include "replication/util/json.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define POLL_MS 50u
#define READY_LAG_MS 1000u /* with more lag, writes would pause for long while this node catches up */

struct drill {
  dw_engine *e;
  struct failover_run *failover;
  struct audit *audit;
  dw_status status; /* used by the thread only */

  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t wake;
  struct drill_machine m;
  bool isolated, stopped, joinable;
  pthread_t thread;
  char error[300];
};

/* Writes to the server log and the audit log. */
static void record(const struct drill *d, dw_log_level level, const char *what, const char *why) {
  char text[DRILL_ID_BYTES + 100];
  snprintf(text, sizeof text, "%s: %s", d->m.id, what);
  engine_log(d->e, (int)level, "drill %s%s%s", text, why ? ": " : "", why ? why : "");
  audit_record(d->audit, &(struct audit_event){.event = "failover-drill", .via = "node", .what = text, .why = why});
}

/* mu. A primary stops accepting writes before it loses its followers, so that few writes are left in doubt. */
static void apply_isolation(struct drill *d) {
  const bool on = d->m.state == DRILL_ISOLATED && !d->stopped;
  const struct node *n = engine_replication(d->e);
  if (on == d->isolated) return;
  d->isolated = on;
  if (d->failover) failover_run_isolate(d->failover, on);
  if (n) transport_isolate(n->t, on);
  record(d, on ? DW_LOG_WARN : DW_LOG_INFO, on ? "isolated from the other nodes and from etcd" : "isolation ended",
         NULL);
}

/* ---- the thread ---------------------------------------------------------------------------------- */

static bool region_in_sync(const struct drill *d) {
  dw_regions all;
  if (dw_regions_get(d->e, &all) != DW_OK) return false;
  for (uint32_t i = 0; i < all.count; i++)
    if (strcmp(all.region[i].name, d->status.region) == 0) return all.region[i].in_sync;
  return true;
}

static struct drill_facts read_facts(struct drill *d) {
  const dw_status *s = &d->status;
  struct failover_report lease = {.state = FO_LEADING, .reachable = true, .has_leader = true};
  if (d->failover) failover_run_report(d->failover, &lease);
  if (dw_status_get(d->e, &d->status) != DW_OK || !lease.reachable) return (struct drill_facts){0};
  if (s->role == DW_PRIMARY) return (struct drill_facts){.leads = !s->fenced && lease.state == FO_LEADING};
  const bool caught_up = s->primary_state == DW_PEER_STREAMING && s->staleness_ms < READY_LAG_MS;
  /* A switchover that failed halfway has fenced the other primary. Without a coordinator, only a retry ends that. */
  const bool halfway = !d->failover && s->promised_node == s->node_id && s->promised_epoch > s->epoch;
  return (struct drill_facts){.can_take_over = halfway || (caught_up && lease.has_leader && region_in_sync(d))};
}

static int collect_probes(dw_engine *e, const char *id, dw_batch *batch) {
  char prefix[DRILL_ID_BYTES + sizeof DRILL_KEYS];
  size_t n = (size_t)snprintf(prefix, sizeof prefix, DRILL_KEYS, id);
  dw_iter *it;
  int rc = dw_iter_create_prefix(e, NULL, prefix, n, &it);
  if (rc) return rc;
  for (dw_iter_seek_first(it); rc == DW_OK && dw_iter_valid(it); dw_iter_next(it)) {
    const char *key = dw_iter_key(it, &n);
    rc = dw_batch_delete(batch, key, n);
  }
  if (rc == DW_OK) rc = dw_iter_status(it);
  dw_iter_destroy(it);
  return rc;
}

static int delete_probes(dw_engine *e, const char *id) {
  dw_batch *batch = dw_batch_create();
  int rc = batch ? collect_probes(e, id, batch) : dw_fail_nomem(0);
  if (rc == DW_OK) rc = dw_write(e, NULL, batch, NULL);
  dw_batch_destroy(batch);
  return rc;
}

/* mu, which is released meanwhile. The id cannot change, because only this thread makes the machine idle. */
static void carry_out(struct drill *d, enum drill_action action) {
  const bool switchover = action == DRILL_TAKE_OVER;
  pthread_mutex_unlock(&d->mu);
  const int rc = switchover ? dw_promote(d->e, &(dw_promote_options){.handover = 1}) : delete_probes(d->e, d->m.id);
  const struct dw_message why = dw_error_keep();
  pthread_mutex_lock(&d->mu);
  drill_machine_result(&d->m, action, rc == DW_OK, monotonic_ms());
  if (switchover) text_clean(d->error, sizeof d->error, rc ? why.text : "");
  if (rc)
    record(d, DW_LOG_WARN, switchover ? "could not take the primary role back" : "could not delete the probe keys",
           why.text);
  else if (switchover)
    record(d, DW_LOG_INFO, "took the primary role back", NULL);
}

/* mu */
static enum drill_action next_action(struct drill *d) {
  if (drill_machine_expire(&d->m, monotonic_ms())) record(d, DW_LOG_WARN, "the deadline has passed", NULL);
  apply_isolation(d);
  if (d->m.state < DRILL_RESTORING) return DRILL_WAIT;
  pthread_mutex_unlock(&d->mu);
  const struct drill_facts facts = read_facts(d);
  pthread_mutex_lock(&d->mu);
  return d->stopped ? DRILL_WAIT : drill_machine_next(&d->m, &facts, monotonic_ms());
}

/* The thread holds the mutex from DRILL_FINISHED until it ends, so the next drill can join it at once. */
static void *drill_main(void *arg) {
  struct drill *d = arg;
  pthread_mutex_lock(&d->mu);
  while (!d->stopped && d->m.state != DRILL_IDLE) {
    const enum drill_action action = next_action(d);
    if (action == DRILL_WAIT)
      env_cond_wait(env_posix(), &d->wake, &d->mu, (monotonic_ms() + POLL_MS) * 1000000);
    else if (action == DRILL_GIVE_UP)
      record(d, DW_LOG_WARN, "gave up taking the primary role back",
             "use 'dabbawal switchover' when this node is ready");
    else if (action == DRILL_FINISHED)
      record(d, DW_LOG_INFO, "finished", NULL);
    else
      carry_out(d, action);
  }
  pthread_mutex_unlock(&d->mu);
  return NULL;
}

/* ---- requests ------------------------------------------------------------------------------------ */

/* mu */
static int take_request(struct drill *d, const struct drill_request *r) {
  if (d->stopped) return dw_fail(DW_INVALID, "this node is stopping");
  if (r->state == DRILL_ISOLATED && !d->failover && engine_role(d->e) == DW_PRIMARY)
    return dw_fail(DW_INVALID, "a primary without --coordinator cannot be isolated, because no node would replace it");
  const bool was_idle = d->m.state == DRILL_IDLE;
  const char *refusal = drill_machine_request(&d->m, r, monotonic_ms());
  if (refusal) return dw_fail(DW_INVALID, "%s", refusal);
  if (!was_idle || d->m.state == DRILL_IDLE) return DW_OK;
  if (d->joinable) pthread_join(d->thread, NULL);
  d->error[0] = '\0';
  const int rc = thread_start(&d->thread, drill_main, d, "dw-drill");
  d->joinable = rc == DW_OK;
  if (rc) d->m.state = DRILL_IDLE; /* nothing would enforce the deadline */
  return rc;
}

int drill_request(struct drill *d, const struct drill_request *r) {
  pthread_mutex_lock(&d->mu);
  const int rc = take_request(d, r);
  if (rc == DW_OK) apply_isolation(d);
  pthread_cond_signal(&d->wake);
  pthread_mutex_unlock(&d->mu);
  return rc;
}

void drill_report(struct drill *d, struct drill_report *r) {
  *r = (struct drill_report){0};
  if (!d) return;
  pthread_mutex_lock(&d->mu);
  const uint64_t now = monotonic_ms();
  r->state = d->m.state;
  r->wants_role = d->m.wants_role;
  r->deadline_in_ms = d->m.deadline_ms > now ? d->m.deadline_ms - now : 0;
  memcpy(r->id, d->m.id, sizeof r->id);
  memcpy(r->error, d->error, sizeof r->error);
  pthread_mutex_unlock(&d->mu);
}

/* @status drill (object or null): This node's part in a [drill](docs/operations/drills.md), or null if there is
 *   none.
 * @status drill.id (string): The id of the drill.
 * @status drill.state (string): `running`, `isolated` (cut off from the other nodes and from etcd), `restoring` or
 *   `ending`.
 * @status drill.deadline_in_ms (number): The time until the node undoes the drill by itself or, if it is `ending`,
 *   gives up taking its role back.
 * @status drill.takes_role_back (boolean): True if this node was the primary before the drill, and will switch over
 *   when the fault has ended.
 * @status drill.error (string): Why the last attempt to take the primary role back failed, or an empty string. */
static bool add_report(cJSON *status, const struct drill_report *r) {
  if (r->state == DRILL_IDLE) return json_null(status, "drill");
  cJSON *o = cJSON_AddObjectToObject(status, "drill");
  return json_text(o, "id", r->id) && json_text(o, "state", drill_state_name(r->state)) &&
         json_u64(o, "deadline_in_ms", r->deadline_in_ms) && json_bool(o, "takes_role_back", r->wants_role) &&
         json_text(o, "error", r->error);
}

char *drill_json_join(char *status, const struct drill_report *r, size_t *n) {
  cJSON *o = cJSON_CreateObject();
  return json_join(status, o, add_report(o, r), n);
}

/* ---- lifecycle ----------------------------------------------------------------------------------- */

struct drill *drill_create(dw_engine *e, struct failover_run *failover, struct audit *audit) {
  struct drill *d = calloc(1, sizeof *d);
  if (!d) return NULL;
  d->e = e;
  d->failover = failover;
  d->audit = audit;
  pthread_mutex_init(&d->mu, NULL);
  pthread_cond_init(&d->wake, NULL);
  return d;
}

void drill_stop(struct drill *d) {
  if (!d) return;
  pthread_mutex_lock(&d->mu);
  const bool join = d->joinable;
  d->stopped = true;
  d->joinable = false;
  apply_isolation(d);
  pthread_cond_signal(&d->wake);
  pthread_mutex_unlock(&d->mu);
  if (join) pthread_join(d->thread, NULL);
}

void drill_free(struct drill *d) {
  if (!d) return;
  pthread_cond_destroy(&d->wake);
  pthread_mutex_destroy(&d->mu);
  free(d);
}
