#include "replication/server/data_dir.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Finds the entry of `data` that is or contains `path`. Resolves only the parent directory, because the file itself
 * may be a symbolic link or may not exist yet. */
static bool entry_of(const char *data, const char *path, char out[256]) {
  char dir[PATH_MAX], real[PATH_MAX];
  const char *slash = strrchr(path, '/'), *base = slash ? slash + 1 : path;
  int n = snprintf(dir, sizeof dir, "%.*s", slash ? (int)(slash - path) + 1 : 1, slash ? path : ".");
  size_t inside = strlen(data);
  if (n >= (int)sizeof dir || !realpath(dir, real) || strncmp(real, data, inside) != 0) return false;
  if (real[inside] && real[inside] != '/') return false;
  const char *entry = real[inside] ? real + inside + 1 : base;
  n = snprintf(out, 256, "%.*s", (int)strcspn(entry, "/"), entry);
  return n > 0 && n < 256;
}

void data_dir_own(const char *data, const char *const paths[DATA_DIR_OWN], struct data_dir_own *own) {
  char real[PATH_MAX];
  size_t n = 0;
  memset(own, 0, sizeof *own);
  if (!realpath(data, real)) return; /* the directory does not exist yet */
  for (size_t i = 0; i < DATA_DIR_OWN; i++)
    if (paths[i] && entry_of(real, paths[i], own->name[n])) own->list[n] = own->name[n], n++;
}

int data_dir_open_log(const char *data, const char *path, dw_log_level least, struct logger **out) {
  int rc = logger_open(path, least, out);
  if (rc != DW_IO || mkdir(data, 0700) != 0) return rc;
  rc = logger_open(path, least, out);
  if (rc) (void)rmdir(data); /* the missing directory was not the cause */
  return rc;
}

bool data_dir_is_wrong(const char *data) {
  struct stat st;
  return stat(data, &st) != 0 || !S_ISDIR(st.st_mode) || access(data, R_OK | W_OK | X_OK) != 0;
}
