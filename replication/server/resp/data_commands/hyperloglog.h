/* HyperLogLog strings in Redis's encoding, which HYPERLOGLOG.md describes. These functions do no I/O, and any thread
 * may call them. A string must have passed hll_check before it is given to another function. */
#ifndef DW_RESP_DATA_COMMANDS_HYPERLOGLOG_H
#define DW_RESP_DATA_COMMANDS_HYPERLOGLOG_H

#include "engine/collections/collection.h"

#define HLL_REGISTERS 16384u

/* One register and its value. */
struct hll_register {
  unsigned index;
  uint8_t value;
};
/* The unpacked registers of a string, or of a union of strings. */
struct hll_registers {
  uint8_t values[HLL_REGISTERS];
};

enum hll_validity { HLL_VALID, HLL_OTHER_STRING, HLL_CORRUPT };
enum hll_validity hll_check(struct slice);
struct slice hll_empty(void); /* a constant string that has counted nothing */
bool hll_is_dense(struct slice);

/* Raises each register to the string's value for it. */
void hll_unite(struct hll_registers *, struct slice);
uint64_t hll_estimate(const struct hll_registers *);
/* Returns false if the string has no current count. */
bool hll_cached_count(struct slice, uint64_t *count);

/* The functions below change a string. Those that return a code can fail only with DW_NO_MEMORY. */

struct hll_register hll_register_of(struct slice element); /* what the element contributes */
/* Raises a register, and sets *changed if it was lower. The caller must then call hll_forget_count. */
int hll_raise(struct buf *, struct hll_register, bool *changed);
int hll_make_dense(struct buf *);
void hll_cache_count(struct buf *, uint64_t count);
void hll_forget_count(struct buf *);

#endif
