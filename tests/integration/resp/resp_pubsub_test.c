/* Tests PUBLISH and SUBSCRIBE on servers with several event loops: a primary, its follower and a cascaded follower. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/protocol/pubsub_item.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define MESSAGE(one_byte) "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n" one_byte "\r\n"
#define QUEUED_TWO "+OK\r\n+QUEUED\r\n+QUEUED\r\n"

static int sub; /* listens to "c", in another loop than `fd` */

static int listen_at(const struct resp_server *s) {
  const int at = talk_connect(resp_server_port(s));
  talk(at, "SUBSCRIBE c\r\n", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
  return at;
}

static void hears_nothing(int at) {
  talk(at, "PING\r\n", "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
}

static void send_large(const char *command, const char *first, size_t n) {
  char head[100], *bytes = calloc(1, n);
  snprintf(head, sizeof head, "*3\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n$%zu\r\n", strlen(command), command, strlen(first),
           first, n);
  talk_send(fd, head);
  talk_send_n(fd, bytes, n);
  talk_send(fd, "\r\n");
  free(bytes);
}

static struct resp_metrics metrics(void) {
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  return m;
}

static void setup(void) {
  server_options.threads = 3;
  resp_fixture_start();
  for (int i = 1; i < 3; i++) { /* a link that a busy machine lets time out loses messages */
    cluster.node[i].opt.heartbeat_ms = 60000;
    cluster.node[i].opt.peer_timeout_ms = 180000;
  }
  sub = listen_at(server);
}

static void teardown(void) {
  close(sub);
  resp_fixture_end();
}

START_TEST(each_subscription_hears_once_in_its_own_protocol) {
  char hello[1000];
  const int both = talk_connect(resp_server_port(server));
  talk_send(both, "HELLO 3\r\n");
  talk_reply(both, hello, sizeof hello);
  talk(both, "SUBSCRIBE c\r\nPSUBSCRIBE ?\r\n",
       ">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n>3\r\n$10\r\npsubscribe\r\n$1\r\n?\r\n:2\r\n");
  talk(fd, "PUBLISH c 1\r\nPUBLISH other 2\r\n", ":3\r\n:0\r\n");
  talk_expect(sub, MESSAGE("1"));
  talk(both, "GET k\r\n",
       ">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n1\r\n>4\r\n$8\r\npmessage\r\n$1\r\n?\r\n$1\r\nc\r\n$1\r\n1\r\n_\r\n");
  talk(fd, "PUBSUB CHANNELS\r\nPUBSUB CHANNELS x*\r\nPUBSUB NUMSUB c ?\r\nPUBSUB NUMPAT\r\n",
       "*1\r\n$1\r\nc\r\n*0\r\n*4\r\n$1\r\nc\r\n:2\r\n$1\r\n?\r\n:0\r\n:1\r\n");
  close(both);
  AWAIT("its subscriptions to end", metrics().patterns == 0);
  talk(fd, "PUBLISH c 3\r\n", ":1\r\n");
  talk(sub, "UNSUBSCRIBE\r\n", MESSAGE("3") "*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n");
  talk(fd, "PUBLISH c 4\r\nPUBSUB CHANNELS\r\n", ":0\r\n*0\r\n");
}
END_TEST

START_TEST(a_transaction_publishes_if_and_only_if_it_is_done) {
  talk(fd, "MULTI\r\nSET k 1\r\nPUBLISH c 1\r\nEXEC\r\n", QUEUED_TWO "*2\r\n+OK\r\n:1\r\n");
  talk(fd, "MULTI\r\nGET k\r\nPUBLISH c 2\r\nEXEC\r\n", QUEUED_TWO "*2\r\n$1\r\n1\r\n:1\r\n");
  talk(fd, "MULTI\r\nSET k 1\r\nPUBLISH c x\r\nDISCARD\r\n", QUEUED_TWO "+OK\r\n");
  talk(fd, "WATCH k\r\nSET k 2\r\nMULTI\r\nSET k 1\r\nPUBLISH c x\r\nEXEC\r\n", "+OK\r\n+OK\r\n" QUEUED_TWO "*-1\r\n");
  talk_send(fd, "MULTI\r\n");
  send_large("SET", "k", 300000); /* a worker carries this one out */
  talk(fd, "PUBLISH c 3\r\nEXEC\r\n", QUEUED_TWO "*2\r\n+OK\r\n:1\r\n");
  talk_expect(sub, MESSAGE("1") MESSAGE("2") MESSAGE("3"));
  hears_nothing(sub);
}
END_TEST

START_TEST(only_the_node_speaks_on_sentinels_channels) {
#define REFUSED                                                                                                        \
  "-ERR cannot publish to this channel: it is reserved for Sentinel events, which only the server publishes\r\n"
  talk(fd, "PUBLISH +switch-master x\r\nPUBLISH -sdown x\r\nPUBLISH __sentinel__:hello x\r\n", REFUSED REFUSED REFUSED);
  talk(fd, "MULTI\r\nPUBLISH +failover-end x\r\nPUBLISH +4930123 x\r\nEXEC\r\n", QUEUED_TWO "*2\r\n" REFUSED ":0\r\n");
}
END_TEST

START_TEST(who_does_not_read_is_let_go_and_counted) {
  unsigned sent = 0;
  send_large("PUBLISH", "c", PUBSUB_TEXT_MAX + 1);
  talk_expect(fd, "-ERR the message is too long; the limit is 16777216 bytes\r\n");
  do {
    send_large("PUBLISH", "c", 1 << 20);
  } while (talk_int(fd, "") == 1 && ++sent < 80);
  AWAIT("its end", metrics().connections == 1);
  ck_assert_uint_gt(sent, 8);
  ck_assert_uint_eq(metrics().slow_subscribers_total, 1);
}
END_TEST

static struct resp_server *serve_follower(int i) {
  struct resp_server *s = NULL;
  cluster.node[i].opt.listen = cluster.node[i].listen;
  node_follow(&cluster.node[i], &cluster.node[i - 1]);
  node_open(&cluster.node[i]);
  await_streaming(&cluster.node[i - 1], 1);
  await_applied(&cluster.node[i], node_put(&cluster.node[0], "k", "0"));
  ck_assert_int_eq(resp_server_start(cluster.node[i].e, &server_options, &s), DW_OK);
  return s;
}

START_TEST(whoever_hears_of_a_write_can_read_it_on_any_node) {
  enum { ROUNDS = 100 };
  struct resp_server *relay = serve_follower(1), *last = serve_follower(2);
  const int subs[] = {sub, listen_at(relay), listen_at(last)};
  char text[100];
  for (int i = 100; i < 100 + ROUNDS; i++) {
    snprintf(text, sizeof text, "%sSET k %d\r\nPUBLISH c %d\r\n%s", i % 2 ? "MULTI\r\n" : "", i, i,
             i % 2 ? "EXEC\r\n" : "");
    talk_send(fd, text);
    for (int heard = i - 3; i % 4 == 3 && heard <= i; heard++) { /* four at once, behind each other's writes */
      snprintf(text, sizeof text, "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\n%d\r\n", heard);
      for (int n = 0; n < 3; n++) {
        talk_expect(subs[n], text);
        ck_assert_int_ge(strtol(node_get(&cluster.node[n], NULL, "k"), NULL, 10), heard);
      }
    }
  }
  for (int i = 0; i < ROUNDS / 2; i++) talk_expect(fd, "+OK\r\n:1\r\n" QUEUED_TWO "*2\r\n+OK\r\n:1\r\n");

  const int at_relay = talk_connect(resp_server_port(relay)); /* what is published at a follower stays there */
  talk(at_relay, "PUBLISH c 1\r\n", ":1\r\n");
  talk(fd, "PUBLISH c 2\r\n", ":1\r\n");
  talk_expect(subs[1], MESSAGE("1"));
  for (int n = 0; n < 3; n++) talk_expect(subs[n], MESSAGE("2"));
  close(at_relay);
  close(subs[1]);
  close(subs[2]);
  resp_server_stop(last);
  resp_server_stop(relay);
}
END_TEST

START_TEST(sharded_channels_have_their_own_names_on_every_node) {
  struct resp_server *servers[] = {server, serve_follower(1), serve_follower(2)};
  int subs[3];
  for (int n = 0; n < 3; n++) {
    subs[n] = talk_connect(resp_server_port(servers[n]));
    talk(subs[n], "PSUBSCRIBE *\r\nSSUBSCRIBE c\r\n",
         "*3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:1\r\n*3\r\n$10\r\nssubscribe\r\n$1\r\nc\r\n:1\r\n");
  }
  talk(fd, "PUBSUB SHARDCHANNELS\r\nPUBSUB SHARDNUMSUB c\r\n", "*1\r\n$1\r\nc\r\n*2\r\n$1\r\nc\r\n:1\r\n");
  talk(fd, "MULTI\r\nSET k 1\r\nSPUBLISH c 1\r\nEXEC\r\nPUBLISH c 2\r\n", QUEUED_TWO "*2\r\n+OK\r\n:1\r\n:2\r\n");
  talk_expect(sub, MESSAGE("2"));
  for (int n = 0; n < 3; n++) {
    talk_expect(subs[n], "*3\r\n$8\r\nsmessage\r\n$1\r\nc\r\n$1\r\n1\r\n"
                         "*4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$1\r\nc\r\n$1\r\n2\r\n");
    talk(subs[n], "SUNSUBSCRIBE\r\n", "*3\r\n$12\r\nsunsubscribe\r\n$1\r\nc\r\n:0\r\n");
    hears_nothing(subs[n]);
    close(subs[n]);
  }
  resp_server_stop(servers[2]);
  resp_server_stop(servers[1]);
}
END_TEST

START_TEST(a_transaction_in_doubt_publishes_nothing) {
  char said[400];
  struct proxy *link = proxy_start(cluster.node[0].port);
  node_follow_port(&cluster.node[1], proxy_port(link));
  node_open(&cluster.node[1]);
  await_streaming(&cluster.node[0], 1);
  proxy_mode(link, PROXY_STALL);
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 100\r\nMULTI\r\nPUBLISH c x\r\nSET k 1\r\nEXEC\r\n", "+OK\r\n" QUEUED_TWO);
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(said[0] == '-', "%s", said);
  hears_nothing(sub);
  node_close(&cluster.node[1]);
  proxy_stop(link);
}
END_TEST

START_TEST(a_publisher_at_a_former_primary_is_sent_to_look_for_the_new_one) {
  ck_assert_int_eq(dw_follow(cluster.node[0].e, NULL), DW_OK);
  if (_i) talk(fd, "MULTI\r\n", "+OK\r\n");
  send_large("PUBLISH", "c", _i == 2 ? 300000 : 1);
  if (_i) talk(fd, "EXEC\r\n", "+QUEUED\r\n*1\r\n");
  talk_expect(fd, ":1\r\n");
  talk_expect_end(fd);
}
END_TEST

int main(void) {
  Suite *s = suite_create("pubsub");
  TCase *t = tcase_create("pubsub");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, each_subscription_hears_once_in_its_own_protocol);
  tcase_add_test(t, a_transaction_publishes_if_and_only_if_it_is_done);
  tcase_add_test(t, only_the_node_speaks_on_sentinels_channels);
  tcase_add_test(t, who_does_not_read_is_let_go_and_counted);
  tcase_add_test(t, whoever_hears_of_a_write_can_read_it_on_any_node);
  tcase_add_test(t, sharded_channels_have_their_own_names_on_every_node);
  tcase_add_test(t, a_transaction_in_doubt_publishes_nothing);
  tcase_add_loop_test(t, a_publisher_at_a_former_primary_is_sent_to_look_for_the_new_one, 0, 3);
  suite_add_tcase(s, t);
  return check_main(s);
}
