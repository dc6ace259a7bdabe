/* libdwslow.so, an LD_PRELOAD library that slows a node down in one specific way.
 *
 * While the file $DW_SLOW_DISK exists, each fdatasync takes 1.5 s. Otherwise fdatasync returns at once, so that the
 * real disk causes no delay. While the file $DW_SLOW_APPLY exists, decompressing a block takes 100 ms. On a follower,
 * only the applier decompresses blocks.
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
