// Replaces operator new so that RocksDB's large values use huge pages.
//
// A block of a table file holds at least one value of up to 64 MiB. RocksDB builds and reads it in a short-lived
// allocation from `new`, and with small pages most of the time goes into page faults. RocksDB has no option for this,
// but a program may replace `new`, so the daemons do. new[] and the other forms call these functions.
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

void operator delete(void *p) noexcept {
  std::free(p);
}
void operator delete(void *p, std::size_t) noexcept {
  std::free(p);
}
