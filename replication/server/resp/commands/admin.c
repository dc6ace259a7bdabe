/* The operator's commands: DW.PROMOTE, DW.FOLLOW, DW.REJOIN, DW.FORGET, DW.UPGRADE, DW.DIVERGED. They may
 * take seconds, so they run in worker threads, those that change roles in threads that clients can't fill; others on
 * this connection wait behind them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

struct role_work {
  struct work w;
  bool promote, rejoin; /* else follow */
  uint64_t forget;      /* if not 0, the node to forget instead */
  dw_promote_options opt;
  char primary[DW_ADDRESS_BYTES]; /* "": nobody */
  uint64_t begun_ns, took_ns;
  int rc;
  struct dw_message error;
};

static bool role_run(struct work *w) {
  struct role_work *k = (struct role_work *)w;
  uint64_t start = server_now_ns();
  const char *primary = k->primary[0] ? k->primary : NULL;
  k->rc = k->forget    ? dw_forget(w->e, k->forget)
          : k->promote ? dw_promote(w->e, &k->opt)
          : k->rejoin  ? dw_rejoin(w->e, primary)
                       : dw_follow(w->e, primary);
  if (k->rc) k->error = dw_error_keep();
  k->took_ns = server_now_ns() - start;
  return false;
}

static void role_after(struct work *w) {
  struct role_work *k = (struct role_work *)w;
  if (k->rc == DW_FENCED) { /* who was faster, not whom to write to */
    conn_error(w->c, "FENCED %s", k->error.text);
  } else if (k->rc == DW_NOT_ENOUGH_FOLLOWERS) { /* to promise, not to write */
    conn_error(w->c, "NOREPLICAS %s", k->error.text);
  } else if (k->rc) {
    reply_rc(w->c, k->rc, &k->error);
  } else if (k->promote) {
    dw_status *s = malloc(sizeof *s);
    char text[100] = "OK";
    if (s && dw_status_get(w->e, s) == DW_OK)
      snprintf(text, sizeof text, "OK epoch=%llu lsn=%llu ms=%llu", (unsigned long long)s->epoch,
               (unsigned long long)s->written_lsn, (unsigned long long)(k->took_ns / 1000000));
    free(s);
    resp_simple(&w->c->output.buf, text);
  } else {
    resp_simple(&w->c->output.buf, "OK");
  }
  free(k);
}

static struct role_work *role_work(struct conn *c) {
  struct role_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; nothing was changed");
    return NULL;
  }
  k->w.run = role_run;
  k->w.after = role_after;
  k->w.operators = true;
  return k;
}

static bool milliseconds(const struct cmd *cmd, size_t i, unsigned long long *out) {
  long long v;
  if (i >= cmd->argc || !cmd_int(cmd, i, &v) || v <= 0 || v > 86400000) return false;
  *out = (unsigned long long)v;
  return true;
}

static enum handled cmd_dw_promote(struct conn *c, const struct cmd *cmd) {
  dw_promote_options opt = {0};
  unsigned long long v = 0;
  bool ok = true;
  for (size_t i = 1; ok && i < cmd->argc; i++) {
    if (cmd_is(cmd, i, "FORCE"))
      opt.force = 1;
    else if (cmd_is(cmd, i, "HANDOVER"))
      opt.handover = 1;
    else if (cmd_is(cmd, i, "MAXLAG") && milliseconds(cmd, ++i, &v))
      opt.max_lag_ms = v;
    else if (cmd_is(cmd, i, "TIMEOUT") && milliseconds(cmd, ++i, &v))
      opt.timeout_ms = (uint32_t)v;
    else
      ok = false;
  }
  if (!ok) {
    conn_error(c, "ERR usage: DW.PROMOTE [FORCE] [HANDOVER] [MAXLAG ms] [TIMEOUT ms]");
    return HANDLED;
  }
  struct role_work *k = role_work(c);
  if (!k) return HANDLED;
  k->promote = true;
  k->opt = opt;
  work_start(c, &k->w);
  return HANDLED;
}

static enum handled cmd_dw_follow(struct conn *c, const struct cmd *cmd) {
  if (cmd->argl[1] >= DW_ADDRESS_BYTES) {
    conn_error(c, "ERR usage: DW.FOLLOW <host:port|NOBODY>");
    return HANDLED;
  }
  struct role_work *k = role_work(c);
  if (!k) return HANDLED;
  if (!cmd_is(cmd, 1, "NOBODY")) memcpy(k->primary, cmd->argv[1], cmd->argl[1]);
  work_start(c, &k->w);
  return HANDLED;
}

static enum handled cmd_dw_rejoin(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc > 2 || (cmd->argc == 2 && cmd->argl[1] >= DW_ADDRESS_BYTES)) {
    conn_error(c, "ERR usage: DW.REJOIN [host:port]");
    return HANDLED;
  }
  struct role_work *k = role_work(c);
  if (!k) return HANDLED;
  k->rejoin = true;
  if (cmd->argc == 2) memcpy(k->primary, cmd->argv[1], cmd->argl[1]);
  work_start(c, &k->w);
  return HANDLED;
}

/* Node ids have 64 bits: more than Redis' numbers. */
static enum handled cmd_dw_forget(struct conn *c, const struct cmd *cmd) {
  char text[24] = "", *end = text;
  if (cmd->argl[1] < sizeof text) memcpy(text, cmd->argv[1], cmd->argl[1]);
  const uint64_t node_id = text[0] >= '0' && text[0] <= '9' ? strtoull(text, &end, 10) : 0;
  if (*end || !node_id || strlen(text) != cmd->argl[1]) {
    conn_error(c, "ERR usage: DW.FORGET <node id>");
    return HANDLED;
  }
  struct role_work *k = role_work(c);
  if (!k) return HANDLED;
  k->forget = node_id;
  work_start(c, &k->w);
  return HANDLED;
}

/* ---- DW.UPGRADE -------------------------------------------------------------------------------------------------- */

struct upgrade_work {
  struct work w;
  bool finish;
  dw_lsn lsn;
  int rc;
  struct dw_message error;
};

static bool upgrade_run(struct work *w) {
  struct upgrade_work *k = (struct upgrade_work *)w;
  k->rc = engine_upgrade(w->e, k->finish, &k->lsn);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void upgrade_after(struct work *w) {
  struct upgrade_work *k = (struct upgrade_work *)w;
  char text[80];
  snprintf(text, sizeof text, "OK format=%u lsn=%llu", engine_format(w->e), (unsigned long long)k->lsn);
  if (k->rc)
    reply_rc(w->c, k->rc, &k->error);
  else
    resp_simple(&w->c->output.buf, text);
  free(k);
}

static enum handled cmd_dw_upgrade(struct conn *c, const struct cmd *cmd) {
  const bool finish = cmd->argc == 2 && cmd_is(cmd, 1, "FINISH");
  if (cmd->argc > 2 || (cmd->argc == 2 && !finish && !cmd_is(cmd, 1, "STEP"))) {
    conn_error(c, "ERR usage: DW.UPGRADE [STEP | FINISH]");
    return HANDLED;
  }
  if (cmd->argc == 1) {
    char text[60];
    snprintf(text, sizeof text, "format=%u reads=%u", engine_format(c->s->e), engine_reads(c->s->e));
    resp_simple(&c->output.buf, text);
    return HANDLED;
  }
  struct upgrade_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; the format upgrade was not started");
    return HANDLED;
  }
  k->w.run = upgrade_run;
  k->w.after = upgrade_after;
  k->w.operators = true;
  k->finish = finish;
  work_start(c, &k->w);
  return HANDLED;
}

/* ---- DW.DIVERGED: one line for each file ------------------------------------------------------------------------ */

struct diverged_work {
  struct work w;
  struct buf lines; /* each with its terminator */
  uint32_t count;
  int rc;
  struct dw_message error;
};

static int diverged_line(void *arg, const char *name, int rc, const struct diverged_header *h) {
  struct diverged_work *k = arg;
  char line[400];
  if (rc)
    snprintf(line, sizeof line, "%s damaged: %.250s", name, dw_last_error());
  else
    snprintf(line, sizeof line,
             "%s commits=%llu first_lsn=%llu last_lsn=%llu bytes=%llu complete=%d wall_ns=%llu peer=%llu", name,
             (unsigned long long)h->commits, (unsigned long long)h->from.lsn + 1, (unsigned long long)h->end.lsn,
             (unsigned long long)h->bytes, h->complete, (unsigned long long)h->wall_ns, (unsigned long long)h->peer_id);
  k->rc = buf_append(&k->lines, line, strlen(line) + 1);
  k->count++;
  return k->rc;
}

static bool diverged_run(struct work *w) {
  struct diverged_work *k = (struct diverged_work *)w;
  int rc = engine_diverged(w->e, diverged_line, k);
  if (k->rc == DW_OK) k->rc = rc;
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void diverged_after(struct work *w) {
  struct diverged_work *k = (struct diverged_work *)w;
  if (k->rc) {
    reply_rc(w->c, k->rc, &k->error);
  } else {
    resp_array(&w->c->output.buf, k->count);
    const char *line = (const char *)k->lines.data;
    for (uint32_t i = 0; i < k->count; i++, line += strlen(line) + 1) resp_bulk_str(&w->c->output.buf, line);
  }
  buf_free(&k->lines);
  free(k);
}

static enum handled cmd_dw_diverged(struct conn *c, const struct cmd *cmd) {
  (void)cmd;
  struct diverged_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; cannot run DW.DIVERGED");
    return HANDLED;
  }
  k->w.run = diverged_run;
  k->w.after = diverged_after;
  work_start(c, &k->w);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.promote", -1, CMD_BAD_MULTI, PERM_ADMIN | NODES_HAND_OVER, cmd_dw_promote, NULL, NO_KEY, "dabbawal", "[FORCE] [HANDOVER] [MAXLAG ms] [TIMEOUT ms]", "Promotes this node to primary.", "Not in Redis."),
    COMMAND("dw.follow", 2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_follow, NULL, NO_KEY, "dabbawal", "address | NOBODY", "Makes this node a follower of the node at the given address. With NOBODY, the node stops following.", "Not in Redis."),
    COMMAND("dw.forget", 2, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_forget, NULL, NO_KEY, "dabbawal", "node", "Removes a follower that will never return from this node's list of followers, so that WAL is no longer retained for it. The argument is the follower's node ID.", "Not in Redis."),
    COMMAND("dw.upgrade", -1, CMD_BAD_MULTI, PERM_ADMIN | ADMIN_WRITE_WITH_ARGS, cmd_dw_upgrade, NULL, NO_KEY, "dabbawal", "[STEP | FINISH]", "Without an argument, returns the current data format and the newest format that this node can read. STEP upgrades the cluster to format 2 if all nodes can read it. FINISH upgrades without checking the other nodes. An upgrade cannot be undone.", "Not in Redis."),
    COMMAND("dw.rejoin", -1, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_rejoin, NULL, NO_KEY, "dabbawal", "[address]", "Makes this node follow a primary even if their logs have diverged. The node saves the commits that the primary lacks in its `diverged` directory, and then replaces its data with the primary's. Without an address, the node uses the primary that it already follows.", "Not in Redis."),
    COMMAND("dw.diverged", 1, CMD_BAD_MULTI, PERM_ADMIN, cmd_dw_diverged, NULL, NO_KEY, "dabbawal", "", "Lists the files in the `diverged` directory. Each file holds commits that only this node had when its log diverged from the primary's.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(admin_commands, specs);
