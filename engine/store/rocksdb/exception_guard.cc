/* See exception_guard.h. */
#include "engine/store/rocksdb/exception_guard.h"

int exception_guard_call(void (*fn)(void *), void *arg) {
  try {
    fn(arg);
  } catch (...) {
    return 1;
  }
  return 0;
}
