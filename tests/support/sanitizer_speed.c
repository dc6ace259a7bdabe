/* Linked into the sanitized test programs. Replaces a slow function of the sanitizer's library. */
#include <stddef.h>

#if defined(__SANITIZE_ADDRESS__) && !defined(__clang__) && __GNUC__ <= 12
#include <sanitizer/asan_interface.h>

#define SHORT_MOVE_BYTES 64u

void *__interceptor_memmove(void *to, const void *from, size_t n);
/* The C library's memmove, under a name that ASan does not intercept and gcc does not turn back into memmove. */
void *libc_memmove(void *to, const void *from, size_t n, size_t capacity) __asm__("__memmove_chk");

/* The memmove of gcc 12's ASan copies one byte at a time. This one checks the same two ranges, and leaves an invalid
 * access to ASan's version, which reports it. */
__attribute__((visibility("default"))) void *memmove(void *to, const void *from, size_t n) {
  if (n < SHORT_MOVE_BYTES || (size_t)to + n < n || (size_t)from + n < n || __asan_region_is_poisoned(to, n) ||
      __asan_region_is_poisoned((void *)from, n))
    return __interceptor_memmove(to, from, n);
  return libc_memmove(to, from, n, n);
}
#endif
