/* See audit_file.h. */
#include "replication/server/audit/audit_file.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "dabbawal.h"
#include "engine/lifecycle/identity.h"
#include "replication/server/audit/audit_read.h"
#include "wal/base/bytes.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"

#define LOCK_TRIES 1000 /* 10 ms apart */
#define NEXT_NAME AUDIT_NAME ".new"

struct audit_file {
  int dir, fd; /* fd is -1, or the file that `chain` and `size` describe */
  uint64_t node_id, keep_bytes, size;
  struct audit_chain chain;
  char trouble[300];
  bool troubled, trouble_new; /* the next file must record `trouble`; the caller has not fetched it yet */
};

int audit_file_open(const char *dir, uint64_t node_id, uint64_t keep_bytes, struct audit_file **out) {
  struct audit_file *f = calloc(1, sizeof *f);
  if (!f) return dw_fail_nomem(sizeof *f);
  *f = (struct audit_file){.fd = -1, .node_id = node_id, .keep_bytes = keep_bytes, .chain = AUDIT_CHAIN_INIT};
  f->dir = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (f->dir < 0) {
    const int rc = dw_fail_errno(errno, "cannot open the directory %s for the audit log", dir);
    free(f);
    return rc;
  }
  *out = f;
  return DW_OK;
}

void audit_file_close(struct audit_file *f) {
  if (!f) return;
  if (f->fd >= 0) close(f->fd);
  close(f->dir);
  free(f);
}

const struct audit_chain *audit_file_chain(const struct audit_file *f) {
  return &f->chain;
}

const char *audit_file_trouble(struct audit_file *f) {
  const bool tell = f->trouble_new;
  f->trouble_new = false;
  return tell ? f->trouble : NULL;
}

static void troubled(struct audit_file *f, const char *what) {
  snprintf(f->trouble, sizeof f->trouble, "%.290s", what);
  f->troubled = f->trouble_new = true;
}

/* A file that root creates from the CLI must be writable by the daemon. Returns -1 and sets errno on failure. */
static int create(const struct audit_file *f, const char *name) {
  struct stat st;
  const int fd = openat(f->dir, name, O_RDWR | O_APPEND | O_CREAT | O_EXCL | O_CLOEXEC, 0640);
  if (fd < 0 || geteuid() != 0 || fstat(f->dir, &st) != 0 || st.st_uid == 0) return fd;
  const int given = fchown(fd, st.st_uid, st.st_gid); /* if root cannot chown, the file is not owned by root anyway */
  (void)given;
  return fd;
}

/* A short write leaves a partial line. It is truncated, or, if that fails too, terminated by the next write. */
static int put(int fd, uint64_t size, const void *text, size_t n) {
  const ssize_t done = write(fd, text, n);
  if (done == (ssize_t)n && fdatasync(fd) == 0) return DW_OK;
  const int rc = dw_fail_errno(done >= 0 && done < (ssize_t)n ? ENOSPC : errno, "cannot write " AUDIT_NAME);
  const int cut = ftruncate(fd, (off_t)size);
  (void)cut;
  return rc;
}

/* ---- from one file to the next -------------------------------------------------------------------------- */

/* Returns the number of the oldest file to keep so that `room` more bytes fit. The newest file is always kept. */
static uint64_t first_kept(const struct audit_file *f, const uint64_t *older, size_t n, uint64_t room) {
  for (size_t i = n; f->keep_bytes && i-- > 0;) {
    char name[AUDIT_NAME_BYTES];
    struct stat st;
    audit_older_name(older[i], name);
    if (fstatat(f->dir, name, &st, 0) == 0) room += (uint64_t)st.st_size;
    if (room > f->keep_bytes && i + 1 < n) return older[i] + 1;
  }
  return f->chain.head.kept_from;
}

static uint64_t full_bytes(const struct audit_file *f) {
  return f->keep_bytes && f->keep_bytes / 8 < AUDIT_FILE_BYTES ? f->keep_bytes / 8 : AUDIT_FILE_BYTES;
}

/* Creates audit.log atomically with its first line, which records the files to be removed before they are removed. */
static int begin_file(struct audit_file *f, const uint64_t *older, size_t n) {
  struct audit_chain next = AUDIT_CHAIN_INIT;
  struct audit_entry first;
  char line[AUDIT_LINE_BYTES], name[AUDIT_NAME_BYTES];
  size_t length = 0;
  next.head.file = (n && older[n - 1] > f->chain.head.file ? older[n - 1] : f->chain.head.file) + 1;
  next.head.kept_from = first_kept(f, older, n, full_bytes(f));
  memcpy(next.head.after, f->chain.sha, sizeof next.head.after);
  audit_entry_of(&first, &(struct audit_event){.event = "rotated", .why = f->troubled ? f->trouble : NULL},
                 env_wall_ms(env_posix()));
  int rc = audit_line_make(&next, f->node_id, &first, line, &length);
  if (rc) return rc;
  (void)unlinkat(f->dir, NEXT_NAME, 0);
  const int fd = create(f, NEXT_NAME);
  if (fd < 0) return dw_fail_errno(errno, "cannot create " NEXT_NAME);
  rc = put(fd, 0, line, length);
  if (rc == DW_OK && (renameat(f->dir, NEXT_NAME, f->dir, AUDIT_NAME) != 0 || fsync(f->dir) != 0))
    rc = dw_fail_errno(errno, "cannot rename " NEXT_NAME);
  if (rc) {
    close(fd);
    return rc;
  }
  if (f->fd >= 0) close(f->fd);
  f->fd = fd, f->size = length, f->chain = next, f->troubled = false;
  for (size_t i = 0; i < n && older[i] < next.head.kept_from; i++) {
    audit_older_name(older[i], name);
    (void)unlinkat(f->dir, name, 0); /* retried at the next rotation */
  }
  return DW_OK;
}

/* Renames audit.log, if it exists, to an unused numbered name, and starts a new file. */
static int rotate(struct audit_file *f) {
  char name[AUDIT_NAME_BYTES];
  uint64_t *older;
  size_t n;
  int rc = audit_older_files(f->dir, &older, &n);
  if (rc) return rc;
  audit_older_name(n && older[n - 1] >= f->chain.head.file ? older[n - 1] + 1 : f->chain.head.file, name);
  free(older);
  if (renameat(f->dir, AUDIT_NAME, f->dir, name) != 0 && errno != ENOENT)
    return dw_fail_errno(errno, "cannot rename " AUDIT_NAME);
  if ((rc = audit_older_files(f->dir, &older, &n))) return rc;
  rc = begin_file(f, older, n);
  free(older);
  if (rc && !f->troubled) f->troubled = true, f->trouble[0] = 0; /* so that the rename is not reported as a removal */
  return rc;
}

/* ---- finding the end ------------------------------------------------------------------------------------ */

static int read_on(struct audit_file *f, const char *name) {
  if (f->chain.open_end || !f->size) { /* a line that was read without its line feed cannot be resumed */
    f->chain = AUDIT_CHAIN_INIT, f->size = 0;
    (void)lseek(f->fd, 0, SEEK_SET);
  }
  const int rc = audit_walk(f->fd, name, &f->size, &f->chain, NULL, NULL);
  if (rc == DW_CORRUPT) troubled(f, dw_last_error());
  return rc == DW_CORRUPT ? DW_OK : rc;
}

static int take_up(struct audit_file *f, const char *name) {
  const int fd = openat(f->dir, name, O_RDWR | O_APPEND | O_CLOEXEC);
  if (fd < 0) return dw_fail_errno(errno, "cannot open %s", name);
  if (f->fd >= 0) close(f->fd);
  f->fd = fd, f->size = 0;
  return read_on(f, name);
}

/* No file is open and audit.log does not exist: the log is new, or a crash interrupted a rotation. */
static int begin_without_file(struct audit_file *f) {
  char name[AUDIT_NAME_BYTES];
  uint64_t *older;
  size_t n;
  int rc = audit_older_files(f->dir, &older, &n);
  if (rc) return rc;
  if (n) audit_older_name(older[n - 1], name);
  free(older);
  if (n) {
    if ((rc = take_up(f, name))) return rc;
    if (!f->troubled) troubled(f, "there was no " AUDIT_NAME);
    return DW_OK;
  }
  if ((f->fd = create(f, AUDIT_NAME)) < 0) return dw_fail_errno(errno, "cannot create " AUDIT_NAME);
  return fsync(f->dir) == 0 ? DW_OK : dw_fail_errno(errno, "cannot sync the directory of " AUDIT_NAME);
}

/* audit.log is now a different file. Either another writer rotated the log, or the file was replaced. */
static int take_up_other(struct audit_file *f) {
  const struct audit_chain was = f->chain;
  const int rc = take_up(f, AUDIT_NAME);
  if (rc || f->chain.head.file > was.head.file) return rc;
  f->chain = was;
  troubled(f, AUDIT_NAME " was replaced");
  return DW_OK;
}

/* Reads the chain up to the end of audit.log, or marks the file as damaged. */
static int find_end(struct audit_file *f) {
  struct stat named, ours;
  if (f->troubled) return DW_OK;
  const bool there = fstatat(f->dir, AUDIT_NAME, &named, 0) == 0;
  if (!there && errno != ENOENT) return dw_fail_errno(errno, AUDIT_NAME);
  if (f->fd < 0) return there ? take_up(f, AUDIT_NAME) : begin_without_file(f);
  if (fstat(f->fd, &ours) != 0) return dw_fail_errno(errno, AUDIT_NAME);
  if (!there)
    troubled(f, AUDIT_NAME " was removed or renamed");
  else if (named.st_ino != ours.st_ino)
    return take_up_other(f);
  else if ((uint64_t)ours.st_size < f->size)
    troubled(f, AUDIT_NAME " was truncated");
  else if ((uint64_t)ours.st_size > f->size)
    return read_on(f, AUDIT_NAME);
  return DW_OK;
}

/* ---- writing -------------------------------------------------------------------------------------------- */

static int add_lines(struct audit_file *f, const struct audit_entry *const *entries, size_t count) {
  struct audit_chain chain = f->chain;
  struct buf text = {0};
  int rc = chain.open_end ? buf_append(&text, "\n", 1) : DW_OK;
  for (size_t i = 0, n; rc == DW_OK && i < count; i++) {
    char line[AUDIT_LINE_BYTES];
    rc = audit_line_make(&chain, f->node_id, entries[i], line, &n);
    if (rc == DW_OK) rc = buf_append(&text, line, n);
  }
  if (rc == DW_OK) rc = put(f->fd, f->size, text.data, text.len);
  if (rc == DW_OK) f->chain = chain, f->size += text.len;
  buf_free(&text);
  return rc;
}

int audit_file_write(struct audit_file *f, const struct audit_entry *const *entries, size_t count) {
  /* If the file system cannot lock directories, write anyway: there is usually only one writer. */
  for (int tries = 0; flock(f->dir, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK; poll(NULL, 0, 10))
    if (++tries == LOCK_TRIES) return dw_fail(DW_LOCKED, "another process holds the lock on " AUDIT_NAME);
  int rc = find_end(f);
  if (rc == DW_OK && (f->troubled || f->size >= full_bytes(f))) rc = rotate(f);
  if (rc == DW_OK) rc = add_lines(f, entries, count);
  (void)flock(f->dir, LOCK_UN);
  return rc;
}

int audit_append(const char *data_dir, const struct audit_event *event) {
  struct node_file node;
  struct audit_file *f = NULL;
  struct audit_entry entry;
  int rc = node_file_load(env_posix(), data_dir, &node);
  if (rc == DW_OK) rc = audit_file_open(data_dir, node.node_id, 0, &f);
  if (!f) return rc;
  audit_entry_of(&entry, event, env_wall_ms(env_posix()));
  rc = audit_file_write(f, (const struct audit_entry *[]){&entry}, 1);
  audit_file_close(f);
  return rc ? dw_fail_prefix(rc, "%s", data_dir) : DW_OK;
}
