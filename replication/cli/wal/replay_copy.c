/* The plan of a replay refers to operations by their place in the file, so all passes must read the same bytes. An
 * erasure can rewrite the file at any time, so they read a copy in memory. */
#include "replication/cli/wal/replay_copy.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "engine/role/diverged.h"
#include "wal/base/status.h"

static int write_all(FILE *out, const void *bytes, size_t n) {
  return fwrite(bytes, 1, n, out) == n && fflush(out) == 0 ? DW_OK : dw_fail_nomem(n);
}

static int copy_blocks(struct env *env, const char *file, FILE *out) {
  uint8_t head[DIVERGED_HEADER_BYTES];
  struct diverged_header h;
  struct diverged_file *f;
  struct wal_block *b;
  int rc = diverged_open(env, file, &h, &f);
  if (rc) return rc;
  diverged_header_encode(&h, head);
  struct hash128 chain = diverged_start(&h)->chain;
  rc = write_all(out, head, sizeof head);
  while (rc == DW_OK && (rc = diverged_next(f, &b)) == DW_OK) {
    rc = write_all(out, b->bytes, block_total_bytes(&b->h));
    chain = b->h.chain;
    wal_block_unref(b);
  }
  diverged_close(f);
  if (rc != DW_NOT_FOUND) return rc;
  if (hash128_eq(&chain, &h.end.chain)) return DW_OK;
  return dw_fail(DW_STALE, "its node has just rewritten %s; nothing was replayed, so run the command again", file);
}

int replay_copy_open(struct env *env, const char *file, struct replay_copy *copy) {
  const int fd = memfd_create("diverged", MFD_CLOEXEC);
  copy->file = fd < 0 ? NULL : fdopen(fd, "w");
  snprintf(copy->path, sizeof copy->path, "/proc/self/fd/%d", fd);
  if (copy->file) return copy_blocks(env, file, copy->file);
  const int rc = dw_fail(DW_IO, "cannot copy %s into memory: %s", file, strerror(errno));
  if (fd >= 0) close(fd);
  return rc;
}

void replay_copy_close(struct replay_copy *copy) {
  if (copy->file) (void)fclose(copy->file);
}
