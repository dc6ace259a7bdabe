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
#include "engine/migration/migration.h"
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

/* @status followers[].listen_address (string): The replication address of the follower, or `""` if the follower does
 *   not listen or the address is unknown. */
static bool add_listen_address(cJSON *o, const struct status_epochs *e, uint64_t node_id) {
  const struct msg_member *m = members_find(&e->known, node_id);
  return json_text(o, "listen_address", m ? m->listen : "");
}

/* @status followers[].behind (string): The [cause of the
 *   lag](docs/monitoring/forecasts.md#why-a-follower-is-behind), or `no` if the follower is not behind.
 * @status followers[].behind_text (string): The cause of the lag as human-readable text.
 * @status followers[].applies_per_s (number or null): The number of writes that the follower applies per second. It
 *   is the average of the last five seconds.
 * @status followers[].gains_per_s (number or null): The number of writes per second by which the lag shrinks. It is
 *   negative if the lag is growing.
 * @status followers[].catches_up (boolean or null): True if the follower will catch up at the current rates.
 * @status followers[].caught_up_in_ms (number or null): The estimated time until the follower has caught up. It is 0
 *   if the follower is not behind, and null while the rates of the last five and ten seconds disagree.
 * @status followers[].round_trip_us (number or null): The shortest round trip between the follower and the primary
 *   in the last ten seconds, in microseconds.
 * @status followers[].clock_ahead_ms (number or null): How far the follower's clock is ahead of this node's clock.
 *   It is negative if the follower's clock is behind. The value is too low by the one-way network delay. */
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

/* Of a node that has not said it: null.
 *
 * @status followers[].format_reads (number or null): The newest [data format](docs/operations/deploy/upgrading.md)
 *   that the follower can read. */
static bool add_reads(cJSON *o, const struct upgrade_decision *u, uint64_t node_id) {
  uint32_t i = 0;
  while (i < u->count && u->node[i].node_id != node_id) i++;
  const uint32_t reads = i < u->count ? u->node[i].reads : 0;
  return json_u64_if(o, "format_reads", reads, reads);
}

/* @status followers[].node_id (string): The id of the follower.
 * @status followers[].name (string): The name of the follower.
 * @status followers[].region (string): The region of the follower.
 * @status followers[].address (string): The address from which the follower connects.
 * @status followers[].state (string): `disconnected`, `connecting`, `bootstrapping`, `catching-up`, `streaming` or
 *   `refused`.
 * @status followers[].error (string): The reason why the follower's last connection ended.
 * @status followers[].reason (string): The cause of `error` for programs, with the values of `primary_reason`.
 * @status followers[].counts (boolean): True if the follower's acknowledgements count toward writes.
 * @status followers[].does_not_count (string): The reason why the acknowledgements do not count. The field is
 *   present only if `counts` is false.
 * @status followers[].delayed (boolean): True if the node is a delayed follower.
 * @status followers[].sent_bytes (number): The number of bytes sent to the follower on the current connection. */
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

/* Before the node's own fields, so that a reader that greps for the last "applied_lsn" gets the node's.
 *
 * @status followers (array): Up to 64 nodes that follow this node or are [expected
 *   to](docs/monitoring/health.md#expected-followers). */
static bool add_followers(cJSON *o, const dw_status *s, const struct uncounted *u, const struct status_epochs *e) {
  cJSON *list = cJSON_AddArrayToObject(o, "followers");
  if (!list) return false;
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++) {
    const uint64_t id = s->followers[i].node_id;
    if (!add_follower(list, &s->followers[i], !uncounted_has(u, id), delay_status_has(s, id), e)) return false;
  }
  return true;
}

/* @status members[].node_id (string): The id of the member.
 * @status members[].name (string): The name of the member.
 * @status members[].role (string): The role of the member.
 * @status members[].address (string): The replication address of the member.
 * @status members[].client_address (string): The address at which clients reach the member.
 * @status members[].region (string): The region of the member.
 * @status members[].priority (number): The failover priority of the member. A member with priority 0 is never
 *   promoted automatically. */
static bool add_member(cJSON *list, const dw_member *m, const struct status_epochs *e) {
  cJSON *o = json_append_object(list);
  return json_id(o, "node_id", m->node_id) && json_text(o, "role", status_role(m->role)) &&
         json_text(o, "client_address", m->client_address) && json_text(o, "address", m->address) &&
         json_text(o, "region", m->region) && json_u64(o, "priority", m->priority) &&
         add_name(o, "name", e, m->node_id);
}

/* @status members (array): The nodes that this node knows of: its own followers, and the primary and the nodes
 *   connected to the primary as last reported to this node. */
static bool add_members(cJSON *o, const dw_status *s, const struct status_epochs *e) {
  cJSON *list = cJSON_AddArrayToObject(o, "members");
  for (uint32_t i = 0; list && i < s->member_count && i < DW_STATUS_MAX_MEMBERS; i++)
    if (!add_member(list, &s->members[i], e)) return false;
  return list != NULL;
}

/* @status encryption_state (string): `off`, `not_enabled`, `no_key`, `converting` or `complete`; see [Follow the
 *   progress](docs/operations/security/encryption.md#follow-the-progress).
 * @status encryption_key (string): The id of the data key that [encrypts](docs/operations/security/encryption.md)
 *   new log blocks. Empty if the log is not encrypted. */
static bool add_encryption(cJSON *o, const struct encryption_progress *p) {
  char key[17] = "";
  if (p->log_key) snprintf(key, sizeof key, "%016llx", (unsigned long long)p->log_key);
  return json_text(o, "encryption_state", encryption_state_name(p->state)) && json_text(o, "encryption_key", key) &&
         json_fields(o, encryption_fields, p);
}

/* Whoever holds the next format up, by name; what the others read stands in `followers`.
 *
 * @status upgrade_done (boolean): True if `format` is at least 2. Format 3 begins only when a feature is used, so it
 *   is never pending.
 * @status upgrade_waits_for (string): The nodes that are blocking the upgrade to format 2.
 * @status upgrade_nodes (array): The nodes whose support is checked before a format upgrade.
 * @status upgrade_nodes[].node_id (string): The id of the node.
 * @status upgrade_nodes[].address (string): The address of the node.
 * @status upgrade_nodes[].format_reads (number or null): The newest data format that the node can read.
 * @status upgrade_nodes[].features (string): The features that the node supports, separated by `, `.
 * @status upgrade_nodes[].holds_up (boolean): True if the node is blocking the upgrade. */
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

/* @status history (object): Whether [confirmed writes may be
 *   missing](docs/operations/backup/copying.md#lost-history).
 * @status history.unverified (boolean): True if the node began with copied data, and has not caught up with a
 *   primary since.
 * @status history.gap (string): The cause of the cluster's latest gap: `restore`, `copy` or `forced`. It is empty if
 *   there is none.
 * @status history.gap_lsn (number): The last LSN before that gap, or 0.
 * @status history.gap_ms (number): The time of that gap since the Unix epoch, or 0. */
static bool add_history(cJSON *status, const dw_history *h) {
  static const char *const names[] = {"", "restore", "copy", "forced"};
  cJSON *o = cJSON_AddObjectToObject(status, "history");
  return json_bool(o, "unverified", h->unverified) &&
         json_text(o, "gap", h->gap <= DW_GAP_FORCED ? names[h->gap] : "unknown") &&
         json_u64(o, "gap_lsn", h->gap_lsn) && json_u64(o, "gap_ms", h->gap_ms);
}

/* @status epochs[].epoch (number): The epoch number.
 * @status epochs[].term (number): The term of the epoch.
 * @status epochs[].node_id (string): The node that was the primary during the epoch.
 * @status epochs[].reason (string): The event that started the epoch: `created`, `opened` or `promoted`.
 * @status epochs[].wall_ms (number): The start time of the epoch, in milliseconds since the Unix epoch.
 * @status epochs[].start_lsn (number): The LSN of the last commit before the epoch.
 * @status epochs[].start_chain (string): The log's chain hash (a running hash of the log's contents) at `start_lsn`. */
static bool add_epoch(cJSON *list, const struct epoch_record *r) {
  cJSON *o = json_append_object(list);
  char chain[33];
  hash128_hex(&r->start.chain, chain);
  return json_u64(o, "epoch", r->epoch) && json_u64(o, "term", epoch_term(r->epoch)) &&
         json_id(o, "node_id", r->node_id) && json_text(o, "reason", reason_of(r->reason)) &&
         json_u64(o, "wall_ms", r->wall_ns / 1000000) && json_u64(o, "start_lsn", r->start.lsn) &&
         json_text(o, "start_chain", chain);
}

/* @status failover (string): The [failover readiness](docs/monitoring/health.md#failover-readiness). The text either
 *   begins with `ready` or explains what prevents a failover.
 * @status failover_state (string): The failover readiness for programs: `ready`, `not-ready`, `unknown`, `no-peers`
 *   or `one-voter`.
 * @status failover_may_lose_writes (boolean): True if a failover is possible, but some writes wait for too few
 *   followers to survive it. */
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

/* @status role_hook (object or null): The state of the [`--on-role-change`
 *   command](docs/operations/role-change-hook.md#when-the-command-fails). It is null without one.
 * @status role_hook.running (boolean): True while the command runs.
 * @status role_hook.failures (number): The number of runs that have failed since the node started.
 * @status role_hook.last_error (string): The last failure that no later run has made up for, or `""`. */
static bool add_role_hook(cJSON *status, const struct role_hook_status *h) {
  if (!h->configured) return json_null(status, "role_hook");
  cJSON *o = cJSON_AddObjectToObject(status, "role_hook");
  return json_bool(o, "running", h->running) && json_u64(o, "failures", h->failures) &&
         json_text(o, "last_error", h->error);
}

/* @status commit_stall (string): What the commit path is doing if it has
 *   [stalled](docs/monitoring/health.md#stalled-commits), or `""`. The values are `evaluating` (a script, or the
 *   reads of a conditional write), `appending` and `syncing` (the log), `applying` (to the store), `followers`
 *   (waiting for them to connect or acknowledge), `callback` (of an embedding program), and `evicting`, `paused` or
 *   `queued` (holding writes back for eviction, a switchover or another reason).
 * @status primary_reason (string): Why this follower does not replicate: `diverged` (it must rejoin), `gave-up` (it
 *   cannot open the primary's checkpoints), or `""` for any other case. */
static bool add_reasons(cJSON *o, const struct status_epochs *e) {
  return add_readiness(o, &e->readiness) && add_role_hook(o, &e->warnings.role_hook) &&
         json_text(o, "primary_reason", link_end_name(e->facts.link_end)) &&
         json_text(o, "commit_stall", commit_activity_name(e->facts.engine.stall.doing));
}

/* The newest ones, oldest first.
 *
 * @status security_warning (string): A description of [how the node is
 *   exposed](docs/operations/security/README.md#the-security-warning) to other machines.
 * @status audit_problem (string): The reason why the audit log cannot be written.
 * @status settings_differ (string): A description of how `--mode`, `--acks` or the number of `--peers` differs
 *   between nodes. With a membership record, only the modes of the voters are compared.
 * @status log_lines_lost (number): The number of diagnostic log messages that were dropped because their destination
 *   did not accept them.
 * @status epochs_total (number): The total number of epochs, including those that `epochs` omits.
 * @status epochs (array): The last 32 epochs, oldest first.
 * @status membership (object): The [members of the cluster](docs/operations/members.md), as this node knows them.
 *   `dabbawal member list --json` prints this object. */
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
  out->migration.running = migration_is_running(e);
  shard_status_get(e, &out->shard);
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

/* @status node_id (string): The id of this node.
 * @status cluster_id (string): The id of the cluster, as 32 hexadecimal digits. It is `""` until a new follower has
 *   connected to its primary.
 * @status role (string): `primary` or `follower`.
 * @status region (string): The node's region in the membership record, or else the value of `--region`.
 * @status version (string): The version of the program.
 * @status build (string): The version of the Debian package. If the program does not come from a package, this
 *   equals `version`. */
static bool add_identity(cJSON *o, const dw_status *s) {
  struct hash128 cluster;
  char hex[33];
  memcpy(cluster.b, s->cluster_id, 16);
  hash128_hex(&cluster, hex);
  return json_text(o, "role", status_role(s->role)) && json_id(o, "node_id", s->node_id) &&
         json_text(o, "cluster_id", hash128_zero(&cluster) ? "" : hex) && json_text(o, "region", s->region) &&
         json_text(o, "version", dw_version()) && json_text(o, "build", build_name());
}

/* Only of a node that has it.
 *
 * @status tls (object): The TLS state. The object is present only if the node has certificates.
 * @status tls.mode (string): `required` or `optional`.
 * @status tls.name (string): The name in the node's certificate.
 * @status tls.days_left (number): The number of days until the certificate, or a CA certificate in its chain,
 *   expires. It is negative after the expiry.
 * @status tls.plain_links (number): The number of unencrypted connections to other nodes.
 * @status tls.refused (number): The number of connections that the node has rejected for TLS reasons. */
static bool add_tls(cJSON *o, const dw_status *s) {
  if (s->tls == DW_TLS_DEFAULT) return true;
  cJSON *tls = cJSON_AddObjectToObject(o, "tls");
  return json_text(tls, "mode", s->tls == DW_TLS_REQUIRED ? "required" : "optional") &&
         json_text(tls, "name", s->tls_name) && json_i64_if(tls, "days_left", true, s->tls_days_left) &&
         json_u64(tls, "plain_links", s->tls_plain_links) && json_u64(tls, "refused", s->tls_refused);
}

/* What is wrong, most serious first; `error` is the first one's reason, where the engine has none of its own.
 *
 * @status problems (array): The problems that the node has detected in its own operation.
 * @status problems[].problem (string): The [name of the problem](docs/reference/findings.md#problems).
 * @status problems[].why (string): The reason for the problem.
 * @status error (string): The reason for the most serious problem. */
static bool add_problems(cJSON *o, const dw_status *s, const struct health *h) {
  cJSON *list = cJSON_AddArrayToObject(o, "problems");
  for (unsigned i = 0; list && i < HEALTH_PROBLEMS; i++) {
    if (!(h->problems & 1u << i)) continue;
    cJSON *one = json_append_object(list);
    if (!json_text(one, "problem", health_name(i)) || !json_text(one, "why", h->why[i])) return false;
  }
  return list && json_text(o, "error", s->error[0] ? s->error : health_first(h, HEALTH_SERIOUS));
}

/* @status failed (boolean): True if the write-ahead log or the store has stopped after an error, or the disk does
 *   not respond.
 * @status writable (boolean): True if clients should send writes to this node.
 * @status takes_writes (boolean): True if the node is `writable` and a write with the node's default settings is
 *   expected to succeed.
 * @status write_stalled (boolean): True if the store is stalling writes.
 * @status listen_port (number): The replication port, or 0 if the node does not listen for other nodes.
 * @status mode (string): The replication mode: `async`, `semi-sync` or `sync`.
 * @status acks (number): The number of followers that a write waits for. It does not apply in `async` mode.
 * @status ack (string): The acknowledgement level that a write waits for: `received`, `durable` or `applied`.
 * @status primary_node (string): The id of the primary, or `"0"` if it is unknown.
 * @status primary_client (string): The address at which clients reach the primary.
 * @status primary (string): The address from which this node replicates. The field is present only on a follower.
 * @status primary_state (string): The state of the connection to `primary`, with the same values as
 *   `followers[].state`. The field is present only on a follower.
 * @status epoch (number): The newest epoch in this node's log.
 * @status term (number): The upper 32 bits of the epoch. Each promotion increases the term.
 * @status promised_epoch (number): The epoch of the candidate to which this node gave its promise during a
 *   promotion, or 0 if there is none. The node does not follow a primary with an earlier epoch.
 * @status promised_node (string): The id of the candidate that received the promise, or `"0"` if there is none.
 * @status fenced (boolean): True if this node was the primary and has been replaced.
 * @status approximate_keys (number): The approximate number of keys.
 * @status scrub_done_bytes (number): The number of bytes checked so far in the current pass of the
 *   [scrub](docs/concepts/guarantees.md) (the background integrity check).
 * @status scrub_total_bytes (number): The total number of bytes to check in the current pass.
 * @status scrub_passes (number): The number of completed scrub passes.
 * @status scrub_result (string): The result of the last scrub pass. */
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

/* @status delay (object): The state of a [delayed follower](docs/operations/backup/delayed-follower.md). The object
 *   is present only with `--apply-delay`.
 * @status delay.apply_delay_ms (number): The value of `--apply-delay`, the time that the follower waits before it
 *   applies a commit.
 * @status delay.hold (string): The stop point that was set with `dabbawal hold`. The follower applies no commits
 *   beyond this point.
 * @status delay.hold_at_once (boolean): True if the follower applies commits up to the stop point immediately,
 *   without waiting for the delay.
 * @status delay.hold_reached (boolean): True if the follower has reached the stop point.
 * @status delay.text (string): A one-line summary of the `delay` fields. */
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

/* @status archive (object): The state of the [archive](docs/operations/backup/archive.md). The object is present
 *   only with `--archive`.
 * @status archive.state (string): `active` if this node is writing to the archive, or `standby` if it is not. */
static bool add_archive(cJSON *status, const dw_status *s) {
  if (s->archive_state == DW_ARCHIVE_NONE) return true;
  cJSON *o = cJSON_AddObjectToObject(status, "archive");
  return json_text(o, "state", s->archive_state == DW_ARCHIVE_ACTIVE ? "active" : "standby") &&
         json_fields(o, archive_fields, s);
}

/* @status disk (object or null): Disk usage and the [disk space
 *   forecast](docs/monitoring/forecasts.md#disk-space-forecast).
 * @status disk.growth_bytes_per_hour (number or null): The rate at which disk usage grows, or null if there is no
 *   steady growth.
 * @status disk.full_in_ms (number or null): The estimated time until the disk is full, or null if there is no steady
 *   growth. It is 0 while the node rejects writes for lack of space.
 * @status disk.watched_ms (number): How long the node has been measuring disk usage for the forecast. There is no
 *   forecast during the first minute. */
static bool add_disk(cJSON *status, const struct disk_usage_report *d) {
  if (!d->total_bytes) return json_null(status, "disk");
  const struct disk_forecast *f = &d->forecast;
  cJSON *o = cJSON_AddObjectToObject(status, "disk");
  return json_fields(o, disk_fields, d) && json_u64_if(o, "growth_bytes_per_hour", f->grows, f->bytes_per_hour) &&
         json_u64_if(o, "full_in_ms", d->full || f->grows, d->full ? 0 : f->full_in_ms) &&
         json_u64(o, "watched_ms", f->watched_ms);
}

/* @status in_doubt (object or null): The [writes in doubt](docs/operations/writes-in-doubt.md), which are in the log
 *   but are not confirmed as committed, or null if there are none.
 * @status in_doubt.first_lsn (number): The LSN of the first uncommitted write.
 * @status in_doubt.last_lsn (number): The LSN of the last write that was reported as in doubt.
 * @status in_doubt.writes (number): The number of writes from `first_lsn` to `last_lsn`.
 * @status in_doubt.for_ms (number): A lower bound on how long the oldest write has been in doubt.
 * @status in_doubt.since_open (boolean): True if the writes were already in the log when the node was started or
 *   promoted. `for_ms` then counts from that event. */
static bool add_doubt(cJSON *status, const struct in_doubt_report *d) {
  if (!d->last_lsn) return json_null(status, "in_doubt");
  cJSON *o = cJSON_AddObjectToObject(status, "in_doubt");
  return json_u64(o, "writes", doubt_writes(d)) && json_u64(o, "first_lsn", d->first_lsn) &&
         json_u64(o, "last_lsn", d->last_lsn) && json_u64(o, "for_ms", d->for_ms) &&
         json_bool(o, "since_open", d->since_open);
}

/* @status last_failover (object or null): The last [failover or
 *   switchover](docs/operations/role-change-hook.md#the-probe-write-and-the-rto) by which this node replaced another
 *   primary, or null if there was none since the node started.
 * @status last_failover.cause (string): `automatic`, `manual` or `switchover`.
 * @status last_failover.forced (boolean): True if the promotion was forced.
 * @status last_failover.epoch (number): The epoch that the promotion began.
 * @status last_failover.wall_ms (number): The Unix time at which the promotion started.
 * @status last_failover.old_primary (string): The id of the previous primary.
 * @status last_failover.old_primary_name (string): The name of the previous primary.
 * @status last_failover.start_lsn (number): The last LSN that this node took over.
 * @status last_failover.promotion_ms (number): The duration of the promotion.
 * @status last_failover.verified (boolean): True once the probe write has committed.
 * @status last_failover.probe_lsn (number or null): The LSN of the committed probe write.
 * @status last_failover.rto_ms (number or null): The time from the old primary's last message to the commit of the
 *   probe write, or null if it is unknown.
 * @status last_failover.sync_writes_safe (boolean): True if no acknowledged sync write can be lost.
 * @status last_failover.lost_first_lsn (number or null): The first LSN that is known to be
 *   [lost](docs/operations/role-change-hook.md#lost-writes).
 * @status last_failover.lost_last_lsn (number or null): The last LSN that is known to be lost.
 * @status last_failover.loss_final (boolean): True if the old primary has handed over or has reported the end of its
 *   log.
 * @status last_failover.loss_text (string): A description of the lost writes. */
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

/* @status pid (number): The process id.
 * @status wall_ms (number): The node's system time, in milliseconds since the Unix epoch.
 * @status uptime_ms (number or null): The time since the process started.
 * @status resident_bytes (number or null): The resident memory of the process.
 * @status files (object): File descriptor usage.
 * @status files.open (number or null): The number of open file descriptors.
 * @status files.limit (number or null): The maximum number of open file descriptors. */
static bool add_process(cJSON *status, const struct process_info *p) {
  cJSON *files = cJSON_AddObjectToObject(status, "files");
  return json_u64_if(files, "open", p->open_files, p->open_files) &&
         json_u64_if(files, "limit", p->file_limit, p->file_limit) && json_u64(status, "pid", p->pid) &&
         json_u64(status, "wall_ms", p->wall_ms) && json_u64_if(status, "uptime_ms", p->uptime_ms, p->uptime_ms) &&
         json_u64_if(status, "resident_bytes", p->resident_bytes, p->resident_bytes);
}

/* @status memory (object): Where [memory](docs/operations/deploy/memory.md) goes. The memory of clients is in
 *   `clients`.
 * @status memory.limit_bytes (number or null): The value of `--memory`, or null if there is no limit.
 * @status memory.system_limit_bytes (number or null): The most memory that the machine, the container and `ulimit`
 *   allow.
 * @status memory.cache_bytes (number): The memory that the read caches use, including the record cache.
 * @status memory.cache_limit_bytes (number): The value of `--block-cache`, the limit on that memory.
 * @status memory.write_buffer_bytes (number): The size of the recent writes that are not yet in the store's files.
 * @status memory.write_buffer_limit_bytes (number): The share of the write buffers and their indexes, which is twice
 *   `--memtable`.
 * @status memory.log_cache_bytes (number): The memory that holds the newest part of the log.
 * @status memory.log_cache_limit_bytes (number): The limit on that memory.
 * @status memory.write_queue_bytes (number): The memory of the writes that are not yet answered.
 * @status memory.write_queue_limit_bytes (number): The limit on that memory. */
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

/* @status name (string): The [name](docs/reference/configuration.md#node-names) of this node.
 * @status copy_of (string): The host and path (`HOST:DIR`) of the original data directory, if this directory is a
 *   [copy](docs/operations/backup/copying.md) that still has the original's identity.
 * @status primary_name (string): The name of the primary, or `""` if the primary is unknown. */
char *status_json(const dw_status *s, const struct uncounted *u, const struct status_epochs *e, size_t *n) {
  cJSON *o = cJSON_CreateObject();
  struct health health;
  status_health(s, e, &health);
  const bool complete =
      add_identity(o, s) && add_name(o, "name", e, s->node_id) && add_name(o, "primary_name", e, s->primary_node) &&
      add_followers(o, s, u, e) && add_members(o, s, e) && add_upgrade(o, s, e) && add_epochs(o, e) &&
      regions_json_add(o, s, e) && add_archive(o, s) && add_delay(o, s) && consumer_status_json(o, &e->consumers) &&
      policy_status_json(o, &e->policies) && residency_status_json(o, &e->residency) &&
      migration_status_json(o, &e->migration) && link_status_json(o, &e->links) &&
      prepared_status_json(o, &e->prepared) && erasure_status_json(o, &e->erasures) &&
      shard_status_json(o, &e->shard) && json_text(o, "copy_of", s->copy_of) && add_history(o, &e->history) &&
      add_disk(o, &e->node_forecast.disk) && add_doubt(o, &e->node_forecast.doubt) && add_process(o, &e->process) &&
      add_memory(o, s, e) && add_state(o, s, &health) && add_last_failover(o, &s->last_failover, e);
  char *text = json_finish(o, complete);
  if (text && n) *n = strlen(text);
  return text;
}

/* @status clients (object): Redis protocol connections. The object is present only with `--resp`.
 * @status clients.connected (number): The number of connected clients.
 * @status clients.limit (number): The value of `--max-clients`.
 * @status clients.rejected (number): The number of connections that were rejected because of `--max-clients`.
 * @status clients.memory_bytes (number): The memory that buffered commands and replies use.
 * @status clients.memory_limit_bytes (number): The value of `--client-memory`, the limit on that memory. */
char *client_json_join(char *status, const struct resp_metrics *m, size_t *n) {
  cJSON *more = cJSON_CreateObject(), *o = cJSON_AddObjectToObject(more, "clients");
  const bool complete = json_u64(o, "connected", m->connections) && json_u64(o, "memory_bytes", m->memory) &&
                        json_u64(o, "memory_limit_bytes", m->memory_limit) && json_u64(o, "limit", m->max_clients) &&
                        json_u64(o, "rejected", m->rejected_total);
  return json_join(status, more, complete, n);
}
