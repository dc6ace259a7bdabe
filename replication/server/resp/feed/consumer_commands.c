/* The subcommands of DW.FEED for named consumers. They wait for a commit or the disk, so they run on a worker. */
#include <stdio.h>

#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/feed/feed_commands.h"
#include "replication/server/status/consumer_status.h"

struct change {
  char name[DW_CONSUMER_NAME_BYTES];
  dw_position position;
  dw_consumer_options options;
};

static bool parse_options(struct conn *c, const struct cmd *cmd, struct change *k) {
  dw_consumer_options *o = &k->options;
  for (size_t i = 3; i < cmd->argc; i++) {
    const bool has_start = o->from || o->snapshot, has_value = i + 1 < cmd->argc;
    if (cmd_is(cmd, i, "SNAPSHOT") && !has_start) {
      o->snapshot = 1;
    } else if (cmd_is(cmd, i, "FROM") && !has_start && has_value) {
      if (!feed_position_argument(c, cmd, ++i, &k->position)) return false;
      o->from = &k->position;
    } else if (!cmd_is(cmd, i, "RETAIN") || !cmd_number(cmd, ++i, 1, INT64_MAX, &o->retain_bytes)) {
      conn_error(c, "ERR the options are FROM position or SNAPSHOT, and RETAIN with a number of bytes above 0");
      return false;
    }
  }
  return true;
}

/* An acknowledgement makes the consumer skip changes, so not every reader may send one. */
static bool may_acknowledge(struct conn *c, const char *name) {
  if (auth_has_permissions(c, PERM_ADMIN)) return true;
  const char *user = login_name(&c->access.login);
  const size_t n = strlen(user);
  if (strncmp(name, user, n) == 0 && (!name[n] || name[n] == ':')) return true;
  auth_audit_refusal(c, "dw.feed|ack", "the consumer is not named after the user");
  conn_error(c, "NOPERM this user may only acknowledge the consumer '%s' and those whose names begin with '%s:'", user,
             user);
  return false;
}

static int parse(struct admin_call *call) {
  const struct cmd *cmd = &call->cmd;
  struct change *k = call->state;
  struct conn *c = call->c;
  if (!feed_name_argument(c, cmd, 2, k->name)) return ADMIN_REPLIED;
  if (!cmd_is(cmd, 1, "ACK")) return parse_options(c, cmd, k) ? DW_OK : ADMIN_REPLIED;
  return may_acknowledge(c, k->name) && feed_position_argument(c, cmd, 3, &k->position) ? DW_OK : ADMIN_REPLIED;
}

static int change(struct admin_call *call) {
  const struct change *k = call->state;
  if (cmd_is(&call->cmd, 1, "CREATE")) return dw_consumer_create(call->e, &call->write, k->name, &k->options);
  if (cmd_is(&call->cmd, 1, "ACK")) return dw_consumer_ack(call->e, &call->write, k->name, &k->position);
  return dw_consumer_remove(call->e, &call->write, k->name);
}

static void audit(struct admin_call *call) {
  char what[COMMAND_NAME_BYTES + DW_CONSUMER_NAME_BYTES];
  snprintf(what, sizeof what, "%s %s", call->name, ((struct change *)call->state)->name);
  const char *why = !call->rc ? NULL : call->started ? call->why.text : "the command failed";
  auth_audit(call->c, (struct audit_event){.event = "command", .what = what, .why = why});
}

#define CHANGE                                                                                                         \
  .parse = parse, .run = change, .state_bytes = sizeof(struct change), .writes = true,                                 \
  .error_words = {{DW_NOT_FOUND, "NOCONSUMER"}, {DW_DIVERGED, "DROPPED"}}, .reply_error = reply_change,                \
  .not_started = "the consumer was not changed"

/* Acknowledgements are routine and frequent, so they are not audited and use the clients' workers. */
enum handled consumer_change_command(struct conn *c, const struct cmd *cmd) {
  static const struct admin_command ack = {CHANGE}, manage = {CHANGE, .finish = audit, .operators = true};
  return admin_start(c, cmd, cmd_is(cmd, 1, "ACK") ? &ack : &manage);
}

/* ---- CONSUMERS ------------------------------------------------------------------------------------- */

static void add_consumer(struct buf *out, enum resp_proto proto, const dw_consumer *one) {
  char position[DW_POSITION_BYTES];
  resp_map(out, proto, 8);
  map_add_text(out, "name", one->name);
  map_add_text(out, "position", dw_position_format(&one->position, position));
  map_add_number(out, "lag_commits", one->lag);
  map_add_number(out, "lag_bytes", one->lag_bytes);
  map_add_number(out, "retain_bytes", one->retain_bytes);
  map_add_number(out, "acknowledged_ms", one->acknowledged_ms);
  map_add_number(out, "snapshot", one->snapshot != 0);
  map_add_number(out, "trimmed", one->trimmed != 0);
}

static int list(struct admin_call *call) {
  struct consumer_status *all = call->state;
  consumer_status_get(call->e, all);
  if (all->rc == DW_OK) resp_array(&call->reply, all->count);
  for (size_t i = 0; i < all->count; i++) add_consumer(&call->reply, call->proto, &all->at[i]);
  return all->rc;
}

enum handled consumer_list_command(struct conn *c, const struct cmd *cmd) {
  static const struct admin_command command = {
      .run = list, .state_bytes = sizeof(struct consumer_status), .not_started = "cannot list the consumers"};
  return admin_start(c, cmd, &command);
}
