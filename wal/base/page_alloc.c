/* See page_alloc.h. */
#include "wal/base/page_alloc.h"

#include <string.h>
#include <sys/mman.h>

#include "wal/base/bytes.h"

/* The first bytes use normal pages, so that a barely used table does not occupy a huge page. */
#define SMALL_BYTES ((size_t)2 << 20)

void *pages_new(size_t n) {
  void *p = mmap(NULL, n, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (p == MAP_FAILED) return NULL;
  if (n > SMALL_BYTES) large_pages((char *)p + SMALL_BYTES, n - SMALL_BYTES);
  return p;
}

/* Since Linux 6.7, a mapping whose size is a multiple of the huge page size is also aligned to a huge page. */
size_t pages_all_used(size_t n) {
  return n < SMALL_BYTES + LARGE_PAGE ? n : (n + LARGE_PAGE - 1) & ~(LARGE_PAGE - 1);
}

void pages_free(void *p, size_t n) {
  if (p) (void)munmap(p, n);
}

void pages_clear(void *p, size_t n) {
  if (madvise(p, n, MADV_DONTNEED)) memset(p, 0, n); /* madvise fails for locked memory */
}
