/* Tests that large blocks avoid copies, useless compression and writing files twice. */
#include <stdlib.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/wal_fixture.h"

#define MIB ((size_t)1 << 20)

static const struct block_header like = {
    .commit_count = 1, .need = {1, 2, 2, false, 0, 0}, .wall_ns = 1, .origin_id = 1};

/* Bytes that do not shrink, as wal_block_take wants them. */
static uint8_t *noise(size_t n) {
  uint8_t *memory = malloc(WAL_TAKE_BYTES(n));
  uint64_t state = 7;
  ck_assert_ptr_nonnull(memory);
  for (size_t i = 0; i < n; i++) {
    state = state * 6364136223846793005u + 1442695040888963407u;
    memory[WAL_BLOCK_HEADER_BYTES + i] = (uint8_t)(state >> 56);
  }
  return memory;
}

static void expect_payload(const struct wal_block *b, const uint8_t *want, size_t n) {
  struct buf scratch = {0};
  const uint8_t *got;
  size_t got_n;
  ck_assert_int_eq(wal_block_raw(b, &scratch, &got, &got_n), DW_OK);
  ck_assert_uint_eq(got_n, n);
  ck_assert_int_eq(memcmp(got, want, n), 0);
  buf_free(&scratch);
}

START_TEST(a_payload_that_does_not_shrink_stays_in_its_memory) {
  const size_t n = MIB + 3; /* with padding */
  uint8_t *memory = noise(n), *copy = malloc(n);
  struct wal_block *taken, *made;
  ck_assert_ptr_nonnull(copy);
  memcpy(copy, memory + WAL_BLOCK_HEADER_BYTES, n);
  ck_assert_int_eq(wal_block_take(&like, memory, n, 1, &taken), DW_OK);
  ck_assert_ptr_eq(taken->bytes, memory);
  ck_assert_int_eq(wal_block_create(&like, copy, n, 1, &made), DW_OK);
  ck_assert_int_eq(made->h.codec, BLOCK_RAW);
  ck_assert_int_eq(taken->h.codec, BLOCK_RAW);
  ck_assert_int_eq(taken->h.version, made->h.version);
  ck_assert_int_eq(memcmp(&made->h.payload_hash, &taken->h.payload_hash, sizeof made->h.payload_hash), 0);
  ck_assert_int_eq(memcmp(made->bytes + WAL_BLOCK_HEADER_BYTES, taken->bytes + WAL_BLOCK_HEADER_BYTES, align8(n)), 0);
  expect_payload(taken, copy, n);
  wal_block_unref(taken);
  wal_block_unref(made);
  free(copy);
}
END_TEST

START_TEST(a_large_payload_is_compressed_if_a_part_of_it_shrinks) {
  const size_t n = 4 * MIB;
  uint8_t *memory = noise(n), *copy = malloc(n);
  struct wal_block *b;
  ck_assert_ptr_nonnull(copy);
  memset(memory + WAL_BLOCK_HEADER_BYTES + n / 2, 'x', n / 8);
  memcpy(copy, memory + WAL_BLOCK_HEADER_BYTES, n);
  ck_assert_int_eq(wal_block_take(&like, memory, n, 1, &b), DW_OK);
  ck_assert_int_eq(b->h.codec, BLOCK_ZSTD);
  ck_assert_uint_lt(b->h.stored_bytes, n - n / 16);
  expect_payload(b, copy, n);
  wal_block_unref(b);
  free(copy);
}
END_TEST

static unsigned writes_to_prepare(size_t block_bytes) {
  while (!wal_wants_prepare(fx.w)) ck_assert_int_eq(append(block_bytes, 1), DW_OK);
  const unsigned before = fault_env_calls(fx.faults, FAULT_PWRITEV);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  const unsigned writes = fault_env_calls(fx.faults, FAULT_PWRITEV) - before;
  while (!wal_wants_prepare(fx.w)) ck_assert_int_eq(append(block_bytes, 1), DW_OK); /* it is in use */
  return writes;
}

START_TEST(the_next_file_is_zeroed_unless_large_blocks_come) {
  fx.options.segment_bytes = 4 * MIB;
  open_wal();
  ck_assert_uint_gt(writes_to_prepare(5000), 0);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK); /* of the small ones that came since */
  ck_assert_uint_eq(writes_to_prepare(500000), 0);
  ck_assert_int_eq(wal_prepare(fx.w), DW_OK);
  ck_assert_uint_gt(writes_to_prepare(5000), 0);
  const dw_lsn all = end_of_log().lsn;
  crash();
  open_wal();
  ck_assert_uint_eq(read_all(), all);
}
END_TEST

int main(void) {
  Suite *s = suite_create("wal_take");
  TCase *t = tcase_create("large blocks");
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, a_payload_that_does_not_shrink_stays_in_its_memory);
  tcase_add_test(t, a_large_payload_is_compressed_if_a_part_of_it_shrinks);
  tcase_add_test(t, the_next_file_is_zeroed_unless_large_blocks_come);
  suite_add_tcase(s, t);
  return check_main(s);
}
