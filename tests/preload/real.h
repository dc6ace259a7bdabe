/* For libraries that replace functions of the C library. */
#ifndef DW_TESTS_PRELOAD_REAL_H
#define DW_TESTS_PRELOAD_REAL_H

#include <dlfcn.h>

#define EXPORT __attribute__((visibility("default")))

/* Declares `real`, the function that this library replaces. */
#define FIND_REAL(name)                                                                                                \
  static __typeof__(name) *real;                                                                                       \
  if (!real) *(void **)&real = dlsym(RTLD_NEXT, #name)

#endif
