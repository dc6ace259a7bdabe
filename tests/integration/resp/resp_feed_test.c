/* Tests DW.FEED over real connections. tests/integration/recovery/change_feed_test.py tests it with daemons. */
#include <stdlib.h>
#include <unistd.h>

#include "replication/cli/export/change_json.h"
#include "replication/cli/feed/feed_client.h"
#include "tests/integration/resp/resp_users_fixture.h"

#define NOTHING "*-1\r\n"
#define MB ((size_t)1 << 20)

static int open_reader(int reader, const char *options) {
  ck_assert_msg(ask(reader, "DW.FEED OPEN %s", options)[0] == '$', "%s", reply);
  return reader;
}

static const char *next_reply(int from) {
  reply[talk_reply(from, reply, sizeof reply - 1)] = 0;
  return reply;
}

/* The test's time limit ends the wait. */
static void await_blocked(unsigned count) {
  char text[40];
  snprintf(text, sizeof text, "blocked_clients:%u\r", count);
  while (!strstr(ask(fd, "INFO clients"), text)) continue;
}

static void block(int reader) {
  talk_send(reader, "DW.FEED READ BLOCK 0\r\n");
  await_blocked(1);
}

static void put_large(const char *key, size_t size) {
  char *value = calloc(1, size + 1);
  node_put(&cluster.node[0], key, memset(value, 'v', size));
  free(value);
}

START_TEST(test_bad_arguments_are_refused) {
  static const char *const commands[] = {
      "OPEN FROM",         "OPEN FROM x",  "OPEN FROM 0 SNAPSHOT",    "OPEN DB 16", "OPEN PREFIX a PREFIX b",
      "OPEN CONSUMER a/b", "READ COUNT 0", "READ BLOCK -1",           "READ BLOCK", "CREATE a/b",
      "CREATE a RETAIN 0", "ACK a x",      "CREATE a SNAPSHOT FROM 0"};
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) MENTIONS(fd, "-ERR ", "DW.FEED %s", commands[i]);
  MENTIONS(fd, "-NOFEED", "DW.FEED READ");
  MENTIONS(fd, "-NOCONSUMER", "DW.FEED OPEN CONSUMER a");
  MENTIONS(fd, "-NOCONSUMER", "DW.FEED REMOVE a");
  static const char *const closing[] = {"DW.FEED CLOSE", "DW.FEED OPEN FROM x", "RESET"};
  for (size_t i = 0; i < sizeof closing / sizeof *closing; i++) {
    ask(open_reader(fd, ""), "%s", closing[i]);
    MENTIONS(fd, "-NOFEED", "DW.FEED READ");
  }
}
END_TEST

START_TEST(test_a_read_waits_for_a_matching_commit) {
  const int reader = open_reader(stranger(), "PREFIX a DB 0");
  ANSWERS(reader, NOTHING, "DW.FEED READ");
  ANSWERS(reader, NOTHING, "DW.FEED READ BLOCK 1");
  block(reader);
  ANSWERS(fd, OK, "MSET b 1 a 2 ab 3");
  next_reply(reader);
  ck_assert_msg(strncmp(reply, "*3\r\n", 4) == 0 && strstr(reply, "$3\r\nkey\r\n$2\r\nab\r\n"), "%s", reply);

  ANSWERS(fd, OK, "SET b 2");
  MENTIONS(reader, "progress", "DW.FEED READ");
  ANSWERS(fd, OK, "SET a 3");
  MENTIONS(reader, "*1\r\n", "DW.FEED READ COUNT 1");
  /* The feed itself also reports the skipped commit, if a second has passed since its last report. */
  if (strstr(reply, "progress")) MENTIONS(reader, "*1\r\n", "DW.FEED READ COUNT 1");
  talk_send(reader, "HELLO 3\r\n");
  next_reply(reader);
  MENTIONS(reader, "\r\n$4\r\nkind\r\n$6\r\ncommit\r\n", "DW.FEED READ");
  ck_assert_msg(strncmp(reply, "*1\r\n%", 5) == 0, "%s", reply);
  ANSWERS(reader, "_\r\n", "DW.FEED READ");

  block(reader);
  close(reader);
  await_blocked(0);
  block(open_reader(stranger(), "")); /* the server stops while it waits */
}
END_TEST

/* Reads both feeds to their end. */
static size_t compare_with_the_c_api(const dw_feed_options *options) {
  char address[40];
  dw_feed *feed;
  struct feed_client *client;
  struct buf expected = {0}, received = {0};
  const dw_change *c;
  size_t count = 0;
  snprintf(address, sizeof address, "127.0.0.1:%u", resp_server_port(server));
  ck_assert_int_eq(dw_feed_open(cluster.node[0].e, options, &feed), DW_OK);
  ck_assert_int_eq(feed_client_open(address, options, &client), DW_OK);
  int rc;
  while ((rc = dw_feed_next(feed, 0, &c)) == DW_OK)
    if (c->kind != DW_CHANGE_PROGRESS) count++, change_json(&expected, c);
  int client_rc;
  while ((client_rc = feed_client_next(client, 0, &c)) == DW_OK)
    if (c->kind != DW_CHANGE_PROGRESS) change_json(&received, c);
  ck_assert_int_eq(client_rc, rc);
  ck_assert_uint_eq(received.len, expected.len);
  ck_assert(received.data && expected.data && memcmp(received.data, expected.data, expected.len) == 0);
  buf_free(&expected);
  buf_free(&received);
  feed_client_close(client);
  dw_feed_close(feed);
  return count;
}

START_TEST(test_the_client_yields_the_changes_of_the_c_api) {
  static const char *const commands[] = {"SET gone 1",
                                         "FLUSHDB",
                                         "SET k \"\" EX 1000",
                                         "HSET h \"\" \"\" kind kind",
                                         "LPUSH l a b",
                                         "SADD s m",
                                         "ZADD z -inf a 0 b 0.1 c",
                                         "XADD x 18446744073709551615-1 kind 1 fields 2",
                                         "XGROUP CREATE x g 0",
                                         "XREADGROUP GROUP g c STREAMS x >",
                                         "RENAME s t",
                                         "SELECT 15",
                                         "SET \"\\x00\\r\\n\" v",
                                         "SET d v",
                                         "DEL d"};
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) ck_assert_int_ne(ask(fd, "%s", commands[i])[0], '-');
  for (int i = 0; i < 70; i++) ask(fd, "HSET large %d v", i);
  ANSWERS(fd, ":1\r\n", "HDEL large 7");
  ANSWERS(fd, OK, "RENAME large renamed");
  put_large("larger than a batch", MB);
  ck_assert_uint_gt(compare_with_the_c_api(&(dw_feed_options){.from = &(dw_position){0}}), 200);
  ck_assert_uint_gt(compare_with_the_c_api(&(dw_feed_options){.from = &(dw_position){0}, .flags = DW_FEED_RENAMES}),
                    200);
  ck_assert_uint_gt(compare_with_the_c_api(&(dw_feed_options){.flags = DW_FEED_SNAPSHOT_ONLY}), 80);
}
END_TEST

START_TEST(test_a_value_that_exceeds_client_memory_is_not_skipped) {
  stop_server();
  server_options.client_memory = MB;
  start_server();
  open_reader(fd, "");
  put_large("large", 2 * MB);
  MENTIONS(fd, "--client-memory", "DW.FEED READ");
  MENTIONS(fd, "--client-memory", "DW.FEED READ");
  server_options.client_memory = 10 * MB;
  resp_server_tune(server, &server_options);
  char *all = malloc(3 * MB);
  talk_send(fd, "DW.FEED READ\r\n");
  ck_assert_uint_gt(talk_reply(fd, all, 3 * MB), 2 * MB);
  free(all);
}
END_TEST

START_TEST(test_an_abandoned_snapshot_is_closed) {
  stop_server();
  server_options.feed_idle_ms = 1;
  start_server();
  open_reader(fd, "SNAPSHOT");
  ANSWERS(fd, ":0\r\n", "WAIT 1 20");
  MENTIONS(fd, "-NOFEED", "DW.FEED READ");
}
END_TEST

START_TEST(test_a_reader_sees_only_what_it_may_read_now) {
  ANSWERS(fd, OK, "MSET a:old 1 secret 1");
  const int reader = open_reader(user("anna", "~a:* ~b:* +@read"), "SNAPSHOT");
  MENTIONS(reader, "a:old", "DW.FEED READ");
  ck_assert_ptr_null(strstr(reply, "secret"));

  ANSWERS(fd, OK, "MSET b:1 1 b:secret 1 secret 2 a:new 1");
  MENTIONS(reader, "b:1", "DW.FEED READ COUNT 1");
  ANSWERS(fd, OK, "ACL SETUSER anna resetkeys ~a:*");
  MENTIONS(reader, "a:new", "DW.FEED READ");
  ck_assert_ptr_null(strstr(reply, "secret"));

  while (strcmp(ask(reader, "DW.FEED READ"), NOTHING) != 0) continue;
  block(reader);
  ANSWERS(fd, OK, "ACL SETUSER anna -@read");
  ANSWERS(fd, OK, "SET a:secret 1");
  ck_assert_msg(next_reply(reader)[0] == '-' || strstr(reply, "progress"), "%s", reply);
  ck_assert_ptr_null(strstr(reply, "secret"));
  MENTIONS(reader, NO_RIGHT, "DW.FEED READ");
  close(reader);
}
END_TEST

START_TEST(test_consumers_need_permissions_and_are_audited) {
  const int anna = user("anna", "~* +@read +@write");
  MENTIONS(anna, NO_RIGHT, "DW.FEED CREATE anna");
  ANSWERS(fd, OK, "DW.FEED CREATE anna:search RETAIN 1000");
  ANSWERS(fd, OK, "DW.FEED CREATE annabel");
  ck_assert(on_record("command, root, dw.feed|create annabel, -"));
  MENTIONS(fd, "-CONFLICT", "DW.FEED CREATE annabel");
  ck_assert(on_record("dw.feed|create annabel, a feed consumer named annabel already exists"));

  char position[DW_POSITION_BYTES];
  ANSWERS(fd, OK, "SET k v");
  ck_assert_int_eq(sscanf(ask(anna, "DW.FEED OPEN"), "$%*[0-9] %127s", position), 1);
  ANSWERS(anna, OK, "DW.FEED ACK anna:search %s", position);
  MENTIONS(fd, position, "DW.FEED CONSUMERS");
  MENTIONS(anna, "-NOPERM", "DW.FEED ACK annabel %s", position);
  ck_assert(on_record("refused, anna, dw.feed|ack"));
  MENTIONS(anna, NO_RIGHT, "DW.FEED REMOVE anna:search");
  MENTIONS(anna, NO_RIGHT, "DW.FEED CONSUMERS");
  ANSWERS(fd, OK, "DW.FEED REMOVE annabel");
  ck_assert(on_record("command, root, dw.feed|remove annabel, -"));
  close(anna);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_feed");
  TCase *t = tcase_create("reading");
  tcase_add_checked_fixture(t, setup_open, teardown);
  tcase_add_test(t, test_bad_arguments_are_refused);
  tcase_add_test(t, test_a_read_waits_for_a_matching_commit);
  tcase_add_test(t, test_the_client_yields_the_changes_of_the_c_api);
  tcase_add_test(t, test_a_value_that_exceeds_client_memory_is_not_skipped);
  tcase_add_test(t, test_an_abandoned_snapshot_is_closed);
  suite_add_tcase(s, t);
  t = tcase_create("users");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, test_a_reader_sees_only_what_it_may_read_now);
  tcase_add_test(t, test_consumers_need_permissions_and_are_audited);
  suite_add_tcase(s, t);
  return check_main(s);
}
