/* Runs large transactions, and commands that read large values before they write.
 *
 * Reading 50 MB takes about 100 ms, which is too long to block an event loop or the log leader. So a worker runs the
 * command at one consistent point of the applied data, and commits the resulting writes on the condition that no key
 * it read has changed. After a conflict the worker starts again. After TRIES conflicts the log leader runs the
 * command instead.
 *
 *   large_command_run -> reserve memory for the reply -> worker: run and commit -> the handler runs again -> reply
 *
 * Read-only scripts also run here. The connection waits in the meantime, so its replies stay in order. */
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
#include "replication/server/resp/exec/large_write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

#define TRIES 4

struct prepared {
  struct work w;
  struct job *job;
  bool writes;
  size_t keys;
  dw_write_options wo;
  dw_read_options ro;
  enum resp_proto proto;
  uint64_t begun_ns;

  dw_point at;       /* the command saw every write up to this position */
  uint64_t holds_ms; /* when the first key that it read expires; 0: never */
  struct buf seen, reply;
  dw_batch *batch;
  size_t room, takes;
  size_t bytes; /* the size of the arguments, which the batch holds a second time */
  int rc;
  dw_lsn lsn;
  char error[200];
};

/* ---- on the worker --------------------------------------------------------------------------------- */

static int at_point(struct engine_point *point, void *arg) {
  struct prepared *k = arg;
  k->seen.len = 0;
  dw_batch_clear(k->batch);
  k->batch->tag = deadline_tag(k->w.e);
  struct edit e = {.proto = k->proto,
                   .reply = &k->reply,
                   .out = k->batch,
                   .point = point,
                   .room = k->room,
                   .seen = k->writes ? &k->seen : NULL};
  int rc = job_run(k->job, &e);
  k->takes = e.takes;
  k->holds_ms = e.holds_ms;
  edit_end(&e);
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(k->reply.len) : rc;
}

static int announce_deadlines(const dw_batch *b, struct exact_view *v, dw_batch *out) {
  struct wal_op op;
  size_t at = b->ext_bytes;
  int rc = DW_OK;
  while (rc == DW_OK && b->tag && body_next_op(b->body.data, b->body.len, &at, &op) == DW_OK)
    if (op.type == OP_PUT && value_tagged(b->tag, op.val, op.vlen))
      rc = deadline_announce(v, out, op.key[0], op.key + 1);
  return rc;
}

static int verify(void *arg, struct exact_view *v, dw_batch *out) {
  struct prepared *k = arg;
  int rc = job_watched(k->job, v);
  if (rc == DW_OK && deadline_passed(k->holds_ms, exact_now_ms(v)))
    rc = dw_fail(DW_CONFLICT, "nothing was done: a key expired after the command had read it");
  for (size_t at = 0; rc == DW_OK && at < k->seen.len;) {
    const uint32_t n = get_u32(k->seen.data + at);
    rc = exact_unchanged(v, k->seen.data[at + 4], k->seen.data + at + 5, n, &k->at);
    at += 5 + n;
  }
  return rc ? rc : announce_deadlines(k->batch, v, out);
}

static int in_order(void *arg, struct exact_view *v, dw_batch *out) {
  struct prepared *k = arg;
  struct edit e = {.proto = k->proto, .reply = &k->reply, .log = v, .out = out, .room = k->room};
  int rc = job_run(k->job, &e);
  k->takes = e.takes;
  edit_end(&e);
  if (k->takes > k->room) dw_batch_clear(out); /* commit nothing; it will run again with more reply memory */
  return resp_lost() && rc == DW_OK ? dw_fail_nomem(k->reply.len) : rc;
}

static int gone(void) {
  return dw_fail(DW_CLOSED, "the command was not run because the client has disconnected");
}

static int write_it(dw_engine *e, struct prepared *k) {
  for (int i = 0; i < TRIES; i++) {
    k->at = engine_read_point(e);
    int rc = engine_at_point(e, NULL, k->keys, at_point, k);
    if (rc || k->takes > k->room) return rc;
    if (atomic_load(&k->w.cancel)) return gone();
    rc = exact_write(e, &k->wo, k->batch, &(struct exact_write){verify, k}, &k->lsn);
    if (rc != DW_CONFLICT || k->job->lost) return rc;
  }
  return exact_write(e, &k->wo, NULL, &(struct exact_write){in_order, k}, &k->lsn);
}

static bool run(struct work *w) {
  struct prepared *k = (struct prepared *)w;
  if (!k->batch && !(k->batch = dw_batch_create()))
    k->rc = dw_fail_nomem(0);
  else if (atomic_load(&w->cancel))
    k->rc = gone();
  else
    k->rc = k->writes ? write_it(w->e, k) : engine_at_point(w->e, &k->ro, k->keys, at_point, k);
  if (k->rc) snprintf(k->error, sizeof k->error, "%s", dw_last_error());
  return false;
}

/* ---- on the event loop ----------------------------------------------------------------------------- */

void prepare_forget(struct conn *c) {
  struct prepared *k = c->current.prepared;
  if (!k) return;
  dw_batch_destroy(k->batch);
  buf_free(&k->seen);
  buf_free(&k->reply);
  job_free(k->job);
  free(k);
  c->current.prepared = NULL;
  c->memory.for_worker = 0;
}

static void after(struct work *w) {
  const struct prepared *k = (struct prepared *)w;
  if (k->rc == DW_OK && k->takes <= k->room) post_publish_all(w->c->s, &k->job->news);
  w->c->input.pinned = false;
  w->c->current.prepared = (struct prepared *)w; /* a closing connection frees it, too */
  w->c->memory.for_worker = w->c->current.prepared->reply.cap + w->c->current.prepared->bytes;
}

static enum handled begin(struct conn *c, struct prepared *k, size_t room) {
  int rc = memory_room_elsewhere(c, room + k->bytes);
  c->current.prepared = k;
  if (rc) {
    if (memory_later(c, rc)) {
      prepare_forget(c);
      return HANDLE_LATER;
    }
    reply_rc(c, &c->output.buf, rc, 0, dw_last_error());
    prepare_forget(c);
    return HANDLED;
  }
  c->current.prepared = NULL;
  c->input.pinned = !k->job->array; /* a transaction's arguments are not in the input buffer */
  k->room = room;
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
    const struct key_range keys = command_keys(&cmd, spec, NULL);
    for (size_t i = keys.first; i < keys.end; i += keys.step)
      bytes += engine_large_value(c->s->e, database_ns(db), cmd.argv[i], cmd.argl[i]);
  }
  return bytes;
}

/* Returns the union of the flags of the job's commands. */
static unsigned flags_of(const struct job *j) {
  unsigned flags = 0;
  for (uint32_t k = 0; k < j->count; k++) flags |= resp_find(j->argv[j->begin[k]], j->argl[j->begin[k]])->flags;
  return flags;
}

bool prepares_job(const struct conn *c, const struct job *j, size_t bytes) {
  if (c->tokens.current.source) return false; /* an idempotency token must be looked up in log order */
  const unsigned flags = flags_of(j);
  /* Scripts never run on an event loop. A script that writes cannot run at a point, because the overlay borrows the
   * written values and a script's values do not outlive the call. */
  if (flags & CMD_SCRIPT) return !(flags & CMD_WRITE) && !j->watched.len;
  if (c->current.prepared) return true;
  return bytes >= LARGE_COMMAND || large_values(c, j, false);
}

bool prepares_edit(const struct conn *c, const struct cmd *cmd) {
  size_t begin[2] = {0, cmd->argc};
  return prepares_job(c, &(struct job){.count = 1, .argv = cmd->argv, .argl = cmd->argl, .begin = begin},
                      cmd_bytes(cmd));
}

static enum handled ends(struct conn *c) {
  struct prepared *k = c->current.prepared;
  if (k->rc == DW_OK && k->takes > k->room) { /* run again with enough reply memory */
    c->current.prepared = NULL;
    return begin(c, k, k->takes + 4096 + 64 * k->job->begin[k->job->count]);
  }
  if (k->rc && !k->writes && read_later(c, k->rc)) {
    prepare_forget(c);
    return HANDLE_LATER;
  }
  if (k->rc == DW_OK && c->output.buf.len) { /* send earlier replies first, to avoid copying this one */
    c->output.stalled = true;
    return HANDLE_LATER;
  }
  c->l->now_ns = k->begun_ns; /* the command's duration includes the worker's time */
  if (k->lsn) c->last_lsn = k->lsn;
  if (k->job->lost) {
    resp_nil_array(&c->output.buf, c->proto);
  } else if (k->rc) {
    if (k->lsn) count_up(&c->l->counts.indoubt);
    reply_rc(c, &c->output.buf, k->rc, k->lsn, k->error);
  } else {
    if (k->job->selects) c->db = k->job->selected;
    if (k->job->news.len) post_published(c);
    if (k->reply.len && k->reply.data[0] == '-') {
      count_up(&c->l->counts.errors);
      stats_error(c->l, k->reply.data + 1, k->reply.len - 1);
    }
    buf_free(&c->output.buf);
    c->output.buf = k->reply;
    k->reply = (struct buf){0};
  }
  prepare_forget(c);
  return HANDLED;
}

enum handled prepare_job(struct conn *c, struct job *j, size_t keys, bool writes) {
  if (c->current.prepared) return ends(c);
  struct prepared *k = c->queue.count ? NULL : calloc(1, sizeof *k);
  if (c->queue.count) { /* the job must see the earlier writes and reply after them */
    job_free(j);
    set_block(c, BLOCK_WRITES);
    return HANDLE_LATER;
  }
  if (!k) {
    job_free(j);
    conn_error(c, "OOM out of memory; the command was not run");
    return HANDLED;
  }
  job_attach(j, c);
  *k = (struct prepared){.w = {.run = run, .after = after, .reads = !writes, .writes = writes},
                         .job = j,
                         .writes = writes,
                         .keys = flags_of(j) & CMD_SCRIPT ? SIZE_MAX : keys,
                         .wo = c->write,
                         .ro = read_now(c),
                         .proto = c->proto,
                         .begun_ns = c->l->now_ns};
  for (size_t i = 0; writes && i < j->begin[j->count]; i++) k->bytes += j->argl[i];
  return begin(c, k, 4096 + 64 * j->begin[j->count] + large_values(c, j, true));
}

enum handled prepare_edit(struct conn *c, const struct cmd *cmd) {
  struct job *j = c->current.prepared || c->queue.count ? NULL : job_borrow(cmd);
  if (c->current.prepared) /* the input may have moved since */
    memcpy(c->current.prepared->job->argv, cmd->argv, cmd->argc * sizeof *cmd->argv);
  if (!j && !c->current.prepared && !c->queue.count) {
    conn_error(c, "OOM out of memory; the command was not run");
    return HANDLED;
  }
  return prepare_job(c, j, cmd->argc, c->current.spec->flags & CMD_WRITE);
}
