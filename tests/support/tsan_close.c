/* Linked into each program of the ThreadSanitizer build. libuv closes descriptors with syscall(), which TSan does not
 * see. TSan would then take the next file with that number for the old one, and report a race between their users. */
#include <dlfcn.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MAX_ARGUMENTS 6

static long (*libc_syscall)(long number, ...);

__attribute__((constructor)) static void find_libc_syscall(void) {
  *(void **)&libc_syscall = dlsym(RTLD_NEXT, "syscall");
}

__attribute__((visibility("default"))) long syscall(long number, ...) {
  long a[MAX_ARGUMENTS];
  va_list arguments;
  va_start(arguments, number);
  for (int i = 0; i < MAX_ARGUMENTS; i++) a[i] = va_arg(arguments, long);
  va_end(arguments);
  if (number == SYS_close) return close((int)a[0]);
  if (!libc_syscall) find_libc_syscall(); /* for the constructors of libraries, which run before the one above */
  return libc_syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
