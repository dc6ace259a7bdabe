/* See resolver_worker.h. */
#include "replication/two_phase/resolver_worker.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "engine/core/access.h"
#include "engine/prepared/record.h"
#include "replication/two_phase/credentials.h"
#include "replication/two_phase/remote.h"
#include "replication/two_phase/resolution.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define BATCH ((size_t)256) /* questions that share a round trip */
#define ANSWER_MS 3000u
#define LOG_EVERY_MS 60000u

struct resolver_worker {
  dw_engine *e;
  dw_prepared route; /* the first entry, for its decider, remotes, user and credentials */
  char credentials[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES];
  pthread_t thread;
  atomic_bool stopping;
  struct remote decider; /* only for the thread, as is the next */
  uint64_t quiet_until_ms;

  pthread_mutex_t mu; /* guards the rest */
  pthread_cond_t changed;
  struct buf questions;
  size_t writing;
};

/* ---- steps in this cluster ------------------------------------------------------------------------- */

struct local_step {
  struct prepared_step step;
  struct resolver_worker *worker;
  int rc;
  dw_lsn lsn;
};

static void step_done(void *local_step, int rc, dw_lsn lsn) {
  struct local_step *s = local_step;
  struct resolver_worker *w = s->worker;
  pthread_mutex_lock(&w->mu);
  s->rc = rc;
  s->lsn = lsn;
  if (!--w->writing) pthread_cond_signal(&w->changed);
  pthread_mutex_unlock(&w->mu);
}

/* Submits all steps before it waits, so that they share a commit. Returns the first error. */
static int take_steps(struct resolver_worker *w, struct local_step *steps, size_t n) {
  int result = DW_OK;
  pthread_mutex_lock(&w->mu);
  w->writing = n;
  pthread_mutex_unlock(&w->mu);
  for (struct local_step *s = steps; s < steps + n; s++) {
    const struct conditional_write write = {prepared_step_decide, &s->step};
    s->worker = w;
    const int rc = conditional_write_async(w->e, NULL, NULL, &write, true, step_done, s);
    if (rc) step_done(s, rc, 0);
  }
  pthread_mutex_lock(&w->mu);
  while (w->writing) pthread_cond_wait(&w->changed, &w->mu);
  pthread_mutex_unlock(&w->mu);
  for (const struct local_step *s = steps; s < steps + n; s++) {
    if (s->rc && !result) result = dw_fail(s->rc, "this cluster refused a step with %s", dw_rc_name(s->rc));
    if (!s->rc && s->lsn && s->step.action != PREPARED_FORGET)
      engine_log(w->e, DW_LOG_INFO, "%s the prepared transaction %s, which its caller did not finish",
                 s->step.action == PREPARED_COMMIT ? "committed" : "aborted", prepared_id_text(&s->step.id).text);
  }
  return result;
}

/* ---- questions to the decider ---------------------------------------------------------------------- */

static int check_answer(struct resolver_worker *w, const struct prepared_step *q) {
  if (q->state == DW_TXN_UNKNOWN)
    return dw_fail(DW_DIVERGED, "it is not the cluster that transaction %s names; it may have been restored",
                   prepared_id_text(&q->id).text);
  if (q->action == PREPARED_CONFIRM && q->state == DW_TXN_ABORTED)
    engine_log(w->e, DW_LOG_ERROR,
               "transaction %s was committed here, but its decider has aborted it; correct the data",
               prepared_id_text(&q->id).text);
  return DW_OK;
}

static int ask_decider(struct resolver_worker *w, struct prepared_step *questions, size_t n) {
  struct local_step steps[BATCH];
  struct dw_message why = {0};
  size_t count = 0;
  int rc = two_phase_check_credentials(w->e, w->route.credentials, w->route.remotes);
  if (rc == DW_OK) rc = remote_connect(&w->decider, UINT64_MAX);
  for (size_t i = 0; rc == DW_OK && i < n; i++) rc = remote_send_step(&w->decider, &questions[i]);
  if (rc) return rc;
  for (struct prepared_step *q = questions; q < questions + n && w->decider.connected; q++) {
    int answered = remote_receive_step(&w->decider, remote_now_ms() + ANSWER_MS, q);
    if (answered == DW_OK) answered = check_answer(w, q);
    if (answered) {
      rc = answered;
      why = dw_error_keep();
    } else {
      count += resolution_step(q, &steps[count].step);
    }
  }
  if (rc == DW_INVALID) remote_disconnect(&w->decider); /* its login may have been revoked */
  const int taken = take_steps(w, steps, count);
  return taken ? taken : dw_fail_again(rc, &why);
}

static int ask_this_cluster(struct resolver_worker *w, const struct prepared_step *questions, size_t n) {
  struct local_step steps[BATCH];
  for (size_t i = 0; i < n; i++) steps[i].step = questions[i];
  return take_steps(w, steps, n);
}

/* ---- the thread ------------------------------------------------------------------------------------ */

static void ask_all(struct resolver_worker *w, struct prepared_step *questions, size_t n) {
  const bool remote = w->route.participant != 0;
  for (size_t at = 0; at < n && !atomic_load(&w->stopping); at += BATCH) {
    const size_t some = least(n - at, BATCH);
    const int rc = remote ? ask_decider(w, questions + at, some) : ask_this_cluster(w, questions + at, some);
    if (rc && rc != DW_CLOSED && remote_now_ms() >= w->quiet_until_ms) {
      engine_log(w->e, DW_LOG_WARN, "cannot finish prepared transactions that %s decides: %s",
                 remote ? w->route.remotes : "this cluster", dw_last_error());
      w->quiet_until_ms = remote_now_ms() + LOG_EVERY_MS;
    }
    if (remote && !w->decider.connected) return;
  }
}

static void *run(void *worker) {
  struct resolver_worker *w = worker;
  while (!atomic_load(&w->stopping)) {
    pthread_mutex_lock(&w->mu);
    while (!w->questions.len && !atomic_load(&w->stopping)) pthread_cond_wait(&w->changed, &w->mu);
    struct buf questions = w->questions;
    w->questions = (struct buf){0};
    pthread_mutex_unlock(&w->mu);
    ask_all(w, (void *)questions.data, questions.len / sizeof(struct prepared_step));
    buf_free(&questions);
  }
  remote_disconnect(&w->decider);
  return NULL;
}

static void destroy(struct resolver_worker *w) {
  if (w->decider.wake_fd >= 0) close(w->decider.wake_fd);
  pthread_cond_destroy(&w->changed);
  pthread_mutex_destroy(&w->mu);
  buf_free(&w->questions);
  free(w);
}

int resolver_worker_start(dw_engine *e, const dw_prepared *p, struct resolver_worker **out) {
  struct resolver_worker *w = calloc(1, sizeof *w);
  if (!w) return dw_fail_nomem(sizeof *w);
  w->e = e;
  w->route = *p;
  if (p->credentials[0]) snprintf(w->credentials, sizeof w->credentials, LINK_CREDENTIALS_DIR "/%s", p->credentials);
  w->decider = (struct remote){.addresses = w->route.remotes,
                               .login = {engine_dir(e), w->credentials, w->route.user},
                               .wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK),
                               .stopping = &w->stopping};
  memcpy(w->decider.cluster, p->decider, sizeof p->decider);
  pthread_mutex_init(&w->mu, NULL);
  pthread_cond_init(&w->changed, NULL);
  const int rc = w->decider.wake_fd < 0 ? dw_fail_errno(errno, "cannot create an eventfd")
                                        : thread_start(&w->thread, run, w, "dw-resolve");
  if (rc)
    destroy(w);
  else
    *out = w;
  return rc;
}

bool resolver_worker_serves(const struct resolver_worker *w, const dw_prepared *p) {
  const dw_prepared *r = &w->route;
  if (!r->participant || !p->participant) return r->participant == p->participant;
  return strcmp(r->decider, p->decider) == 0 && strcmp(r->remotes, p->remotes) == 0 && strcmp(r->user, p->user) == 0 &&
         strcmp(r->credentials, p->credentials) == 0;
}

void resolver_worker_give(struct resolver_worker *w, struct buf *questions) {
  pthread_mutex_lock(&w->mu);
  buf_free(&w->questions);
  w->questions = *questions;
  pthread_cond_signal(&w->changed);
  pthread_mutex_unlock(&w->mu);
  *questions = (struct buf){0};
}

void resolver_worker_stop(struct resolver_worker *w) {
  pthread_mutex_lock(&w->mu);
  atomic_store(&w->stopping, true);
  pthread_cond_signal(&w->changed);
  pthread_mutex_unlock(&w->mu);
  (void)eventfd_write(w->decider.wake_fd, 1);
  pthread_join(w->thread, NULL);
  destroy(w);
}
