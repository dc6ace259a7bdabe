/* See resolver_worker.h. */
#include "replication/two_phase/resolver_worker.h"

#include <stdio.h>
#include <stdlib.h>

#include "engine/core/access.h"
#include "engine/prepared/record.h"
#include "replication/two_phase/credentials.h"
#include "replication/two_phase/remote.h"
#include "wal/base/minmax.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define BATCH ((size_t)256) /* questions that share a round trip */
#define LOG_EVERY_MS 60000u

/* A decider's `connection`. Only the thread that has taken the decider uses it. */
struct resolver_worker {
  struct resolver_shared *shared;
  dw_engine *e;
  struct decider *decider;
  char credentials[sizeof LINK_CREDENTIALS_DIR + DW_LINK_NAME_BYTES];
  struct decider_address address;
  struct remote remote; /* to that address */
  uint64_t quiet_until_ms;

  pthread_mutex_t mu; /* guards `writing` */
  pthread_cond_t changed;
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
    return dw_fail(DW_DIVERGED,
                   "it does not know the decision about transaction %s, because it was restored, copied or promoted by "
                   "force; see 'dabbawal prepared resolve'",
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
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) rc = remote_send_step(&w->remote, &questions[i]);
  if (rc) return rc;
  for (struct prepared_step *q = questions; q < questions + n && w->remote.connected; q++) {
    int answered = remote_receive_step(&w->remote, monotonic_ms() + DECIDER_SILENT_MS, q);
    if (answered == DW_OK) answered = check_answer(w, q);
    if (answered) {
      rc = answered;
      why = dw_error_keep();
    } else {
      count += resolution_step(q, &steps[count].step);
    }
  }
  const int taken = take_steps(w, steps, count);
  return taken ? taken : dw_fail_again(rc, &why);
}

static int ask_this_cluster(struct resolver_worker *w, const struct prepared_step *questions, size_t n) {
  struct local_step steps[BATCH];
  for (size_t i = 0; i < n; i++) steps[i].step = questions[i];
  return take_steps(w, steps, n);
}

static int ask_all(struct resolver_worker *w, const struct buf *questions) {
  struct prepared_step *all = (void *)questions->data;
  const size_t n = questions->len / sizeof *all;
  const bool remote = w->decider->cluster[0];
  struct dw_message why = {0};
  int result = DW_OK;
  for (size_t at = 0; at < n && !atomic_load(&w->shared->stopping) && (!remote || w->remote.connected); at += BATCH) {
    const size_t some = least(n - at, BATCH);
    const int rc = remote ? ask_decider(w, all + at, some) : ask_this_cluster(w, all + at, some);
    if (!rc) continue;
    result = rc;
    why = dw_error_keep();
  }
  return dw_fail_again(result, &why);
}

/* ---- finding the decider --------------------------------------------------------------------------- */

static int connect_to_address(struct resolver_worker *w) {
  struct remote *r = &w->remote;
  r->turn = w->address.failures; /* so that each IP address of a host name gets a turn */
  int rc = two_phase_check_credentials(w->e, w->decider->credentials, w->address.text);
  if (rc == DW_OK) rc = remote_connect(r, UINT64_MAX);
  return rc ? rc : remote_refresh(r, monotonic_ms() + DECIDER_SILENT_MS);
}

/* After any error, another address may do better: this node may be a replaced primary or a copy of the decider. */
static int ask_at_address(struct resolver_worker *w, const struct buf *questions, bool *reached) {
  int rc = connect_to_address(w);
  if (rc == DW_OK) rc = ask_all(w, questions);
  *reached |= w->remote.connected && !w->remote.lacks_followers;
  if (rc) remote_disconnect(&w->remote);
  pthread_mutex_lock(&w->shared->mu);
  const struct dw_message why = dw_error_keep();
  decider_add_addresses(w->decider, w->remote.nodes, true, monotonic_ms());
  if (rc)
    decider_address_failed(w->decider, w->address.text);
  else
    decider_address_worked(w->decider, w->address.text, monotonic_ms());
  pthread_mutex_unlock(&w->shared->mu);
  return dw_fail_again(rc, &why);
}

/* An operator who lists new addresses for the credentials makes them available to earlier transactions too. */
static void add_allowed_addresses(struct resolver_worker *w) {
  char *allowed;
  if (!w->credentials[0] || two_phase_allowed_addresses(w->e, w->decider->credentials, &allowed)) return;
  pthread_mutex_lock(&w->shared->mu);
  decider_add_addresses(w->decider, allowed, false, monotonic_ms());
  pthread_mutex_unlock(&w->shared->mu);
  free(allowed);
}

static bool choose_address(struct resolver_worker *w, uint64_t since) {
  if (w->remote.connected) return true;
  add_allowed_addresses(w);
  pthread_mutex_lock(&w->shared->mu);
  const bool found = decider_next_address(w->decider, since, &w->address);
  pthread_mutex_unlock(&w->shared->mu);
  return found;
}

static void complain(struct resolver_worker *w, const struct buf *questions, const char *why) {
  if (!questions->len || atomic_load(&w->shared->stopping) || monotonic_ms() < w->quiet_until_ms) return;
  engine_log(w->e, DW_LOG_WARN, "cannot finish prepared transactions that %s%s decides: %s",
             w->decider->cluster[0] ? "the cluster " : "this cluster", w->decider->cluster, why);
  w->quiet_until_ms = monotonic_ms() + LOG_EVERY_MS;
}

static bool ask_other_cluster(struct resolver_worker *w, const struct buf *questions) {
  const uint64_t until_ms = monotonic_ms() + DECIDER_SILENT_MS, since = decider_failures(w->decider);
  char reasons[600] = "";
  bool reached = false;
  while (monotonic_ms() < until_ms && !atomic_load(&w->shared->stopping) && choose_address(w, since)) {
    const size_t n = strlen(reasons);
    if (ask_at_address(w, questions, &reached) == DW_OK) return true;
    (void)snprintf(reasons + n, sizeof reasons - n, "%s%s", n ? "; " : "", dw_last_error());
  }
  complain(w, questions, reasons);
  return reached;
}

/* ---- the attempt ----------------------------------------------------------------------------------- */

static struct resolver_worker *create(struct resolver_shared *shared, struct decider *d) {
  struct resolver_worker *w = calloc(1, sizeof *w);
  if (!w) return NULL;
  w->shared = shared;
  w->e = shared->e;
  w->decider = d;
  if (d->credentials[0]) snprintf(w->credentials, sizeof w->credentials, LINK_CREDENTIALS_DIR "/%s", d->credentials);
  w->remote = (struct remote){.addresses = w->address.text,
                              .login = {engine_dir(w->e), w->credentials, d->user},
                              .wake_fd = shared->wake_fd,
                              .stopping = &shared->stopping};
  memcpy(w->remote.cluster, d->cluster, sizeof d->cluster);
  pthread_mutex_init(&w->mu, NULL);
  pthread_cond_init(&w->changed, NULL);
  return w;
}

bool resolver_worker_ask(struct resolver_shared *shared, struct decider *d, struct buf *questions) {
  if (!d->connection) d->connection = create(shared, d);
  struct resolver_worker *w = d->connection;
  bool reached = w != NULL;
  if (w && d->cluster[0])
    reached = ask_other_cluster(w, questions);
  else if (w && ask_all(w, questions))
    complain(w, questions, dw_error_keep().text);
  buf_free(questions);
  return reached;
}

void resolver_worker_close(struct decider *d) {
  struct resolver_worker *w = d->connection;
  if (!w) return;
  remote_disconnect(&w->remote);
  pthread_cond_destroy(&w->changed);
  pthread_mutex_destroy(&w->mu);
  free(w);
}
