/* See applied_lsn_file.h. The record has the encoding and checksum of the store's applied position. It is never
 * synced. After a power failure it may be outdated, but it cannot mislead, because it identifies its position by
 * chain hash. */
#include "engine/lifecycle/applied_lsn_file.h"

#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "engine/store/store.h"

#define RECORD_OFFSET 64u /* byte offset in LOCK; lease_end.c writes to offset 0 */

int applied_lsn_file_write(struct env *env, struct env_file *lock, const struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  store_marker_encode(pos, bytes);
  return env_pwrite(env, lock, RECORD_OFFSET, bytes, sizeof bytes);
}

bool applied_lsn_file_read(struct env *env, const char *dir, struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  struct env_file *f = NULL;
  size_t got = 0;
  char *path = path_join(dir, "LOCK");
  bool read = path && env->ops->open(env, path, ENV_READ, &f) == DW_OK &&
              env->ops->pread(f, RECORD_OFFSET, bytes, sizeof bytes, &got) == DW_OK && got == sizeof bytes;
  if (f) env->ops->close(f);
  free(path);
  return read && store_marker_decode(bytes, sizeof bytes, pos) == DW_OK;
}
