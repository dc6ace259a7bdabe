/* Runs a blocking command, the first time and again. See key_block.h. */
#include "replication/server/resp/blocking/key_block.h"

#include <poll.h>
#include <stdlib.h>

#include "engine/conditional/write_trigger.h"
#include "replication/server/resp/blocking/waiter.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/writes/format_upgrade.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/server_state.h"
#include "wal/base/status.h"

/* These bound the memory of a waiter, which --client-memory does not count. */
#define BLOCK_MAX_KEYS 4096u
#define BLOCK_MAX_BYTES (256u << 10)

/* ---- for commands ---------------------------------------------------------------------------------- */

/* With a token, the write also waits for the token's record. So a retry on a new connection gets its reply if an
 * earlier attempt that is still waiting is served. */
static int list_keys(struct waiter *w, const struct cmd *cmd, unsigned db, const struct write_token *token) {
  const struct block_request *r = &w->request;
  struct key_wait *wait = &w->wait;
  if (r->keys > BLOCK_MAX_KEYS || cmd_bytes(cmd) > BLOCK_MAX_BYTES)
    return dw_fail(DW_INVALID, "a command that has to wait can have at most %u keys and %u bytes of arguments",
                   BLOCK_MAX_KEYS, BLOCK_MAX_BYTES);
  if (!(wait->keys = malloc((r->keys + 1) * sizeof *wait->keys))) return dw_fail_nomem(r->keys * sizeof *wait->keys);
  for (size_t i = r->first_key; i < r->first_key + r->keys; i++)
    wait->keys[wait->count++] = (struct awaited_key){.ns = database_ns(db), .data = cmd->argv[i], .n = cmd->argl[i]};
  if (token && token->source)
    wait->keys[wait->count++] = (struct awaited_key){.ns = NS_TOKENS, .data = &token->id, .n = sizeof token->id};
  wait->kind = r->type;
  wait->group = r->group.data;
  wait->group_n = r->group.n;
  return DW_OK;
}

static int check_may_wait(struct key_command *e, const struct block_request *r) {
  const struct cmd cmd = job_command(e->job, 0);
  int rc = r->target.data ? write_view_check_waiting(e->log, r->target.data, r->target.n) : DW_OK;
  for (size_t i = r->first_key; rc == DW_OK && i < r->first_key + r->keys; i++)
    rc = write_view_check_waiting(e->log, cmd.argv[i], cmd.argl[i]);
  return rc;
}

int key_block(struct key_command *e, const struct block_request *request) {
  struct waiter *w = e->waiter;
  const int refusal = w && w->writes && e->log ? check_may_wait(e, request) : DW_OK;
  if (refusal) return refusal;
  if (w && !w->has_request) {
    w->request = *request;
    if (w->writes) {
      const struct cmd cmd = job_command(e->job, 0);
      const int rc = list_keys(w, &cmd, e->db, &w->write->token);
      if (rc) return rc;
    }
    w->has_request = true;
  }
  return w ? key_block_again(e) : resp_nil_array(e->reply, e->proto);
}

int key_block_again(struct key_command *e) {
  e->has_blocked = e->waiter->found_nothing = true;
  return resp_nil_array(e->reply, e->proto);
}

size_t key_woken_by(const struct key_command *e) {
  const struct waiter *w = e->waiter;
  if (!w || !w->wait.woken_by) return 0;
  return w->request.first_key + (w->wait.woken_by > w->request.keys ? 0 : w->wait.woken_by - 1);
}

struct buf *key_block_memo(struct key_command *e) {
  return e->waiter ? &e->waiter->memo : NULL;
}

/* ---- writes ---------------------------------------------------------------------------------------- */

static enum handled after_earlier_writes(struct conn *c) {
  set_block(c, BLOCK_WRITES);
  return HANDLE_LATER;
}

static enum handled out_of_memory(struct conn *c) {
  return conn_error(c, "OOM out of memory; the command was not run");
}

enum handled run_blocking_write(struct conn *c, const struct cmd *cmd) {
  if (c->queue.count) return after_earlier_writes(c);
  if (format_upgrade_need(c, cmd)) return format_upgrade_await(c, UPGRADE_REQUIRED);
  if (cold_keys_before(c, cmd) || !admission_request(c, cmd)) return HANDLE_LATER;
  struct job *j = job_copy(cmd);
  if (!j || !waiter_create(c, true)) {
    job_free(j);
    return out_of_memory(c);
  }
  write_job(c, j, cmd, cmd_bytes(cmd));
  if (c->queue.count) set_block(c, BLOCK_WRITES);
  return HANDLED;
}

void waiter_attach(struct waiter *w, struct pending_write *p) {
  w->write = p;
  p->waiter = w;
}

/* The loop may not have noticed yet that the client has gone or has lost its permissions. If the loop has closed the
 * socket, the client has been released before, so it does not matter what the descriptor refers to now. */
static void check_client(struct waiter *w) {
  struct pollfd socket = {.fd = w->fd, .events = POLLRDHUP};
  if (poll(&socket, 1, 0) > 0)
    waiter_release(w->c, WAIT_DISCONNECTED);
  else if (!waiter_is_permitted(w, &w->login))
    waiter_release(w->c, WAIT_DENIED);
}

/* A write that has waited takes elements only if it leaves WAIT_BLOCKED before anybody releases it.
 * It also counts as having waited if a lock, a lack of workers or admission control has delayed it or an earlier write
 * of its pipeline. It then still runs, because a repeat must get the reply that its token has. */
int waiter_decide(struct waiter *w, struct write_view *view, dw_batch *out, write_decide_fn decide, void *arg) {
  const bool woken = w->wait.woken_by, delayed = w->c->write_stream.was_delayed;
  if (woken || delayed) check_client(w);
  w->found_nothing = woken && waiter_is_released(w);
  if (w->found_nothing) return DW_OK;
  write_view_read_from_group(view);
  const int rc = decide(arg, view, out);
  if (rc) return rc;
  if (w->found_nothing) {
    write_view_wait(view, &w->wait);
    if (waiter_change_state(w, WAIT_RUNNING, WAIT_BLOCKED)) waiter_notify(w);
  } else if (!waiter_change_state(w, WAIT_BLOCKED, WAIT_RUNNING) && waiter_is_released(w) &&
             (woken || (delayed && dw_batch_count(out)))) {
    dw_batch_clear(out);
    buf_free(&w->write->job->news);
    w->found_nothing = true;
  }
  return DW_OK;
}

bool waiter_found_nothing(const struct waiter *w) {
  return w->found_nothing;
}

bool waiter_has_waited(const struct waiter *w) {
  return w->has_request;
}

/* ---- reads ----------------------------------------------------------------------------------------- */

static void on_change(void *waiter, int rc, dw_lsn lsn) {
  (void)rc, (void)lsn;
  waiter_notify(waiter);
}

/* A run that called key_block may have been repeated or have failed, so only the reply tells. */
static bool is_nil(const struct buf *out, size_t at) {
  return at < out->len && (out->data[at] == '_' || (out->data[at] == '*' && out->data[at + 1] == '-'));
}

static int begin_reading(struct waiter *w, const struct cmd *cmd) {
  w->request.group = (struct slice){0};
  int rc = list_keys(w, cmd, w->c->db, NULL);
  if (rc == DW_OK) rc = key_wait_for_reading(w->c->s->e, &w->wait, on_change, w);
  if (rc) return rc;
  waiter_start(w);
  waiter_change_state(w, WAIT_RUNNING, WAIT_BLOCKED);
  w->changed = true; /* a commit may have been applied since the read */
  return DW_OK;
}

enum handled run_blocking_read(struct conn *c, const struct cmd *cmd) {
  if (c->queue.count) return after_earlier_writes(c);
  struct waiter *w = c->blocking.waiter ? c->blocking.waiter : waiter_create(c, false);
  if (!w) return out_of_memory(c);
  if (w->started) c->current.first_try_ns = 0; /* the time spent waiting is not latency */
  if (!c->current.large_read) w->changed = false;
  const size_t at = c->output.buf.len;
  if (run_read_command(c, cmd) == HANDLE_LATER) return HANDLE_LATER;
  if (!w->has_request || !is_nil(&c->output.buf, at)) return HANDLED;
  c->output.buf.len = at;
  if (waiter_is_released(w)) {
    waiter_reply(w);
    return HANDLED;
  }
  const int rc = w->started ? DW_OK : begin_reading(w, cmd);
  if (rc) {
    reply_rc(c, rc, dw_error());
    return HANDLED;
  }
  cold_keys_discard(c);
  c->blocking.deadline_ns = c->memory.wait_until_ns = 0; /* the next run may take as long as the first */
  set_block(c, BLOCK_KEYS);
  if (w->changed) waiter_notify(w);
  return HANDLE_LATER;
}
