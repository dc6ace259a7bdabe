#include "replication/server/resp/memory_budget.h"

static size_t counted(size_t bytes) {
  return bytes > BUDGET_FREE ? bytes : 0;
}

bool budget_ask(struct budget *b, size_t *held, size_t wanted, size_t keep) {
  const size_t more = counted(wanted), less = counted(keep) < *held ? counted(keep) : *held, limit = b->limit;
  size_t used = atomic_load_explicit(&b->used, memory_order_relaxed), to;
  if (more <= *held) return true;
  do to = used <= limit && more - *held <= limit - used ? more : less;
  while (to != *held && !atomic_compare_exchange_weak_explicit(&b->used, &used, used - *held + to, memory_order_relaxed,
                                                               memory_order_relaxed));
  *held = to;
  return to == more;
}

void budget_update(struct budget *b, size_t *held, size_t really) {
  size_t to = counted(really);
  if (to == *held) return;
  if (to > *held)
    atomic_fetch_add_explicit(&b->used, to - *held, memory_order_relaxed);
  else
    atomic_fetch_sub_explicit(&b->used, *held - to, memory_order_relaxed);
  *held = to;
}

bool budget_is_used_up(const struct budget *b) {
  return atomic_load_explicit(&b->used, memory_order_relaxed) >= b->limit;
}

size_t budget_default(uint64_t memory) {
  uint64_t share = memory / 4;
  return share < BUDGET_DEFAULT_MIN ? BUDGET_DEFAULT_MIN : share > SIZE_MAX / 2 ? SIZE_MAX / 2 : (size_t)share;
}
