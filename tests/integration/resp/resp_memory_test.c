/* Tests clients that exceed the memory or request size limits, over real connections: which clients wait, which are
 * refused, that the others continue, and that every client can read its error reply. */
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define MB ((size_t)1 << 20)
#define BIG (10 * MB) /* more than the kernel takes for a peer that does not read */

static void start(uint32_t wait_ms) {
  server_options.memory_wait_ms = wait_ms;
  start_server();
}

static void setup(void) {
  server_options = (struct resp_options){.listen = "127.0.0.1:0",
                                         .threads = 2,
                                         .client_memory = 25 * MB,
                                         .memory_wait_ms = 20000 * PATIENCE,
                                         .max_clients = 30};
  resp_fixture_start();
}

static size_t held(void) {
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  return m.memory;
}

static void await_held(size_t least, size_t most) { /* the test's time-out is the limit */
  for (size_t h; (h = held()) < least || h > most;) talk(fd, "PING\r\n", "+PONG\r\n");
}

static void store_big(void) {
  char *value = malloc(BIG + 1);
  memset(value, 'v', BIG);
  value[BIG] = 0;
  node_put(&cluster.node[0], "big", value);
  free(value);
}

static int ask_for(const char *command) {
  int one = talk_connect(resp_server_port(server)), small = 200000;
  setsockopt(one, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
  talk_send(one, command);
  return one;
}

static void receive_big(int from) {
  char *value = malloc(BIG);
  talk_expect(from, "$10485760\r\n");
  for (size_t have = 0; have < BIG;) {
    ssize_t n = recv(from, value + have, BIG - have, 0);
    ck_assert_int_gt(n, 0);
    have += (size_t)n;
  }
  ck_assert(value[0] == 'v' && memcmp(value, value + 1, BIG - 1) == 0);
  talk_expect(from, "\r\n");
  free(value);
}

/* ---- replies ------------------------------------------------------------------------------------------ */

START_TEST(test_large_replies_wait_for_slow_readers_and_small_ones_do_not) {
  enum { READERS = 7 };
  int readers[READERS];
  store_big();
  for (int i = 0; i < READERS; i++) readers[i] = ask_for("GET big\r\n");
  await_held(2 * BIG, 25 * MB); /* two have their replies, which they do not read */
  for (int i = 0; i < 20; i++)
    talk(fd, "SET small 1\r\nGET small\r\nSTRLEN big\r\n", "+OK\r\n$1\r\n1\r\n:10485760\r\n");
  ck_assert_uint_le(held(), 25 * MB);
  for (int i = 0; i < READERS; i++) { /* in no order that is known, so each at its own time */
    fd_set ready;
    FD_ZERO(&ready);
    int top = 0;
    for (int k = 0; k < READERS; k++)
      if (readers[k] >= 0) {
        FD_SET(readers[k], &ready);
        top = readers[k] > top ? readers[k] : top;
      }
    struct timeval patience = {.tv_sec = 20 * PATIENCE};
    ck_assert_int_gt(select(top + 1, &ready, NULL, NULL, &patience), 0);
    int k = 0;
    while (readers[k] < 0 || !FD_ISSET(readers[k], &ready)) k++;
    receive_big(readers[k]);
    close(readers[k]);
    readers[k] = -1;
  }
  await_held(0, 0);
}
END_TEST

START_TEST(test_who_has_waited_long_enough_is_told_and_served_later) {
  stop_server();
  start(50);
  store_big();
  int one = ask_for("GET big\r\n"), two = ask_for("GET big\r\n");
  await_held(2 * BIG, 25 * MB);
  char said[300];
  static const char *const more[] = {"GET big\r\n", "MGET small big\r\n", "MULTI\r\nGET big\r\nEXEC\r\n",
                                     "SET big x GET\r\n"};
  for (size_t i = 0; i < sizeof more / sizeof *more; i++) {
    int three = ask_for(more[i]);
    if (i == 2) talk_expect(three, "+OK\r\n+QUEUED\r\n");
    talk_reply(three, said, sizeof said);
    ck_assert_msg(strncmp(said, "-OOM ", 5) == 0 && strstr(said, "--client-memory"), "%s: %s", more[i], said);
    talk(three, "PING\r\n", "+PONG\r\n");
    close(three);
  }
  receive_big(one);
  receive_big(two);
  await_held(0, 0);
  talk_send(one, "GET big\r\n"); /* as it was */
  receive_big(one);
  close(one);
  close(two);
}
END_TEST

START_TEST(test_a_reply_that_could_never_be_held_is_refused_at_once) {
  store_big();
  char said[300];
  talk_send(fd, "MGET big big big\r\n");
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(strncmp(said, "-OOM ", 5) == 0, "%s", said);
  talk_send(fd, "GET big\r\n");
  receive_big(fd);
  await_held(0, 0);
}
END_TEST

/* ---- commands that have come in part ----------------------------------------------------------------------- */

static const char *const halves[] = {"one", "two"};

/* An MSET of two values, and its first part: together they fill all there is, and each one wants more. */
static int begin_mset(const char *key, const char *value, size_t n) {
  char head[200];
  int one = talk_connect(resp_server_port(server));
  snprintf(head, sizeof head, "*5\r\n$4\r\nMSET\r\n$3\r\n%s\r\n$%zu\r\n", key, n);
  talk_send(one, head);
  talk_send_n(one, value, n);
  snprintf(head, sizeof head, "\r\n$4\r\n%s2\r\n$%zu\r\n", key, n);
  talk_send(one, head);
  return one;
}

struct sender {
  pthread_t thread;
  int fd;
  const char *value;
};

static void *send_rest(void *arg) {
  struct sender *s = arg;
  talk_send_n(s->fd, s->value, BIG);
  talk_send(s->fd, "\r\n");
  return NULL;
}

START_TEST(test_commands_that_have_come_in_part_do_not_wait_for_each_other_for_ever) {
  stop_server();
  start(300);
  char *value = malloc(BIG), said[300];
  memset(value, 'v', BIG);
  struct sender senders[2];
  for (int i = 0; i < 2; i++) senders[i] = (struct sender){.fd = begin_mset(halves[i], value, BIG), .value = value};
  for (int i = 0; i < 2; i++) ck_assert_int_eq(pthread_create(&senders[i].thread, NULL, send_rest, &senders[i]), 0);
  int done = 0;
  for (int i = 0; i < 2; i++) {
    talk_reply(senders[i].fd, said, sizeof said);
    pthread_join(senders[i].thread, NULL);
    bool ok = strcmp(said, "+OK\r\n") == 0;
    ck_assert_msg(ok || strncmp(said, "-OOM ", 5) == 0, "%s", said);
    done += ok;
    char ask[100];
    snprintf(ask, sizeof ask, "EXISTS %s %s2\r\n", halves[i], halves[i]);
    talk(senders[i].fd, ask, ok ? ":2\r\n" : ":0\r\n"); /* and the connection lives */
    close(senders[i].fd);
  }
  ck_assert_int_ge(done, 1);
  free(value);
  await_held(0, 0);
}
END_TEST

START_TEST(test_a_command_that_could_never_be_held_is_refused_at_once_and_dropped) {
  char *value = calloc(1, 30 * MB), said[300];
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$31457280\r\n");
  talk_send_n(fd, value, 30 * MB);
  talk_send(fd, "\r\nPING\r\n");
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(strncmp(said, "-OOM ", 5) == 0, "%s", said);
  talk_expect(fd, "+PONG\r\n");
  talk(fd, "EXISTS a\r\n", ":0\r\n");
  free(value);
  await_held(0, 0);
}
END_TEST

/* ---- more than is taken -------------------------------------------------------------------------------------- */

static const char too_long[] =
    "-ERR argument too long: 67108865 bytes exceeds the limit of 67108864 bytes (64 MiB)\r\n";

static void send_too_long(void) {
  char *value = calloc(1, DW_MAX_VALUE_BYTES + 1);
  talk_send(fd, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$67108865\r\n");
  talk_send_n(fd, value, DW_MAX_VALUE_BYTES + 1);
  talk_send(fd, "\r\n");
  free(value);
}

START_TEST(test_a_value_over_the_limit_is_answered_and_the_connection_goes_on) {
  send_too_long(); /* as clients do: all of it, then they read */
  talk_expect(fd, too_long);
  talk(fd, "EXISTS a\r\nSET a 1\r\n", ":0\r\n+OK\r\n");
  talk(fd, "MULTI\r\nSET b 1\r\n", "+OK\r\n+QUEUED\r\n");
  send_too_long();
  talk_expect(fd, too_long);
  talk(fd, "EXEC\r\nEXISTS b\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n:0\r\n");
  talk(fd, "DW.MODE SEMISYNC 1 TIMEOUT 600000\r\n", "+OK\r\n");
  talk_send(fd, "SET a 2\r\n"); /* nobody follows: it waits, and the answer behind it, too */
  send_too_long();
  node_open(&cluster.node[1]);
  talk_expect(fd, "+OK\r\n");
  talk_expect(fd, too_long);
  talk(fd, "GET a\r\n", "$1\r\n2\r\n");
}
END_TEST

START_TEST(test_too_many_arguments_are_answered_and_the_connection_goes_on) {
  enum { N = 1048577, EACH = 7 };
  char *all = malloc(N * EACH + 1);
  for (size_t i = 0; i < N; i++) memcpy(all + i * EACH, "$1\r\na\r\n", EACH);
  talk_send(fd, "*1048577\r\n");
  talk_send_n(fd, all, N * EACH);
  talk_expect(fd, "-ERR too many arguments: 1048577 exceeds the limit of 1048576, including the command name\r\n");
  talk(fd, "PING\r\n", "+PONG\r\n");
  free(all);
}
END_TEST

/* Its end, and no reset: which would have taken the last words back if they had not been read yet. */
static void expect_quiet_end(int from) {
  char more;
  ssize_t n = recv(from, &more, 1, 0);
  ck_assert_msg(n == 0, "%zd: %s", n, n < 0 ? strerror(errno) : "more came");
}

START_TEST(test_last_words_are_heard_by_who_still_sends) {
  static const struct {
    const char *say, *hear;
  } rows[] = {{"*x\r\n", "-ERR Protocol error: invalid multibulk length\r\n"}, {"QUIT\r\n", "+OK\r\n"}};
  char *junk = calloc(1, BIG);
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    int one = talk_connect(resp_server_port(server));
    talk_send(one, rows[i].say);
    talk_send_n(one, junk, BIG);
    talk_expect(one, rows[i].hear);
    expect_quiet_end(one);
    close(one);
  }
  free(junk);
}
END_TEST

START_TEST(test_a_client_too_many_hears_so_after_it_has_sent_something) {
  int fds[30];
  talk(fd, "PING\r\n", "+PONG\r\n");
  for (int i = 0; i < 29; i++) {
    fds[i] = talk_connect(resp_server_port(server));
    talk(fds[i], "PING\r\n", "+PONG\r\n");
  }
  fds[29] = talk_connect(resp_server_port(server));
  char *much = calloc(1, MB);
  talk_send_n(fds[29], much, MB);
  talk_expect(fds[29], "-ERR max number of clients reached\r\n");
  expect_quiet_end(fds[29]);
  for (int i = 0; i < 30; i++) close(fds[i]);
  free(much);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_memory");
  TCase *t = tcase_create("replies");
  tcase_add_checked_fixture(t, setup, resp_fixture_end);
  tcase_add_test(t, test_large_replies_wait_for_slow_readers_and_small_ones_do_not);
  tcase_add_test(t, test_who_has_waited_long_enough_is_told_and_served_later);
  tcase_add_test(t, test_a_reply_that_could_never_be_held_is_refused_at_once);
  suite_add_tcase(s, t);
  t = tcase_create("commands");
  tcase_add_checked_fixture(t, setup, resp_fixture_end);
  tcase_add_test(t, test_commands_that_have_come_in_part_do_not_wait_for_each_other_for_ever);
  tcase_add_test(t, test_a_command_that_could_never_be_held_is_refused_at_once_and_dropped);
  suite_add_tcase(s, t);
  t = tcase_create("limits");
  tcase_add_checked_fixture(t, setup, resp_fixture_end);
  tcase_add_test(t, test_a_value_over_the_limit_is_answered_and_the_connection_goes_on);
  tcase_add_test(t, test_too_many_arguments_are_answered_and_the_connection_goes_on);
  tcase_add_test(t, test_last_words_are_heard_by_who_still_sends);
  tcase_add_test(t, test_a_client_too_many_hears_so_after_it_has_sent_something);
  suite_add_tcase(s, t);
  return check_main(s);
}
