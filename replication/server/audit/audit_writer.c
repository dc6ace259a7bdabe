/* See audit_writer.h. */
#include "replication/server/audit/audit_writer.h"

#include <openssl/crypto.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "replication/server/audit/audit_file.h"
#include "replication/server/audit/audit_rate_limit.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define KINDS (AUDIT_REFUSAL + 1)
#define GROUP 1024u            /* maximum lines per sync */
#define AGAIN_NS 1000000000ull /* retry delay after a write error */
#define REST_NS 200000000ull   /* between two syncs */
#define END_NS 5000000000ull

struct waiting {
  struct waiting *next;
  struct audit_entry entry;
};

struct writer {
  struct audit audit; /* must be the first field */
  pthread_t thread;
  pthread_mutex_t mu;
  pthread_cond_t wake, ended;
  /* all below: mu */
  dw_log_fn log;
  void *log_arg;
  struct audit_file *file; /* set once, then used only by the thread */
  bool over, done;
  uint64_t again_ns; /* earliest time of the next write */
  char problem[300];
  struct anchor reached;
  struct waiting *first, **end;
  struct {
    struct audit_rate_limit rate_limit;
    uint32_t waiting;
    uint64_t lost, lost_since_ms;
  } of[KINDS];
};

static void say(const struct writer *w, dw_log_level, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
static void say(const struct writer *w, dw_log_level level, const char *fmt, ...) {
  char line[700];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  if (w->log) w->log(w->log_arg, level, line);
}

static void enqueue(void *arg, const struct audit_entry *e) {
  struct writer *w = arg;
  struct waiting *item = w->of[e->kind].waiting < AUDIT_WAITING ? malloc(sizeof *item) : NULL;
  if (!item) {
    if (!w->of[e->kind].lost) w->of[e->kind].lost_since_ms = e->count ? e->since_ms : e->wall_ms;
    w->of[e->kind].lost += e->count ? e->count : 1;
    return;
  }
  *item = (struct waiting){.entry = *e};
  if (!w->first) pthread_cond_signal(&w->wake);
  *w->end = item;
  w->end = &item->next;
  w->of[e->kind].waiting++;
}

static void record(struct audit *audit, const struct audit_event *event) {
  struct writer *w = (struct writer *)audit;
  struct audit_entry e;
  audit_entry_of(&e, event, env_wall_ms(env_posix()));
  pthread_mutex_lock(&w->mu);
  if (e.kind == AUDIT_ACTION || audit_rate_limit_admit(&w->of[e.kind].rate_limit, &e, monotonic_ns())) enqueue(w, &e);
  pthread_mutex_unlock(&w->mu);
}

/* Queues the summary lines that are due. Returns when the next one is due. */
static uint64_t sum_up(struct writer *w) {
  static const char *const kinds[KINDS] = {"actions", "log-ins", "refusals"};
  uint64_t next_ns = UINT64_MAX;
  for (int k = 0; k < KINDS; k++) {
    struct audit_rate_limit *t = &w->of[k].rate_limit;
    if (t->ends_ns && (w->over || t->ends_ns <= monotonic_ns())) audit_rate_limit_end(t, enqueue, w);
    if (t->ends_ns && t->ends_ns < next_ns) next_ns = t->ends_ns;
    if (!w->of[k].lost || w->of[k].waiting == AUDIT_WAITING) continue;
    struct audit_entry e;
    audit_entry_of(&e,
                   &(struct audit_event){.kind = (enum audit_kind)k,
                                         .event = "lost",
                                         .what = kinds[k],
                                         .why = "events arrived faster than they could be written to disk"},
                   env_wall_ms(env_posix()));
    e.count = w->of[k].lost, e.since_ms = w->of[k].lost_since_ms;
    w->of[k].lost = 0;
    enqueue(w, &e);
  }
  return next_ns;
}

static void drop_first(struct writer *w) {
  struct waiting *item = w->first;
  if (!(w->first = item->next)) w->end = &w->first;
  w->of[item->entry.kind].waiting--;
  free(item);
}

/* Releases mu during the write. Lines leave the queue only once they are on disk. */
static bool write_group(struct writer *w) {
  const struct audit_entry *group[GROUP];
  size_t n = 0;
  for (const struct waiting *item = w->first; item && n < GROUP; item = item->next) group[n++] = &item->entry;
  pthread_mutex_unlock(&w->mu);
  const int rc = audit_file_write(w->file, group, n);
  const char *trouble = audit_file_trouble(w->file);
  pthread_mutex_lock(&w->mu);
  if (trouble) say(w, DW_LOG_ERROR, "the audit log continues in a new file: %s", trouble);
  if (rc && !w->problem[0])
    say(w, DW_LOG_ERROR, "audit events are queued in memory until the audit log can be written: %s", dw_last_error());
  if (!rc && w->problem[0]) say(w, DW_LOG_INFO, "writing to the audit log works again");
  snprintf(w->problem, sizeof w->problem, "%.290s", rc ? dw_last_error() : "");
  w->again_ns = rc ? monotonic_ns() + AGAIN_NS : n < GROUP ? monotonic_ns() + REST_NS : 0;
  if (rc == DW_OK) {
    const struct audit_chain *c = audit_file_chain(w->file);
    w->reached = (struct anchor){.file = (uint32_t)c->head.file, .line = (uint32_t)c->seq};
    memcpy(w->reached.sha, c->sha, sizeof c->sha);
  }
  while (rc == DW_OK && n--) drop_first(w);
  return rc == DW_OK;
}

static void *run(void *arg) {
  struct writer *w = arg;
  pthread_mutex_lock(&w->mu);
  for (;;) {
    const uint64_t next_ns = sum_up(w);
    const bool over = w->over, work = w->first && w->file;
    if (work && (over || w->again_ns <= monotonic_ns())) {
      if (!write_group(w) && over) break;
    } else if (over) {
      break;
    } else {
      env_cond_wait(env_posix(), &w->wake, &w->mu, work ? w->again_ns : next_ns);
    }
  }
  w->done = true;
  pthread_cond_signal(&w->ended);
  pthread_mutex_unlock(&w->mu);
  return NULL;
}

static void dispose(struct writer *w) {
  while (w->first) drop_first(w);
  audit_file_close(w->file);
  pthread_cond_destroy(&w->wake);
  pthread_cond_destroy(&w->ended);
  pthread_mutex_destroy(&w->mu);
  free(w);
}

int audit_writer_start(dw_log_fn log, void *log_arg, struct audit **out) {
  struct writer *w = calloc(1, sizeof *w);
  if (!w) return dw_fail_nomem(sizeof *w);
  w->audit.record = record;
  w->log = log, w->log_arg = log_arg;
  w->end = &w->first;
  w->of[AUDIT_LOGIN].rate_limit =
      (struct audit_rate_limit){.most = AUDIT_LOGIN_GROUPS, .others_event = "other-log-ins"};
  w->of[AUDIT_REFUSAL].rate_limit =
      (struct audit_rate_limit){.most = AUDIT_REFUSAL_GROUPS, .others_event = "other-refusals"};
  pthread_mutex_init(&w->mu, NULL);
  pthread_cond_init(&w->wake, NULL);
  pthread_cond_init(&w->ended, NULL);
  /* Load OpenSSL's configuration now. Otherwise the thread's first hash opens it during startup, with a descriptor
   * number that libuv may just have closed unseen by ThreadSanitizer. A failure is reported by that first hash. */
  (void)OPENSSL_init_crypto(OPENSSL_INIT_LOAD_CONFIG, NULL);
  const int rc = thread_start(&w->thread, run, w, "dw-audit");
  if (rc)
    dispose(w);
  else
    *out = &w->audit;
  return rc;
}

int audit_writer_open(struct audit *audit, const char *dir, uint64_t node_id, uint64_t keep_bytes) {
  struct writer *w = (struct writer *)audit;
  struct audit_file *file;
  const int rc = audit_file_open(dir, node_id, keep_bytes, &file);
  if (rc) return rc;
  pthread_mutex_lock(&w->mu);
  w->file = file;
  pthread_cond_signal(&w->wake);
  pthread_mutex_unlock(&w->mu);
  return DW_OK;
}

bool audit_writer_reached(struct audit *audit, struct anchor *a) {
  struct writer *w = (struct writer *)audit;
  pthread_mutex_lock(&w->mu);
  a->file = w->reached.file, a->line = w->reached.line;
  memcpy(a->sha, w->reached.sha, sizeof a->sha);
  pthread_mutex_unlock(&w->mu);
  return a->line != 0;
}

void audit_writer_problem(struct audit *audit, char *out, size_t cap) {
  struct writer *w = (struct writer *)audit;
  pthread_mutex_lock(&w->mu);
  snprintf(out, cap, "%s", w->problem);
  pthread_mutex_unlock(&w->mu);
}

void audit_writer_end(struct audit *audit) {
  struct writer *w = (struct writer *)audit;
  if (!w) return;
  const uint64_t until_ns = monotonic_ns() + END_NS;
  uint32_t left = 0;
  pthread_mutex_lock(&w->mu);
  w->over = true;
  pthread_cond_signal(&w->wake);
  while (!w->done && monotonic_ns() < until_ns) env_cond_wait(env_posix(), &w->ended, &w->mu, until_ns);
  for (int k = 0; k < KINDS; k++) left += w->of[k].waiting;
  if (left && w->file) say(w, DW_LOG_ERROR, "stopping: %u queued lines could not be written to the audit log", left);
  const bool done = w->done;
  w->log = NULL;
  pthread_mutex_unlock(&w->mu);
  if (!done) { /* the thread is stuck, and ends with the process */
    pthread_detach(w->thread);
    return;
  }
  pthread_join(w->thread, NULL);
  dispose(w);
}
