/* See export_output.h. */
#include "replication/cli/export/export_output.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/cli/interrupt.h"
#include "wal/base/status.h"

void export_output_init(struct export_output *o, const char *path) {
  *o = (struct export_output){.fd = path ? -1 : STDOUT_FILENO, .path = path};
  signal(SIGPIPE, SIG_IGN); /* these two would end the process without a message */
  signal(SIGXFSZ, SIG_IGN);
}

int export_output_open(struct export_output *o) {
  const char *path = o->path;
  struct stat st;
  char *partial;
  if (!path) return DW_OK;
  if (!*path || (lstat(path, &st) == 0 && !S_ISREG(st.st_mode)))
    return dw_fail(DW_INVALID, "'%s' is not a regular file; redirect standard output instead of using --output", path);
  if (asprintf(&partial, "%s.partial-XXXXXX", path) < 0) return dw_fail_nomem(strlen(path));
  if ((o->fd = mkostemp(partial, O_CLOEXEC)) < 0) {
    const int rc = dw_fail_errno(errno, "cannot create %s", path);
    free(partial);
    return rc;
  }
  o->partial = partial;
  return DW_OK;
}

static int fail_write(struct export_output *o) {
  o->broken = true;
  return dw_fail_errno(errno, "cannot write to %s", o->path ? o->path : "standard output");
}

int export_output_write(struct export_output *o, const void *bytes, size_t n) {
  for (size_t at = 0; at < n;) {
    const ssize_t written = write(o->fd, (const char *)bytes + at, n - at);
    if (written >= 0) {
      at += (size_t)written;
      o->bytes += (uint64_t)written;
    } else if (errno == EAGAIN) { /* another process has made the pipe non-blocking */
      poll(&(struct pollfd){.fd = o->fd, .events = POLLOUT}, 1, -1);
    } else if (errno != EINTR) {
      return fail_write(o);
    }
    if (at < n && interrupt_signal()) {
      o->broken = true;
      return dw_fail(DW_CLOSED, "interrupted by a signal");
    }
  }
  return DW_OK;
}

/* Overwrites `path`. */
static int sync_parent(char *path) {
  const char *parent = dirname(path);
  const int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return DW_OK; /* the user may be allowed to write to the directory, but not to read it */
  const int rc = fsync(fd) && errno != EINVAL ? dw_fail_errno(errno, "cannot sync the directory %s", parent) : DW_OK;
  close(fd);
  return rc;
}

/* Network file systems may report a full disk only at the sync. */
int export_output_finish(struct export_output *o) {
  struct stat st;
  if (fstat(o->fd, &st) == 0 && S_ISREG(st.st_mode) && fsync(o->fd) && errno != EINVAL) return fail_write(o);
  if (!o->path) return DW_OK;
  if (rename(o->partial, o->path)) return dw_fail_errno(errno, "cannot rename %s to %s", o->partial, o->path);
  const int rc = sync_parent(o->partial);
  free(o->partial);
  o->partial = NULL;
  return rc;
}

void export_output_close(struct export_output *o) {
  if (o->path && o->fd >= 0) close(o->fd);
  if (o->partial) unlink(o->partial);
  free(o->partial);
}
