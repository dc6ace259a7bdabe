/* Linked into the sanitized test programs. Removes two costs that check nothing and took a third of their CPU time. */
#include <stdatomic.h>
#include <stddef.h>

#ifdef _mark_point
#undef _mark_point
#define EXACT_MARKS 4096u
#define MARK_INTERVAL 256u

void _mark_point(const char *file, int line);

/* For every assertion that holds, Check writes its source line to a file, to report "after this point" for a crash.
 * tests/CMakeLists.txt redirects those calls here, and after the first EXACT_MARKS only a sample is written. A failed
 * assertion reports its own line, and a sanitizer prints the stack of a crash. */
void sampled_mark_point(const char *file, int line) {
  static atomic_uint marks;
  const unsigned n = atomic_fetch_add(&marks, 1);
  if (n < EXACT_MARKS || n % MARK_INTERVAL == 0) _mark_point(file, line);
}
#endif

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
