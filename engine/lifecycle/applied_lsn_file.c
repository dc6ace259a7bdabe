/* See applied_lsn_file.h. The record has the encoding and checksum of the store's applied position. It is never
 * synced. After a power failure it may be outdated, but it cannot mislead, because it identifies its position by
 * chain hash. */
#include "engine/lifecycle/applied_lsn_file.h"

#include <stdlib.h>

#include "engine/lifecycle/identity.h"
#include "engine/store/store.h"

/* Byte offsets in LOCK. lease_end.c writes to offset 0, and clock_file.c to offset 256. */
#define APPLIED_OFFSET 64u
#define LOG_END_OFFSET 128u

static int write_record(struct env *env, struct env_file *lock, uint64_t offset, const struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  store_marker_encode(pos, bytes);
  return env_pwrite(env, lock, offset, bytes, sizeof bytes);
}

static bool read_record(struct env *env, const char *dir, uint64_t offset, struct wal_pos *pos) {
  uint8_t bytes[STORE_MARKER_BYTES];
  struct env_file *f = NULL;
  size_t got = 0;
  char *path = path_join(dir, "LOCK");
  bool read = path && env->ops->open(env, path, ENV_READ, &f) == DW_OK &&
              env->ops->pread(f, offset, bytes, sizeof bytes, &got) == DW_OK && got == sizeof bytes;
  if (f) env->ops->close(f);
  free(path);
  return read && store_marker_decode(bytes, sizeof bytes, pos) == DW_OK;
}

int applied_lsn_file_write(struct env *env, struct env_file *lock, const struct wal_pos *pos) {
  return write_record(env, lock, APPLIED_OFFSET, pos);
}

bool applied_lsn_file_read(struct env *env, const char *dir, struct wal_pos *pos) {
  return read_record(env, dir, APPLIED_OFFSET, pos);
}

/* If the record is lost, the next start only counts as one after a crash. */
void log_end_record_write(struct env *env, struct env_file *lock, const struct wal_pos *end) {
  (void)write_record(env, lock, LOG_END_OFFSET, end);
}

bool log_end_record_matches(struct env *env, const char *dir, const struct wal_pos *end) {
  struct wal_pos closed;
  return read_record(env, dir, LOG_END_OFFSET, &closed) && hash128_eq(&closed.chain, &end->chain);
}
