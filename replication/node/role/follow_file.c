/* See follow_file.h. */
#include "replication/node/role/follow_file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/lifecycle/identity.h"
#include "replication/util/address.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"
#include "wal/base/status.h"

#define FILE_BYTES (16u + 2 * DW_ADDRESS_BYTES + 8u)
#define FILE_VERSION 1u

enum { SET_FOLLOWER = 1, PROMOTED = 2, MOVED = 4 };

static const char magic[8] = {'D', 'W', 'F', 'O', 'L', 'L', 'O', 'W'};

static int check(const char *address) {
  return address[0] ? address_check_peer(address) : DW_OK;
}

static int decode(const uint8_t *in, size_t n, struct follow_file *t) {
  if (n != FILE_BYTES || memcmp(in, magic, sizeof magic) != 0 || get_u64(in + n - 8) != hash64(in, n - 8))
    return dw_fail(DW_CORRUPT, "the file is damaged: its size, magic number or checksum is wrong");
  if (get_u32(in + 8) != FILE_VERSION) return dw_fail(DW_UNSUPPORTED, "unsupported format version %u", get_u32(in + 8));
  *t = (struct follow_file){.role = get_u32(in + 12) & SET_FOLLOWER ? DW_FOLLOWER : DW_PRIMARY,
                            .promoted = (get_u32(in + 12) & PROMOTED) != 0,
                            .moved = (get_u32(in + 12) & MOVED) != 0};
  memcpy(t->primary, in + 16, DW_ADDRESS_BYTES - 1);
  memcpy(t->setting, in + 16 + DW_ADDRESS_BYTES, DW_ADDRESS_BYTES - 1);
  return check(t->primary);
}

int follow_file_load(struct env *env, const char *dir, const dw_options *opt, struct follow_file *t) {
  uint8_t *bytes = NULL;
  size_t n = 0;
  bool there = false;
  char *path = path_join(dir, "FOLLOW");
  if (!path) return DW_NO_MEMORY;
  int rc = env->ops->exists(env, path, &there);
  if (rc == DW_OK && !there) rc = dw_fail(DW_NOT_FOUND, "%s does not exist", path);
  if (rc == DW_OK) rc = env_read_file(env, path, 4096, &bytes, &n);
  if (rc == DW_OK && (rc = decode(bytes, n, t))) dw_fail_prefix(rc, "%s", path);
  if (rc == DW_OK && (t->role != opt->role || strcmp(t->setting, opt->primary ? opt->primary : "") != 0))
    rc = dw_fail(DW_NOT_FOUND, "the configured role or primary has changed since the FOLLOW file was written");
  free(bytes);
  free(path);
  return rc;
}

int follow_file_save(struct env *env, const char *dir, const dw_options *opt, const char *primary, bool moved) {
  uint8_t out[FILE_BYTES] = {0};
  memcpy(out, magic, sizeof magic);
  put_u32(out + 8, FILE_VERSION);
  put_u32(out + 12, (opt->role == DW_FOLLOWER ? SET_FOLLOWER : 0u) | (primary ? 0u : PROMOTED) | (moved ? MOVED : 0u));
  snprintf((char *)out + 16, DW_ADDRESS_BYTES, "%s", primary ? primary : "");
  snprintf((char *)out + 16 + DW_ADDRESS_BYTES, DW_ADDRESS_BYTES, "%s", opt->primary ? opt->primary : "");
  put_u64(out + FILE_BYTES - 8, hash64(out, FILE_BYTES - 8));
  return env_write_file_atomic(env, dir, "FOLLOW", out, sizeof out);
}

int follow_file_remove(struct env *env, const char *dir) {
  char *path = path_join(dir, "FOLLOW");
  int rc = path ? env->ops->unlink(env, path) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = env->ops->sync_dir(env, dir);
  free(path);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}
