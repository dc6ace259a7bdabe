/* See monitor.h. */
#include "replication/server/resp/monitor.h"

#include <stdio.h>

#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/residency/client_region.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/env.h"
#include "wal/base/minmax.h"

#define LINE_BYTES ((size_t)64 << 10)   /* arguments are truncated when a line has reached this size */
#define UNSENT_BYTES ((size_t)32 << 20) /* the limit for one loop's lines, and for one monitor's output */

static const dw_bytes all_keys = {"", 0};

/* ---- formatting a line ------------------------------------------------------------------------------- */

static bool is_own_command(const struct cmd_spec *spec) {
  return strncmp(spec->name, "dw.", 3) == 0;
}

/* Returns the number of leading words that may be shown, or 0 to leave the command out. Administrative commands are
 * left out as in Redis. An unknown subcommand can be anything, such as SENTINEL SET with a password. The arguments of
 * DW commands include tokens and credentials, and those of COMMAND GETKEYS are another command. */
static size_t visible_words(const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const struct subcommand *sub = subcommand_of(cmd, spec);
  if ((sub ? sub->rights : spec->rights) & (PERM_ADMIN | PERM_MONITOR | PERM_LINK)) return 0;
  if (spec->subs && !sub && cmd->argc > 1) return 0;
  const bool hides = spec->flags & CMD_SECRET || is_own_command(spec) || cmd_is(cmd, 0, "command");
  return !hides ? cmd->argc : sub ? 2 : 1;
}

static int append_text(struct buf *line, const char *text) {
  return buf_append(line, text, strlen(text));
}

/* Quotes the word as Redis does. */
static int append_word(struct buf *line, const uint8_t *word, size_t n) {
  static const char special[] = "\\\"\n\r\t\a\b", escaped[] = "\\\"nrtab";
  const size_t room = 4 * least(n, LINE_BYTES) + 64;
  const int rc = buf_reserve(line, room);
  if (rc) return rc;
  char *const start = (char *)line->data, *const end = start + line->len + room, *to = start + line->len;
  size_t i = 0;
  *to++ = ' ';
  *to++ = '"';
  for (; i < n && to < start + LINE_BYTES; i++) {
    const char *at = memchr(special, word[i], sizeof special - 1);
    if (at) {
      *to++ = '\\';
      *to++ = escaped[at - special];
    } else if (word[i] >= ' ' && word[i] <= '~') {
      *to++ = (char)word[i];
    } else {
      to += snprintf(to, (size_t)(end - to), "\\x%02x", word[i]);
    }
  }
  if (i < n) to += snprintf(to, (size_t)(end - to), "... (%zu more bytes)", n - i);
  *to++ = '"';
  line->len = (size_t)(to - start);
  return DW_OK;
}

static int format_line(struct buf *line, unsigned db, const char *origin, const struct cmd *cmd, size_t visible) {
  const unsigned long long us = env_posix()->ops->wall_ns(env_posix()) / 1000;
  char text[DW_ADDRESS_BYTES + 64];
  snprintf(text, sizeof text, "+%llu.%06llu [%u %s]", us / 1000000, us % 1000000, db, origin);
  int rc = append_text(line, text);
  size_t i = 0;
  for (; rc == DW_OK && i < cmd->argc && line->len < LINE_BYTES; i++)
    rc = i < visible ? append_word(line, cmd->argv[i], cmd->argl[i]) : append_text(line, " \"(redacted)\"");
  snprintf(text, sizeof text, " \"... (%zu more arguments)\"", cmd->argc - i);
  if (rc == DW_OK && i < cmd->argc) rc = append_text(line, text);
  return rc ? rc : append_text(line, "\r\n");
}

/* ---- the commands of other clients ------------------------------------------------------------------- */

void monitor_show(struct resp_server *s, unsigned db, const char *origin, const struct cmd *cmd) {
  const size_t visible = visible_words(cmd);
  if (!visible) return;
  struct buf line = {0};
  const int rc = format_line(&line, db, origin, cmd, visible);
  pthread_mutex_lock(&s->monitors.mu);
  for (unsigned i = 0; i < s->loop_count; i++) {
    struct resp_loop *l = s->loops[i];
    struct monitor_lines *lines = &l->monitor_lines;
    if (LIST_EMPTY(&l->monitors) || lines->lost) continue;
    if (!lines->text.len) uv_async_send(&l->wake); /* a loop with a monitor has not ended */
    lines->lost = rc || lines->text.len + line.len > UNSENT_BYTES || buf_append(&lines->text, line.data, line.len);
  }
  pthread_mutex_unlock(&s->monitors.mu);
  buf_free(&line);
}

static void show_transaction(struct conn *c) {
  struct job *j = txn_job(c);
  unsigned db = c->db;
  for (uint32_t k = 0; j && k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    if (cmd_is(&cmd, 0, "select")) (void)cmd_database(&cmd, 1, &db);
    monitor_show(c->s, db, c->peer, &cmd);
  }
  job_free(j);
}

void monitor_command(struct conn *c, const struct cmd *cmd, const struct cmd_spec *spec) {
  const bool wraps = cmd_is(cmd, 0, "dw.once") || cmd_is(cmd, 0, "dw.routed"); /* the inner command comes here next */
  if (c->current.monitored || wraps) return;
  c->current.monitored = true;
  if (c->txn.open && !c->txn.aborted && (cmd_is(cmd, 0, "exec") || cmd_is(cmd, 0, "dw.prepare"))) show_transaction(c);
  const bool is_routers =
      c->probes || c->txn.group || (c->routed && is_own_command(spec) && !(spec->flags & CMD_WRITE));
  if (!is_routers) monitor_show(c->s, c->db, c->peer, cmd);
}

/* ---- the monitors ------------------------------------------------------------------------------------ */

/* The checks come after the lines were taken, so a monitor sees nothing that follows a revocation or a new rule. */
static void deliver(struct conn *c, const struct monitor_lines *lines) {
  if (c->quit) return; /* nothing may follow the connection's last reply */
  if (!auth_may_run(c, "monitor")) {
    auth_audit_refusal(c, "monitor", "disconnected a monitor because its user has lost a permission that it needs");
    conn_drop(c);
  } else if (client_region_check(c, NULL, "monitor", all_keys, false)) {
    conn_drop(c);
  } else if (lines->lost || c->output.buf.len + c->output.sending + lines->text.len > UNSENT_BYTES ||
             !delivery_begin_push(c, lines->text.len)) {
    server_log(c->s, DW_LOG_WARN,
               "RESP: disconnected monitor %s because no more lines can be buffered for it. The client reads too "
               "slowly, or --client-memory is used up",
               c->peer);
    conn_drop(c);
  } else {
    resp_raw(&c->output.buf, lines->text.data, lines->text.len);
    delivery_end_push(c);
    conn_said(c);
  }
}

void monitor_deliver(struct resp_loop *l) {
  if (LIST_EMPTY(&l->monitors)) return;
  pthread_mutex_lock(&l->s->monitors.mu);
  struct monitor_lines lines = l->monitor_lines;
  l->monitor_lines = (struct monitor_lines){0};
  pthread_mutex_unlock(&l->s->monitors.mu);
  for (struct conn *c = LIST_FIRST(&l->monitors), *next; c && (lines.text.len || lines.lost); c = next) {
    next = LIST_NEXT(c, monitor_link);
    deliver(c, &lines);
  }
  buf_free(&lines.text);
}

enum handled cmd_monitor(struct conn *c, const struct cmd *cmd) {
  if (!client_region_permits(c, "monitor", all_keys)) return HANDLED;
  if (c->shown.monitors) return reply_ok(c, cmd);
  monitor_deliver(c->l); /* the earlier lines are not for this client */
  pthread_mutex_lock(&c->s->monitors.mu);
  LIST_INSERT_HEAD(&c->l->monitors, c, monitor_link);
  c->shown.monitors = true;
  c->s->monitors.count++;
  pthread_mutex_unlock(&c->s->monitors.mu);
  return reply_ok(c, cmd);
}

void monitor_stop(struct conn *c) {
  if (!c->shown.monitors) return;
  pthread_mutex_lock(&c->s->monitors.mu);
  LIST_REMOVE(c, monitor_link);
  c->shown.monitors = false;
  c->s->monitors.count--;
  if (LIST_EMPTY(&c->l->monitors)) {
    buf_free(&c->l->monitor_lines.text);
    c->l->monitor_lines.lost = false;
  }
  pthread_mutex_unlock(&c->s->monitors.mu);
}
