/* DW.RESIDENCY shows and changes the residency rules. Its subcommands read the disk or wait for a commit, so they run
 * on a worker thread that is reserved for administrative commands. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/node/residency/residency_calls.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/work.h"
#include "replication/server/status/residency_status.h"
#include "wal/base/status.h"

enum verb { LIST, CHECK, SET, REMOVE, FORGET };

struct residency_work {
  struct work w;
  enum verb verb;
  dw_residency entry; /* for FORGET, its name is the cluster's */
  dw_write_options options;
  char *json;
  int rc;
  struct dw_message why;
};

static int list(struct residency_work *k) {
  cJSON *o = cJSON_CreateObject();
  int rc = residency_json_fill(o, k->w.e);
  if (rc == DW_OK && !(k->json = cJSON_PrintUnformatted(o))) rc = dw_fail_nomem(sizeof *o);
  cJSON_Delete(o);
  return rc;
}

static int run_verb(struct residency_work *k) {
  const dw_residency *r = &k->entry;
  dw_engine *e = k->w.e;
  if (k->verb == LIST) return list(k);
  if (k->verb == CHECK)
    return residency_try(e, &(struct residency_entry){r->kind, {r->name, r->name_len}, residency_text(r->regions)});
  if (k->verb == SET) return dw_residency_set(e, &k->options, r->kind, r->name, r->name_len, r->regions);
  if (k->verb == REMOVE) return dw_residency_remove(e, &k->options, r->kind, r->name, r->name_len);
  return dw_residency_forget(e, &k->options, r->name);
}

static bool run(struct work *w) {
  struct residency_work *k = (struct residency_work *)w;
  k->rc = run_verb(k);
  if (k->rc) k->why = dw_error_keep();
  return false;
}

/* A URL that is not valid may contain a password, so it is not recorded. */
static void audit(const struct residency_work *k) {
  const dw_residency *r = &k->entry;
  const dw_bytes name = {r->name, r->name_len};
  const bool hidden = k->rc == DW_INVALID || (k->rc && memchr(r->name, '@', r->name_len));
  char what[500];
  if (k->verb == FORGET)
    snprintf(what, sizeof what, "dw.residency|forget %.100s", residency_name(name).text);
  else
    snprintf(what, sizeof what, "dw.residency|%s %s %s", k->verb == SET ? "set" : "remove",
             hidden ? "..." : residency_title(r->kind, name).text, hidden ? "" : r->regions);
  auth_audit_change(k->w.c, "setting", what, k->rc, &k->why);
}

static void after(struct work *w) {
  struct residency_work *k = (struct residency_work *)w;
  struct conn *c = w->c;
  if (k->verb >= SET) audit(k);
  if (k->json)
    resp_bulk_str(&c->output.buf, k->json);
  else
    reply_setting(c, k->rc, &k->why);
  free(k->json);
  free(k);
}

static int parse(const struct cmd *cmd, enum verb verb, dw_residency *r) {
  const size_t name = verb == FORGET ? 2 : 3;
  if (verb == LIST) return DW_OK;
  if (verb != FORGET && !cmd_is(cmd, 2, "PREFIX") && !cmd_is(cmd, 2, "ARCHIVE"))
    return dw_fail(DW_INVALID, "expected PREFIX or ARCHIVE");
  if (cmd->argl[name] >= sizeof r->name) return dw_fail(DW_INVALID, "the prefix, URL or name is too long");
  r->kind = cmd_is(cmd, 2, "ARCHIVE") ? DW_RESIDENCY_ARCHIVE : DW_RESIDENCY_RULE;
  r->name_len = (uint32_t)cmd->argl[name];
  memcpy(r->name, cmd->argv[name], r->name_len);
  if (cmd->argc < 5) return DW_OK;
  const int rc = residency_regions_check((dw_bytes){cmd->argv[4], cmd->argl[4]});
  if (rc == DW_OK) memcpy(r->regions, cmd->argv[4], cmd->argl[4]);
  return rc;
}

static enum handled residency_command(struct conn *c, const struct cmd *cmd) {
  static const char *const verbs[] = {"LIST", "CHECK", "SET", "REMOVE", "FORGET"};
  struct residency_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the command was not run");
    return HANDLED;
  }
  while (k->verb < FORGET && !cmd_is(cmd, 1, verbs[k->verb])) k->verb++;
  k->w = (struct work){.c = c, .run = run, .after = after, .operators = true};
  k->options = c->write;
  k->rc = parse(cmd, k->verb, &k->entry);
  if (k->rc) {
    k->why = dw_error_keep();
    after(&k->w);
  } else {
    work_start(c, &k->w);
  }
  return HANDLED;
}

#define CHANGES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)

/* clang-format off */
static const struct subcommand subs[] = {
    {"list", 2, PERM_MONITOR, residency_command, "", "Returns the rules, and the copies of the data that this node knows, as JSON.", 0},
    {"check", 5, PERM_MONITOR, residency_command, "PREFIX|ARCHIVE <name> <region>[,<region> ...]", "Fails like SET if a copy that this node knows would violate the entry. It changes nothing, and works on any node.", 0},
    {"set", 5, CHANGES, residency_command, "PREFIX|ARCHIVE <name> <region>[,<region> ...]", "Keeps the keys with a prefix in these regions, or declares the region of the archive with this URL. The empty prefix covers the whole cluster.", 0},
    {"remove", 4, CHANGES, residency_command, "PREFIX|ARCHIVE <name>", "Removes a rule or an archive's declaration.", 0},
    {"forget", 3, CHANGES, residency_command, "<cluster>", "Stops counting a linked cluster as a copy, after it has deleted the keys that it pulled.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    CONTAINER("dw.residency", CMD_BAD_MULTI | CMD_SECRET, NULL, "dabbawal", "Lists and changes the rules that keep data in permitted regions. Send changes to the primary. `dabbawal residency` uses this command.", "Not in Redis.", &subcommands),
};
/* clang-format on */
COMMAND_LIST(residency_commands, specs);
