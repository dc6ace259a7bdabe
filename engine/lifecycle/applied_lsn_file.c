/* See applied_lsn_file.h. The bytes are the store's marker's, with its checksum. It is never synced: after a power cut
 * it may be of any time, and tells the truth all the same, since it names its boundary by chain hash. */
#include "engine/lifecycle/applied_lsn_file.h"

#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "engine/store/store.h"

#define NOTE_AT 64u /* lease_end.c writes a byte at the beginning */

int applied_note_write(struct env *env, struct env_file *lock, const struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  store_marker_encode(pos, bytes);
  return env_pwrite(env, lock, NOTE_AT, bytes, sizeof bytes);
}

bool applied_note_read(struct env *env, const char *dir, struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  struct env_file *f = NULL;
  size_t got = 0;
  char *path = path_join(dir, "LOCK");
  bool read = path && env->ops->open(env, path, ENV_READ, &f) == DW_OK &&
              env->ops->pread(f, NOTE_AT, bytes, sizeof bytes, &got) == DW_OK && got == sizeof bytes;
  if (f) env->ops->close(f);
  free(path);
  return read && store_marker_decode(bytes, sizeof bytes, pos) == DW_OK;
}
