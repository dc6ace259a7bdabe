/* DW.ERASE. It runs in a worker thread, and answers with JSON. */
#include <stdio.h>
#include <stdlib.h>

#include "dabbawal_residency.h"
#include "engine/core/access.h"
#include "engine/core/engine.h"
#include "engine/encryption/encryption.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/interface/parts.h"
#include "engine/format/features.h"
#include "engine/log_readers/log_readers.h"
#include "engine/residency/residency_rules.h"
#include "engine/shard/shard.h"
#include "replication/archive/backup/retention_policy.h"
#include "replication/archive/log/archive_erasures.h"
#include "replication/archive/log/removed_shards.h"
#include "replication/server/audit/audit_line.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/status/erasure_status.h"
#include "replication/util/json.h"
#include "wal/base/minmax.h"

#define LISTED_MAX 10000u
#define LISTED_NODES_MAX 50000u /* the list ends early once its erasures name so many unpurged nodes */

struct inquiry {
  dw_engine *e;
  dw_lsn applied_lsn;
  dw_erasure erasure;
  bool has_policy;
  struct retention_policy policy;
};

/* ---- the backups that still hold the keys ---------------------------------------------------------- */

/* The copy serves restores to the times from from_ns until the base backup `next`, which may be NULL. */
static bool add_copy(const struct inquiry *k, cJSON *list, const char *name, uint64_t from_ns,
                     const struct base_info *next, bool abandoned) {
  cJSON *o = cJSON_CreateObject();
  const uint64_t until_ms =
      next && k->has_policy ? retention_keeps_until(&k->policy, from_ns, next->time_ns) / 1000000u : 0;
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "name", name) &&
         cJSON_AddBoolToObject(o, "needs_new_backup", !next) && cJSON_AddBoolToObject(o, "other_timeline", abandoned) &&
         (until_ms ? cJSON_AddNumberToObject(o, "until_ms", (double)until_ms) : cJSON_AddNullToObject(o, "until_ms"));
}

/* A copy from before the end of the purge may have the keys in its files, even if they are deleted in it. The time
 * finds the copies of commits that a failover has lost, whose LSNs may be higher. */
static bool may_hold_keys(const dw_erasure *r, dw_lsn lsn, uint64_t time_ns) {
  return !r->purged_lsn || lsn < r->purged_lsn || time_ns / 1000000u < r->purged_ms;
}

/* Returns the epoch of this node's commit with that LSN, or `otherwise` if it has none. */
static uint64_t epoch_at(const struct inquiry *k, dw_lsn lsn, uint64_t otherwise) {
  dw_position p;
  return lsn && lsn <= k->applied_lsn && log_position_at(k->e, lsn, &p) == DW_OK ? p.epoch : otherwise;
}

/* A timeline that a failover has left behind can go on for any time without the erasure. One that ends in the epoch of
 * the purge shares this node's history up to there. */
static bool is_on_other_timeline(const struct inquiry *k, const struct wal_pos *pos) {
  if (pos->epoch == epoch_at(k, k->erasure.purged_lsn, 0)) return false;
  return pos->epoch < epoch_at(k, least(pos->lsn, k->applied_lsn), 0) ||
         pos->epoch > epoch_at(k, pos->lsn + 1, UINT64_MAX);
}

/* Returns the earliest base backup that is not older than time_ns and has at least this LSN, other than `except`. */
static const struct base_info *next_base(const struct bases *bases, const struct base_info *except, uint64_t time_ns,
                                         dw_lsn lsn) {
  const struct base_info *next = NULL;
  for (size_t i = 0; i < bases->count; i++) {
    const struct base_info *b = &bases->all[i];
    const bool later = b->time_ns > time_ns || (b->time_ns == time_ns && (!except || b > except));
    if (later && b->pos.lsn >= lsn && (!next || b->time_ns < next->time_ns)) next = b;
  }
  return next;
}

static bool add_copies(const struct inquiry *k, cJSON *list, const struct bases *bases, const struct catalog *log) {
  size_t objects = 0;
  uint64_t from_ns = UINT64_MAX, clean_ns = UINT64_MAX;
  dw_lsn log_end = 0;
  bool any_abandoned = false;
  char name[80];
  for (size_t i = 0; i < bases->count; i++) {
    const struct base_info *b = &bases->all[i];
    const bool abandoned = is_on_other_timeline(k, &b->pos);
    if (!abandoned && !may_hold_keys(&k->erasure, b->pos.lsn, b->time_ns)) {
      clean_ns = least(clean_ns, b->time_ns);
      continue;
    }
    from_ns = least(from_ns, b->time_ns);
    if (!add_copy(k, list, b->name.text, b->time_ns, next_base(bases, b, b->time_ns, 0), abandoned)) return false;
  }
  for (size_t i = 0; i < log->object_count; i++) {
    const struct catalog_object *o = &log->objects[i];
    const bool abandoned = is_on_other_timeline(k, &o->h.to);
    if (o->gone || (!abandoned && !may_hold_keys(&k->erasure, o->h.from.lsn + 1, o->h.first_ns))) continue;
    any_abandoned |= abandoned;
    from_ns = least(from_ns, o->h.first_ns);
    log_end = greatest(log_end, o->h.to.lsn);
    objects++;
  }
  if (!objects) return true;
  snprintf(name, sizeof name, "the archived log (%zu objects)", objects);
  /* An object is pruned only as a whole, and may end long after the purge. */
  return add_copy(k, list, name, from_ns, next_base(bases, NULL, clean_ns, log_end), any_abandoned);
}

struct survey {
  const struct inquiry *k;
  struct bucket *bucket;
  const struct bases *bases;
  cJSON *list;
  const struct shard_map *map;
};

/* A write-once bucket keeps the marker of a finished backup too. */
static int add_unfinished(void *arg, const struct bucket_entry *entry) {
  const struct survey *s = arg;
  struct base_set set;
  const char *rest = base_set_parse(strrchr(entry->name, '/') + 1, &set);
  if (!rest || *rest || !may_hold_keys(&s->k->erasure, UINT64_MAX, set.begun_ns)) return DW_OK;
  for (size_t i = 0; i < s->bases->count; i++)
    if (base_set_eq(&s->bases->all[i].set, &set)) return DW_OK;
  cJSON *o = json_append_object(s->list);
  const bool added = cJSON_AddStringToObject(o, "name", entry->name) && cJSON_AddTrueToObject(o, "unfinished") &&
                     cJSON_AddFalseToObject(o, "needs_new_backup") && cJSON_AddNullToObject(o, "until_ms");
  return added ? DW_OK : dw_fail_nomem(sizeof *o);
}

/* Adds the cluster's id, and whether its restores know of the erasure. */
static int add_record(const struct survey *s, const struct hash128 *cluster, cJSON *o) {
  const char *at = s->k->erasure.id;
  struct hash128 id;
  char text[33];
  (void)archive_name_hash(&at, '\0', &id);
  hash128_hex(cluster, text);
  const struct hash128 own = engine_cluster_id(s->k->e);
  const bool is_covered =
      engine_features(s->k->e) & BLOCK_FEATURE_SHARDING && removed_shard_find(s->bucket, &own, cluster) == DW_OK;
  const int rc = archive_erasures_check(s->bucket, is_covered ? &own : cluster, &id, encryption_ring(s->k->e));
  if (!cJSON_AddStringToObject(o, "cluster_id", text) || !cJSON_AddBoolToObject(o, "record_archived", rc == DW_OK))
    return dw_fail_nomem(sizeof *o);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* The archive does not say which clusters were restored from each other, so any of them may hold the keys. The other
 * shards report their own parts of the erasure. */
static int add_other_cluster(void *arg, const struct hash128 *cluster) {
  const struct survey *s = arg;
  for (const struct shard_entry *shard = s->map->shards; shard < s->map->shards + s->map->count; shard++)
    if (!shard->is_removed && hash128_eq(&shard->history.cluster_id, cluster)) return DW_OK;
  return add_record(s, cluster, json_append_object(s->list));
}

static int add_backups(dw_engine *e, const struct inquiry *k, cJSON *o) {
  const char *url = engine_options(e)->archive;
  struct engine_identity self;
  struct bucket *bucket = NULL;
  struct bases bases = {0};
  struct catalog log = {0};
  if (!url) return DW_OK;
  struct shard_map *map = shard_map_create();
  if (!map) return DW_NO_MEMORY;
  shard_map_copy(e, map);
  engine_identity(e, &self);
  cJSON *own = cJSON_AddArrayToObject(o, "backups"), *others = cJSON_AddArrayToObject(o, "other_clusters");
  int rc = bucket_open(engine_env(e), url, &bucket);
  struct survey s = {k, bucket, &bases, others, map};
  if (rc == DW_OK) rc = add_record(&s, &self.cluster_id, o);
  if (rc == DW_OK) rc = bases_list(bucket, &self.cluster_id, NULL, NULL, &bases);
  if (rc == DW_OK) rc = catalog_load(&log, bucket, &self.cluster_id, 0);
  if (rc == DW_OK) rc = catalog_other_clusters(bucket, &self.cluster_id, add_other_cluster, &s);
  s.list = own;
  if (rc == DW_OK) rc = bucket_list(bucket, base_folder(&self.cluster_id, "unfinished").text, NULL, add_unfinished, &s);
  if (rc == DW_OK && bases.unread) rc = dw_fail(DW_CORRUPT, "%zu base backups cannot be read", bases.unread);
  for (size_t i = 0; rc == DW_OK && i < log.fault_count; i++)
    if (log.faults[i].kind != CATALOG_MISSING) rc = dw_fail(DW_CORRUPT, "%s cannot be read", log.faults[i].name);
  const bool added = own && others && cJSON_AddStringToObject(o, "archive_error", rc ? dw_error_keep().text : "") &&
                     cJSON_AddStringToObject(o, "archive", bucket ? bucket->url : "");
  rc = added && add_copies(k, own, &bases, &log) ? DW_OK : dw_fail_nomem(sizeof *o);
  catalog_free(&log);
  bases_free(&bases);
  bucket_close(bucket);
  free(map);
  return rc;
}

/* ---- the copies that this node cannot check -------------------------------------------------------- */

static int add_unpurged_cluster(void *list, const char *name, bool forgotten, uint64_t erasures) {
  cJSON *o = json_append_object(list);
  (void)erasures;
  return json_text(o, "name", name) && json_bool(o, "forgotten", forgotten) ? DW_OK : dw_fail_nomem(sizeof *o);
}

struct unchecked {
  uint64_t own_id;
  dw_bytes own_archive;
  cJSON *nodes, *archives;
};

static int add_unchecked(void *arg, const dw_copy *c) {
  const struct unchecked *u = arg;
  const bool node = c->kind == DW_COPY_NODE;
  if (c->kind == DW_COPY_CLUSTER || (node && c->node_id == u->own_id)) return DW_OK;
  if (!node && strlen(c->name) == u->own_archive.size && memcmp(c->name, u->own_archive.data, u->own_archive.size) == 0)
    return DW_OK;
  cJSON *o = json_append_object(node ? u->nodes : u->archives);
  return json_text(o, "name", c->name) && (!node || json_id(o, "node_id", c->node_id)) ? DW_OK
                                                                                       : dw_fail_nomem(sizeof *o);
}

static int add_other_copies(dw_engine *e, const char *id_text, cJSON *o) {
  const char *url = engine_options(e)->archive;
  struct engine_identity self;
  struct hash128 id;
  engine_identity(e, &self);
  (void)archive_name_hash(&id_text, '\0', &id);
  cJSON *clusters = cJSON_AddArrayToObject(o, "unpurged_clusters");
  struct unchecked u = {self.node_id, residency_archive_name(residency_text(url ? url : "")), NULL, NULL};
  u.nodes = cJSON_AddArrayToObject(o, "unchecked_nodes");
  u.archives = cJSON_AddArrayToObject(o, "unchecked_archives");
  if (!clusters || !u.nodes || !u.archives) return dw_fail_nomem(sizeof *o);
  const int rc = erasure_each_unpurged_cluster(e, &id, add_unpurged_cluster, clusters);
  return rc ? rc : dw_residency_copies(e, add_unchecked, &u);
}

/* ---- the command ----------------------------------------------------------------------------------- */

/* `diverged replay` needs the position of the record. It is text, because a double cannot hold every epoch. */
static int add_details(dw_engine *e, const dw_erasure *r, uint64_t kept, const char *shard, cJSON *o) {
  dw_position p;
  const uint64_t epoch = log_position_at(e, r->lsn, &p) == DW_OK ? p.epoch : 0;
  const bool added = json_u64(o, "kept_keys", kept) && json_id(o, "lsn", r->lsn) &&
                     json_id_or_null(o, "epoch", epoch) && (!*shard || json_text(o, "shard", shard));
  return added ? erasure_add_unpurged_nodes(e, r, o) : dw_fail_nomem(sizeof *o);
}

static int list(struct admin_call *call) {
  size_t count = 0;
  char shard[SHARD_NAME_BYTES];
  struct buf kept = {0};
  cJSON *out = cJSON_CreateArray();
  dw_erasure *all = out ? calloc(LISTED_MAX, sizeof *all) : NULL;
  int rc = all ? dw_erasure_list(call->e, all, LISTED_MAX, &count) : dw_fail_nomem(LISTED_MAX * sizeof *all);
  if (rc == DW_OK) rc = erasures_kept_keys(call->e, &kept);
  if (rc == DW_OK) rc = erasure_get_shard(call->e, shard);
  for (size_t i = 0, nodes = 0; rc == DW_OK && i < count && i < LISTED_MAX && nodes < LISTED_NODES_MAX; i++) {
    cJSON *o = erasure_json(&all[i]);
    rc = cJSON_AddItemToArray(out, o) ? add_details(call->e, &all[i], kept_keys_of(&kept, all[i].id), shard, o)
                                      : dw_fail_nomem(sizeof *all);
    nodes += (size_t)cJSON_GetArraySize(cJSON_GetObjectItemCaseSensitive(o, "unpurged_nodes"));
  }
  free(all);
  buf_free(&kept);
  return admin_reply_json(call, out, rc);
}
ADMIN_COMMAND(list_command) = {.run = list, .operators = true, .reply_error = reply_change};

static int parse_policy(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  struct inquiry *k = call->state;
  if (cmd->argc == 3) return DW_OK;
  if (cmd->argc != 5 || !cmd_is(cmd, 3, "KEEP") || cmd->argl[4] >= 64)
    return dw_fail(DW_INVALID, "usage: DW.ERASE STATUS id [KEEP policy]");
  k->has_policy = true;
  return retention_parse(admin_arg(call, 4).data, &k->policy);
}

static int status(struct admin_call *call) {
  struct inquiry *k = call->state;
  struct engine_positions now;
  engine_positions(call->e, &now);
  k->e = call->e;
  k->applied_lsn = now.applied.lsn;
  int rc = dw_erasure_get(call->e, admin_arg(call, 2).data, &k->erasure);
  uint64_t kept = 0;
  char shard[SHARD_NAME_BYTES];
  if (rc == DW_OK) rc = erasure_get_shard(call->e, shard);
  if (rc == DW_OK) rc = dw_erasure_kept_keys(call->e, k->erasure.id, &kept);
  cJSON *o = rc ? NULL : erasure_json(&k->erasure);
  if (o) rc = add_details(call->e, &k->erasure, kept, shard, o);
  if (o && rc == DW_OK) rc = add_other_copies(call->e, k->erasure.id, o);
  return admin_reply_json(call, o, o && rc == DW_OK ? add_backups(call->e, k, o) : rc);
}
ADMIN_COMMAND(status_command) = {.parse = parse_policy,
                                 .run = status,
                                 .state_bytes = sizeof(struct inquiry),
                                 .operators = true,
                                 .reply_error = reply_change};

static bool read_tag(const struct cmd *cmd, uint8_t tag[PART_TAG_BYTES]) {
  return cmd->argc == 5 && cmd->argl[4] == 2 * PART_TAG_BYTES &&
         audit_unhex((const char *)cmd->argv[4], cmd->argl[4], tag, PART_TAG_BYTES);
}

static int parse_scope(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  uint8_t tag[PART_TAG_BYTES];
  if (cmd->argc == 3 || (cmd_is(cmd, 3, "SHARD") && (cmd->argc == 4 || read_tag(cmd, tag)))) return DW_OK;
  return dw_fail(DW_INVALID,
                 "usage: DW.ERASE KEY key [SHARD [tag]], or DW.ERASE PREFIX prefix [SHARD [tag]]. A tag has "
                 "12 lower-case hex digits");
}

/* `dabbawal erase` compares the LSN with the shard's map. */
static cJSON *describe_started(const dw_erasure *r) {
  cJSON *o = erasure_json(r);
  if (json_id(o, "lsn", r->lsn)) return o;
  cJSON_Delete(o);
  return NULL;
}

static int erase(struct admin_call *call) {
  dw_erasure *erasure = call->state;
  const dw_bytes key = admin_arg(call, 2);
  const unsigned flags =
      (cmd_is(&call->cmd, 1, "PREFIX") ? DW_ERASE_PREFIX : 0) | (call->cmd.argc > 3 ? DW_ERASE_SHARD : 0);
  uint8_t tag[PART_TAG_BYTES];
  int rc = erasure_erase_part(call->e, &call->write, key.data, key.size, flags, read_tag(&call->cmd, tag) ? tag : NULL,
                              erasure);
  if (rc == DW_OK) rc = admin_reply_json(call, describe_started(erasure), DW_OK);
  if (rc && erasure->lsn) /* the client needs the id to follow an erasure that is in doubt */
    dw_fail_in_doubt(dw_fail(rc, "id=%s %s", erasure->id, dw_error()->text), erasure->lsn);
  return rc;
}

/* An error message may quote the key, so the audit log does not get it. */
static void audit(struct admin_call *call) {
  const dw_erasure *erasure = call->state;
  char what[COMMAND_NAME_BYTES + 100];
  snprintf(what, sizeof what, "%s %s, %llu keys", call->name, erasure->id, (unsigned long long)erasure->keys);
  const char *why = !call->rc ? NULL : call->why.in_doubt ? "the erasure is in doubt" : "the command failed";
  auth_audit(call->c, (struct audit_event){.event = "command", .what = erasure->id[0] ? what : call->name, .why = why});
}
ADMIN_COMMAND(erase_command) = {.parse = parse_scope,
                                .run = erase,
                                .finish = audit,
                                .state_bytes = sizeof(dw_erasure),
                                .operators = true,
                                .reply_error = reply_change};

/* clang-format off */
static const struct subcommand subs[] = {
    {"key", -3, ADMIN_CHANGE, erase_command, "<key> [SHARD [<tag>]]", "Erases the key in all databases, and returns the new erasure as JSON. One of several shards needs SHARD, and then erases only its own copies. The tag is 12 random hex digits. Give all shards the same one, so that a restore can tell whether a shard has missed the erasure.", 0},
    {"prefix", -3, ADMIN_CHANGE, erase_command, "<prefix> [SHARD [<tag>]]", "Erases all keys that begin with these bytes. The prefix is not a pattern, and must not be empty.", 0},
    {"list", 2, PERM_MONITOR, list_command, "", "Returns up to 10,000 erasures as JSON, the open ones first.", 0},
    {"status", -3, PERM_MONITOR, status_command, "<id> [KEEP <policy>]", "Returns one erasure as JSON, with the backups that may still hold its keys, and until when this retention policy keeps them.", 0},
};

static struct cmd_spec specs[] = {
    CONTAINER("dw.erase", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Deletes keys and removes them from the files of all nodes and linked clusters. Send KEY and PREFIX to the primary. `dabbawal erase` uses this command.", "Not in Redis.", subs),
};
/* clang-format on */
COMMAND_LIST(erasure_commands, specs);
