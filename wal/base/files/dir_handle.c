/* See dir_handle.h. */
#include "wal/base/files/dir_handle.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "wal/base/process/fork_guard.h"
#include "wal/base/process/standard_fds.h"
#include "wal/base/status.h"

#define LINKS "/proc/thread-self/fd/"

struct dir_handle {
  struct dir_handle *next;
  int fd;
  char *name, *path; /* `name` is for messages, `path` for system calls */
};

/* The list is process-wide, like file descriptors. */
static struct dir_handle *all; /* guarded by fork_guard_lock */

/* Makes `dir` absolute without resolving symbolic links. The caller frees the result. */
static char *absolute(const char *dir) {
  char at[PATH_MAX], *name = NULL;
  while (dir[0] == '.' && dir[1] == '/') dir += 2;
  if (*dir == '/' || !getcwd(at, sizeof at)) return strdup(dir);
  return asprintf(&name, strcmp(dir, ".") == 0 ? "%s" : "%s/%s", at, dir) < 0 ? NULL : name;
}

/* Returns the /proc path of `fd`, or NULL if that path does not lead to the directory. */
static char *path_through(int fd) {
  struct stat direct, there;
  char *path = NULL;
  if (asprintf(&path, LINKS "%d", fd) < 0) return NULL;
  if (fstat(fd, &direct) == 0 && stat(path, &there) == 0 && direct.st_dev == there.st_dev &&
      direct.st_ino == there.st_ino)
    return path;
  free(path);
  return NULL;
}

/* Frees a handle that is not in the list. */
static void free_handle(struct dir_handle *h) {
  if (h->fd >= 0) close(h->fd);
  free(h->name);
  free(h->path);
  free(h);
  standard_fds_release();
}

static int open_stable_path(struct dir_handle *h, const char *dir) {
  h->fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (h->fd < 0) return dw_fail_errno(errno, "open directory %s", dir);
  h->path = path_through(h->fd);
  if (!h->path) h->path = realpath(dir, NULL);
  return h->path ? DW_OK : dw_fail_errno(errno, "cannot resolve the absolute path of %s", dir);
}

int dir_handle_open(const char *dir, char **path) {
  struct dir_handle *h = calloc(1, sizeof *h);
  if (!h || !(h->name = absolute(dir))) {
    free(h);
    return dw_fail_nomem(PATH_MAX);
  }
  h->fd = -1;
  standard_fds_reserve();
  int rc = open_stable_path(h, dir);
  if (rc) {
    free_handle(h);
    return rc;
  }
  *path = h->path;
  fork_guard_lock();
  h->next = all;
  all = h;
  fork_guard_unlock();
  return DW_OK;
}

void dir_handle_close(const char *path) {
  if (!path) return;
  fork_guard_lock();
  struct dir_handle **at = &all, *h;
  while ((h = *at) && h->path != path) at = &h->next;
  if (h) *at = h->next;
  fork_guard_unlock();
  if (h) free_handle(h);
}

/* Writes the name of directory `fd` at `at`, followed by `rest`. Returns the length of the name, or 0 if `fd` is
 * unknown. */
static size_t put_name(char *at, size_t cap, int fd, const char *rest) {
  char after[1024];
  size_t n = 0;
  fork_guard_lock();
  const struct dir_handle *h = all;
  while (h && h->fd != fd) h = h->next;
  if (h) {
    snprintf(after, sizeof after, "%s", rest); /* `rest` points into the same buffer */
    snprintf(at, cap, "%s%s", h->name, after);
    n = strlen(h->name);
  }
  fork_guard_unlock();
  return n;
}

void dir_handle_restore_names(char *text, size_t cap) {
  for (char *at = text; (at = strstr(at, LINKS)) != NULL;) {
    char *rest = at + sizeof LINKS - 1;
    int fd = (int)strtol(rest, &rest, 10);
    size_t room = cap - (size_t)(at - text), n = put_name(at, room, fd, rest);
    if (n >= room) return;
    at += n ? n : sizeof LINKS - 1;
  }
}

static bool real_name(int fd, char name[PATH_MAX]) {
  char link[sizeof LINKS + 12];
  snprintf(link, sizeof link, LINKS "%d", fd);
  ssize_t n = readlink(link, name, PATH_MAX - 1);
  name[n > 0 ? n : 0] = 0;
  return n > 0;
}

bool dir_handle_contains(int fd) {
  char file[PATH_MAX], dir[PATH_MAX];
  bool found = false;
  if (!real_name(fd, file)) return false;
  fork_guard_lock();
  for (const struct dir_handle *h = all; h && !found; h = h->next)
    found = real_name(h->fd, dir) && strncmp(file, dir, strlen(dir)) == 0 && file[strlen(dir)] == '/';
  fork_guard_unlock();
  return found;
}
