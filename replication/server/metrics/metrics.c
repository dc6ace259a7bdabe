/* Renders /metrics (see docs/reference/metrics.md) and decides the results of the HTTP health checks. */
#include "replication/server/metrics/metrics.h"

#include <stdio.h>
#include <string.h>

#include "replication/health/delay_status.h"
#include "replication/server/metrics/exposition.h"
#include "replication/server/status/memory_parts.h"
#include "replication/server/status/membership_json.h"
#include "replication/server/status/node_fields.h"
#include "replication/server/status/status_json.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

static void tls_metrics(struct exposition *x, const dw_status *s) {
  expose_gauge(x, "tls_required", s->tls == DW_TLS_REQUIRED, "1 if connections without TLS are refused.");
  if (s->tls == DW_TLS_DEFAULT) return;
  expose_family(x, "tls_certificate_left_seconds", METRIC_GAUGE,
                "Time until this node's TLS certificate expires, rounded to whole days. Negative if it has expired.");
  expose_print(x, "dabbawal_tls_certificate_left_seconds{%s} %lld\n", x->base, (long long)s->tls_days_left * 86400);
  expose_gauge(x, "tls_plain_links", s->tls_plain_links,
               "Number of open connections to other nodes that do not use TLS.");
  expose_counter(x, "tls_refused_total", s->tls_refused,
                 "Connections to the replication port (--listen) that the TLS checks refused or closed.");
}

/* Every possible problem has a sample, so that an alert resolves when its problem ends. */
static void problem_metrics(struct exposition *x) {
  struct health h;
  status_health(&x->v->status, &x->v->epochs, &h);
  expose_gauge(x, "writable", health_leads(&x->v->status, &h),
               "1 if this node is the primary to which clients should send writes.");
  expose_gauge(x, "takes_writes", health_takes_writes(&x->v->status, &h),
               "1 if this node can currently accept and acknowledge writes in its default commit mode.");
  expose_family(x, "problem", METRIC_GAUGE,
                "1 while the node has the problem named in the label. See dabbawal status for details.");
  for (unsigned i = 0; i < HEALTH_PROBLEMS; i++)
    expose_sample(x, h.problems >> i & 1, ",problem=\"%s\"", health_name(i));
}

static bool is_connected(dw_peer_state state) {
  return state == DW_PEER_BOOTSTRAPPING || state == DW_PEER_CATCHING_UP || state == DW_PEER_STREAMING;
}

static void node_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  char hex[33];
  struct hash128 cluster;
  memcpy(cluster.b, s->cluster_id, 16);
  hash128_hex(&cluster, hex);
  expose_family(x, "build_info", METRIC_GAUGE, "Always 1. The label gives the dabbawal version.");
  expose_sample(x, 1, ",version=\"%s\"", dw_version());
  expose_family(x, "node_info", METRIC_GAUGE, "Always 1. The labels give this node's role and cluster id.");
  expose_sample(x, 1, ",role=\"%s\",cluster=\"%s\"", status_role(s->role), hex);
  expose_family(x, "commit_mode_info", METRIC_GAUGE,
                "Always 1. The labels give this node's default commit mode and acknowledgement level.");
  expose_sample(x, 1, ",mode=\"%s\",ack=\"%s\"", status_mode(s->mode), status_ack(s->ack));
  expose_gauge(x, "required_acks", s->mode == DW_ASYNC ? 0 : s->acks,
               "Number of followers that must acknowledge a commit by default. 0 in async mode.");
  expose_gauge(x, "epoch", s->epoch,
               "Current epoch (generation number) of the log. It increases whenever a primary starts or is promoted.");
  expose_gauge(x, "term", epoch_term(s->epoch),
               "Number of promotions in the cluster's history. This is the upper 32 bits of the epoch.");
  expose_gauge(
      x, "promised_epoch", s->promised_epoch,
      "Highest epoch that this node has voted for. It rejects primaries with a lower epoch. 0 if it has not voted.");
  expose_gauge(x, "fenced", s->fenced != 0,
               "1 if this node was the primary but has learned of a newer epoch, so it no longer acknowledges writes.");
  problem_metrics(x);
  expose_family(x, "primary_info", METRIC_GAUGE,
                "Always 1. The labels give the node id and client address of the primary, as known to this node.");
  expose_sample(x, 1, ",primary=\"%llu\",client=\"%s\"", (unsigned long long)s->primary_node,
                expose_label(s->primary_client).text);
  expose_gauge(x, "members", s->member_count,
               "Number of cluster nodes that this node knows to be connected, including itself.");
  expose_gauge(x, "security_warning", x->v->epochs.warnings.security[0] != 0,
               "1 if other machines can connect to this node without TLS or without authentication.");
  expose_gauge(x, "audit_problem", x->v->epochs.warnings.audit[0] != 0, "1 if the audit log cannot be written.");
  expose_gauge(x, "role_hook_failed", x->v->epochs.warnings.role_hook.error[0] != 0,
               "1 if the --on-role-change command has failed, and no later run has made up for it.");
  expose_counter(x, "role_hook_failures_total", x->v->epochs.warnings.role_hook.failures,
                 "Runs of the --on-role-change command that failed, timed out or were skipped.");
  expose_gauge(x, "settings_differ", x->v->epochs.settings_differ[0] != 0,
               "1 while nodes of this cluster have different --mode, --acks or --peers.");
  if (x->v->epochs.readiness.state != READINESS_NO_PEERS)
    expose_gauge(
        x, "failover_ready", x->v->epochs.readiness.state == READINESS_READY,
        "1 if another node could be promoted if the primary failed now. If 0, dabbawal status shows the reason.");
  expose_fields(x, lsn_fields, s);
  expose_fields(x, format_fields, s);
  expose_fields(x, degraded_fields, s);
  expose_gauge(x, "failed", s->failed != 0, "1 if the log or the store stopped after an error.");
  expose_fields(x, catch_up_fields, s);
  expose_fields(x, bootstrap_fields, s);
  expose_gauge(x, "directory_is_copy", s->copy_of[0] != 0,
               "1 if the data directory was copied from another directory and still has the original's node identity.");
  expose_fields(x, diverged_fields, s);
  if (s->role == DW_FOLLOWER)
    expose_gauge(x, "primary_connected", is_connected(s->primary_state),
                 "1 while this follower is connected to its primary.");
}

static void storage_metrics(struct exposition *x) {
  const struct encryption_progress *encryption = &x->v->epochs.encryption;
  expose_gauge(x, "encryption_enabled", encryption->log_key != 0, "1 if new log blocks are encrypted.");
  expose_gauge(x, "encryption_complete", encryption->state == ENCRYPTION_COMPLETE,
               "1 if the log has no unencrypted user data, and all store files use the current data key.");
  expose_fields(x, encryption_fields, encryption);
  const dw_status *s = &x->v->status;
  expose_fields(x, log_fields, s);
  expose_gauge(x, "scrub_pass_bytes", s->scrub_total_bytes,
               "Total bytes of log to check in the current or last background corruption check (scrub).");
  expose_gauge(x, "scrub_pass_read_bytes", s->scrub_done_bytes,
               "Bytes of log read so far by the current or last background corruption check (scrub).");
  expose_counter(x, "scrub_passes_total", s->scrub_passes,
                 "Completed background corruption checks (scrubs) of the log.");
  expose_family(x, "scrub_result_info", METRIC_GAUGE,
                "Always 1. The label gives the result of the last corruption check (scrub) or repair of the log.");
  expose_sample(x, 1, ",result=\"%s\"", expose_label(s->scrub_result).text);
  expose_fields(x, damage_fields, s);
  expose_gauge(x, "store_keys", s->approximate_keys, "Estimated number of keys.");
  expose_fields(x, record_cache_fields, s);
  expose_fields(x, expiry_fields, s);
  tls_metrics(x, s);
  expose_fields(x, token_fields, s);
  expose_gauge(x, "store_write_stalled", s->write_stalled != 0,
               "1 while the store is stalling writes so that flushes and compactions can catch up.");
}

static void store_metrics(struct exposition *x) {
  const struct latency_snapshot *m = &x->v->meters;
  expose_gauge(x, "store_size_bytes", m->store_bytes, "Size of the store's table files.");
  expose_gauge(x, "store_merge_backlog_bytes", m->merge_backlog_bytes,
               "Estimated bytes that compaction still has to rewrite.");
  expose_gauge(x, "store_unmerged_files", m->unmerged_files,
               "Number of level-0 table files, which are waiting for compaction.");
  expose_gauge(x, "write_pacing_bytes_per_second", m->pacing_rate,
               "Rate to which bulk writers are limited while the store is behind, or 0 if they are not limited.");
  expose_counter(x, "write_pacing_delays_total", m->pacing_delays,
                 "Writes after which a bulk writer had to wait, because the store was behind.");
  expose_family(x, "write_saturation_ratio", METRIC_GAUGE,
                "Recent write latency divided by --overload-target. Writes are delayed at about 1. 0 if admission "
                "control is off.");
  expose_print(x, "dabbawal_write_saturation_ratio{%s} %.3f\n", x->base, m->saturation);
  expose_counter(x, "overload_refusals_total", m->overload_refusals,
                 "Writes that admission control or a rate limit refused.");
  expose_counter(x, "block_cache_hits_total", m->block_hits,
                 "Estimated number of blocks that key reads found in the block cache.");
  expose_counter(
      x, "block_cache_misses_total", m->block_misses,
      "Estimated number of blocks that key reads loaded from files because they were not in the block cache.");
  expose_gauge(x, "block_cache_bytes", m->block_cache_bytes, "Memory used by the block cache.");
  expose_gauge(x, "long_writes_running", x->v->long_writes.running,
               "Long commands and scripts that have a worker. Writes to their keys wait for them.");
  expose_counter(x, "long_writes_total", x->v->long_writes.started, "Runs of long commands and scripts on a worker.");
  expose_counter(x, "long_write_restarts_total", x->v->long_writes.restarted,
                 "Of those runs, the ones that had to start again, usually because another write had locked a key.");
  expose_gauge(x, "cleanup_active", x->v->orphans.active,
               "1 while the primary is deleting the records of large collections whose keys are gone.");
  expose_counter(x, "cleanup_collections_total", x->v->orphans.collections,
                 "Large collections whose records were deleted in the background after their keys were gone.");
  expose_counter(x, "cleanup_records_total", x->v->orphans.records,
                 "Records of large collections that were deleted in the background. An element has one or two.");
}

static void memory_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  struct memory_part parts[MEMORY_PARTS];
  memory_parts_get(s, parts);
  expose_gauge(x, "memory_limit_bytes", s->memory_limit_bytes,
               "Memory limit of the process (--memory), or 0 if there is none.");
  expose_family(x, "memory_part_bytes", METRIC_GAUGE,
                "Memory in use, by part: cache, write_buffer, log_cache or write_queue.");
  for (size_t i = 0; i < MEMORY_PARTS; i++) expose_sample(x, parts[i].used, ",part=\"%s\"", parts[i].name);
  expose_family(x, "memory_part_limit_bytes", METRIC_GAUGE, "Size to which each part may grow.");
  for (size_t i = 0; i < MEMORY_PARTS; i++) expose_sample(x, parts[i].limit, ",part=\"%s\"", parts[i].name);
}

static void archive_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  if (s->archive_state == DW_ARCHIVE_NONE) return;
  expose_gauge(x, "archive_active", s->archive_state == DW_ARCHIVE_ACTIVE,
               "1 if this node is the one that currently copies the log to the archive.");
  expose_fields(x, archive_fields, s);
}

void follower_sample(struct exposition *x, const void *follower, uint64_t value) {
  const dw_follower_status *f = follower;
  expose_sample(x, value, FOLLOWER_LABELS, (unsigned long long)f->node_id, expose_label(f->region).text);
}

static void follower_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  const dw_follower_status *end = s->followers + s->follower_count;
  if (!s->follower_count) return;
  expose_family(x, "follower_counts", METRIC_GAUGE,
                "1 if the follower's acknowledgements count towards --acks. 0 if the follower was not found at any "
                "--peers address.");
  for (const dw_follower_status *f = s->followers; f < end; f++)
    expose_sample(x, !uncounted_has(&x->v->uncounted, f->node_id), FOLLOWER_LABEL, (unsigned long long)f->node_id);
  expose_each(x, follower_fields, s->followers, s->follower_count, sizeof *s->followers, follower_sample);
  expose_family(x, "follower_connected", METRIC_GAUGE, "1 while the follower is connected.");
  for (const dw_follower_status *f = s->followers; f < end; f++) follower_sample(x, f, is_connected(f->state));
  expose_family(x, "follower_sent_bytes_total", METRIC_COUNTER,
                "Bytes sent to the follower on its current connection.");
  for (const dw_follower_status *f = s->followers; f < end; f++) follower_sample(x, f, f->sent_bytes);
}

static void delay_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  if (s->follower_count)
    expose_family(x, "follower_delayed", METRIC_GAUGE,
                  "1 if the follower applies commits with an intentional delay (--apply-delay).");
  for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++)
    expose_sample(x, delay_status_has(s, s->followers[k].node_id), FOLLOWER_LABEL,
                  (unsigned long long)s->followers[k].node_id);
  expose_seconds(x, "apply_delay_seconds", s->apply_delay_ms,
                 "Configured delay before this follower applies each commit (--apply-delay).");
  if (!s->apply_delay_ms) return;
  expose_fields(x, delay_fields, s);
  expose_gauge(
      x, "hold", s->hold.kind != DW_HOLD_NONE,
      "1 while this delayed follower has a stop point set by dabbawal hold. Its log grows until the hold is released.");
  expose_gauge(
      x, "hold_reached", s->hold_reached != 0,
      "1 if this delayed follower has reached the stop point set by dabbawal hold and has paused applying commits.");
}

static void membership_metrics(struct exposition *x) {
  const dw_membership *m = &x->v->epochs.membership;
  expose_gauge(x, "membership_version", m->version,
               "Version of the newest membership record in this node's log. 0 while the members come from --peers.");
  expose_gauge(x, "membership_voters", membership_count(m, DW_MEMBER_VOTER), "Number of members that have a vote.");
  expose_gauge(x, "membership_learners", membership_count(m, DW_MEMBER_LEARNER),
               "Number of members that were added but do not have a vote yet.");
  expose_gauge(x, "membership_pending", m->pending != 0,
               "1 while this node does not know that the newest membership change is committed.");
}

static void failover_metrics(struct exposition *x) {
  const struct failover_report *r = &x->v->failover;
  if (!x->v->has_failover) return;
  expose_family(x, "failover_state_info", METRIC_GAUGE,
                "Always 1. The label gives this node's state in automatic failover.");
  expose_sample(x, 1, ",state=\"%s\"", failover_state_name(r->state));
  expose_seconds(x, "lease_remaining_seconds", r->lease_left_ms,
                 "Time until this primary stops acknowledging writes if it cannot renew its lease in etcd.");
  expose_gauge(x, "coordinator_reachable", r->reachable, "1 while the coordinator (etcd) responds to this node.");
  expose_gauge(x, "coordinator_writable", r->writable,
               "1 while the coordinator (etcd) accepts writes. Automatic failover is impossible otherwise.");
  expose_gauge(x, "coordinator_stranger", r->stranger,
               "1 if a different cluster uses the same --cluster-name in etcd. This node then does not take part in "
               "automatic failover.");
  expose_gauge(x, "coordinator_database_bytes", r->database_bytes, "Size of the coordinator's (etcd's) database.");
  expose_gauge(x, "failover_paused", r->paused, "1 while automatic failover is paused.");
  expose_gauge(x, "failover_has_leader", r->has_leader,
               "1 while a node in the cluster holds the primary lease in etcd.");
  expose_gauge(x, "failover_restricted", r->restricted,
               "1 while this primary has no valid lease in etcd and accepts only writes that followers acknowledge.");
  expose_gauge(x, "failover_term", r->term, "Number of promotions recorded in the coordinator (etcd).");
  expose_counter(x, "failovers_total", r->failovers, "Failovers that made this node primary.");
}

/* A node that has not replaced another primary has none of these. */
static void last_failover_metrics(struct exposition *x) {
  const dw_failover *f = &x->v->status.last_failover;
  if (!f->epoch) return;
  expose_seconds(x, "last_failover_timestamp_seconds", f->wall_ms,
                 "Unix time of the last failover or switchover that made this node the primary.");
  expose_gauge(x, "last_failover_verified", f->probe_lsn != 0,
               "1 once the probe write after that failover has committed.");
  if (f->rto_ms)
    expose_seconds(x, "last_failover_rto_seconds", f->rto_ms,
                   "Time from the old primary's last message to the commit of the probe write. Absent if it is "
                   "unknown.");
  expose_gauge(x, "last_failover_lost_lsns", f->lost_last_lsn ? f->lost_last_lsn - f->start_lsn : 0,
               "Number of commits (LSNs) that are known to have been logged before that failover and that this node "
               "lacks.");
  expose_gauge(x, "last_failover_sync_writes_safe", f->sync_writes_safe != 0,
               "1 if that failover cannot have lost an acknowledged sync write.");
}

static void command_metrics(struct exposition *x) {
  const struct resp_metrics *r = &x->v->resp;
  if (!r->command_count) return;
  expose_family(x, "resp_command_calls_total", METRIC_COUNTER, "Redis commands executed, by command.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_sample(x, r->by_command[i].calls, ",command=\"%s\"", r->by_command[i].name);
  expose_family(
      x, "resp_command_seconds_total", METRIC_COUNTER,
      "Total time spent on Redis commands until their replies were ready, including waits for commits, by command.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_print(x, "dabbawal_resp_command_seconds_total{%s,command=\"%s\"} %.6f\n", x->base, r->by_command[i].name,
                 (double)r->by_command[i].ns / 1e9);
  expose_family(x, "resp_command_errors_total", METRIC_COUNTER,
                "Redis commands that were rejected or failed, by command.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_sample(x, r->by_command[i].rejected + r->by_command[i].failed, ",command=\"%s\"", r->by_command[i].name);
}

static void front_end_metrics(struct exposition *x) {
  const struct resp_metrics *r = &x->v->resp;
  if (x->v->has_resp) {
    expose_gauge(x, "resp_connections", r->connections, "Redis clients connected.");
    expose_gauge(x, "resp_blocked_clients", r->blocked_clients,
                 "Redis clients that are waiting in BLPOP, XREAD, WAIT or a similar command.");
    expose_gauge(x, "resp_connections_limit", r->max_clients,
                 "Maximum number of Redis clients. This is --max-clients, or less if the open file limit is too low.");
    expose_gauge(x, "resp_threads", r->threads, "Threads that serve Redis clients.");
    expose_family(x, "resp_busy_seconds_total", METRIC_COUNTER,
                  "Mean CPU time of the threads that serve Redis clients. Its rate is their saturation, from 0 to 1.");
    expose_print(x, "dabbawal_resp_busy_seconds_total{%s} %.3f\n", x->base, (double)r->busy_ms / 1000);
    expose_gauge(x, "resp_memory_bytes", r->memory, "Memory used by large commands and replies of Redis clients.");
    expose_gauge(x, "resp_memory_limit_bytes", r->memory_limit,
                 "Total memory limit for the commands and replies of Redis clients (--client-memory).");
    expose_counter(x, "resp_connections_accepted_total", r->connections_total, "Redis client connections accepted.");
    expose_counter(x, "resp_connections_rejected_total", r->rejected_total,
                   "Redis client connections rejected because the client limit was reached.");
    expose_counter(x, "resp_commands_total", r->commands_total, "Commands received from Redis clients.");
    expose_counter(x, "resp_errors_total", r->errors_total, "Redis commands that returned an error.");
    expose_counter(x, "resp_reads_total", r->reads_total, "Keys read by Redis clients.");
    expose_counter(x, "resp_writes_total", r->writes_total, "Commits made by Redis clients.");
    expose_counter(x, "resp_stale_reads_total", r->stale_total,
                   "Reads refused because this node's data was older than the read's consistency level allows.");
    expose_counter(x, "resp_io_thread_reads_total", r->io_reads_total,
                   "Keys that were not in memory and were handed to the I/O threads to be read.");
    expose_counter(x, "resp_indoubt_writes_total", r->indoubt_total,
                   "Writes that returned an INDOUBT error, which means that they may or may not be committed.");
    expose_gauge(x, "resp_channels", r->channels, "Pub/Sub channels that have subscribers.");
    expose_gauge(x, "resp_patterns", r->patterns, "Pub/Sub patterns that have subscribers.");
    expose_counter(x, "resp_slow_subscribers_total", r->slow_subscribers_total,
                   "Pub/Sub subscribers disconnected because they had too many unread messages.");
    expose_counter(x, "resp_messages_dropped_total", r->messages_dropped_total,
                   "Pub/Sub messages dropped instead of forwarded to other nodes, because too many were queued.");
    command_metrics(x);
  }
  expose_counter(
      x, "log_lines_lost_total", x->v->epochs.log_lines_lost,
      "Diagnostic log messages that were dropped because they could not be written to the log file or stderr.");
  expose_counter(x, "http_requests_total", x->v->http_requests, "HTTP requests received.");
}

int metrics_render(const struct node_view *v, struct buf *out) {
  struct exposition x = {.out = out, .v = v};
  snprintf(x.base, sizeof x.base, "node=\"%llu\",region=\"%s\"", (unsigned long long)v->status.node_id,
           expose_label(v->status.region).text);
  node_metrics(&x);
  storage_metrics(&x);
  store_metrics(&x);
  memory_metrics(&x);
  archive_metrics(&x);
  follower_metrics(&x);
  forecast_metrics(&x);
  delay_metrics(&x);
  membership_metrics(&x);
  region_metrics(&x);
  max_lag_metrics(&x);
  feature_metrics(&x);
  failover_metrics(&x);
  last_failover_metrics(&x);
  front_end_metrics(&x);
  latency_metrics(&x);
  process_metrics(&x);
  return x.no_memory ? dw_fail_nomem(out->len) : DW_OK;
}

/* ---- probes ------------------------------------------------------------------------------------ */

/* Appends the first serious problem, if there is one. */
static void add_problem(const struct health *h, char *why, size_t cap) {
  const size_t n = strlen(why);
  if (h->problems & HEALTH_SERIOUS) snprintf(why + n, cap - n, ", but: %s", health_first(h, HEALTH_SERIOUS));
}

bool node_healthy(const struct health *h, char *why, size_t cap) {
  if (health_restart_helps(h)) {
    snprintf(why, cap, "failed: %s", health_first(h, HEALTH_SERIOUS));
    return false;
  }
  snprintf(why, cap, "ok");
  add_problem(h, why, cap);
  return true;
}

static bool follower_ready(const dw_status *s, uint64_t bound, char *why, size_t cap) {
  if (s->apply_delay_ms) { /* a delayed follower is stale by design, and refuses reads with a staleness limit */
    const bool ready = !bound && s->primary_heard_ms != UINT64_MAX;
    snprintf(why, cap, "%s apply_delay_ms=%llu%s",
             ready ? "ready role=follower" : "not ready:", (unsigned long long)s->apply_delay_ms,
             ready   ? ""
             : bound ? " (a delayed follower cannot meet --max-staleness)"
                     : " (this delayed follower has not heard from a primary yet)");
    return ready;
  }
  if (s->staleness_ms == UINT64_MAX) {
    snprintf(why, cap, "not ready: staleness_ms=unknown primary=%s state=%s", s->primary,
             status_peer_state(s->primary_state));
    return false;
  }
  bool ready = !bound || s->staleness_ms <= bound;
  int n = snprintf(why, cap, "%s staleness_ms=%llu",
                   ready ? "ready role=follower" : "not ready:", (unsigned long long)s->staleness_ms);
  if (bound && n > 0 && (size_t)n < cap)
    snprintf(why + n, cap - (size_t)n, " bound_ms=%llu", (unsigned long long)bound);
  return ready;
}

uint64_t node_staleness_bound(const struct node_view *v, uint64_t max_staleness_ms) {
  const uint64_t own = v->status.apply_delay_ms ? 0 : membership_max_lag_ms(&v->epochs.membership, v->status.node_id);
  return own && (!max_staleness_ms || own < max_staleness_ms) ? own : max_staleness_ms;
}

bool node_ready(const dw_status *s, const struct health *h, uint64_t bound, char *why, size_t cap) {
  bool ready = false;
  if (!node_healthy(h, why, cap)) return false;
  if (s->role == DW_PRIMARY && s->fenced) { /* it follows no primary, so its data becomes stale */
    snprintf(why, cap, "not ready: fenced");
  } else if (!health_reads(h)) {
    snprintf(why, cap, "not ready: %s", health_first(h, HEALTH_SERIOUS));
  } else if (s->role == DW_FOLLOWER && h->problems & DW_PROBLEM_STORE_DAMAGED) { /* a primary has no substitute */
    snprintf(why, cap, "not ready: %s", health_first(h, DW_PROBLEM_STORE_DAMAGED));
  } else {
    ready = s->role == DW_PRIMARY || follower_ready(s, bound, why, cap);
    if (s->role == DW_PRIMARY) snprintf(why, cap, "ready role=primary");
    add_problem(h, why, cap);
  }
  return ready;
}
