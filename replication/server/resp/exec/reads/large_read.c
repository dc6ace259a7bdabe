/* Reads of large values.
 *
 * Reading, verifying and copying the largest possible value takes about 100 ms, which is too long to block an event
 * loop. So a worker runs any command that reads a value known to be large (engine_large_value):
 *
 *   large_read_run -> reserve memory -> worker: reading_run -> the handler runs again -> reply
 *
 * The connection waits in the meantime, so its replies stay in order. Memory for the reply is reserved from an
 * estimate of the values' sizes. If the estimate was too low, the worker reports the real size and the read is
 * repeated. */
#include "replication/server/resp/exec/reads/large_read.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/reads/read_command.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

struct large_read {
  struct work w;
  struct reading r;
  struct job *job; /* a copy of the command, because the connection's input buffer may move */
  struct cmd cmd;
  struct buf out;
  uint64_t begun_ns;
  int rc;
  struct dw_message error;
};

bool any_large(const struct conn *c, const struct cmd *cmd, size_t count) {
  for (size_t i = 1; i <= count; i++)
    if (engine_large_value(c->s->e, database_ns(c->db), cmd->argv[i], cmd->argl[i])) return true;
  return false;
}

static void large_read_free(struct large_read *k) {
  if (!k) return;
  buf_free(&k->out);
  job_free(k->job);
  free(k);
}

void large_read_discard(struct conn *c) {
  large_read_free(c->current.large_read);
  c->current.large_read = NULL;
  c->memory.for_worker = 0;
}

static bool run(struct work *w) {
  struct large_read *k = (struct large_read *)w;
  k->rc = atomic_load(&w->cancel) ? DW_CLOSED : reading_run(&k->r);
  if (k->rc == DW_OK && resp_lost()) k->rc = dw_fail_nomem(k->out.len);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void after(struct work *w) {
  struct conn *c = w->c;
  large_read_discard(c);
  if (c->closing) {
    large_read_free((struct large_read *)w);
    return;
  }
  c->current.large_read = (struct large_read *)w;
  c->memory.for_worker = c->current.large_read->out.cap;
}

/* NULL: no memory. */
static struct large_read *large_read_create(const struct reading *r) {
  struct large_read *k = calloc(1, sizeof *k);
  if (!k) return NULL;
  if (!(k->job = job_copy(r->cmd))) {
    free(k);
    return NULL;
  }
  k->cmd = job_command(k->job, 0);
  k->r = *r;
  k->r.c = NULL;
  k->r.cancel = &k->w.cancel;
  k->r.cmd = &k->cmd;
  k->r.out = &k->out;
  k->w.run = run;
  k->w.after = after;
  k->w.reads = true;
  return k;
}

static enum handled begin(struct conn *c, const struct reading *r, size_t room) {
  int rc = memory_reserve_for_worker(c, room);
  struct large_read *k = rc == DW_OK ? large_read_create(r) : NULL;
  if (!k) {
    c->memory.for_worker = 0;
    return reading_ends(c, r, rc ? rc : dw_fail_nomem(sizeof *k), dw_error());
  }
  k->r.room = room;
  k->begun_ns = c->l->now_ns;
  work_start(c, &k->w);
  return HANDLE_LATER;
}

/* Estimates the size of the reply. Values that are not known to be large may need more, which the worker reports. */
static size_t expected(const struct conn *c, const struct reading *r) {
  size_t room = 4096 + 64 * r->cmd->argc;
  if (r->walks) return soft_limit(c, OUT_SOFT);
  if (!answers_values(r->name)) return room;
  for (size_t i = 1; i < r->cmd->argc; i++)
    room += engine_large_value(c->s->e, database_ns(c->db), r->cmd->argv[i], r->cmd->argl[i]);
  return room;
}

enum handled large_read_run(struct conn *c, const struct reading *r) {
  struct large_read *k = c->current.large_read;
  if (!k) return begin(c, r, expected(c, r));
  if (k->rc == DW_OK && k->r.bytes_needed > k->r.room) {
    /* Without a margin, a read of a collection or string that keeps growing would never fit. */
    const size_t bytes_needed = k->r.bytes_needed + k->r.bytes_needed / 8;
    large_read_discard(c);
    return begin(c, r, bytes_needed);
  }
  if (k->rc == DW_OK && c->output.buf.len) { /* send earlier replies first, to avoid copying this one */
    c->output.stalled = true;
    return HANDLE_LATER;
  }
  if (k->rc == DW_OK) {
    buf_free(&c->output.buf);
    c->output.buf = k->out;
    k->out = (struct buf){0};
  }
  c->current.large_read = NULL;
  c->memory.for_worker = 0;
  c->l->now_ns = k->begun_ns; /* the command's duration includes the worker's time */
  struct reading done = *r;
  done.hits = k->r.hits;
  enum handled h = reading_ends(c, &done, k->rc, &k->error);
  large_read_free(k);
  return h;
}
