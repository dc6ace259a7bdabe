/* Tests which slots `dabbawal shard rebalance` and `remove` move. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/shards/balance.h"
#include "tests/support/check_main.h"

static uint8_t before[SLOT_COUNT], after[SLOT_COUNT];

static unsigned slots_of(const uint8_t *owner, size_t shard) {
  unsigned count = 0;
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) count += owner[slot] == shard;
  return count;
}

static unsigned moved_slots(void) {
  unsigned count = 0;
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) count += before[slot] != after[slot];
  return count;
}

/* The smaller of two random numbers makes the shards unequal. The seed also chooses the largest one. */
static size_t scatter(unsigned seed) {
  const size_t shards = seed == 0 ? MAX_SHARDS : 2 + seed % 23, largest = seed / 2;
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) {
    const size_t a = (size_t)rand_r(&seed) % shards, b = (size_t)rand_r(&seed) % shards;
    before[slot] = (uint8_t)((largest + (a < b ? a : b)) % shards);
  }
  memcpy(after, before, sizeof after);
  return shards;
}

START_TEST(new_shards_get_one_range_each) {
  memset(after, 0, sizeof after);
  balance_even(after, 3);
  for (unsigned slot = 0; slot < SLOT_COUNT; slot++) ck_assert_int_eq(after[slot], (slot >= 5462u) + (slot >= 10923u));
}
END_TEST

START_TEST(the_remainder_stays_with_a_shard_that_has_it) {
  memset(before, 2, sizeof before);
  memcpy(after, before, sizeof after);
  balance_even(after, 3);
  ck_assert_uint_eq(slots_of(after, 2), 5462);
}
END_TEST

START_TEST(a_rebalance_is_even_minimal_and_final) {
  const size_t shards = scatter((unsigned)_i);
  const unsigned share = (unsigned)(SLOT_COUNT / shards);
  unsigned can_stay = 0, spare = (unsigned)(SLOT_COUNT % shards);
  balance_even(after, shards);
  for (size_t i = 0; i < shards; i++) {
    const unsigned had = slots_of(before, i), has = slots_of(after, i);
    ck_assert(has == share || has == share + 1);
    can_stay += had < share ? had : share;
    if (had > share && spare) can_stay++, spare--;
  }
  ck_assert_uint_eq(moved_slots(), SLOT_COUNT - can_stay);
  memcpy(before, after, sizeof before);
  balance_even(after, shards);
  ck_assert_uint_eq(moved_slots(), 0);
}
END_TEST

START_TEST(a_removal_moves_only_its_slots_and_fills_the_smallest_shards) {
  const size_t shards = scatter((unsigned)_i), leaving = (size_t)_i % 3 % shards;
  unsigned smallest = SLOT_COUNT, largest_receiver = 0;
  balance_drain(after, shards, leaving);
  ck_assert_uint_eq(slots_of(after, leaving), 0);
  ck_assert_uint_eq(moved_slots(), slots_of(before, leaving));
  for (size_t i = 0; i < shards; i++) {
    const unsigned has = slots_of(after, i);
    if (i != leaving && has < smallest) smallest = has;
    if (has > slots_of(before, i) && has > largest_receiver) largest_receiver = has;
  }
  ck_assert_uint_le(largest_receiver, smallest + 1);
}
END_TEST

int main(void) {
  Suite *s = suite_create("shard balance");
  TCase *t = tcase_create("plans");
  tcase_add_test(t, new_shards_get_one_range_each);
  tcase_add_test(t, the_remainder_stays_with_a_shard_that_has_it);
  tcase_add_loop_test(t, a_rebalance_is_even_minimal_and_final, 0, 24);
  tcase_add_loop_test(t, a_removal_moves_only_its_slots_and_fills_the_smallest_shards, 0, 24);
  suite_add_tcase(s, t);
  return check_main(s);
}
