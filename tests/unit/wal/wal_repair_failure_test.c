/* What is left of a log whose repair is refused, fails at any step, or is a rehearsal? The files as they were. */
#include "tests/support/check_main.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/fixtures/repair_fixture.h"

START_TEST(what_cannot_be_known_is_refused_and_said) {
  build(300);
  struct place a = nth_of(2, 70), b = nth_of(3, 0);
  static const uint8_t zeros[65536];
  poke(a.path, a.off, zeros, 65536 - a.off); /* the end of one segment and the header of the next */
  flip(b.path, 17);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 2);
  ck_assert_str_ne(rx.found[0].hopeless, "");
  ck_assert_str_ne(rx.found[1].hopeless, "");
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_CORRUPT);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[1], NULL, 3), DW_CORRUPT);
}
END_TEST

START_TEST(the_first_header_of_a_trimmed_log_is_refused) {
  build(300);
  struct place a = nth_of(1, 0), b = nth_of(2, 0);
  char path[600];
  snprintf(path, sizeof path, "%s/%s", fx.dir, a.name);
  ck_assert_int_eq(unlink(path), 0);
  flip(b.path, 17);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  ck_assert_ptr_nonnull(strstr(rx.found[0].hopeless, "there is no previous segment"));
}
END_TEST

START_TEST(a_peer_with_another_history_or_without_the_blocks_puts_nothing_back) {
  build(300);
  struct place b = nth_of(2, 21), damaged[] = {b, nth_of(2, 22), nth_of(2, 23)};
  for (int i = 0; i < 3; i++) flip(damaged[i].path, damaged[i].off + 140);
  char before[300];
  snprintf(before, sizeof before, "%s.before", fx.dir);
  run("cp -a %s %s", fx.dir, before);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  /* Equal up to LSN b - 1, other commits from there on. */
  wal_close(rx.peer);
  rx.peer = NULL;
  run("rm -rf %s; mkdir %s", rx.peer_dir, rx.peer_dir);
  struct wal *good;
  open_at(rx.good_dir, &good);
  open_at(rx.peer_dir, &rx.peer);
  struct wal_pos from = fx.options.base;
  struct wal_block *blocks[1];
  while (from.lsn < b.found - 1 && ask(good, &from, b.found - 1, blocks, 1) == 1) {
    from = (struct wal_pos){block_last_lsn(&blocks[0]->h), blocks[0]->h.epoch, blocks[0]->h.chain};
    ck_assert_int_eq(wal_append_sealed(rx.peer, blocks, 1), DW_OK);
    wal_block_unref(blocks[0]);
  }
  wal_close(good);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_DIVERGED); /* it ends where the hole begins */
  struct wal *keep = fx.w;
  fx.w = rx.peer;
  for (unsigned i = 0; i < 200; i++) add_block(616, 1000 + i, 9);
  fx.w = keep;
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_DIVERGED);
  run("diff -r %s %s", fx.dir, before);
}
END_TEST

START_TEST(a_block_that_does_not_continue_or_is_forged_is_refused) {
  build(300);
  struct place b = nth_of(2, 21);
  flip(b.path, b.off + 140);
  find_damage();
  struct wal_repair *r;
  struct wal_pos from;
  dw_lsn upto;
  struct wal_block *blocks[64];
  for (int kind = 0; kind < 3; kind++) {
    ck_assert_int_eq(wal_repair_start(fx.options.env, fx.dir, &rx.found[0], NULL, false, &r), DW_OK);
    ck_assert_int_eq(wal_repair_need(r, &from, &upto), DW_OK);
    ck_assert_uint_eq(ask(rx.peer, &from, UINT64_MAX, blocks, 2), 2);
    if (kind == 1) blocks[0]->bytes[WAL_BLOCK_HEADER_BYTES + 5] ^= 1; /* payload, after parsing */
    if (kind == 2) blocks[0]->bytes[40] ^= 1;                         /* commit_lsn in the header */
    int rc = wal_repair_give(r, kind == 0 ? blocks + 1 : blocks, 1);
    ck_assert(rc == DW_DIVERGED || rc == DW_CORRUPT);
    wal_block_unref(blocks[0]);
    wal_block_unref(blocks[1]);
    wal_repair_free(r);
    wal_close(rx.peer); /* its cache holds the forged block */
    open_at(rx.peer_dir, &rx.peer);
  }
}
END_TEST

START_TEST(a_rehearsal_writes_nothing) {
  build(300);
  struct place b = nth_of(2, 21);
  flip(b.path, b.off + 140);
  find_damage();
  char before[300];
  snprintf(before, sizeof before, "%s.before", fx.dir);
  run("cp -a %s %s", fx.dir, before);
  struct wal_repair *r;
  struct wal_pos from;
  dw_lsn upto;
  struct wal_block *blocks[64];
  ck_assert_int_eq(wal_repair_start(fx.options.env, fx.dir, &rx.found[0], NULL, true, &r), DW_OK);
  ck_assert_int_eq(wal_repair_need(r, &from, &upto), DW_OK);
  size_t n = ask(rx.peer, &from, upto, blocks, 64);
  ck_assert_int_eq(wal_repair_give(r, blocks, n), DW_OK);
  while (n) wal_block_unref(blocks[--n]);
  ck_assert_int_eq(wal_repair_need(r, &from, &upto), DW_NOT_FOUND);
  ck_assert_int_eq(wal_repair_finish(r), DW_OK);
  run("diff -r %s %s", fx.dir, before); /* not even for a while */
  wal_repair_free(r);
  run("diff -r %s %s", fx.dir, before);
}
END_TEST

static void put_back(const char *damaged) {
  ck_assert_int_eq(env_remove_tree(env_posix(), fx.dir), DW_OK);
  run("cp -a %s %s", damaged, fx.dir);
}

START_TEST(each_step_of_a_repair_may_fail_and_leaves_the_old_file_or_the_new_one) {
  build(200);
  struct place b = nth_of(1, 20);
  flip(b.path, b.off + 140);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  char damaged[300];
  snprintf(damaged, sizeof damaged, "%s.damaged", fx.dir);
  run("cp -a %s %s", fx.dir, damaged);
  unsigned failures[FAULT_OPS] = {0}, replaced[FAULT_OPS] = {0};
  for (int op = 0; op < FAULT_OPS; op++) {
    for (unsigned nth = 1;; nth++) {
      fault_env_only(fx.faults, "/log");
      fault_env_fail(fx.faults, (enum fault_op)op, nth, DW_IO, true); /* sticky: as if the process had died there */
      int rc = rebuild_with(rx.peer, &rx.found[0], NULL, 3);
      fault_env_fail(fx.faults, (enum fault_op)op, 0, DW_OK, false);
      fault_env_only(fx.faults, NULL);
      if (rc == DW_OK) break;
      failures[op]++;
      if (same_file(b.name)) {
        replaced[op]++;
      } else {
        char cmd[2600];
        snprintf(cmd, sizeof cmd, "cmp -s %s/%s %s/%s", fx.dir, b.name, damaged, b.name);
        ck_assert_int_eq(system(cmd), 0);
      }
      put_back(damaged);
    }
    ck_assert(same_file(b.name));
    put_back(damaged);
  }
  const struct {
    enum fault_op op;
    unsigned least;
  } steps[] = {{FAULT_OPEN, 2},      {FAULT_PREAD, 1},  {FAULT_ALLOCATE, 1}, {FAULT_PWRITEV, 2},
               {FAULT_FDATASYNC, 1}, {FAULT_RENAME, 1}, {FAULT_SYNC_DIR, 1}};
  for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
    ck_assert_uint_ge(failures[steps[i].op], steps[i].least);
    /* Only once the name is changed may the new file be there. */
    ck_assert_uint_eq(replaced[steps[i].op], steps[i].op == FAULT_SYNC_DIR ? 1 : 0);
  }
}
END_TEST

START_TEST(a_half_made_file_is_gone_after_the_next_opening) {
  build(100);
  char path[600];
  snprintf(path, sizeof path, "%s/repair.tmp", fx.dir);
  FILE *f = fopen(path, "w");
  fputs("half", f);
  fclose(f);
  assert_opens_whole();
  ck_assert_int_ne(access(path, F_OK), 0);
}
END_TEST

START_TEST(an_unreadable_end_of_the_log_is_never_taken_for_its_end) {
  build(300);
  struct place b = block_of(290), last = block_of(300);
  char name[600];
  snprintf(name, sizeof name, "log/%s", b.name);
  static const uint8_t zeros[65536];
  poke(last.path, last.off + last.total, zeros, 65536 - last.off - last.total); /* no mark behind the last block */
  flip(b.path, b.off + 200);
  find_damage();
  ck_assert_uint_eq(rx.found_n, 1);
  fault_env_bad_sector(fx.faults, name, last.off + 512, last.off + 520);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_IO);
  fault_env_bad_sector(fx.faults, NULL, 0, 0);
  ck_assert_int_eq(rebuild_with(rx.peer, &rx.found[0], NULL, 3), DW_OK);
  open_wal();
  ck_assert_uint_eq(fx.rec.end.lsn, 300);
}
END_TEST

int main(void) {
  Suite *s = suite_create("repair_failure");
  TCase *t = tcase_create("repair_failure");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, repair_fixture_start, repair_fixture_end);
  tcase_add_test(t, what_cannot_be_known_is_refused_and_said);
  tcase_add_test(t, the_first_header_of_a_trimmed_log_is_refused);
  tcase_add_test(t, a_peer_with_another_history_or_without_the_blocks_puts_nothing_back);
  tcase_add_test(t, a_block_that_does_not_continue_or_is_forged_is_refused);
  tcase_add_test(t, a_rehearsal_writes_nothing);
  tcase_add_test(t, each_step_of_a_repair_may_fail_and_leaves_the_old_file_or_the_new_one);
  tcase_add_test(t, a_half_made_file_is_gone_after_the_next_opening);
  tcase_add_test(t, an_unreadable_end_of_the_log_is_never_taken_for_its_end);
  suite_add_tcase(s, t);
  return check_main(s);
}
