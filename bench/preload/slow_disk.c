/* A library for LD_PRELOAD that imitates a network volume. While the file named by $SLOW_DISK_SWITCH exists, every
 * pread takes 2 ms longer. Reads from different threads overlap, as they do on such a volume. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DELAY_US 2000

/* The assembler names avoid a conflict with the inline wrappers and redirections in <unistd.h>. */
__attribute__((visibility("default"))) ssize_t slow_pread(int, void *, size_t, long) __asm__("pread");
__attribute__((visibility("default"), alias("pread"))) ssize_t slow_pread64(int, void *, size_t,
                                                                            long) __asm__("pread64");

ssize_t slow_pread(int fd, void *data, size_t n, long offset) {
  const char *path = getenv("SLOW_DISK_SWITCH");
  if (path && access(path, F_OK) == 0) usleep(DELAY_US);
  return syscall(SYS_pread64, fd, data, n, offset);
}
