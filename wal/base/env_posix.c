/* The environment of production: Linux system calls behind struct env_ops.
 *
 * Calls restart on EINTR and go on after short counts, so callers see all or an error. Every error names the path.
 * Nothing is ever retried after a failed fdatasync: the caller decides what dies.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <linux/magic.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "wal/base/files/dir_handle.h"
#include "wal/base/env.h"
#include "wal/base/files/file_perms.h"
#include "wal/base/process/fork_guard.h"
#include "wal/base/status.h"

#define FILE_MODE 0640
#define DIR_MODE 0750 /* the data directory itself: keep_others_out */

struct env_file {
  int fd;
  char path[]; /* for messages */
};

static int file_new(int fd, const char *path, struct env_file **out) {
  size_t n = strlen(path) + 1;
  struct env_file *f = malloc(sizeof *f + n);
  if (!f) {
    close(fd);
    return dw_fail_nomem(sizeof *f + n);
  }
  f->fd = fd;
  memcpy(f->path, path, n);
  *out = f;
  return DW_OK;
}

static int posix_open(struct env *env, const char *path, enum env_open_mode mode, struct env_file **out) {
  (void)env;
  static const int flags[] = {[ENV_READ] = O_RDONLY,
                              [ENV_WRITE] = O_RDWR,
                              [ENV_CREATE] = O_RDWR | O_CREAT,
                              [ENV_CREATE_NEW] = O_RDWR | O_CREAT | O_EXCL};
  int fd;
  do fd = open(path, flags[mode] | O_CLOEXEC, FILE_MODE);
  while (fd < 0 && errno == EINTR);
  if (fd < 0 && errno == ENOENT) return dw_fail(DW_NOT_FOUND, "%s: no such file", path);
  if (fd < 0) return dw_fail_errno(errno, "open %s", path);
  return file_new(fd, path, out);
}

static void posix_close(struct env_file *f) {
  if (!f) return;
  close(f->fd);
  free(f);
}

static int posix_pread(struct env_file *f, uint64_t off, void *buf, size_t n, size_t *got) {
  size_t done = 0;
  while (done < n) {
    ssize_t r = pread(f->fd, (char *)buf + done, n - done, (off_t)(off + done));
    if (r < 0 && errno == EINTR) continue;
    if (r < 0) return dw_fail_errno(errno, "read %s at offset %llu", f->path, (unsigned long long)(off + done));
    if (r == 0) break;
    done += (size_t)r;
  }
  *got = done;
  return DW_OK;
}

/* Large writes go to the disk piece by piece while the rest is copied, so that the sync behind them finds less to wait
 * for. */
#define PIECE_BYTES ((size_t)4 << 20)

static ssize_t write_piece(int fd, const char *p, size_t n, off_t off) {
  ssize_t w = pwrite(fd, p, n < PIECE_BYTES ? n : PIECE_BYTES, off);
  if (w == (ssize_t)PIECE_BYTES) (void)sync_file_range(fd, off, w, SYNC_FILE_RANGE_WRITE); /* errors show at the sync */
  return w;
}

static int posix_pwritev(struct env_file *f, uint64_t off, const struct iovec *iov, int iovcnt) {
  size_t skip = 0; /* bytes of iov[0] that are written already */
  while (iovcnt > 0) {
    ssize_t w;
    int small = 0; /* so many before the next large one */
    while (small < iovcnt && small < IOV_MAX && iov[small].iov_len <= PIECE_BYTES) small++;
    if (skip || !small)
      w = write_piece(f->fd, (const char *)iov->iov_base + skip, iov->iov_len - skip, (off_t)off);
    else
      w = pwritev(f->fd, iov, small, (off_t)off);
    if (w < 0 && errno == EINTR) continue;
    if (w < 0) return dw_fail_errno(errno, "write %s at offset %llu", f->path, (unsigned long long)off);
    off += (uint64_t)w;
    size_t left = (size_t)w + skip;
    while (iovcnt > 0 && left >= iov->iov_len) left -= iov->iov_len, iov++, iovcnt--;
    skip = left;
  }
  return DW_OK;
}

static int posix_fdatasync(struct env_file *f) {
  if (fdatasync(f->fd) == 0) return DW_OK;
  return dw_fail_errno(errno, "fdatasync %s", f->path);
}

static int posix_size(struct env_file *f, uint64_t *bytes) {
  struct stat st;
  if (fstat(f->fd, &st)) return dw_fail_errno(errno, "stat %s", f->path);
  *bytes = (uint64_t)st.st_size;
  return DW_OK;
}

static int posix_truncate(struct env_file *f, uint64_t bytes) {
  int r;
  do r = ftruncate(f->fd, (off_t)bytes);
  while (r && errno == EINTR);
  return r ? dw_fail_errno(errno, "truncate %s", f->path) : DW_OK;
}

static int posix_allocate(struct env_file *f, uint64_t bytes) {
  int r;
  do r = fallocate(f->fd, 0, 0, (off_t)bytes);
  while (r && errno == EINTR);
  if (r == 0) return DW_OK;
  if (errno != EOPNOTSUPP)
    return dw_fail_errno(errno, "allocate %llu bytes for %s", (unsigned long long)bytes, f->path);
  uint64_t size;
  int rc = posix_size(f, &size);
  return rc || size >= bytes ? rc : posix_truncate(f, bytes);
}

static int posix_rename(struct env *env, const char *from, const char *to) {
  (void)env;
  return rename(from, to) ? dw_fail_errno(errno, "rename %s to %s", from, to) : DW_OK;
}

static int posix_link(struct env *env, const char *from, const char *to) {
  (void)env;
  if (link(from, to) == 0) return DW_OK;
  if (errno == ENOENT) return dw_fail(DW_NOT_FOUND, "cannot create a hard link to %s: No such file or directory", from);
  return dw_fail_errno(errno, "link %s to %s", from, to);
}

static int posix_unlink(struct env *env, const char *path) {
  (void)env;
  if (unlink(path) == 0) return DW_OK;
  return errno == ENOENT ? dw_fail(DW_NOT_FOUND, "%s: no such file", path) : dw_fail_errno(errno, "unlink %s", path);
}

static int posix_mkdir(struct env *env, const char *path) {
  (void)env;
  struct stat st;
  if (mkdir(path, DIR_MODE) == 0) return DW_OK;
  if (errno == EEXIST && stat(path, &st) == 0 && S_ISDIR(st.st_mode)) return DW_OK;
  return dw_fail_errno(errno == EEXIST ? ENOTDIR : errno, "make directory %s", path);
}

static int posix_rmdir(struct env *env, const char *path) {
  (void)env;
  return rmdir(path) ? dw_fail_errno(errno, "remove directory %s", path) : DW_OK;
}

static int posix_sync_dir(struct env *env, const char *path) {
  (void)env;
  int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (fd < 0) return dw_fail_errno(errno, "open directory %s", path);
  int rc = fsync(fd) ? dw_fail_errno(errno, "sync directory %s", path) : DW_OK;
  close(fd);
  return rc;
}

static int posix_list(struct env *env, const char *path, int (*fn)(void *, const char *, bool), void *arg) {
  (void)env;
  DIR *d = opendir(path);
  if (!d)
    return errno == ENOENT ? dw_fail(DW_NOT_FOUND, "%s: no such directory", path)
                           : dw_fail_errno(errno, "list %s", path);
  int rc = DW_OK;
  for (;;) {
    errno = 0;
    const struct dirent *e = readdir(d);
    if (!e) {
      if (errno) rc = dw_fail_errno(errno, "list %s", path);
      break;
    }
    if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) continue;
    bool is_dir = e->d_type == DT_DIR;
    if (e->d_type == DT_UNKNOWN) { /* some file systems do not say */
      struct stat st;
      is_dir = fstatat(dirfd(d), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode);
    }
    if (fn(arg, e->d_name, is_dir)) break;
  }
  closedir(d);
  return rc;
}

static int posix_exists(struct env *env, const char *path, bool *yes) {
  (void)env;
  struct stat st;
  *yes = lstat(path, &st) == 0;
  if (*yes || errno == ENOENT || errno == ENOTDIR) return DW_OK;
  return dw_fail_errno(errno, "stat %s", path);
}

static int posix_hold_dir(struct env *env, const char *dir, char **path) {
  (void)env;
  return dir_handle_open(dir, path);
}

static void posix_let_go_dir(struct env *env, const char *path) {
  (void)env;
  dir_handle_close(path);
}

static int posix_keep_others_out(struct env *env, const char *dir, bool made, bool *changed) {
  (void)env;
  return file_perms_restrict_dir(dir, made, changed);
}

/* flock can't be asked who has it without taking it, so whoever has it says so by a lock of the other kind. It belongs
 * to the open file as well; where there is none the answer is that of posix_locked. */
static void say_locked(int fd, short type) {
  struct flock all = {.l_type = type, .l_whence = SEEK_SET};
  (void)fcntl(fd, F_OFD_SETLK, &all);
}

static int posix_locked(struct env *env, const char *path, bool *yes) {
  struct flock all = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
  struct env_file *f;
  int rc = posix_open(env, path, ENV_READ, &f);
  if (rc) return rc;
  if (fcntl(f->fd, F_OFD_GETLK, &all)) rc = dw_fail_errno(errno, "cannot check whether %s is locked", path);
  if (rc == DW_OK) *yes = all.l_type != F_UNLCK;
  posix_close(f);
  return rc;
}

/* flock belongs to the open file, so a second handle in the same process is refused too. */
static int posix_lock(struct env *env, const char *path, struct env_file **out) {
  (void)env;
  int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, FILE_MODE);
  if (fd < 0) return dw_fail_errno(errno, "open %s", path);
  if (flock(fd, LOCK_EX | LOCK_NB)) {
    int err = errno;
    close(fd);
    return err == EWOULDBLOCK
               ? dw_fail(DW_LOCKED, "%s is locked by another process, or by another open handle in this process", path)
               : dw_fail_errno(err, "lock %s", path);
  }
  say_locked(fd, F_WRLCK);
  int rc = file_new(fd, path, out);
  if (rc == DW_OK) fork_guard_add_fd(fd);
  return rc;
}

/* Not by closing alone: a process that got a copy of the descriptor otherwise than by fork would keep the lock. */
static void posix_unlock(struct env_file *f) {
  fork_guard_remove_fd(f->fd);
  say_locked(f->fd, F_UNLCK);
  flock(f->fd, LOCK_UN);
  posix_close(f);
}

static uint64_t clock_ns(clockid_t id) {
  struct timespec ts;
  clock_gettime(id, &ts);
  return (uint64_t)ts.tv_sec * 1000000000u + (uint64_t)ts.tv_nsec;
}

static uint64_t posix_mono(struct env *env) {
  (void)env;
  return clock_ns(CLOCK_BOOTTIME);
}

static uint64_t posix_wall(struct env *env) {
  (void)env;
  return clock_ns(CLOCK_REALTIME);
}

static int posix_random(struct env *env, void *buf, size_t n) {
  (void)env;
  size_t done = 0;
  while (done < n) {
    ssize_t r = getrandom((char *)buf + done, n - done, 0);
    if (r < 0 && errno == EINTR) continue;
    if (r < 0) return dw_fail_errno(errno, "getrandom");
    done += (size_t)r;
  }
  return DW_OK;
}

static bool posix_boot_id(struct env *env, uint8_t id[16]) {
  (void)env;
  char text[64] = "";
  int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
  if (fd < 0) return false;
  ssize_t n = read(fd, text, sizeof text - 1);
  close(fd);
  unsigned digits = 0;
  memset(id, 0, 16);
  for (ssize_t i = 0; i < n && digits < 32; i++) {
    char c = text[i];
    int v = c >= '0' && c <= '9' ? c - '0' : c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
    if (v < 0) continue;
    id[digits / 2] = (uint8_t)(id[digits / 2] << 4 | v);
    digits++;
  }
  return digits == 32;
}

#define ZFS_MAGIC 0x2fc12fc1 /* no header of Linux has these */
#define BCACHEFS_MAGIC 0xca451a4e

/* Not asked whether single files are exempt (chattr +C): a snapshot of those copies them all the same. */
static bool copies_on_write(uint32_t magic) {
  switch (magic) {
  case BTRFS_SUPER_MAGIC:
  case NILFS_SUPER_MAGIC:
  case ZFS_MAGIC:
  case BCACHEFS_MAGIC: return true;
  default: return false;
  }
}

static int posix_disk_space(struct env *env, const char *path, struct env_space *out) {
  (void)env;
  struct statfs fs;
  if (statfs(path, &fs)) return dw_fail_errno(errno, "statfs %s", path);
  *out = (struct env_space){.free_bytes = (uint64_t)fs.f_bavail * (uint64_t)fs.f_frsize,
                            .total_bytes = (uint64_t)fs.f_blocks * (uint64_t)fs.f_frsize,
                            .copies = copies_on_write((uint32_t)fs.f_type)};
  return DW_OK;
}

static int posix_place(struct env *env, const char *dir, const char *name, struct env_place *out) {
  (void)env;
  char host[HOST_NAME_MAX + 1] = "", real[PATH_MAX], path[PATH_MAX];
  struct stat folder, file;
  struct statx born;
  snprintf(path, sizeof path, "%s/%s", dir, name);
  if (stat(dir, &folder) || stat(path, &file) || !realpath(dir, real)) return dw_fail_errno(errno, "stat %s", path);
  *out = (struct env_place){.dir_inode = folder.st_ino, .inode = file.st_ino};
  if (statx(AT_FDCWD, path, 0, STATX_BTIME, &born) == 0 && born.stx_mask & STATX_BTIME)
    out->birth_ns = (uint64_t)born.stx_btime.tv_sec * 1000000000u + born.stx_btime.tv_nsec;
  (void)gethostname(host, sizeof host - 1); /* without a name all machines are taken for this one */
  snprintf(out->where, sizeof out->where, "%s:%.*s", host, (int)(sizeof out->where - sizeof host - 1), real);
  return DW_OK;
}

struct env *env_posix(void) {
  static const struct env_ops ops = {
      .open = posix_open,
      .close = posix_close,
      .pread = posix_pread,
      .pwritev = posix_pwritev,
      .fdatasync = posix_fdatasync,
      .size = posix_size,
      .truncate = posix_truncate,
      .allocate = posix_allocate,
      .rename = posix_rename,
      .link = posix_link,
      .unlink = posix_unlink,
      .mkdir = posix_mkdir,
      .rmdir = posix_rmdir,
      .sync_dir = posix_sync_dir,
      .list = posix_list,
      .exists = posix_exists,
      .hold_dir = posix_hold_dir,
      .let_go_dir = posix_let_go_dir,
      .keep_others_out = posix_keep_others_out,
      .lock = posix_lock,
      .unlock = posix_unlock,
      .locked = posix_locked,
      .mono_ns = posix_mono,
      .wall_ns = posix_wall,
      .random = posix_random,
      .boot_id = posix_boot_id,
      .disk_space = posix_disk_space,
      .place = posix_place,
  };
  static struct env env = {&ops};
  return &env;
}
