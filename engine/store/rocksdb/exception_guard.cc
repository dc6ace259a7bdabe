/* See exception_guard.h. */
#include "engine/store/rocksdb/exception_guard.h"

int store_try(void (*fn)(void *), void *arg) {
  try {
    fn(arg);
  } catch (...) {
    return 1;
  }
  return 0;
}
