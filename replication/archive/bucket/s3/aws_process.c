/* See aws_process.h. */
#include "replication/archive/bucket/s3/aws_process.h"

#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/process/subprocess.h"

/* Reads what is available. Returns false at the end of the output, or when `out` is full. */
static bool read_available(int fd, struct buf *out) {
  ssize_t n;
  while ((n = read(fd, out->data + out->len, out->cap - out->len)) > 0) out->len += (size_t)n;
  return n < 0;
}

static int collect(struct env *env, const struct bucket *owner, struct subprocess *p, uint32_t timeout_ms,
                   struct buf *out) {
  const uint64_t until_ns = env_mono_ns(env) + timeout_ms * NS_PER_MS;
  int rc = DW_OK;
  while (rc == DW_OK && !p->exited) {
    const bool exited = subprocess_exited(p), is_open = read_available(p->output, out);
    if (out->len == out->cap)
      rc = dw_fail(DW_IO, "the output of the command is too long: it must be under %zu bytes", out->cap);
    else if (!exited && env_mono_ns(env) >= until_ns)
      rc = dw_fail(DW_TIMEOUT, "the command did not finish within %u ms", timeout_ms);
    else if (!exited && (rc = bucket_keep_waiting(owner)) == DW_OK)
      subprocess_pause(p, is_open);
  }
  const int status = p->status;
  if (rc || !status) return rc;
  return dw_fail(
      DW_IO, "the command ended with %s %d. To see its messages, run the command by hand as the same system user",
      WIFEXITED(status) ? "exit code" : "signal", WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status));
}

int aws_process_run(struct env *env, const struct bucket *owner, const char *command, uint32_t timeout_ms,
                    struct buf *out) {
  struct subprocess p;
  /* The environment chooses the config file, so the caller could run any command with our privileges. */
  if (getauxval(AT_SECURE))
    return dw_fail(DW_INVALID, "the command was not run, because this program is setuid or has file capabilities. Use "
                               "another credential source");
  int rc = subprocess_start(&p, command, environ, false);
  if (rc) return rc;
  rc = collect(env, owner, &p, timeout_ms, out);
  subprocess_end(&p);
  return rc;
}
