/* See systemd_notify.h. */
#include "replication/server/systemd_notify.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "replication/server/process/watchdog_threads.h"
#include "replication/server/status/status_json.h"
#include "replication/util/text.h"
#include "replication/util/values.h"
#include "wal/base/service/clock.h"
#include "wal/base/service/service.h"
#include "wal/base/status.h"

#define SECOND_US 1000000ull
#define QUIET_US (3 * SECOND_US)   /* no status is sent during this first part of startup */
#define EXTEND_US (60 * SECOND_US) /* startup timeout extension, requested every second */
#define WATCHDOG_CHECKS 4u         /* deadlock checks per watchdog timeout */
#define CHECK_MAX_US 4730000ull    /* an odd value, to avoid running in step with periodic threads */
#define SEND_S 5                   /* send timeout, in case the service manager stops reading */
#define LINE_BYTES 900

enum phase { OPENING, WAITING, READY, RELOADING, STOPPING };

struct notify {
  struct logger *log;
  int fd;
  struct sockaddr_un to;
  socklen_t to_bytes;
  uint64_t began_us, check_us; /* check_us is 0 if there is no watchdog */
  struct replay_progress replay;
  atomic_bool send_failed; /* the last send failed, and that was logged */
  atomic_bool deadlocked;  /* result of the last check */
  struct service status_thread, watchdog_thread;

  pthread_mutex_t mu; /* Guards the fields below and the order of messages. Never held while calling the engine. */
  enum phase phase;
  dw_engine *engine;
  char coordinator[300], refused[400], told[LINE_BYTES];

  int request_fd; /* of the reload that is under way; -1: none. Used by the one thread that reloads */

  dw_status status;                            /* used only by the status thread */
  struct thread_sample seen[WATCHDOG_THREADS]; /* used only by the watchdog thread */
};

static uint64_t now_us(void) {
  return monotonic_ns() / 1000;
}

static void say(struct notify *n, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static void say(struct notify *n, const char *fmt, ...) {
  char text[LINE_BYTES + 100];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  const bool failed = sendto(n->fd, text, strlen(text), MSG_NOSIGNAL, (struct sockaddr *)&n->to, n->to_bytes) < 0;
  if (!atomic_exchange(&n->send_failed, failed) && failed)
    logger_line(n->log, DW_LOG_WARN,
                "cannot send the notification %.*s to the service manager (systemd): %s; the node keeps running",
                (int)strcspn(text, "\n"), text, strerror(errno));
}

/* ---- the status line ----------------------------------------------------------------------------- */

/* mu held. */
static void tell_start(struct notify *n) {
  const unsigned long long lsn = n->replay.lsn, end = n->replay.end, s = (now_us() - n->began_us) / SECOND_US;
  if (n->phase == WAITING)
    say(n, "STATUS=Waiting for a role from the coordinator %s (%llu s)", n->coordinator, s);
  else if (n->deadlocked) /* the watchdog is not active yet, so let the startup timeout expire */
    say(n, "STATUS=Deadlocked while starting (%llu s)", s);
  else if (lsn < end)
    say(n, "STATUS=Recovering: replayed the log up to LSN %llu of %llu (%llu s)\nEXTEND_TIMEOUT_USEC=%llu", lsn, end, s,
        EXTEND_US);
  else
    say(n, "STATUS=Recovering: %s (%llu s)\nEXTEND_TIMEOUT_USEC=%llu",
        end ? "the log is replayed" : "opening the store and checking the log", s, EXTEND_US);
}

static void describe(dw_engine *e, dw_status *s, char *line, size_t cap) {
  char why[300] = "";
  unsigned streaming = 0;
  if (dw_status_get(e, s) != DW_OK) return (void)snprintf(line, cap, "Ready");
  const char *colon = dw_problems(e, why, sizeof why) ? ": " : "";
  for (uint32_t i = 0; i < s->follower_count && i < DW_STATUS_MAX_FOLLOWERS; i++)
    streaming += s->followers[i].state == DW_PEER_STREAMING;
  if (s->role == DW_PRIMARY)
    snprintf(line, cap, "Primary with %u follower%s%s%s", streaming, streaming == 1 ? "" : "s", colon, why);
  else if (s->primary[0])
    snprintf(line, cap, "Follower of %.150s (%s)%s%s", s->primary, status_peer_state(s->primary_state), colon, why);
  else
    snprintf(line, cap, "Follower without a primary%s%s", colon, why);
}

/* Requires mu, and releases it temporarily. */
static void tell_role(struct notify *n) {
  char role[LINE_BYTES / 2], line[LINE_BYTES];
  dw_engine *e = n->engine;
  pthread_mutex_unlock(&n->mu);
  describe(e, &n->status, role, sizeof role);
  pthread_mutex_lock(&n->mu);
  snprintf(line, sizeof line, "%s%s%s", role, n->refused[0] ? ". The last reload was refused, " : "", n->refused);
  text_printable(line);
  if (n->phase != READY || strcmp(line, n->told) == 0) return;
  memcpy(n->told, line, sizeof line);
  say(n, "STATUS=%s", line);
}

static void tell(void *arg) {
  struct notify *n = arg;
  while (service_sleep(&n->status_thread, NS_PER_S)) {
    pthread_mutex_lock(&n->mu);
    if (n->phase == READY)
      tell_role(n);
    else if (n->phase < READY && now_us() - n->began_us >= QUIET_US)
      tell_start(n);
    pthread_mutex_unlock(&n->mu);
  }
}

/* ---- the watchdog -------------------------------------------------------------------------------- */

static void feed(void *arg) {
  struct notify *n = arg;
  struct watchdog dog = {0};
  while (service_sleep(&n->watchdog_thread, n->check_us * 1000)) {
    pthread_mutex_lock(&n->mu);
    const bool watched = n->phase >= READY;
    pthread_mutex_unlock(&n->mu);
    const uint64_t stuck = watchdog_check(&dog, n->seen, watchdog_threads(n->seen));
    if (!stuck && watched) say(n, "WATCHDOG=1");
    if (!atomic_exchange(&n->deadlocked, stuck != 0) && stuck)
      logger_line(
          n->log, DW_LOG_ERROR,
          "possible deadlock: thread %llu is waiting for a lock, and no thread is running or waiting for the disk. If "
          "this continues, the systemd watchdog will kill the node. Acknowledged writes remain in its write-ahead log",
          (unsigned long long)stuck);
  }
}

/* Returns 0 if the watchdog is disabled or is meant for another process. */
static uint64_t check_interval_us(void) {
  const char *limit = getenv("WATCHDOG_USEC"), *whose = getenv("WATCHDOG_PID");
  uint64_t us, pid;
  if (!limit || !parse_number(limit, WATCHDOG_CHECKS, UINT64_MAX, &us)) return 0;
  if (whose && (!parse_number(whose, 1, UINT64_MAX, &pid) || pid != (uint64_t)getpid())) return 0;
  return us / WATCHDOG_CHECKS < CHECK_MAX_US ? us / WATCHDOG_CHECKS : CHECK_MAX_US;
}

/* ---- answers to `systemctl reload` --------------------------------------------------------------- */

static bool runtime_path(const char *name, char path[PATH_MAX]) {
  const char *dir = getenv("RUNTIME_DIRECTORY");
  return dir && dir[0] == '/' && snprintf(path, PATH_MAX, "%s/%s", dir, name) < PATH_MAX;
}

static void offer_answers(void) {
  char path[PATH_MAX];
  const int fd =
      runtime_path("reload-result", path) ? open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600) : -1;
  if (fd >= 0) close(fd);
}

/* Called before the configuration file is read, so the answer is never about an older version of that file. */
static int take_request(void) {
  char path[PATH_MAX];
  const int fd = runtime_path("reload-request", path) ? open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC) : -1;
  if (fd >= 0) (void)unlink(path);
  return fd;
}

static void answer_request(struct notify *n, const char *refused) {
  char line[sizeof n->refused];
  if (n->request_fd < 0) return;
  text_clean(line, sizeof line, refused ? refused : "OK");
  if (dprintf(n->request_fd, "%s\n", line) < 0)
    logger_line(n->log, DW_LOG_WARN, "cannot tell systemctl the result of the reload: %s", strerror(errno));
  close(n->request_fd);
  n->request_fd = -1;
}

/* ---- lifecycle ---- */

/* The socket is not connected, because the service manager may recreate its socket when it re-executes. */
static int open_socket(struct notify *n, const char *name) {
  const size_t bytes = strlen(name);
  if ((name[0] != '/' && name[0] != '@') || bytes < 2 || bytes >= sizeof n->to.sun_path)
    return dw_fail(DW_INVALID, "NOTIFY_SOCKET: '%.200s' is not the address of a local socket", name);
  n->to.sun_family = AF_UNIX;
  memcpy(n->to.sun_path, name, bytes);
  if (name[0] == '@') n->to.sun_path[0] = 0;
  n->to_bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + bytes);
  n->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  const struct timeval patience = {.tv_sec = SEND_S};
  if (n->fd >= 0 && setsockopt(n->fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) == 0) return DW_OK;
  return dw_fail(DW_IO, "cannot create a socket for notifying the service manager (systemd): %s", strerror(errno));
}

int notify_start(struct logger *log, struct notify **out) {
  const char *name = getenv("NOTIFY_SOCKET");
  *out = NULL;
  if (!name || !*name) return DW_OK;
  struct notify *n = calloc(1, sizeof *n);
  if (!n) return dw_fail_nomem(sizeof *n);
  n->log = log;
  n->fd = n->request_fd = -1;
  offer_answers();
  n->began_us = now_us();
  n->check_us = check_interval_us();
  pthread_mutex_init(&n->mu, NULL);
  service_init(&n->status_thread, env_posix());
  service_init(&n->watchdog_thread, env_posix());
  int rc = open_socket(n, name);
  if (rc == DW_OK) rc = service_start(&n->status_thread, tell, n, "dw-notify");
  if (rc == DW_OK && n->check_us) rc = service_start(&n->watchdog_thread, feed, n, "dw-watchdog");
  if (rc == DW_INVALID)
    logger_line(log, DW_LOG_WARN, "%s; the node will not send notifications to the service manager (systemd)",
                dw_last_error());
  if (rc)
    notify_end(n);
  else
    *out = n;
  return rc == DW_INVALID ? DW_OK : rc;
}

void notify_waiting(struct notify *n, const char *coordinator) {
  if (!n) return;
  pthread_mutex_lock(&n->mu);
  n->phase = WAITING;
  snprintf(n->coordinator, sizeof n->coordinator, "%s", coordinator);
  text_printable(n->coordinator);
  pthread_mutex_unlock(&n->mu);
}

struct replay_progress *notify_opening(struct notify *n) {
  if (!n) return NULL;
  pthread_mutex_lock(&n->mu);
  n->phase = OPENING;
  pthread_mutex_unlock(&n->mu);
  return &n->replay;
}

void notify_ready(struct notify *n, dw_engine *e) {
  if (!n) return;
  pthread_mutex_lock(&n->mu);
  n->phase = READY;
  n->engine = e;
  say(n, "READY=1\nSTATUS=Ready");
  pthread_mutex_unlock(&n->mu);
}

void notify_reloading(struct notify *n) {
  if (!n) return;
  n->request_fd = take_request();
  pthread_mutex_lock(&n->mu);
  if (n->phase == READY) {
    n->phase = RELOADING;
    say(n, "RELOADING=1\nMONOTONIC_USEC=%llu", (unsigned long long)now_us());
  }
  pthread_mutex_unlock(&n->mu);
}

void notify_reloaded(struct notify *n, const char *refused) {
  if (!n) return;
  pthread_mutex_lock(&n->mu);
  snprintf(n->refused, sizeof n->refused, "%s", refused ? refused : "");
  if (n->phase == RELOADING) {
    n->phase = READY;
    say(n, "READY=1");
  }
  pthread_mutex_unlock(&n->mu);
  answer_request(n, refused);
}

void notify_stopping(struct notify *n) {
  if (!n) return;
  pthread_mutex_lock(&n->mu);
  n->phase = STOPPING;
  say(n, "STOPPING=1\nSTATUS=Stopping");
  pthread_mutex_unlock(&n->mu);
  service_stop(&n->status_thread);
}

void notify_end(struct notify *n) {
  if (!n) return;
  service_destroy(&n->status_thread);
  service_destroy(&n->watchdog_thread);
  if (n->fd >= 0) close(n->fd);
  pthread_mutex_destroy(&n->mu);
  free(n);
}
