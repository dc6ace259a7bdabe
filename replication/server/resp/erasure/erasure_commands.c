/* DW.ERASE. It runs in a worker thread, and answers with JSON. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/archive/backup/retention_policy.h"
#include "replication/server/resp/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/work.h"
#include "replication/server/status/erasure/erasure_status.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define LISTED_MAX 10000u

struct erase_work {
  struct work w;
  enum { ERASE_KEY, ERASE_PREFIX, LIST, STATUS } verb;
  dw_write_options options;
  dw_erasure erasure;
  bool has_policy;
  struct retention_policy policy;
  int rc;
  struct dw_message why;
  char *json;
  size_t n;
  char argument[]; /* terminated */
};

/* ---- the backups that still hold the keys ---------------------------------------------------------- */

/* The copy serves restores to the times from from_ns until the base backup `next`, which may be NULL. */
static bool add_copy(const struct erase_work *k, cJSON *list, const char *name, uint64_t from_ns,
                     const struct base_info *next) {
  cJSON *o = cJSON_CreateObject();
  const uint64_t until_ms =
      next && k->has_policy ? retention_keeps_until(&k->policy, from_ns, next->time_ns) / 1000000u : 0;
  return cJSON_AddItemToArray(list, o) && cJSON_AddStringToObject(o, "name", name) &&
         cJSON_AddBoolToObject(o, "needs_new_backup", !next) &&
         (until_ms ? cJSON_AddNumberToObject(o, "until_ms", (double)until_ms) : cJSON_AddNullToObject(o, "until_ms"));
}

/* A copy from before the end of the purge may have the keys in its files, even if they are deleted in it. The time
 * finds the copies of commits that a failover has lost, whose LSNs may be higher. */
static bool may_hold_keys(const dw_erasure *r, dw_lsn lsn, uint64_t time_ns) {
  return !r->purged_lsn || lsn < r->purged_lsn || time_ns / 1000000u < r->purged_ms;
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

static bool add_copies(const struct erase_work *k, cJSON *list, const struct bases *bases, const struct catalog *log) {
  size_t objects = 0;
  uint64_t from_ns = UINT64_MAX, clean_ns = UINT64_MAX;
  dw_lsn log_end = 0;
  char name[80];
  for (size_t i = 0; i < bases->count; i++) {
    const struct base_info *b = &bases->all[i];
    if (!may_hold_keys(&k->erasure, b->pos.lsn, b->time_ns)) {
      clean_ns = least(clean_ns, b->time_ns);
      continue;
    }
    from_ns = least(from_ns, b->time_ns);
    if (!add_copy(k, list, b->name.text, b->time_ns, next_base(bases, b, b->time_ns, 0))) return false;
  }
  for (size_t i = 0; i < log->object_count; i++) {
    const struct catalog_object *o = &log->objects[i];
    if (o->gone || !may_hold_keys(&k->erasure, o->h.from.lsn + 1, o->h.first_ns)) continue;
    from_ns = least(from_ns, o->h.first_ns);
    log_end = greatest(log_end, o->h.to.lsn);
    objects++;
  }
  if (!objects) return true;
  snprintf(name, sizeof name, "the archived log (%zu objects)", objects);
  /* An object is pruned only as a whole, and may end long after the purge. */
  return add_copy(k, list, name, from_ns, next_base(bases, NULL, clean_ns, log_end));
}

static int add_backups(const struct erase_work *k, cJSON *o) {
  const char *url = engine_options(k->w.e)->archive;
  struct engine_identity self;
  struct bucket *bucket = NULL;
  struct bases bases = {0};
  struct catalog log = {0};
  if (!url) return DW_OK;
  engine_identity(k->w.e, &self);
  int rc = bucket_open(engine_env(k->w.e), url, &bucket);
  if (rc == DW_OK) rc = bases_list(bucket, &self.cluster_id, NULL, NULL, &bases);
  if (rc == DW_OK) rc = catalog_load(&log, bucket, &self.cluster_id, 0);
  if (rc == DW_OK && bases.unread) rc = dw_fail(DW_CORRUPT, "%zu base backups cannot be read", bases.unread);
  cJSON *list = cJSON_AddStringToObject(o, "archive", bucket ? bucket->url : "") &&
                        cJSON_AddStringToObject(o, "archive_error", rc ? dw_error_keep().text : "")
                    ? cJSON_AddArrayToObject(o, "backups")
                    : NULL;
  rc = list && add_copies(k, list, &bases, &log) ? DW_OK : dw_fail_nomem(sizeof *o);
  catalog_free(&log);
  bases_free(&bases);
  bucket_close(bucket);
  return rc;
}

/* ---- the command ----------------------------------------------------------------------------------- */

static int list(dw_engine *e, cJSON *out) {
  size_t count = 0;
  dw_erasure *all = calloc(LISTED_MAX, sizeof *all);
  int rc = all ? dw_erasure_list(e, all, LISTED_MAX, &count) : dw_fail_nomem(LISTED_MAX * sizeof *all);
  for (size_t i = 0; rc == DW_OK && i < count && i < LISTED_MAX; i++)
    if (!cJSON_AddItemToArray(out, erasure_json(&all[i]))) rc = dw_fail_nomem(sizeof *all);
  free(all);
  return rc;
}

static bool erase_run(struct work *w) {
  struct erase_work *k = (struct erase_work *)w;
  cJSON *o = k->verb == LIST ? cJSON_CreateArray() : NULL;
  if (k->verb == LIST)
    k->rc = list(w->e, o);
  else if (k->verb == STATUS)
    k->rc = dw_erasure_get(w->e, k->argument, &k->erasure);
  else
    k->rc = dw_erase(w->e, &k->options, k->argument, k->n, k->verb == ERASE_PREFIX ? DW_ERASE_PREFIX : 0, &k->erasure);
  if (k->rc == DW_OK && k->verb != LIST) o = erasure_json(&k->erasure);
  if (k->rc == DW_OK && k->verb == STATUS && o) k->rc = add_backups(k, o);
  if (k->rc == DW_OK && !(k->json = cJSON_PrintUnformatted(o))) k->rc = dw_fail_nomem(sizeof *o);
  if (k->rc && k->erasure.lsn && k->verb != STATUS) /* the client needs the id to follow an erasure that is in doubt */
    dw_fail_in_doubt(dw_fail(k->rc, "id=%s %s", k->erasure.id, dw_error()->text), k->erasure.lsn);
  if (k->rc) k->why = dw_error_keep();
  cJSON_Delete(o);
  return false;
}

/* An error message may quote the key, so the audit log does not get it. */
static void audit(const struct erase_work *k) {
  char what[100];
  const int n = snprintf(what, sizeof what, "dw.erase|%s", k->verb == ERASE_PREFIX ? "prefix" : "key");
  if (k->erasure.id[0])
    snprintf(what + n, sizeof what - (size_t)n, " %s, %llu keys", k->erasure.id, (unsigned long long)k->erasure.keys);
  const char *why = !k->rc ? NULL : k->why.in_doubt ? "the erasure is in doubt" : "the command failed";
  auth_audit(k->w.c, (struct audit_event){.event = "command", .what = what, .why = why});
}

static void erase_after(struct work *w) {
  struct erase_work *k = (struct erase_work *)w;
  if (k->verb == ERASE_KEY || k->verb == ERASE_PREFIX) audit(k);
  if (k->rc)
    reply_change(w->c, k->rc, &k->why);
  else
    resp_bulk_str(&w->c->output.buf, k->json);
  free(k->json);
  free(k);
}

static int parse_policy(const struct cmd *cmd, struct erase_work *k) {
  char text[64];
  if (cmd->argc != 5 || !cmd_is(cmd, 3, "KEEP") || cmd->argl[4] >= sizeof text)
    return dw_fail(DW_INVALID, "usage: DW.ERASE STATUS id [KEEP policy]");
  snprintf(text, sizeof text, "%.*s", (int)cmd->argl[4], (const char *)cmd->argv[4]);
  k->has_policy = true;
  return retention_parse(text, &k->policy);
}

static enum handled erase_command(struct conn *c, const struct cmd *cmd) {
  const size_t n = cmd->argc > 2 ? cmd->argl[2] : 0;
  struct erase_work *k = calloc(1, sizeof *k + n + 1);
  const int rc = !k ? dw_fail_nomem(n) : cmd->argc > 3 ? parse_policy(cmd, k) : DW_OK;
  if (rc || !k) {
    reply_rc(c, rc, dw_error());
    free(k);
    return HANDLED;
  }
  k->verb = cmd_is(cmd, 1, "KEY") ? ERASE_KEY : cmd_is(cmd, 1, "PREFIX") ? ERASE_PREFIX : cmd->argc > 2 ? STATUS : LIST;
  if ((k->n = n)) memcpy(k->argument, cmd->argv[2], n);
  k->options = c->write;
  k->w.run = erase_run;
  k->w.after = erase_after;
  k->w.operators = true;
  work_start(c, &k->w);
  return HANDLED;
}

#define ERASES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand subs[] = {
    {"key", 3, ERASES, erase_command, "<key>", "Erases the key in all databases, and returns the new erasure as JSON.", 0},
    {"prefix", 3, ERASES, erase_command, "<prefix>", "Erases all keys that begin with these bytes. The prefix is not a pattern, and must not be empty.", 0},
    {"list", 2, PERM_MONITOR, erase_command, "", "Returns up to 10,000 erasures as JSON, the open ones first.", 0},
    {"status", -3, PERM_MONITOR, erase_command, "<id> [KEEP <policy>]", "Returns one erasure as JSON, with the backups that may still hold its keys, and until when this retention policy keeps them.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.erase", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Deletes keys and removes them from the files of all nodes and linked clusters. Send KEY and PREFIX to the primary. `dabbawal erase` uses this command.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(erasure_commands, specs);
