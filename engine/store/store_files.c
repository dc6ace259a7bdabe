/* See store_files.h. */
#include "engine/store/store_files.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "wal/base/bytes.h"
#include "wal/base/env.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define CHECKSUM_AT 32u

static const uint8_t magic[8] = {'D', 'W', 'S', 'T', 'O', 'R', 'E', '1'};

void store_header_encode(const struct store_file_header *h, uint8_t out[STORE_HEADER_BYTES]) {
  memcpy(out, magic, sizeof magic);
  put_u64(out + 8, h->key_id);
  memcpy(out + 16, h->nonce, sizeof h->nonce);
  put_u64(out + CHECKSUM_AT, hash64(out, CHECKSUM_AT));
}

bool store_header_decode(const void *in, size_t n, struct store_file_header *h) {
  const uint8_t *p = in;
  h->key_id = 0;
  if (n < STORE_HEADER_BYTES || memcmp(p, magic, sizeof magic) != 0 ||
      get_u64(p + CHECKSUM_AT) != hash64(p, CHECKSUM_AT))
    return false;
  h->key_id = get_u64(p + 8);
  memcpy(h->nonce, p + 16, sizeof h->nonce);
  return h->key_id != 0;
}

/* The list names the exceptions, so that a new kind of file is encrypted. RocksDB's own write-ahead log (.log) is off.
 * A .dbtmp file becomes CURRENT, IDENTITY or OPTIONS. */
bool store_file_has_user_data(const char *path) {
  static const char *const prefixes[] = {"CURRENT", "IDENTITY", "LOCK", "LOG", "OPTIONS-", "KEYS"};
  const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path, *dot = strrchr(name, '.');
  for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
    if (strncmp(name, prefixes[i], strlen(prefixes[i])) == 0) return false;
  return !dot || (strcmp(dot, ".log") != 0 && strcmp(dot, ".dbtmp") != 0);
}

int store_file_key_of(const char *path, struct store_file_key *out) {
  struct env *env = env_posix(); /* RocksDB's files are always real ones */
  struct env_file *f;
  struct store_file_header header;
  uint8_t bytes[STORE_HEADER_BYTES];
  size_t n = 0;
  out->bytes = out->key_id = 0;
  int rc = env->ops->open(env, path, ENV_READ, &f);
  if (rc) return rc == DW_NOT_FOUND ? DW_OK : rc;
  rc = env->ops->size(f, &out->bytes);
  if (rc == DW_OK) rc = env->ops->pread(f, 0, bytes, sizeof bytes, &n);
  if (rc == DW_OK && store_header_decode(bytes, n, &header)) out->key_id = header.key_id;
  env->ops->close(f);
  return rc;
}

struct listing {
  const char *dir;
  int (*visit)(void *, const struct store_file_key *);
  void *arg;
  int rc;
};

static int visit_entry(void *arg, const char *name, bool is_dir) {
  struct listing *l = arg;
  struct store_file_key file = {.name = name};
  char path[PATH_MAX + NAME_MAX + 2];
  if (is_dir || !store_file_has_user_data(name)) return 0;
  snprintf(path, sizeof path, "%s/%s", l->dir, name);
  l->rc = store_file_key_of(path, &file);
  if (l->rc == DW_OK) l->rc = l->visit(l->arg, &file);
  return l->rc != DW_OK;
}

int store_files_by_key(const char *dir, int (*visit)(void *, const struct store_file_key *), void *arg) {
  struct listing l = {dir, visit, arg, DW_OK};
  const int rc = env_posix()->ops->list(env_posix(), dir, visit_entry, &l);
  return l.rc ? l.rc : rc;
}
