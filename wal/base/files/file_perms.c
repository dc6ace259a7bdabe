/* See file_perms.h.
 *
 * A directory's default ACL replaces the umask for everything created in it, and subdirectories inherit it. Its
 * presence also shows that the tree below has been processed, so the tree is walked only once. */
#include "wal/base/files/file_perms.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "wal/base/status.h"

#define DEFAULT_ACL "system.posix_acl_default"
#define ACCESS_ACL "system.posix_acl_access"
#define DEPTH 8 /* maximum directory depth; data directories have three levels */
#define OTHERS 07u

/* The kernel's ACL format (linux/posix_acl_xattr.h). */
struct acl {
  uint32_t version;
  struct {
    uint16_t tag, perm;
    uint32_t id;
  } entry[3];
};

static struct acl acl_for(bool group) {
  const uint32_t nobody = htole32(UINT32_MAX);
  return (struct acl){.version = htole32(2),
                      .entry = {{htole16(0x01), htole16(7), nobody},             /* owner */
                                {htole16(0x04), htole16(group ? 5 : 0), nobody}, /* group */
                                {htole16(0x20), 0, nobody}}};                    /* others */
}

/* Returns false if the file system does not support ACLs. An existing ACL is never replaced. */
static bool acl_is_missing(int dir) {
  return fgetxattr(dir, DEFAULT_ACL, NULL, 0) < 0 && errno == ENODATA;
}

/* systemd's RestrictSUIDSGID forbids a chmod that has the setgid bit, even if the bit is set already. An access ACL of
 * three entries sets the permission bits alone, and is not stored. If the file has a real ACL, or the file system has
 * none, the setgid bit is given up: it matters more that others stay out. */
static bool restrict_without_setting_setgid(int fd, mode_t mode) {
  struct acl acl = acl_for(false);
  acl.entry[0].perm = htole16((uint16_t)(mode >> 6 & 7));
  acl.entry[1].perm = htole16((uint16_t)(mode >> 3 & 7));
  const bool has_none = fgetxattr(fd, ACCESS_ACL, NULL, 0) < 0 && errno == ENODATA;
  return (has_none && fsetxattr(fd, ACCESS_ACL, &acl, sizeof acl, 0) == 0) || fchmod(fd, mode & 01770u) == 0;
}

static int restrict_mode(int fd, const struct stat *st, const char *name) {
  if (!(st->st_mode & OTHERS) || fchmod(fd, st->st_mode & 07770u) == 0) return DW_OK;
  if (errno == EPERM && st->st_mode & (S_ISUID | S_ISGID) && restrict_without_setting_setgid(fd, st->st_mode))
    return DW_OK;
  return dw_fail_errno(errno, "%s is still accessible to other users: chmod failed", name);
}

bool file_perms_restrict_file(int fd) {
  struct stat st;
  return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_mode & OTHERS && restrict_mode(fd, &st, "a file") == DW_OK;
}

static int restrict_tree(int fd, const struct acl *acl, int depth);

/* Skips symbolic links, because their targets do not belong to the engine. */
static int restrict_entry(int dir, const char *name, const struct acl *acl, int depth) {
  struct stat st;
  if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW)) return DW_OK; /* deleted in the meantime */
  bool is_dir = S_ISDIR(st.st_mode);
  if (!is_dir && !(S_ISREG(st.st_mode) && st.st_mode & OTHERS)) return DW_OK;
  int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC), rc = DW_OK;
  if (fd < 0)
    return st.st_mode & OTHERS
               ? dw_fail_errno(errno, "%s is still accessible to other users: cannot open it to change its permissions",
                               name)
               : rc;
  if (fstat(fd, &st) == 0) rc = restrict_mode(fd, &st, name);
  if (!is_dir) {
    close(fd);
    return rc;
  }
  int inside = restrict_tree(fd, acl, depth + 1);
  return rc ? rc : inside;
}

/* Takes ownership of `fd`. Continues after an error, and returns the last one. */
static int restrict_tree(int fd, const struct acl *acl, int depth) {
  int rc = DW_OK;
  DIR *d = depth < DEPTH ? fdopendir(fd) : NULL;
  if (!d) {
    close(fd);
    return DW_OK;
  }
  for (const struct dirent *e; (e = readdir(d));) {
    if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) continue;
    int one = restrict_entry(fd, e->d_name, acl, depth);
    if (one) rc = one;
  }
  if (acl_is_missing(fd)) (void)fsetxattr(fd, DEFAULT_ACL, acl, sizeof *acl, 0);
  closedir(d);
  return rc;
}

/* If the umask denied the group access to the existing files, new files must deny it too. */
static bool group_reads(int dir, const struct stat *st) {
  struct stat lock;
  return st->st_mode & S_IRGRP && fstatat(dir, "LOCK", &lock, AT_SYMLINK_NOFOLLOW) == 0 && lock.st_mode & S_IRGRP;
}

int file_perms_restrict_dir(const char *dir, bool made, bool *changed) {
  struct stat st;
  *changed = false;
  int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC), rc = DW_OK;
  if (fd < 0 || fstat(fd, &st)) {
    rc = dw_fail_errno(errno, "cannot check the permissions of %s", dir);
    if (fd >= 0) close(fd);
    return rc;
  }
  if (made && fchmod(fd, 0700) == 0) st.st_mode = S_IFDIR | 0700;
  bool was_open = st.st_mode & OTHERS;
  rc = restrict_mode(fd, &st, dir); /* first, so that other users cannot enter during the walk */
  *changed = was_open && rc == DW_OK;
  if (!was_open && !acl_is_missing(fd)) {
    close(fd);
    return DW_OK;
  }
  struct acl acl = acl_for(group_reads(fd, &st));
  int inside = restrict_tree(fd, &acl, 0);
  return rc ? rc : inside;
}
