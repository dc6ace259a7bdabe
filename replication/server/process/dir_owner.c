/* See dir_owner.h. */
#include "replication/server/process/dir_owner.h"

#include <dirent.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "wal/base/status.h"

/* NFS with root_squash and some container mounts give root's new files to another user. The probe's name begins with a
 * dot, so an archive does not list it. */
static bool new_files_belong_to(const char *dir, uid_t owner) {
  char path[PATH_MAX];
  struct stat st;
  if (snprintf(path, sizeof path, "%s/.owner-XXXXXX", dir) >= (int)sizeof path) return false;
  const int fd = mkostemp(path, O_CLOEXEC);
  if (fd < 0) return false;
  const bool belongs = fstat(fd, &st) == 0 && st.st_uid == owner;
  close(fd);
  (void)unlink(path);
  return belongs;
}

static int check(const char *dir, uid_t owner, const char *alternative) {
  if (geteuid() != 0 || owner == 0 || new_files_belong_to(dir, owner)) return DW_OK;
  return dw_fail(DW_INVALID,
                 "%s belongs to user %u, who would be unable to use files that root creates there. Run this command "
                 "with sudo -u '#%u'%s. Nothing was changed",
                 dir, owner, owner, alternative);
}

static bool stat_marker(const char *dir, const char *marker, struct stat *st) {
  char path[PATH_MAX];
  return snprintf(path, sizeof path, "%s/%s", dir, marker) < (int)sizeof path && stat(path, st) == 0;
}

int owner_check(const char *dir, const char *marker) {
  struct stat st;
  return stat_marker(dir, marker, &st) ? check(dir, st.st_uid, "") : DW_OK;
}

/* RocksDB replaces CURRENT whenever it opens a store. */
static bool last_opened_by_root(const char *dir) {
  char current[NAME_MAX + sizeof "/CURRENT"];
  struct stat st;
  bool by_root = false;
  DIR *d = opendir(dir);
  for (const struct dirent *entry; d && !by_root && (entry = readdir(d));) {
    snprintf(current, sizeof current, "%s/CURRENT", entry->d_name);
    by_root = strncmp(entry->d_name, "store-", 6) == 0 && stat_marker(dir, current, &st) && st.st_uid == 0;
  }
  if (d) closedir(d);
  return by_root;
}

int owner_check_node(const char *dir) {
  return geteuid() != 0 || last_opened_by_root(dir) ? DW_OK : owner_check(dir, "NODE");
}

int owner_check_new(const char *dir, const char *marker) {
  static const char alternative[] = ", or use an empty destination directory owned by root";
  char path[PATH_MAX];
  struct stat st;
  if (stat_marker(dir, marker, &st)) return check(dir, st.st_uid, "");
  if (stat(dir, &st) == 0) return check(dir, st.st_uid, alternative);
  snprintf(path, sizeof path, "%s", dir);
  const char *parent = dirname(path);
  return stat(parent, &st) == 0 ? check(parent, st.st_uid, alternative) : DW_OK;
}
