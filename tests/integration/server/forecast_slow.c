/* libdwslow.so, for LD_PRELOAD: a node that is slow in one way, whatever the machine does besides.
 *
 * While the file $DW_SLOW_DISK is there each fdatasync takes 1.5 s; else none takes any time, so that the real disk
 * holds nobody up. While $DW_SLOW_APPLY is there it takes 100 ms to unpack a block, which at a follower only the
 * applier does.
 */
#include <dlfcn.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zstd.h>

#define EXPORT __attribute__((visibility("default")))

static void wait_if(const char *variable, int ms) {
  const char *flag = getenv(variable);
  if (flag && access(flag, F_OK) == 0) poll(NULL, 0, ms);
}

EXPORT int fdatasync(int fildes) {
  (void)fildes;
  wait_if("DW_SLOW_DISK", 1500);
  return 0;
}

EXPORT size_t ZSTD_decompressDCtx(ZSTD_DCtx *dctx, void *dst, size_t dstCapacity, const void *src, size_t srcSize) {
  size_t (*real)(ZSTD_DCtx *, void *, size_t, const void *, size_t);
  void *found = dlsym(RTLD_NEXT, "ZSTD_decompressDCtx");
  memcpy(&real, &found, sizeof real);
  wait_if("DW_SLOW_APPLY", 100);
  return real(dctx, dst, dstCapacity, src, srcSize);
}
