/* What the daemons add to the node of daemon.h, because they own their process.
 *
 * flags -> log -> signals -> engine -> front ends -> "ready" -> wait for a signal -> the same backwards.
 *
 * Signals. They are blocked before any thread is made, so only the signal thread ever takes them, by sigwait: there is
 * no handler and nothing async-signal-unsafe. The first SIGTERM or SIGINT asks the main thread to stop (if recovery is
 * still running, as soon as it is done); another one seconds later exits at once, which a log-structured engine
 * survives like any kill. Sooner it is the same wish: timeout(1) and others signal the process and its group. SIGHUP's
 * reload reads a file, which may hang: it has a thread of its own, which the end waits for only a moment.
 *
 * What goes wrong before "ready" is one line on stderr (and in the log file, if there is one) and an exit code.
 */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

#include "replication/server/config/config_live.h"
#include "replication/server/daemon.h"
#include "replication/server/process/allocator.h"
#include "replication/server/process/build_info.h"
#include "replication/server/process/init_process.h"
#include "replication/server/process/stop_watchdog.h"
#include "replication/server/role_hook.h"
#include "replication/server/systemd_notify.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

enum reload { RELOAD_NONE, RELOAD_RUNS, RELOAD_DUE };

struct process {
  struct daemon node;
  struct notify *notify; /* NULL: no service manager */
  struct stop_watchdog stop_watchdog;
  bool pid_written;
  bool has_reloader;  /* to be joined; the signal thread's, until that has ended */
  enum reload reload; /* mu */

  sigset_t signals;
  pthread_t signal_thread, reloader;
  pthread_mutex_t mu;
  pthread_cond_t wake;
  int signal; /* mu; the one that asked to stop, 0: none yet */
  bool over;  /* mu; the signal thread is to end */
};

/* Not where stderr is a pipe whose reader hangs: it must not hold up the end. */
static bool stderr_takes_a_line(void) {
  return poll(&(struct pollfd){.fd = STDERR_FILENO, .events = POLLOUT}, 1, 1000) != 0;
}

/* Shows the line to the user who started the daemon. */
static void print_failure(void *arg, const char *line) {
  const struct daemon *d = &((struct process *)arg)->node;
  if ((!d->log || logger_to_file(d->log)) && stderr_takes_a_line())
    fprintf(stderr, "%s: %s\n", config_program(d->kind), line);
}

/* The lines come as "text\n" each; every one gets the program's name. */
static void print_errors(enum daemon_kind kind, const struct buf *errors) {
  for (size_t at = 0; at < errors->len && stderr_takes_a_line();) {
    const char *line = (const char *)errors->data + at, *end = memchr(line, '\n', errors->len - at);
    size_t n = end ? (size_t)(end - line) : errors->len - at;
    fprintf(stderr, "%s: %.*s\n", config_program(kind), (int)n, line);
    at += n + 1;
  }
}

/* ---- signals ----------------------------------------------------------------------------------- */

#define IMPATIENT_S 1
#define RELOAD_END_S 2 /* for a reload that is under way at the end */

static void *reload_main(void *arg) {
  struct process *p = arg;
  pthread_mutex_lock(&p->mu);
  while (p->reload == RELOAD_DUE) {
    p->reload = RELOAD_RUNS;
    pthread_mutex_unlock(&p->mu);
    notify_reloading(p->notify);
    notify_reloaded(p->notify, live_config_sighup(p->node.live_config) ? dw_last_error() : NULL);
    pthread_mutex_lock(&p->mu);
  }
  p->reload = RELOAD_NONE;
  pthread_mutex_unlock(&p->mu);
  return NULL;
}

static void reload(struct process *p) {
  logger_reopen(p->node.log);
  pthread_mutex_lock(&p->mu);
  const bool under_way = p->reload != RELOAD_NONE;
  p->reload = RELOAD_DUE;
  pthread_mutex_unlock(&p->mu);
  if (under_way) return;
  if (p->has_reloader) pthread_join(p->reloader, NULL);
  p->has_reloader = thread_start(&p->reloader, reload_main, p, "dw-reload") == DW_OK;
  if (!p->has_reloader) reload_main(p);
}

/* All is closed. A reload that hangs still uses what would be freed next. */
static void end_reload(struct process *p, int code) {
  struct timespec until;
  clock_gettime(CLOCK_REALTIME, &until);
  until.tv_sec += RELOAD_END_S;
  if (!p->has_reloader || pthread_timedjoin_np(p->reloader, NULL, &until) == 0) return;
  logger_line(p->node.log, DW_LOG_WARN,
              "a reload is still blocked reading the configuration file; exiting without waiting for it");
  logger_flush(p->node.log, 2000);
  _exit(code);
}

static void *signal_main(void *arg) {
  struct process *p = arg;
  struct timespec first = {0}, now;
  for (int sig; sigwait(&p->signals, &sig) == 0;) {
    pthread_mutex_lock(&p->mu);
    bool again = p->signal != 0, over = p->over;
    if (sig == SIGCHLD) pthread_cond_signal(&p->wake); /* only the main thread can reap orphans */
    if (over || (sig != SIGTERM && sig != SIGINT)) {
      pthread_mutex_unlock(&p->mu);
      if (over) break;
      if (sig == SIGHUP)
        reload(p);
      else if (sig != SIGCHLD)
        logger_line(p->node.log, DW_LOG_INFO,
                    "ignoring the signal '%s'; use SIGHUP to reopen the log file and reload the configuration",
                    strsignal(sig));
      continue;
    }
    p->signal = sig;
    pthread_cond_signal(&p->wake);
    pthread_mutex_unlock(&p->mu);
    clock_gettime(CLOCK_MONOTONIC, &now);
    if (!again) first = now;
    if (again && now.tv_sec - first.tv_sec > IMPATIENT_S) {
      logger_line(p->node.log, DW_LOG_WARN,
                  "received a second stop signal (%s); exiting immediately without a clean shutdown", strsignal(sig));
      logger_flush(p->node.log, 200);
      _exit(EXIT_RUNTIME);
    }
  }
  return NULL;
}

static int start_signals(struct process *p) {
  signal(SIGPIPE, SIG_IGN);
  signal(SIGCHLD, SIG_DFL); /* if the parent process left it ignored, the exit codes of commands would be lost */
  sigemptyset(&p->signals);
  sigaddset(&p->signals, SIGTERM);
  sigaddset(&p->signals, SIGINT);
  sigaddset(&p->signals, SIGHUP);
  sigaddset(&p->signals, SIGUSR1); /* what reopens the log of other servers must not end this one */
  sigaddset(&p->signals, SIGUSR2);
  sigaddset(&p->signals, SIGCHLD);
  pthread_sigmask(SIG_BLOCK, &p->signals, NULL);
  pthread_mutex_init(&p->mu, NULL);
  pthread_cond_init(&p->wake, NULL);
  return thread_start(&p->signal_thread, signal_main, p, "dw-signals");
}

static void stop_signals(struct process *p) {
  pthread_mutex_lock(&p->mu);
  p->over = true;
  pthread_mutex_unlock(&p->mu);
  pthread_kill(p->signal_thread, SIGHUP);
  pthread_join(p->signal_thread, NULL);
}

static int wait_for_signal(struct process *p) {
  pthread_mutex_lock(&p->mu);
  while (!p->signal) {
    init_process_reap_orphans();
    pthread_cond_wait(&p->wake, &p->mu);
  }
  int sig = p->signal;
  pthread_mutex_unlock(&p->mu);
  return sig;
}

static void stop_refused(void *arg) {
  struct process *p = arg;
  pthread_mutex_lock(&p->mu);
  p->signal = SIGTERM;
  pthread_cond_signal(&p->wake);
  pthread_mutex_unlock(&p->mu);
}

static int asked_to_stop(void *arg) {
  struct process *p = arg;
  pthread_mutex_lock(&p->mu);
  bool stop = p->signal != 0;
  pthread_mutex_unlock(&p->mu);
  return stop;
}

/* ---- the whole --------------------------------------------------------------------------------- */

static void on_waiting(void *arg) {
  const struct process *p = arg;
  notify_waiting(p->notify, p->node.c.coordinator);
}

static struct replay_progress *on_opening(void *arg) {
  return notify_opening(((struct process *)arg)->notify);
}

static void exit_without_readers(void *arg, int sync_rc) {
  struct process *p = arg;
  struct daemon *d = &p->node;
  if (sync_rc) daemon_fail(d, sync_rc, "cannot sync the log: %s", dw_last_error());
  role_hook_kill(d->role_hook); /* an orphaned command could take the address from the restarted node */
  logger_line(d->log, DW_LOG_WARN, "stopped without waiting for a thread that is blocked, probably reading the disk");
  logger_flush(d->log, 2000);
  if (p->pid_written) unlink(d->c.pid_file);
  _exit(d->rc ? EXIT_RUNTIME : EXIT_OK);
}

static void on_awaiting_reads(void *arg, bool begins) {
  struct process *p = arg;
  if (begins && p->node.engine) { /* an engine that fails to open is closed too */
    p->stop_watchdog = (struct stop_watchdog){.engine = p->node.engine, .give_up = exit_without_readers, .arg = p};
    stop_watchdog_begin(&p->stop_watchdog);
  } else {
    stop_watchdog_end(&p->stop_watchdog);
  }
}

static void raise_file_limit(struct logger *log) {
  struct rlimit r;
  if (getrlimit(RLIMIT_NOFILE, &r) != 0 || r.rlim_cur == r.rlim_max) return;
  r.rlim_cur = r.rlim_max;
  if (setrlimit(RLIMIT_NOFILE, &r) != 0)
    logger_line(log, DW_LOG_WARN, "can't raise the limit of open files: %s", strerror(errno));
}

static int write_pid(struct process *p) {
  if (!p->node.c.pid_file) return EXIT_OK;
  FILE *f = fopen(p->node.c.pid_file, "we");
  bool done = f && fprintf(f, "%ld\n", (long)getpid()) > 0;
  if (f && fclose(f) != 0) done = false;
  p->pid_written = f != NULL;
  if (done) return EXIT_OK;
  daemon_fail(&p->node, DW_IO, "can't write the pid file %s: %s", p->node.c.pid_file, strerror(errno));
  return EXIT_CONFIG;
}

static int run(struct process *p) {
  struct daemon *d = &p->node;
  raise_file_limit(d->log);
  if (d->c.key_file || d->c.key_command) master_keys_disable_core_dumps();
  int code = daemon_open(d);
  if (code == EXIT_OK) code = write_pid(p);
  if (code == EXIT_OK) daemon_ready(d);
  if (code == EXIT_OK) notify_ready(p->notify, d->engine);
  if (code == EXIT_OK || code == DAEMON_CANCELLED) {
    const int sig = wait_for_signal(p);
    notify_stopping(p->notify);
    code = daemon_shut_down(d, strsignal(sig));
  } else {
    code = daemon_close(d, code);
  }
  if (p->pid_written) unlink(d->c.pid_file);
  return code;
}

static int prepare_and_run(struct process *p, int argc, char **argv) {
  int code = daemon_prepare(&p->node, argc, argv);
  if (code) return code;
  int rc = notify_start(p->node.log, &p->notify);
  if (rc == DW_OK) rc = start_signals(p);
  if (rc) return daemon_fail(&p->node, rc, "%s", dw_last_error()), EXIT_RUNTIME;
  code = run(p);
  stop_signals(p);
  end_reload(p, code);
  return code;
}

int daemon_main(enum daemon_kind kind, int argc, char **argv) {
  struct process p = {.node = {.kind = kind}};
  struct buf errors = {0};
  p.node.host = (struct daemon_host){.options = {.cancel = asked_to_stop, .arg = &p},
                                     .failed = print_failure,
                                     .refused = stop_refused,
                                     .waiting = on_waiting,
                                     .opening = on_opening,
                                     .awaits_reads = on_awaiting_reads,
                                     .arg = &p};
  init_process_exit_on_signal();
  standard_fds_reserve(); /* before anything is opened; for good */
  allocator_configure();
  oom_retry_install();
  int rc = config_load(&p.node.c, kind, argc, argv, &errors), code = EXIT_OK;
  if (rc == DW_INVALID) {
    print_errors(kind, &errors);
    code = EXIT_CONFIG;
  } else if (rc) {
    daemon_fail(&p.node, rc, "%s", dw_last_error());
    code = EXIT_RUNTIME;
  } else if (p.node.c.help) {
    config_help(stdout, kind);
  } else if (p.node.c.version) {
    build_print_version(config_program(kind));
  } else {
    code = prepare_and_run(&p, argc, argv);
  }
  notify_end(p.notify);
  daemon_free(&p.node);
  buf_free(&errors);
  return code;
}
