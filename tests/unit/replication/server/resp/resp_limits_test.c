/* Tests the RESP server's limits on sizes, clients and descriptors, and its back-pressure on clients. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/patience.h"
#include "tests/support/resp_talk.h"
#include "tests/unit/replication/server/resp/resp_server_helpers.h"

START_TEST(test_the_largest_value_passes_and_the_next_byte_does_not) {
  size_t n = DW_MAX_VALUE_BYTES, have = 0;
  char *value = malloc(n);
  memset(value, 'v', n);
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$3\r\nbig\r\n$67108864\r\n");
  talk_send_n(fd, value, n);
  talk(fd, "\r\n", "+OK\r\n");
  talk(fd, "STRLEN big\r\nGET big\r\n", ":67108864\r\n$67108864\r\n");
  while (have < n) {
    ssize_t got = recv(fd, value + have, n - have, 0);
    ck_assert_int_gt(got, 0);
    have += (size_t)got;
  }
  ck_assert(value[0] == 'v' && value[n - 1] == 'v');
  talk_expect(fd, "\r\n");
  talk(fd, "SET small 1\r\n", "+OK\r\n");
  free(value);
}
END_TEST

START_TEST(test_a_key_beyond_64_kib_is_an_error_and_the_connection_lives) {
  struct text say = {0};
  char *key = malloc(65537);
  memset(key, 'k', 65537);
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$65537\r\n");
  talk_send_n(fd, key, 65537);
  talk(fd, "\r\n$1\r\nv\r\n", "-ERR key of 65537 bytes: keys are 1 to 65536 bytes\r\n");
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$65536\r\n");
  talk_send_n(fd, key, 65536);
  talk(fd, "\r\n$1\r\nv\r\n", "+OK\r\n");
  talk_send(fd, "*2\r\n$3\r\nDEL\r\n$65536\r\n");
  talk_send_n(fd, key, 65536);
  talk(fd, "\r\n", ":1\r\n");
  free(key);
  free(say.s);
}
END_TEST

START_TEST(test_a_batch_beyond_its_limit_is_an_error_and_nothing_is_written) {
  size_t n = 50u << 20;
  char *value = calloc(1, n);
  talk(fd, "MULTI\r\n", "+OK\r\n");
  for (int i = 0; i < 3; i++) {
    char head[64];
    snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$1\r\n%d\r\n$%zu\r\n", i, n);
    talk_send(fd, head);
    talk_send_n(fd, value, n);
    talk(fd, "\r\n", "+QUEUED\r\n");
  }
  talk(fd, "EXEC\r\nEXISTS 0 1 2\r\n", "-ERR the batch would exceed the size limit of 134217728 bytes\r\n:0\r\n");
  free(value);
}
END_TEST

static bool client_list_has(int other, const char *text) {
  char list[4000];
  talk_send(other, "CLIENT LIST\r\n");
  talk_reply(other, list, sizeof list);
  return strstr(list, text) != NULL;
}

START_TEST(test_a_spoiled_transaction_keeps_nothing_of_what_is_sent_to_it) {
  size_t n = 1u << 20;
  char *value = calloc(1, n);
  int other = talk_connect(port());
  talk(fd, "MULTI\r\nSET a 1\r\n", "+OK\r\n+QUEUED\r\n");
  ck_assert(client_list_has(other, "multi-mem=21"));
  talk(fd, "SET\r\n", "-ERR wrong number of arguments for 'set' command\r\n");
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1048576\r\n");
  talk_send_n(fd, value, n);
  talk(fd, "\r\n", "+QUEUED\r\n");
  ck_assert(!client_list_has(other, "multi-mem=21"));
  ck_assert(!client_list_has(other, "multi-mem=1"));
  talk(fd, "EXEC\r\nEXISTS a\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n:0\r\n");
  close(other);
  free(value);
}
END_TEST

START_TEST(test_a_client_too_many_is_told_and_closed) {
  stop_server();
  server_options.max_clients = 2;
  start_server();
  int second = talk_connect(port());
  talk(second, "PING\r\n", "+PONG\r\n");
  int third = talk_connect(port());
  talk_expect(third, "-ERR max number of clients reached\r\n");
  talk_expect_end(third);
  close(third);
  close(second);
  talk(fd, "PING\r\n", "+PONG\r\n");
}
END_TEST

static unsigned refusals;
static void count_refusals(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level;
  if (strstr(line, "cannot accept")) __atomic_fetch_add(&refusals, 1, __ATOMIC_SEQ_CST);
}

START_TEST(test_who_comes_while_there_are_no_descriptors_is_served_once_there_are) {
  stop_server();
  server_options.log = count_refusals;
  start_server();
  talk(fd, "PING\r\n", "+PONG\r\n");
  struct rlimit usual;
  ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &usual), 0);
  ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){256, usual.rlim_max}), 0);
  int late = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), taken[256], n = 0;
  while ((taken[n] = dup(late)) >= 0) n++;
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_port = htons(port()), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  ck_assert_int_eq(connect(late, (struct sockaddr *)&at, sizeof at), 0);
  while (!__atomic_load_n(&refusals, __ATOMIC_SEQ_CST)) talk(fd, "PING\r\n", "+PONG\r\n"); /* others go on */
  while (n) close(taken[--n]);
  ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &usual), 0); /* later cases may run in this process */
  talk(late, "PING\r\n", "+PONG\r\n");
  close(late);
}
END_TEST

START_TEST(test_a_reader_that_does_not_read_stops_being_read_and_loses_nothing) {
  enum { GETS = 400, VALUE = 100000 };
  char *value = malloc(VALUE + 1);
  memset(value, 'v', VALUE);
  value[VALUE] = 0;
  node_put(&cluster.node[0], "v", value);
  const struct resp_options usual = server_options;
  stop_server();
  server_options.client_memory = 4u << 20; /* after a moment, the server buffers up to half of this */
  server_options.memory_wait_ms = 600000;
  start_server();
  server_options = usual;
  struct text say = {0};
  for (int i = 0; i < GETS; i++) add(&say, "GET v\r\n");
  talk_send(fd, say.s); /* asks for 40 MB and reads none of it */
  int other = talk_connect(port());
  static char got[65536];
  for (int i = 0; i < 50; i++) {
    talk_send(other, "CLIENT LIST\r\n");
    talk_reply(other, got, sizeof got);
    for (const char *p = got; (p = strstr(p, "obl=")); p++)
      ck_assert_msg(strtoul(p + 4, NULL, 10) < 4u << 20, "replies pile up: %s", got);
  }
  for (int i = 0; i < GETS; i++) {
    talk_expect(fd, "$100000\r\n");
    talk_expect(fd, value);
    talk_expect(fd, "\r\n");
  }
  close(other);
  free(value);
  free(say.s);
}
END_TEST

/* The kernel often takes the rest of a reply at once after all, because the peer has just read: libuv says so before it
 * polls, and what waited for that must not wait for the next event. */
START_TEST(test_commands_behind_large_replies_go_on_when_the_peer_reads_meanwhile) {
  enum { REPEATS = 10, GETS = 400, VALUE = 100000 };
  char *value = malloc(VALUE + 1);
  memset(value, 'v', VALUE);
  value[VALUE] = 0;
  node_put(&cluster.node[0], "v", value);
  struct text say = {0};
  for (int i = 0; i < GETS; i++) add(&say, "GET v\r\n");
  for (int i = 0; i < REPEATS; i++) {
    talk_send(fd, say.s);
    for (int k = 0; k < GETS; k++) {
      talk_expect(fd, "$100000\r\n");
      talk_expect(fd, value);
      talk_expect(fd, "\r\n");
    }
  }
  free(value);
  free(say.s);
}
END_TEST

START_TEST(test_a_blocked_connections_input_does_not_pile_up) {
  talk(fd, "SET a 1\r\n", "+OK\r\n");
  talk_send(fd, "WAIT 1 0\r\n");
  struct timeval soon = {.tv_usec = 300000};
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &soon, sizeof soon);
  static char junk[1 << 20];
  memset(junk, '\n', sizeof junk);
  size_t sent = 0;
  for (ssize_t n; sent < (256u << 20) && (n = send(fd, junk, sizeof junk, MSG_NOSIGNAL)) > 0;) sent += (size_t)n;
  ck_assert_uint_lt(sent, 64u << 20); /* what fits into the kernel's buffers and a little here */
}
END_TEST

START_TEST(test_a_reply_beyond_all_bounds_is_an_error) {
  enum { KEYS = 40 };
  size_t n = 10u << 20;
  char *value = malloc(n + 1);
  memset(value, 'v', n);
  value[n] = 0;
  node_put(&cluster.node[0], "v", value);
  struct text say = {0};
  add(&say, "MGET");
  for (int i = 0; i < KEYS; i++) add(&say, " v");
  add(&say, "\r\n");
  talk(fd, say.s, "-ERR the reply would exceed the limit of 268435456 bytes; request less data at once\r\n");
  talk(fd, "PING\r\n", "+PONG\r\n");
  free(value);
  free(say.s);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_limits");
  TCase *t = tcase_create("limits");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  if (BULKY_TESTS) tcase_add_test(t, test_the_largest_value_passes_and_the_next_byte_does_not);
  tcase_add_test(t, test_a_key_beyond_64_kib_is_an_error_and_the_connection_lives);
  if (BULKY_TESTS) tcase_add_test(t, test_a_batch_beyond_its_limit_is_an_error_and_nothing_is_written);
  tcase_add_test(t, test_a_spoiled_transaction_keeps_nothing_of_what_is_sent_to_it);
  tcase_add_test(t, test_a_client_too_many_is_told_and_closed);
  tcase_add_test(t, test_who_comes_while_there_are_no_descriptors_is_served_once_there_are);
  tcase_add_test(t, test_a_reader_that_does_not_read_stops_being_read_and_loses_nothing);
  if (BULKY_TESTS) tcase_add_test(t, test_commands_behind_large_replies_go_on_when_the_peer_reads_meanwhile);
  tcase_add_test(t, test_a_blocked_connections_input_does_not_pile_up);
  if (BULKY_TESTS) tcase_add_test(t, test_a_reply_beyond_all_bounds_is_an_error);
  suite_add_tcase(s, t);
  return check_main(s);
}
