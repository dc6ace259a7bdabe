/* Arithmetic on the sums of a merge record, for the files of this folder. */
#ifndef DW_ENGINE_MERGE_RULES_SUMS_H
#define DW_ENGINE_MERGE_RULES_SUMS_H

#include "engine/merge/rules/rules.h"

static inline bool sum_counts(const struct merge_sum *s) {
  return s->steps > s->reset_steps;
}

static inline uint64_t sum_amount(const struct merge_sum *s) {
  return s->total - s->reset_total;
}

static inline void sum_cancel(struct merge_sum *s) {
  s->reset_steps = s->steps;
  s->reset_total = s->total;
}

/* Adds one step to the writer's sum for an account, and notes the write in the version vector. */
int merge_add_step(struct merge_record *, const struct merge_writer *, uint64_t account, uint64_t amount);
/* Returns the number that a version holds. A missing version, or one that is not an integer, counts as 0. */
int64_t merge_base(const struct merge_entry *);
/* Returns the counter's value or the whole stock, whether or not it has expired. */
int64_t merge_number(const struct merge_record *, const struct merge_rule *);

#endif
