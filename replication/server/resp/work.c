/* Threads for what may block, or take long: a STRONG read's question to the primary, DW.WAIT, walks over all records,
 * large values.
 *
 * Its own threads rather than libuv's pool: that one is shared by the whole process, replication's transport included,
 * and a few clients in DW.WAIT must not hold up a follower's reconnect. Threads are started as needed, up to
 * WORK_THREADS, and end with the server. A work item that has to wait long runs in slices (`run` returns true) and goes
 * to the end of the queue in between, so that more waiters than threads still let others through.
 *
 * What an operator asks for has threads of its own: when the primary is gone, clients' STRONG reads may hold all others
 * for ack_timeout_ms each, and the promotion that they wait for must not stand behind them.
 *
 * So have reads of large values, which must not wait behind those either.
 *
 * Readers of the change feed also have their own threads, so that a slow archive delays no other command.
 *
 * All loops share them.
 *
 *   work_start (loop) -> queue -> run (worker) -> its loop's done list -> uv_async -> work_completed (loop) -> after
 */
#include "replication/server/resp/work.h"

#include <stdlib.h>

#include "engine/commit/submit/write_user.h"
#include "engine/core/c_locale.h"
#include "engine/core/engine.h"
#include "replication/server/resp/access/auth.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/loop.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/stats.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define OPERATOR_THREADS 2u /* a promotion may wait long, and the next command be the one that ends it */
#define READ_THREADS 4u     /* each has one large value in memory twice, for a moment */
#define FEED_THREADS 8u

/* Who works off one queue. All of it: the pool's mu. */
struct crew {
  struct work_pool *pool;
  pthread_cond_t cond;
  struct work_list queue;
  pthread_t threads[WORK_THREADS];
  unsigned thread_count, most, idle;
};

struct work_pool {
  pthread_mutex_t mu; /* guards all below, and each loop's done_work */
  struct crew clients, operators, readers, feeds;
  bool stop;
};

void work_list_push(struct work_list *l, struct work *w) {
  w->next = NULL;
  *l->tail = w;
  l->tail = &w->next;
  l->count++;
}

struct work *work_list_pop(struct work_list *l) {
  struct work *w = l->head;
  if (!w) return NULL;
  if (!(l->head = w->next)) l->tail = &l->head;
  l->count--;
  return w;
}

static bool run_for_user(struct work *w) {
  write_user_set(w->user);
  write_source_of_thread = w->source;
  dw_fail(DW_OK, "%s", ""); /* the outcome of an earlier item must not reach this one's reply */
  const bool again = w->run(w);
  write_source_of_thread = (struct write_source){0};
  write_user_set(0);
  return again;
}

static void *worker(void *arg) {
  C_LOCALE_GUARD;
  struct crew *k = arg;
  struct work_pool *p = k->pool;
  pthread_mutex_lock(&p->mu);
  for (;;) {
    struct work *w;
    while (!(w = work_list_pop(&k->queue)) && !p->stop) {
      k->idle++;
      pthread_cond_wait(&k->cond, &p->mu);
      k->idle--;
    }
    if (!w) break;
    pthread_mutex_unlock(&p->mu);
    bool again = run_for_user(w) && !atomic_load(&w->cancel);
    pthread_mutex_lock(&p->mu);
    work_list_push(again ? &k->queue : &w->l->done_work, w);
    if (!again) uv_async_send(&w->l->wake);
  }
  pthread_mutex_unlock(&p->mu);
  return NULL;
}

static void crew_init(struct crew *k, struct work_pool *p, unsigned most) {
  k->pool = p;
  k->most = most;
  k->queue.tail = &k->queue.head;
  pthread_cond_init(&k->cond, NULL);
}

static void crew_end(struct crew *k) {
  for (unsigned i = 0; i < k->thread_count; i++) pthread_join(k->threads[i], NULL);
  pthread_cond_destroy(&k->cond);
}

int work_pool_start(struct resp_server *s) {
  struct work_pool *p = calloc(1, sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  pthread_mutex_init(&p->mu, NULL);
  crew_init(&p->clients, p, WORK_THREADS);
  crew_init(&p->operators, p, OPERATOR_THREADS);
  crew_init(&p->readers, p, READ_THREADS);
  crew_init(&p->feeds, p, FEED_THREADS);
  s->pool = p;
  return DW_OK;
}

void work_pool_stop(struct resp_server *s) {
  struct work_pool *p = s->pool;
  if (!p) return;
  pthread_mutex_lock(&p->mu);
  p->stop = true;
  pthread_cond_broadcast(&p->clients.cond);
  pthread_cond_broadcast(&p->operators.cond);
  pthread_cond_broadcast(&p->readers.cond);
  pthread_cond_broadcast(&p->feeds.cond);
  pthread_mutex_unlock(&p->mu);
  crew_end(&p->clients);
  crew_end(&p->operators);
  crew_end(&p->readers);
  crew_end(&p->feeds);
  pthread_mutex_destroy(&p->mu);
  free(p);
  s->pool = NULL;
}

/* False: there is no thread that could ever run it. */
static bool give(struct crew *k, struct work *w) {
  pthread_mutex_lock(&k->pool->mu);
  work_list_push(&k->queue, w);
  /* A thread that can't be started is no harm while there is another; the first one has to. */
  if (k->queue.count > k->idle && k->thread_count < k->most &&
      thread_start(&k->threads[k->thread_count], worker, k, "dw-work") == DW_OK)
    k->thread_count++;
  bool given = k->thread_count > 0;
  if (!given) work_list_pop(&k->queue);
  pthread_cond_signal(&k->cond);
  pthread_mutex_unlock(&k->pool->mu);
  return given;
}

void work_await(struct conn *c, struct work *w) {
  w->c = c;
  w->e = c->s->e;
  w->user = auth_user_id(c);
  c->refs++;
  c->current.answers_later = true;
  c->blocking.work = w;
  set_block(c, BLOCK_WORK);
  c->l->work_under_way++;
}

void work_is_done(struct work *w) {
  struct resp_loop *l = w->l;
  pthread_mutex_lock(&l->s->pool->mu);
  work_list_push(&l->done_work, w);
  uv_async_send(&l->wake);
  pthread_mutex_unlock(&l->s->pool->mu);
}

void work_all_done(struct work_list *done) {
  struct work_pool *p = done->head->l->s->pool;
  pthread_mutex_lock(&p->mu);
  for (struct work *w; (w = work_list_pop(done));) {
    work_list_push(&w->l->done_work, w);
    if (!done->head || done->head->l != w->l) uv_async_send(&w->l->wake);
  }
  pthread_mutex_unlock(&p->mu);
}

static void submit(struct work_pool *p, struct work *w) {
  if (give(w->operators ? &p->operators : w->reads ? &p->readers : w->feeds ? &p->feeds : &p->clients, w)) return;
  while (run_for_user(w)) continue; /* no threads at all: here, then */
  work_is_done(w);
}

void work_start(struct conn *c, struct work *w) {
  w->l = c->l;
  if (w->waits && c->input.eof) atomic_store(&w->cancel, true);
  work_await(c, w);
  submit(c->s->pool, w);
}

void work_start_detached(struct conn *c, struct work *w) {
  w->detached = true;
  w->c = c;
  w->l = c->l;
  w->e = c->s->e;
  c->refs++;
  c->l->work_under_way++;
  submit(c->s->pool, w);
}

/* Most administrative writes do not return their LSN, but a router's next read must see them. */
static void tell_router_position(struct conn *c) {
  struct engine_positions now;
  engine_positions(c->s->e, &now);
  conn_wrote(c, now.applied.lsn);
}

void work_completed(struct resp_loop *l) {
  struct work_pool *p = l->s->pool;
  if (!l->work_under_way) return;
  for (;;) {
    pthread_mutex_lock(&p->mu);
    struct work *w = work_list_pop(&l->done_work);
    pthread_mutex_unlock(&p->mu);
    if (!w) return;
    struct conn *c = w->c;
    l->work_under_way--;
    if (w->detached) {
      w->after(w);
      conn_unref(c);
      continue;
    }
    c->blocking.work = NULL;
    const uint64_t errors = atomic_load_explicit(&l->counts.errors, memory_order_relaxed);
    if (c->routed && w->operators) tell_router_position(c);
    w->after(w);
    if (c->current.spec->flags & CMD_READ) auth_recheck_after_read(c);
    conn_said(c); /* first, because the slow log would take a lost reply for a lost entry */
    stats_work_ends(c, errors);
    conn_said(c);
    conn_dirty(c);
    if (!c->closing) conn_resume(c);
    conn_unref(c);
  }
}
