/*   primary db1 (mumbai)  epoch 3  semi-sync, 1 ack at durable  degraded
 *   LSN written 64112  durable 64112  commit 64112  applied 64112  persisted 60000  oldest 1
 *   ...
 *   FOLLOWER  REGION  ADDRESS  STATE  RECEIVED  DURABLE  APPLIED  LAG  LAG BYTES  LAG TIME  STALENESS  ID
 *
 * Fields that are missing (another version's node) show as '?'. Columns are as wide as their widest cell. */
#include "replication/cli/status/status_table.h"

#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/feed/consumer.h"
#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/json.h"
#include "replication/util/text.h"

#define COLUMNS 12
#define CELL 72
#define ROWS_MAX 65

static const char *text_of(const cJSON *o, const char *name) {
  return json_get_text(o, name, "?");
}

static const char *number_of(const cJSON *o, const char *name, char out[32]) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  snprintf(out, 32, "?");
  if (cJSON_IsNumber(v)) snprintf(out, 32, "%.0f", v->valuedouble);
  return out;
}

static double double_of(const cJSON *o, const char *name) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  return cJSON_IsNumber(v) ? v->valuedouble : 0;
}

static const char *bytes_of(const cJSON *o, const char *name, char out[32]) {
  text_bytes(out, 32, double_of(o, name));
  return out;
}

static const char *time_of(const cJSON *o, const char *name, char out[32]) {
  const cJSON *v = cJSON_GetObjectItemCaseSensitive(o, name);
  double ms = cJSON_IsNumber(v) ? v->valuedouble : -1;
  if (ms < 0)
    snprintf(out, 32, "unknown");
  else if (ms < 10000)
    snprintf(out, 32, "%.0f ms", ms);
  else if (ms < 600000)
    snprintf(out, 32, "%.1f s", ms / 1000);
  else
    snprintf(out, 32, "%.0f min", ms / 60000);
  return out;
}

static bool is_true(const cJSON *o, const char *name) {
  return cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(o, name));
}

/* The name of the node whose id is in this field of `o`. */
static const char *label_of(const cJSON *status, const cJSON *o, const char *name) {
  return field_node_label(status, text_of(o, name));
}

static void id_line(FILE *f, const cJSON *o) {
  const char *id = text_of(o, "node_id");
  const cJSON *self = field_find(o, "members", "node_id", id);
  fprintf(f, "  id       %s", id);
  if (*field_text(self, "address")) fprintf(f, "; listens on %s", text_of(self, "address"));
  fputc('\n', f);
}

/* A follower counts no commits of its own, so its line shows only what it has received. */
static void traffic_line(FILE *f, const cJSON *o, bool follower) {
  char a[32], b[32], c[32];
  if (follower)
    fprintf(f, "  received since start:");
  else
    fprintf(f, "  commits  %s since start:", number_of(o, "commits", a));
  fprintf(f, " %s, logged as %s, %s syncs\n", bytes_of(o, "raw_bytes", a), bytes_of(o, "stored_bytes", b),
          number_of(o, "syncs", c));
  fprintf(f, "  size     about %s keys, log of %s\n", number_of(o, "approximate_keys", a), bytes_of(o, "log_bytes", b));
}

/* Of an epoch's number people want the term: how many promotions there were. */
static void role_line(FILE *f, const cJSON *o) {
  char a[32], b[32];
  const char *client = text_of(o, "primary_client"), *node = text_of(o, "primary_node");
  bool known = strcmp(node, "0") != 0 && strcmp(node, "?") != 0;
  fprintf(f, "  primary  %s%s", known ? "node " : "", known ? field_node_label(o, node) : "unknown");
  if (known && *client && strcmp(client, "?") != 0) fprintf(f, ", clients connect to %s", client);
  fprintf(f, "; term %s", number_of(o, "term", a));
  if (double_of(o, "promised_epoch") > double_of(o, "epoch"))
    fprintf(f, "; voted for node %s in epoch %s", label_of(o, o, "promised_node"), number_of(o, "promised_epoch", b));
  fputc('\n', f);
}

/* What the coordinator has to say, and why this node would be promoted or not. */
static void failover_lines(FILE *f, const cJSON *o) {
  const cJSON *c = cJSON_GetObjectItemCaseSensitive(o, "coordinator");
  char left[32];
  if (!cJSON_IsObject(c)) return;
  bool leader = cJSON_IsString(cJSON_GetObjectItemCaseSensitive(c, "leader"));
  fprintf(f, "  failover %s%s%s", text_of(c, "state"),
          leader ? "; the lease is held by node " : "; no node holds the lease",
          leader ? label_of(o, c, "leader") : "");
  if (double_of(c, "lease_left_ms") > 0)
    fprintf(f, "; this node's lease has %s left", time_of(c, "lease_left_ms", left));
  bool no_writes = is_true(c, "reachable") && cJSON_IsFalse(cJSON_GetObjectItemCaseSensitive(c, "writable"));
  fprintf(f, "%s%s%s%s%s\n", is_true(c, "reachable") ? "" : "  COORDINATOR UNREACHABLE",
          is_true(c, "stranger") ? "  ANOTHER CLUSTER USES THIS CLUSTER NAME" : "",
          no_writes ? "  COORDINATOR REJECTS WRITES" : "", is_true(c, "paused") ? "  PAUSED" : "",
          is_true(c, "restricted") ? "  RESTRICTED" : "");
  if (*text_of(c, "decision")) fprintf(f, "           last decision: %s\n", text_of(c, "decision"));
  if (*text_of(c, "score")) fprintf(f, "  score    %s\n", text_of(c, "score"));
}

static void last_failover_lines(FILE *f, const cJSON *status) {
  const cJSON *o = cJSON_GetObjectItemCaseSensitive(status, "last_failover");
  char rto[32];
  if (!cJSON_IsObject(o)) return;
  fprintf(f, "  promoted in place of %s (%s%s); ", text_of(o, "old_primary_name"), text_of(o, "cause"),
          is_true(o, "forced") ? ", forced" : "");
  if (is_true(o, "verified"))
    fprintf(f, "verified by a probe write; RTO %s\n", time_of(o, "rto_ms", rto));
  else
    fprintf(f, "NOT VERIFIED: no probe write has committed\n");
  fprintf(f, "           %s\n", text_of(o, "loss_text"));
}

static bool problem_lines(FILE *f, const cJSON *o) {
  const cJSON *list = cJSON_GetObjectItemCaseSensitive(o, "problems"), *one;
  cJSON_ArrayForEach(one, list) fprintf(f, "  PROBLEM  %s: %s\n", text_of(one, "problem"), text_of(one, "why"));
  return cJSON_GetArraySize(list) > 0;
}

/* Below the table, which has no room for it. */
static void reason_lines(FILE *f, const cJSON *o, const cJSON *followers) {
  const cJSON *one;
  cJSON_ArrayForEach(one, followers) {
    const char *why = text_of(one, "error");
    if (is_true(one, "delayed")) fprintf(f, "  follower %s is a delayed follower\n", label_of(o, one, "node_id"));
    if (*why && strcmp(why, "?") != 0) fprintf(f, "  follower %s: %s\n", label_of(o, one, "node_id"), why);
  }
}

/* A node of an earlier release has none. */
static void format_line(FILE *f, const cJSON *o) {
  char a[32], b[32];
  const char *who = text_of(o, "upgrade_waits_for"), *features = text_of(o, "features");
  if (double_of(o, "format") == 0) return;
  fprintf(f, "  format   %s", number_of(o, "format", a));
  if (*features && strcmp(features, "?") != 0) fprintf(f, " (features: %s)", features);
  fprintf(f, "; this release reads up to %s", number_of(o, "format_reads", b));
  if (*who && strcmp(who, "?") != 0) fprintf(f, "; the upgrade to the next format waits for %s", who);
  fputc('\n', f);
}

/* Shows only the members that are joining or leaving; `dabbawal member list` shows all. */
static void membership_lines(FILE *f, const cJSON *status) {
  const cJSON *o = field_object(status, "membership"), *members = field_list(o, "members"), *one;
  if (field_number(o, "version") <= 0) return;
  fprintf(f, "  members  ");
  member_summary_print(f, o);
  cJSON_ArrayForEach(one, members) {
    const char *name = *field_text(one, "name") ? text_of(one, "name") : "the node";
    if (field_is(one, "state", "voter")) continue;
    fprintf(f, "           %s at %s %s\n", name, text_of(one, "address"),
            field_is(one, "state", "learner") ? "is a learner" : "is being removed");
  }
}

static void region_lines(FILE *f, const cJSON *status) {
  const cJSON *o = field_object(status, "regions"), *list = field_list(o, "list"), *one;
  const bool unknown = field_is(o, "protection", "unknown");
  char a[32], b[32];
  if (!o || field_is(o, "protection", "off")) return;
  fprintf(f, "  regions  protection %s%s\n", text_of(o, "protection"),
          is_true(o, "blocked") ? "  SYNC WRITES FAIL" : "");
  cJSON_ArrayForEach(one, list) {
    fprintf(f, "           %s: voters %s", text_of(one, "name"), number_of(one, "voters", a));
    if (field_number(one, "connected") >= 0) fprintf(f, ", connected %s", number_of(one, "connected", b));
    fprintf(f, "%s\n", unknown ? "" : is_true(one, "in_sync") ? ", in sync" : "  OUT OF SYNC");
  }
}

static void tls_line(FILE *f, const cJSON *o) {
  const cJSON *tls = cJSON_GetObjectItemCaseSensitive(o, "tls");
  char a[32], b[32], c[32];
  if (!cJSON_IsObject(tls)) return;
  fprintf(f, "  TLS      %s; certificate %s has %s days left; %s unencrypted node connections, %s refused\n",
          text_of(tls, "mode"), text_of(tls, "name"), number_of(tls, "days_left", a), number_of(tls, "plain_links", b),
          number_of(tls, "refused", c));
}

static void archive_line(FILE *f, const cJSON *status) {
  const cJSON *o = cJSON_GetObjectItemCaseSensitive(status, "archive");
  char a[32], b[32], c[32];
  if (!cJSON_IsObject(o)) return;
  fprintf(f, "  archive  %s; up to LSN %s, age %s; headroom before the archive gets a gap: %s", text_of(o, "state"),
          number_of(o, "archived_lsn", a), time_of(o, "age_ms", b), bytes_of(o, "headroom_bytes", c));
  if (double_of(o, "headroom_ms") > 0) fprintf(f, " or %.0f min", double_of(o, "headroom_ms") / 60000);
  if (double_of(o, "gaps") > 0) fprintf(f, "; GAPS %s: see dabbawal backups", number_of(o, "gaps", a));
  fputc('\n', f);
  if (*text_of(o, "last_error")) fprintf(f, "           %s\n", text_of(o, "last_error"));
}

/* A node of an earlier release does not report its memory. */
static void memory_lines(FILE *f, const cJSON *status) {
  const cJSON *o = cJSON_GetObjectItemCaseSensitive(status, "memory");
  const cJSON *clients = cJSON_GetObjectItemCaseSensitive(status, "clients");
  const struct {
    const char *label;
    const cJSON *object;
    const char *used, *limit;
  } parts[] = {{"cache", o, "cache_bytes", "cache_limit_bytes"},
               {"write buffers", o, "write_buffer_bytes", "write_buffer_limit_bytes"},
               {"log cache", o, "log_cache_bytes", "log_cache_limit_bytes"},
               {"write queue", o, "write_queue_bytes", "write_queue_limit_bytes"},
               {"clients", clients, "memory_bytes", "memory_limit_bytes"}};
  char a[32], b[32];
  if (!cJSON_IsObject(o)) return;
  fprintf(f, "  memory   %s resident, %s%s", bytes_of(status, "resident_bytes", a),
          double_of(o, "limit_bytes") > 0 ? "limit " : "no limit",
          double_of(o, "limit_bytes") > 0 ? bytes_of(o, "limit_bytes", b) : "");
  double other = double_of(status, "resident_bytes");
  for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
    if (!parts[i].object) continue;
    fprintf(f, "%s%s %s of %s", i % 3 ? ", " : "\n           ", parts[i].label,
            bytes_of(parts[i].object, parts[i].used, a), bytes_of(parts[i].object, parts[i].limit, b));
    other -= double_of(parts[i].object, parts[i].used);
  }
  text_bytes(a, sizeof a, other > 0 ? other : 0);
  fprintf(f, ", other %s\n", a);
}

static void node_lines(FILE *f, const cJSON *o) {
  char a[32], b[32], c[32];
  bool follower = strcmp(text_of(o, "role"), "follower") == 0;
  const char *region = text_of(o, "region"), *mode = text_of(o, "mode");
  fprintf(f, "%s %s%s%s%s  epoch %s", text_of(o, "role"), label_of(o, o, "node_id"), *region ? " (" : "", region,
          *region ? ")" : "", number_of(o, "epoch", a));
  if (follower && !*text_of(o, "primary"))
    fprintf(f, "  %s  staleness %s", is_true(field_object(o, "membership"), "removed") ? "REMOVED" : "of no primary",
            time_of(o, "staleness_ms", b));
  else if (follower)
    fprintf(f, "  of %s: %s  staleness %s", text_of(o, "primary"), text_of(o, "primary_state"),
            time_of(o, "staleness_ms", b));
  else if (strcmp(mode, "async") == 0)
    fprintf(f, "  mode async");
  else
    fprintf(f, "  mode %s, acks %s, level %s", mode, number_of(o, "acks", b), text_of(o, "ack"));
  fprintf(f, "%s%s%s\n", is_true(o, "degraded") ? "  DEGRADED" : "", is_true(o, "failed") ? "  FAILED" : "",
          is_true(o, "fenced") ? "  FENCED" : "");
  id_line(f, o);
  role_line(f, o);
  membership_lines(f, o);
  region_lines(f, o);
  const char *differ = text_of(o, "settings_differ");
  if (*differ && strcmp(differ, "?") != 0) fprintf(f, "  SETTINGS DIFFER  %s\n", differ);
  const char *open = text_of(o, "security_warning"), *audit = text_of(o, "audit_problem");
  if (*open && strcmp(open, "?") != 0) fprintf(f, "  INSECURE %s\n", open);
  if (*audit && strcmp(audit, "?") != 0) fprintf(f, "  NO AUDIT %s\n", audit);
  const char *takeover = text_of(o, "failover");
  if (*takeover && strcmp(takeover, "?") != 0) fprintf(f, "  failover: %s\n", takeover);
  failover_lines(f, o);
  last_failover_lines(f, o);
  fprintf(f, "  LSN      written %s  durable %s", number_of(o, "written_lsn", a), number_of(o, "durable_lsn", b));
  fprintf(f, "  commit %s  applied %s", number_of(o, "commit_lsn", a), number_of(o, "applied_lsn", b));
  fprintf(f, "  persisted %s  oldest in log %s\n", number_of(o, "persisted_lsn", a), number_of(o, "oldest_lsn", b));
  const cJSON *delay = cJSON_GetObjectItemCaseSensitive(o, "delay");
  if (delay) fprintf(f, "  delay    %s\n", text_of(delay, "text"));
  const char *copy_of = text_of(o, "copy_of");
  if (*copy_of && strcmp(copy_of, "?") != 0)
    fprintf(f, "  COPY     this data directory is a copy of %s and has the same node id\n", copy_of);
  const cJSON *history = cJSON_GetObjectItemCaseSensitive(o, "history");
  if (is_true(history, "unverified")) fputs("  history  copied data that has not caught up with a primary\n", f);
  if (history && *text_of(history, "gap"))
    fprintf(f, "  history  confirmed writes may be missing after LSN %s (%s)\n", number_of(history, "gap_lsn", a),
            text_of(history, "gap"));
  format_line(f, o);
  tls_line(f, o);
  archive_line(f, o);
  traffic_line(f, o, follower);
  memory_lines(f, o);
  if (double_of(o, "degraded_count") > 0)
    fprintf(f, "  degraded %s times; %s commits were confirmed without enough acknowledgements\n",
            number_of(o, "degraded_count", a), number_of(o, "degraded_commits", b));
  if (double_of(o, "scrub_total_bytes") > 0 || double_of(o, "damage_found") > 0) {
    fprintf(f, "  scrub    %s of %s, %s passes done", bytes_of(o, "scrub_done_bytes", a),
            bytes_of(o, "scrub_total_bytes", b), number_of(o, "scrub_passes", c));
    fprintf(f, "; damaged segments: %s found, %s repaired, %s now\n", number_of(o, "damage_found", a),
            number_of(o, "damage_repaired", b), number_of(o, "damage_now", c));
    const char *result = text_of(o, "scrub_result");
    if (*result && strcmp(result, "?") != 0) fprintf(f, "           %s\n", result);
  }
  if (double_of(o, "diverged_files") > 0)
    fprintf(f,
            "  DIVERGED %s commits that the current primary does not have are saved in %s files: see dabbawal diverged "
            "list\n",
            number_of(o, "diverged_commits", a), number_of(o, "diverged_files", b));
  if (follower && strcmp(text_of(o, "primary_state"), "refused") == 0 &&
      field_link_end(o, "primary_reason", text_of(o, "error")) == LINK_END_DIVERGED)
    fprintf(f, "  DIVERGED this node serves stale data; run dabbawal rejoin to resume replication, but first let "
               "dabbawal doctor check that its extra commits can be saved\n");
  if (is_true(o, "write_stalled")) fprintf(f, "  the store is stalling writes until compaction catches up\n");
  if (!problem_lines(f, o) && *text_of(o, "error") && strcmp(text_of(o, "error"), "?") != 0)
    fprintf(f, "  error    %s\n", text_of(o, "error"));
}

static void fill_row(char row[COLUMNS][CELL], const cJSON *o, const cJSON *f) {
  const char *address = text_of(f, *field_text(f, "listen_address") ? "listen_address" : "address");
  char n[32];
  text_clean(row[0], CELL, label_of(o, f, "node_id")); /* which cuts between characters */
  text_clean(row[1], CELL, *text_of(f, "region") ? text_of(f, "region") : "-");
  text_clean(row[2], CELL, *address ? address : "-");
  text_clean(row[3], CELL, text_of(f, "state"));
  snprintf(row[4], CELL, "%s", number_of(f, "received_lsn", n));
  snprintf(row[5], CELL, "%s", number_of(f, "durable_lsn", n));
  snprintf(row[6], CELL, "%s", number_of(f, "applied_lsn", n));
  snprintf(row[7], CELL, "%s", number_of(f, "lag_lsns", n));
  snprintf(row[8], CELL, "%s", bytes_of(f, "lag_bytes", n));
  snprintf(row[9], CELL, "%s", time_of(f, "lag_ms", n));
  snprintf(row[10], CELL, "%s", time_of(f, "staleness_ms", n));
  text_clean(row[11], CELL, text_of(f, "node_id"));
}

static void policy_lines(FILE *f, const cJSON *policies) {
  const double unprotected = field_number(policies, "unprotected"), weakened = field_number(policies, "weakened");
  if (!(field_number(policies, "count") > 0)) return;
  fprintf(f, "  policies: %.0f", field_number(policies, "count"));
  if (unprotected > 0) fprintf(f, "; %.0f UNPROTECTED, see dabbawal policy list", unprotected);
  if (weakened > 0) fprintf(f, "; %.0f allow WEAKER READS now, because of overload", weakened);
  fputc('\n', f);
}

static void residency_line(FILE *f, const cJSON *residency) {
  if (field_number(residency, "rules") > 0)
    fprintf(f, "  residency rules: %.0f; refusals since the start: %.0f\n", field_number(residency, "rules"),
            field_number(residency, "refusals"));
}

static void encryption_line(FILE *f, const cJSON *o) {
  const double plain = field_number(o, "store_plain_bytes"), old = field_number(o, "store_old_key_bytes");
  if (field_is(o, "encryption_state", "complete")) fputs("  encryption: complete\n", f);
  if (field_is(o, "encryption_state", "not_enabled"))
    fputs("  encryption: NOT ENABLED, although this node has a master key; see dabbawal keys enable\n", f);
  if (field_is(o, "encryption_state", "no_key"))
    fputs("  encryption: this node LACKS THE MASTER KEY, and does not replicate\n", f);
  if (!field_is(o, "encryption_state", "converting")) return;
  fputs("  encryption: converting", f);
  if (plain > 0) fprintf(f, "; %.1f MB of the store are not encrypted yet", plain / 1e6);
  if (old > 0) fprintf(f, "; %.1f MB of the store use an earlier data key", old / 1e6);
  if (cJSON_IsTrue(cJSON_GetObjectItemCaseSensitive(o, "log_has_plain_data")))
    fputs("; the oldest log is not encrypted, or a file of diverged writes is not", f);
  else if (!(plain > 0 || old > 0))
    fputs("; a backup, a bootstrap (incoming/) or a reader may still hold old store files", f);
  fputc('\n', f);
}

static void link_lines(FILE *f, const cJSON *all) {
  const cJSON *link, *links = field_list(all, "links");
  char name[CELL], state[CELL];
  if (!all) return;
  text_clean(name, sizeof name, field_text(all, "name"));
  fprintf(f, "  multi-primary: cluster %s, %.0f conflicts in the log\n", name, field_number(all, "conflicts"));
  cJSON_ArrayForEach(link, links) {
    text_clean(name, sizeof name, field_text(link, "name"));
    text_clean(state, sizeof state, field_text(link, "state"));
    fprintf(f, "  link %s: %s", name, state);
    if (!field_is(link, "state", "standby"))
      fprintf(f, ", lag %s (%.0f commits)", words_time(field_number(link, "lag_ms")).text,
              field_number(link, "lag_commits"));
    fputc('\n', f);
  }
}

static void shard_line(FILE *f, const cJSON *shard) {
  char differences[SHARD_DIFFERENCES_BYTES];
  if (field_true(shard, "removed") && !field_true(shard, "own")) return;
  fprintf(f, "  shard %s%s: %.0f slots, primary %s, %.0f follower%s", text_of(shard, "name"),
          field_true(shard, "own") ? " (this one)" : "", field_number(shard, "slots"), text_of(shard, "primary"),
          field_number(shard, "followers"), field_number(shard, "followers") == 1 ? "" : "s");
  if (field_true(shard, "removed")) fputs(", removed", f);
  if (field_false(shard, "confirmed")) fputs(", UNCONFIRMED", f);
  if (field_false(shard, "reachable")) fputs(", UNREACHABLE", f);
  shard_differences(shard, differences);
  text_printable(differences);
  fprintf(f, "%s%s\n", differences[0] ? ", differs in " : "", differences);
}

void status_shard_lines(FILE *f, const cJSON *status) {
  const cJSON *shard, *all = field_object(status, "sharding"), *move = field_object(all, "move");
  cJSON_ArrayForEach(shard, field_list(all, "shards")) shard_line(f, shard);
  if (field_number(all, "planned_slots") > 0) {
    fprintf(f, "  move: %.0f slots are planned for this shard", field_number(all, "planned_slots"));
    if (*field_text(move, "source") && field_is(status, "role", "primary"))
      fprintf(f, ", %s from %s, %.0f keys copied", text_of(move, "stage"), text_of(move, "source"),
              field_number(move, "keys"));
    fputc('\n', f);
  }
  if (field_number(all, "retained_slots") > 0 || field_number(all, "garbage_slots") > 0)
    fprintf(f, "  old copies: %.0f slots kept until their owner has archived them, %.0f being deleted\n",
            field_number(all, "retained_slots"), field_number(all, "garbage_slots"));
}

void status_table(FILE *f, const cJSON *o) {
  static const char *const heads[COLUMNS] = {"FOLLOWER", "REGION",   "ADDRESS",   "STATE",    "RECEIVED",  "DURABLE",
                                             "APPLIED",  "LAG LSNS", "LAG BYTES", "LAG TIME", "STALENESS", "ID"};
  char rows[ROWS_MAX][COLUMNS][CELL];
  size_t n = 1, width[COLUMNS] = {0};
  node_lines(f, o);
  policy_lines(f, field_object(o, "policies"));
  const double erasures = field_number(field_object(o, "erasures"), "open");
  if (erasures > 0) fprintf(f, "  erasures: %.0f open, see dabbawal erasure list\n", erasures);
  const cJSON *prepared = field_object(o, "prepared");
  if (field_number(prepared, "count") > 0)
    fprintf(f, "  prepared transactions: %.0f, the oldest for %s, see dabbawal prepared list\n",
            field_number(prepared, "count"), words_time(field_number(prepared, "oldest_ms")).text);
  residency_line(f, field_object(o, "residency"));
  link_lines(f, field_object(o, "multi_primary"));
  status_shard_lines(f, o);
  encryption_line(f, o);
  const double lacks = field_number(field_object(o, "disk"), "rewrite_lacks_bytes");
  if (lacks > 0) fprintf(f, "  background rewrite: WAITING for %s more free disk space\n", words_bytes(lacks).text);
  consumer_lines_print(f, o, "  consumer ");
  const cJSON *list = cJSON_GetObjectItemCaseSensitive(o, "followers"), *item;
  if (!cJSON_IsArray(list) || cJSON_GetArraySize(list) == 0) {
    if (strcmp(text_of(o, "role"), "primary") == 0) fprintf(f, "  no followers\n");
    return;
  }
  for (size_t c = 0; c < COLUMNS; c++) snprintf(rows[0][c], CELL, "%s", heads[c]);
  cJSON_ArrayForEach(item, list) if (n < ROWS_MAX) fill_row(rows[n++], o, item);
  for (size_t r = 0; r < n; r++)
    for (size_t c = 0; c < COLUMNS; c++)
      if (strlen(rows[r][c]) > width[c]) width[c] = strlen(rows[r][c]);
  cJSON_ArrayForEach(item, list) if (cJSON_IsFalse(cJSON_GetObjectItemCaseSensitive(item, "counts")))
      fprintf(f, "  NOT COUNTED acknowledgements of node %s: %s\n", label_of(o, item, "node_id"),
              text_of(item, "does_not_count"));
  for (size_t r = 0; r < n; r++)
    for (size_t c = 0; c < COLUMNS; c++)
      fprintf(f, c < 4 ? "%s%-*s%s" : "%s%*s%s", c ? "  " : "  ", (int)width[c], rows[r][c],
              c == COLUMNS - 1 ? "\n" : "");
  reason_lines(f, o, list);
}
