/* Runs large transactions, and commands that read large values before they write.
 *
 * Reading 50 MB takes about 100 ms, which is too long to block an event loop or the log leader. So a worker runs the
 * command at one consistent point of the applied data, and commits the resulting writes on the condition that no key
 * it read has changed. After a conflict the worker starts again. After TRIES conflicts the log leader runs the
 * command instead. It also runs every command that changes a collection.
 *
 *   large_command_run -> reserve memory for the reply -> worker: run and commit -> the handler runs again -> reply
 *
 * Read-only scripts also run here. The connection waits in the meantime, so its replies stay in order. */
#include "engine/policy/policy_write.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/exec/large_command.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/commit/batch.h"
#include "engine/core/engine.h"
#include "engine/expiry/ttl.h"
#include "replication/server/resp/data_commands/expire.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/writes/merged_writes.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/policy/command_policy.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

#define TRIES 4

struct large_command {
  struct work w;
  struct job *job;
  bool writes, needs_log_order;
  size_t keys;
  dw_write_options wo;
  struct policy_lookup policy; /* of the declared keys; all zero without policies */
  dw_read_options ro;
  enum resp_proto proto;
  uint64_t begun_ns;

  dw_point at;       /* the command saw every write up to this position */
  uint64_t holds_ms; /* when the first key that it read expires; 0: never */
  struct buf seen, reply;
  dw_batch *batch;
  size_t room, bytes_needed;
  size_t bytes; /* the size of the arguments, which the batch holds a second time */
  int rc;
  dw_lsn lsn;
  struct dw_message error;
};

/* ---- on the worker --------------------------------------------------------------------------------- */

static int at_point(struct engine_point *point, void *arg) {
  struct large_command *k = arg;
  k->seen.len = 0;
  dw_batch_clear(k->batch);
  k->batch->tag = ttl_value_tag(k->w.e);
  struct key_command e = {.proto = k->proto,
                          .reply = &k->reply,
                          .out = k->batch,
                          .point = point,
                          .room = k->room,
                          .seen = k->writes ? &k->seen : NULL};
  int rc = job_run(k->job, &e);
  k->bytes_needed = e.bytes_needed;
  k->holds_ms = e.holds_ms;
  k->needs_log_order = e.needs_log_order;
  key_command_end(&e);
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(k->reply.len) : rc;
}

static int announce_deadlines(const dw_batch *b, struct write_view *v, dw_batch *out) {
  struct wal_op op;
  size_t at = b->ext_bytes;
  int rc = DW_OK;
  while (rc == DW_OK && b->tag && body_next_op(b->body.data, b->body.len, &at, &op) == DW_OK)
    if (op.type == OP_PUT && value_tagged(b->tag, op.val, op.vlen)) rc = ttl_add_hint(v, out, op.key[0], op.key + 1);
  return rc;
}

static int verify(void *arg, struct write_view *v, dw_batch *out) {
  struct large_command *k = arg;
  int rc = job_watched(k->job, v);
  if (rc == DW_OK && deadline_passed(k->holds_ms, write_view_now_ms(v)))
    rc = dw_fail(DW_CONFLICT,
                 "nothing was done: a key that the command had read expired before the command could commit");
  for (size_t at = 0; rc == DW_OK && at < k->seen.len;) {
    const uint32_t n = get_u32(k->seen.data + at);
    rc = write_view_check_unchanged(v, k->seen.data[at + 4], k->seen.data + at + 5, n, &k->at);
    at += 5 + n;
  }
  return rc ? rc : announce_deadlines(k->batch, v, out);
}

static int in_order(void *arg, struct write_view *v, dw_batch *out) {
  struct large_command *k = arg;
  struct key_command e = {.proto = k->proto, .reply = &k->reply, .log = v, .out = out, .room = k->room};
  int rc = job_run_movable(k->job, &e);
  k->bytes_needed = e.bytes_needed;
  key_command_end(&e);
  if (k->bytes_needed > k->room) dw_batch_clear(out); /* commit nothing; it will run again with more reply memory */
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(k->reply.len) : rc;
}

static int gone(void) {
  return dw_fail(DW_CLOSED, "the command was not run because the client has disconnected");
}

static int commit(dw_engine *e, struct large_command *k, const dw_batch *batch, write_decide_fn decide) {
  if (k->policy.owner) policy_hint_of_thread = &k->policy;
  const int rc = conditional_write(e, &k->wo, batch, &(struct conditional_write){decide, k}, &k->lsn);
  policy_hint_of_thread = NULL;
  return rc;
}

static int write_it(dw_engine *e, struct large_command *k) {
  for (int i = 0; i < TRIES; i++) {
    k->at = engine_read_point(e);
    int rc = engine_at_point(e, NULL, k->keys, at_point, k);
    if (k->needs_log_order) break;
    if (rc || k->bytes_needed > k->room) return rc;
    if (atomic_load(&k->w.cancel)) return gone();
    rc = commit(e, k, k->batch, verify);
    if (rc != DW_CONFLICT || k->job->lost) return rc;
  }
  return commit(e, k, NULL, in_order);
}

static bool run(struct work *w) {
  struct large_command *k = (struct large_command *)w;
  if (!k->batch && !(k->batch = dw_batch_create()))
    k->rc = dw_fail_nomem(0);
  else if (atomic_load(&w->cancel))
    k->rc = gone();
  else
    k->rc = k->writes ? write_it(w->e, k) : engine_at_point(w->e, &k->ro, k->keys, at_point, k);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

/* ---- on the event loop ----------------------------------------------------------------------------- */

void large_command_free(struct conn *c) {
  struct large_command *k = c->current.large_command;
  if (!k) return;
  dw_batch_destroy(k->batch);
  buf_free(&k->seen);
  buf_free(&k->reply);
  job_free(k->job);
  free(k);
  c->current.large_command = NULL;
  c->memory.for_worker = 0;
}

static void after(struct work *w) {
  const struct large_command *k = (struct large_command *)w;
  if (k->rc == DW_OK && k->bytes_needed <= k->room) delivery_publish_job(w->c, k->job, 0);
  if (k->rc && k->error.in_doubt) delivery_abandon_job(k->job);
  w->c->input.pinned = false;
  w->c->current.large_command = (struct large_command *)w; /* a closing connection frees it, too */
  w->c->memory.for_worker = w->c->current.large_command->reply.cap + w->c->current.large_command->bytes;
}

static enum handled begin(struct conn *c, struct large_command *k, size_t room) {
  int rc = memory_reserve_for_worker(c, room + k->bytes);
  c->current.large_command = k;
  if (rc) {
    if (memory_later(c, rc)) {
      large_command_free(c);
      return HANDLE_LATER;
    }
    reply_rc(c, rc, dw_error());
    large_command_free(c);
    return HANDLED;
  }
  c->current.large_command = NULL;
  c->input.pinned = !k->job->array; /* a transaction's arguments are not in the input buffer */
  k->room = room;
  job_forget_long_run(k->job);
  buf_free(&k->reply);
  work_start(c, &k->w);
  return HANDLE_LATER;
}

/* True if the command's reply contains the values that it reads. */
static bool answers(const struct cmd *cmd, const char *name) {
  return strncmp(name, "get", 3) == 0 || strcmp(name, "mget") == 0 ||
         (strcmp(name, "set") == 0 && value_options(cmd, true).get);
}

/* Returns the total size of the job's values that are known to be large. With `answered`, only values that become
 * part of the reply are counted. */
static size_t large_values(const struct conn *c, const struct job *j, bool answered) {
  size_t bytes = 0;
  unsigned db = c->db;
  for (uint32_t k = 0; k < j->count && engine_any_large_value(c->s->e); k++) {
    const struct cmd cmd = job_command(j, k);
    const struct cmd_spec *spec = resp_find(cmd.argv[0], cmd.argl[0]);
    if (cmd_is(&cmd, 0, "select")) (void)cmd_database(&cmd, 1, &db);
    if (spec->flags & CMD_SCRIPT || (answered && !answers(&cmd, spec->name))) continue;
    const struct key_range keys = command_keys(&cmd, spec, subcommand_of(&cmd, spec));
    for (size_t i = keys.first; i < keys.end; i = key_next(keys, i))
      bytes += engine_large_value(c->s->e, database_ns(db), cmd.argv[i], cmd.argl[i]);
  }
  return bytes;
}

/* Returns the union of the flags of the job's commands. */
static unsigned flags_of(const struct job *j) {
  unsigned flags = 0;
  for (uint32_t k = 0; k < j->count; k++) {
    const struct cmd cmd = job_command(j, k);
    flags |= command_flags(&cmd, resp_find(cmd.argv[0], cmd.argl[0]));
  }
  return flags;
}

bool large_job_needed(const struct conn *c, const struct job *j, size_t bytes) {
  if (c->tokens.current.source) return false; /* an idempotency token must be looked up in log order */
  const unsigned flags = flags_of(j);
  /* Scripts never run on an event loop. A script that writes runs in log order, so a conflict never repeats it.
   * The same holds for KEYS, FUNCTION and the like, whose conflicts could not be detected. */
  if (flags & (CMD_SCRIPT | CMD_WALKS | CMD_LIBRARIES)) return !(flags & CMD_WRITE) && !j->watched.len;
  if (c->current.large_command) return true;
  return bytes >= LARGE_COMMAND || large_values(c, j, false);
}

bool large_command_needed(const struct conn *c, const struct cmd *cmd) {
  size_t begin[2] = {0, cmd->argc};
  return large_job_needed(c, &(struct job){.count = 1, .argv = cmd->argv, .argl = cmd->argl, .begin = begin},
                          cmd_bytes(cmd));
}

static enum handled ends(struct conn *c) {
  struct large_command *k = c->current.large_command;
  if (k->rc == DW_OK && k->bytes_needed > k->room) { /* run again, with room for values that keep growing */
    c->current.large_command = NULL;
    return begin(c, k, k->bytes_needed + k->bytes_needed / 8 + 4096 + 64 * k->job->begin[k->job->count]);
  }
  if (k->rc && !k->writes && read_later(c, k->rc)) {
    large_command_free(c);
    return HANDLE_LATER;
  }
  if (k->rc == DW_OK && c->output.buf.len) { /* send earlier replies first, to avoid copying this one */
    c->output.stalled = true;
    return HANDLE_LATER;
  }
  c->l->now_ns = k->begun_ns; /* the command's duration includes the worker's time */
  conn_wrote(c, k->lsn);
  if (c->tracker && k->lsn) tracking_wrote(c, k->lsn);
  if (k->job->lost) {
    resp_nil_array(&c->output.buf, c->proto);
  } else if (k->rc) {
    reply_rc(c, k->rc, &k->error);
  } else {
    if (k->job->selects) c->db = k->job->selected;
    if (k->job->news.len) delivery_after_publish(c);
    if (k->reply.len && k->reply.data[0] == '-') {
      count_up(&c->l->counts.errors);
      stats_error(c->l, k->reply.data + 1, k->reply.len - 1);
    }
    if (c->output.buf.len) { /* the LSN, for a router */
      resp_raw(&c->output.buf, k->reply.data, k->reply.len);
    } else {
      buf_free(&c->output.buf);
      c->output.buf = k->reply;
      k->reply = (struct buf){0};
    }
  }
  if (k->job->merged_bytes) {
    merged_job_consume(c, k->job);
    merged_job_reply(c, k->job, &c->output.buf, k->rc, &k->error);
  }
  large_command_free(c);
  return HANDLED;
}

static int admit_write(struct conn *c, struct large_command *k) {
  const int rc = policies_in_use(c->s->e) ? command_policy_of_job(c, k->job, &k->policy) : DW_OK;
  k->w.source = admission_source(c, k->bytes);
  return rc ? rc : admission_charge_user(c);
}

enum handled large_job_run(struct conn *c, struct job *j, size_t keys, bool writes) {
  if (c->current.large_command) return ends(c);
  struct large_command *k = c->queue.count ? NULL : calloc(1, sizeof *k);
  if (c->queue.count) { /* the job must see the earlier writes and reply after them */
    job_free(j);
    set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  }
  if (!k) {
    job_free(j);
    return conn_error(c, "OOM out of memory; the command was not run");
  }
  job_attach(j, c);
  *k = (struct large_command){.w = {.run = run, .after = after, .reads = !writes, .writes = writes},
                              .job = j,
                              .writes = writes,
                              .keys = flags_of(j) & (CMD_SCRIPT | CMD_WALKS) ? SIZE_MAX : keys,
                              .wo = c->write,
                              .ro = read_now(c),
                              .proto = c->proto,
                              .begun_ns = c->l->now_ns};
  for (size_t i = 0; writes && i < j->begin[j->count]; i++) k->bytes += j->argl[i];
  const int rc = writes ? admit_write(c, k) : DW_OK;
  if (rc) {
    reply_rc(c, rc, dw_error());
    job_free(j);
    free(k);
    return HANDLED;
  }
  return begin(c, k, 4096 + 64 * j->begin[j->count] + large_values(c, j, true));
}

enum handled large_command_run(struct conn *c, const struct cmd *cmd) {
  if (!c->current.large_command && c->current.spec->flags & CMD_WRITE && admission_overload_waits(c, cmd))
    return HANDLE_LATER;
  struct job *j = c->current.large_command || c->queue.count ? NULL : job_borrow(cmd);
  if (c->current.large_command) /* the input may have moved since */
    memcpy(c->current.large_command->job->argv, cmd->argv, cmd->argc * sizeof *cmd->argv);
  if (!j && !c->current.large_command && !c->queue.count)
    return conn_error(c, "OOM out of memory; the command was not run");
  return large_job_run(c, j, cmd->argc, c->current.spec->flags & CMD_WRITE);
}
