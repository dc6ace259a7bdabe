/* See merge_work.h. */
#include "replication/server/resp/links/merge_work.h"

#include <stdio.h>
#include <stdlib.h>

#include "replication/server/resp/acl_check.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

#define MAX_ARGS 6u

struct merge_work {
  struct work w;
  struct merge_command command;
  struct merge_call call;
  char name[COMMAND_NAME_BYTES];
  int rc;
  struct dw_message error;
  const uint8_t *argv[MAX_ARGS];
  size_t argl[MAX_ARGS];
  uint8_t bytes[];
};

static bool run(struct work *w) {
  struct merge_work *k = (struct merge_work *)w;
  struct merge_call *m = &k->call;
  m->e = w->e;
  (void)resp_lost();
  k->rc = k->command.run(m);
  if (k->rc == DW_OK && m->items.len) resp_raw(&m->reply, m->items.data, m->items.len);
  if (resp_lost() && k->rc == DW_OK) k->rc = dw_fail_nomem(m->items.len);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void audit(const struct merge_work *k) {
  const struct cmd *cmd = &k->call.cmd;
  char what[600];
  size_t n = (size_t)snprintf(what, sizeof what, "%s", k->name);
  for (size_t i = 2; i < cmd->argc && i - 2 < k->command.audited_args && n < sizeof what; i++)
    n += (size_t)snprintf(what + n, sizeof what - n, " %.255s", (const char *)cmd->argv[i]);
  auth_audit(k->w.c,
             (struct audit_event){.event = k->command.event, .what = what, .why = k->rc ? k->error.text : NULL});
}

static void after(struct work *w) {
  struct merge_work *k = (struct merge_work *)w;
  struct merge_call *m = &k->call;
  struct conn *c = w->c;
  if (k->command.event && !m->key_denied) audit(k);
  if (k->rc == DW_OK) conn_wrote(c, m->lsn);
  if (m->key_denied)
    auth_refuse_key(c, k->name);
  else if (k->rc && m->lsn) /* it wrote a key, and is answered like any such write */
    reply_rc(c, k->rc, &k->error);
  else if (k->rc)
    reply_setting(c, k->rc, &k->error);
  else if (m->reply.len)
    resp_raw(&c->output.buf, m->reply.data, m->reply.len);
  else
    resp_simple(&c->output.buf, "OK");
  if (!k->command.event) auth_recheck_after_read(c);
  buf_free(&m->reply);
  buf_free(&m->items);
  free(k);
}

enum handled merge_work_start(struct conn *c, const struct cmd *cmd, struct merge_command command) {
  struct merge_work *k =
      cmd->argc <= MAX_ARGS ? calloc(1, sizeof *k + cmd->argl[0] + cmd_bytes(cmd) + cmd->argc) : NULL;
  if (!k) {
    conn_error(c, cmd->argc > MAX_ARGS ? SYNTAX_ERROR : "OOM out of memory; nothing was done");
    return HANDLED;
  }
  for (size_t i = 0, at = 0; i < cmd->argc; at += cmd->argl[i++] + 1) {
    k->argv[i] = memcpy(k->bytes + at, cmd->argv[i], cmd->argl[i]);
    k->argl[i] = cmd->argl[i];
  }
  command_name(cmd, resp_find(cmd->argv[0], cmd->argl[0]), k->name);
  k->command = command;
  k->call = (struct merge_call){.cmd = {cmd->argc, k->argv, k->argl},
                                .proto = c->proto,
                                .db = c->db,
                                .write = c->write,
                                .user = command.key_rights ? auth_user_for_worker(c, command.key_rights) : NULL};
  k->w.run = run;
  k->w.after = after;
  k->w.writes = command.event != NULL;
  k->w.operators = command.event && !command.key_rights;
  work_start(c, &k->w);
  return HANDLED;
}

const char *merge_call_text(const struct merge_call *m, size_t i) {
  const dw_bytes arg = merge_call_arg(m, i);
  return strlen(arg.data) == arg.size ? arg.data : "";
}

void merge_reply_bytes(struct buf *out, const char *name, dw_bytes value) {
  resp_bulk_str(out, name);
  resp_bulk(out, value.data, value.size);
}

void merge_reply_text(struct buf *out, const char *name, const char *value) {
  merge_reply_bytes(out, name, (dw_bytes){value, strlen(value)});
}

void merge_reply_number(struct buf *out, const char *name, uint64_t value) {
  resp_bulk_str(out, name);
  resp_int(out, (long long)value);
}
