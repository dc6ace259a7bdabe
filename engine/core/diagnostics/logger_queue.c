/* See logger_queue.h. */
#include "engine/core/diagnostics/logger_queue.h"

#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "wal/base/status.h"
#include "wal/base/thread.h"

/* Precedes each line in the ring buffer. */
struct head {
  uint64_t wall_ns;
  uint32_t bytes; /* NUDGE: no text follows */
  uint32_t level;
  uint64_t lost_before; /* lines dropped between the previous entry and this one */
};
#define NUDGE UINT32_MAX
#define IDLE_EXIT_NS 1000000000u /* how long an idle thread waits for another line */

struct logger_queue {
  struct env *env;
  _Atomic dw_log_level least;
  struct log_sink sink;
  pthread_mutex_t mu; /* never held while the sink is called */
  pthread_cond_t wake, moved;
  pthread_t thread;
  /* mu guards the fields below. */
  bool started, closing, busy, ended, abandoned;
  bool exited;      /* `thread` has exited because it was idle, and must be joined */
  size_t at, used;  /* read offset and used bytes of the ring */
  uint64_t dropped; /* lines dropped since the last one that was queued */
  uint64_t lost;
  uint64_t unreported; /* dropped lines to report before the next line; only the thread uses it */
  char ring[LOGGER_QUEUE_BYTES];
};

/* ---- the ring; mu held ------------------------------------------------------------------------------ */

static void ring_put(struct logger_queue *q, const void *data, size_t n) {
  size_t at = (q->at + q->used) % LOGGER_QUEUE_BYTES, first = n < LOGGER_QUEUE_BYTES - at ? n : LOGGER_QUEUE_BYTES - at;
  memcpy(q->ring + at, data, first);
  memcpy(q->ring, (const char *)data + first, n - first);
  q->used += n;
}

static void ring_take(struct logger_queue *q, void *data, size_t n) {
  size_t first = n < LOGGER_QUEUE_BYTES - q->at ? n : LOGGER_QUEUE_BYTES - q->at;
  memcpy(data, q->ring + q->at, first);
  memcpy((char *)data + first, q->ring, n - first);
  q->at = (q->at + n) % LOGGER_QUEUE_BYTES;
  q->used -= n;
}

static bool idle(const struct logger_queue *q) {
  return !q->used && !q->dropped && !q->busy;
}

/* ---- calling the sink; mu held, but released during the call ---- */

static bool call_sink(struct logger_queue *q, const struct log_line *line) {
  q->busy = true;
  pthread_mutex_unlock(&q->mu);
  bool taken = q->sink.line(q->sink.arg, line);
  pthread_mutex_lock(&q->mu);
  q->busy = false;
  return taken;
}

static void report_lost(struct logger_queue *q, uint64_t wall_ns) {
  char text[100];
  if (!q->unreported) return;
  uint64_t unreported = q->unreported;
  snprintf(text, sizeof text, "%llu log messages were dropped here because the log output was too slow or failed",
           (unsigned long long)unreported);
  if (call_sink(q, &(struct log_line){DW_LOG_WARN, wall_ns, text})) q->unreported -= unreported;
}

static void next_line(struct logger_queue *q) {
  struct head h;
  char text[LOG_LINE_BYTES];
  ring_take(q, &h, sizeof h);
  bool nudge = h.bytes == NUDGE;
  if (!nudge) {
    ring_take(q, text, h.bytes);
    text[h.bytes] = 0;
  }
  q->unreported += h.lost_before;
  report_lost(q, h.wall_ns);
  if (q->abandoned || call_sink(q, &(struct log_line){(dw_log_level)h.level, h.wall_ns, nudge ? NULL : text})) return;
  q->unreported++;
  q->lost++;
}

/* Returns false if there is nothing to pass to the sink. */
static bool step(struct logger_queue *q) {
  if (q->used) {
    next_line(q);
  } else if (q->dropped) {
    q->unreported += q->dropped;
    q->dropped = 0;
    report_lost(q, q->env->ops->wall_ns(q->env));
  } else {
    return false;
  }
  return true;
}

static void dispose(struct logger_queue *q) {
  if (q->sink.done) q->sink.done(q->sink.arg);
  pthread_cond_destroy(&q->wake);
  pthread_cond_destroy(&q->moved);
  pthread_mutex_destroy(&q->mu);
  free(q);
}

static void *log_thread(void *arg) {
  struct logger_queue *q = arg;
  pthread_mutex_lock(&q->mu);
  while (!q->abandoned) {
    if (step(q)) continue;
    pthread_cond_broadcast(&q->moved);
    if (q->closing) break;
    const uint64_t until = q->env->ops->mono_ns(q->env) + IDLE_EXIT_NS;
    if (env_cond_wait(q->env, &q->wake, &q->mu, until) || q->closing || !idle(q)) continue;
    q->started = false;
    q->exited = true;
    pthread_mutex_unlock(&q->mu);
    return NULL;
  }
  q->ended = true;
  bool abandoned = q->abandoned;
  pthread_cond_broadcast(&q->moved);
  pthread_mutex_unlock(&q->mu);
  if (abandoned) dispose(q);
  return NULL;
}

/* Requires mu. Joining cannot deadlock, because the thread does not take mu again. */
static void join_exited(struct logger_queue *q) {
  if (q->exited) pthread_join(q->thread, NULL);
  q->exited = false;
}

/* Requires mu. If the thread cannot be started, the next line tries again, and logger_queue_close works without it. */
static void wake(struct logger_queue *q) {
  if (q->started) {
    pthread_cond_signal(&q->wake);
    return;
  }
  join_exited(q);
  q->started = thread_start(&q->thread, log_thread, q, "dw-line") == DW_OK;
}

/* ---- interface ---- */

int logger_queue_create(struct env *env, dw_log_level least, const struct log_sink *sink, struct logger_queue **out) {
  struct logger_queue *q = malloc(sizeof *q);
  if (!q) return dw_fail_nomem(sizeof *q);
  memset(q, 0, offsetof(struct logger_queue, ring)); /* the ring's memory is not touched before it is used */
  q->env = env;
  q->least = least;
  q->sink = *sink;
  pthread_mutex_init(&q->mu, NULL);
  pthread_cond_init(&q->wake, NULL);
  pthread_cond_init(&q->moved, NULL);
  *out = q;
  return DW_OK;
}

static void add(struct logger_queue *q, const char *text, struct head h) {
  size_t n = text ? h.bytes : 0;
  pthread_mutex_lock(&q->mu);
  if (q->used + sizeof h + n <= LOGGER_QUEUE_BYTES) {
    h.lost_before = q->dropped;
    q->dropped = 0;
    ring_put(q, &h, sizeof h);
    if (n) ring_put(q, text, n);
  } else if (text) {
    q->dropped++;
    q->lost++;
  }
  wake(q);
  pthread_mutex_unlock(&q->mu);
}

void logger_queue_set_level(struct logger_queue *q, dw_log_level least) {
  q->least = least;
}

void logger_queue_add(void *queue, dw_log_level level, const char *line) {
  struct logger_queue *q = queue;
  if (level < q->least) return;
  add(q, line,
      (struct head){.wall_ns = q->env->ops->wall_ns(q->env),
                    .bytes = (uint32_t)strnlen(line, LOG_LINE_BYTES - 1),
                    .level = (uint32_t)level});
}

void logger_queue_nudge(struct logger_queue *q) {
  add(q, NULL, (struct head){.bytes = NUDGE});
}

uint64_t logger_queue_lost(struct logger_queue *q) {
  pthread_mutex_lock(&q->mu);
  uint64_t lost = q->lost;
  pthread_mutex_unlock(&q->mu);
  return lost;
}

bool logger_queue_flush(struct logger_queue *q, uint32_t timeout_ms) {
  uint64_t until = q->env->ops->mono_ns(q->env) + timeout_ms * 1000000ull;
  pthread_mutex_lock(&q->mu);
  if (!idle(q)) wake(q);
  bool in_time = true;
  while (!idle(q) && in_time) in_time = env_cond_wait(q->env, &q->moved, &q->mu, until);
  bool done = idle(q);
  pthread_mutex_unlock(&q->mu);
  return done;
}

bool logger_queue_close(struct logger_queue *q, uint32_t timeout_ms) {
  if (!q) return true;
  uint64_t until = q->env->ops->mono_ns(q->env) + timeout_ms * 1000000ull;
  pthread_mutex_lock(&q->mu);
  q->closing = true;
  if (!idle(q) || q->started) wake(q);
  bool in_time = true, more = !q->started;
  while (q->started && !q->ended && in_time) in_time = env_cond_wait(q->env, &q->moved, &q->mu, until);
  while (more) more = step(q);
  join_exited(q);
  q->abandoned = q->started && !q->ended;
  bool abandoned = q->abandoned, started = q->started;
  pthread_t thread = q->thread;
  pthread_mutex_unlock(&q->mu); /* if the queue is abandoned, the thread may free it from here on */
  if (abandoned) pthread_detach(thread);
  if (abandoned) return false;
  if (started) pthread_join(thread, NULL);
  dispose(q);
  return true;
}
