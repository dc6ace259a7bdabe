/* Tests that writeback of a large block starts while the block is being written, by counting the system calls. */
#include <fcntl.h>
#include <stdlib.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/wal_fixture.h"

#define MIB ((size_t)1 << 20)

static uint64_t handed; /* bytes */

/* In place of the system's. */
int sync_file_range(int fd, off_t off, off_t n, unsigned flags) {
  (void)fd, (void)off, (void)flags;
  handed += (uint64_t)n;
  return 0;
}

static void append_large(void) {
  const struct block_header like = {.commit_count = 1, .need = {1, 2, 2, false, 0, 0}, .wall_ns = 1, .origin_id = 1};
  uint8_t *payload = calloc(1, 9 * MIB);
  struct wal_block *b;
  ck_assert_ptr_nonnull(payload);
  ck_assert_int_eq(wal_block_create(&like, payload, 9 * MIB, 0, &b), DW_OK);
  free(payload);
  ck_assert_int_eq(append_block(b, 1), DW_OK);
}

START_TEST(a_large_block_goes_to_the_disk_piece_by_piece_behind_whatever_it_is_written_with) {
  fx.options.env = env_posix();
  fx.options.segment_bytes = 32 * MIB;
  open_wal();
  append_large();
  ck_assert_uint_eq(handed, 8 * MIB); /* the sync sees to the rest */
  append_many(1, 500, true);
  append_large(); /* with a mark that says what was synced */
  ck_assert_uint_eq(handed, 16 * MIB);
  append_many(1, 500, true);
  ck_assert_uint_eq(handed, 16 * MIB);
  close_wal();
  open_wal();
  ck_assert_uint_eq(read_all(), 4);
}
END_TEST

int main(void) {
  Suite *s = suite_create("wal_pieces");
  TCase *t = tcase_create("large writes");
  tcase_add_checked_fixture(t, wal_fixture_start, wal_fixture_end);
  tcase_add_test(t, a_large_block_goes_to_the_disk_piece_by_piece_behind_whatever_it_is_written_with);
  suite_add_tcase(s, t);
  return check_main(s);
}
