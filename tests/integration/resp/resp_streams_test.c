/* What the comparison with Redis (tests/clients/versus.py) cannot check about streams: waiting, permissions, limits,
 * approximate and very large trims, and what is written to the log. */
#include <stdlib.h>
#include <unistd.h>

#include "engine/apply/apply_listeners.h"
#include "engine/collections/stream.h"
#include "tests/integration/resp/resp_users_fixture.h"
#include "tests/support/await.h"

#define ENTRY(id) "*2\r\n$3\r\n" id "\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n"
#define ONE_FROM(key, id) "*1\r\n*2\r\n$1\r\n" key "\r\n*1\r\n" ENTRY(id)
#define ENTRY_BYTES 2u /* of "f" and "v" */

static void hears(int from, const char *expected) {
  reply[talk_reply(from, reply, sizeof reply - 1)] = 0;
  ck_assert_str_eq(reply, expected);
}

/* Adds the entries 1-0 to count-0 to the stream `s`. */
static void fill(unsigned count) {
  enum { BATCH = 500 };
  char text[BATCH * 24];
  for (unsigned id = 1; id <= count;) {
    size_t n = 0, sent = 0;
    for (; id <= count && sent < BATCH; sent++) n += (size_t)sprintf(text + n, "XADD s %u f v\r\n", id++);
    talk_send(fd, text);
    while (sent--) talk_reply(fd, reply, sizeof reply);
  }
  ck_assert_int_eq(talk_int(fd, "XLEN s\r\n"), count);
}

static uint64_t stored_bytes(void) {
  dw_snapshot *snapshot;
  struct collection c;
  ck_assert_int_eq(dw_snapshot_create(cluster.node[0].e, NULL, &snapshot), DW_OK);
  const struct slice key = {(const uint8_t *)"s", 1};
  ck_assert_int_eq(collection_open(&c, &(struct keyspace){.snapshot = snapshot}, database_ns(0), key, VALUE_STREAM),
                   DW_OK);
  const uint64_t bytes = c.bytes;
  collection_close(&c);
  dw_snapshot_destroy(snapshot);
  return bytes;
}

/* Sends the command on a new connection, and returns that once `waiting` clients are blocked. */
static int block(const char *command, unsigned waiting) {
  char line[40];
  const int client = user("reader", "~* +@all");
  talk_send(client, command);
  snprintf(line, sizeof line, "blocked_clients:%u\r\n", waiting);
  AWAIT("the client to block", strstr(ask(fd, "INFO clients"), line));
  return client;
}

START_TEST(test_xread_waits_for_entries_after_those_that_existed) {
  fill(1);
  const int first = block("XREAD BLOCK 0 STREAMS t s $ $\r\n", 1), second = block("XREAD BLOCK 0 STREAMS s 2\r\n", 2);
  ANSWERS(fd, OK, "SET t string");
  ask(fd, "XADD s 2 f v");
  hears(first, ONE_FROM("s", "2-0"));
  ANSWERS(fd, ":1\r\n", "DEL s");
  ask(fd, "XADD s 3 f v");
  hears(second, ONE_FROM("s", "3-0"));
  close(first);
  close(second);
}
END_TEST

START_TEST(test_each_group_delivers_an_entry_to_the_consumer_that_has_waited_longest) {
  ANSWERS(fd, OK, "XGROUP CREATE s g $ MKSTREAM");
  ANSWERS(fd, OK, "XGROUP CREATE s h $");
  const int clients[] = {block("XREADGROUP GROUP g ann BLOCK 0 STREAMS s >\r\n", 1),
                         block("XREADGROUP GROUP g bob BLOCK 0 STREAMS s >\r\n", 2),
                         block("XREADGROUP GROUP g cyd BLOCK 0 STREAMS s >\r\n", 3),
                         block("XREADGROUP GROUP h ann BLOCK 0 STREAMS s >\r\n", 4)};
  ask(fd, "XADD s 1 f v");
  hears(clients[0], ONE_FROM("s", "1-0"));
  hears(clients[3], ONE_FROM("s", "1-0"));
  ask(fd, "XADD s 2 f v");
  hears(clients[1], ONE_FROM("s", "2-0"));
  MENTIONS(fd, "*1\r\n*4\r\n$3\r\n2-0\r\n$3\r\nbob\r\n", "XPENDING s g - + 9 bob");
  ANSWERS(fd, ":1\r\n", "XGROUP DESTROY s g");
  hears(clients[2], "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
  const int last =
      block("XREADGROUP GROUP h ann BLOCK 0 STREAMS s >\r\nXREADGROUP GROUP h ann BLOCK 0 STREAMS s >\r\n", 1);
  hears(last, ONE_FROM("s", "2-0"));
  ANSWERS(fd, OK, "SET s string");
  hears(last, "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n");
  for (size_t i = 0; i < 4; i++) close(clients[i]);
  close(last);
}
END_TEST

/* The consumer was last seen in the future, so that no attempt of it needs to be recorded. */
START_TEST(test_commands_that_change_nothing_write_nothing) {
  static const char *const commands[] = {"XREADGROUP GROUP g ann STREAMS s >",
                                         "XREADGROUP GROUP g ann BLOCK 1 STREAMS s >",
                                         "XREADGROUP GROUP g ann STREAMS s 1",
                                         "XACK s g 7",
                                         "XDEL s 7",
                                         "XTRIM s MAXLEN 1",
                                         "XCLAIM s g ann 1000000 1",
                                         "XAUTOCLAIM s g ann 1000000 0",
                                         "XGROUP CREATECONSUMER s g ann",
                                         "XGROUP DELCONSUMER s g bob",
                                         "XGROUP DESTROY s h"};
  fill(1);
  ANSWERS(fd, OK, "XGROUP CREATE s g 0");
  ANSWERS(fd, ONE_FROM("s", "1-0"), "XREADGROUP GROUP g ann STREAMS s >");
  ANSWERS(fd, OK, "DW.XRESTORE s g ann 9000000000000");
  const int watcher = user("watcher", "~* +@all");
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
    ANSWERS(watcher, OK, "WATCH s");
    ck_assert_msg(*ask(fd, "%s", commands[i]) != '-', "%s: %s", commands[i], reply);
    ANSWERS(watcher, OK, "MULTI");
    ck_assert_msg(strcmp(ask(watcher, "EXEC"), "*0\r\n") == 0, "%s has written the key", commands[i]);
  }
  close(watcher);
}
END_TEST

START_TEST(test_approximate_trimming_works_in_steps_and_stops_at_its_limit) {
  fill(10550);
  ANSWERS(fd, ":0\r\n", "XTRIM s MAXLEN ~ 10451");
  ANSWERS(fd, ":100\r\n", "XTRIM s MAXLEN ~ 10351");
  ANSWERS(fd, ":7\r\n", "XTRIM s MINID ~ 9999 LIMIT 7");
  ANSWERS(fd, ":10000\r\n", "XTRIM s MAXLEN ~ 0");
  ANSWERS(fd, ":443\r\n", "XTRIM s MAXLEN ~ 0 LIMIT 0");
  ck_assert_uint_eq(stored_bytes(), 0);
}
END_TEST

/* Leaves out the sweep, which may delete the old records of a trimmed stream at any time. */
static void count_client_bytes(void *total, const struct applied_commit *applied) {
  struct wal_ext ext;
  for (size_t at = 0; commit_next_ext(&applied->commit, &at, &ext) == DW_OK;)
    if (ext.type == EXT_SWEPT) return;
  *(uint64_t *)total += applied->commit.body_bytes + applied->commit.ext_bytes;
}

/* Such a trim copies the kept records. One that removed each entry would log far more than this test allows. */
START_TEST(test_trimming_most_of_a_stream_keeps_the_rest_and_its_groups) {
  static const char *const trims[] = {"MAXLEN 100", "MINID 7901", "MAXLEN 2"};
  static char before[sizeof reply];
  const unsigned kept = _i < 2 ? 100 : 2;
  uint64_t logged = 0;
  struct apply_listener listener = {.applied = count_client_bytes, .arg = &logged};
  fill(8000);
  ANSWERS(fd, OK, "XGROUP CREATE s g 7997");
  ask(fd, "XREADGROUP GROUP g ann COUNT 2 STREAMS s >");
  ANSWERS(fd, ":1\r\n", "EXPIRE s 100000");
  snprintf(before, sizeof before, "%s", ask(fd, "XREVRANGE s + - COUNT %u", kept));
  apply_listener_add(cluster.node[0].e, &listener);
  apply_listeners_demand(cluster.node[0].e, 1);
  ck_assert_int_eq(strtol(ask(fd, "XTRIM s %s", trims[_i]) + 1, NULL, 10), 8000 - kept);
  apply_listeners_demand(cluster.node[0].e, -1);
  apply_listener_remove(cluster.node[0].e, &listener);
  ck_assert_uint_gt(logged, 0);
  ck_assert_uint_lt(logged, 20000);
  ANSWERS(fd, before, "XREVRANGE s + -");
  ck_assert_int_eq(talk_int(fd, "XLEN s\r\n"), kept);
  ck_assert_uint_eq(stored_bytes(), (uint64_t)kept * ENTRY_BYTES);
  ck_assert_int_gt(talk_int(fd, "TTL s\r\n"), 0);
  MENTIONS(fd, "entries-added\r\n:8000\r\n", "XINFO STREAM s");
  MENTIONS(fd, "*2\r\n*4\r\n$6\r\n7998-0\r\n", "XPENDING s g - + 9 ann");
  ANSWERS(fd, ":2\r\n", "XACK s g 7998 7999");
}
END_TEST

START_TEST(test_a_name_that_is_too_long_is_refused_and_matches_nothing) {
  const int limit = STREAM_NAME_BYTES;
  ANSWERS(fd, OK, "XGROUP CREATE s %0*d 0 MKSTREAM", limit, 0);
  MENTIONS(fd, "the limit is 500", "XGROUP CREATE t %0*d 0 MKSTREAM", limit + 1, 0);
  ANSWERS(fd, ":0\r\n", "EXISTS t");
  ANSWERS(fd, ":0\r\n", "XGROUP DESTROY s %0*d", limit + 50, 0);
  fill(1);
  ANSWERS(fd, OK, "XGROUP CREATE s g 0");
  MENTIONS(fd, "the limit is 500", "XREADGROUP GROUP g %0*d STREAMS s >", limit + 1, 0);
  ANSWERS(fd, ONE_FROM("s", "1-0"), "XREADGROUP GROUP g %0*d STREAMS s >", limit, 0);
  ANSWERS(fd, "*0\r\n", "XPENDING s g - + 9 %0*d", limit + 50, 0);
}
END_TEST

START_TEST(test_permissions_apply_to_keys_after_options_and_subcommands) {
  static const char *const allowed[] = {"XGROUP CREATE a:s STREAMS 0 MKSTREAM",
                                        "XGROUP CREATE w:s g 0 MKSTREAM",
                                        "XADD w:s 1 f v",
                                        "XACK w:s g 1",
                                        "XINFO GROUPS a:s",
                                        "XREAD COUNT 1 STREAMS r:s a:s 0 0",
                                        "XREADGROUP GROUP STREAMS STREAMS NOACK STREAMS a:s >"};
  static const char *const refused[] = {"XGROUP CREATE r:s g 0 MKSTREAM",
                                        "XINFO STREAM w:s",
                                        "XREAD STREAMS r:s w:s 0 0",
                                        "XREADGROUP GROUP g c STREAMS r:s >",
                                        "XREADGROUP GROUP STREAMS a:s NOACK COUNT 1 STREAMS w:s >",
                                        "XCLAIM w:s g c 0 1",
                                        "XAUTOCLAIM w:s g c 0 0",
                                        "XPENDING w:s g"};
  const int app = user("app", PATTERNS);
  for (size_t i = 0; i < sizeof allowed / sizeof *allowed; i++)
    ck_assert_msg(*ask(app, "%s", allowed[i]) != '-', "%s: %s", allowed[i], reply);
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
    ck_assert_msg(strcmp(ask(app, "%s", refused[i]), NOT_HIS_KEY) == 0, "%s: %s", refused[i], reply);
  close(app);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_streams");
  TCase *t = tcase_create("streams");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, test_xread_waits_for_entries_after_those_that_existed);
  tcase_add_test(t, test_each_group_delivers_an_entry_to_the_consumer_that_has_waited_longest);
  tcase_add_test(t, test_commands_that_change_nothing_write_nothing);
  tcase_add_test(t, test_approximate_trimming_works_in_steps_and_stops_at_its_limit);
  tcase_add_loop_test(t, test_trimming_most_of_a_stream_keeps_the_rest_and_its_groups, 0, 3);
  tcase_add_test(t, test_a_name_that_is_too_long_is_refused_and_matches_nothing);
  tcase_add_test(t, test_permissions_apply_to_keys_after_options_and_subcommands);
  suite_add_tcase(s, t);
  return check_main(s);
}
