/* Tests how a running engine records known nodes, and what it remembers after a restart. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/role/known_nodes.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/engine_fixture.h"

static const struct hash128 one = {{1}}, two = {{2}};
static struct known_nodes list;
static char warning[300];

static void note_warning(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_WARN && strstr(line, "the list of known nodes")) snprintf(warning, sizeof warning, "%s", line);
}

static void setup(void) {
  engine_fixture_start();
  options.log = note_warning;
  config.env = fault_env_env(faults);
  config.store = store_mem();
  warning[0] = '\0';
  open_engine();
}

static void expect_count(uint32_t followers, uint32_t peers) {
  uint32_t f, p;
  engine_known_count(e, &f, &p);
  ck_assert_uint_eq(f, followers);
  ck_assert_uint_eq(p, peers);
}

static const struct known_node *node(uint64_t id) {
  engine_known_nodes(e, &list);
  return known_nodes_find(&list, id);
}

/* In the file, by the look of another process. */
static bool noted(uint64_t id) {
  static struct known_nodes file;
  return known_nodes_load(env_posix(), dir, &file) == DW_OK && known_nodes_find(&file, id);
}

static void await_noted(uint64_t id) {
  for (int i = 0; i < 20000 && !noted(id); i++) usleep(1000);
  ck_assert(noted(id));
}

/* A peer that waited for fewer acks as a primary may have acknowledged what this node lacks. */
START_TEST(the_most_careful_settings_of_peers_count_after_a_restart) {
  const struct node_settings one_ack = {DW_SYNC, 1, 2}, two_acks = {DW_SYNC, 2, 2}, async = {DW_ASYNC, 1, 2};
  struct node_settings all = two_acks;
  engine_known_follower(e, 7, &one, "10.0.0.7:40000");
  ck_assert(engine_known_settings(e, 7, &one_ack, false)); /* no peer: never promoted */
  engine_known_careful(e, &all);
  ck_assert(node_settings_eq(&all, &two_acks));
  engine_known_peer(e, 8, &two, "db8:7000");
  ck_assert(engine_known_settings(e, 8, &one_ack, false));
  ck_assert(!engine_known_settings(e, 8, &two_acks, false)); /* the old one counts on */
  close_engine();
  open_engine();
  engine_known_careful(e, &all);
  ck_assert(node_settings_eq(&all, &one_ack));
  all = async; /* others wait for acks, whatever we would do */
  engine_known_careful(e, &all);
  ck_assert(node_settings_eq(&all, &one_ack));
  ck_assert(engine_known_settings(e, 8, &two_acks, true));
  all = two_acks;
  engine_known_careful(e, &all);
  ck_assert(node_settings_eq(&all, &two_acks));
  ck_assert(engine_known_settings(e, 8, &async, true)); /* takes nothing away */
  engine_known_careful(e, &all);
  ck_assert(node_settings_eq(&all, &two_acks));
}
END_TEST

START_TEST(who_was_met_is_known_when_it_opens_again) {
  expect_count(0, 0);
  engine_known_follower(e, 7, &one, "10.0.0.7:40000");
  engine_known_peer(e, 8, &two, "db8:7000");
  engine_known_follower(e, 8, &two, "10.0.0.8:40000");
  expect_count(2, 1);
  close_engine();
  open_engine();
  expect_count(2, 1);
  ck_assert_str_eq(node(7)->address, "10.0.0.7:40000");
  ck_assert_str_eq(node(8)->address, "db8:7000"); /* as `peers` names it, wherever it came from */
  ck_assert(hash128_eq(&node(8)->incarnation, &two));
  engine_known_no_peer(e, 8);
  engine_known_no_follower(e, 7);
  expect_count(1, 0);
  ck_assert_ptr_null(node(7));
  engine_known_no_follower(e, 8);
  close_engine();
  open_engine();
  expect_count(0, 0);
}
END_TEST

START_TEST(it_is_noted_while_the_engine_runs_and_a_full_disk_only_delays_that) {
  engine_known_peer(e, 8, NULL, "db8:7000");
  await_noted(8);
  fault_env_only(faults, "KNOWN");
  fault_env_fail(faults, FAULT_PWRITEV, 1, DW_NO_SPACE, false);
  engine_known_follower(e, 9, &one, "x:1");
  await_noted(9);
  engine_log_flush(e, 10000);
  ck_assert_ptr_nonnull(strstr(warning, "will retry"));
  ck_assert(noted(8));
}
END_TEST

START_TEST(a_damaged_file_is_a_warning_and_is_written_anew) {
  char path[300];
  engine_known_peer(e, 8, &two, "db8:7000");
  close_engine();
  snprintf(path, sizeof path, "%s/KNOWN", dir);
  ck_assert_int_eq(truncate(path, 100), 0);
  open_engine();
  engine_log_flush(e, 10000);
  ck_assert_ptr_nonnull(strstr(warning, "KNOWN"));
  expect_count(0, 0);
  engine_known_follower(e, 9, &one, "x:1");
  close_engine();
  ck_assert(noted(9));
}
END_TEST

int main(void) {
  Suite *s = suite_create("known");
  TCase *c = tcase_create("known");
  tcase_add_checked_fixture(c, setup, engine_fixture_end);
  tcase_add_test(c, the_most_careful_settings_of_peers_count_after_a_restart);
  tcase_add_test(c, who_was_met_is_known_when_it_opens_again);
  tcase_add_test(c, it_is_noted_while_the_engine_runs_and_a_full_disk_only_delays_that);
  tcase_add_test(c, a_damaged_file_is_a_warning_and_is_written_anew);
  suite_add_tcase(s, c);
  return check_main(s);
}
