/* Tests key expiry and databases where real Redis offers nothing to compare with: data formats, followers, tokens,
 * large values, checksums and scans. tests/clients/versus.py covers the rest. */
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "engine/format/format_upgrade_policy.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define FAR "5000000000" /* seconds since 1970 */
#define OK "+OK\r\n"
#define QUEUED "+QUEUED\r\n"

static struct cluster_node *const primary = &cluster.node[0], *const follower = &cluster.node[1];
static char reply[2 << 20];

static const char *ask(int to, const char *command) {
  talk_send(to, command);
  talk_reply(to, reply, sizeof reply);
  return reply;
}

static bool knows_that_all_read_format_2(struct cluster_node *n) {
  struct upgrade_decision v;
  engine_upgrade_look(n->e, &v);
  return v.may;
}

static void open_follower(void) {
  node_follow(follower, primary);
  node_open(follower);
  await_streaming(primary, 1);
  AWAIT("what it reads", follower->reads == 1 || knows_that_all_read_format_2(primary));
}

/* ---- formats --------------------------------------------------------------------------------------- */

static const char *const firsts[][2] = {
    {"SET a 2 EXAT " FAR "\r\nINCR a\r\nEXPIRETIME a\r\n", OK ":3\r\n:" FAR "\r\n"},
    {"GETEX a EXAT " FAR "\r\nEXPIRETIME a\r\n", "$1\r\n1\r\n:" FAR "\r\n"},
    {"MULTI\r\nEXPIRE a 9000\r\nEXEC\r\nPERSIST a\r\n", OK QUEUED "*1\r\n:1\r\n:1\r\n"},
    {"MULTI\r\nSELECT 2\r\nSET b 1\r\nEXEC\r\nEXISTS a\r\n", OK QUEUED QUEUED "*2\r\n" OK OK ":0\r\n"},
    {"SELECT 1\r\nSET a 5\r\nINCR a\r\n", OK OK ":6\r\n"},
    {"COPY a a DB 3\r\n", ":1\r\n"},
    {"FLUSHDB\r\nINCR a\r\n", OK ":1\r\n"},
};

START_TEST(the_first_write_that_needs_format_2_is_done_in_its_turn_though_the_client_says_no_more) {
  talk_send(fd, "SET a 1\r\n");
  talk_send(fd, firsts[_i][0]);
  shutdown(fd, SHUT_WR);
  talk_expect(fd, OK);
  talk_expect(fd, firsts[_i][1]);
}
END_TEST

/* A server waits for its peers in its first two seconds (format_upgrade.c). They must not run out. */
static void prolong_wait_for_peers(void) {
  test_clock_slow_down(5);
}

static void set_first_deadline(int to) {
  ck_assert_str_eq(ask(to, "SETEX a 9000 2\r\n"), OK);
  test_clock_resume();
  talk(to, "PERSIST a\r\n", ":1\r\n");
}

START_TEST(the_first_deadline_may_come_right_after_a_restart) {
  open_follower();
  talk(fd, "SET a 1\r\n", OK);
  stop_server();
  node_reopen(primary);
  prolong_wait_for_peers();
  start_server();
  set_first_deadline(fd);
}
END_TEST

START_TEST(the_first_deadline_may_come_right_after_a_failover) {
  struct cluster three;
  struct resp_server *s;
  cluster_init(&three);
  cluster_of_three(&three);
  cluster_open_three(&three);
  node_put(&three.node[0], "a", "1");
  for (int i = 1; i < 3; i++) await_same(&three.node[0], &three.node[i]);
  AWAIT("that the nodes have met", knows_that_all_read_format_2(&three.node[1]));
  node_close(&three.node[0]);
  ck_assert_msg(dw_promote(three.node[1].e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s",
                dw_last_error());
  await_streaming(&three.node[1], 1);
  prolong_wait_for_peers();
  ck_assert_int_eq(resp_server_start(three.node[1].e, &(struct resp_options){.listen = "127.0.0.1:0"}, &s), DW_OK);
  const int to = talk_connect(resp_server_port(s));
  set_first_deadline(to);
  close(to);
  resp_server_stop(s);
  cluster_free(&three);
}
END_TEST

START_TEST(beside_an_older_release_deadlines_are_refused_and_all_else_works) {
  follower->reads = 1;
  open_follower();
  ck_assert_ptr_nonnull(strstr(ask(fd, "SET a 1 EX 9000\r\n"), "waiting for node"));
  talk(fd, "SET a 1 NX KEEPTTL\r\nGETEX a PERSIST\r\nPERSIST a\r\nTTL a\r\nCOPY a b DB 0\r\nKEYS b*\r\n",
       OK "$1\r\n1\r\n:0\r\n:-1\r\n:1\r\n*1\r\n$1\r\nb\r\n");
  talk(fd, "MULTI\r\nSELECT 0\r\nINCR a\r\nEXEC\r\nSELECT 1\r\nGET a\r\n",
       OK QUEUED QUEUED "*2\r\n" OK ":2\r\n" OK "$-1\r\n");
  ck_assert_ptr_nonnull(strstr(ask(fd, "SET a 1\r\n"), "waiting for node"));
  ck_assert_uint_eq(engine_format(primary->e), 1);
}
END_TEST

/* ---- deadlines ------------------------------------------------------------------------------------- */

START_TEST(a_watched_key_that_expires_has_changed) {
  char command[100];
  talk(fd, "SELECT 4\r\n", OK);
  int life_ms = 10;
  do { /* until it was watched in time; a large one is looked at by a worker */
    talk_int(fd, _i ? "SETRANGE a 300000 x\r\n" : "APPEND a x\r\n");
    snprintf(command, sizeof command, "UNWATCH\r\nPEXPIRE a %d\r\nWATCH a\r\n", life_ms *= 2);
    talk(fd, command, OK ":1\r\n" OK);
  } while (!talk_int(fd, "EXISTS a\r\n"));
  AWAIT("its end", !talk_int(fd, "EXISTS a\r\n"));
  talk(fd, "MULTI\r\nSELECT 5\r\nSET b 1\r\nEXEC\r\n", OK QUEUED QUEUED "*-1\r\n");
  ck_assert_ptr_nonnull(strstr(ask(fd, "CLIENT INFO\r\n"), " db=4 "));
  talk(fd, "WATCH b\r\nMULTI\r\nSET b 1\r\nEXEC\r\n", OK OK QUEUED "*1\r\n" OK);
}
END_TEST

START_TEST(a_repeated_token_neither_renews_a_deadline_nor_flushes_again) {
  static const char *const writes[] = {"SET a 1 EX 9000", "FLUSHALL"};
  char command[200];
  talk(fd, "SET a 0 EX 9000\r\n", OK);
  for (int i = 0; i < 2; i++) {
    snprintf(command, sizeof command, "DW.TOKEN %.36s\r\n%s\r\n", ask(fd, "DW.TOKEN\r\n") + 5, writes[i]);
    talk(fd, command, OK OK);
    talk(fd, "FLUSHALL\r\nSET a 2\r\n", OK OK);
    talk(fd, command, OK OK);
    talk(fd, "TTL a\r\n", ":-1\r\n");
  }
}
END_TEST

START_TEST(large_values_keep_their_deadlines_wherever_they_go) {
  talk(fd,
       "SETRANGE a 299999 x\r\nEXPIREAT a " FAR
       "\r\nAPPEND a y\r\nRENAME a b\r\nMOVE b 7\r\nSELECT 7\r\nEXPIRETIME b\r\n",
       ":300000\r\n:1\r\n:300001\r\n" OK ":1\r\n" OK ":" FAR "\r\n");
  talk(fd,
       "MULTI\r\nCOPY b b DB 8\r\nSET c 1\r\nFLUSHDB\r\nSET d 1\r\nEXISTS b c d\r\nSELECT 8\r\nEXPIRETIME "
       "b\r\nEXEC\r\nSTRLEN b\r\n",
       OK QUEUED QUEUED QUEUED QUEUED QUEUED QUEUED QUEUED "*7\r\n:1\r\n" OK OK OK ":1\r\n" OK ":" FAR
                                                           "\r\n:300001\r\n");
  talk_send(fd, "*4\r\n$6\r\nPSETEX\r\n$1\r\nb\r\n$1\r\n1\r\n$300000\r\n");
  talk_send_n(fd, memset(reply, 'v', 300000), 300000);
  talk(fd, "\r\n", OK);
  AWAIT("that d alone is stored", strncmp(ask(fd, "DW.CHECKSUM\r\n"), "*3\r\n:1\r\n", 8) == 0);
}
END_TEST

START_TEST(a_follower_has_deadlines_and_databases_and_the_same_checksum) {
  struct resp_server *s;
  char sum[100];
  open_follower();
  ck_assert_int_eq(resp_server_start(follower->e, &(struct resp_options){.listen = "127.0.0.1:0"}, &s), DW_OK);
  const int to = talk_connect(resp_server_port(s));
  talk(fd, "SELECT 3\r\nSET a 1 EXAT " FAR "\r\nSET b 1 PX 1\r\n", OK OK OK);
  await_same(primary, follower);
  talk(to, "TTL a\r\nSELECT 3\r\nEXPIRETIME a\r\n", ":-2\r\n" OK ":" FAR "\r\n");
  AWAIT("the end of b", !talk_int(to, "EXISTS b\r\n"));
  talk(to, "SCAN 0\r\nDBSIZE\r\nRANDOMKEY\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\na\r\n:1\r\n$1\r\na\r\n");
  ck_assert_mem_eq(ask(to, "GETEX a EX 5\r\n"), "-READONLY", 9);
  AWAIT("equal checksums",
        snprintf(sum, sizeof sum, "%.99s", ask(fd, "DW.CHECKSUM\r\n")) && !strcmp(sum, ask(to, "DW.CHECKSUM\r\n")));
  AWAIT("INFO", strstr(ask(to, "INFO keyspace\r\n"), "db3:keys=1,expires=1,"));
  close(to);
  resp_server_stop(s);
}
END_TEST

START_TEST(the_checksum_tells_deadlines_and_databases_apart_and_is_the_old_one_without) {
  static const char *const steps[] = {"INCR a\r\n", "EXPIRE a 9000\r\n", "EXPIREAT a " FAR "\r\n", "MOVE a 1\r\n"};
  static const uint8_t record[] = {1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 'a', '1'};
  char sum[33];
  struct hash_stream *h = hash_stream_create();
  hash_stream_update(h, record, sizeof record);
  const struct hash128 old = hash_stream_digest(h);
  hash_stream_destroy(h);
  hash128_hex(&old, sum);
  for (int i = 0; i < 4; i++) {
    talk(fd, steps[i], ":1\r\n");
    const char *now = strchr(ask(fd, "DW.CHECKSUM\r\n"), '$') + 5;
    ck_assert_int_eq(memcmp(now, sum, 32) == 0, i == 0);
    memcpy(sum, now, 32);
  }
}
END_TEST

/* ---- databases and walks --------------------------------------------------------------------------- */

START_TEST(a_connection_stays_in_its_database_until_it_is_reset) {
  talk(fd, "SET a 5\r\nSELECT 15\r\nSET a 6\r\nSELECT 16\r\nGET a\r\n",
       OK OK OK "-ERR DB index is out of range\r\n$1\r\n6\r\n");
  talk(fd, "DW.RESERVE 01900000-0000-7000-8000-000000000000 a 1 1000\r\n",
       "-ERR DW.RESERVE works in database 0 only\r\n");
  talk(fd, "RESET\r\nGET a\r\n", "+RESET\r\n$1\r\n5\r\n");
}
END_TEST

START_TEST(a_walk_begins_at_the_prefix_and_keys_answers_more_than_it_had_room_for) {
  char key[601];
  dw_batch *b = dw_batch_create();
  for (int i = 0; i < 2000; i++) {
    snprintf(key, sizeof key, "k%0599d", i);
    ck_assert_int_eq(dw_batch_put(b, key, 600, "", 0), DW_OK);
  }
  ck_assert_int_eq(dw_write(primary->e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  talk(fd, "MSET a1 1 z1 1\r\nSCAN 0 MATCH z*\r\nSCAN 0 MATCH a?\r\n",
       OK "*2\r\n$1\r\n0\r\n*1\r\n$2\r\nz1\r\n*2\r\n$1\r\n0\r\n*1\r\n$2\r\na1\r\n");
  talk(fd, "KEYS k*\r\nPING\r\n", "*2000\r\n");
  for (int i = 0; i < 2000; i++) {
    snprintf(reply, sizeof reply, "$600\r\nk%0599d\r\n", i);
    talk_expect(fd, reply);
  }
  talk_expect(fd, "+PONG\r\n");
}
END_TEST

START_TEST(every_key_comes_up_at_random) {
  static const char *const keys[] = {"\na\r", "\nab\r", "\nac\r", "\nb\r", "\n\xff\r"};
  talk(fd, "RANDOMKEY\r\nMSET a 1 ab 1 ac 1 b 1 \xff 1\r\n", "$-1\r\n" OK);
  for (int i = 0; i < 5; i++) AWAIT(keys[i], strstr(ask(fd, "RANDOMKEY\r\n"), keys[i]));
}
END_TEST

START_TEST(a_key_that_expired_at_a_follower_stays_expired_after_its_restart) {
  open_follower();
  talk(fd, "SET session 1 PX 1000\r\nSET last 1\r\n", OK OK);
  await_same(primary, follower);
  ck_assert_int_eq(dw_follow(follower->e, NULL), DW_OK); /* it does not get the primary's delete */
  AWAIT("the expiry", strcmp(node_get(follower, NULL, "session"), "DW_NOT_FOUND") == 0);
  node_close(follower);
  follower->opt.primary = NULL;
  follower->opt.stay_follower = 1;
  ck_assert_int_eq(dw_open(follower->dir, &follower->opt, &follower->e), DW_OK); /* node_open would set a primary */
  ck_assert_str_eq(node_get(follower, NULL, "session"), "DW_NOT_FOUND");
  ck_assert_str_eq(node_get(follower, NULL, "last"), "1");
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_keys");
  TCase *t = tcase_create("all");
  tcase_add_checked_fixture(t, test_clock_start, test_clock_end);
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_loop_test(t, the_first_write_that_needs_format_2_is_done_in_its_turn_though_the_client_says_no_more, 0,
                      sizeof firsts / sizeof *firsts);
  tcase_add_test(t, the_first_deadline_may_come_right_after_a_restart);
  tcase_add_test(t, the_first_deadline_may_come_right_after_a_failover);
  tcase_add_test(t, beside_an_older_release_deadlines_are_refused_and_all_else_works);
  tcase_add_loop_test(t, a_watched_key_that_expires_has_changed, 0, 2);
  tcase_add_test(t, a_repeated_token_neither_renews_a_deadline_nor_flushes_again);
  tcase_add_test(t, large_values_keep_their_deadlines_wherever_they_go);
  tcase_add_test(t, a_follower_has_deadlines_and_databases_and_the_same_checksum);
  tcase_add_test(t, a_key_that_expired_at_a_follower_stays_expired_after_its_restart);
  tcase_add_test(t, the_checksum_tells_deadlines_and_databases_apart_and_is_the_old_one_without);
  tcase_add_test(t, a_connection_stays_in_its_database_until_it_is_reset);
  tcase_add_test(t, a_walk_begins_at_the_prefix_and_keys_answers_more_than_it_had_room_for);
  tcase_add_test(t, every_key_comes_up_at_random);
  suite_add_tcase(s, t);
  return check_main(s);
}
