/* INFO and ROLE: what monitoring asks a Redis, in Redis' field names; what Redis has no name for begins with dw_. */
#include "replication/server/resp/commands/info.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "engine/admission/admission_run.h"
#include "engine/clock/cluster_time.h"
#include "engine/conditional/long_write.h"
#include "engine/core/engine.h"
#include "engine/expiry/orphan_stats.h"
#include "engine/policy/policies.h"
#include "engine/read/key_count.h"
#include "engine/role/history.h"
#include "engine/role/known_nodes_run.h"
#include "engine/shard/shard.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/commands/config.h"
#include "replication/server/resp/commands/session.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/notify/notify.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "replication/server/status/memory_parts.h"
#include "replication/server/status/status_json.h"
#include "replication/util/text.h"

static void add(struct buf *b, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void add(struct buf *b, const char *fmt, ...) {
  char line[400];
  va_list ap;
  va_start(ap, fmt);
  int n = vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  resp_raw(b, line, n < (int)sizeof line ? (size_t)n : sizeof line - 1);
}

#define TEXT_BYTES 300u

/* Makes text from users and other nodes safe as an INFO value, in place. Client libraries split the reply into lines,
 * also at U+2028 and U+2029, and take a value with both ',' and '=' for a list of fields. */
static const char *as_value(char *text, bool in_list) {
  const bool has_comma = strchr(text, ',') != NULL;
  text_printable(text);
  for (char *p = text; *p; p++) {
    if (strncmp(p, "\xe2\x80\xa8", 3) == 0 || strncmp(p, "\xe2\x80\xa9", 3) == 0) memset(p, '?', 3);
    if ((*p == '=' && (in_list || has_comma)) || (*p == ',' && in_list)) *p = '?';
  }
  return text;
}

static void add_text(struct buf *b, const char *name, const char *text) {
  char value[TEXT_BYTES];
  snprintf(value, sizeof value, "%s", text);
  add(b, "%s:%s\r\n", name, as_value(value, false));
}

/* Where this client reaches the primary: by its client address, else by what is known of it. */
static void primary_at(struct conn *c, const dw_status *s, char host[DW_ADDRESS_BYTES], int *port) {
  char at[DW_ADDRESS_BYTES];
  conn_reach(c, s->primary_client[0] ? s->primary_client : s->primary, at);
  address_split(at, host, port);
}

/* Where this client reaches a follower; if that is not known, where it was seen. */
static void follower_at(struct conn *c, const dw_status *s, const dw_follower_status *f, char host[DW_ADDRESS_BYTES],
                        int *port) {
  char at[DW_ADDRESS_BYTES] = "";
  for (uint32_t i = 0; i < s->member_count; i++)
    if (s->members[i].node_id == f->node_id) conn_reach(c, s->members[i].client_address, at);
  address_split(at[0] ? at : f->address, host, port);
}

static const char *redis_state(dw_peer_state s) {
  return s == DW_PEER_STREAMING || s == DW_PEER_CATCHING_UP ? "online"
         : s == DW_PEER_BOOTSTRAPPING                       ? "send_bulk"
                                                            : "wait_bgsave";
}

static bool connected(const dw_follower_status *f) {
  return f->state != DW_PEER_DISCONNECTED && f->state != DW_PEER_REFUSED && f->state != DW_PEER_CONNECTING;
}

static unsigned count_connected(const dw_status *s) {
  unsigned n = 0;
  for (uint32_t i = 0; i < s->follower_count; i++) n += connected(&s->followers[i]);
  return n;
}

static unsigned priority_of(const dw_status *s) {
  for (uint32_t i = 0; i < s->member_count; i++)
    if (s->members[i].node_id == s->node_id) return s->members[i].priority;
  return 0;
}

/* A router needs these to tell a restored primary from a replaced one (router/restore.h). */
static void add_restore_evidence(const struct conn *c, struct buf *b) {
  struct failover_report report = {0};
  struct roster nodes;
  const char *comma = "";
  if (c->s->opt.failover) c->s->opt.failover(c->s->opt.failover_arg, &report);
  /* The report is out of date after the process has been suspended, so the engine must check the deadline. */
  add(b, "dw_has_lease:%d\r\ndw_removed_ids:", report.state == FO_LEADING && engine_lease_holds(c->s->e));
  known_roster(c->s->e, &nodes);
  for (const struct roster_node *n = nodes.node; n < nodes.node + nodes.count; n++) {
    if (!n->forgotten) continue;
    add(b, "%s%llu", comma, (unsigned long long)n->id);
    comma = ",";
  }
  add(b, "\r\n");
}

static void info_replication(struct conn *c, struct buf *b, const dw_status *s) {
  char cluster[33], host[DW_ADDRESS_BYTES];
  int port;
  for (int i = 0; i < 16; i++) snprintf(cluster + 2 * i, 3, "%02x", s->cluster_id[i]);
  add(b, "# Replication\r\nrole:%s\r\n", view_is_master(s) ? "master" : "slave");
  if (!view_is_master(s)) { /* a fenced primary is read-only, and somebody else's to be */
    bool up = s->primary_state == DW_PEER_STREAMING || s->primary_state == DW_PEER_CATCHING_UP;
    const uint64_t heard_ms = s->apply_delay_ms ? s->primary_heard_ms : s->staleness_ms;
    primary_at(c, s, host, &port);
    add_text(b, "master_host", host);
    add(b, "master_port:%d\r\nmaster_link_status:%s\r\n", port, up ? "up" : "down");
    add(b, "master_last_io_seconds_ago:%lld\r\nmaster_sync_in_progress:%d\r\n",
        heard_ms == UINT64_MAX ? -1ll : (long long)(heard_ms / 1000), s->primary_state == DW_PEER_BOOTSTRAPPING);
    add(b, "slave_read_repl_offset:%llu\r\nslave_repl_offset:%llu\r\nslave_priority:%u\r\nslave_read_only:1\r\n",
        (unsigned long long)s->written_lsn, (unsigned long long)s->applied_lsn, priority_of(s));
  }
  add(b, "connected_slaves:%u\r\n", count_connected(s));
  unsigned k = 0;
  for (uint32_t i = 0; i < s->follower_count; i++) {
    const dw_follower_status *f = &s->followers[i];
    if (!connected(f)) continue;
    follower_at(c, s, f, host, &port);
    add(b, "slave%u:ip=%s,port=%d,state=%s,offset=%llu,lag=%llu\r\n", k++, as_value(host, true), port,
        redis_state(f->state), (unsigned long long)f->applied_lsn, (unsigned long long)(f->lag_ms / 1000));
  }
  add(b, "master_failover_state:%s\r\n", c->s->switching_over ? "failover-in-progress" : "no-failover");
  /* As in Redis, the id changes with the history. A client of two-phase commit compares it when it connects again. */
  const uint64_t gap_epoch = history_get(c->s->e).gap_epoch;
  add(b, "master_replid:%s%08x\r\nmaster_repl_offset:%llu\r\nsecond_repl_offset:-1\r\n", cluster,
      (unsigned)(gap_epoch ^ epoch_term(gap_epoch)), (unsigned long long)s->written_lsn);
  char primary[DW_ADDRESS_BYTES];
  conn_reach(c, s->primary_client, primary);
  add_text(b, "dw_cluster_name", c->s->cluster_name);
  add_text(b, "dw_primary", primary);
  add_text(b, "dw_region", s->region);
  add(b, "dw_overloaded:%d\r\ndw_policy_changes:%llu\r\n", engine_overloaded(c->s->e), /* for routers */
      (unsigned long long)engine_write_rules(c->s->e)->changes);
  add(b, "dw_takes_groups:%d\r\n", txn_groups_possible(c->s->e));
  if (shard_in_use(c->s->e)) add(b, "dw_shard_changes:%llu\r\n", (unsigned long long)shard_changes(c->s->e));
  add(b, "dw_apply_delay_ms:%llu\r\n", (unsigned long long)s->apply_delay_ms);
  add(b, "dw_term:%llu\r\ndw_promised_epoch:%llu\r\ndw_fenced:%d\r\n", (unsigned long long)epoch_term(s->epoch),
      (unsigned long long)s->promised_epoch, s->fenced);
  add(b, "dw_epoch:%llu\r\ndw_commit_lsn:%llu\r\ndw_applied_lsn:%llu\r\ndw_durable_lsn:%llu\r\ndw_degraded:%d\r\n",
      (unsigned long long)s->epoch, (unsigned long long)s->commit_lsn, (unsigned long long)s->applied_lsn,
      (unsigned long long)s->durable_lsn, s->degraded);
  /* dw_commit_across and the router read these. */
  add(b, "dw_gap_epoch:%llu\r\ndw_id_time_ms:%llu\r\n", (unsigned long long)gap_epoch,
      (unsigned long long)cluster_time_for_id_ms(c->s->e));
  const uint32_t classes = notifications_classes(c->s); /* before the position, which is stored first */
  add(b, "dw_process:%llu\r\ndw_event_classes:%u\r\ndw_events_from:%llu\r\n",
      (unsigned long long)notifications_process(c->s), classes, (unsigned long long)notifications_from(c->s));
  add(b, "dw_router_protocol:7\r\n");                         /* see struct node_facts in router/router.h */
  add(b, "dw_node_ids:%llu", (unsigned long long)s->node_id); /* then its followers, also the disconnected ones */
  for (uint32_t i = 0; i < s->follower_count; i++) add(b, ",%llu", (unsigned long long)s->followers[i].node_id);
  add(b, "\r\ndw_token_reach_ms:%llu\r\ndw_epoch_starts:", (unsigned long long)s->token_reach_ms); /* for routers */
  struct epoch_record epochs[16];
  for (size_t i = engine_last_epochs(c->s->e, epochs, sizeof epochs / sizeof *epochs); i--;) /* oldest first */
    add(b, "%llu=%llu%s", (unsigned long long)epochs[i].epoch, (unsigned long long)epochs[i].start.lsn, i ? "," : "");
  add(b, "\r\n");
  if (view_is_master(s)) add_restore_evidence(c, b);
  if (s->staleness_ms == UINT64_MAX)
    add(b, "dw_staleness_ms:-1\r\n");
  else
    add(b, "dw_staleness_ms:%llu\r\n", (unsigned long long)s->staleness_ms);
  char why[TEXT_BYTES]; /* of what is wrong, most serious first; "" if nothing is */
  dw_problems(c->s->e, why, sizeof why);
  add_text(b, "dw_problem", why);
  dw_failover_ready(c->s->e, why, sizeof why);
  add_text(b, "dw_failover", why);
  dw_regions regions;
  if (dw_regions_get(c->s->e, &regions) == DW_OK)
    add(b, "dw_region_protection:%s\r\ndw_region_blocked:%d\r\n", status_protection(regions.protection),
        regions.blocked);
}

bool conn_sees_cluster(const struct conn *c) {
  return shard_in_use(c->s->e) && !c->routed;
}

const char *conn_mode(const struct conn *c) {
  if (c->asked_sentinel && !c->asked_more) return "sentinel";
  return conn_sees_cluster(c) ? "cluster" : "standalone";
}

long long memory_resident(void) {
  long long pages = 0;
  FILE *f = fopen("/proc/self/statm", "r");
  if (f && fscanf(f, "%*s %lld", &pages) != 1) pages = 0;
  if (f) fclose(f);
  return pages * sysconf(_SC_PAGESIZE);
}

long long memory_peak(void) {
  struct rusage u;
  return getrusage(RUSAGE_SELF, &u) ? 0 : u.ru_maxrss * 1024ll;
}

/* As Redis prints sizes for people. */
static void add_bytes(struct buf *b, const char *name, long long v) {
  static const char units[] = "BKMGT";
  double shown = (double)v;
  int unit = 0;
  for (; shown >= 1024 && unit < 4; unit++) shown /= 1024;
  add(b, "%s:%lld\r\n", name, v);
  if (unit)
    add(b, "%s_human:%.2f%c\r\n", name, shown, units[unit]);
  else
    add(b, "%s_human:%lldB\r\n", name, v);
}

static void info_server(struct conn *c, struct buf *b, const dw_status *s) {
  const unsigned long long up = (server_now_ns() - c->s->started_ns) / 1000000000u;
  struct utsname os;
  (void)s;
  /* Client libraries look at redis_version to choose commands. */
  add(b, "# Server\r\nredis_version:7.0.0\r\nredis_mode:%s\r\nserver_name:dabbawal\r\ndabbawal_version:%s\r\n",
      conn_mode(c), dw_version());
  if (uname(&os) == 0) add(b, "os:%s %s %s\r\n", os.sysname, os.release, os.machine);
  add(b, "arch_bits:%d\r\nprocess_id:%d\r\nrun_id:%s\r\ntcp_port:%u\r\n", (int)(8 * sizeof(void *)), (int)getpid(),
      c->s->run_id, c->s->port);
  add(b, "uptime_in_seconds:%llu\r\nuptime_in_days:%llu\r\n", up, up / 86400);
}

static void info_clients(struct conn *c, struct buf *b, const dw_status *s) {
  (void)s;
  add(b, "# Clients\r\nconnected_clients:%u\r\nmaxclients:%u\r\nblocked_clients:%u\r\ntracking_clients:%zu\r\n",
      client_list_length(c), c->s->opt.max_clients, clients_blocked(c->s), tracking_counts(c->s->tracking).clients);
}

static void info_memory(struct conn *c, struct buf *b, const dw_status *s) {
  struct memory_part parts[MEMORY_PARTS];
  memory_parts_get(s, parts);
  const long long used = memory_resident();
  add(b, "# Memory\r\n");
  add_bytes(b, "used_memory", used);
  add_bytes(b, "used_memory_rss", used);
  add_bytes(b, "used_memory_peak", memory_peak());
  add_bytes(b, "total_system_memory", (long long)sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  add_bytes(b, "maxmemory", (long long)engine_options(c->s->e)->max_bytes);
  add(b, "maxmemory_policy:%s\r\nmem_fragmentation_ratio:1.00\r\n", eviction_policy(c->s));
  add(b, "mem_clients_normal:%zu\r\nmaxmemory_clients:%zu\r\n", atomic_load(&c->s->memory.used), c->s->memory.limit);
  add_bytes(b, "dw_memory_limit", (long long)s->memory_limit_bytes);
  for (size_t i = 0; i < MEMORY_PARTS; i++)
    add(b, "dw_mem_%s:%llu\r\ndw_mem_%s_limit:%llu\r\n", parts[i].name, (unsigned long long)parts[i].used,
        parts[i].name, (unsigned long long)parts[i].limit);
}

static void info_persistence(struct conn *c, struct buf *b, const dw_status *s) {
  (void)s;
  const uint32_t disk =
      DW_PROBLEM_LOG_STOPPED | DW_PROBLEM_DISK_HANGS | DW_PROBLEM_STORE | DW_PROBLEM_LOG_DAMAGED | DW_PROBLEM_DISK_FULL;
  const char *state = dw_problems(c->s->e, NULL, 0) & disk ? "err" : "ok";
  add(b, "# Persistence\r\nloading:0\r\nrdb_changes_since_last_save:0\r\nrdb_bgsave_in_progress:0\r\n");
  add(b, "rdb_last_bgsave_status:%s\r\naof_enabled:1\r\naof_rewrite_in_progress:0\r\naof_last_write_status:%s\r\n",
      state, state);
}

static void info_stats(struct conn *c, struct buf *b, const dw_status *st) {
  struct resp_metrics m;
  uint64_t rate;
  stats_metrics(c->s, &m, &rate);
  add(b, "# Stats\r\ntotal_connections_received:%llu\r\ntotal_commands_processed:%llu\r\n",
      (unsigned long long)m.connections_total, (unsigned long long)m.commands_total);
  add(b, "instantaneous_ops_per_sec:%llu\r\nrejected_connections:%llu\r\nexpired_keys:%llu\r\nevicted_keys:%llu\r\n",
      (unsigned long long)rate, (unsigned long long)m.rejected_total, (unsigned long long)st->expired_keys,
      (unsigned long long)st->evicted_keys);
  const struct orphan_stats orphans = orphan_stats_get(c->s->e);
  add(b, "dw_cleanup_active:%d\r\ndw_cleanup_collections:%llu\r\ndw_cleanup_records:%llu\r\n", orphans.active,
      (unsigned long long)orphans.collections, (unsigned long long)orphans.records);
  const struct long_write_stats long_writes = long_write_stats_get(c->s->e);
  add(b, "dw_long_writes_running:%llu\r\n", (unsigned long long)long_writes.running);
  add(b, "dw_long_writes:%llu\r\ndw_long_write_restarts:%llu\r\n", (unsigned long long)long_writes.started,
      (unsigned long long)long_writes.restarted);
  add(b, "keyspace_hits:%llu\r\nkeyspace_misses:%llu\r\n", (unsigned long long)m.hits_total,
      (unsigned long long)(m.reads_total > m.hits_total ? m.reads_total - m.hits_total : 0));
  add(b, "dw_io_thread_reads:%llu\r\n", (unsigned long long)m.io_reads_total);
  add(b, "total_error_replies:%llu\r\ndw_commits:%llu\r\ndw_syncs:%llu\r\ndw_log_bytes:%llu\r\n",
      (unsigned long long)m.errors_total, (unsigned long long)st->commits, (unsigned long long)st->syncs,
      (unsigned long long)st->log_bytes);
  add(b, "pubsub_channels:%llu\r\npubsub_patterns:%llu\r\n", (unsigned long long)m.channels,
      (unsigned long long)m.patterns);
  const struct tracking_counts tracked = tracking_counts(c->s->tracking);
  add(b, "tracking_total_keys:%zu\r\ntracking_total_items:%zu\r\ntracking_total_prefixes:%zu\r\n", tracked.keys,
      tracked.items, tracked.prefixes);
  add(b, "dw_tracking_bytes:%zu\r\n", tracked.bytes);
  add(b, "client_output_buffer_limit_disconnections:%llu\r\ndw_messages_dropped:%llu\r\n",
      (unsigned long long)m.slow_subscribers_total, (unsigned long long)m.messages_dropped_total);
}

static void info_consumers(struct conn *c, struct buf *b, const dw_status *s) {
  struct consumer_status all;
  (void)s;
  consumer_status_get(c->s->e, &all);
  add(b, "# Consumers\r\n");
  if (all.rc == DW_OK) add(b, "dw_consumers:%zu\r\n", all.count);
  for (size_t i = 0; i < all.count; i++) {
    const dw_consumer *one = &all.at[i];
    add(b, "dw_consumer%zu:name=%s,lag_commits=%llu,lag_bytes=%llu,retain_bytes=%llu,trimmed=%d\r\n", i, one->name,
        (unsigned long long)one->lag, (unsigned long long)one->lag_bytes, (unsigned long long)one->retain_bytes,
        one->trimmed != 0);
  }
}

static double seconds(const struct timeval *t) {
  return (double)t->tv_sec + (double)t->tv_usec / 1e6;
}

static void info_cpu(struct conn *c, struct buf *b, const dw_status *s) {
  struct rusage u = {0};
  (void)c, (void)s;
  getrusage(RUSAGE_SELF, &u);
  add(b, "# CPU\r\nused_cpu_sys:%.6f\r\nused_cpu_user:%.6f\r\n", seconds(&u.ru_stime), seconds(&u.ru_utime));
}

static void info_commands(struct conn *c, struct buf *b, const dw_status *s) {
  (void)s;
  add(b, "# Commandstats\r\n");
  stats_info_commands(c->s, b);
}

static void info_errors(struct conn *c, struct buf *b, const dw_status *s) {
  (void)s;
  add(b, "# Errorstats\r\n");
  stats_info_errors(c->s, b);
}

static void info_cluster(struct conn *c, struct buf *b, const dw_status *s) {
  (void)s;
  add(b, "# Cluster\r\ncluster_enabled:%d\r\n", conn_sees_cluster(c));
}

static void info_shards(struct conn *c, struct buf *b, const dw_status *s) {
  struct shard_status *all = shard_in_use(c->s->e) ? malloc(sizeof *all) : NULL;
  const size_t count = all && shard_status_get(c->s->e, all) == DW_OK ? all->count : 0;
  (void)s;
  add(b, "# Shards\r\n");
  if (count) {
    const dw_shard_status *own = &all->own;
    add(b, "dw_shard:%s\r\ndw_shard_confirmed:%d\r\ndw_shard_waiting:%d\r\ndw_shards:%u\r\ndw_shards_reachable:%u\r\n",
        own->name, own->confirmed, own->waiting, own->shards, own->reachable_shards);
    add(b, "dw_slots:served=%u,importing=%u,retained=%u,garbage=%u,planned=%u,unserved=%u\r\n", own->served_slots,
        own->importing_slots, own->retained_slots, own->garbage_slots, own->planned_slots, own->unserved_slots);
    add(b, "dw_move:stage=%s,source=%s,keys=%llu,bytes=%llu,stalled_ms=%llu\r\n", own->move_stage, own->move_source,
        (unsigned long long)own->move_keys, (unsigned long long)own->move_bytes,
        (unsigned long long)own->move_stalled_ms);
    add_text(b, "dw_move_error", own->move_error);
  }
  for (size_t i = 0, number = 0; i < count; i++) {
    dw_shard *one = &all->at[i];
    if (one->removed) continue;
    add(b, "dw_shard%zu:name=%s,primary=%s,slots=%u,followers=%u,reachable=%d,confirmed=%d\r\n", number++, one->name,
        as_value(one->primary, true), one->slots, one->followers, one->reachable, one->confirmed);
  }
  free(all);
}

static void info_keyspace(struct conn *c, struct buf *b, const dw_status *s) {
  struct database_count all[DATABASES];
  const uint64_t now_ms = dw_now_ms(c->s->e);
  if (!key_count_databases(c->s->e, all)) all[0].keys = s->approximate_keys;
  add(b, "# Keyspace\r\n");
  for (unsigned db = 0; db < DATABASES; db++) {
    const struct database_count *n = &all[db];
    if (db && !n->keys) continue;
    add(b, "db%u:keys=%llu,expires=%llu,avg_ttl=%llu\r\n", db, (unsigned long long)n->keys,
        (unsigned long long)n->ending,
        (unsigned long long)(n->mean_deadline_ms > now_ms ? n->mean_deadline_ms - now_ms : 0));
  }
}

static const struct section {
  const char *name;
  bool more;       /* said only to who asks for it, or for all */
  unsigned rights; /* who lacks them does not get it. None: client libraries need it to connect */
  void (*fn)(struct conn *, struct buf *, const dw_status *);
} sections[] = {
    {"server", false, 0, info_server},
    {"clients", false, PERM_MONITOR, info_clients},
    {"memory", false, PERM_MONITOR, info_memory},
    {"persistence", false, 0, info_persistence},
    {"stats", false, PERM_MONITOR, info_stats},
    {"replication", false, 0, info_replication},
    {"consumers", false, PERM_MONITOR, info_consumers},
    {"cpu", false, PERM_MONITOR, info_cpu},
    {"commandstats", true, PERM_MONITOR, info_commands},
    {"errorstats", false, PERM_MONITOR, info_errors},
    {"cluster", false, 0, info_cluster},
    {"shards", true, PERM_MONITOR, info_shards},
    {"keyspace", false, PERM_MONITOR, info_keyspace},
};

static bool wants(const struct cmd *cmd, const struct section *section) {
  if (cmd->argc == 1) return !section->more;
  for (size_t i = 1; i < cmd->argc; i++)
    if (cmd_is(cmd, i, section->name) || cmd_is(cmd, i, "all") || cmd_is(cmd, i, "everything") ||
        (!section->more && cmd_is(cmd, i, "default")))
      return true;
  return false;
}

static enum handled cmd_info(struct conn *c, const struct cmd *cmd) {
  dw_status *s = malloc(sizeof *s);
  if (!s || dw_status_get(c->s->e, s)) {
    free(s);
    conn_error(c, "OOM out of memory; cannot run INFO");
    return HANDLED;
  }
  struct buf b = {0};
  for (size_t i = 0; i < sizeof sections / sizeof *sections; i++) {
    if (!wants(cmd, &sections[i]) || !auth_has_permissions(c, sections[i].rights)) continue;
    if (b.len) add(&b, "\r\n");
    sections[i].fn(c, &b, s);
  }
  resp_text(&c->output.buf, c->proto, b.data, b.len);
  buf_free(&b);
  free(s);
  return HANDLED;
}

static void role_master(struct conn *c, const dw_status *s) {
  resp_array(&c->output.buf, 3);
  resp_bulk_str(&c->output.buf, "master");
  resp_int(&c->output.buf, (long long)s->written_lsn);
  resp_array(&c->output.buf, count_connected(s));
  for (uint32_t i = 0; i < s->follower_count; i++) {
    const dw_follower_status *f = &s->followers[i];
    char host[DW_ADDRESS_BYTES], number[24];
    int port;
    if (!connected(f)) continue;
    follower_at(c, s, f, host, &port);
    resp_array(&c->output.buf, 3);
    resp_bulk_str(&c->output.buf, host);
    snprintf(number, sizeof number, "%d", port);
    resp_bulk_str(&c->output.buf, number);
    snprintf(number, sizeof number, "%llu", (unsigned long long)f->applied_lsn);
    resp_bulk_str(&c->output.buf, number);
  }
}

static void role_slave(struct conn *c, const dw_status *s) {
  char host[DW_ADDRESS_BYTES];
  int port;
  primary_at(c, s, host, &port);
  const char *state = s->role == DW_PRIMARY                                                              ? "connect"
                      : s->primary_state == DW_PEER_STREAMING || s->primary_state == DW_PEER_CATCHING_UP ? "connected"
                      : s->primary_state == DW_PEER_BOOTSTRAPPING                                        ? "sync"
                      : s->primary_state == DW_PEER_CONNECTING                                           ? "connecting"
                                                                                                         : "connect";
  resp_array(&c->output.buf, 5);
  resp_bulk_str(&c->output.buf, "slave");
  resp_bulk_str(&c->output.buf, host);
  resp_int(&c->output.buf, port);
  resp_bulk_str(&c->output.buf, state);
  resp_int(&c->output.buf, (long long)s->applied_lsn);
}

static enum handled cmd_role(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  c->cluster.asked_role = true;
  dw_status *s = malloc(sizeof *s);
  if (!s || dw_status_get(c->s->e, s))
    conn_error(c, "OOM out of memory; cannot run ROLE");
  else if (view_is_master(s))
    role_master(c, s);
  else
    role_slave(c, s);
  free(s);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("info", -1, CMD_SENTINEL, ANY_USER, cmd_info, NULL, NO_KEY, "server", "[section [section ...]]", "Returns the state and statistics of this node for monitoring tools.", "Fields that Redis does not have start with `dw_`. `redis_mode` is `sentinel` on a connection that has used SENTINEL and has sent only commands that a Redis Sentinel supports. The times in commandstats (`usec`) and in SLOWLOG run until the reply is ready, so they include the commit of a write. `maxmemory` shows `--max-bytes`, which limits the size of keys and values, not `used_memory`."),
    COMMAND("role", 1, CMD_SENTINEL, ANY_USER, cmd_role, NULL, NO_KEY, "server", "", "Returns `master` and the connected followers on a primary, or `slave` and the primary's address on a follower.", "Replication offsets are log sequence numbers (LSNs), not byte counts."),
};
/* clang-format on */
COMMAND_LIST(info_and_role_commands, specs);
