/* What /metrics has (docs/reference/metrics.md), and what probes answer. */
#include "replication/server/metrics/metrics.h"

#include <stdio.h>
#include <string.h>

#include "replication/health/delay_status.h"
#include "replication/server/metrics/exposition.h"
#include "replication/server/status/status_json.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

static void tls_metrics(struct exposition *x, const dw_status *s) {
  expose_gauge(x, "tls_required", s->tls == DW_TLS_REQUIRED, "1 if connections without TLS are refused.");
  if (s->tls == DW_TLS_DEFAULT) return;
  expose_family(x, "tls_certificate_left_seconds", "gauge",
                "Until this node's certificate ends, in whole days; negative: it has.");
  expose_print(x, "dabbawal_tls_certificate_left_seconds{%s} %lld\n", x->base, (long long)s->tls_days_left * 86400);
  expose_gauge(x, "tls_plain_links", s->tls_plain_links, "Links with other nodes that stand without TLS.");
  expose_counter(x, "tls_refused_total", s->tls_refused, "Connections to the port for nodes that were turned away.");
}

/* One sample for each, so that an alert ends when the problem does. */
static void problem_metrics(struct exposition *x) {
  struct health h;
  status_health(&x->v->status, &x->v->epochs, &h);
  expose_gauge(x, "writable", health_leads(&x->v->status, &h), "1 while this node is the one to write to.");
  expose_gauge(x, "takes_writes", health_takes_writes(&x->v->status, &h),
               "1 while it takes and acknowledges writes by its own settings.");
  expose_family(x, "problem", "gauge", "1 while this is wrong with the node; its status says why.");
  for (unsigned i = 0; i < HEALTH_PROBLEMS; i++)
    expose_print(x, "dabbawal_problem{%s,problem=\"%s\"} %u\n", x->base, health_name(i), h.problems >> i & 1);
}

static void node_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  char hex[33];
  struct hash128 cluster;
  memcpy(cluster.b, s->cluster_id, 16);
  hash128_hex(&cluster, hex);
  expose_family(x, "build_info", "gauge", "Always 1; the version is in the label.");
  expose_print(x, "dabbawal_build_info{%s,version=\"%s\"} 1\n", x->base, dw_version());
  expose_family(x, "node_info", "gauge", "Always 1; role and cluster are in the labels.");
  expose_print(x, "dabbawal_node_info{%s,role=\"%s\",cluster=\"%s\"} 1\n", x->base, status_role(s->role), hex);
  expose_family(x, "commit_mode_info", "gauge",
                "Always 1; the node's default commit mode and ack level are in the labels.");
  expose_print(x, "dabbawal_commit_mode_info{%s,mode=\"%s\",ack=\"%s\"} 1\n", x->base, status_mode(s->mode),
               status_ack(s->ack));
  expose_gauge(x, "required_acks", s->mode == DW_ASYNC ? 0 : s->acks, "Followers that a commit waits for by default.");
  expose_gauge(x, "epoch", s->epoch, "Epoch of the log: one more with each opening of a primary.");
  expose_gauge(x, "term", epoch_term(s->epoch), "Promotions so far: the epoch's high half.");
  expose_gauge(x, "promised_epoch", s->promised_epoch,
               "No epoch below it is followed or acknowledged here; 0: no promise.");
  expose_gauge(x, "fenced", s->fenced != 0, "1 on a primary that has met a newer epoch and acknowledges nothing.");
  problem_metrics(x);
  char client[2 * DW_ADDRESS_BYTES + 4];
  expose_label(client, sizeof client, s->primary_client);
  expose_family(x, "primary_info", "gauge", "Always 1; the primary as this node knows it is in the labels.");
  expose_print(x, "dabbawal_primary_info{%s,primary=\"%llu\",client=\"%s\"} 1\n", x->base,
               (unsigned long long)s->primary_node, client);
  expose_gauge(x, "members", s->member_count, "This node and those it knows to be connected.");
  expose_gauge(x, "security_warning", x->v->epochs.warnings.security[0] != 0,
               "1: other machines reach this node without TLS or without a log-in.");
  expose_gauge(x, "audit_problem", x->v->epochs.warnings.audit[0] != 0, "1: the audit log can't be written.");
  expose_gauge(x, "settings_differ", x->v->epochs.settings_differ[0] != 0,
               "1 while nodes of this cluster have different --mode, --acks or --peers.");
  if (x->v->epochs.failover_ready >= 0)
    expose_gauge(
        x, "failover_ready", x->v->epochs.failover_ready != 0,
        "1 if another node could be promoted, were the primary lost now; the status says what stands in the way.");
  expose_gauge(x, "written_lsn", s->written_lsn, "Last LSN in this node's log.");
  expose_gauge(x, "durable_lsn", s->durable_lsn, "Last LSN synced in this node's log.");
  expose_gauge(x, "commit_lsn", s->commit_lsn, "Last committed LSN that this node knows of.");
  expose_gauge(x, "applied_lsn", s->applied_lsn, "Last LSN that reads on this node see.");
  expose_gauge(x, "persisted_lsn", s->persisted_lsn,
               "Last LSN in the store's files; replay after a crash starts here.");
  expose_gauge(x, "oldest_lsn", s->oldest_lsn, "First LSN that the log still holds; 0 if it is empty.");
  expose_seconds(x, "staleness_seconds", s->staleness_ms,
                 "Upper bound of the age of the data read here; +Inf if unknown.");
  expose_gauge(x, "format", s->format, "Format of this node's log and store.");
  expose_gauge(x, "format_reads", s->format_reads, "Newest format that this node reads.");
  expose_gauge(x, "degraded", s->degraded != 0, "1 while semi-sync acts as async.");
  expose_counter(x, "degraded_commits_total", s->degraded_commits, "Commits without the acks that semi-sync asks for.");
  expose_counter(x, "degradations_total", s->degraded_count, "How often semi-sync fell back to async.");
  expose_gauge(x, "failed", s->failed != 0, "1 if the log or the store stopped after an error.");
  expose_counter(x, "bootstraps_total", s->bootstraps, "Checkpoints sent (primary) or installed (follower).");
  expose_gauge(x, "bootstrap_received_bytes", s->bootstrap_bytes,
               "Bytes that came over the network for the last checkpoint installed.");
  expose_gauge(x, "bootstrap_reused_bytes", s->bootstrap_reused_bytes,
               "Bytes of the last checkpoint that were here already.");
  expose_gauge(x, "directory_is_copy", s->copy_of[0] != 0,
               "1 if the data directory is a copy with its original's identity.");
  expose_gauge(x, "diverged_files", s->diverged_files,
               "Files with commits that only this node had when histories parted.");
  expose_gauge(x, "diverged_commits", s->diverged_commits, "Commits in those files.");
  if (s->role == DW_FOLLOWER)
    expose_gauge(x, "primary_connected",
                 s->primary_state == DW_PEER_BOOTSTRAPPING || s->primary_state == DW_PEER_CATCHING_UP ||
                     s->primary_state == DW_PEER_STREAMING,
                 "1 while the link to the primary is up.");
}

static void storage_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  expose_counter(x, "commits_total", s->commits, "Commits since the start.");
  expose_counter(x, "log_raw_bytes_total", s->raw_bytes, "Bytes of commits appended to the log, before compression.");
  expose_counter(x, "log_stored_bytes_total", s->stored_bytes,
                 "Bytes of commits appended to the log, as stored and shipped.");
  expose_counter(x, "log_syncs_total", s->syncs, "Syncs of the log to disk.");
  expose_gauge(x, "log_size_bytes", s->log_bytes, "Size of the log's files in use.");
  expose_gauge(x, "scrub_pass_bytes", s->scrub_total_bytes,
               "Bytes of old log segments in the scrub's pass under way or last.");
  expose_gauge(x, "scrub_pass_read_bytes", s->scrub_done_bytes, "Bytes that this pass has read.");
  expose_counter(x, "scrub_passes_total", s->scrub_passes, "Passes that the scrub has finished.");
  char result[2 * sizeof s->scrub_result];
  expose_label(result, sizeof result, s->scrub_result);
  expose_family(x, "scrub_result_info", "gauge", "Always 1; what came of the last pass or repair is in the label.");
  expose_print(x, "dabbawal_scrub_result_info{%s,result=\"%s\"} 1\n", x->base, result);
  expose_counter(x, "log_damage_found_total", s->damage_found, "Damaged log segments found.");
  expose_counter(x, "log_damage_repaired_total", s->damage_repaired, "Damaged log segments repaired from peers.");
  expose_gauge(x, "log_damaged_segments", s->damage_now, "Log segments known to be damaged and not repaired.");
  expose_counter(x, "log_repaired_blocks_total", s->repaired_blocks, "Log blocks put back from peers.");
  expose_gauge(x, "store_keys", s->approximate_keys, "Estimated number of keys.");
  expose_counter(x, "record_cache_hits_total", s->record_cache_hits, "Reads that the cache of records answered.");
  expose_counter(x, "record_cache_misses_total", s->record_cache_misses, "Reads that went to the store's files.");
  expose_gauge(x, "record_cache_bytes", s->record_cache_bytes, "Memory that the cache of records takes.");
  expose_counter(x, "expired_keys_total", s->expired_keys, "Keys deleted after their deadline.");
  expose_counter(x, "evicted_keys_total", s->evicted_keys, "Keys deleted to keep --max-bytes.");
  expose_gauge(x, "measured_bytes", s->measured_bytes,
               "Keys and values that count for --max-bytes, when last measured.");
  tls_metrics(x, s);
  expose_gauge(x, "tokens", s->tokens, "Writes that are remembered by their tokens.");
  expose_seconds(x, "token_reach_seconds", s->token_reach_ms, "How old a token may be to be known or new.");
  expose_gauge(x, "store_write_stalled", s->write_stalled != 0, "1 while the store holds writes back.");
}

static void store_metrics(struct exposition *x) {
  const struct meter_readings *m = &x->v->meters;
  expose_gauge(x, "store_size_bytes", m->store_bytes, "Size of the store's table files.");
  expose_gauge(x, "store_merge_backlog_bytes", m->merge_backlog_bytes, "What merges have yet to rewrite, estimated.");
  expose_gauge(x, "store_unmerged_files", m->unmerged_files, "Table files that were not merged yet: level 0.");
  expose_counter(x, "block_cache_hits_total", m->block_hits,
                 "Blocks that reads of keys found in the cache, estimated.");
  expose_counter(x, "block_cache_misses_total", m->block_misses, "Blocks that they read from files, estimated.");
  expose_gauge(x, "block_cache_bytes", m->block_cache_bytes, "Memory that the cache of blocks takes.");
}

static void archive_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  if (s->archive_state == DW_ARCHIVE_NONE) return;
  expose_gauge(x, "archive_active", s->archive_state == DW_ARCHIVE_ACTIVE, "1 on the node that archives.");
  expose_gauge(x, "archived_lsn", s->archived_lsn, "Last LSN that this node knows to be archived.");
  expose_seconds(x, "archive_age_seconds", s->archive_age_ms,
                 "Age of the newest archived commit; +Inf if there is none.");
  expose_seconds(x, "archive_waiting_seconds", s->archive_lag_ms, "How long the oldest unarchived commit has waited.");
  expose_gauge(x, "archive_headroom_bytes", s->archive_headroom_bytes, "Log that can still wait before a gap arises.");
  expose_seconds(x, "archive_headroom_seconds", s->archive_headroom_ms, "How long that takes at the pace of late.");
  expose_gauge(x, "archive_gaps", s->archive_gaps, "Gaps in the last two days of the archive.");
}

typedef uint64_t (*follower_fn)(const dw_follower_status *);
static uint64_t f_received(const dw_follower_status *f) {
  return f->received_lsn;
}
static uint64_t f_durable(const dw_follower_status *f) {
  return f->durable_lsn;
}
static uint64_t f_applied(const dw_follower_status *f) {
  return f->applied_lsn;
}
static uint64_t f_lag_lsns(const dw_follower_status *f) {
  return f->lag_lsns;
}
static uint64_t f_lag_bytes(const dw_follower_status *f) {
  return f->lag_bytes;
}
static uint64_t f_lag_ms(const dw_follower_status *f) {
  return f->lag_ms;
}
static uint64_t f_staleness(const dw_follower_status *f) {
  return f->staleness_ms;
}
static uint64_t f_sent(const dw_follower_status *f) {
  return f->sent_bytes;
}
static uint64_t f_connected(const dw_follower_status *f) {
  return f->state == DW_PEER_BOOTSTRAPPING || f->state == DW_PEER_CATCHING_UP || f->state == DW_PEER_STREAMING;
}

static void follower_metrics(struct exposition *x) {
  static const struct {
    const char *name, *type;
    follower_fn value;
    bool ms;
    const char *help;
  } families[] = {
      {"follower_received_lsn", "gauge", f_received, false, "Last LSN that the follower has received."},
      {"follower_durable_lsn", "gauge", f_durable, false, "Last LSN that the follower has synced."},
      {"follower_applied_lsn", "gauge", f_applied, false, "Last LSN that reads on the follower see."},
      {"follower_lag_lsns", "gauge", f_lag_lsns, false, "LSNs written here that the follower has not applied."},
      {"follower_lag_bytes", "gauge", f_lag_bytes, false, "Log bytes not yet sent to the follower."},
      {"follower_lag_seconds", "gauge", f_lag_ms, true, "How long the oldest commit it lacks has been waiting."},
      {"follower_staleness_seconds", "gauge", f_staleness, true, "As the follower last reported; +Inf if unknown."},
      {"follower_connected", "gauge", f_connected, false, "1 while the follower is connected."},
      {"follower_sent_bytes_total", "counter", f_sent, false, "Bytes sent to the follower on its connection."},
  };
  const dw_status *s = &x->v->status;
  if (s->follower_count) {
    expose_family(x, "follower_counts", "gauge", "1 if its acknowledgements count; 0: it is not found behind --peers.");
    for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++)
      expose_print(x, "dabbawal_follower_counts{%s,follower=\"%llu\"} %d\n", x->base,
                   (unsigned long long)s->followers[k].node_id,
                   !uncounted_has(&x->v->uncounted, s->followers[k].node_id));
  }
  for (size_t i = 0; s->follower_count && i < sizeof families / sizeof *families; i++) {
    expose_family(x, families[i].name, families[i].type, families[i].help);
    for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++) {
      const dw_follower_status *f = &s->followers[k];
      char region[2 * DW_REGION_BYTES + 4], value[32];
      expose_label(region, sizeof region, f->region);
      uint64_t v = families[i].value(f);
      if (families[i].ms)
        expose_ms(value, sizeof value, v);
      else
        snprintf(value, sizeof value, "%llu", (unsigned long long)v);
      expose_print(x, "dabbawal_%s{%s,follower=\"%llu\",follower_region=\"%s\"} %s\n", families[i].name, x->base,
                   (unsigned long long)f->node_id, region, value);
    }
  }
}

static void delay_metrics(struct exposition *x) {
  const dw_status *s = &x->v->status;
  if (s->follower_count) expose_family(x, "follower_delayed", "gauge", "1 if the follower lags on purpose.");
  for (uint32_t k = 0; k < s->follower_count && k < DW_STATUS_MAX_FOLLOWERS; k++)
    expose_print(x, "dabbawal_follower_delayed{%s,follower=\"%llu\"} %d\n", x->base,
                 (unsigned long long)s->followers[k].node_id, delay_status_has(s, s->followers[k].node_id));
  expose_seconds(x, "apply_delay_seconds", s->apply_delay_ms, "By how much this follower lags on purpose.");
  if (!s->apply_delay_ms) return;
  expose_seconds(x, "applied_time_seconds", s->applied_time_ms, "Of the last commit that it shows, Unix time.");
  expose_seconds(x, "apply_delay_short_seconds", s->delay_short_ms,
                 "What it shows is so much younger than the delay asks for, as after a checkpoint.");
  expose_seconds(x, "primary_heard_seconds", s->primary_heard_ms, "Since a primary last answered; +Inf if none has.");
  expose_gauge(x, "hold", s->hold.kind != DW_HOLD_NONE, "1 while it has a hold: its log grows until it is released.");
  expose_gauge(x, "hold_reached", s->hold_reached != 0, "1 once it has come to its hold.");
}

static void failover_metrics(struct exposition *x) {
  const struct failover_report *r = &x->v->failover;
  if (!x->v->has_failover) return;
  expose_family(x, "failover_state_info", "gauge", "Always 1; the part that this node plays is in the label.");
  expose_print(x, "dabbawal_failover_state_info{%s,state=\"%s\"} 1\n", x->base, failover_state_name(r->state));
  expose_seconds(x, "lease_remaining_seconds", r->lease_left_ms,
                 "Until this node would stop acknowledging, were its lease not renewed.");
  expose_gauge(x, "coordinator_reachable", r->reachable, "1 while the coordinator answers.");
  expose_gauge(x, "coordinator_writable", r->writable,
               "1 while the coordinator takes writes: without them no failover.");
  expose_gauge(x, "coordinator_stranger", r->stranger,
               "1 if the cluster's name is another cluster's there: this node takes no part in failover.");
  expose_gauge(x, "coordinator_database_bytes", r->database_bytes, "Size of the coordinator's database.");
  expose_gauge(x, "failover_paused", r->paused, "1 while failover is paused.");
  expose_gauge(x, "failover_has_leader", r->has_leader, "1 while some node has the lease.");
  expose_gauge(x, "failover_restricted", r->restricted, "1 while only writes that followers confirm are taken.");
  expose_gauge(x, "failover_term", r->term, "Promotions that the coordinator has recorded.");
  expose_counter(x, "failovers_total", r->failovers, "Failovers that made this node primary.");
}

static void command_metrics(struct exposition *x) {
  const struct resp_metrics *r = &x->v->resp;
  if (!r->command_count) return;
  expose_family(x, "resp_command_calls_total", "counter", "Commands of Redis clients that were run, by command.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_print(x, "dabbawal_resp_command_calls_total{%s,command=\"%s\"} %llu\n", x->base, r->by_command[i].name,
                 (unsigned long long)r->by_command[i].calls);
  expose_family(x, "resp_command_seconds_total", "counter",
                "Time until their answers were ready, commits and what they waited for included.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_print(x, "dabbawal_resp_command_seconds_total{%s,command=\"%s\"} %.6f\n", x->base, r->by_command[i].name,
                 (double)r->by_command[i].ns / 1e9);
  expose_family(x, "resp_command_errors_total", "counter",
                "Those answered with an error, whether they were run or not.");
  for (unsigned i = 0; i < r->command_count; i++)
    expose_print(x, "dabbawal_resp_command_errors_total{%s,command=\"%s\"} %llu\n", x->base, r->by_command[i].name,
                 (unsigned long long)r->by_command[i].rejected + r->by_command[i].failed);
}

static void front_end_metrics(struct exposition *x) {
  const struct resp_metrics *r = &x->v->resp;
  if (x->v->has_resp) {
    expose_gauge(x, "resp_connections", r->connections, "Redis clients connected.");
    expose_gauge(x, "resp_connections_limit", r->max_clients,
                 "How many may be: --max-clients, or fewer for want of file descriptors.");
    expose_gauge(x, "resp_threads", r->threads, "Threads that serve Redis clients.");
    expose_gauge(x, "resp_memory_bytes", r->memory, "Held by large commands and replies of Redis clients.");
    expose_gauge(x, "resp_memory_limit_bytes", r->memory_limit, "What they may hold together: --client-memory.");
    expose_counter(x, "resp_connections_accepted_total", r->connections_total, "Redis clients accepted.");
    expose_counter(x, "resp_connections_rejected_total", r->rejected_total, "Redis clients turned away: too many.");
    expose_counter(x, "resp_commands_total", r->commands_total, "Commands of Redis clients.");
    expose_counter(x, "resp_errors_total", r->errors_total, "Commands answered with an error.");
    expose_counter(x, "resp_reads_total", r->reads_total, "Keys read by Redis clients.");
    expose_counter(x, "resp_writes_total", r->writes_total, "Commits of Redis clients.");
    expose_counter(x, "resp_stale_reads_total", r->stale_total, "Reads refused because the data was too old.");
    expose_counter(x, "resp_indoubt_writes_total", r->indoubt_total, "Writes whose answer was that they are in doubt.");
    expose_gauge(x, "resp_channels", r->channels, "Channels that have subscribers.");
    expose_gauge(x, "resp_patterns", r->patterns, "Patterns that have subscribers.");
    expose_counter(x, "resp_slow_subscribers_total", r->slow_subscribers_total,
                   "Subscribers disconnected: too much was unread.");
    expose_counter(x, "resp_messages_dropped_total", r->messages_dropped_total,
                   "Published messages dropped between nodes: too many waited.");
    command_metrics(x);
  }
  expose_counter(x, "log_lines_lost_total", x->v->epochs.log_lines_lost, "Lines that the daemon's log did not take.");
  expose_counter(x, "http_requests_total", x->v->http_requests, "HTTP requests.");
}

int metrics_render(const struct node_view *v, struct buf *out) {
  struct exposition x = {.out = out, .v = v};
  char region[2 * DW_REGION_BYTES + 4];
  expose_label(region, sizeof region, v->status.region);
  snprintf(x.base, sizeof x.base, "node=\"%llu\",region=\"%s\"", (unsigned long long)v->status.node_id, region);
  node_metrics(&x);
  storage_metrics(&x);
  store_metrics(&x);
  archive_metrics(&x);
  follower_metrics(&x);
  outlook_metrics(&x);
  delay_metrics(&x);
  failover_metrics(&x);
  front_end_metrics(&x);
  latency_metrics(&x);
  process_metrics(&x);
  return x.no_memory ? dw_fail_nomem(out->len) : DW_OK;
}

/* ---- probes ------------------------------------------------------------------------------------ */

/* ", but: no write is taken: ..." */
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
  if (s->apply_delay_ms) { /* its data is meant to be old, and it serves no read with a bound */
    const bool ready = !bound && s->primary_heard_ms != UINT64_MAX;
    snprintf(why, cap, "%s apply_delay_ms=%llu%s",
             ready ? "ready role=follower" : "not ready:", (unsigned long long)s->apply_delay_ms,
             ready   ? ""
             : bound ? ", and --max-staleness is set"
                     : ", and no primary has answered yet");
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

bool node_ready(const dw_status *s, const struct health *h, uint64_t bound, char *why, size_t cap) {
  bool ready = false;
  if (!node_healthy(h, why, cap)) return false;
  if (s->role == DW_PRIMARY && s->fenced) { /* its data gets old, and it follows nobody */
    snprintf(why, cap, "not ready: fenced");
  } else if (!health_reads(h)) {
    snprintf(why, cap, "not ready: %s", health_first(h, HEALTH_SERIOUS));
  } else {
    ready = s->role == DW_PRIMARY || follower_ready(s, bound, why, cap);
    if (s->role == DW_PRIMARY) snprintf(why, cap, "ready role=primary");
    add_problem(h, why, cap);
  }
  return ready;
}
