#include "replication/server/process/log.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "engine/core/diagnostics/logger_queue.h"
#include "replication/server/process/recent_events.h"
#include "replication/util/text.h"
#include "wal/base/files/file_perms.h"
#include "wal/base/status.h"

struct logger {
  struct logger_queue *queue;
  struct events *events;
  _Atomic dw_log_level least;
  dw_log_fn fn; /* if set, it takes the place of the file */
  void *arg;
  char *path; /* NULL: stderr */
  int fd;     /* used only by the queue's thread */
  bool torn;  /* same thread; the last line is incomplete, as on a full disk */
  atomic_bool reopen;
};

/* ---- writing: the queue's thread ------------------------------------------------------------------- */

static int open_file(const char *path) {
  return open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0640);
}

/* Writes everything, even if another process has made the pipe non-blocking. */
static bool write_all(struct logger *l, const char *text, size_t n) {
  while (n) {
    ssize_t put = write(l->fd, text, n);
    if (put < 0 && errno == EAGAIN) {
      poll(&(struct pollfd){.fd = l->fd, .events = POLLOUT}, 1, -1);
    } else if (put >= 0) {
      l->torn = (size_t)put < n;
      text += put;
      n -= (size_t)put;
    } else if (errno != EINTR) {
      return false;
    }
  }
  return true;
}

static bool write_line(struct logger *l, const struct log_line *line) {
  static const char *const names[] = {"DEBUG", "INFO ", "WARN ", "ERROR"};
  char out[LOG_LINE_BYTES + 64];
  struct tm tm;
  time_t s = (time_t)(line->wall_ns / 1000000000u);
  gmtime_r(&s, &tm);
  size_t n = strftime(out, sizeof out, "%Y-%m-%dT%H:%M:%S", &tm);
  n += (size_t)snprintf(out + n, sizeof out - n, ".%03uZ %s %s", (unsigned)(line->wall_ns / 1000000 % 1000),
                        names[line->level <= DW_LOG_ERROR ? line->level : DW_LOG_ERROR], line->text);
  text_printable(out);
  out[n++] = '\n';
  return (!l->torn || write_all(l, "\n", 1)) && write_all(l, out, n);
}

static void reopen_file(struct logger *l) {
  char text[LOG_LINE_BYTES];
  struct log_line line = {DW_LOG_INFO, env_posix()->ops->wall_ns(env_posix()), "log file reopened"};
  int fd = open_file(l->path);
  if (fd < 0) {
    snprintf(text, sizeof text, "can't reopen the log file %.1500s: %s", l->path, strerror(errno));
    line.level = DW_LOG_ERROR;
    line.text = text;
  } else {
    close(l->fd);
    l->fd = fd;
    l->torn = false;
  }
  if (line.level >= l->least) (void)write_line(l, &line);
}

static bool take_line(void *arg, const struct log_line *line) {
  struct logger *l = arg;
  if (atomic_exchange(&l->reopen, false)) reopen_file(l);
  if (line->text) events_add(l->events, line); /* kept even if the disk is full */
  if (line->text && l->fn) l->fn(l->arg, line->level, line->text);
  return !line->text || l->fn || write_line(l, line);
}

/* ---- any thread ------------------------------------------------------------------------------------- */

static void dispose(void *arg) {
  struct logger *l = arg;
  if (l->path && l->fd >= 0) close(l->fd);
  events_free(l->events);
  free(l->path);
  free(l);
}

int logger_open(const char *path, dw_log_level least, struct logger **out) {
  struct logger *l = calloc(1, sizeof *l);
  if (!l) return dw_fail_nomem(sizeof *l);
  l->least = least;
  l->fd = STDERR_FILENO;
  l->events = events_create();
  int rc = l->events ? DW_OK : dw_fail_nomem((size_t)EVENTS_KEPT * EVENT_TEXT_BYTES);
  if (rc == DW_OK && path) {
    l->path = strdup(path);
    l->fd = l->path ? open_file(path) : -1;
    if (l->fd < 0)
      rc = l->path ? dw_fail_errno(errno, "can't open the log file %s", path) : dw_fail_nomem(strlen(path));
  }
  bool was_open = rc == DW_OK && path && file_perms_restrict_file(l->fd);
  if (rc == DW_OK) rc = logger_queue_create(env_posix(), least, &(struct log_sink){take_line, dispose, l}, &l->queue);
  if (rc) {
    dispose(l);
    return rc;
  }
  if (was_open)
    logger_line(l, DW_LOG_WARN,
                "the log file %s was accessible to other users of this machine; their access has been removed", path);
  *out = l;
  return DW_OK;
}

int logger_open_function(dw_log_fn fn, void *arg, dw_log_level least, struct logger **out) {
  const int rc = logger_open(NULL, least, out);
  if (rc) return rc;
  (*out)->fn = fn; /* no line has been queued yet */
  (*out)->arg = arg;
  return DW_OK;
}

void logger_close(struct logger *l) {
  if (l) (void)logger_queue_close(l->queue, LOG_CLOSE_MS);
}

void logger_flush(struct logger *l, uint32_t timeout_ms) {
  (void)logger_queue_flush(l->queue, timeout_ms);
}

void logger_level(struct logger *l, dw_log_level least) {
  l->least = least;
  logger_queue_set_level(l->queue, least);
}

bool logger_to_file(const struct logger *l) {
  return l->path != NULL;
}

struct events *logger_events(const struct logger *l) {
  return l->events;
}

void logger_reopen(struct logger *l) {
  if (!l->path) return;
  atomic_store(&l->reopen, true);
  logger_queue_nudge(l->queue);
}

void logger_engine(void *arg, dw_log_level level, const char *line) {
  const struct logger *l = arg;
  logger_queue_add(l->queue, level, line);
}

void logger_options(struct logger *l, dw_options *o) {
  o->log = logger_queue_add;
  o->log_arg = l->queue;
}

void logger_line(struct logger *l, dw_log_level level, const char *fmt, ...) {
  char line[1900];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  logger_engine(l, level, line);
}
