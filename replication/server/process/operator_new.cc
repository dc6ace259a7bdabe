// Memory for RocksDB's large values.
//
// A block of a table file has at least one value, up to 64 MiB, and is made and read in memory that comes from `new` and goes again
// at once. In small pages most of the time goes into the kernel's finding them, one after the other; see large_pages(). RocksDB
// can't be told, but whoever makes a program may say what `new` is, and a server is a program of ours. new[] and the others call
// these.
#include <cstdlib>
#include <new>

extern "C" void large_pages(void *, std::size_t);

void *operator new(std::size_t n) {
  void *p = std::malloc(n ? n : 1);
  while (!p) {
    std::new_handler handler = std::get_new_handler();
    if (!handler) throw std::bad_alloc();
    handler();
    p = std::malloc(n ? n : 1);
  }
  if (n >= (std::size_t{4} << 20)) large_pages(p, n);
  return p;
}

void operator delete(void *p) noexcept { std::free(p); }
void operator delete(void *p, std::size_t) noexcept { std::free(p); }
