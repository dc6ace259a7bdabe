/* See role_hook.h. */
#include "replication/server/role_hook.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "replication/election/failover_outcome.h"
#include "replication/server/status/status_json.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/process/subprocess.h"

#define STOPPING_NS NS_PER_S
#define KILL_NS NS_PER_S /* a process that waits for a hung disk does not die */
#define VARIABLES_MAX 40
#define OUTPUT_BYTES 200

typedef unsigned long long ull;

struct role_hook {
  struct role_hook *next;
  uintptr_t id;
  unsigned references;         /* the node's, and that of a callback in progress */
  const struct config *config; /* NULL after role_hook_end; then `log` and `audit` are gone, too */
  struct logger *log;
  struct audit *audit;
  dw_role_fn program_fn; /* may be NULL */
  void *program_arg;
  bool ready, ending;
  struct role_hook_status status;
  dw_role_event_kind failed_kind; /* of status.error */
  uint64_t stopping_ns;           /* since when; 0: the daemon is not stopping */
};

/* The engine may start a callback just as dw_close stops waiting for it. So the callback gets an id instead of a
 * pointer, and looks for its hook here. */
static struct {
  pthread_mutex_t mu; /* guards this struct and all hooks; released while a command runs */
  pthread_cond_t changed;
  struct role_hook *first;
  uintptr_t last_id;
} hooks = {.mu = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER};

static const char *event_name(dw_role_event_kind kind) {
  static const char *const names[] = {
      [DW_ROLE_STARTUP] = "startup", [DW_ROLE_STARTED] = "started",   [DW_ROLE_COMPLETED] = "completed",
      [DW_ROLE_FAILED] = "failed",   [DW_ROLE_VERIFIED] = "verified", [DW_ROLE_DEMOTED] = "demoted",
      [DW_ROLE_LOSS] = "loss"};
  return names[kind];
}

/* ---- the command's environment ---- */

struct environment {
  char *list[VARIABLES_MAX + 1];
  size_t count;
  bool no_memory;
};

static void set_text(struct environment *v, const char *name, const char *value) {
  char *entry;
  if (v->count < VARIABLES_MAX && asprintf(&entry, "%s=%s", name, value) >= 0)
    v->list[v->count++] = entry;
  else
    v->no_memory = true;
}

static void set_number(struct environment *v, const char *name, bool known, uint64_t value) {
  char text[24] = "";
  if (known) snprintf(text, sizeof text, "%llu", (ull)value);
  set_text(v, name, text);
}

/* The daemon's environment may hold secrets under any name, so only these variables are passed on. */
static void inherit(struct environment *v) {
  static const char *const names[] = {"PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR"};
  for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
    const char *value = getenv(names[i]);
    if (value) set_text(v, names[i], value);
  }
}

/* Every variable is always set, so that scripts can use `set -u`. */
static void describe(struct environment *v, const dw_role_event *e, const struct config *c) {
  const dw_failover *f = &e->failover;
  set_text(v, "DABBAWAL_EVENT", event_name(e->kind));
  set_text(v, "DABBAWAL_ROLE", status_role(e->role));
  set_text(v, "DABBAWAL_MESSAGE", e->text);
  set_text(v, "DABBAWAL_CLUSTER", c->cluster_name ? c->cluster_name : "");
  set_number(v, "DABBAWAL_NODE_ID", true, e->node_id);
  set_text(v, "DABBAWAL_NODE_NAME", e->name);
  set_text(v, "DABBAWAL_REGION", e->region);
  set_text(v, "DABBAWAL_CLIENT_ADDRESS", e->client_address);
  set_number(v, "DABBAWAL_EPOCH", true, e->epoch);
  set_text(v, "DABBAWAL_CAUSE", failover_cause_name(f->cause));
  set_number(v, "DABBAWAL_FORCED", f->cause != DW_FAILOVER_NONE, f->forced != 0);
  set_number(v, "DABBAWAL_OLD_PRIMARY_ID", f->old_primary, f->old_primary);
  set_text(v, "DABBAWAL_OLD_PRIMARY_NAME", e->old_primary_name);
  set_number(v, "DABBAWAL_START_LSN", f->epoch, f->start_lsn);
  set_number(v, "DABBAWAL_RTO_MS", f->rto_ms, f->rto_ms);
  set_number(v, "DABBAWAL_LOST_FIRST_LSN", f->lost_last_lsn, f->lost_first_lsn);
  set_number(v, "DABBAWAL_LOST_LAST_LSN", f->lost_last_lsn, f->lost_last_lsn);
  set_number(v, "DABBAWAL_LOSS_FINAL", f->epoch, f->loss_final != 0);
  set_number(v, "DABBAWAL_SYNC_WRITES_SAFE", f->epoch, f->sync_writes_safe != 0);
}

/* ---- running the command ---- */

/* Requires mu. */
static bool out_of_time(struct role_hook *hook, dw_role_event_kind kind) {
  return hook->ending ||
         (hook->stopping_ns && kind != DW_ROLE_DEMOTED && monotonic_ns() >= hook->stopping_ns + STOPPING_NS);
}

/* Keeps the end of the output. One call reads at most the capacity of a pipe, which limits what a flood costs. */
static void read_output(const struct subprocess *p, char tail[OUTPUT_BYTES]) {
  char chunk[4096];
  ssize_t got;
  for (int i = 0; i < 16 && (got = read(p->output, chunk, sizeof chunk)) > 0; i++) {
    const size_t have = strlen(tail), add = got < OUTPUT_BYTES ? (size_t)got : OUTPUT_BYTES - 1;
    const size_t keep = have + add < OUTPUT_BYTES ? have : OUTPUT_BYTES - 1 - add;
    memmove(tail, tail + have - keep, keep);
    memcpy(tail + keep, chunk + (size_t)got - add, add);
    for (size_t at = keep; at < keep + add; at++)
      if ((unsigned char)tail[at] < ' ') tail[at] = ' ';
    tail[keep + add] = '\0';
  }
}

struct run {
  bool succeeded;
  char outcome[200], output[OUTPUT_BYTES];
};

static void supervise(struct role_hook *hook, struct subprocess *p, dw_role_event_kind kind, uint64_t timeout_ms,
                      struct run *run) {
  const uint64_t start_ns = monotonic_ns();
  bool stop = false;
  while (!subprocess_exited(p) && !stop && monotonic_ns() - start_ns < timeout_ms * NS_PER_MS) {
    read_output(p, run->output);
    subprocess_pause(p, false);
    pthread_mutex_lock(&hooks.mu);
    stop = out_of_time(hook, kind);
    pthread_mutex_unlock(&hooks.mu);
  }
  read_output(p, run->output);
  const ull ms = (monotonic_ns() - start_ns) / NS_PER_MS;
  run->succeeded = p->exited && !p->status;
  if (run->succeeded)
    snprintf(run->outcome, sizeof run->outcome, "succeeded after %llu ms", ms);
  else if (!p->exited)
    snprintf(run->outcome, sizeof run->outcome, "was killed after %llu ms, because %s", ms,
             stop ? "the daemon is stopping" : "it timed out");
  else
    snprintf(run->outcome, sizeof run->outcome, "failed with %s %d after %llu ms",
             WIFEXITED(p->status) ? "exit code" : "signal",
             WIFEXITED(p->status) ? WEXITSTATUS(p->status) : WTERMSIG(p->status), ms);
}

/* Requires mu, and releases it while the command runs. */
static void run_command(struct role_hook *hook, const dw_role_event *e, struct run *run) {
  struct environment v = {0};
  struct subprocess p;
  const uint64_t timeout_ms = hook->config->role_hook_timeout_ms;
  char *command = strdup(hook->config->role_hook);
  inherit(&v);
  describe(&v, e, hook->config);
  hook->status.running = true;
  pthread_mutex_unlock(&hooks.mu);
  if (!command || v.no_memory) {
    snprintf(run->outcome, sizeof run->outcome, "could not be started: out of memory");
  } else if (subprocess_start(&p, command, v.list, true)) {
    snprintf(run->outcome, sizeof run->outcome, "could not be started: %.160s", dw_last_error());
  } else {
    supervise(hook, &p, e->kind, timeout_ms, run);
    subprocess_end(&p);
  }
  free(command);
  while (v.count) free(v.list[--v.count]);
  pthread_mutex_lock(&hooks.mu);
  hook->status.running = false;
  pthread_cond_broadcast(&hooks.changed);
}

/* ---- events; these functions require mu ---- */

static void record(struct role_hook *hook, const char *event, const char *what, const char *why) {
  audit_record(hook->audit, &(struct audit_event){.event = event, .via = "node", .what = what, .why = why});
}

/* Returns true for the events at which a command moves the clients' address. */
static bool sets_role(dw_role_event_kind kind) {
  return kind == DW_ROLE_STARTUP || kind == DW_ROLE_COMPLETED || kind == DW_ROLE_DEMOTED;
}

/* Most commands ignore the other events, so their success must not hide that the address was not moved. */
static void note_outcome(struct role_hook *hook, dw_role_event_kind kind, bool succeeded, const char *outcome) {
  struct role_hook_status *s = &hook->status;
  s->failures += !succeeded;
  if (succeeded && (sets_role(kind) || kind == hook->failed_kind)) s->error[0] = '\0';
  if (succeeded || (s->error[0] && sets_role(hook->failed_kind) && !sets_role(kind))) return;
  hook->failed_kind = kind;
  snprintf(s->error, sizeof s->error, "the command for '%s' %s", event_name(kind), outcome);
}

static void report_dropped(struct role_hook *hook, uint64_t count) {
  char why[100];
  snprintf(why, sizeof why, "was skipped for %llu events, because too many were waiting", (ull)count);
  record(hook, "role-hook", "dropped", why);
  hook->status.failures += count;
  logger_line(hook->log, DW_LOG_ERROR, "the --on-role-change command %s", why);
}

/* The output may hold secrets, so neither the audit log nor the status gets it. */
static void run_and_report(struct role_hook *hook, const dw_role_event *e) {
  struct run run = {.outcome = "was skipped, because the daemon is stopping"};
  if (e->dropped) report_dropped(hook, e->dropped);
  if (!out_of_time(hook, e->kind)) run_command(hook, e, &run);
  if (!hook->config) return;
  for (size_t n = strlen(run.output); n && run.output[n - 1] == ' '; n--) run.output[n - 1] = '\0';
  text_printable(run.output);
  const bool show = !run.succeeded && run.output[0];
  record(hook, "role-hook", event_name(e->kind), run.outcome);
  note_outcome(hook, e->kind, run.succeeded, run.outcome);
  logger_line(hook->log, run.succeeded ? DW_LOG_INFO : DW_LOG_ERROR, "the --on-role-change command for '%s' %s%s%s",
              event_name(e->kind), run.outcome, show ? "; its output ended with: " : "", show ? run.output : "");
}

static void release(struct role_hook *hook) {
  if (--hook->references) return;
  struct role_hook **link = &hooks.first;
  while (*link != hook) link = &(*link)->next;
  *link = hook->next;
  free(hook);
}

static void handle(struct role_hook *hook, const dw_role_event *e) {
  while (!hook->ready && !hook->stopping_ns) pthread_cond_wait(&hooks.changed, &hooks.mu);
  if (hook->config && e->failover.epoch && e->failover.old_primary != e->node_id)
    record(hook, "failover", event_name(e->kind), e->text);
  if (hook->config && hook->ready && hook->program_fn) {
    pthread_mutex_unlock(&hooks.mu);
    hook->program_fn(hook->program_arg, e);
    pthread_mutex_lock(&hooks.mu);
  }
  if (hook->config && hook->ready && hook->status.configured) run_and_report(hook, e);
}

static void on_role_change(void *id, const dw_role_event *e) {
  pthread_mutex_lock(&hooks.mu);
  struct role_hook *hook = hooks.first;
  while (hook && hook->id != (uintptr_t)id) hook = hook->next;
  if (hook) {
    hook->references++;
    handle(hook, e);
    release(hook);
  }
  pthread_mutex_unlock(&hooks.mu);
}

/* ---- starting and stopping ---- */

int role_hook_install(struct config *c, struct logger *log, struct audit *audit, const dw_server_options *program,
                      struct role_hook **out) {
  struct role_hook *hook = malloc(sizeof *hook);
  if (!hook) return dw_fail_nomem(sizeof *hook);
  pthread_mutex_lock(&hooks.mu);
  *hook = (struct role_hook){.next = hooks.first,
                             .id = ++hooks.last_id,
                             .references = 1,
                             .config = c,
                             .status.configured = c->role_hook && c->role_hook[0],
                             .log = log,
                             .audit = audit,
                             .program_fn = program->on_role_change,
                             .program_arg = program->arg};
  hooks.first = hook;
  pthread_mutex_unlock(&hooks.mu);
  c->engine.on_role_change = on_role_change;
  c->engine.on_role_change_arg = (void *)hook->id;
  *out = hook;
  return DW_OK;
}

void role_hook_ready(struct role_hook *hook) {
  pthread_mutex_lock(&hooks.mu);
  hook->ready = true;
  pthread_cond_broadcast(&hooks.changed);
  pthread_mutex_unlock(&hooks.mu);
}

void role_hook_get_status(struct role_hook *hook, struct role_hook_status *out) {
  pthread_mutex_lock(&hooks.mu);
  *out = hook->status;
  pthread_mutex_unlock(&hooks.mu);
}

void role_hook_stopping(struct role_hook *hook) {
  if (!hook) return;
  pthread_mutex_lock(&hooks.mu);
  hook->stopping_ns = monotonic_ns();
  pthread_cond_broadcast(&hooks.changed);
  pthread_mutex_unlock(&hooks.mu);
}

void role_hook_kill(struct role_hook *hook) {
  if (!hook) return;
  const uint64_t until_ns = monotonic_ns() + KILL_NS;
  pthread_mutex_lock(&hooks.mu);
  hook->ending = true;
  while (hook->status.running && env_cond_wait(env_posix(), &hooks.changed, &hooks.mu, until_ns)) continue;
  pthread_mutex_unlock(&hooks.mu);
}

void role_hook_end(struct role_hook *hook) {
  if (!hook) return;
  role_hook_kill(hook);
  pthread_mutex_lock(&hooks.mu);
  hook->config = NULL;
  release(hook);
  pthread_mutex_unlock(&hooks.mu);
}
