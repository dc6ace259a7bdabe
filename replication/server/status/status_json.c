/* dw_status as JSON. LSNs and counters are numbers (written exactly, not through a double), ids are strings (64 bits do
 * not survive JavaScript), what is unknown is null. Regions and error texts may come from other nodes: cleaned first.
 */
#include "replication/server/status/status_json.h"

#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/encryption/key_usage.h"
#include "engine/apply/delay.h"
#include "engine/role/history.h"
#include "engine/store/prefetch_set.h"
#include "replication/election/failover_outcome.h"
#include "replication/health/delay_status.h"
#include "replication/server/process/build_info.h"
#include "replication/server/status/membership_json.h"
#include "replication/server/status/node_fields.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

const char *status_role(dw_role r) {
  return r == DW_FOLLOWER ? "follower" : "primary";
}

const char *status_mode(dw_mode m) {
  return m == DW_SYNC ? "sync" : m == DW_SEMI_SYNC ? "semi-sync" : "async";
}

const char *status_ack(dw_ack a) {
  return a == DW_ACK_RECEIVED ? "received" : a == DW_ACK_APPLIED ? "applied" : "durable";
}

const char *status_peer_state(dw_peer_state s) {
  static const char *const names[] = {"disconnected", "connecting", "bootstrapping",
                                      "catching-up",  "streaming",  "refused"};
  return (unsigned)s < sizeof names / sizeof *names ? names[s] : "unknown";
}

const char *status_protection(dw_protection p) {
  static const char *const names[] = {"off", "full", "reduced"};
  return (unsigned)p < sizeof names / sizeof *names ? names[p] : "unknown";
}

/* Node id 0 means that no node is known, and gives "". */
static bool add_name(cJSON *o, const char *field, const struct status_epochs *e, uint64_t node_id) {
  return json_text(o, field, node_id ? members_label(&e->known, node_id).text : "");
}

static bool add_listen_address(cJSON *o, const struct status_epochs *e, uint64_t node_id) {
  const struct msg_member *m = members_find(&e->known, node_id);
  return json_text(o, "listen_address", m ? m->listen : "");
}

static bool add_lag(cJSON *o, const dw_follower_status *f, const struct status_epochs *e) {
  const struct follower_forecast one = forecast_for_follower(&e->node_forecast, f);
  const struct lag_diagnosis *v = &one.lag;
  char text[LAG_TEXT_BYTES];
  lag_diagnosis_format(v, text);
  return json_text(o, "behind", lag_cause_name(v->cause)) && json_text(o, "behind_text", text) &&
         json_u64_if(o, "applies_per_s", v->has_rates, v->applies_per_s) &&
         json_i64_if(o, "gains_per_s", v->has_rates, v->gains_per_s) &&
         json_bool_if(o, "catches_up", v->trend != LAG_TREND_UNKNOWN, v->trend == LAG_CATCHES_UP) &&
         json_u64_if(o, "caught_up_in_ms", v->trend == LAG_CATCHES_UP, v->caught_up_in_ms) &&
         json_u64_if(o, "round_trip_us", v->round_trip_ns != 0, v->round_trip_ns / 1000) &&
         json_i64_if(o, "clock_ahead_ms", one.clock_heard, one.clock_ahead_ms);
}

/* Of a node that has not said it: null. */
static bool add_reads(cJSON *o, const struct upgrade_decision *u, uint64_t node_id) {
  uint32_t i = 0;
  while (i < u->count && u->node[i].node_id != node_id) i++;
  const uint32_t reads = i < u->count ? u->node[i].reads : 0;
  return json_u64_if(o, "format_reads", reads, reads);
}

static bool add_follower(cJSON *list, const dw_follower_status *f, bool counts, bool delayed,
                         const struct status_epochs *e) {
  const struct follower_reason *why = follower_reason(&e->reasons, f->node_id);
  cJSON *o = json_append_object(list);
  return json_id(o, "node_id", f->node_id) && json_text(o, "region", f->region) &&
         json_text(o, "address", f->address) && json_text(o, "state", status_peer_state(f->state)) &&
         json_fields(o, follower_fields, f) && json_u64(o, "sent_bytes", f->sent_bytes) &&
         add_reads(o, &e->upgrade, f->node_id) && json_bool(o, "counts", counts) && json_bool(o, "delayed", delayed) &&
         json_text(o, "error", why->why) && json_text(o, "reason", link_end_name(why->end)) && add_lag(o, f, e) &&
         add_name(o, "name", e, f->node_id) && add_listen_address(o, e, f->node_id) &&
         (counts || json_text(o, "does_not_count", e->membership.version ? STATUS_NOT_A_VOTER : STATUS_UNCOUNTED));
}

/* Before the node's own fields, so that a reader that greps for the last "applied_lsn" gets the node's. */
static bool add_followers(cJSON *o, const dw_status *s, const struct uncounted *u, const struct status_epochs *e) {
  cJSON *list = cJSON_AddArrayToObject(o, "followers");
  if (!list) return false;
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++) {
    const uint64_t id = s->followers[i].node_id;
    if (!add_follower(list, &s->followers[i], !uncounted_has(u, id), delay_status_has(s, id), e)) return false;
  }
  return true;
}

static bool add_member(cJSON *list, const dw_member *m, const struct status_epochs *e) {
  cJSON *o = json_append_object(list);
  return json_id(o, "node_id", m->node_id) && json_text(o, "role", status_role(m->role)) &&
         json_text(o, "client_address", m->client_address) && json_text(o, "address", m->address) &&
         json_text(o, "region", m->region) && json_u64(o, "priority", m->priority) &&
         add_name(o, "name", e, m->node_id);
}

static bool add_members(cJSON *o, const dw_status *s, const struct status_epochs *e) {
  cJSON *list = cJSON_AddArrayToObject(o, "members");
  for (uint32_t i = 0; list && i < s->member_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (!add_member(list, &s->members[i], e)) return false;
  return list != NULL;
}

static bool add_encryption(cJSON *o, const struct encryption_progress *p) {
  char key[17] = "";
  if (p->log_key) snprintf(key, sizeof key, "%016llx", (unsigned long long)p->log_key);
  return json_text(o, "encryption_state", encryption_state_name(p->state)) && json_text(o, "encryption_key", key) &&
         json_fields(o, encryption_fields, p);
}

/* Whoever holds the next format up, by name; what the others read stands in `followers`. */
static bool add_upgrade(cJSON *o, const dw_status *s, const struct status_epochs *e) {
  char who[UPGRADE_TEXT_BYTES] = "";
  if (!json_fields(o, format_fields, s) || !add_encryption(o, &e->encryption)) return false;
  cJSON *list = cJSON_AddArrayToObject(o, "upgrade_nodes");
  for (uint32_t i = 0; list && i < e->upgrade.count; i++) {
    const struct upgrade_node *n = &e->upgrade.node[i];
    cJSON *one = json_append_object(list);
    if (!json_id(one, "node_id", n->node_id) || !json_text(one, "address", n->address) ||
        !json_u64_if(one, "format_reads", n->reads, n->reads) ||
        !json_text(one, "features", block_feature_names(n->features).text) || !json_bool(one, "holds_up", n->holds))
      return false;
  }
  return list && json_bool(o, "upgrade_done", s->format >= UPGRADE_FORMAT) &&
         json_text(o, "upgrade_waits_for", upgrade_describe_blockers(&e->upgrade, who));
}

static const char *reason_of(uint32_t reason) {
  static const char *const names[] = {[EPOCH_CREATED] = "created",
                                      [EPOCH_OPENED] = "opened",
                                      [EPOCH_PROMOTED] = "promoted",
                                      [EPOCH_RECOVERED] = "opened"};
  return reason && reason < sizeof names / sizeof *names ? names[reason] : "unknown";
}

static bool add_history(cJSON *status, const dw_history *h) {
  static const char *const names[] = {"", "restore", "copy", "forced"};
  cJSON *o = cJSON_AddObjectToObject(status, "history");
  return json_bool(o, "unverified", h->unverified) &&
         json_text(o, "gap", h->gap <= DW_GAP_FORCED ? names[h->gap] : "unknown") &&
         json_u64(o, "gap_lsn", h->gap_lsn) && json_u64(o, "gap_ms", h->gap_ms);
}

static bool add_epoch(cJSON *list, const struct epoch_record *r) {
  cJSON *o = json_append_object(list);
  char chain[33];
  hash128_hex(&r->start.chain, chain);
  return json_u64(o, "epoch", r->epoch) && json_u64(o, "term", epoch_term(r->epoch)) &&
         json_id(o, "node_id", r->node_id) && json_text(o, "reason", reason_of(r->reason)) &&
         json_u64(o, "wall_ms", r->wall_ns / 1000000) && json_u64(o, "start_lsn", r->start.lsn) &&
         json_text(o, "start_chain", chain);
}

static bool add_readiness(cJSON *o, const struct failover_readiness *r) {
  static const char *const states[] = {[READINESS_NO_PEERS] = "no-peers",
                                       [READINESS_UNKNOWN] = "unknown",
                                       [READINESS_NOT_READY] = "not-ready",
                                       [READINESS_READY] = "ready"};
  return json_text(o, "failover", r->text) &&
         json_text(o, "failover_state",
                   !r->text[0]    ? "unknown"
                   : r->one_voter ? "one-voter"
                                  : states[r->state]) &&
         json_bool(o, "failover_may_lose_writes", r->may_lose);
}

static bool add_role_hook(cJSON *status, const struct role_hook_status *h) {
  if (!h->configured) return json_null(status, "role_hook");
  cJSON *o = cJSON_AddObjectToObject(status, "role_hook");
  return json_bool(o, "running", h->running) && json_u64(o, "failures", h->failures) &&
         json_text(o, "last_error", h->error);
}

static bool add_reasons(cJSON *o, const struct status_epochs *e) {
  return add_readiness(o, &e->readiness) && add_role_hook(o, &e->warnings.role_hook) &&
         json_text(o, "primary_reason", link_end_name(e->facts.link_end)) &&
         json_text(o, "commit_stall", commit_activity_name(e->facts.engine.stall.doing));
}

/* The newest ones, oldest first. */
static bool add_epochs(cJSON *o, const struct status_epochs *e) {
  cJSON *list = cJSON_AddArrayToObject(o, "epochs");
  for (size_t i = 0; list && i < e->count; i++)
    if (!add_epoch(list, &e->last[i])) return false;
  return list && json_u64(o, "epochs_total", e->total) && json_u64(o, "log_lines_lost", e->log_lines_lost) &&
         json_text(o, "security_warning", e->warnings.security) && json_text(o, "audit_problem", e->warnings.audit) &&
         json_text(o, "settings_differ", e->settings_differ) && add_reasons(o, e) &&
         quorum_json_add(o, &e->quorum, &e->known) &&
         membership_json_fill(cJSON_AddObjectToObject(o, "membership"), &e->membership);
}

int status_essentials_get(dw_engine *e, struct status_epochs *out) {
  health_facts_get(e, &out->facts);
  return dw_member_list(e, &out->membership);
}

/* The status must answer while the disk may be hung, so these parts then read only from memory. */
static void get_stored_parts(dw_engine *e, struct status_epochs *out) {
  const struct engine_condition *c = &out->facts.engine;
  const bool memory_only = c->hangs || (c->stall.doing && c->stall.doing != COMMIT_AWAITING_FOLLOWERS);
  if (memory_only) memory_reads_begin(NULL);
  consumer_status_get(e, &out->consumers);
  policy_status_get(e, &out->policies);
  link_status_get(e, &out->links);
  erasure_status_get(e, &out->erasures);
  prepared_status_get(e, &out->prepared);
  if (memory_only) memory_reads_end();
}

int status_epochs_get(dw_engine *e, struct status_epochs *out) {
  int rc = status_essentials_get(e, out);
  if (rc == DW_OK) rc = dw_regions_get(e, &out->facts.regions); /* adds what the coordinator says */
  if (rc) return rc;
  size_t cap = engine_epochs(e, NULL, 0) + 4;
  struct epoch_record *all = calloc(cap, sizeof *all);
  if (!all) return dw_fail_nomem(cap * sizeof *all);
  out->total = engine_epochs(e, all, cap);
  out->log_lines_lost = engine_log_lost(e);
  key_usage_progress(e, &out->encryption);
  daemon_hooks_get_warnings(e, &out->warnings);
  follower_reasons_get(e, &out->reasons);
  forecast_get(e, &out->node_forecast);
  process_info_get(&out->process);
  get_stored_parts(e, out);
  out->residency = residency_status_get(e);
  out->history = history_get(e);
  quorum_report_get(e, &out->quorum);
  members_known_get(e, &out->known);
  snprintf(out->region_option, sizeof out->region_option, "%s", engine_options(e)->region);
  snprintf(out->preferred_region, sizeof out->preferred_region, "%s", daemon_hooks_preferred_region(e));
  engine_upgrade_look(e, &out->upgrade);
  failover_readiness_get(e, &out->readiness);
  (void)dw_settings_differ(e, out->settings_differ, sizeof out->settings_differ);
  size_t there = out->total < cap ? out->total : cap;
  out->count = there < STATUS_EPOCHS ? there : STATUS_EPOCHS;
  memcpy(out->last, all + there - out->count, out->count * sizeof *all);
  free(all);
  return DW_OK;
}

static bool add_identity(cJSON *o, const dw_status *s) {
  struct hash128 cluster;
  char hex[33];
  memcpy(cluster.b, s->cluster_id, 16);
  hash128_hex(&cluster, hex);
  return json_text(o, "role", status_role(s->role)) && json_id(o, "node_id", s->node_id) &&
         json_text(o, "cluster_id", hash128_zero(&cluster) ? "" : hex) && json_text(o, "region", s->region) &&
         json_text(o, "version", dw_version()) && json_text(o, "build", build_name());
}

/* Only of a node that has it. */
static bool add_tls(cJSON *o, const dw_status *s) {
  if (s->tls == DW_TLS_DEFAULT) return true;
  cJSON *tls = cJSON_AddObjectToObject(o, "tls");
  return json_text(tls, "mode", s->tls == DW_TLS_REQUIRED ? "required" : "optional") &&
         json_text(tls, "name", s->tls_name) && json_i64_if(tls, "days_left", true, s->tls_days_left) &&
         json_u64(tls, "plain_links", s->tls_plain_links) && json_u64(tls, "refused", s->tls_refused);
}

/* What is wrong, most serious first; `error` is the first one's reason, where the engine has none of its own. */
static bool add_problems(cJSON *o, const dw_status *s, const struct health *h) {
  cJSON *list = cJSON_AddArrayToObject(o, "problems");
  for (unsigned i = 0; list && i < HEALTH_PROBLEMS; i++) {
    if (!(h->problems & 1u << i)) continue;
    cJSON *one = json_append_object(list);
    if (!json_text(one, "problem", health_name(i)) || !json_text(one, "why", h->why[i])) return false;
  }
  return list && json_text(o, "error", s->error[0] ? s->error : health_first(h, HEALTH_SERIOUS));
}

static bool add_state(cJSON *o, const dw_status *s, const struct health *h) {
  bool done = json_u64(o, "epoch", s->epoch) && json_u64(o, "term", epoch_term(s->epoch)) &&
              json_u64(o, "promised_epoch", s->promised_epoch) && json_id(o, "promised_node", s->promised_node) &&
              json_bool(o, "fenced", s->fenced) && json_bool(o, "writable", health_leads(s, h)) &&
              json_bool(o, "takes_writes", health_takes_writes(s, h)) && json_id(o, "primary_node", s->primary_node) &&
              json_text(o, "primary_client", s->primary_client) && json_text(o, "mode", status_mode(s->mode)) &&
              json_text(o, "ack", status_ack(s->ack)) && json_u64(o, "acks", s->acks) &&
              json_fields(o, degraded_fields, s) && json_fields(o, lsn_fields, s) && json_fields(o, log_fields, s) &&
              json_fields(o, record_cache_fields, s) && json_fields(o, token_fields, s) &&
              json_fields(o, expiry_fields, s) && json_u64(o, "approximate_keys", s->approximate_keys) &&
              json_bool(o, "write_stalled", s->write_stalled) && json_bool(o, "failed", s->failed) &&
              add_problems(o, s, h) && add_tls(o, s) && json_u64(o, "listen_port", s->listen_port) &&
              json_fields(o, catch_up_fields, s) && json_u64(o, "scrub_done_bytes", s->scrub_done_bytes) &&
              json_u64(o, "scrub_total_bytes", s->scrub_total_bytes) && json_u64(o, "scrub_passes", s->scrub_passes) &&
              json_text(o, "scrub_result", s->scrub_result) && json_fields(o, damage_fields, s) &&
              json_fields(o, diverged_fields, s) && json_fields(o, bootstrap_fields, s);
  if (done && s->role == DW_FOLLOWER)
    done = json_text(o, "primary", s->primary) && json_text(o, "primary_state", status_peer_state(s->primary_state));
  return done;
}

static bool add_delay(cJSON *status, const dw_status *s) {
  char text[DELAY_STATUS_BYTES];
  if (!s->apply_delay_ms) return true;
  delay_status_format(s, text);
  cJSON *o = cJSON_AddObjectToObject(status, "delay");
  return json_u64(o, "apply_delay_ms", s->apply_delay_ms) && json_fields(o, delay_fields, s) &&
         json_text(o, "hold", s->hold.kind ? delay_hold_text(&s->hold).text : "") &&
         json_bool(o, "hold_at_once", s->hold.at_once) && json_bool(o, "hold_reached", s->hold_reached) &&
         json_text(o, "text", text);
}

void status_health(const dw_status *s, const struct status_epochs *e, struct health *out) {
  static const struct health_facts none;
  health_evaluate(s, e ? &e->facts : &none, out);
}

static bool add_archive(cJSON *status, const dw_status *s) {
  if (s->archive_state == DW_ARCHIVE_NONE) return true;
  cJSON *o = cJSON_AddObjectToObject(status, "archive");
  return json_text(o, "state", s->archive_state == DW_ARCHIVE_ACTIVE ? "active" : "standby") &&
         json_fields(o, archive_fields, s);
}

static bool add_disk(cJSON *status, const struct disk_usage_report *d) {
  if (!d->total_bytes) return json_null(status, "disk");
  const struct disk_forecast *f = &d->forecast;
  cJSON *o = cJSON_AddObjectToObject(status, "disk");
  return json_fields(o, disk_fields, d) && json_u64_if(o, "growth_bytes_per_hour", f->grows, f->bytes_per_hour) &&
         json_u64_if(o, "full_in_ms", d->full || f->grows, d->full ? 0 : f->full_in_ms) &&
         json_u64(o, "watched_ms", f->watched_ms);
}

static bool add_doubt(cJSON *status, const struct in_doubt_report *d) {
  if (!d->last_lsn) return json_null(status, "in_doubt");
  cJSON *o = cJSON_AddObjectToObject(status, "in_doubt");
  return json_u64(o, "writes", doubt_writes(d)) && json_u64(o, "first_lsn", d->first_lsn) &&
         json_u64(o, "last_lsn", d->last_lsn) && json_u64(o, "for_ms", d->for_ms) &&
         json_bool(o, "since_open", d->since_open);
}

static bool add_last_failover(cJSON *status, const dw_failover *f, const struct status_epochs *e) {
  if (!f->epoch) return json_null(status, "last_failover");
  cJSON *o = cJSON_AddObjectToObject(status, "last_failover");
  return json_text(o, "cause", failover_cause_name(f->cause)) && json_bool(o, "forced", f->forced) &&
         json_u64(o, "epoch", f->epoch) && json_u64(o, "wall_ms", f->wall_ms) &&
         json_id(o, "old_primary", f->old_primary) && add_name(o, "old_primary_name", e, f->old_primary) &&
         json_u64(o, "start_lsn", f->start_lsn) && json_u64(o, "promotion_ms", f->promotion_ms) &&
         json_bool(o, "verified", f->probe_lsn != 0) && json_u64_if(o, "probe_lsn", f->probe_lsn, f->probe_lsn) &&
         json_u64_if(o, "rto_ms", f->rto_ms, f->rto_ms) && json_bool(o, "sync_writes_safe", f->sync_writes_safe) &&
         json_u64_if(o, "lost_first_lsn", f->lost_last_lsn, f->lost_first_lsn) &&
         json_u64_if(o, "lost_last_lsn", f->lost_last_lsn, f->lost_last_lsn) &&
         json_bool(o, "loss_final", f->loss_final) && json_text(o, "loss_text", failover_loss_text(f).text);
}

static bool add_process(cJSON *status, const struct process_info *p) {
  cJSON *files = cJSON_AddObjectToObject(status, "files");
  return json_u64_if(files, "open", p->open_files, p->open_files) &&
         json_u64_if(files, "limit", p->file_limit, p->file_limit) && json_u64(status, "pid", p->pid) &&
         json_u64(status, "wall_ms", p->wall_ms) && json_u64_if(status, "uptime_ms", p->uptime_ms, p->uptime_ms) &&
         json_u64_if(status, "resident_bytes", p->resident_bytes, p->resident_bytes);
}

static bool add_memory(cJSON *status, const dw_status *s, const struct status_epochs *e) {
  const uint64_t available = e->process.memory_limit;
  cJSON *o = cJSON_AddObjectToObject(status, "memory");
  return json_u64_if(o, "limit_bytes", s->memory_limit_bytes, s->memory_limit_bytes) &&
         json_u64_if(o, "system_limit_bytes", available && available != UINT64_MAX, available) &&
         json_u64(o, "cache_bytes", s->cache_bytes) && json_u64(o, "cache_limit_bytes", s->cache_limit_bytes) &&
         json_u64(o, "write_buffer_bytes", s->write_buffer_bytes) &&
         json_u64(o, "write_buffer_limit_bytes", s->write_buffer_limit_bytes) &&
         json_u64(o, "log_cache_bytes", s->log_cache_bytes) &&
         json_u64(o, "log_cache_limit_bytes", s->log_cache_limit_bytes) &&
         json_u64(o, "write_queue_bytes", s->write_queue_bytes) &&
         json_u64(o, "write_queue_limit_bytes", s->write_queue_limit_bytes);
}

char *status_json(const dw_status *s, const struct uncounted *u, const struct status_epochs *e, size_t *n) {
  cJSON *o = cJSON_CreateObject();
  struct health health;
  status_health(s, e, &health);
  const bool complete =
      add_identity(o, s) && add_name(o, "name", e, s->node_id) && add_name(o, "primary_name", e, s->primary_node) &&
      add_followers(o, s, u, e) && add_members(o, s, e) && add_upgrade(o, s, e) && add_epochs(o, e) &&
      regions_json_add(o, s, e) && add_archive(o, s) && add_delay(o, s) && consumer_status_json(o, &e->consumers) &&
      policy_status_json(o, &e->policies) && residency_status_json(o, &e->residency) &&
      link_status_json(o, &e->links) && prepared_status_json(o, &e->prepared) && erasure_status_json(o, &e->erasures) &&
      json_text(o, "copy_of", s->copy_of) && add_history(o, &e->history) && add_disk(o, &e->node_forecast.disk) &&
      add_doubt(o, &e->node_forecast.doubt) && add_process(o, &e->process) && add_memory(o, s, e) &&
      add_state(o, s, &health) && add_last_failover(o, &s->last_failover, e);
  char *text = json_finish(o, complete);
  if (text && n) *n = strlen(text);
  return text;
}

char *client_json_join(char *status, const struct resp_metrics *m, size_t *n) {
  cJSON *more = cJSON_CreateObject(), *o = cJSON_AddObjectToObject(more, "clients");
  const bool complete = json_u64(o, "connected", m->connections) && json_u64(o, "memory_bytes", m->memory) &&
                        json_u64(o, "memory_limit_bytes", m->memory_limit) && json_u64(o, "limit", m->max_clients) &&
                        json_u64(o, "rejected", m->rejected_total);
  return json_join(status, more, complete, n);
}
