/* A loop's waiters, and all the ways in which they are released. See blocking.h.
 *
 * The thread that releases a client only sets the reason and notifies the loop. The loop then cancels the waiting write
 * in the engine, or dispatches the read one last time. */
#include <stdlib.h>

#include "engine/shard/shard.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/blocking/waiter.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/exec/key_command.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/role.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/redirect.h"

struct waiters {
  struct resp_loop *l;
  LIST_HEAD(, waiter) all;
  unsigned on_primary; /* how many of them began on a primary */
  uv_timer_t watch;    /* checks the role and the users while there are waiters */
  uint64_t users_checked;

  atomic_uint notified_count; /* may be read without the mutex */
  pthread_mutex_t mu;         /* also guards the end of a connection's waiter */
  TAILQ_HEAD(, waiter) notified;
};

/* ---- states ---------------------------------------------------------------------------------------- */

static enum wait_state state_of(const struct conn *c) {
  return (enum wait_state)atomic_load(&c->blocking.wait_state);
}

static bool change_state(struct conn *c, enum wait_state from, enum wait_state to) {
  int expected = (int)from;
  return atomic_compare_exchange_strong(&c->blocking.wait_state, &expected, (int)to);
}

bool waiter_change_state(struct waiter *w, enum wait_state from, enum wait_state to) {
  return change_state(w->c, from, to);
}

bool waiter_is_blocked(const struct conn *c) {
  return state_of(c) == WAIT_BLOCKED;
}

bool waiter_is_released(const struct waiter *w) {
  return state_of(w->c) > WAIT_BLOCKED;
}

/* Requires the mutex. */
static void set_notified(struct waiters *ws, struct waiter *w, bool notified) {
  if (w->notified == notified) return;
  w->notified = notified;
  if (notified) {
    TAILQ_INSERT_TAIL(&ws->notified, w, in_notified);
    if (!ws->notified_count++) uv_async_send(&ws->l->wake);
  } else {
    TAILQ_REMOVE(&ws->notified, w, in_notified);
    ws->notified_count--;
  }
}

void waiter_notify(struct waiter *w) {
  struct waiters *ws = w->c->l->waiters;
  pthread_mutex_lock(&ws->mu);
  set_notified(ws, w, true);
  pthread_mutex_unlock(&ws->mu);
}

static bool release(struct conn *c, enum wait_state least, enum wait_state reason) {
  struct waiters *ws = c->l->waiters;
  bool released = false;
  pthread_mutex_lock(&ws->mu);
  for (enum wait_state s; !released && (s = state_of(c)) >= least && s <= WAIT_BLOCKED;)
    released = change_state(c, s, reason);
  if (released) set_notified(ws, c->blocking.waiter, true);
  pthread_mutex_unlock(&ws->mu);
  return released;
}

bool waiter_release(struct conn *c, enum wait_state reason) {
  return release(c, WAIT_RUNNING, reason);
}

bool waiter_unblock(struct conn *c, enum wait_state reason) {
  return release(c, WAIT_BLOCKED, reason);
}

void waiters_release_all(struct waiters *ws, enum wait_state reason) {
  for (struct waiter *w = LIST_FIRST(&ws->all); w; w = LIST_NEXT(w, link))
    if (reason != WAIT_DEMOTED || w->began_on_primary) waiter_release(w->c, reason);
}

static void release_if_moved(struct waiter *w) {
  const struct cmd cmd = job_command(w->write->job, 0);
  const struct key_range keys = command_routing_keys(&cmd, resp_find(cmd.argv[0], cmd.argl[0]));
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    const uint16_t slot = key_slot(cmd.argv[i], cmd.argl[i]);
    if (shard_slot_service(w->c->s->e, slot) != SLOT_SERVED && waiter_release(w->c, WAIT_MOVED)) w->moved_slot = slot;
  }
}

/* Dispatching a read checks its slot. */
void waiters_release_moved(struct waiters *ws) {
  for (struct waiter *w = LIST_FIRST(&ws->all); w; w = LIST_NEXT(w, link))
    (w->writes ? release_if_moved : waiter_notify)(w);
}

/* ---- timers ---------------------------------------------------------------------------------------- */

bool waiter_is_permitted(const struct waiter *w, struct login *login) {
  if (users_refresh_login(w->c->s->opt.users, login) != ACCESS_GRANTED) return false;
  const struct cmd cmd = job_command(w->write->job, 0);
  return !login->user ||
         acl_check_command(user_is(login->user), &cmd, resp_find(cmd.argv[0], cmd.argl[0])) == ACL_ALLOWED;
}

/* Dispatching a read checks its permissions. The users' version also changes when a follower replaces its store, after
 * which a read must run again anyway. */
static void check_users(struct waiters *ws) {
  struct users *users = ws->l->s->opt.users;
  const uint64_t version = atomic_load(engine_users_changes(ws->l->s->e));
  if (version == ws->users_checked) return;
  ws->users_checked = version;
  for (struct waiter *w = LIST_FIRST(&ws->all); w; w = LIST_NEXT(w, link)) {
    if (!w->writes)
      waiter_notify(w);
    else if (users && !(auth_granted(w->c) && waiter_is_permitted(w, &w->c->access.login)))
      waiter_release(w->c, WAIT_DENIED);
  }
}

static void on_watch(uv_timer_t *t) {
  struct waiters *ws = t->data;
  if (LIST_EMPTY(&ws->all)) uv_timer_stop(t);
  check_users(ws);
  if (ws->on_primary && !view_is_master(loop_view(ws->l, true))) waiters_release_all(ws, WAIT_DEMOTED);
  if (ws->l->waiting_writes) key_waits_retry(ws->l->s->e);
}

static void on_timeout(uv_timer_t *t) {
  waiter_release(t->data, WAIT_TIMED_OUT);
}

static void free_timer(uv_handle_t *h) {
  free(h);
}

void waiter_start(struct waiter *w) {
  struct resp_loop *l = w->c->l;
  const uint64_t timeout_ms = w->request.timeout_ms, watch_ms = l->s->opt.watch_ms;
  w->started = true;
  if (!uv_is_active((uv_handle_t *)&l->waiters->watch))
    uv_timer_start(&l->waiters->watch, on_watch, watch_ms, watch_ms);
  if (!timeout_ms) return;
  if (!(w->timer = malloc(sizeof *w->timer))) {
    waiter_release(w->c, WAIT_TIMED_OUT);
    return;
  }
  uv_update_time(&l->uv);
  const uint64_t passed_ms = (server_now_ns() - w->begun_ns) / 1000000u;
  uv_timer_init(&l->uv, w->timer);
  w->timer->data = w->c;
  /* libuv rounds its clock down, so without the extra millisecond the timer could fire early. */
  uv_timer_start(w->timer, on_timeout, timeout_ms < passed_ms ? 0 : timeout_ms - passed_ms + 1, 0);
}

void waiter_block(struct waiter *w) {
  if (!w->started) waiter_start(w);
  waiter_change_state(w, WAIT_RUNNING, WAIT_BLOCKED);
  set_block(w->c, BLOCK_KEYS);
}

/* ---- a waiter's life ------------------------------------------------------------------------------- */

struct waiter *waiter_create(struct conn *c, bool writes) {
  struct resp_loop *l = c->l;
  struct waiter *w = malloc(sizeof *w);
  if (!w) return NULL;
  *w = (struct waiter){.c = c,
                       .writes = writes,
                       .began_on_primary = writes || server_role(c->s) == DW_PRIMARY,
                       .begun_ns = l->now_ns,
                       .fd = -1,
                       .login = c->access.login,
                       .wait.options = c->write};
  user_hold(w->login.user);
  (void)uv_fileno((const uv_handle_t *)&c->tcp, &w->fd);
  LIST_INSERT_HEAD(&l->waiters->all, w, link);
  l->waiters->on_primary += w->began_on_primary;
  l->waiting_writes += writes;
  c->blocking.waiter = w;
  atomic_store(&c->blocking.wait_state, WAIT_RUNNING);
  if (c->input.eof || l->finishing) waiter_release(c, c->input.eof ? WAIT_DISCONNECTED : WAIT_SHUTDOWN);
  return w;
}

void waiter_free(struct waiter *w) {
  struct conn *c = w->c;
  struct waiters *ws = c->l->waiters;
  if (w->ended)
    w->ended(c);
  else if (!w->writes && w->started)
    key_wait_end_reading(c->s->e, &w->wait);
  pthread_mutex_lock(&ws->mu);
  atomic_store(&c->blocking.wait_state, WAIT_NONE);
  c->blocking.waiter = NULL;
  set_notified(ws, w, false);
  pthread_mutex_unlock(&ws->mu);
  LIST_REMOVE(w, link);
  ws->on_primary -= w->began_on_primary;
  c->l->waiting_writes -= w->writes;
  if (w->timer) uv_close((uv_handle_t *)w->timer, free_timer);
  login_end(&w->login);
  buf_free(&w->memo);
  free(w->wait.keys);
  free(w);
}

void waiter_command_handled(struct conn *c) {
  if (!c->blocking.waiter->write) waiter_free(c->blocking.waiter);
}

static void reply_denied(struct waiter *w) {
  const struct cmd cmd = job_command(w->write->job, 0);
  if (auth_permits(w->c, &cmd, resp_find(cmd.argv[0], cmd.argl[0])))
    conn_error(w->c, "UNBLOCKED the user's permissions changed while the command was waiting; nothing was done");
}

/* The commands behind that of a client that has disconnected must not run, because they could take elements too. */
void waiter_reply(struct waiter *w) {
  struct conn *c = w->c;
  const size_t at = c->output.buf.len;
  switch (state_of(c)) {
  case WAIT_UNBLOCKED: conn_error(c, "UNBLOCKED client unblocked via CLIENT UNBLOCK"); break;
  case WAIT_MOVED: reply_rc(c, DW_WRONG_SHARD, &(struct dw_message){.slot = w->moved_slot}); break;
  case WAIT_DEMOTED:
    if (redirect_to_primary(c, &c->output.buf)) break;
    conn_error(c, "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)");
    conn_mark_retryable(c, &c->output.buf, at);
    c->leave = true;
    break;
  case WAIT_SHUTDOWN:
    conn_error(c, "UNBLOCKED the server is shutting down; nothing was done");
    conn_mark_retryable(c, &c->output.buf, at);
    break;
  case WAIT_DENIED: reply_denied(w); break;
  default:
    c->quit |= state_of(c) == WAIT_DISCONNECTED;
    resp_nil_array(&c->output.buf, c->proto);
    conn_said(c);
  }
}

static void look_at_write(struct waiter *w) {
  if (!waiter_is_released(w)) {
    if (!w->started && w->has_request) waiter_start(w);
  } else if (!w->cancelled) {
    w->cancelled = true;
    if (!key_wait_cancel_write(w->c->s->e, &w->wait)) return;
    w->found_nothing = true;
    queue_committed(w->write, DW_OK, 0);
  }
}

static void look_at_read(struct waiter *w) {
  w->changed = true;
  if (w->c->blocking.reason == BLOCK_KEYS) conn_resume(w->c);
}

/* Those that are notified in the meantime wait for the next iteration of the loop. */
void waiters_run(struct waiters *ws) {
  for (unsigned n = ws->notified_count; n; n--) {
    pthread_mutex_lock(&ws->mu);
    struct waiter *w = TAILQ_FIRST(&ws->notified);
    if (w) set_notified(ws, w, false);
    pthread_mutex_unlock(&ws->mu);
    if (w) (w->writes ? look_at_write : look_at_read)(w);
  }
  if (ws->notified_count) uv_async_send(&ws->l->wake);
}

/* ---- the loop -------------------------------------------------------------------------------------- */

struct waiters *waiters_create(struct resp_loop *l) {
  struct waiters *ws = calloc(1, sizeof *ws);
  if (!ws) return NULL;
  ws->l = l;
  pthread_mutex_init(&ws->mu, NULL);
  TAILQ_INIT(&ws->notified);
  return ws;
}

void waiters_open(struct waiters *ws) {
  uv_timer_init(&ws->l->uv, &ws->watch);
  ws->watch.data = ws;
}

void waiters_close(struct waiters *ws) {
  uv_close((uv_handle_t *)&ws->watch, NULL);
}

void waiters_free(struct waiters *ws) {
  if (ws) pthread_mutex_destroy(&ws->mu);
  free(ws);
}
