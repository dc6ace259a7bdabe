/* Reads of large values.
 *
 * To read one, check it and copy it takes a tenth of a second for the largest, in which a loop would serve nobody else.
 * So a command that asks for one, as far as the engine knows (engine_large_value), is carried out by a worker:
 *
 *   read_elsewhere -> room for the reply -> worker: reading_run -> the command runs again -> read_elsewhere: the reply
 *
 * Meanwhile the connection waits, so its replies keep their order. Room is asked for here, by what the values are
 * thought to take. Where that was too little the worker says how much it is, and it is asked for again.
 */
#include "replication/server/resp/exec/large_read.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/engine.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/point.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

struct elsewhere {
  struct work w;
  struct reading r;
  struct job *job; /* the command's own copy: the connection's may move */
  struct cmd cmd;
  struct buf out;
  uint64_t begun_ns;
  int rc;
  char error[200];
};

bool any_large(const struct conn *c, const struct cmd *cmd, size_t count) {
  for (size_t i = 1; i <= count; i++)
    if (engine_large_value(c->s->e, database_ns(c->db), cmd->argv[i], cmd->argl[i])) return true;
  return false;
}

static void elsewhere_free(struct elsewhere *k) {
  if (!k) return;
  buf_free(&k->out);
  job_free(k->job);
  free(k);
}

void elsewhere_forget(struct conn *c) {
  elsewhere_free(c->current.elsewhere);
  c->current.elsewhere = NULL;
  c->memory.for_worker = 0;
}

static bool run(struct work *w) {
  struct elsewhere *k = (struct elsewhere *)w;
  k->rc = atomic_load(&w->cancel) ? DW_CLOSED : reading_run(&k->r);
  if (k->rc == DW_OK && resp_lost()) k->rc = dw_fail_nomem(k->out.len);
  if (k->rc) snprintf(k->error, sizeof k->error, "%s", dw_last_error());
  return false;
}

static void after(struct work *w) {
  struct conn *c = w->c;
  elsewhere_forget(c);
  if (c->closing) {
    elsewhere_free((struct elsewhere *)w);
    return;
  }
  c->current.elsewhere = (struct elsewhere *)w;
  c->memory.for_worker = c->current.elsewhere->out.cap;
}

/* NULL: no memory. */
static struct elsewhere *elsewhere_create(const struct reading *r) {
  struct elsewhere *k = calloc(1, sizeof *k);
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
  int rc = memory_room_elsewhere(c, room);
  struct elsewhere *k = rc == DW_OK ? elsewhere_create(r) : NULL;
  if (!k) {
    c->memory.for_worker = 0;
    return reading_ends(c, r, rc ? rc : dw_fail_nomem(sizeof *k), dw_last_error());
  }
  k->r.room = room;
  k->begun_ns = c->l->now_ns;
  work_start(c, &k->w);
  return HANDLE_LATER;
}

/* A reply's room: values that are not known to be large may need more, then `takes` will say so. */
static size_t expected(const struct conn *c, const struct reading *r) {
  size_t room = 4096 + 64 * r->cmd->argc;
  if (r->walks) return soft_limit(c, OUT_SOFT);
  if (!answers_values(r->name)) return room;
  for (size_t i = 1; i < r->cmd->argc; i++)
    room += engine_large_value(c->s->e, database_ns(c->db), r->cmd->argv[i], r->cmd->argl[i]);
  return room;
}

enum handled read_elsewhere(struct conn *c, const struct reading *r) {
  struct elsewhere *k = c->current.elsewhere;
  if (!k) return begin(c, r, expected(c, r));
  if (k->rc == DW_OK && k->r.takes > k->r.room) {
    const size_t takes = k->r.takes;
    elsewhere_forget(c);
    return begin(c, r, takes);
  }
  if (k->rc == DW_OK && c->output.buf.len) { /* it would have to be copied behind that */
    c->output.stalled = true;
    return HANDLE_LATER;
  }
  if (k->rc == DW_OK) {
    buf_free(&c->output.buf);
    c->output.buf = k->out;
    k->out = (struct buf){0};
  }
  c->current.elsewhere = NULL;
  c->memory.for_worker = 0;
  c->l->now_ns = k->begun_ns; /* it has taken since then */
  struct reading done = *r;
  done.hits = k->r.hits;
  enum handled h = reading_ends(c, &done, k->rc, k->error);
  elsewhere_free(k);
  return h;
}
