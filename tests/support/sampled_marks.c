/* For every assertion that holds, Check writes its source line to a file, to report "after this point" for a crash.
 * tests/CMakeLists.txt redirects those calls here, and after the first EXACT_MARKS only a sample is written. A failed
 * assertion reports its own line, and a sanitizer prints the stack of a crash. */
#include <stdatomic.h>

#undef _mark_point
#define EXACT_MARKS 4096u
#define MARK_INTERVAL 256u

void _mark_point(const char *file, int line);

void sampled_mark_point(const char *file, int line) {
  static atomic_uint marks;
  const unsigned n = atomic_fetch_add(&marks, 1);
  if (n < EXACT_MARKS || n % MARK_INTERVAL == 0) _mark_point(file, line);
}
