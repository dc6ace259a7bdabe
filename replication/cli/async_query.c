/* See async_query.h. The child writes to a pipe: one letter (BY_RESP, BY_HTTP or FAILED), the status or the error
 * text, and a NUL byte. The settings and another NUL byte may follow. */
#include "replication/cli/async_query.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "replication/server/resp/client/call.h"
#include "replication/util/text.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define ANSWERS_MAX (1u << 20) /* ten times the size of the largest status */
enum { BY_RESP = 'R', BY_HTTP = 'H', FAILED = 'E' };

/* Keeps the fraction, because the doctor compares clocks across a short interval. */
static double wall_ms(void) {
  return (double)env_posix()->ops->wall_ns(env_posix()) / NS_PER_MS;
}

static _Noreturn void run(int fd, const char *address, const struct dial_access *access, unsigned timeout_ms,
                          bool config) {
  struct buf text = {0};
  bool by_http = false;
  char kind;
  if (status_query_fetch(address, access, timeout_ms, &text, &by_http) != DW_OK) {
    dprintf(fd, "%c%c%s%c", FAILED, 'A' + (int)dw_error_reason(), dw_last_error(), 0);
    _exit(0);
  }
  dprintf(fd, "%c%s%c", by_http ? BY_HTTP : BY_RESP, (const char *)text.data, 0);
  if (config && !by_http && resp_call_as(address, access, timeout_ms, "DW.CONFIG SHOW", &kind, &text) == DW_OK)
    dprintf(fd, "%s%c", (const char *)text.data, 0);
  _exit(0);
}

static void fail(struct async_query *e) {
  text_clean(e->error, sizeof e->error, dw_last_error());
  e->reason = dw_error_reason();
}

void async_query_start(struct async_query *e, const char *address, const struct dial_access *access,
                       unsigned timeout_ms, bool config) {
  const pid_t parent = getpid();
  int fds[2];
  *e = (struct async_query){
      .fd = -1, .sent_ms = wall_ms(), .until_ms = monotonic_ms() + timeout_ms, .timeout_ms = timeout_ms};
  text_clean(e->address, sizeof e->address, address);
  if (pipe2(fds, O_CLOEXEC)) {
    dw_fail_errno(errno, "cannot query %s: pipe", address);
    fail(e);
    return;
  }
  e->child = fork();
  if (e->child == 0) {
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() != parent) _exit(0);
    run(fds[1], address, access, timeout_ms + 1000,
        config); /* longer than the parent's timeout, so that the parent reports it */
  }
  if (e->child < 0) {
    dw_fail_errno(errno, "cannot query %s: fork", address);
    fail(e);
    close(fds[0]);
  } else {
    e->fd = fds[0];
    (void)fcntl(e->fd, F_SETFL, O_NONBLOCK);
  }
  close(fds[1]);
}

int async_query_wait_ms(const struct async_query *e) {
  const uint64_t now_ms = monotonic_ms();
  return e->fd < 0 ? -1 : e->until_ms > now_ms ? (int)(e->until_ms - now_ms) : 0;
}

static void end_child(struct async_query *e, bool ended) {
  if (!ended) kill(e->child, SIGKILL);
  while (waitpid(e->child, NULL, 0) < 0 && errno == EINTR) continue;
  close(e->fd);
  e->fd = -1;
}

/* Ends the query and keeps every answer that arrived complete. If none did, dw_last_error() must already hold the
 * reason. */
static void finish(struct async_query *e, bool ended) {
  const char *text = (const char *)e->got.data, *zero = text ? memchr(text, 0, e->got.len) : NULL;
  end_child(e, ended);
  if (zero && text[0] == FAILED && text[1]) {
    dw_fail_reason(dw_fail(DW_IO, "%s", text + 2), (enum error_reason)(text[1] - 'A'));
  } else if (zero && text[0]) {
    const size_t more = e->got.len - (size_t)(zero + 1 - text);
    e->by_http = text[0] == BY_HTTP;
    e->status = status_query_parse(e->address, text + 1);
    if (e->status && memchr(zero + 1, 0, more)) e->config = status_query_parse_json(zero + 1);
  }
  if (!e->status) fail(e);
  buf_free(&e->got);
}

void async_query_pump(struct async_query *e) {
  char bytes[16384];
  ssize_t n = -1;
  int rc = DW_OK;
  if (e->fd < 0) return;
  while (rc == DW_OK && (n = read(e->fd, bytes, sizeof bytes)) > 0) {
    rc = e->got.len < ANSWERS_MAX ? buf_append(&e->got, bytes, (size_t)n)
                                  : dw_fail(DW_CORRUPT, "%s: the reply is too large to be a node status", e->address);
    if (e->came_ms == 0) e->came_ms = wall_ms();
  }
  if (rc == DW_OK && n == 0)
    rc = dw_fail(DW_IO, "cannot query %s: the child process exited without a result", e->address);
  if (rc == DW_OK && async_query_wait_ms(e) == 0)
    rc = dw_fail(DW_TIMEOUT, "%s did not answer within %.1f s", e->address, e->timeout_ms / 1000.0);
  if (rc) finish(e, n == 0);
}

void async_query_free(struct async_query *e) {
  if (e->fd >= 0) end_child(e, false);
  cJSON_Delete(e->status);
  cJSON_Delete(e->config);
  buf_free(&e->got);
  e->status = e->config = NULL;
}
