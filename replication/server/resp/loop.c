/* A loop: its thread, its timers, the connections that are handed to it, its end.
 *
 * Before it ends it may finish what clients have sent (resp_server_finish): it reads no more of them, and says when no
 * write is left that they wait for. Ends in this order: no socket is taken any more and all connections are closed;
 * writes at the engine and work items come back (work is told to hurry); the remaining handles are closed; the loop has
 * nothing left and returns.
 */
#include "replication/server/resp/loop.h"

#include <poll.h>
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/commit/submit/write_burst.h"
#include "engine/core/c_locale.h"
#include "replication/net/listener.h"
#include "replication/server/resp/accept.h"
#include "replication/server/resp/blocking/blocking.h"
#include "replication/server/resp/clients.h"
#include "replication/server/resp/commands/dw.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/conn_memory.h"
#include "replication/server/resp/exec/write.h"
#include "replication/server/resp/exec/writes/write_admission.h"
#include "replication/server/resp/notify/tracking.h"
#include "replication/server/resp/pubsub/delivery.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/shards/released_slots.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

/* ---- connections that the timer looks at ----------------------------------------------------------- */

#define POLL_FEW 64u /* with up to so many, every ms; with more, every 10 */

static void on_timer(uv_timer_t *t);

void poll_begin(struct conn *c, enum block b) {
  struct resp_loop *l = c->l;
  set_block(c, b);
  c->blocking.poll_prev = l->polling.tail;
  c->blocking.poll_next = NULL;
  *(l->polling.tail ? &l->polling.tail->blocking.poll_next : &l->polling.head) = c;
  l->polling.tail = c;
  l->polling_count++;
  if (!uv_is_active((uv_handle_t *)&l->timer)) uv_timer_start(&l->timer, on_timer, 1, 0);
}

void poll_end(struct conn *c) {
  struct resp_loop *l = c->l;
  *(c->blocking.poll_prev ? &c->blocking.poll_prev->blocking.poll_next : &l->polling.head) = c->blocking.poll_next;
  *(c->blocking.poll_next ? &c->blocking.poll_next->blocking.poll_prev : &l->polling.tail) = c->blocking.poll_prev;
  c->blocking.poll_prev = c->blocking.poll_next = NULL;
  l->polling_count--;
}

/* It waits on, behind the others. */
static void wait_on(struct conn *c) {
  enum block b = c->blocking.reason;
  set_block(c, BLOCK_NONE);
  poll_begin(c, b);
}

/* Each one that is there now, once. */
static void on_timer(uv_timer_t *t) {
  struct resp_loop *l = t->data;
  uint64_t now = server_now_ns();
  dw_status *status = NULL;
  for (unsigned n = l->polling_count; n && l->polling.head; n--) {
    struct conn *c = l->polling.head;
    if (c->blocking.reason == BLOCK_READ || c->blocking.reason == BLOCK_PACING) {
      conn_resume(c);
      continue;
    }
    if (c->blocking.reason == BLOCK_MEMORY) {
      if (memory_wait_over(c, now))
        conn_resume(c);
      else
        wait_on(c);
      continue;
    }
    if (c->blocking.reason == BLOCK_END) {
      if (now >= c->blocking.deadline_ns)
        conn_drop(c);
      else
        wait_on(c);
      continue;
    }
    if (!status && (status = malloc(sizeof *status))) dw_status_get(l->s->e, status);
    if (!status || !wait_check(c, status, now)) {
      wait_on(c);
    } else {
      conn_said(c);
      conn_resume(c);
    }
  }
  free(status);
  if (l->polling.head) uv_timer_start(&l->timer, on_timer, l->polling_count <= POLL_FEW ? 1 : 10, 0);
}

/* ---- sockets on their way here ----------------------------------------------------------------------- */

void loop_hand_over(struct resp_loop *l, int fd) {
  pthread_mutex_lock(&l->arrivals.mu);
  bool kept = !l->arrivals.shut;
  if (kept && l->arrivals.count == l->arrivals.cap) {
    size_t cap = l->arrivals.cap ? 2 * l->arrivals.cap : 16;
    int *grown = realloc(l->arrivals.fds, cap * sizeof *grown);
    if ((kept = grown != NULL)) l->arrivals.fds = grown, l->arrivals.cap = cap;
  }
  if (kept) {
    l->arrivals.fds[l->arrivals.count++] = fd;
    uv_async_send(&l->wake); /* before the mutex is let go: behind it the loop may end */
  }
  pthread_mutex_unlock(&l->arrivals.mu);
  if (kept) return;
  close(fd);
  atomic_fetch_sub(&l->load, 1);
}

static void take_arrivals(struct resp_loop *l) {
  int fds[16];
  size_t n;
  do {
    pthread_mutex_lock(&l->arrivals.mu);
    n = l->arrivals.count < 16 ? l->arrivals.count : 16;
    l->arrivals.count -= n;
    if (n) memcpy(fds, l->arrivals.fds + l->arrivals.count, n * sizeof *fds);
    pthread_mutex_unlock(&l->arrivals.mu);
    for (size_t i = 0; i < n; i++) conn_adopt(l, fds[i]);
  } while (n);
}

static void shut_the_door(struct resp_loop *l) {
  pthread_mutex_lock(&l->arrivals.mu);
  l->arrivals.shut = true;
  for (size_t i = 0; i < l->arrivals.count; i++) close(l->arrivals.fds[i]);
  l->arrivals.count = 0;
  pthread_mutex_unlock(&l->arrivals.mu);
}

/* ---- the loop ------------------------------------------------------------------------------------ */

/* What has arrived already is read in the turns between. */
static void begin_finish(struct resp_loop *l) {
  if (l->finishing) return;
  if (l->last_looks++ < 2) {
    uv_async_send(&l->wake);
    return;
  }
  l->finishing = true;
  waiters_release_all(l->waiters, WAIT_SHUTDOWN);
  for (struct conn *c = l->conns, *next; c; c = next) {
    next = c->next;
    conn_hear_no_more(c);
  }
}

static bool writes_left(const struct resp_loop *l) {
  if (l->inflight) return true;
  for (const struct conn *c = l->conns; c; c = c->next)
    if (!c->closing && (c->queue.count || c->input.pinned || c->current.large_write || c->current.large_command ||
                        (c->blocking.work && c->blocking.work->writes) || c->blocking.reason == BLOCK_ADMISSION ||
                        c->blocking.reason == BLOCK_PACING))
      return true;
  return false;
}

static void end_finish(struct resp_loop *l) {
  struct resp_server *s = l->s;
  l->finished = true;
  pthread_mutex_lock(&s->finished.mu);
  s->finished.loops++;
  pthread_cond_signal(&s->finished.moved);
  pthread_mutex_unlock(&s->finished.mu);
}

static void begin_stop(struct resp_loop *l) {
  if (l->stopping) return;
  l->stopping = true;
  if (l == l->s->loops[0]) listener_close(&l->s->listener);
  shut_the_door(l);
  accept_close(l);
  flush_dirty(l);
  for (struct conn *c = l->conns, *next; c; c = next) {
    next = c->next;
    conn_drop(c);
  }
}

static void close_rest(struct resp_loop *l) {
  uv_close((uv_handle_t *)&l->wake, NULL);
  uv_close((uv_handle_t *)&l->timer, NULL);
  uv_close((uv_handle_t *)&l->watch, NULL);
  uv_close((uv_handle_t *)&l->unread_timer, NULL);
  waiters_close(l->waiters);
  uv_close((uv_handle_t *)&l->prepare, NULL);
  uv_close((uv_handle_t *)&l->check, NULL);
}

static void on_wake(uv_async_t *a) {
  struct resp_loop *l = a->data;
  take_arrivals(l);
  released_slots_run(l);
  waiters_run(l->waiters);
  writes_completed(l);
  work_completed(l);
  admission_resume_waiters(l);
  delivery_run(l);
  tracking_run(l);
  monitor_deliver(l);
  clients_close_killed(l);
  if (atomic_load(&l->s->finish)) begin_finish(l);
  if (atomic_load(&l->s->stop)) begin_stop(l);
}

/* Under load the next command is microseconds away. To sleep for so short costs a loop as much as to look out for it,
 * and the sender a wake-up besides. One longer wait ends the looking, so a loop that has little to do just sleeps. */
#define LOOK_OUT_NS 20000u

static void look_out(struct resp_loop *l) {
  struct pollfd events = {.fd = uv_backend_fd(&l->uv), .events = POLLIN};
  if (l->inflight > l->waiting_writes || l->work_under_way || !l->s->processor_to_spare)
    l->busy = false; /* others need the processor more */
  if (!l->busy) return;
  const uint64_t until_ns = server_now_ns() + LOOK_OUT_NS;
  while (l->busy && poll(&events, 1, 0) == 0) l->busy = server_now_ns() < until_ns;
}

/* Before each poll, for what timers and libuv's late news of writes have left: a write that the kernel took whole after
 * all is reported before the loop polls, and what waited for it would else wait for the next event. */
static void on_prepare(uv_prepare_t *p) {
  struct resp_loop *l = p->data;
  flush_dirty(l);
  write_burst_end(l->s->e);
  cold_keys_submit(l);
  look_out(l);
}

/* After each poll: one write per connection that has something to say. */
static void on_check(uv_check_t *k) {
  struct resp_loop *l = k->data;
  if (l->dirty && l->dirty->output.dirty_next) l->busy = true;
  write_burst_end(l->s->e); /* first, so that the other threads work while the replies are sent */
  cold_keys_submit(l);
  flush_dirty(l);
  if (l->finishing && !l->finished && !writes_left(l)) end_finish(l);
  if (!l->stopping || l->conns || l->inflight || l->work_under_way || uv_is_closing((uv_handle_t *)&l->wake)) return;
  while (atomic_load(&l->in_callback)) sched_yield(); /* about to touch `wake` for the last time */
  close_rest(l);
}

static void *loop_thread(void *arg) {
  C_LOCALE_GUARD;
  struct resp_loop *l = arg;
  write_burst_enable(true);
  uv_run(&l->uv, UV_RUN_DEFAULT);
  write_burst_enable(false);
  return NULL;
}

/* ---- begin and end ------------------------------------------------------------------------------- */

int loop_create(struct resp_server *s, struct resp_loop **out) {
  struct resp_loop *l = calloc(1, sizeof *l);
  if (!l) return dw_fail_nomem(sizeof *l);
  l->s = s;
  l->index = s->loop_count;
  l->done_work.tail = &l->done_work.head;
  l->cold_reads.tail = &l->cold_reads.head;
  l->view = malloc(sizeof *l->view);
  l->waiters = waiters_create(l);
  int err = l->view && l->waiters ? uv_loop_init(&l->uv) : UV_ENOMEM;
  if (!err && (err = uv_async_init(&l->uv, &l->wake, on_wake))) uv_loop_close(&l->uv);
  if (err) {
    waiters_free(l->waiters);
    free(l->view);
    free(l);
    return dw_fail_errno(-err, "RESP: cannot create an event loop");
  }
  uv_timer_init(&l->uv, &l->timer);
  uv_timer_init(&l->uv, &l->watch);
  uv_timer_init(&l->uv, &l->unread_timer);
  uv_prepare_init(&l->uv, &l->prepare);
  uv_check_init(&l->uv, &l->check);
  l->wake.data = l->watch.data = l->timer.data = l->unread_timer.data = l->prepare.data = l->check.data = l;
  uv_prepare_start(&l->prepare, on_prepare);
  uv_check_start(&l->check, on_check);
  pthread_mutex_init(&l->arrivals.mu, NULL);
  waiters_open(l->waiters);
  accept_open(l);
  *out = l;
  return DW_OK;
}

int loop_start(struct resp_loop *l) {
  int rc = thread_start(&l->thread, loop_thread, l, "dw-resp");
  l->running = rc == DW_OK;
  return rc;
}

void loop_end(struct resp_loop *l) {
  if (l->running)
    pthread_join(l->thread, NULL);
  else
    loop_thread(l);
}

void loop_free(struct resp_loop *l) {
  uv_loop_close(&l->uv);
  pthread_mutex_destroy(&l->arrivals.mu);
  free(l->arrivals.fds);
  dw_batch_destroy(l->batch);
  writes_free_spares(l);
  buf_free(&l->spare_in);
  buf_free(&l->spare_wire);
  free(l->encrypted_in);
  waiters_free(l->waiters);
  free(l->view);
  free(l->shard_map);
  free(l);
}
