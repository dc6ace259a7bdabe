/* Tests delayed followers: first the policy alone, then an engine without threads whose clock the test controls. */
#include <stdio.h>
#include <string.h>

#include "engine/apply/delay.h"
#include "engine/apply/delay_file.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/role_fixture.h"
#include "wal/base/bytes.h"

#define S 1000000000ull
#define HOUR (3600 * S)
#define T0 (1800000000 * S)

#define SAYS(text) ck_assert_msg(strstr(dw_last_error(), text), "%s", dw_last_error())

/* ---- the rule -------------------------------------------------------------------------------- */

static enum delay_verdict judge(const struct delay *d, dw_lsn first, dw_lsn last, uint64_t time) {
  return delay_check_block(d, &(struct delay_block){first, last, time});
}

START_TEST(a_block_waits_for_the_delay_to_the_nanosecond) {
  struct delay d = {.delay_ns = HOUR};
  ck_assert_int_eq(judge(&d, 1, 1, 0), DELAY_WAIT); /* no time is known */
  delay_tick(&d, T0 + HOUR - 1, 0, 1);
  ck_assert_int_eq(judge(&d, 1, 1, T0), DELAY_WAIT);
  delay_tick(&d, T0 + HOUR, 0, 2);
  ck_assert_int_eq(judge(&d, 1, 1, T0), DELAY_WHOLE);
}
END_TEST

START_TEST(one_wall_clock_alone_ends_no_delay) {
  struct delay d = {.delay_ns = HOUR};
  delay_tick(&d, T0, T0 + 100 * HOUR, S);
  ck_assert_int_eq(judge(&d, 1, 1, T0), DELAY_WAIT);
  delay_heard(&d, T0 + 100 * HOUR, S);
  delay_tick(&d, T0, T0 + S, S);
  ck_assert_int_eq(judge(&d, 1, 1, T0), DELAY_WAIT);
  delay_heard(&d, T0 + HOUR - S, S);
  delay_tick(&d, T0, T0 + 100 * HOUR, 2 * S);
  ck_assert_int_eq(judge(&d, 1, 1, T0), DELAY_WHOLE);
  ck_assert_int_eq(judge(&d, 2, 2, T0 + 1), DELAY_WAIT);
}
END_TEST

START_TEST(after_a_checkpoint_a_time_that_it_may_have_passed_is_too_late) {
  struct delay d = {.delay_ns = HOUR};
  dw_hold hold;
  delay_replaced(&d, 50, T0, T0 + 10 * S);
  delay_tick(&d, T0 + 60 * S, 0, 1);
  ck_assert_uint_eq(delay_short_ns(&d), HOUR - 60 * S);
  ck_assert_int_eq(delay_check_hold(&d, &(dw_hold){DW_HOLD_TIME, 0, T0 + 9 * S}, &hold), DW_STALE);
  SAYS("from a checkpoint taken no later than");
  ck_assert_int_eq(delay_check_hold(&d, &(dw_hold){DW_HOLD_TIME, 0, T0 + 10 * S}, &hold), DW_OK);
  ck_assert_int_eq(delay_check_hold(&d, &(dw_hold){(dw_hold_kind)9, 0, 0}, &hold), DW_INVALID);
}
END_TEST

START_TEST(the_note_has_these_bytes) {
  static const uint8_t head[32] = {'D', 'W', 'D', 'E', 'L', 'A', 'Y', '\n', 1,    0,    0,    0, 1, 1, 0, 0,
                                   7,   1,   0,   0,   0,   0,   0,   0,    0x80, 0xee, 0x36, 0, 0, 0, 0, 0};
  uint8_t bytes[DELAY_FILE_BYTES];
  struct delay_file note;
  delay_file_encode(&(struct delay_file){3600000, {DW_HOLD_LSN, 1, 263}}, bytes);
  ck_assert_mem_eq(bytes, head, sizeof head);
  ck_assert_int_eq(delay_file_decode(bytes, sizeof bytes, &note), DW_OK);
  bytes[8] = 2;
  ck_assert_int_eq(delay_file_decode(bytes, sizeof bytes, &note), DW_CORRUPT);
  put_u64(bytes + 32, hash64(bytes, 32));
  ck_assert_int_eq(delay_file_decode(bytes, sizeof bytes, &note), DW_UNSUPPORTED);
}
END_TEST

/* ---- in an engine ---------------------------------------------------------------------------- */

static struct wal_pos end;

static void settle(void) {
  while (engine_step(e)) {
  }
}

static void pass(uint64_t ns) {
  fault_env_advance(faults, ns);
  settle();
}

static void append(const struct block_header *like, const void *payload, size_t n) {
  struct wal_block *b;
  ck_assert_int_eq(wal_block_create(like, payload, n, 0, &b), DW_OK);
  b->h.epoch = 1;
  b->h.first_lsn = end.lsn + 1;
  b->h.commit_lsn = end.lsn;
  block_header_seal(&b->h, &end.chain, b->bytes);
  end = (struct wal_pos){block_last_lsn(&b->h), 1, b->h.chain};
  ck_assert_int_eq(engine_replica_append(e, &b, 1), DW_OK);
  wal_block_unref(b);
}

/* One committed block, with a commit for each letter: a small one puts that key, a capital deletes it. */
static void block(uint64_t time, const char *letters) {
  uint8_t payload[256], *p = payload;
  for (const char *c = letters; *c; c++) {
    const uint8_t puts = *c >= 'a', commit[] = {0, 1, 4 + puts, puts, 2, NS_USER, (uint8_t)(*c | 32), 0};
    p = mempcpy(p, commit, 7u + puts);
  }
  append(&(struct block_header){.commit_count = (uint32_t)strlen(letters),
                                .wall_ns = time,
                                .need = {.mode = DW_ASYNC, .ack = DW_ACK_DURABLE, .durability = DW_DURABILITY_DISK}},
         payload, (size_t)(p - payload));
  engine_replica_commit(e, end.lsn);
  settle();
}

static void shows_in(dw_engine *of, dw_lsn lsn, const char *keys) {
  char seen[32] = "";
  dw_snapshot *at;
  dw_iter *it;
  ck_assert_int_eq(dw_snapshot_create(of, NULL, &at), DW_OK);
  ck_assert_uint_eq(dw_snapshot_lsn(at), lsn);
  ck_assert_int_eq(dw_snapshot_iter(at, NULL, &it), DW_OK);
  size_t n = 0;
  for (dw_iter_seek_first(it); dw_iter_valid(it); dw_iter_next(it)) seen[n++] = *dw_iter_key(it, NULL);
  dw_iter_destroy(it);
  dw_snapshot_destroy(at);
  ck_assert_str_eq(seen, keys);
}

static void shows(dw_lsn lsn, const char *keys) {
  shows_in(e, lsn, keys);
  ck_assert_uint_eq(status().applied_lsn, lsn);
}

static void restart(void) {
  reopen(DW_FOLLOWER);
  settle();
}

static int hold_at(dw_hold_kind kind, uint64_t at) {
  const int rc = dw_hold_at(e, &(dw_hold){.kind = kind, .at = at});
  if (rc == DW_OK) settle();
  return rc;
}

/* LSN 1 and 2 are of T0; 3 to 6, in one block, of a minute later: 5 is the mistake. 7 is another minute later. */
static void setup(void) {
  struct hash128 cluster;
  role_fixture_start();
  config.threads = false;
  config.store = store_rocksdb();
  options.apply_delay_ms = HOUR / 1000000;
  open_node(DW_FOLLOWER);
  memset(&cluster, 7, sizeof cluster);
  ck_assert_int_eq(engine_adopt_cluster(e, &cluster), DW_OK);
  end = wal_genesis(&cluster);
  replica_append(&end, 1, NULL, 0);
  block(T0, "ab");
  block(T0 + 60 * S, "cdAe");
  block(T0 + 120 * S, "f");
}

START_TEST(it_has_the_log_at_once_and_shows_each_block_an_hour_after_its_time) {
  ck_assert_uint_eq(status().commit_lsn, 7);
  ck_assert_uint_eq(status().members[0].priority, 0);
  shows(0, "");
  pass(HOUR - 150 * S);
  shows(0, "");
  pass(45 * S);
  shows(2, "ab");
  ck_assert_uint_eq(dw_now_ms(e), T0 / 1000000);
  pass(60 * S);
  shows(6, "bcde");
  ck_assert_uint_eq(status().delay_short_ms, 0);
}
END_TEST

START_TEST(a_restart_neither_applies_more_nor_shows_less) {
  pass(HOUR - 105 * S);
  restart();
  shows(2, "ab");
  ck_assert_uint_eq(dw_now_ms(e), T0 / 1000000);
  engine_log_time_heard(e, T0 + HOUR + 60 * S, 0);
  settle();
  shows(6, "bcde");
}
END_TEST

START_TEST(bounded_and_strong_reads_are_refused_in_a_sentence) {
  size_t n;
  pass(2 * HOUR);
  for (int i = 0; i < 2; i++) {
    const dw_read_options ro = {.consistency = i ? DW_BOUNDED : DW_STRONG, .max_staleness_ms = UINT64_MAX};
    ck_assert_int_eq(dw_get_into(e, &ro, "b", 1, NULL, 0, &n), DW_STALE);
    SAYS("is a delayed follower (3600 s behind)");
  }
  ck_assert_int_eq(dw_get_into(e, &(dw_read_options){.consistency = DW_SESSION, .min_lsn = 7}, "b", 1, NULL, 0, &n),
                   DW_OK);
  block(T0 + 3 * HOUR, "g");
  ck_assert_int_eq(dw_get_into(e, &(dw_read_options){.consistency = DW_SESSION, .min_lsn = 8}, "b", 1, NULL, 0, &n),
                   DW_STALE);
}
END_TEST

START_TEST(a_hold_inside_a_block_is_exact_also_after_a_restart_and_for_who_reads_beside_it) {
  dw_engine *beside;
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 3), DW_OK);
  ck_assert(!status().hold_reached);
  pass(2 * HOUR);
  shows(3, "abc");
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 4), DW_OK);
  for (int round = 0; round < 2; round++, restart()) {
    shows(4, "abcd");
    ck_assert(status().hold_reached);
    ck_assert_int_eq(dw_open_read_only(dir, NULL, &beside), DW_OK);
    shows_in(beside, 4, "abcd");
    ck_assert_uint_eq(dw_now_ms(beside), (T0 + 60 * S) / 1000000);
    engine_close(beside);
  }
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 3), DW_STALE);
  SAYS("too late to hold at LSN 3: this node has already applied LSN 4, committed at 2027-01-15T08:01:00Z");
  ck_assert_int_eq(dw_hold_at(e, NULL), DW_OK);
  pass(2 * HOUR);
  shows(6, "bcde"); /* whether the last block is committed no primary has said since the restart */
}
END_TEST

START_TEST(a_part_of_a_block_is_neither_cut_nor_handed_on) {
  struct engine_checkpoint copy;
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 4), DW_OK);
  pass(2 * HOUR);
  ck_assert_uint_eq(at(e).touched.lsn, 6);
  ck_assert_int_eq(engine_replica_truncate(e, &(struct engine_parting){.at = at(e).applied}), DW_DIVERGED);
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_STALE);
  SAYS("inside the block of LSN 3 to 6");
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 6), DW_OK);
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
}
END_TEST

START_TEST(a_hold_at_a_time_takes_the_commits_of_that_very_time) {
  ck_assert_int_eq(dw_hold_at(e, &(dw_hold){DW_HOLD_TIME, 1, T0 + 60 * S - 1}), DW_OK);
  settle();
  shows(2, "ab"); /* without the delay */
  ck_assert(status().hold_reached);
  restart();
  ck_assert_int_eq(hold_at(DW_HOLD_TIME, T0 - 1), DW_STALE);
  ck_assert_int_eq(hold_at(DW_HOLD_TIME, T0), DW_OK);
  ck_assert_int_eq(hold_at(DW_HOLD_TIME, T0 + 60 * S), DW_OK);
  shows(2, "ab");
  pass(2 * HOUR);
  shows(6, "bcde");
}
END_TEST

START_TEST(what_is_released_waits_for_its_delay_again) {
  ck_assert_int_eq(dw_hold_at(e, &(dw_hold){DW_HOLD_LSN, 1, 4}), DW_OK);
  settle();
  ck_assert_int_eq(dw_hold_at(e, NULL), DW_OK);
  restart();
  shows(4, "abcd");
  options.apply_delay_ms = 0;
  restart();
  shows(6, "bcde");
  ck_assert_int_eq(hold_at(DW_HOLD_HERE, 0), DW_INVALID);
  SAYS("only a follower with --apply-delay");
}
END_TEST

START_TEST(nothing_but_a_release_ends_a_hold) {
  struct engine_identity id;
  engine_identity(e, &id);
  ck_assert_int_eq(hold_at(DW_HOLD_HERE, 0), DW_OK);
  ck_assert_int_eq(engine_sound(e), DW_INVALID);
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_INVALID);
  SAYS("held at LSN 0");
  ck_assert_int_eq(engine_install(e, &id.cluster_id, &end), DW_UNSUPPORTED);
  close_engine();
  options.role = DW_PRIMARY;
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_INVALID);
  options.role = DW_FOLLOWER;
  options.apply_delay_ms = 0;
  ck_assert_int_eq(engine_open(dir, &options, &config, &e), DW_INVALID);
  SAYS("--release");
  options.apply_delay_ms = 1;
  open_engine();
  pass(HOUR);
  shows(0, "");
}
END_TEST

START_TEST(a_promotion_applies_all_and_a_demotion_brings_the_delay_back) {
  struct delay_file note;
  ck_assert_int_eq(engine_promote(e, promise_self()), DW_OK);
  shows(7, "bcdef");
  ck_assert_int_eq(delay_file_load(env_posix(), dir, &note), DW_NOT_FOUND);
  ck_assert_int_eq(hold_at(DW_HOLD_HERE, 0), DW_INVALID);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  settle();
  ck_assert_int_eq(delay_file_load(env_posix(), dir, &note), DW_OK);
  ck_assert_uint_gt(status().delay_short_ms, 0);
}
END_TEST

START_TEST(a_disk_that_takes_no_note_does_not_let_the_mistake_in) {
  fault_env_only(faults, DELAY_FILE_NAME);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 2), DW_NO_SPACE);
  SAYS("the hold is in effect, but it could not be saved and would not survive a restart");
  pass(2 * HOUR);
  shows(2, "ab");
  fault_env_fail(faults, FAULT_PWRITEV, 0, DW_OK, false);
  settle();
  restart();
  ck_assert_uint_eq(status().hold.at, 2);
}
END_TEST

START_TEST(on_a_full_disk_a_hold_can_be_brought_forward_but_not_put_off) {
  ck_assert_int_eq(hold_at(DW_HOLD_TIME, T0 + HOUR), DW_OK);
  fault_env_only(faults, DELAY_FILE_NAME);
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, true);
  ck_assert_int_eq(hold_at(DW_HOLD_TIME, T0), DW_NO_SPACE);
  ck_assert_uint_eq(status().hold.at, T0);
  ck_assert_int_eq(hold_at(DW_HOLD_HERE, 0), DW_NO_SPACE);
  ck_assert_int_eq(hold_at(DW_HOLD_LSN, 7), DW_NO_SPACE);
  SAYS("cannot save the hold, so it is unchanged");
  pass(2 * HOUR);
  shows(0, "");
}
END_TEST

/* It has shown LSN 7 of a history that ends at 6 for the others, and rejoins by a checkpoint of LSN 2. */
START_TEST(after_a_checkpoint_that_goes_back_nobody_beside_it_reads_as_far_as_it_once_showed) {
  struct engine_checkpoint copy;
  struct engine_identity id;
  struct engine_parted parted;
  char incoming[4096], staged[4200];
  dw_engine *beside;
  pass(HOUR - 105 * S);
  ck_assert_int_eq(engine_checkpoint_create(e, "c", &copy), DW_OK);
  pass(60 * S);
  end = at(e).applied;
  pass(60 * S);
  shows(7, "bcdef");
  ck_assert_int_eq(engine_part(e, &(struct engine_parting){.at = end}, &parted), DW_OK);
  ck_assert_int_eq(engine_incoming(e, incoming, sizeof incoming), DW_OK);
  snprintf(staged, sizeof staged, "%s/store", incoming);
  ck_assert_int_eq(rename(copy.path, staged), 0);
  engine_identity(e, &id);
  ck_assert_int_eq(engine_install(e, &id.cluster_id, &copy.pos), DW_OK);
  ck_assert_int_eq(hold_at(DW_HOLD_HERE, 0), DW_OK);
  block(T0 + HOUR, "g");
  shows(2, "ab");
  ck_assert_int_eq(dw_open_read_only(dir, &options, &beside), DW_OK);
  shows_in(beside, 2, "ab");
  engine_close(beside);
}
END_TEST

int main(void) {
  Suite *s = suite_create("engine_delay");
  TCase *t = tcase_create("rule");
  tcase_add_test(t, a_block_waits_for_the_delay_to_the_nanosecond);
  tcase_add_test(t, one_wall_clock_alone_ends_no_delay);
  tcase_add_test(t, after_a_checkpoint_a_time_that_it_may_have_passed_is_too_late);
  tcase_add_test(t, the_note_has_these_bytes);
  suite_add_tcase(s, t);
  t = tcase_create("engine");
  tcase_add_checked_fixture(t, setup, role_fixture_end);
  tcase_add_test(t, it_has_the_log_at_once_and_shows_each_block_an_hour_after_its_time);
  tcase_add_test(t, a_restart_neither_applies_more_nor_shows_less);
  tcase_add_test(t, bounded_and_strong_reads_are_refused_in_a_sentence);
  tcase_add_test(t, a_hold_inside_a_block_is_exact_also_after_a_restart_and_for_who_reads_beside_it);
  tcase_add_test(t, a_part_of_a_block_is_neither_cut_nor_handed_on);
  tcase_add_test(t, a_hold_at_a_time_takes_the_commits_of_that_very_time);
  tcase_add_test(t, what_is_released_waits_for_its_delay_again);
  tcase_add_test(t, nothing_but_a_release_ends_a_hold);
  tcase_add_test(t, a_promotion_applies_all_and_a_demotion_brings_the_delay_back);
  tcase_add_test(t, a_disk_that_takes_no_note_does_not_let_the_mistake_in);
  tcase_add_test(t, on_a_full_disk_a_hold_can_be_brought_forward_but_not_put_off);
  tcase_add_test(t, after_a_checkpoint_that_goes_back_nobody_beside_it_reads_as_far_as_it_once_showed);
  suite_add_tcase(s, t);
  return check_main(s);
}
