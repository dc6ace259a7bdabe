/* See audit_read.h. */
#include "replication/server/audit/audit_read.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "wal/base/bytes.h"
#include "wal/base/status.h"

void audit_older_name(uint64_t file, char name[AUDIT_NAME_BYTES]) {
  snprintf(name, AUDIT_NAME_BYTES, AUDIT_NAME ".%06llu", (unsigned long long)file);
}

/* Returns 0 if the name is not that of a rotated audit log file. */
static uint64_t number_in(const char *name) {
  char ours[AUDIT_NAME_BYTES];
  if (strncmp(name, AUDIT_NAME ".", sizeof AUDIT_NAME) != 0) return 0;
  const uint64_t file = strtoull(name + sizeof AUDIT_NAME, NULL, 10);
  audit_older_name(file, ours);
  return file < 1000000000000 && strcmp(name, ours) == 0 ? file : 0;
}

static int rising(const void *a, const void *b) {
  const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
  return (x > y) - (x < y);
}

int audit_older_files(int dir_fd, uint64_t **numbers, size_t *count) {
  struct buf found = {0};
  const int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  DIR *dir = fd < 0 ? NULL : fdopendir(fd);
  int rc = dir ? DW_OK : dw_fail_errno(errno, "cannot list the files of the audit log");
  if (!dir && fd >= 0) close(fd);
  for (const struct dirent *e; dir && rc == DW_OK && (e = readdir(dir));) {
    const uint64_t file = number_in(e->d_name);
    if (file) rc = buf_append(&found, &file, sizeof file);
  }
  if (dir) closedir(dir);
  if (rc) buf_free(&found);
  *numbers = (uint64_t *)found.data;
  *count = found.len / sizeof **numbers;
  if (found.data) qsort(*numbers, *count, sizeof **numbers, rising);
  return rc;
}

int audit_walk(int fd, const char *name, uint64_t *offset, struct audit_chain *c, audit_line_fn each, void *arg) {
  char text[4 * AUDIT_LINE_BYTES];
  size_t have = 0;
  int rc = DW_OK;
  if (*offset) (void)lseek(fd, (off_t)*offset, SEEK_SET); /* no seek at offset 0, because the file may be a pipe */
  for (bool end = false; rc == DW_OK && !end;) {
    const ssize_t got = read(fd, text + have, sizeof text - have);
    if (got < 0) return dw_fail_errno(errno, "cannot read %s", name);
    end = got == 0;
    have += (size_t)got;
    size_t at = 0;
    while (rc == DW_OK && at < have) {
      const char *feed = memchr(text + at, '\n', have - at);
      const size_t n = feed ? (size_t)(feed - text) + 1 - at : have - at;
      if (!feed && !end && n <= AUDIT_LINE_BYTES) break;
      rc = audit_line_take(c, text + at, n);
      if (rc == DW_OK && each && !c->after_piece) rc = each(arg, c);
      if (rc == DW_OK) at += n, *offset += n;
    }
    memmove(text, text + at, have -= at);
  }
  if (rc == DW_OK) rc = audit_chain_ends(c);
  return rc ? dw_fail_prefix(rc, "%s", name) : DW_OK;
}

int audit_verify(const char *path, struct audit_chain *c) {
  uint64_t offset = 0;
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0)
    return errno == ENOENT ? dw_fail(DW_NOT_FOUND, "%s does not exist", path)
                           : dw_fail_errno(errno, "cannot open %s", path);
  *c = AUDIT_CHAIN_INIT;
  const int rc = audit_walk(fd, path, &offset, c, NULL, NULL);
  close(fd);
  return rc;
}
