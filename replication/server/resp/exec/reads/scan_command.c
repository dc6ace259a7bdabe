/* Runs the commands that iterate over a database (data_commands/scan.c), on a worker thread if they may take long or
 * need the disk. */
#include <stdio.h>
#include <stdlib.h>

#include "engine/conditional/long_write.h"
#include "engine/core/engine.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/data_commands/scan.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/handlers.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/exec/scan_cursors.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

/* ---- SCAN ---- */

struct scan_work {
  struct work w;
  struct scan_call call;
  int rc;
  struct dw_message error;
  uint8_t match[]; /* a copy of the pattern, because the connection's input buffer may move */
};

static bool scan_run(struct work *w) {
  struct scan_work *k = (struct scan_work *)w;
  k->rc = scan_some(w->e, &k->call);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void scan_after(struct work *w) {
  struct scan_work *k = (struct scan_work *)w;
  const bool found = k->rc == DW_OK;
  if (found) k->rc = w->c->closing ? DW_OK : scan_reply(&w->c->s->cursors, &w->c->output.buf, &k->call);
  if (k->rc) reply_rc(w->c, k->rc, found ? dw_error() : &k->error);
  scan_free(&k->call);
  free(k);
}

/* Takes ownership of the call's buffers. */
static enum handled scan_on_worker(struct conn *c, struct scan_call *call) {
  enum handled h;
  struct scan_work *k = may_count(c, &h) ? malloc(sizeof *k + call->o.match_n) : NULL;
  if (k) {
    *k = (struct scan_work){.w = {.run = scan_run, .after = scan_after, .reads = true}, .call = *call};
    k->call.cancel = &k->w.cancel;
    if (call->o.match) k->call.o.match = memcpy(k->match, call->o.match, call->o.match_n);
    work_start(c, &k->w);
    return HANDLED;
  }
  scan_free(call);
  if (h == HANDLED) conn_error(c, "OOM out of memory; SCAN was not run");
  return h;
}

enum handled cmd_scan(struct conn *c, const struct cmd *cmd) {
  struct scan_call k = {.o = parse_scan(cmd),
                        .ro = read_now(c),
                        .user = auth_user_for_worker(c, PERM_READ),
                        .ns = database_ns(c->db),
                        .max_bytes = soft_limit(c, OUT_SOFT)};
  if (k.o.error) return conn_error(c, "%s", k.o.error);
  int rc = scan_locate(c->s->e, &c->s->cursors, c->routed, &k);
  /* Skipping forbidden keys may take long, and stepping over a large value reads all of it. */
  if (rc == DW_OK && (k.user || engine_any_large_value(c->s->e))) return scan_on_worker(c, &k);
  memory_reads_begin(NULL);
  if (rc == DW_OK) rc = scan_some(c->s->e, &k);
  memory_reads_end();
  if (rc == DW_WOULD_BLOCK) {
    k.keys.len = k.next.len = k.found = 0;
    return scan_on_worker(c, &k);
  }
  if (rc == DW_OK) rc = scan_reply(&c->s->cursors, &c->output.buf, &k);
  scan_free(&k);
  if (read_later(c, rc)) return HANDLE_LATER;
  if (rc) reply_rc(c, rc, dw_error());
  return HANDLED;
}

/* ---- KEYS and RANDOMKEY ---- */

static enum handled walk(struct conn *c, const struct cmd *cmd, const char *name, int (*run)(struct reading *)) {
  struct reading r = {.cmd = cmd, .name = name, .run = run, .walks = true, .user = auth_user_for_worker(c, PERM_READ)};
  return read_as(c, &r);
}

enum handled cmd_keys(struct conn *c, const struct cmd *cmd) {
  return walk(c, cmd, "keys", read_matching_keys);
}

enum handled cmd_randomkey(struct conn *c, const struct cmd *cmd) {
  return walk(c, cmd, "randomkey", read_random_key);
}

/* ---- DBSIZE ---- */

static int count_database(struct admin_call *call) {
  const struct reading r = {.e = call->e, .ro = call->read, .db = call->db, .cancel = &call->work.cancel};
  long long count = 0;
  const int rc = count_keys(&r, &count);
  return rc ? rc : resp_int(&call->reply, count);
}
ADMIN_COMMAND(start_count) = {.run = count_database, .not_started = "DBSIZE was not run"};

enum handled cmd_dbsize(struct conn *c, const struct cmd *cmd) {
  enum handled h;
  return may_count(c, &h) ? start_count(c, cmd) : h;
}

/* ---- in a transaction or script ---- */

#define JOB_KEYS_MAX 1000000 /* the database's writers may be waiting for the job */
#define LEADER_KEYS_MAX 4096 /* a job that examines more moves to a worker */

static int walk_and_reply(struct key_command *e, struct reading *r) {
  const bool is_short = e->log && write_view_may_move(e->log);
  const long long most = is_short ? LEADER_KEYS_MAX : JOB_KEYS_MAX;
  long long keys_left = most - e->keys_walked;
  struct buf reply = {0};
  bool fits = false;
  r->keys_left = &keys_left;
  r->out = &reply;
  int rc = walk_run(r, &e->job->server->cursors, e->job->routed);
  e->keys_walked = most - keys_left;
  if (rc == DW_OK && keys_left < 0 && is_short) rc = write_view_expect_long(e->log);
  if (rc == DW_OK && keys_left < 0)
    rc = dw_fail(DW_INVALID,
                 "nothing was done: KEYS, SCAN, DBSIZE and RANDOMKEY can examine at most %d keys in one transaction or "
                 "script. Use a pattern that starts with a longer prefix, or send the command on its own",
                 JOB_KEYS_MAX);
  if (rc == DW_OK) rc = key_reply_reserve(e, r->bytes_needed > reply.len ? r->bytes_needed : reply.len, &fits);
  if (rc == DW_OK && fits) rc = resp_raw(e->reply, reply.data, reply.len);
  r->keys_left = NULL;
  r->out = NULL;
  buf_free(&reply);
  return rc;
}

/* A job that may write runs in log order, and any other job on a worker with a snapshot (large_job_needed). */
int walk_in_job(struct key_command *e, const struct cmd *cmd) {
  static const atomic_bool never;
  const struct user_record *user = user_is(e->job->user);
  struct reading r = {.e = e->job->server->e,
                      .cmd = cmd,
                      .point = e->point,
                      .proto = e->proto,
                      .db = e->db,
                      .user = user && !user_may_every_key(user, PERM_READ) ? user : NULL,
                      .cancel = &never,
                      .room = OUT_HARD - e->bytes_needed};
  int rc = DW_OK;
  if (e->log) {
    rc = key_settle_all(e);
    if (rc == DW_OK) rc = write_view_key_snapshot(e->log, database_ns(e->db), &r.snapshot);
    if (!e->script) e->keys_walked += dw_batch_count(e->out); /* the snapshot sorts them; scripts have a time limit */
  }
  if (rc == DW_OK) rc = walk_and_reply(e, &r);
  if (e->log) write_view_end_group_if_slow(e->log);
  dw_snapshot_destroy(r.snapshot);
  return rc;
}
