/* Builds write batches from keys and values.
 *
 * Copying 50 MB into newly allocated memory takes tens of milliseconds, which is too long to block an event loop. So
 * a worker builds the batch of a large command directly from the connection's input buffer, which neither grows nor
 * moves in the meantime. The handler then runs again, and the engine takes over the batch without copying it. */
#include "replication/server/resp/exec/writes/large_write.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"

struct large_write {
  struct work w;
  dw_batch *batch;
  uint64_t begun_ns;
  int rc;
  char error[200];
  struct cmd cmd; /* its argv and argl arrays follow this struct */
  size_t pairs;
  unsigned db;
  size_t room; /* the additional bytes that the command holds because of the batch */
};

static int put_all(dw_batch *b, unsigned db, const struct cmd *cmd, size_t pairs) {
  int rc = b ? DW_OK : dw_fail_nomem(0);
  for (size_t i = 1; rc == DW_OK && i < 1 + 2 * pairs; i += 2)
    rc = db ? batch_put_in(b, database_ns(db), cmd->argv[i], cmd->argl[i], cmd->argv[i + 1], cmd->argl[i + 1])
            : dw_batch_put(b, cmd->argv[i], cmd->argl[i], cmd->argv[i + 1], cmd->argl[i + 1]);
  return rc;
}

static void large_write_free(struct large_write *m) {
  if (!m) return;
  dw_batch_destroy(m->batch);
  free(m);
}

void large_write_discard(struct conn *c) {
  if (c->current.large_write) c->memory.for_worker = 0;
  large_write_free(c->current.large_write);
  c->current.large_write = NULL;
}

static bool run(struct work *w) {
  struct large_write *m = (struct large_write *)w;
  m->batch = dw_batch_create();
  m->rc = put_all(m->batch, m->db, &m->cmd, m->pairs);
  if (m->rc) snprintf(m->error, sizeof m->error, "%s", dw_last_error());
  if (m->rc == DW_OK) engine_write_ahead(w->e, m->batch);
  /* The input's copies of the values are no longer needed. Releasing their memory is also slow, so do it here. */
  for (size_t i = 2; m->rc == DW_OK && i < 1 + 2 * m->pairs; i += 2)
    m->room -= memory_give_back(m->cmd.argv[i], m->cmd.argl[i]);
  return false;
}

static void after(struct work *w) {
  w->c->input.pinned = false;
  large_write_discard(w->c);
  w->c->current.large_write = (struct large_write *)w; /* a closing connection frees it, too */
  w->c->memory.for_worker = w->c->current.large_write->room;
}

static bool large_write_waits(struct conn *c, const dw_batch *b) {
  const bool now = admission_has_capacity(c->s) && engine_takes_now(c->s->e, b);
  return !now && wait_more(c, c->write.timeout_ms ? c->write.timeout_ms : engine_live_options(c->s->e)->ack_timeout_ms);
}

bool large_write_later(struct conn *c, const struct cmd *cmd, size_t pairs) {
  const size_t bytes = cmd_bytes(cmd);
  if (c->current.large_write) return !c->current.large_write->rc && large_write_waits(c, c->current.large_write->batch);
  if (bytes < LARGE_COMMAND) return false;
  struct large_write *m = calloc(1, sizeof *m + cmd->argc * (sizeof *cmd->argv + sizeof *cmd->argl));
  /* The batch may wait a long time, along with many others. If the budget has no memory for it, the event loop
   * builds it just before sending it. */
  if (!m || memory_reserve_for_worker(c, bytes) != DW_OK) {
    c->memory.wanted = 0;
    free(m);
    return false;
  }
  m->room = bytes;
  m->cmd = (struct cmd){.argc = cmd->argc, .argv = (const uint8_t **)(m + 1)};
  m->cmd.argl = (size_t *)(m->cmd.argv + cmd->argc);
  memcpy(m->cmd.argv, cmd->argv, cmd->argc * sizeof *cmd->argv);
  memcpy(m->cmd.argl, cmd->argl, cmd->argc * sizeof *cmd->argl);
  m->pairs = pairs;
  m->db = c->db;
  m->begun_ns = c->l->now_ns;
  m->w.run = run;
  m->w.after = after;
  m->w.reads = true;
  c->input.pinned = true;
  work_start(c, &m->w);
  return true;
}

dw_batch *large_write_batch(struct conn *c, const struct cmd *cmd, size_t pairs, int *rc) {
  struct large_write *m = c->current.large_write;
  if (!m) {
    dw_batch *b = batch_take(c->l);
    *rc = put_all(b, c->db, cmd, pairs);
    return *rc ? NULL : b;
  }
  c->l->now_ns = m->begun_ns; /* the command's duration includes the worker's time */
  *rc = m->rc ? dw_fail(m->rc, "%s", m->error) : DW_OK;
  return *rc ? NULL : m->batch;
}
