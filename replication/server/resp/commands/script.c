/* EVAL, EVALSHA, their _RO forms, and SCRIPT (docs/guides/scripts.md).
 *
 * A script runs as a key command that calls other key commands. A script that may write runs in log order, and all of
 * its writes form one commit. The _RO forms run on a worker thread and read from a snapshot.
 *
 * A script can catch an error reply from a command. An error code that a command returns fails the whole job instead.
 * One such code means that the engine is not ready yet; the script then runs again from the beginning. */
#include "replication/server/resp/commands/script.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/conditional/long_write.h"
#include "engine/shard/shard.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/large_command.h"
#include "replication/server/resp/exec/script_cache.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/residency/client_region.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/redirect.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

/* ---- commands that scripts call -------------------------------------------------------------------- */

/* TIME in a script uses the expiry clock, which does not go backwards after a failover. */
static int time_now(struct key_command *e, const struct cmd *cmd) {
  const unsigned long long ms = key_command_now_ms(e), parts[] = {ms / 1000, ms % 1000 * 1000};
  char text[24];
  (void)cmd;
  int rc = resp_array(e->reply, 2);
  for (size_t i = 0; rc == DW_OK && i < 2; i++)
    rc = resp_bulk(e->reply, text, (size_t)snprintf(text, sizeof text, "%llu", parts[i]));
  return rc;
}

static int echo(struct key_command *e, const struct cmd *cmd) {
  if (cmd->argc > 2) return resp_error(e->reply, "ERR wrong number of arguments for 'ping' command");
  return cmd->argc == 1 ? resp_simple(e->reply, "PONG") : key_reply_value(e, DW_OK, cmd->argv[1], cmd->argl[1]);
}

/* WAIT or WAITAOF. A script cannot wait, and no node has its writes before it ends. */
static int wait_in_vain(struct key_command *e, const struct cmd *cmd) {
  static const char two_zeros[] = "*2\r\n:0\r\n:0\r\n";
  return cmd_is(cmd, 0, "wait") ? resp_int(e->reply, 0) : resp_raw(e->reply, two_zeros, sizeof two_zeros - 1);
}

static key_command_fn edit_for_script(const struct cmd *cmd) {
  if (cmd_is(cmd, 0, "wait") || cmd_is(cmd, 0, "waitaof")) return wait_in_vain;
  if (cmd_is(cmd, 0, "time")) return time_now;
  return cmd_is(cmd, 0, "ping") || cmd_is(cmd, 0, "echo") ? echo : key_command_of(cmd);
}

static int refuse(struct key_command *e, const struct cmd *cmd, const struct cmd_spec *spec, enum denial denial) {
  char name[COMMAND_NAME_BYTES];
  command_name(cmd, spec, name);
  auth_audit(e->job->audit_conn, (struct audit_event){.kind = AUDIT_REFUSAL,
                                                      .event = "refused",
                                                      .user = user_is(e->job->user)->name,
                                                      .what = name,
                                                      .why = denial_text(denial)});
  return resp_error(e->reply, "ERR The user executing the script can't %s",
                    denial == ACL_DENIED_KEY ? "access at least one of the keys mentioned in the command arguments"
                    : denial == ACL_DENIED_CHANNEL ? "publish to the channel mentioned in the command"
                                                   : "run this command or subcommand");
}

static bool permits(struct vm_task *t, const struct cmd *cmd) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const struct user_record *u = user_is(((struct script_run *)t)->key_command->job->user);
  return spec && arity_fits(spec->arity, cmd->argc) && acl_check_command(u, cmd, spec) == ACL_ALLOWED;
}

static int run_command(struct key_command *e, const struct cmd *cmd, bool read_only) {
  const struct cmd_spec *spec = resp_find(cmd->argv[0], cmd->argl[0]);
  const bool bad_subcommand = spec && cmd->argc > 1 && bad_key_subcommand(cmd, spec);
  if (!spec || (bad_subcommand && !subcommand_of(cmd, spec)))
    return resp_error(e->reply, "ERR Unknown Redis command called from script");
  if (bad_subcommand || !arity_fits(spec->arity, cmd->argc))
    return resp_error(e->reply, "ERR Wrong number of args calling Redis command from script");
  if (spec->flags & CMD_DUMPS &&
      client_region_check(e->job->audit_conn, e->job->user ? user_is(e->job->user)->name : "", spec->name,
                          (dw_bytes){cmd->argv[1], cmd->argl[1]}, true))
    return resp_error(e->reply, "RESIDENCY %s", dw_last_error());
  const key_command_fn key_command =
      command_flags(cmd, spec) & (CMD_SCRIPT | CMD_LIBRARIES) ? NULL : edit_for_script(cmd);
  if (!key_command) return resp_error(e->reply, "ERR This Redis command is not allowed from script");
  const enum denial denial = e->job->user ? acl_check_command(user_is(e->job->user), cmd, spec) : ACL_ALLOWED;
  if (denial) return refuse(e, cmd, spec, denial);
  if (read_only && (spec->flags & CMD_WRITE || spec->rights & ON_CHANNEL))
    return resp_error(e->reply, "ERR Write commands are not allowed from read-only scripts.");
  if (shard_in_use(e->job->server->e)) {
    const char *error = command_database_error(cmd, spec);
    if (error) return resp_error(e->reply, "%s", error);
    const int rc = redirect_check_script_command(e, cmd, spec);
    if (rc) return rc;
  }
  if (e->job->tracker) tracker_add_keys(e->job->tracker, cmd, spec);
  if (monitors_exist(&e->job->server->monitors)) monitor_show(e->job->server, e->db, "lua", cmd);
  return key_command_run(key_command, e, cmd);
}

static size_t written(const struct key_command *e) {
  return key_command_bytes_written(e) + e->job->news.len;
}

static int call(struct vm_task *t, const struct cmd *cmd, enum resp_proto proto, size_t room, struct buf *reply) {
  const struct script_run *r = (struct script_run *)t;
  struct key_command *e = r->key_command;
  const size_t before = written(e);
  e->proto = proto;
  e->reply = reply;
  e->room = 0;
  e->bytes_needed = room < OUT_HARD ? OUT_HARD - room : 0; /* so that a reply larger than `room` is refused */
  e->script = t;
  const int rc = run_command(e, cmd, r->read_only);
  e->script = NULL;
  const size_t after = written(e); /* less than before if a shorter value has replaced a buffered one */
  t->outside += e->bytes_needed > OUT_HARD ? room + 1 : after > before ? after - before : 0;
  return rc;
}

static int step(const struct vm_task *t) {
  return write_view_step(((const struct script_run *)t)->key_command->log);
}

/* ---- running in a job ------------------------------------------------------------------------------ */

int script_run_in_job(struct key_command *e, struct script_run *r) {
  struct job *j = e->job;
  const size_t room = e->room, bytes_needed = e->bytes_needed, reply_at = e->reply->len;
  const unsigned db = e->db;
  r->task.proto = e->proto;
  r->task.reply = e->reply;
  r->task.began_ns = &j->scripts_began_ns;
  r->task.call = call;
  r->task.step = e->log ? step : NULL;
  r->task.permits = j->user ? permits : NULL;
  r->pause = &j->script_pause;
  r->key_command = e;
  int rc = scripts_run(j->scripts, r);
  j->was_refused |= r->by_sha && !r->task.compiled;
  e->proto = r->task.proto;
  e->reply = r->task.reply;
  e->room = room;
  e->bytes_needed = bytes_needed;
  e->db = db; /* a SELECT in a script lasts only until the script ends */
  if (e->log) write_view_end_group_if_slow(e->log);
  if (rc == DW_OK) rc = redirect_escape_script_error(j->server->e, e->reply, reply_at);
  if (rc == DW_OK) rc = scripts_reserve_reply(j->scripts, &j->scripts_held, e->reply->len + j->news.len);
  if (rc) { /* the error reply may be queued for a long time, and no limit covers these buffers */
    buf_free(e->reply);
    buf_free(&j->news);
  }
  return rc;
}

const char *script_set_arguments(struct vm_task *t, const struct cmd *cmd, long long keys) {
  const size_t n = (size_t)keys;
  if (keys < 0) return "ERR Number of keys can't be negative";
  if (n > cmd->argc - 3) return "ERR Number of keys can't be greater than number of args";
  t->keys = (struct cmd){n, cmd->argv + 3, cmd->argl + 3};
  t->args = (struct cmd){cmd->argc - 3 - n, cmd->argv + 3 + n, cmd->argl + 3 + n};
  return NULL;
}

/* ---- EVAL ------------------------------------------------------------------------------------------ */

static int evaluate(struct key_command *e, const struct cmd *cmd, bool by_sha, bool read_only) {
  struct script_run r = {.text = cmd->argv[1], .n = cmd->argl[1], .by_sha = by_sha, .read_only = read_only};
  long long keys;
  const char *error = cmd_int(cmd, 2, &keys) ? script_set_arguments(&r.task, cmd, keys) : NOT_AN_INTEGER;
  return error ? resp_error(e->reply, "%s", error) : script_run_in_job(e, &r);
}

static int eval(struct key_command *e, const struct cmd *cmd) {
  return evaluate(e, cmd, false, false);
}
static int evalsha(struct key_command *e, const struct cmd *cmd) {
  return evaluate(e, cmd, true, false);
}
static int eval_ro(struct key_command *e, const struct cmd *cmd) {
  return evaluate(e, cmd, false, true);
}
static int evalsha_ro(struct key_command *e, const struct cmd *cmd) {
  return evaluate(e, cmd, true, true);
}

/* ---- SCRIPT ---------------------------------------------------------------------------------------- */

/* SCRIPT LOAD compiles on a worker thread, because compiling can take as long as running a script. */
struct load_work {
  struct work w;
  struct scripts *scripts;
  struct script_run run;
  uint64_t began_ns;
  struct buf refusal;
  int rc;
  struct dw_message error;
  uint8_t text[];
};

static bool load_run(struct work *w) {
  struct load_work *k = (struct load_work *)w;
  k->rc = scripts_run(k->scripts, &k->run);
  if (resp_lost() && k->rc == DW_OK) k->rc = dw_fail_nomem(k->refusal.len);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void load_after(struct work *w) {
  struct load_work *k = (struct load_work *)w;
  if (k->rc)
    reply_rc(w->c, k->rc, &k->error);
  else if (k->run.task.compiled)
    resp_bulk_str(&w->c->output.buf, k->run.task.sha);
  else
    conn_error(w->c, "%.*s", (int)k->refusal.len - 3, (const char *)k->refusal.data + 1);
  buf_free(&k->refusal);
  free(k);
}

#define LOAD_IN_MULTI_MS 500u /* the other connections of the event loop wait meanwhile */

static enum handled script_load(struct conn *c, const struct cmd *cmd) {
  /* one extra byte triggers the size error */
  const size_t n = cmd->argl[2] > SCRIPT_MAX_BYTES ? SCRIPT_MAX_BYTES + 1 : cmd->argl[2];
  struct load_work *k = calloc(1, sizeof *k + n);
  if (!k) return conn_error(c, "OOM out of memory; the script was not loaded");
  memcpy(k->text, cmd->argv[2], n);
  k->w = (struct work){.c = c, .run = load_run, .after = load_after, .reads = true};
  k->scripts = c->s->scripts;
  k->run = (struct script_run){
      .task = {.compiles_only = true, .reply = &k->refusal, .began_ns = &k->began_ns}, .text = k->text, .n = n};
  if (c->txn.open) { /* EXEC needs the reply immediately */
    conn_said(c);    /* handle a failed allocation of an earlier reply first */
    k->run.task.began_ns = &c->txn.loads_began_ns;
    k->run.longest_ms = LOAD_IN_MULTI_MS;
    load_run(&k->w);
    load_after(&k->w);
  } else {
    work_start(c, &k->w);
  }
  return HANDLED;
}

static enum handled script_exists(struct conn *c, const struct cmd *cmd) {
  resp_array(&c->output.buf, cmd->argc - 2);
  for (size_t i = 2; i < cmd->argc; i++)
    resp_int(&c->output.buf, scripts_know(c->s->scripts, cmd->argv[i], cmd->argl[i]));
  return HANDLED;
}

static enum handled script_show(struct conn *c, const struct cmd *cmd) {
  if (scripts_show(c->s->scripts, cmd->argv[2], cmd->argl[2], &c->output.buf) == DW_NOT_FOUND)
    return conn_error(c, "NOSCRIPT No matching script.");
  return HANDLED;
}

static enum handled script_flush(struct conn *c, const struct cmd *cmd) {
  if (cmd->argc > 3 || (cmd->argc == 3 && !cmd_is(cmd, 2, "SYNC") && !cmd_is(cmd, 2, "ASYNC")))
    return conn_error(c, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  scripts_forget(c->s->scripts);
  return reply_ok(c, cmd);
}

static enum handled script_kill(struct conn *c, const struct cmd *cmd) {
  return scripts_kill(c->s->scripts, false) ? reply_ok(c, cmd) : conn_error(c, NOT_BUSY);
}

static const struct subcommand script_subs[] = {
    {"load", 3, READ_OR_WRITE, script_load, "<script>",
     "Adds a script to this node's script cache and returns its SHA-1 digest.", 0},
    {"exists", -3, READ_OR_WRITE, script_exists, "<sha1> [<sha1> ...]",
     "Reports for each SHA-1 digest whether the script is in this node's script cache.", 0},
    {"show", 3, READ_OR_WRITE, script_show, "<sha1>", "Returns the text of a script in this node's script cache.", 0},
    {"flush", -2, PERM_ADMIN, script_flush, "[ASYNC | SYNC]", "Removes all scripts from this node's script cache.", 0},
    {"kill", 2, PERM_ADMIN, script_kill, "", "Stops the scripts that are running now and discards their writes.", 0},
};

#define WORDS " numkeys [key [key ...]] [arg [arg ...]]"
/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("eval", -3, CMD_WRITES | CMD_SCRIPT, PERM_WRITE, run_write_command, eval, NO_KEY, "scripting", "script" WORDS,
            "Runs a Lua script atomically. The script reads from one point in time, and its writes form one commit.", "Runs only on the primary. A script's time and memory are limited; see [Lua scripts](../guides/scripts.md)."),
    COMMAND("evalsha", -3, CMD_WRITES | CMD_SCRIPT, PERM_WRITE, run_write_command, evalsha, NO_KEY, "scripting", "sha1" WORDS, "Runs a cached Lua script, identified by its SHA-1 digest, in the same way as EVAL.", "Runs only on the primary. The time and memory limits of EVAL apply."),
    COMMAND("eval_ro", -3, CMD_READ | CMD_SCRIPT, PERM_READ, large_command_run, eval_ro, NO_KEY, "scripting", "script" WORDS,
            "Runs a read-only Lua script on a primary or a follower.", "The time and memory limits of EVAL apply."),
    COMMAND("evalsha_ro", -3, CMD_READ | CMD_SCRIPT, PERM_READ, large_command_run, evalsha_ro, NO_KEY, "scripting", "sha1" WORDS,
            "Runs a cached read-only Lua script, identified by its SHA-1 digest, on a primary or a follower.", "The time and memory limits of EVAL apply."),
    CONTAINER("script", 0, NULL, "scripting", "Manages this node's script cache and stops running scripts.", "The cache holds at most 10,000 scripts. KILL can also stop a script that has already written. SCRIPT DEBUG is not supported.", script_subs),
};
/* clang-format on */
COMMAND_LIST(script_commands, specs);
