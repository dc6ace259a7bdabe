/* The smaller and the larger of two unsigned numbers. */
#ifndef DW_WAL_BASE_MINMAX_H
#define DW_WAL_BASE_MINMAX_H

#include <stdint.h>

static inline uint64_t least(uint64_t a, uint64_t b) {
  return a < b ? a : b;
}

static inline uint64_t greatest(uint64_t a, uint64_t b) {
  return a > b ? a : b;
}

#endif
