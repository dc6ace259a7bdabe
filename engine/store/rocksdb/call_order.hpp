/* ThreadSanitizer cannot see the locks under which RocksDB passes our objects between threads. These classes tell it
 * the order that RocksDB guarantees, so that it reports only real races. In other builds they do nothing. */
#ifndef DW_ENGINE_STORE_ROCKSDB_CALL_ORDER_HPP
#define DW_ENGINE_STORE_ROCKSDB_CALL_ORDER_HPP

#ifdef __SANITIZE_THREAD__
#include <sanitizer/tsan_interface.h>
#include <string>
/* C++23 would compile the functions of std::string into our files, and RocksDB would call those checked copies. */
extern template class std::basic_string<char>;
extern "C" void AnnotateIgnoreWritesBegin(const char *file, int line);
extern "C" void AnnotateIgnoreWritesEnd(const char *file, int line);
#else
#define AnnotateIgnoreWritesBegin(file, line) (void)0
#define AnnotateIgnoreWritesEnd(file, line) (void)0
#define __tsan_acquire(address) (void)(address)
#define __tsan_release(address) (void)(address)
#endif

/* Make this an object's last member. The object is then constructed before its calls, and destroyed after them. */
struct call_order {
  call_order() { __tsan_release(&begun); }
  ~call_order() { __tsan_acquire(&ended); }
  mutable char begun = 0, ended = 0; /* only their addresses matter */
};

/* Declare one at the start of a call that may overlap with other calls on the object. */
class concurrent_call {
public:
  explicit concurrent_call(const call_order &order) : order_(order) { __tsan_acquire(&order.begun); }
  ~concurrent_call() { __tsan_release(&order_.ended); }

private:
  const call_order &order_;
};

/* Declare one at the start of a call that RocksDB makes only after the previous one has returned. */
class serial_call : concurrent_call {
public:
  explicit serial_call(const call_order &order) : concurrent_call(order) { __tsan_acquire(&order.ended); }
};

#endif
