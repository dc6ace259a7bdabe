/* Can a log be looked through and repaired while it is read, written, trimmed and cut? */
#include "tests/support/check_main.h"

#include <pthread.h>
#include <stdatomic.h>

#include "tests/support/fixtures/repair_fixture.h"

/* One whole pass; returns how many segments were damaged, *last one of them. */
static unsigned scrub(uint64_t budget, uint64_t *bytes, uint64_t *last) {
  struct wal_scrub *s;
  unsigned bad = 0;
  ck_assert_int_eq(wal_scrub_open(fx.w, &s), DW_OK);
  *bytes = 0;
  for (int rounds = 0;; rounds++) {
    uint64_t n, seq;
    ck_assert_int_lt(rounds, 100000);
    int rc = wal_scrub_next(s, budget, &n, &seq);
    *bytes += n;
    if (rc == DW_NOT_FOUND) break;
    ck_assert(rc == DW_OK || rc == DW_CORRUPT);
    if (rc == DW_CORRUPT) bad++, *last = seq;
  }
  ck_assert_uint_le(*bytes, wal_scrub_total(s));
  wal_scrub_close(s);
  return bad;
}

START_TEST(a_scrub_of_a_log_in_use_finds_damage_and_a_cursor_goes_on_after_the_repair) {
  build(300);
  open_wal();
  uint64_t bytes, seq = 0;
  ck_assert_uint_eq(scrub(4096, &bytes, &seq), 0);
  ck_assert_uint_gt(bytes, 3 * 60000);
  struct place b = nth_of(2, 21), head = nth_of(2, 0);
  struct wal_pos from = fx.options.base;
  struct wal_cursor *c;
  ck_assert_int_eq(wal_cursor_open(fx.w, &from, &c), DW_OK);
  struct wal_block *block;
  flip(b.path, b.off + 140);
  flip(b.path, 17); /* the header, too: it is known from memory */
  int rc;
  while ((rc = wal_cursor_next(c, UINT64_MAX, &block)) == DW_OK) wal_block_unref(block);
  ck_assert_int_eq(rc, DW_CORRUPT);
  ck_assert_uint_eq(wal_cursor_pos(c).lsn, b.found - 1);
  ck_assert_uint_eq(wal_met_damage(fx.w), 2);
  ck_assert_uint_eq(scrub(100000, &bytes, &seq), 1);
  ck_assert_uint_eq(seq, 2);
  struct wal_damage d;
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert(d.header_bad);
  ck_assert_uint_eq(d.holes, 1);
  ck_assert_int_eq(wal_check_segment(fx.w, 1, &d), DW_OK);
  ck_assert_int_eq(wal_check_segment(fx.w, 999, &d), DW_NOT_FOUND);
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert_int_eq(rebuild_with(rx.peer, &d, fx.w, 3), DW_OK);
  ck_assert_uint_eq(wal_met_damage(fx.w), 0);
  dw_lsn next = b.found;
  while ((rc = wal_cursor_next(c, UINT64_MAX, &block)) == DW_OK) {
    ck_assert_uint_eq(block->h.first_lsn, block->h.kind == BLOCK_EPOCH ? next : next++);
    wal_block_unref(block);
  }
  ck_assert_int_eq(rc, DW_NOT_FOUND);
  ck_assert_uint_eq(next, 301);
  wal_cursor_close(c);
  ck_assert_uint_eq(scrub(100000, &bytes, &seq), 0);
  ck_assert(same_file(head.name));
}
END_TEST

START_TEST(a_cursor_inside_a_rebuilt_segment_keeps_its_place_although_frames_moved) {
  build(300);
  open_wal();
  struct place b = nth_of(2, 10);
  struct wal_pos from = fx.options.base;
  struct wal_cursor *c;
  ck_assert_int_eq(wal_cursor_open(fx.w, &from, &c), DW_OK);
  struct wal_block *block;
  while (wal_cursor_pos(c).lsn < b.found + 30) {
    ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &block), DW_OK);
    wal_block_unref(block);
  }
  static const uint8_t zeros[65536];
  poke(b.path, b.off, zeros, 65536 - b.off); /* marks are lost: what comes back stands closer together */
  struct wal_damage d;
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert_int_eq(rebuild_with(rx.peer, &d, fx.w, 3), DW_OK);
  ck_assert(!same_file(b.name));
  ck_assert_uint_eq(wal_cursor_pos(c).lsn, b.found + 30);
  ck_assert_int_eq(wal_cursor_next(c, b.found + 30, &block), DW_NOT_FOUND); /* the limit holds */
  dw_lsn next = b.found + 31;
  int rc;
  while ((rc = wal_cursor_next(c, UINT64_MAX, &block)) == DW_OK) {
    ck_assert_uint_eq(block->h.first_lsn, block->h.kind == BLOCK_EPOCH ? next : next++);
    wal_block_unref(block);
  }
  ck_assert_int_eq(rc, DW_NOT_FOUND);
  ck_assert_uint_eq(next, 301);
  wal_cursor_close(c);
}
END_TEST

/* What is in memory of the segment stands where it was written first. */
START_TEST(a_cursor_that_begins_in_memory_goes_on_in_a_rebuilt_file) {
  fx.options.tail_cache_bytes = 1u << 20;
  open_wal();
  for (unsigned i = 0; i < 300; i++) {
    add_block(600, i, 1);
    if (i % 3 == 2) ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
  }
  run("cp -a %s %s", fx.dir, rx.peer_dir);
  run("cp -a %s %s", fx.dir, rx.good_dir);
  open_at(rx.peer_dir, &rx.peer);
  struct place b = nth_of(2, 10);
  static const uint8_t zeros[65536];
  poke(b.path, b.off, zeros, 65536 - b.off);
  struct wal_damage d;
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert_int_eq(rebuild_with(rx.peer, &d, fx.w, 64), DW_OK);
  struct wal_pos from = fx.options.base;
  struct wal_cursor *c;
  struct wal_block *block;
  ck_assert_int_eq(wal_cursor_open(fx.w, &from, &c), DW_OK);
  dw_lsn next = 1;
  for (int rc; next <= 300; next++) {
    if (next == b.found + 60)
      for (unsigned i = 0; i < 2000; i++) add_block(600, i, 1); /* it is not in memory any more */
    ck_assert_msg((rc = wal_cursor_next(c, UINT64_MAX, &block)) == DW_OK, "LSN %llu: %d", (unsigned long long)next, rc);
    ck_assert_uint_eq(block->h.first_lsn, next);
    wal_block_unref(block);
  }
  wal_cursor_close(c);
}
END_TEST

START_TEST(positions_in_a_rebuilt_segment_are_found_although_frames_moved) {
  fx.options.segment_bytes = 262144;
  build(900);
  open_wal();
  struct wal_pos from = fx.options.base, at = {0};
  struct wal_cursor *c;
  struct wal_block *block;
  struct place b = nth_of(2, 20);
  ck_assert_int_eq(wal_cursor_open(fx.w, &from, &c), DW_OK); /* reads all: now places in the segments are known */
  while (wal_cursor_next(c, UINT64_MAX, &block) == DW_OK) {
    if (wal_cursor_pos(c).lsn == b.found + 250) at = wal_cursor_pos(c);
    wal_block_unref(block);
  }
  wal_cursor_close(c);
  static const uint8_t zeros[262144];
  poke(b.path, b.off, zeros, 262144 - b.off); /* with the marks */
  struct wal_damage d;
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert_int_eq(rebuild_with(rx.peer, &d, fx.w, 64), DW_OK);
  int rc = wal_cursor_open(fx.w, &at, &c);
  ck_assert_msg(rc == DW_OK, "%d", rc);
  ck_assert_int_eq(wal_cursor_next(c, UINT64_MAX, &block), DW_OK);
  ck_assert_uint_eq(block->h.first_lsn, at.lsn + 1);
  wal_block_unref(block);
  wal_cursor_close(c);
}
END_TEST

START_TEST(a_segment_that_is_trimmed_or_newest_is_left_alone) {
  build(300);
  open_wal();
  struct place b = nth_of(1, 10);
  flip(b.path, b.off + 140);
  struct wal_damage d;
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert_int_eq(wal_check_segment(fx.w, st.segments, &d), DW_STALE);
  struct place last = block_of(295);
  flip(last.path, last.off + 140);
  find_damage();
  ck_assert(rx.found_n == 2 && rx.found[1].newest);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[1], fx.w, 3), DW_STALE);
  flip(last.path, last.off + 140);
  ck_assert_int_eq(wal_check_segment(fx.w, 1, &d), DW_CORRUPT);
  struct wal_repair *r;
  struct wal_pos from;
  dw_lsn upto;
  struct wal_block *blocks[4];
  ck_assert_int_eq(wal_repair_start(fx.options.env, fx.dir, &d, fx.w, false, &r), DW_OK);
  ck_assert_int_eq(wal_repair_need(r, &from, &upto), DW_OK);
  size_t n = ask(rx.peer, &from, upto, blocks, 4);
  ck_assert_int_eq(wal_repair_give(r, blocks, n), DW_OK);
  while (n) wal_block_unref(blocks[--n]);
  dw_lsn oldest;
  ck_assert_int_eq(wal_trim(fx.w, 150, &oldest), DW_OK);
  ck_assert_int_eq(wal_repair_finish(r), DW_STALE);
  wal_repair_free(r);
  uint64_t bytes, seq;
  ck_assert_uint_eq(scrub(4096, &bytes, &seq), 0);
}
END_TEST

/* A peer may have the tail that was cut, and all of it fits: it would take the place of what has been written since. */
START_TEST(damage_in_a_tail_that_is_cut_meanwhile_is_not_repaired) {
  build(300);
  open_wal();
  struct place b = nth_of(2, 40);
  flip(b.path, b.off + 140);
  struct wal_damage d;
  struct wal_repair *r;
  struct wal_pos at, from;
  dw_lsn upto;
  struct wal_block *blocks[64];
  ck_assert_int_eq(wal_check_segment(fx.w, 2, &d), DW_CORRUPT);
  ck_assert_int_eq(wal_boundary_at_most(fx.w, UINT64_MAX, b.found - 10, &at), DW_OK);
  ck_assert_int_eq(wal_truncate(fx.w, &at), DW_OK);
  ck_assert_int_eq(wal_repair_start(fx.options.env, fx.dir, &d, fx.w, false, &r), DW_OK);
  while (wal_repair_need(r, &from, &upto) == DW_OK) {
    size_t n = ask(rx.peer, &from, upto, blocks, 64);
    ck_assert_int_eq(wal_repair_give(r, blocks, n), DW_OK);
    while (n) wal_block_unref(blocks[--n]);
  }
  for (unsigned i = 0; i < 200; i++) add_block(700, i, 99); /* another tail, over several segments */
  struct wal_stat st;
  wal_stat(fx.w, &st);
  ck_assert_int_eq(wal_repair_finish(r), DW_STALE);
  wal_repair_free(r);
  uint64_t bytes, seq;
  ck_assert_uint_eq(scrub(4096, &bytes, &seq), 0);
  ck_assert_uint_eq(st.end.lsn, at.lsn + 200);
}
END_TEST

static atomic_bool stop;
static atomic_uint rounds;

/* From the beginning to the end, again and again. Damage may be met before it is repaired, nothing else. */
static void *read_on(void *arg) {
  (void)arg;
  while (!atomic_load(&stop)) {
    struct wal_cursor *c;
    struct wal_block *b;
    ck_assert_int_eq(wal_cursor_open(fx.w, &fx.options.base, &c), DW_OK);
    dw_lsn next = 1;
    int rc;
    while ((rc = wal_cursor_next(c, UINT64_MAX, &b)) == DW_OK || (rc == DW_CORRUPT && !atomic_load(&stop))) {
      if (rc == DW_CORRUPT) continue; /* the same place again, until it is whole */
      ck_assert_uint_eq(b->h.first_lsn, b->h.kind == BLOCK_EPOCH ? next : next++);
      wal_block_unref(b);
    }
    ck_assert(rc == DW_NOT_FOUND || rc == DW_CORRUPT);
    wal_cursor_close(c);
    atomic_fetch_add(&rounds, 1);
  }
  return NULL;
}

static void *append_on(void *arg) {
  (void)arg;
  for (unsigned i = 0; !atomic_load(&stop); i++) {
    add_block(700, i, 20);
    if (i % 8 == 0) ck_assert_int_eq(wal_sync(fx.w, NULL), DW_OK);
  }
  return NULL;
}

START_TEST(readers_and_an_appender_live_with_repairs) {
  build(300);
  open_wal();
  pthread_t t[3];
  atomic_store(&stop, false);
  atomic_store(&rounds, 0);
  pthread_create(&t[0], NULL, append_on, NULL);
  pthread_create(&t[1], NULL, read_on, NULL);
  pthread_create(&t[2], NULL, read_on, NULL);
  for (unsigned i = 0; i < 60 || atomic_load(&rounds) < 4; i++) {
    struct place b = nth_of(1 + i % 3, 1 + i * 7 % 60);
    struct wal_damage d;
    flip(b.path, b.off + 1 + i % 100);
    ck_assert_int_eq(wal_check_segment(fx.w, b.seq, &d), DW_CORRUPT);
    int rc = rebuild_with(rx.peer, &d, fx.w, 1 + i % 5);
    char why[400];
    dw_error_copy(why, sizeof why);
    ck_assert_msg(rc == DW_OK, "%d %s", rc, why);
  }
  atomic_store(&stop, true);
  for (int i = 0; i < 3; i++) pthread_join(t[i], NULL);
}
END_TEST

int main(void) {
  Suite *s = suite_create("repair_in_use");
  TCase *t = tcase_create("repair_in_use");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, repair_fixture_start, repair_fixture_end);
  tcase_add_test(t, a_scrub_of_a_log_in_use_finds_damage_and_a_cursor_goes_on_after_the_repair);
  tcase_add_test(t, a_cursor_inside_a_rebuilt_segment_keeps_its_place_although_frames_moved);
  tcase_add_test(t, positions_in_a_rebuilt_segment_are_found_although_frames_moved);
  tcase_add_test(t, a_segment_that_is_trimmed_or_newest_is_left_alone);
  tcase_add_test(t, damage_in_a_tail_that_is_cut_meanwhile_is_not_repaired);
  tcase_add_test(t, readers_and_an_appender_live_with_repairs);
  tcase_add_test(t, a_cursor_that_begins_in_memory_goes_on_in_a_rebuilt_file);
  suite_add_tcase(s, t);
  return check_main(s);
}
