/* The subcommands of DW.FEED for named consumers. They wait for a commit or the disk, so they run on a worker. */
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/acl_check.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/feed/feed_commands.h"
#include "replication/server/resp/work.h"
#include "replication/server/status/consumer_status.h"
#include "wal/base/status.h"

enum action { CREATE, ACK, REMOVE };

struct consumer_work {
  struct work w;
  enum action action;
  char name[DW_CONSUMER_NAME_BYTES];
  dw_position position;
  dw_consumer_options options;
  dw_write_options write;
  int rc;
  struct dw_message why;
};

static bool change_run(struct work *w) {
  struct consumer_work *k = (struct consumer_work *)w;
  k->rc = k->action == CREATE ? dw_consumer_create(w->e, &k->write, k->name, &k->options)
          : k->action == ACK  ? dw_consumer_ack(w->e, &k->write, k->name, &k->position)
                              : dw_consumer_remove(w->e, &k->write, k->name);
  if (k->rc) k->why = dw_error_keep();
  return false;
}

/* Acknowledgements are not audited, because they are routine and frequent. */
static void audit(struct conn *c, const struct consumer_work *k, const char *failure) {
  char what[COMMAND_NAME_BYTES + DW_CONSUMER_NAME_BYTES];
  if (k->action == ACK) return;
  snprintf(what, sizeof what, "dw.feed|%s %s", k->action == CREATE ? "create" : "remove", k->name);
  auth_audit(c, (struct audit_event){.event = "command", .what = what, .why = failure});
}

static void change_after(struct work *w) {
  struct consumer_work *k = (struct consumer_work *)w;
  struct conn *c = w->c;
  audit(c, k, k->rc ? k->why.text : NULL);
  if (k->rc == DW_NOT_FOUND)
    conn_error(c, "NOCONSUMER %s", k->why.text);
  else if (k->rc == DW_DIVERGED)
    conn_error(c, "DROPPED %s", k->why.text);
  else
    reply_change(c, k->rc, &k->why);
  free(k);
}

static bool parse_create(struct conn *c, const struct cmd *cmd, struct consumer_work *k) {
  dw_consumer_options *o = &k->options;
  for (size_t i = 3; i < cmd->argc; i++) {
    const bool has_start = o->from || o->snapshot, has_value = i + 1 < cmd->argc;
    long long bytes;
    if (cmd_is(cmd, i, "SNAPSHOT") && !has_start) {
      o->snapshot = 1;
    } else if (cmd_is(cmd, i, "FROM") && !has_start && has_value) {
      if (!feed_position_argument(c, cmd, ++i, &k->position)) return false;
      o->from = &k->position;
    } else if (cmd_is(cmd, i, "RETAIN") && has_value && cmd_int(cmd, ++i, &bytes) && bytes > 0) {
      o->retain_bytes = (uint64_t)bytes;
    } else {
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
  auth_audit(c, (struct audit_event){.kind = AUDIT_REFUSAL,
                                     .event = "refused",
                                     .what = "dw.feed|ack",
                                     .why = "the consumer is not named after the user"});
  conn_error(c, "NOPERM this user may only acknowledge the consumer '%s' and those whose names begin with '%s:'", user,
             user);
  return false;
}

static bool parse(struct conn *c, const struct cmd *cmd, struct consumer_work *k) {
  if (!feed_name_argument(c, cmd, 2, k->name)) return false;
  if (k->action == ACK) return may_acknowledge(c, k->name) && feed_position_argument(c, cmd, 3, &k->position);
  return k->action == REMOVE || parse_create(c, cmd, k);
}

static enum handled change(struct conn *c, const struct cmd *cmd, enum action action) {
  struct consumer_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the consumer was not changed");
    return HANDLED;
  }
  k->w = (struct work){.run = change_run, .after = change_after, .operators = action != ACK, .writes = true};
  k->action = action;
  k->write = c->write;
  if (parse(c, cmd, k)) {
    work_start(c, &k->w);
  } else {
    audit(c, k, "the command failed");
    free(k);
  }
  return HANDLED;
}

enum handled consumer_create_command(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, CREATE);
}
enum handled consumer_ack_command(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, ACK);
}
enum handled consumer_remove_command(struct conn *c, const struct cmd *cmd) {
  return change(c, cmd, REMOVE);
}

/* ---- CONSUMERS ------------------------------------------------------------------------------------- */

struct list_work {
  struct work w;
  struct consumer_status all;
  struct dw_message why;
};

static bool list_run(struct work *w) {
  struct list_work *k = (struct list_work *)w;
  consumer_status_get(w->e, &k->all);
  if (k->all.rc) k->why = dw_error_keep();
  return false;
}

static void add_number(struct buf *out, const char *name, uint64_t value) {
  resp_bulk_str(out, name);
  resp_int(out, (long long)value);
}

static void add_consumer(struct conn *c, const dw_consumer *one) {
  struct buf *out = &c->output.buf;
  char position[DW_POSITION_BYTES];
  resp_map(out, c->proto, 8);
  resp_bulk_str(out, "name");
  resp_bulk_str(out, one->name);
  resp_bulk_str(out, "position");
  resp_bulk_str(out, dw_position_format(&one->position, position));
  add_number(out, "lag_commits", one->lag);
  add_number(out, "lag_bytes", one->lag_bytes);
  add_number(out, "retain_bytes", one->retain_bytes);
  add_number(out, "acknowledged_ms", one->acknowledged_ms);
  add_number(out, "snapshot", one->snapshot != 0);
  add_number(out, "trimmed", one->trimmed != 0);
}

static void list_after(struct work *w) {
  struct list_work *k = (struct list_work *)w;
  if (k->all.rc)
    reply_rc(w->c, k->all.rc, &k->why);
  else
    resp_array(&w->c->output.buf, k->all.count);
  for (size_t i = 0; i < k->all.count; i++) add_consumer(w->c, &k->all.at[i]);
  free(k);
}

enum handled consumer_list_command(struct conn *c, const struct cmd *cmd) {
  struct list_work *k = calloc(1, sizeof *k);
  (void)cmd;
  if (!k) {
    conn_error(c, "OOM out of memory; cannot list the consumers");
    return HANDLED;
  }
  k->w = (struct work){.run = list_run, .after = list_after};
  work_start(c, &k->w);
  return HANDLED;
}
