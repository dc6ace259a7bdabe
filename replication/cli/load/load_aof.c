/* See load_aof.h. */
#include "replication/cli/load/load_aof.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"
#include "wal/base/env.h"
#include "wal/base/status.h"

#define FILES_MAX 512u /* limit on files that are open but not fully read */
#define MANIFEST_BYTES (1u << 20)

struct aof_dir {
  char dir[PATH_MAX], manifest[PATH_MAX + 256];
  int fds[FILES_MAX]; /* in reading order */
  size_t count;
  uint64_t last_seq; /* of the last incremental file opened; 0 if none */
  uint64_t read_bytes;
  uint8_t chunk[262144];
};

/* ---- the manifest -------------------------------------------------------------------------------- */

static void take_pair(const struct cmd *pair, struct aof_entry *e) {
  const uint8_t *v = pair->argv[1];
  const size_t n = pair->argl[1];
  long long seq;
  if (cmd_is(pair, 0, "seq") && cmd_int(pair, 1, &seq) && seq > 0) e->seq = (uint64_t)seq;
  if (cmd_is(pair, 0, "type") && n == 1 && strchr("bhi", v[0])) e->type = (char)v[0];
  if (cmd_is(pair, 0, "file") && n < sizeof e->name && !memchr(v, '/', n) && !memchr(v, 0, n)) {
    memcpy(e->name, v, n);
    e->name[n] = 0;
  }
}

/* Manifest words are quoted like the arguments of an inline RESP command. */
int aof_manifest_line(const uint8_t *text, size_t n, size_t *at, struct aof_entry *e) {
  const uint8_t *line = text + *at, *end = memchr(line, '\n', n - *at);
  *e = (struct aof_entry){0};
  if (!end) return dw_fail(DW_CORRUPT, "the last line of the Redis AOF manifest is truncated");
  const size_t len = (size_t)(end - line) + 1;
  *at += len;
  if (len == 1 || line[0] == '#') return DW_OK;
  struct resp_parser words;
  const char *why;
  size_t used;
  resp_parser_init(&words);
  const bool parsed = resp_parse(&words, line, len, &used, &why) == RESP_COMMAND;
  for (size_t i = 0; parsed && i + 1 < words.argc; i += 2) {
    size_t argl[2];
    const uint8_t *argv[2] = {resp_arg_at(&words, line, i, &argl[0]), resp_arg_at(&words, line, i + 1, &argl[1])};
    take_pair(&(struct cmd){2, argv, argl}, e);
  }
  resp_parser_free(&words);
  return e->name[0] && e->seq && e->type
             ? DW_OK
             : dw_fail(DW_CORRUPT,
                       "a line of the Redis AOF manifest does not have the form 'file NAME seq NUMBER type b|h|i'");
}

static int open_listed(struct aof_dir *d, const struct aof_entry *e, bool first_look) {
  char path[sizeof d->manifest];
  if (e->type == 'b' ? !first_look : e->type != 'i' || e->seq <= d->last_seq) return DW_OK;
  if (e->type == 'b' && d->count)
    return dw_fail(DW_CORRUPT, "the Redis AOF manifest does not list the base file first");
  if (!first_look && e->seq != d->last_seq + 1)
    return dw_fail(DW_CORRUPT,
                   "a Redis AOF rewrite deleted incremental file %llu before it was read; start the load again",
                   (unsigned long long)d->last_seq + 1);
  if (d->count == FILES_MAX)
    return dw_fail(DW_UNSUPPORTED, "the Redis AOF manifest lists more than %u files, which is not supported",
                   FILES_MAX);
  snprintf(path, sizeof path, "%s/%s", d->dir, e->name);
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return dw_fail(DW_IO, "can't open %s: %s", e->name, strerror(errno));
  d->fds[d->count++] = fd;
  if (e->type == 'i') d->last_seq = e->seq;
  return DW_OK;
}

static int open_new_files(struct aof_dir *d) {
  const bool first_look = !d->count;
  uint8_t *text = NULL;
  size_t n = 0;
  int rc = env_read_file(env_posix(), d->manifest, MANIFEST_BYTES, &text, &n);
  if (rc) return DW_IO;
  for (size_t at = 0; rc == DW_OK && at < n;) {
    struct aof_entry e;
    rc = aof_manifest_line(text, n, &at, &e);
    if (rc == DW_OK) rc = open_listed(d, &e, first_look);
  }
  free(text);
  if (rc == DW_OK && !d->count) rc = dw_fail(DW_CORRUPT, "the Redis AOF manifest lists no files");
  return rc ? dw_fail_prefix(rc, "%s", d->manifest) : DW_OK;
}

/* ---- the directory ------------------------------------------------------------------------------- */

static bool is_manifest(const char *name) {
  const char *dot = strrchr(name, '.');
  return dot && strcmp(dot, ".manifest") == 0;
}

/* Checks the contents, because a file in another format may also be named *.manifest. */
static bool reads_as_manifest(const char *path) {
  char head[5] = "";
  const int fd = open(path, O_RDONLY | O_CLOEXEC);
  const bool is = fd >= 0 && read(fd, head, sizeof head) > 0 && memcmp(head, "file ", sizeof head) == 0;
  if (fd >= 0) close(fd);
  return is;
}

static int on_name(void *arg, const char *name, bool is_dir) {
  struct aof_dir *d = arg;
  if (is_dir || !is_manifest(name) || strncmp(name, "temp-", 5) == 0) return DW_OK;
  if (d->manifest[0])
    return dw_fail(DW_INVALID,
                   "%s contains several manifests of Redis append-only files; give the path of the one to load",
                   d->dir);
  snprintf(d->manifest, sizeof d->manifest, "%s/%s", d->dir, name);
  return DW_OK;
}

static int find_manifest(struct aof_dir *d, const char *path) {
  struct stat st;
  if (stat(path, &st)) return DW_NOT_FOUND;
  if (S_ISDIR(st.st_mode)) {
    snprintf(d->dir, sizeof d->dir, "%s", path);
    int rc = env_posix()->ops->list(env_posix(), path, on_name, d);
    return rc || d->manifest[0] ? rc : DW_NOT_FOUND;
  }
  if (!S_ISREG(st.st_mode) || !is_manifest(path) || !reads_as_manifest(path)) return DW_NOT_FOUND;
  const char *slash = strrchr(path, '/');
  snprintf(d->dir, sizeof d->dir, "%.*s", slash ? (int)(slash - path) : 1, slash ? path : ".");
  snprintf(d->manifest, sizeof d->manifest, "%s", path);
  return DW_OK;
}

int aof_dir_open(const char *path, struct aof_dir **out) {
  struct aof_dir *d = calloc(1, sizeof *d);
  if (!d) return dw_fail_nomem(sizeof *d);
  int rc = find_manifest(d, path);
  if (rc == DW_OK) rc = open_new_files(d);
  if (rc)
    aof_dir_close(d);
  else
    *out = d;
  return rc;
}

void aof_dir_close(struct aof_dir *d) {
  for (size_t i = 0; d && i < d->count; i++) close(d->fds[i]);
  free(d);
}

int aof_dir_next(struct aof_dir *d, const uint8_t **bytes, size_t *n, enum aof_read *what) {
  int rc = open_new_files(d);
  if (rc) return rc;
  const ssize_t got = read(d->fds[0], d->chunk, sizeof d->chunk);
  if (got < 0) return dw_fail_errno(errno, "cannot read an append-only file in %s", d->dir);
  *bytes = d->chunk;
  *n = (size_t)got;
  d->read_bytes += *n;
  *what = got ? AOF_BYTES : d->count > 1 ? AOF_FILE_END : AOF_END;
  if (*what != AOF_FILE_END) return DW_OK;
  close(d->fds[0]);
  memmove(d->fds, d->fds + 1, --d->count * sizeof *d->fds);
  return DW_OK;
}

uint64_t aof_dir_read_bytes(const struct aof_dir *d) {
  return d->read_bytes;
}
