/* Tests block timestamps across restarts, promotions, checkpoints and lost logs. */
#include <stdio.h>
#include <string.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"
#include "wal/base/status.h"

#define SEC 1000000000ull
#define DAY (86400 * SEC)
#define NOW (1790000000ull * SEC)

static struct env_ops ops;
static struct env env = {&ops};
static _Atomic uint64_t wall; /* the maintenance job reads it too */
static char said[2000];

static uint64_t set_wall(struct env *of) {
  (void)of;
  return wall;
}

static void hear(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_WARN) snprintf(said + strlen(said), sizeof said - strlen(said), "%s\n", line);
}

static void setup(void) {
  engine_fixture_start();
  ops = *env_posix()->ops;
  ops.wall_ns = set_wall;
  config.env = &env;
  options.log = hear;
  wall = NOW;
  said[0] = '\0';
}

static struct block_header last_block(void) {
  struct engine_positions pos;
  struct wal_cursor *c;
  struct wal_block *b;
  struct block_header h = {0};
  engine_positions(e, &pos);
  ck_assert_int_eq(wal_cursor_open(engine_wal(e), &pos.oldest, &c), DW_OK);
  while (wal_cursor_next(c, UINT64_MAX, &b) == DW_OK) {
    ck_assert_uint_ge(b->h.wall_ns, h.wall_ns);
    h = b->h;
    wal_block_unref(b);
  }
  wal_cursor_close(c);
  return h;
}

static uint64_t write_one(void) {
  put("k", "v");
  return last_block().wall_ns;
}

START_TEST(an_opening_gives_its_epoch_the_logs_time_and_its_first_commit_the_clocks) {
  open_engine();
  ck_assert_uint_eq(last_block().wall_ns, 0);
  ck_assert_uint_eq(write_one(), NOW);
  close_engine();
  wall = NOW + 3 * DAY;
  open_engine();
  ck_assert_int_eq(last_block().kind, BLOCK_EPOCH);
  ck_assert_uint_eq(last_block().wall_ns, NOW);
  struct epoch_record epoch;
  ck_assert_uint_eq(engine_last_epochs(e, &epoch, 1), 1);
  ck_assert_uint_eq(epoch.wall_ns, wall);
  ck_assert_uint_eq(write_one(), wall);
}
END_TEST

START_TEST(a_clock_that_jumps_is_followed_an_hour_and_the_log_and_the_status_say_so) {
  struct engine_condition is;
  open_engine();
  (void)write_one();
  wall = NOW + 12 * 365 * DAY;
  const uint64_t time = write_one();
  ck_assert(time >= NOW + 3600 * SEC && time < NOW + 3660 * SEC);
  engine_log_flush(e, 10000);
  ck_assert_ptr_nonnull(strstr(said, "this node's clock jumped from 2026-09-21 14:13:2"));
  ck_assert_ptr_nonnull(strstr(said, " to 2038-09-18 14:13:20 UTC"));
  engine_condition(e, &is);
  ck_assert_ptr_nonnull(strstr(is.clock, "2038-09-18"));
  wall = NOW + 2 * SEC;
  engine_condition(e, &is); /* it was put right, and nothing was written since */
  ck_assert_str_eq(is.clock, "");
  ck_assert_uint_ge(write_one(), time);
}
END_TEST

START_TEST(what_other_nodes_clocks_say_counts_for_a_promotion) {
  struct hash128 cluster = {{7}};
  struct wal_pos pos;
  options.role = DW_FOLLOWER;
  options.node_id = 1;
  open_engine();
  adopt_and_append(&cluster, &pos, 3);
  engine_clock_heard(e, 5, NOW, 0);
  wall = NOW + 5000 * DAY;
  ck_assert_int_eq(engine_promise(e, TERM1 * 2, 1, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, TERM1 * 2), DW_OK);
  const uint64_t time = write_one();
  ck_assert(time >= NOW && time < NOW + 60 * SEC);
}
END_TEST

START_TEST(a_log_that_begins_at_a_checkpoint_goes_on_from_the_time_of_what_is_in_it) {
  struct engine_checkpoint copy;
  struct engine_identity id;
  char path[4096], to[4200], other[300];
  open_engine();
  (void)write_one();
  ck_assert_int_eq(engine_checkpoint_create(e, "it", &copy), DW_OK);
  engine_identity(e, &id);
  dw_engine *primary = e;
  snprintf(other, sizeof other, "%s/other", root);
  options.role = DW_FOLLOWER;
  options.node_id = 9;
  ck_assert_int_eq(engine_open(other, &options, &config, &e), DW_OK);
  ck_assert_int_eq(engine_incoming(e, path, sizeof path), DW_OK);
  snprintf(to, sizeof to, "%s/store", path);
  ck_assert_int_eq(rename(copy.path, to), 0);
  ck_assert_int_eq(engine_install(e, &id.cluster_id, &copy.pos), DW_OK);
  for (int again = 0; again < 2; again++) {
    const uint64_t epoch = TERM1 * (2 + (uint64_t)again);
    wall = 5 * SEC; /* 1970 */
    ck_assert_int_eq(engine_promise(e, epoch, 9, ""), DW_OK);
    ck_assert_int_eq(engine_promote(e, epoch), DW_OK);
    ck_assert_uint_ge(write_one(), NOW);
    ck_assert_int_eq(engine_demote(e), DW_OK);
  }
  ck_assert_int_eq(engine_close(e), DW_OK);
  e = primary;
}
END_TEST

int main(void) {
  Suite *s = suite_create("time");
  TCase *t = tcase_create("core");
  tcase_add_checked_fixture(t, setup, engine_fixture_end);
  tcase_add_test(t, an_opening_gives_its_epoch_the_logs_time_and_its_first_commit_the_clocks);
  tcase_add_test(t, a_clock_that_jumps_is_followed_an_hour_and_the_log_and_the_status_say_so);
  tcase_add_test(t, what_other_nodes_clocks_say_counts_for_a_promotion);
  tcase_add_test(t, a_log_that_begins_at_a_checkpoint_goes_on_from_the_time_of_what_is_in_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
