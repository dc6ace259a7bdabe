/* Which damage to the files of a log is found, where, and is it put back as it was from a peer's blocks, byte for byte?
 *
 * Nobody has the log open meanwhile: wal_repair_in_use_test. What cannot be put back: wal_repair_failure_test.
 */
#include "tests/support/check_main.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/support/fixtures/repair_fixture.h"

static void peek(const char *in, const char *name, uint64_t off, void *bytes, size_t n) {
  char path[600];
  snprintf(path, sizeof path, "%s/%s", in, name);
  int fd = open(path, O_RDONLY);
  ck_assert_int_ge(fd, 0);
  ck_assert_int_eq(pread(fd, bytes, n, (off_t)off), (ssize_t)n);
  close(fd);
}

static void rebuild_all(void) {
  find_damage();
  ck_assert_uint_gt(rx.found_n, 0);
  for (unsigned i = 0; i < rx.found_n; i++) {
    int rc = rebuild_with(rx.peer, &rx.found[i], NULL, 3);
    char why[500];
    dw_error_copy(why, sizeof why);
    ck_assert_msg(rc == DW_OK, "%s: %d %s", rx.found[i].name, rc, why);
  }
  find_damage();
  ck_assert_uint_eq(rx.found_n, 0);
}

static void assert_whole(void) {
  assert_blocks(true);
}

START_TEST(an_undamaged_log_has_no_damage) {
  build(300);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 0);
}
END_TEST

START_TEST(a_flipped_bit_anywhere_in_a_block_is_one_hole_and_is_put_back_as_it_was) {
  build(300);
  struct place b = nth_of(2, 21);
  const uint64_t at[] = {0, 5, 24, 90, 100, 121, 128, 300, b.total - 1};
  for (size_t i = 0; i < sizeof at / sizeof *at; i++) {
    flip(b.path, b.off + at[i]);
    find_damage();
    ck_assert_uint_eq(rx.found_n, 1);
    ck_assert_str_eq(rx.found[0].name, b.name);
    ck_assert_uint_eq(rx.found[0].holes, 1);
    ck_assert(!rx.found[0].header_bad && !rx.found[0].newest);
    ck_assert_uint_eq(rx.found[0].hole[0].off, b.off);
    ck_assert_uint_eq(rx.found[0].hole[0].end, b.off + b.total);
    ck_assert_uint_eq(rx.found[0].hole[0].from.lsn, b.found - 1);
    ck_assert_uint_eq(rx.found[0].hole[0].last, b.found);
    rebuild_all();
    ck_assert(same_file(b.name));
  }
  assert_opens_whole();
}
END_TEST

START_TEST(what_recovery_has_to_read_is_looked_at_and_older_segments_are_not) {
  build(300);
  struct place b[] = {nth_of(1, 10), nth_of(2, 10), nth_of(3, 10)};
  struct place third = nth_of(3, 0);
  for (int i = 0; i < 3; i++) flip(b[i].path, b[i].off + 140);
  struct wal_find f = {.env = fx.options.env, .dir = fx.dir, .on_damage = on_damage, .above = third.found - 1};
  rx.found_n = 0; /* the store stands at the very end of the second segment: recovery begins with that one */
  ck_assert_int_eq(wal_find_damage(&f), DW_OK);
  ck_assert_uint_eq(rx.found_n, 2);
  ck_assert_str_eq(rx.found[0].name, b[1].name);
  f.above++;
  rx.found_n = 0;
  ck_assert_int_eq(wal_find_damage(&f), DW_OK);
  ck_assert_uint_eq(rx.found_n, 1);
  flip(b[0].path, 17); /* but every header is */
  rx.found_n = 0;
  ck_assert_int_eq(wal_find_damage(&f), DW_OK);
  ck_assert_uint_eq(rx.found_n, 2);
  ck_assert(rx.found[0].header_bad && rx.found[0].holes == 1);
}
END_TEST

START_TEST(several_holes_in_several_segments_are_all_found_and_filled) {
  build(300);
  for (uint64_t seq = 1; seq <= 3; seq++)
    for (unsigned nth = 3; nth < 60; nth += 11) {
      struct place b = nth_of(seq, nth);
      flip(b.path, b.off + 130);
    }
  find_damage();
  ck_assert_uint_eq(rx.found_n, 3);
  for (unsigned i = 0; i < 3; i++) ck_assert_uint_eq(rx.found[i].holes, 6);
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(zeroed_sectors_over_many_blocks_marks_and_an_epoch_record_are_filled) {
  build(300);
  static const uint8_t zeros[20480];
  struct place b = block_of(45); /* the epoch record stands behind LSN 50 */
  poke(b.path, b.off / 512 * 512, zeros, sizeof zeros);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_uint_eq(rx.found[0].holes, 1);
  ck_assert_uint_le(rx.found[0].hole[0].from.lsn, 44);
  ck_assert_uint_gt(rx.found[0].hole[0].last, 55);
  rebuild_all();
  assert_blocks(false);
}
END_TEST

START_TEST(an_epoch_record_alone_is_put_back) {
  build(300);
  struct place b = place((struct place){.lsn = 101, .epoch = true});
  flip(b.path, b.off + 30);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_uint_eq(rx.found[0].hole[0].from.lsn, 100);
  ck_assert_uint_eq(rx.found[0].hole[0].last, 100);
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(a_lost_mark_needs_no_peer) {
  build(300);
  struct place b = block_of(10);
  uint8_t magic[4];
  uint64_t off = b.off + b.total;
  peek(fx.dir, b.name, off, magic, 4);
  ck_assert_uint_eq(get_u32(magic), WAL_MARK_MAGIC);
  flip(b.path, off + 20);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_uint_eq(rx.found[0].hole[0].end, off + WAL_MARK_BYTES);
  wal_close(rx.peer);
  rx.peer = NULL;
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(the_end_of_an_old_segment_is_filled_up_to_where_the_next_one_starts) {
  build(300);
  struct place b = nth_of(2, 60);
  static const uint8_t zeros[65536];
  poke(b.path, b.off, zeros, 65536 - b.off);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_uint_eq(rx.found[0].hole[0].end, UINT64_MAX);
  rebuild_all();
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 300);
  struct wal_pos from = fx.options.base;
  struct wal_block *b1[64];
  for (size_t n; (n = ask(fx.w, &from, UINT64_MAX, b1, 64)) > 0;) {
    ck_assert_uint_ne(n, SIZE_MAX);
    from = (struct wal_pos){block_last_lsn(&b1[n - 1]->h), b1[n - 1]->h.epoch, b1[n - 1]->h.chain};
    while (n) wal_block_unref(b1[--n]);
  }
  ck_assert_uint_eq(from.lsn, 300);
}
END_TEST

START_TEST(a_file_that_was_cut_short_is_whole_again) {
  build(300);
  struct place b = nth_of(2, 30);
  char path[600];
  snprintf(path, sizeof path, "%s/%s", fx.dir, b.name);
  ck_assert_int_eq(truncate(path, (off_t)b.off + 40), 0);
  rebuild_all();
  struct stat st;
  ck_assert_int_eq(stat(path, &st), 0);
  ck_assert_int_eq(st.st_size, 65536);
  open_wal();
}
END_TEST

START_TEST(a_sector_that_went_astray_is_not_taken_for_what_belongs_there) {
  build(300);
  struct place later = nth_of(2, 50), here = nth_of(2, 21), earlier = nth_of(2, 5);
  uint8_t block[2048];
  peek(rx.good_dir, later.name, later.off, block, later.total);
  poke(here.path, here.off, block, later.total); /* whole and valid, but of a later LSN */
  struct place other = nth_of(3, 20);
  peek(rx.good_dir, earlier.name, earlier.off, block, earlier.total);
  poke(other.path, other.off, block, earlier.total); /* of an earlier one */
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(a_stray_copy_inside_a_hole_does_not_move_what_survived) {
  build(300);
  struct place from = nth_of(2, 22), copied = nth_of(2, 24), upto = nth_of(2, 27);
  static const uint8_t zeros[8192];
  uint8_t block[2048];
  peek(rx.good_dir, copied.name, copied.off, block, copied.total);
  poke(from.path, from.off, zeros, upto.off - from.off);
  poke(from.path, copied.off + 200, block, copied.total); /* it would follow, but not there */
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(a_torn_tail_that_holds_the_image_of_a_log_is_no_damage) {
  open_wal();
  for (unsigned i = 0; i < 400; i++) { /* until segments are made of recycled files */
    add_block(600, i, 1);
    if (i % 50 == 49) ck_assert_int_eq(wal_trim(fx.w, i, NULL), DW_OK);
  }
  struct block_header like = {.commit_count = 1, .need = {1, 2, 2, false, 0, 0}, .wall_ns = 1, .origin_id = 1};
  struct wal_block *inner, *outer;
  uint8_t payload[4096], junk[900] = {5};
  struct hash128 chain = {{1}};
  ck_assert_int_eq(wal_block_create(&like, junk, sizeof junk, 0, &inner), DW_OK);
  inner->h.epoch = 1;
  inner->h.first_lsn = 403;
  block_header_seal(&inner->h, &chain, inner->bytes);
  memset(payload, 7, sizeof payload);
  memcpy(payload + 64, inner->bytes, block_total_bytes(&inner->h));
  ck_assert_int_eq(wal_block_create(&like, payload, sizeof payload, 0, &outer), DW_OK);
  ck_assert_int_eq(wal_append(fx.w, &outer, 1, 1, 0), DW_OK);
  wal_block_unref(inner);
  wal_block_unref(outer);
  run("cp -a %s %s", fx.dir, rx.good_dir); /* as a killed process leaves it: no mark behind the last block */
  ck_assert_int_eq(wal_close(fx.w), DW_OK);
  fx.w = NULL;
  struct place b = block_of(401);
  ck_assert_int_eq(env_remove_tree(env_posix(), fx.dir), DW_OK);
  run("cp -a %s %s", rx.good_dir, fx.dir);
  flip(b.path, b.off + 50); /* of its header: nothing tells that what follows is its payload */
  find_damage();
  ck_assert_uint_eq(rx.found_n, 0);
  open_wal();
  ck_assert_int_eq(fx.rec.which, WAL_REC_TORN); /* recovery says the same */
}
END_TEST

START_TEST(blocks_in_a_users_value_are_not_taken_for_frames) {
  /* A value that holds the bytes of a valid block with an LSN a little ahead; then its own block's header rots. */
  open_wal();
  for (unsigned i = 0; i < 20; i++) add_block(600, i, 1);
  struct block_header like = {.commit_count = 1, .need = {1, 2, 2, false, 0, 0}, .wall_ns = 1, .origin_id = 1};
  struct wal_block *inner, *outer;
  uint8_t payload[4096], junk[900];
  uint32_t x = 5;
  for (size_t i = 0; i < sizeof junk; i++) junk[i] = (uint8_t)(x = x * 1664525u + 1013904223u, x >> 24);
  ck_assert_int_eq(wal_block_create(&like, junk, sizeof junk, 0, &inner), DW_OK);
  struct hash128 chain = {{1}};
  inner->h.epoch = 1;
  inner->h.first_lsn = 23;
  block_header_seal(&inner->h, &chain, inner->bytes);
  memset(payload, 7, sizeof payload);
  memcpy(payload + 64, inner->bytes, block_total_bytes(&inner->h));
  ck_assert_int_eq(wal_block_create(&like, payload, sizeof payload, 0, &outer), DW_OK);
  ck_assert_int_eq(wal_append(fx.w, &outer, 1, 1, 0), DW_OK);
  wal_block_unref(inner);
  wal_block_unref(outer);
  for (unsigned i = 0; i < 100; i++) add_block(600, i, 1);
  wal_close(fx.w);
  fx.w = NULL;
  run("cp -a %s %s", fx.dir, rx.peer_dir);
  run("cp -a %s %s", fx.dir, rx.good_dir);
  open_at(rx.peer_dir, &rx.peer);
  struct place b = block_of(21);
  flip(b.path, b.off + 30);
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(a_segment_header_is_rebuilt_from_the_name_and_the_segment_before) {
  build(300);
  for (uint64_t seq = 1; seq <= 3; seq++) {
    struct place b = nth_of(seq, 0);
    static const uint8_t zeros[512];
    poke(b.path, 0, zeros, sizeof zeros);
    find_damage();
    ck_assert_uint_eq(rx.found_n, 1);
    ck_assert(rx.found[0].header_bad);
    ck_assert_str_eq(rx.found[0].hopeless, "");
    ck_assert_uint_eq(rx.found[0].holes, 0);
    rebuild_all();
    assert_whole();
  }
  assert_opens_whole();
}
END_TEST

START_TEST(header_and_blocks_of_one_segment_and_of_the_newest_one) {
  build(300);
  struct place b = nth_of(2, 0), c = nth_of(2, 40);
  flip(b.path, 17);
  flip(b.path, b.off + 100);
  flip(c.path, c.off + 100);
  struct place newest = block_of(300), before = block_of(295);
  flip(newest.path, 4000); /* a reserved byte */
  flip(before.path, before.off + 10);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 2);
  ck_assert(rx.found[1].newest && rx.found[1].header_bad);
  rebuild_all();
  assert_opens_whole();
}
END_TEST

START_TEST(a_hole_in_the_newest_segment_is_damage_a_torn_tail_is_not) {
  build(300);
  struct place b = block_of(290), last = block_of(300);
  ck_assert_str_eq(b.name, last.name);
  flip(b.path, b.off + 200);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert(rx.found[0].newest && !rx.found[0].end_known);
  struct wal *fails = NULL;
  ck_assert_int_eq(wal_open(fx.dir, &fx.options, &fx.rec, &fails), DW_CORRUPT);
  ck_assert_int_eq(fx.rec.which, WAL_REC_CORRUPT);
  rebuild_all();
  assert_whole();
  /* Marks and last block torn off: the finder leaves it to recovery. */
  static const uint8_t zeros[65536];
  poke(last.path, last.off + 64, zeros, 65536 - last.off - 64);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 0);
  /* Unless the store is known to hold it. */
  struct wal_stat st;
  wal_stat(rx.peer, &st);
  struct wal_find f = {.env = fx.options.env, .dir = fx.dir, .reach = st.end, .on_damage = on_damage};
  ck_assert_int_eq(wal_find_damage(&f), DW_OK);
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert(rx.found[0].end_known);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_OK);
  open_wal();
  assert_blocks(false);
}
END_TEST

START_TEST(sectors_that_cannot_be_read_are_put_back_like_rotten_ones) {
  build(300);
  struct place b = nth_of(2, 21);
  char name[600];
  snprintf(name, sizeof name, "log/%s", b.name);
  fault_env_bad_sector(fx.faults, name, b.off / 512 * 512, b.off / 512 * 512 + 512);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_uint_le(rx.found[0].hole[0].off, b.off);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_OK);
  fault_env_bad_sector(fx.faults, NULL, 0, 0);   /* the new file has other sectors */
  assert_blocks(false);                          /* a page of it was unreadable, marks included */
  fault_env_bad_sector(fx.faults, name, 0, 512); /* the header's */
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert(rx.found[0].header_bad);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_OK);
  fault_env_bad_sector(fx.faults, NULL, 0, 0);
  open_wal();
  assert_blocks(false);
}
END_TEST

int main(void) {
  Suite *s = suite_create("repair");
  TCase *t = tcase_create("repair");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, repair_fixture_start, repair_fixture_end);
  tcase_add_test(t, an_undamaged_log_has_no_damage);
  tcase_add_test(t, a_flipped_bit_anywhere_in_a_block_is_one_hole_and_is_put_back_as_it_was);
  tcase_add_test(t, what_recovery_has_to_read_is_looked_at_and_older_segments_are_not);
  tcase_add_test(t, several_holes_in_several_segments_are_all_found_and_filled);
  tcase_add_test(t, zeroed_sectors_over_many_blocks_marks_and_an_epoch_record_are_filled);
  tcase_add_test(t, an_epoch_record_alone_is_put_back);
  tcase_add_test(t, a_lost_mark_needs_no_peer);
  tcase_add_test(t, the_end_of_an_old_segment_is_filled_up_to_where_the_next_one_starts);
  tcase_add_test(t, a_file_that_was_cut_short_is_whole_again);
  tcase_add_test(t, a_sector_that_went_astray_is_not_taken_for_what_belongs_there);
  tcase_add_test(t, a_stray_copy_inside_a_hole_does_not_move_what_survived);
  tcase_add_test(t, a_torn_tail_that_holds_the_image_of_a_log_is_no_damage);
  tcase_add_test(t, blocks_in_a_users_value_are_not_taken_for_frames);
  tcase_add_test(t, a_segment_header_is_rebuilt_from_the_name_and_the_segment_before);
  tcase_add_test(t, header_and_blocks_of_one_segment_and_of_the_newest_one);
  tcase_add_test(t, a_hole_in_the_newest_segment_is_damage_a_torn_tail_is_not);
  tcase_add_test(t, sectors_that_cannot_be_read_are_put_back_like_rotten_ones);
  suite_add_tcase(s, t);
  return check_main(s);
}
