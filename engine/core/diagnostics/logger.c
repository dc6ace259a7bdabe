/* Sends the engine's log messages to the application's log function, or to stderr. */
#include "engine/core/diagnostics/logger.h"

#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "engine/core/internal.h"
#include "engine/core/diagnostics/logger_queue.h"
#include "wal/base/files/dir_handle.h"
#include "wal/base/status.h"

/* Returns false if the descriptor is probably no longer stderr. After a program closes stderr, the number can be
 * reused for one of the engine's files or sockets. Those have FD_CLOEXEC set, which a real stderr rarely has unless
 * it was opened as a file. */
static bool is_stderr(int fd) {
  struct stat st;
  int flags = fcntl(fd, F_GETFD);
  if (flags < 0 || fstat(fd, &st) || dir_handle_contains(fd)) return false;
  return !(flags & FD_CLOEXEC) || S_ISREG(st.st_mode) || S_ISCHR(st.st_mode);
}

/* Prints a warning or an error when the application has set no log function. */
static bool to_stderr(dw_log_level level, const char *text) {
  char line[LOG_LINE_BYTES + 32];
  int fd = fileno(stderr);
  if (!is_stderr(fd)) return false;
  int n = snprintf(line, sizeof line, "dabbawal: %s: %s\n", level >= DW_LOG_ERROR ? "error" : "warning", text);
  return write(fd, line, (size_t)n) == n;
}

/* Allocated separately, because a call that hangs can outlive the engine. */
struct log_target {
  dw_log_fn fn; /* NULL: stderr */
  void *arg;
};

static bool take_line(void *arg, const struct log_line *line) {
  const struct log_target *log_target = arg;
  if (!log_target->fn) return to_stderr(line->level, line->text);
  log_target->fn(log_target->arg, line->level, line->text);
  return true;
}

int logger_queue_for(struct env *env, dw_log_fn fn, void *arg, struct logger_queue **out) {
  struct log_target *log_target = malloc(sizeof *log_target);
  if (!log_target) return dw_fail_nomem(sizeof *log_target);
  *log_target = (struct log_target){fn, arg};
  struct log_sink sink = {.line = take_line, .done = free, .arg = log_target};
  int rc = logger_queue_create(env, fn ? DW_LOG_DEBUG : DW_LOG_WARN, &sink, out);
  if (rc) free(log_target);
  return rc;
}

int engine_logger_open(dw_engine *e) {
  if (!e->threads) return DW_OK;
  if (e->opt.log != logger_queue_add) return logger_queue_for(e->env, e->opt.log, e->opt.log_arg, &e->log);
  e->log = e->opt.log_arg;
  return DW_OK;
}

void engine_logger_close(dw_engine *e) {
  if (e->log && e->opt.log != logger_queue_add) (void)logger_queue_close(e->log, LOG_CLOSE_MS);
}

static void emit(dw_engine *e, int level, char *line, size_t cap) {
  dir_handle_restore_names(line, cap);
  if (e->log)
    logger_queue_add(e->log, (dw_log_level)level, line);
  else if (e->opt.log)
    e->opt.log(e->opt.log_arg, (dw_log_level)level, line);
  else if (level >= DW_LOG_WARN)
    (void)to_stderr((dw_log_level)level, line);
}

void engine_log(dw_engine *e, int level, const char *fmt, ...) {
  char line[1024];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(line, sizeof line, fmt, ap);
  va_end(ap);
  emit(e, level, line, sizeof line);
}

uint64_t engine_log_lost(dw_engine *e) {
  return e->log ? logger_queue_lost(e->log) : 0;
}

void engine_log_flush(dw_engine *e, uint32_t timeout_ms) {
  if (e->log) (void)logger_queue_flush(e->log, timeout_ms);
}
