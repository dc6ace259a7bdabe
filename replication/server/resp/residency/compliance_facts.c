/* DW.COMPLIANCE returns the facts about this node that `dabbawal doctor --compliance` needs besides the status. It
 * reads the audit log or the archive, so it runs on a worker. A part that fails is named in "errors". The functions
 * that return bool return false if out of memory. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "dabbawal_encryption.h"
#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/nodes.h"
#include "replication/archive/backup/archive_key_usage.h"
#include "replication/archive/backup/prune.h"
#include "replication/archive/log/lost_erasures.h"
#include "replication/server/audit/audit_anchors.h"
#include "replication/server/audit/audit_read.h"
#include "replication/server/audit/audit_verify.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/users/command_rules.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/status/residency_status.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/crypto/key_ring.h"

#define ARCHIVE_SEARCH_NS 20000000000ull /* the client waits for a minute */
#define LOST_SEARCH_NS 10000000000ull

static double age_ms(dw_engine *e, uint64_t then_ns) {
  const uint64_t now_ns = engine_env(e)->ops->wall_ns(engine_env(e)),
                 ms = now_ns > then_ns ? (now_ns - then_ns) / 1000000u : 0;
  return (double)ms;
}

static int unless_out_of_memory(bool added) {
  return added ? DW_OK : dw_fail_nomem(sizeof(cJSON));
}

/* ---- keys and users ---------------------------------------------------------------------------------- */

static bool add_key_id(cJSON *o, const char *name, uint64_t id) {
  char text[17] = "";
  if (id) snprintf(text, sizeof text, "%016" PRIx64, id);
  return cJSON_AddStringToObject(o, name, text) != NULL;
}

static int add_keys(cJSON *o, dw_engine *e) {
  dw_data_key *keys = calloc(KEY_RING_MAX_KEYS, sizeof *keys);
  uint64_t master = 0;
  size_t count = 0;
  cJSON *list = NULL;
  int rc = keys ? dw_keys_list(e, &master, keys, KEY_RING_MAX_KEYS, &count) : dw_fail_nomem(sizeof *keys);
  if (rc == DW_OK)
    rc = unless_out_of_memory(add_key_id(o, "master_key", master) && (list = cJSON_AddArrayToObject(o, "data_keys")));
  const uint64_t since_ns = key_ring_master_since_ns(encryption_ring(e));
  if (rc == DW_OK && since_ns)
    rc = unless_out_of_memory(cJSON_AddNumberToObject(o, "master_key_age_ms", age_ms(e, since_ns)));
  for (size_t i = 0; rc == DW_OK && keys && i < count; i++) {
    cJSON *key = cJSON_CreateObject();
    rc = unless_out_of_memory(cJSON_AddItemToArray(list, key) && add_key_id(key, "id", keys[i].id) &&
                              cJSON_AddNumberToObject(key, "age_ms", age_ms(e, keys[i].created_ns)) &&
                              cJSON_AddBoolToObject(key, "current", keys[i].current));
  }
  free(keys);
  return rc;
}

static int count_plain(void *count, const char *name, uint64_t key_id) {
  (void)name;
  *(uint64_t *)count += !key_id;
  return DW_OK;
}

static int add_diverged(cJSON *o, dw_engine *e) {
  uint64_t plain = 0;
  const int rc = key_usage_of_diverged(e, count_plain, &plain);
  return rc ? rc : unless_out_of_memory(json_u64(o, "plain_diverged_files", plain));
}

static bool add_if_broad(cJSON *list, const struct user_record *u) {
  const bool has_grant =
      command_grant_next(u, &(size_t){0}, &(const char *){NULL}) != 0; /* even SET can read, with GET */
  const bool admin = acl_has_or_is_granted(u, PERM_ADMIN), replicate = user_has(u, PERM_REPLICATE),
             link = user_has(u, PERM_LINK),
             reads = (user_has(u, PERM_READ) || has_grant) && patterns_allow_every_key(u, PERM_READ),
             writes = acl_has_or_is_granted(u, PERM_WRITE) && patterns_allow_every_key(u, PERM_WRITE);
  if (!(u->flags & USER_ON) || !(admin || replicate || link || reads || writes)) return true;
  cJSON *o = cJSON_CreateObject();
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "name", u->name) &&
         cJSON_AddBoolToObject(o, "admin", admin) && cJSON_AddBoolToObject(o, "reads_all_keys", reads) &&
         cJSON_AddBoolToObject(o, "writes_all_keys", writes) && cJSON_AddBoolToObject(o, "replicate", replicate) &&
         cJSON_AddBoolToObject(o, "link", link) &&
         cJSON_AddBoolToObject(o, "any_password", (u->flags & USER_NOPASS) != 0);
}

static int add_users(cJSON *all, struct users *users) {
  struct user_table *t = users ? users_table(users) : NULL;
  if (users && !t) return DW_IO;
  const struct user_record *fallback = t ? user_is(table_find(t, USER_DEFAULT, strlen(USER_DEFAULT))) : NULL;
  const bool open = !t || t->open || (fallback && fallback->flags & USER_ON && fallback->flags & USER_NOPASS);
  cJSON *o = cJSON_AddObjectToObject(all, "users"), *list = cJSON_AddArrayToObject(o, "broad");
  bool added = list && cJSON_AddBoolToObject(o, "login_required", !open) &&
               cJSON_AddNumberToObject(o, "count", t ? (double)t->count : 0);
  for (size_t i = 0; added && t && i < t->count; i++) added = add_if_broad(list, user_is(t->at[i]));
  const int rc =
      t && t->partial ? dw_fail(DW_UNSUPPORTED, "some were written by a newer release") : unless_out_of_memory(added);
  table_release(t);
  return rc;
}

/* ---- the audit log ----------------------------------------------------------------------------------- */

static int read_anchors(dw_engine *e, struct buf *anchors) {
  uint8_t cursor[ANCHOR_CURSOR_BYTES] = {0};
  struct engine_identity self;
  struct buf rows = {0};
  struct anchor a;
  uint32_t hour;
  int rc = DW_OK;
  engine_identity(e, &self);
  for (bool more = self.has_cluster; rc == DW_OK && more;) rc = anchor_rows(e, self.node_id, cursor, &rows, &more);
  for (size_t at = 0; rc == DW_OK && at < rows.len; at += ANCHOR_ROW_BYTES)
    if (anchor_row_decode(rows.data + at, &a, &hour) && a.directory == get_u64(self.incarnation.b))
      rc = buf_append(anchors, &a, sizeof a);
  buf_free(&rows);
  return rc;
}

static void keep_first(void *message, const char *sentence) {
  struct dw_message *first = message;
  if (!first->text[0]) snprintf(first->text, sizeof first->text, "%s", sentence);
}

static int add_audit(cJSON *all, dw_engine *e, const char *dir) {
  struct buf anchors = {0};
  struct dw_message problem = {0};
  int rc = dir ? read_anchors(e, &anchors) : dw_fail(DW_NOT_FOUND, "this server has none");
  struct audit_check c = {.anchors = (struct anchor *)anchors.data,
                          .anchor_count = anchors.len / sizeof(struct anchor),
                          .from = 1,
                          .found = keep_first,
                          .arg = &problem};
  if (rc == DW_OK) rc = audit_check_dir(dir, &c);
  buf_free(&anchors);
  if (rc) return rc;
  cJSON *o = cJSON_AddObjectToObject(all, "audit");
  return unless_out_of_memory(
      cJSON_AddBoolToObject(o, "intact", !c.findings) && cJSON_AddStringToObject(o, "problem", problem.text) &&
      cJSON_AddNumberToObject(o, "lines", (double)c.lines) &&
      cJSON_AddNumberToObject(o, "unanchored_lines", (double)(c.agreed ? c.unanchored : c.lines)));
}

static const struct {
  const char *event, *field;
} drills[] = {{"\"event\":\"drill\"", "last_restore_test"},
              {"\"event\":\"failover-drill-verdict\"", "last_failover_drill"}};

static void note_drill(cJSON *all, const char *field, const char *line) {
  cJSON *entry = cJSON_Parse(line);
  if (!entry) return;
  cJSON_DeleteItemFromObject(all, field);
  cJSON *o = cJSON_AddObjectToObject(all, field);
  for (const char *const *name = (const char *const[]){"time", "what", "why", NULL}; *name; name++) {
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(entry, *name));
    (void)cJSON_AddStringToObject(o, *name, text ? text : "");
  }
  cJSON_Delete(entry);
}

/* add_audit reports a file that cannot be read. */
static void search_drills(cJSON *all, int dir, const char *name) {
  char line[AUDIT_LINE_BYTES + 1];
  const int fd = openat(dir, name, O_RDONLY | O_CLOEXEC);
  FILE *f = fd < 0 ? NULL : fdopen(fd, "r");
  if (!f && fd >= 0) close(fd);
  while (f && fgets(line, sizeof line, f))
    for (size_t i = 0; i < sizeof drills / sizeof *drills; i++)
      if (strstr(line, drills[i].event)) note_drill(all, drills[i].field, line);
  if (f) fclose(f);
}

static int add_drills(cJSON *all, const char *path) {
  char name[AUDIT_NAME_BYTES];
  uint64_t *older = NULL;
  size_t count = 0;
  const int dir = path ? open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
  if (dir < 0) return dw_fail(DW_IO, "the data directory cannot be opened");
  const int rc = audit_older_files(dir, &older, &count);
  for (size_t i = 0; i < count; i++) {
    audit_older_name(older[i], name);
    search_drills(all, dir, name);
  }
  search_drills(all, dir, AUDIT_NAME);
  free(older);
  close(dir);
  return rc;
}

static int add_unpurged_node(void *list, const struct roster_node *n, uint64_t erasures) {
  cJSON *o = json_append_object(list);
  return unless_out_of_memory(json_id(o, "node_id", n->id) && json_text(o, "address", n->address) &&
                              json_u64(o, "erasures", erasures));
}

static int add_unpurged_nodes(cJSON *all, dw_engine *e) {
  cJSON *list = cJSON_AddArrayToObject(all, "unpurged_nodes");
  return list ? erasures_each_unpurged_node(e, add_unpurged_node, list) : unless_out_of_memory(false);
}

static int count_unpurged_cluster(void *list, const char *name, bool forgotten, uint64_t erasures) {
  cJSON *o;
  (void)forgotten;
  cJSON_ArrayForEach(o, (cJSON *)list) {
    if (strcmp(cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(o, "name")), name) != 0) continue;
    cJSON *count = cJSON_GetObjectItemCaseSensitive(o, "erasures");
    cJSON_SetNumberHelper(count, count->valuedouble + (double)erasures);
    return DW_OK;
  }
  o = json_append_object(list);
  return unless_out_of_memory(json_text(o, "name", name) && cJSON_AddNumberToObject(o, "erasures", (double)erasures));
}

static int add_unpurged_clusters(cJSON *all, dw_engine *e) {
  cJSON *list = cJSON_AddArrayToObject(all, "unpurged_clusters");
  return list ? erasure_each_unpurged_cluster(e, NULL, count_unpurged_cluster, list) : unless_out_of_memory(false);
}

static int add_kept_keys(cJSON *all, dw_engine *e) {
  struct buf found = {0};
  cJSON *list = cJSON_AddArrayToObject(all, "kept_keys");
  int rc = list ? erasures_kept_keys(e, &found) : unless_out_of_memory(false);
  const struct kept_keys *kept = (const struct kept_keys *)(const void *)found.data;
  for (size_t i = 0; rc == DW_OK && i < found.len / sizeof *kept; i++) {
    cJSON *o = json_append_object(list);
    rc = unless_out_of_memory(json_text(o, "id", kept[i].id) && json_u64(o, "keys", kept[i].count));
  }
  buf_free(&found);
  return rc;
}

/* ---- the command ------------------------------------------------------------------------------------- */

static bool note_error(cJSON *errors, const char *part, int rc) {
  if (rc) dw_fail_prefix(rc, "cannot check %s", part);
  return rc == DW_OK || cJSON_AddItemToArray(errors, cJSON_CreateString(dw_last_error()));
}

static int add_facts(cJSON *o, dw_engine *e, const struct resp_options *server) {
  const char *archive = engine_options(e)->archive;
  char *dir = server->data ? realpath(server->data, NULL) : NULL;
  cJSON *errors = cJSON_AddArrayToObject(o, "errors");
  const bool added =
      errors && cJSON_AddStringToObject(o, "data_directory", dir ? dir : "") &&
      cJSON_AddStringToObject(o, "archive", archive ? archive : "") &&
      note_error(errors, "the copies", residency_json_fill(o, e)) && note_error(errors, "the keys", add_keys(o, e)) &&
      note_error(errors, "the diverged writes", add_diverged(o, e)) &&
      note_error(errors, "the unpurged nodes", add_unpurged_nodes(o, e)) &&
      note_error(errors, "the unpurged clusters", add_unpurged_clusters(o, e)) &&
      note_error(errors, "the keys that erasures have kept", add_kept_keys(o, e)) &&
      note_error(errors, "the users", add_users(o, server->users)) &&
      note_error(errors, "the audit log", add_audit(o, e, dir)) && note_error(errors, "the drills", add_drills(o, dir));
  free(dir);
  return unless_out_of_memory(added);
}

/* Counts what the policy would delete. */
static bool add_overdue(cJSON *o, struct env *env, const struct retention_policy *policy, struct bucket *bucket,
                        const struct hash128 *cluster) {
  struct prune_report r;
  if (prune_run(bucket, cluster, policy, env->ops->wall_ns(env), true, NULL, NULL, &r))
    return cJSON_AddStringToObject(o, "error", dw_last_error()) != NULL;
  return cJSON_AddNumberToObject(o, "overdue_backups", (double)r.bases) &&
         cJSON_AddNumberToObject(o, "overdue_log_objects", (double)r.log_objects);
}

struct survey {
  dw_engine *e;
  struct bucket *bucket;
  uint64_t deadline_ns;
  cJSON *list;
};

/* Without encryption, everything is plain and the report says so already. */
static int add_cluster(void *arg, const struct hash128 *cluster) {
  const struct survey *s = arg;
  struct plain_copies plain = {0};
  char id[33];
  cJSON *o = json_append_object(s->list);
  hash128_hex(cluster, id);
  if (!json_text(o, "cluster_id", id)) return unless_out_of_memory(false);
  if (!encryption_log_key(s->e)) return DW_OK;
  const int rc = archive_find_plain(engine_env(s->e), s->bucket, cluster, s->deadline_ns, &plain);
  return unless_out_of_memory((rc == DW_OK || json_text(o, "error", dw_last_error())) &&
                              json_u64(o, "plain_backups", plain.backups) && json_bool(o, "plain_log", plain.log) &&
                              json_u64(o, "unchecked", plain.unchecked));
}

/* The node's own cluster comes first. */
static int add_clusters(cJSON *o, dw_engine *e, struct bucket *bucket, const struct hash128 *own) {
  struct survey s = {e, bucket, env_mono_ns(engine_env(e)) + ARCHIVE_SEARCH_NS, cJSON_AddArrayToObject(o, "clusters")};
  const int rc = add_cluster(&s, own);
  return rc ? rc : catalog_other_clusters(bucket, own, add_cluster, &s);
}

/* The list is left out if it cannot be made, which the report names as not checked. */
static int add_lost_erasures(cJSON *all, dw_engine *e, struct bucket *bucket, const struct hash128 *cluster) {
  struct buf found = {0};
  const bool known =
      lost_erasures_find(e, bucket, cluster, env_mono_ns(engine_env(e)) + LOST_SEARCH_NS, &found) == DW_OK;
  const struct lost_erasure *lost = (const struct lost_erasure *)(const void *)found.data;
  cJSON *list = known ? cJSON_AddArrayToObject(all, "lost_erasures") : NULL;
  bool added = list || !known;
  for (size_t i = 0; added && known && i < found.len / sizeof *lost; i++) {
    char id[33];
    cJSON *o = json_append_object(list);
    hash128_hex(&lost[i].id, id);
    added = json_text(o, "id", id) && json_u64(o, "requested_ms", lost[i].requested_ms) &&
            json_bool(o, "maybe_repeated", lost[i].maybe_repeated);
  }
  buf_free(&found);
  return unless_out_of_memory(added);
}

/* The policy may be NULL. */
static int add_backups(cJSON *o, dw_engine *e, const struct retention_policy *policy) {
  const char *url = engine_options(e)->archive;
  struct engine_identity self;
  struct bucket *bucket = NULL;
  struct bases bases;
  uint64_t oldest = UINT64_MAX, newest = 0;
  engine_identity(e, &self);
  int rc = url ? bucket_open(engine_env(e), url, &bucket) : dw_fail(DW_INVALID, "this node has no archive");
  if (rc == DW_OK) rc = add_clusters(o, e, bucket, &self.cluster_id);
  if (rc == DW_OK) rc = add_lost_erasures(o, e, bucket, &self.cluster_id);
  if (rc == DW_OK) rc = bases_list(bucket, &self.cluster_id, NULL, NULL, &bases);
  const bool checked = rc || !policy || bases.unread || add_overdue(o, engine_env(e), policy, bucket, &self.cluster_id);
  bucket_close(bucket);
  if (rc) return rc;
  for (size_t i = 0; i < bases.count; i++) {
    oldest = least(oldest, bases.all[i].time_ns);
    newest = greatest(newest, bases.all[i].time_ns);
  }
  const bool added =
      checked && cJSON_AddNumberToObject(o, "count", (double)bases.count) &&
      (!bases.unread || cJSON_AddStringToObject(o, "error", "some cannot be read; see 'dabbawal archive verify'")) &&
      (!bases.count || (cJSON_AddNumberToObject(o, "oldest_age_ms", age_ms(e, oldest)) &&
                        cJSON_AddNumberToObject(o, "newest_age_ms", age_ms(e, newest))));
  bases_free(&bases);
  return unless_out_of_memory(added);
}

static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  if (cmd->argc > 3 || (cmd->argc > 1 && !cmd_is(cmd, 1, "BACKUPS")))
    return dw_fail(DW_INVALID, "usage: DW.COMPLIANCE [BACKUPS [policy]]");
  if (cmd->argc < 3) return DW_OK;
  if (cmd->argl[2] >= 64) return dw_fail(DW_INVALID, "the retention policy is too long");
  return retention_parse(admin_arg(call, 2).data, call->state);
}

static int run(struct admin_call *call) {
  const struct retention_policy *policy = call->cmd.argc == 3 ? call->state : NULL;
  cJSON *o = cJSON_CreateObject();
  const int rc = call->cmd.argc > 1 ? add_backups(o, call->e, policy) : add_facts(o, call->e, call->options);
  return admin_reply_json(call, o, rc);
}

ADMIN_COMMAND(compliance_command) = {.parse = parse,
                                     .run = run,
                                     .state_bytes = sizeof(struct retention_policy),
                                     .waits = true,
                                     .not_started = "the command was not run"};

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.compliance", -1, CMD_BAD_MULTI, PERM_ADMIN, compliance_command, NULL, NO_KEY, "dabbawal", "[BACKUPS [policy]]", "Used by `dabbawal doctor --compliance`. Returns this node's copies, key ages, users with broad permissions, audit chain and last drills as JSON. BACKUPS returns the number and the ages of the base backups in its archive instead, the archive's clusters and their unencrypted data, and what a retention policy would delete.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(compliance_commands, specs);
