/* The ACL command, with replies in the format of Redis 7.0 (docs/operations/security/users.md). A cluster without
 * users reports a single user, `default`, with full access. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/access/command_catalog.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/users/acl_rules.h"
#include "replication/server/users/user_update.h"
#include "wal/base/status.h"

/* ---- listing users ----------------------------------------------------------------------------------- */

static const struct user_record default_user = {.name = USER_DEFAULT,
                                                .flags = USER_ON | USER_NOPASS,
                                                .rights = PERMS_OF_COMMANDS,
                                                .patterns_n = 6,
                                                .patterns = {READ_AND_WRITE, 1, '*', PATTERN_CHANNEL, 1, '*'}};

struct user_list {
  struct user_table *table; /* an owned reference; NULL: the cluster has no users, so only `default_user` is listed */
  size_t count;
};

/* Returns false if an error has been sent. */
static bool list_users(struct conn *c, struct user_list *all) {
  *all = (struct user_list){.count = 1};
  if (!auth_has_users(c)) return true;
  all->table = users_table(c->s->opt.users);
  if (all->table) all->count = all->table->count;
  if (!all->table) conn_error(c, "LOADING cannot read the list of users: %s", dw_last_error());
  return all->table != NULL;
}

static const struct user_record *user_list_at(const struct user_list *all, size_t i) {
  return all->table ? user_is(all->table->at[i]) : &default_user;
}

static bool is_named(const struct user_record *u, const struct cmd *cmd, size_t i) {
  return cmd->argl[i] == strlen(u->name) && memcmp(cmd->argv[i], u->name, cmd->argl[i]) == 0;
}

/* Sends `reply`, or the error `rc`. Frees `reply` and releases the user table. */
static enum handled answer(struct conn *c, struct user_list *all, struct buf *reply, int rc) {
  if (rc == DW_OK) rc = memory_reserve(c, &c->output.buf, reply->len);
  if (rc)
    reply_rc(c, rc, dw_error());
  else
    resp_raw(&c->output.buf, reply->data, reply->len);
  buf_free(reply);
  table_release(all->table);
  return HANDLED;
}

static enum handled acl_whoami(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  resp_bulk_str(&c->output.buf, c->access.login.user ? login_name(&c->access.login) : USER_DEFAULT);
  return HANDLED;
}

static enum handled acl_list(struct conn *c, const struct cmd *cmd) {
  struct buf reply = {0}, line = {0};
  struct user_list all;
  if (!list_users(c, &all)) return HANDLED;
  int rc = resp_array(&reply, all.count);
  for (size_t i = 0; rc == DW_OK && i < all.count; i++) {
    const struct user_record *u = user_list_at(&all, i);
    line.len = 0;
    rc = cmd_is(cmd, 1, "users") ? buf_append(&line, u->name, strlen(u->name)) : acl_format_user(u, true, &line);
    if (rc == DW_OK) rc = resp_bulk(&reply, line.data, line.len);
  }
  buf_free(&line);
  return answer(c, &all, &reply, rc);
}

static int describe(const struct user_record *u, enum resp_proto proto, struct buf *out) {
  static const struct {
    const char *name;
    int (*tell)(const struct user_record *, struct buf *);
  } parts[] = {{"commands", acl_format_permissions}, {"keys", acl_format_keys}, {"channels", acl_format_channels}};
  struct buf text = {0};
  int rc = DW_OK;
  resp_map(out, proto, 6);
  resp_bulk_str(out, "flags");
  resp_set(out, proto, u->flags & USER_NOPASS ? 2 : 1);
  resp_bulk_str(out, u->flags & USER_ON ? "on" : "off");
  if (u->flags & USER_NOPASS) resp_bulk_str(out, "nopass");
  resp_bulk_str(out, "passwords");
  resp_array(out, u->passwords);
  for (unsigned i = 0; rc == DW_OK && i < u->passwords; i++, text.len = 0)
    if ((rc = acl_format_password(u, i, &text)) == DW_OK) resp_bulk(out, text.data, text.len);
  for (size_t i = 0; rc == DW_OK && i < sizeof parts / sizeof *parts; i++, text.len = 0) {
    resp_bulk_str(out, parts[i].name);
    if ((rc = parts[i].tell(u, &text)) == DW_OK) resp_bulk(out, text.len ? text.data : (const uint8_t *)"", text.len);
  }
  resp_bulk_str(out, "selectors");
  resp_array(out, 0);
  buf_free(&text);
  return rc;
}

/* Returns NULL if argument 2 names no user. */
static const struct user_record *named_user(const struct user_list *all, const struct cmd *cmd) {
  for (size_t i = 0; i < all->count; i++)
    if (is_named(user_list_at(all, i), cmd, 2)) return user_list_at(all, i);
  return NULL;
}

static enum handled acl_getuser(struct conn *c, const struct cmd *cmd) {
  struct buf reply = {0};
  struct user_list all;
  if (!list_users(c, &all)) return HANDLED;
  const struct user_record *u = named_user(&all, cmd);
  return answer(c, &all, &reply, u ? describe(u, c->proto, &reply) : resp_nil(&reply, c->proto));
}

static void reply_dry_run(struct conn *c, const struct user_record *u, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  if (!spec) {
    conn_error(c, "ERR Command '%.*s' not found", QUOTED_ARG(cmd, 0));
    return;
  }
  const struct subcommand *sub = subcommand_of(cmd, spec);
  char name[COMMAND_NAME_BYTES], text[USER_NAME_BYTES + COMMAND_NAME_BYTES + 80];
  command_name(cmd, spec, name);
  if (!arity_fits(sub ? sub->arity : spec->arity, cmd->argc)) {
    conn_error(c, "ERR wrong number of arguments for '%s' command", name);
    return;
  }
  if (spec->subs && !sub && !cmd_is(cmd, 1, "help")) {
    conn_error(c, "ERR Command '%s|%.*s' not found", name, QUOTED_ARG(cmd, 1));
    return;
  }
  const enum denial denial = acl_check_command(u, cmd, spec);
  snprintf(text, sizeof text, "User %s has no permissions to %s the '%s' command", u->name,
           denial == ACL_DENIED_KEY       ? "access a key of"
           : denial == ACL_DENIED_CHANNEL ? "access a channel of"
                                          : "run",
           name);
  if (denial)
    resp_bulk_str(&c->output.buf, text);
  else
    resp_simple(&c->output.buf, "OK");
}

static enum handled acl_dryrun(struct conn *c, const struct cmd *cmd) {
  struct user_list all;
  if (!list_users(c, &all)) return HANDLED;
  const struct user_record *u = named_user(&all, cmd);
  if (u)
    reply_dry_run(c, u, &(struct cmd){cmd->argc - 3, cmd->argv + 3, cmd->argl + 3});
  else
    conn_error(c, "ERR User '%.*s' not found", QUOTED_ARG(cmd, 2));
  table_release(all.table);
  return HANDLED;
}

static enum handled acl_log(struct conn *c, const struct cmd *cmd) {
  if (auth_has_users(c))
    conn_error(c, "ERR ACL LOG is not supported: denied commands and failed logins are recorded in audit.log in the "
                  "data directory");
  else if (cmd->argc == 3 && cmd_is(cmd, 2, "RESET"))
    resp_simple(&c->output.buf, "OK");
  else
    resp_array(&c->output.buf, 0);
  return HANDLED;
}

/* ---- categories -------------------------------------------------------------------------------------- */

static size_t commands_of(size_t category, struct buf *out) {
  const struct acl_catalog *all = catalog();
  size_t count = 0;
  for (size_t i = 0; i < all->count; i++)
    if (catalog_in_category(&all->at[i], category)) count++, resp_bulk_str(out, all->at[i].name);
  return count;
}

static enum handled acl_cat(struct conn *c, const struct cmd *cmd) {
  struct buf names = {0};
  size_t count = 0;
  bool known = cmd->argc == 2;
  for (size_t i = 0; cmd->argc <= 3 && catalog_category(i); i++) {
    if (cmd->argc == 2) count++, resp_bulk_str(&names, catalog_category(i));
    if (cmd->argc == 3 && cmd_is(cmd, 2, catalog_category(i))) known = true, count = commands_of(i, &names);
  }
  if (cmd->argc > 3)
    conn_error(c, "ERR unknown subcommand or wrong number of arguments for '%.3s'. Try ACL HELP.",
               (const char *)cmd->argv[1]);
  else if (!known)
    conn_error(c, "ERR Unknown category '%.*s'", QUOTED_ARG(cmd, 2));
  else if (resp_array(&c->output.buf, count) == DW_OK && names.len)
    resp_raw(&c->output.buf, names.data, names.len);
  buf_free(&names);
  return HANDLED;
}

/* ---- changing users, on a worker thread -------------------------------------------------------------- */

#define CHANGE_BYTES_MAX 65536u

struct request {
  bool deletes;
  struct user_change change;
  char by[USER_NAME_BYTES]; /* the name of the requesting user, copied because the change may delete that user */
};

static int prepare_change(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  const struct login *login = &call->c->access.login;
  struct request *k = call->state;
  k->deletes = cmd_is(cmd, 1, "deluser");
  k->change = (struct user_change){
      .count = cmd->argc - 2, .word = cmd->argv + 2, .bytes = cmd->argl + 2, .by = login->by, .commands = catalog()};
  snprintf(k->by, sizeof k->by, "%s", login_name(login));
  return buf_reserve(&call->reply, 32); /* the reply must need no memory after the change */
}

static int change_users(struct admin_call *call) {
  struct request *k = call->state;
  return (k->deletes ? users_delete : users_set)(call->options->users, &k->change);
}

/* Writes the audit record. It shows the result of the rules and never the rules themselves, because a mistyped rule
 * may be a password. */
static void record_change(const struct admin_call *call, const struct request *k) {
  char what[PATTERNS_BYTES + COMMAND_RULES_BYTES];
  const struct buf *told = &k->change.told;
  const bool may_be_applied = told->len && (call->rc == DW_OK || k->change.lsn);
  snprintf(what, sizeof what, "%s%s%.*s", call->name, may_be_applied ? " " : "", may_be_applied ? (int)told->len : 0,
           may_be_applied ? (const char *)told->data : "");
  auth_audit(call->c,
             (struct audit_event){.event = may_be_applied ? "user" : "command",
                                  .user = *k->by ? k->by : NULL,
                                  .what = what,
                                  .why = !call->rc ? NULL
                                         : may_be_applied
                                             ? "the change to the users is in doubt: it may or may not be committed"
                                             : "the change to the users failed and was not applied"});
}

static void finish_change(struct admin_call *call) {
  struct request *k = call->state;
  record_change(call, k);
  conn_wrote(call->c, k->change.lsn); /* also if it is in doubt */
  if (k->deletes && call->rc == DW_OK) resp_int(&call->reply, (long long)k->change.deleted);
  buf_free(&k->change.told);
}

ADMIN_COMMAND(start_change) = {.parse = prepare_change,
                               .run = change_users,
                               .finish = finish_change,
                               .state_bytes = sizeof(struct request),
                               .writes = true,
                               .not_started = "no user was changed"};

static enum handled acl_change(struct conn *c, const struct cmd *cmd) {
  if (c->txn.open)
    conn_error(c, "ERR ACL SETUSER and ACL DELUSER are not allowed inside MULTI");
  else if (!c->s->opt.users)
    conn_error(c, "ERR cannot change users: this server was started without support for user accounts");
  else if (server_role(c->s) == DW_FOLLOWER)
    reply_rc(c, DW_READ_ONLY, &(struct dw_message){0});
  else if (cmd_bytes(cmd) > CHANGE_BYTES_MAX || cmd->argc - 2 > CHANGE_WORDS_MAX)
    conn_error(c, "ERR ACL SETUSER and ACL DELUSER accept at most %u arguments and %u bytes; no user was changed",
               CHANGE_WORDS_MAX, CHANGE_BYTES_MAX);
  else
    return start_change(c, cmd);
  return HANDLED;
}

static const struct subcommand acl_subs[] = {
    {"whoami", 2, ANY_USER, acl_whoami, "", "Returns the name of the user that this connection is logged in as.", 0},
    {"users", 2, PERM_ADMIN, acl_list, "", "Returns the names of all users.", 0},
    {"list", 2, PERM_ADMIN, acl_list, "", "Returns all users and their permissions.", 0},
    {"getuser", 3, PERM_ADMIN, acl_getuser, "<username>", "Returns the permissions and settings of one user.", 0},
    {"dryrun", -4, PERM_ADMIN, acl_dryrun, "<username> <command> [<arg> ...]",
     "Returns OK if the user may run the command, and otherwise the reason. It does not run the command.", 0},
    {"setuser", -3, ADMIN_CHANGE, acl_change, "<username> [<rule> ...]",
     "Creates or changes a user on all nodes of the cluster.", 0},
    {"deluser", -3, ADMIN_CHANGE, acl_change, "<username> [<username> ...]",
     "Deletes users on all nodes of the cluster.", 0},
    {"cat", -2, ANY_USER, acl_cat, "[<category>]", "Lists the ACL categories, or the commands in one category.", 0},
    {"log", -2, PERM_ADMIN, acl_log, "[<count> | RESET]",
     "Returns an empty list, or an error if the cluster has users. Denied commands and failed logins are recorded in "
     "audit.log instead.",
     0},
};

/* clang-format off */
static struct cmd_spec specs[] = {
    CONTAINER("acl", CMD_SENTINEL | CMD_SECRET, NULL, "server", "Manages users and their permissions.", "Users are replicated to all nodes and can be changed only on the primary. The categories of data types can be denied, but not granted. Selectors are not supported. See [users and permissions](../operations/security/users.md).", acl_subs),
};
/* clang-format on */
COMMAND_LIST(acl_commands, specs);
