/* Tests keyspace notifications and client-side caching.
 *
 * A commit is reported before its writer is answered, and waiting messages are sent before the reply to a command. So
 * whatever arrives before the reply to a PING is everything that the earlier writes have caused. */
#include <stdlib.h>
#include <unistd.h>

#include "engine/apply/apply_listeners.h"
#include "replication/server/config/event_classes.h"
#include "tests/integration/resp/resp_users_fixture.h"
#include "tests/support/await.h"

#define DO(to, ...) ck_assert_msg(ask(to, __VA_ARGS__)[0] != '-', "%s", reply)
#define NEXT(from, expected) ck_assert_str_eq(next(from), expected)
#define RECEIVED(from, expected) ck_assert_str_eq(received(from), expected)

/* Returns the next reply or message without its framing, as words. A nil is "nil". */
static const char *next(int from) {
  static char raw[1 << 20], words[1 << 20];
  char *at = words, *rest = NULL;
  talk_reply(from, raw, sizeof raw);
  *at = 0;
  for (const char *line = strtok_r(raw, "\r\n", &rest); line; line = strtok_r(NULL, "\r\n", &rest)) {
    const bool nil = strcmp(line, "_") == 0 || strcmp(line, "$-1") == 0;
    if (nil || !strchr("$*>%~", *line)) at += sprintf(at, "%s%s", at == words ? "" : " ", nil ? "nil" : line);
  }
  return words;
}

/* Returns all that has been sent so far, with the usual beginnings of messages left out. */
static const char *received(int from) {
  static const char *const usual[] = {"invalidate ", "pmessage __keyevent@* __keyevent@0__:", "message __redis__:"};
  static char all[1 << 16];
  size_t n = 0;
  all[0] = 0;
  talk_send(from, "PING\r\n");
  for (const char *m = next(from); strcmp(m, "+PONG") != 0 && strcmp(m, "pong") != 0; m = next(from)) {
    for (size_t i = 0; i < sizeof usual / sizeof *usual; i++)
      if (strncmp(m, usual[i], strlen(usual[i])) == 0) m += strlen(usual[i]);
    n += (size_t)snprintf(all + n, sizeof all - n, "%s%s", n ? ", " : "", m);
    ck_assert_uint_lt(n, sizeof all);
  }
  return all;
}

static void set_events(const char *letters) {
  uint32_t classes;
  ck_assert(event_classes_parse(letters, &classes));
  server_options.keyspace_events = classes;
  resp_server_tune(server, &server_options);
}

static int subscribe(int to) {
  DO(to, "PSUBSCRIBE __keyevent@*");
  return to;
}

static int track(int to, const char *options) {
  DO(to, "HELLO 3");
  ANSWERS(to, OK, "CLIENT TRACKING ON %s", options);
  return to;
}

static long long info(const char *name) {
  const char *at = strstr(ask(fd, "INFO clients stats"), name);
  ck_assert_ptr_nonnull(at);
  return strtoll(at + strlen(name) + 1, NULL, 10);
}

static void set_large(int to, const char *key) {
  static char value[300000];
  char head[100];
  memset(value, 'v', sizeof value);
  snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$%zu\r\n", strlen(key), key, sizeof value);
  talk_send(to, head);
  talk_send_n(to, value, sizeof value);
  talk(to, "\r\n", OK);
}

/* ---- keyspace notifications ------------------------------------------------------------------------ */

START_TEST(the_letters_are_printed_as_redis_prints_them) {
  static const char *const cases[][2] = {{"", ""}, {"KEA", "AKE"}, {"Egx", "gxE"}, {"KE$lshzxe", "$lshzxeKE"}};
  char text[EVENT_CLASSES_BYTES];
  uint32_t classes;
  for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
    ck_assert(event_classes_parse(cases[i][0], &classes));
    ck_assert_str_eq(event_classes_format(classes, text), cases[i][1]);
  }
  ck_assert(!event_classes_parse("Ka", &classes));
}
END_TEST

START_TEST(each_command_has_its_events) {
  static const char *const steps[][2] = {
      {"SET s 1 EX 1000", "set s, expire s"},
      {"INCR s", "incrby s"},
      {"APPEND s 0", "append s"},
      {"SETRANGE s 0 3", "setrange s"},
      {"INCRBYFLOAT s 0.5", "incrbyfloat s"},
      {"SETBIT s 100 1", "setbit s"},
      {"EXPIRE s 2000", "expire s"},
      {"PERSIST s", "persist s"},
      {"PERSIST s", ""},
      {"RENAME s t", "rename_from s, rename_to t"},
      {"COPY t s", "copy_to s"},
      {"MOVE t 15", "move_from t, pmessage __keyevent@* __keyevent@15__:move_to t"},
      {"EXPIRE s -1", "del s"},
      {"MSET a 1 b 2", "set a, set b"},
      {"DEL a missing b", "del a, del b"},
      {"HSET h f 1", "hset h"},
      {"EXPIRE h 1000", "expire h"},
      {"RENAME h g", "rename_from h, rename_to g"},
      {"HDEL g f", "hdel g, del g"},
      {"SADD s m", "sadd s"},
      {"SINTERSTORE s s missing", "del s"},
      {"ZADD z 1 m", "zadd z"},
      {"XADD x 1 f v", "xadd x"},
      {"XGROUP CREATE x g 0", "xgroup-create x"},
      {"FLUSHALL", ""},
  };
  const int sub = subscribe(stranger());
  DO(fd, "SET before 1");
  set_events("EA");
  for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
    DO(fd, "%s", steps[i][0]);
    RECEIVED(sub, steps[i][1]);
  }
#define PUSH "*3\r\n$5\r\nRPUSH\r\n$1\r\nl\r\n$1\r\nv\r\n"
  talk(fd, PUSH PUSH PUSH, ":1\r\n:2\r\n:3\r\n");
  RECEIVED(sub, "rpush l, rpush l, rpush l");

  set_events("Kl");
  DO(sub, "SUBSCRIBE __keyspace@0__:l __keyspace@0__:s");
  (void)next(sub);
  talk(fd, "SET s 1\r\nLPUSH l v\r\n", OK ":4\r\n");
  RECEIVED(sub, "message __keyspace@0__:l lpush");
  set_events("");
  DO(fd, "LPUSH l v");
  RECEIVED(sub, "");
  close(sub);
}
END_TEST

START_TEST(expiry_and_eviction_are_not_deletes) {
  stop_server();
  cluster.node[0].opt.max_bytes = 1u << 20;
  node_reopen(&cluster.node[0]);
  start_server();
  set_events("Egxe");
  const int sub = subscribe(stranger()), cache = track(stranger(), "BCAST NOLOOP PREFIX brief");
  DO(cache, "SET brief 1 PX 1");
  NEXT(sub, "pmessage __keyevent@* __keyevent@0__:expire brief");
  NEXT(sub, "pmessage __keyevent@* __keyevent@0__:expired brief");
  RECEIVED(cache, "brief");
  for (char key[] = "k0"; key[1] < '8'; key[1]++) set_large(fd, key);
  ck_assert_ptr_nonnull(strstr(next(sub), "__keyevent@0__:evicted k"));
  close(sub);
  close(cache);
}
END_TEST

/* ---- client-side caching --------------------------------------------------------------------------- */

START_TEST(every_kind_of_read_is_invalidated_once) {
  static const struct {
    const char *commands;
    int replies;
  } reads[] = {{"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", 1},
               {"MGET other k\r\n", 1},
               {"TTL k\r\n", 1},
               {"HGETALL k\r\n", 1},
               {"SINTERCARD 2 other k\r\n", 1},
               {"OBJECT ENCODING k\r\n", 1},
               {"XREAD STREAMS k 0\r\n", 1},
               {"SET w 1\r\nGET k\r\nSET w 2\r\n", 3},
               {"MULTI\r\nGET k\r\nEXEC\r\n", 3},
               {"MULTI\r\nGET k\r\nSET w 1\r\nEXEC\r\n", 4},
               {"SET w 1\r\nMULTI\r\nGET k\r\nEXEC\r\nSET w 2\r\n", 5},
               {"CLIENT TRACKING OFF\r\nMULTI\r\nCLIENT TRACKING ON\r\nGET k\r\nEXEC\r\n", 5}};
  const int cache = track(stranger(), "");
  for (size_t i = 0; i < 2 * sizeof reads / sizeof *reads; i++) {
    if (i % 2) set_large(fd, "k"); /* a worker reads it */
    talk_send(cache, reads[i / 2].commands);
    for (int n = 0; n < reads[i / 2].replies; n++) (void)next(cache);
    talk(fd, "SET k 1\r\nSET k 2\r\nSET unread 1\r\n", OK OK OK);
    RECEIVED(cache, "k");
  }
  talk(cache, "SET own 1\r\nGET own\r\n", OK "$1\r\n1\r\n"); /* the read has waited for the write */
  talk(fd, "DEL k\r\nHSET h f 1\r\n", ":1\r\n:1\r\n");
  DO(cache, "EXISTS h k");
  DO(fd, "RENAME h k");
  RECEIVED(cache, "h, k");
  talk(cache, "GET a\r\nMULTI\r\nFLUSHALL\r\nEXEC\r\n", "_\r\n" OK "+QUEUED\r\n*1\r\n" OK);
  RECEIVED(cache, "nil");
  ck_assert_int_eq(info("tracking_total_keys"), 0);
  talk(cache, "GET a\r\nRESET\r\nCLIENT GETREDIR\r\n", "_\r\n+RESET\r\n:-1\r\n");
  ck_assert_int_eq(info("tracking_clients") + info("dw_tracking_bytes"), 0);
  close(cache);
}
END_TEST

/* The writer and the reader race. If the reader has not been sent an invalidation after its value, that is current. */
START_TEST(an_invalidation_never_overtakes_the_old_value) {
  static const char *const reads[] = {"GET n\r\n", "SET w 1\r\nGET n\r\nSET w 2\r\n", "MGET n large\r\n"};
  const int cache = track(stranger(), "");
  set_large(fd, "large");
  DO(fd, "SET n 0");
  for (long long n = 1; n <= 300; n++) {
    long long cached = -1;
    talk_send(n % 2 ? fd : cache, n % 2 ? "INCR n\r\n" : reads[n % 3]);
    talk_send(n % 2 ? cache : fd, n % 2 ? reads[n % 3] : "INCR n\r\n");
    ck_assert_int_eq(talk_int(fd, ""), n);
    talk_send(cache, "PING\r\n");
    for (const char *m = next(cache); strcmp(m, "+PONG") != 0; m = next(cache))
      if (*m != '+') cached = *m == 'i' ? -1 : strtoll(m, NULL, 10);
    ck_assert_msg(cached == -1 || cached == n, "%lld is cached instead of %lld", cached, n);
  }
  close(cache);
}
END_TEST

START_TEST(a_blocked_or_muted_client_gets_its_invalidations) {
  const int cache = track(stranger(), "");
  talk(cache, "MGET a b list\r\nBLMOVE source list LEFT LEFT 0\r\n", "*3\r\n_\r\n_\r\n_\r\n");
  DO(fd, "SET a 1");
  NEXT(cache, "invalidate a");
  DO(fd, "RPUSH source element");
  NEXT(cache, "element");
  NEXT(cache, "invalidate list");
  talk_send(cache, "CLIENT REPLY OFF\r\nGET unheard\r\nSET b 1\r\n");
  NEXT(cache, "invalidate b");
  talk(cache, "GET unheard\r\nCLIENT REPLY ON\r\n", OK);
  close(cache);
}
END_TEST

START_TEST(the_options_select_the_keys) {
  const int in = track(stranger(), "OPTIN"), out = track(stranger(), "OPTOUT");
  const int quiet = track(stranger(), "NOLOOP"), all = track(stranger(), "BCAST PREFIX a PREFIX cc");
  talk(in, "GET a\r\nCLIENT CACHING YES\r\nGET b\r\nGET c\r\nCLIENT CACHING YES\r\nMULTI\r\nGET d\r\nEXEC\r\n",
       "_\r\n" OK "_\r\n_\r\n" OK OK "+QUEUED\r\n*1\r\n_\r\n");
  talk(out, "GET a\r\nCLIENT CACHING NO\r\nGET b\r\nGET c\r\nMULTI\r\nGET d\r\nCLIENT CACHING NO\r\nEXEC\r\n",
       "_\r\n" OK "_\r\n_\r\n" OK "+QUEUED\r\n+QUEUED\r\n*2\r\n_\r\n" OK);
  talk(quiet, "GET own\r\nSET own 1\r\nINCR own\r\n", "_\r\n" OK ":2\r\n");
  RECEIVED(quiet, "");
  DO(fd, "MSET a 1 a2 1 b 1 c 1 ccc 1 d 1 own 1");
  RECEIVED(in, "b, d");
  RECEIVED(out, "a, c, d");
  RECEIVED(all, "a a2, ccc");
  RECEIVED(quiet, "own"); /* it may have cached its own write */
  DO(fd, "SET own 2");
  RECEIVED(quiet, "");

  talk_send(all, "CLIENT TRACKINGINFO\r\n");
  NEXT(all, "flags on bcast redirect :0 prefixes cc a");
  MENTIONS(all, " flags=t ", "CLIENT INFO");
  MENTIONS(all, "-ERR Prefix 'c' overlaps with an existing prefix 'cc'", "CLIENT TRACKING ON BCAST PREFIX c");
  MENTIONS(all, "-ERR You can't switch BCAST", "CLIENT TRACKING ON");
  MENTIONS(in, "-ERR You can't switch OPTIN/OPTOUT", "CLIENT TRACKING ON OPTOUT");
  MENTIONS(in, "-ERR CLIENT CACHING NO is only valid", "CLIENT CACHING NO");
  MENTIONS(fd, "-ERR CLIENT CACHING can be called only", "CLIENT CACHING YES");
  MENTIONS(fd, "-ERR PREFIX option requires BCAST", "CLIENT TRACKING ON PREFIX a");
  MENTIONS(fd, "-ERR The client ID you want redirect to does not exist", "CLIENT TRACKING ON REDIRECT 0");
  MENTIONS(fd, "-ERR syntax error", "CLIENT TRACKING ON REDIRECT");
  close(in), close(out), close(quiet), close(all);
  AWAIT("an empty table", info("tracking_clients") + info("dw_tracking_bytes") == 0);
}
END_TEST

START_TEST(a_redirect_loses_nothing_silently) {
  const int target = stranger(), old = stranger(), modern = stranger();
  const long long id = talk_int(target, "CLIENT ID\r\n");
  DO(modern, "HELLO 3");
  ANSWERS(old, OK, "CLIENT TRACKING ON REDIRECT %lld", id);
  ANSWERS(modern, OK, "CLIENT TRACKING ON REDIRECT %lld", id);
  ck_assert_int_eq(talk_int(old, "CLIENT GETREDIR\r\n"), id);
  DO(old, "MGET early a c");
  DO(modern, "MGET b c");
  DO(fd, "SET early 1");
  RECEIVED(old, "");
  DO(target, "SUBSCRIBE __redis__:invalidate"); /* too late for that key */
  RECEIVED(target, "invalidate nil");
  DO(fd, "SET a 1");
  NEXT(target, "message __redis__:invalidate a");
  DO(fd, "SET b 1");
  NEXT(target, "message __redis__:invalidate b");

  close(target);
  AWAIT("the target's end", info("connected_clients") == 3);
  char broken[64];
  snprintf(broken, sizeof broken, "tracking-redir-broken :%lld", id);
  AWAIT("the report", (ask(modern, "GET d"), ask(fd, "SET d 1"), strcmp(received(modern), broken) == 0));
  MENTIONS(modern, "broken_redirect", "CLIENT TRACKINGINFO");
  DO(fd, "SET c 1");
  talk_expect_end(old);
  close(old), close(modern);
}
END_TEST

START_TEST(what_exceeds_a_limit_is_invalidated) {
  const int cache = track(stranger(), ""), all = track(stranger(), "BCAST");
  server_options.tracking_max_keys = 2;
  resp_server_tune(server, &server_options);
  DO(cache, "MGET a b a c");
  RECEIVED(cache, "b");

  enum { KEYS = 2000, MEMORY = 1 << 20 };
  server_options.tracking_max_keys = 0;
  server_options.client_memory = MEMORY;
  resp_server_tune(server, &server_options);
  dw_batch *batch = dw_batch_create();
  int evicted = 0;
  for (int i = 0; i < KEYS; i++) {
    char key[128];
    snprintf(key, sizeof key, "%0100d", i);
    ck_assert_int_eq(dw_batch_put(batch, key, strlen(key), "", 0), DW_OK);
    talk_send(cache, "GET ");
    talk_send(cache, key);
    talk_send(cache, "\r\n");
  }
  talk_send(cache, "PING\r\n");
  for (const char *m = next(cache); strcmp(m, "+PONG") != 0; m = next(cache)) evicted += *m == 'i';
  ck_assert_int_le(info("dw_tracking_bytes"), MEMORY / 4);
  ck_assert_int_eq(evicted + info("tracking_total_keys"), KEYS + 2);
  ck_assert_int_eq(dw_write(cluster.node[0].e, NULL, batch, NULL), DW_OK);
  NEXT(all, "invalidate nil");
  dw_batch_destroy(batch);
  close(cache), close(all);
}
END_TEST

/* ---- with users ------------------------------------------------------------------------------------ */

START_TEST(no_message_names_a_key_that_the_user_may_not_read) {
  const int sub = subscribe(user("events", "~a:* %W~w:* &* +@read +@write"));
  const int all = track(user("all", "~a:* ~b:* +@read"), "BCAST"), some = track(user("some", "~* +@read"), "");
  DO(sub, "PSUBSCRIBE __keyspace@*");
  set_events("KEA");
  DO(some, "MGET a:1 b:1");
  DO(fd, "MSET secret 1 w:1 1 a:1 1");
  RECEIVED(sub, "pmessage __keyspace@* __keyspace@0__:a:1 set, set a:1");
  RECEIVED(all, "a:1");
  RECEIVED(some, "a:1");
  MENTIONS(some, "-NOPERM", "CLIENT TRACKING ON REDIRECT %lld", talk_int(all, "CLIENT ID\r\n"));

  DO(fd, "ACL SETUSER all resetkeys ~a:*");
  DO(fd, "ACL SETUSER some resetkeys ~a:*");
  DO(fd, "SET b:1 1");
  RECEIVED(all, "nil");
  RECEIVED(some, "nil");
  DO(fd, "ACL DELUSER all");
  DO(fd, "SET a:1 2");
  talk_expect_end(all);
  close(sub), close(all), close(some);
}
END_TEST

START_TEST(a_follower_reports_commits_and_what_it_has_missed) {
  struct cluster_node *follower = &cluster.node[1];
  struct resp_options o = {.listen = "127.0.0.1:0", .keyspace_events = EVENTS_BY_NAME | EVENTS_ALL, .watch_ms = 60000};
  struct resp_server *slow, *quick;
  char address[40];
  DO(fd, "SET k 1 EX 1000");
  open_without_primary(follower);
  ck_assert_int_eq(resp_server_start(follower->e, &o, &slow), DW_OK); /* its timer does nothing during the test */
  o.watch_ms = 1;
  ck_assert_int_eq(resp_server_start(follower->e, &o, &quick), DW_OK);
  const int cache = track(talk_connect(resp_server_port(slow)), "");
  const int alone = track(talk_connect(resp_server_port(quick)), "");
  NEXT(alone, "invalidate nil"); /* the node follows no primary */
  ANSWERS(cache, "_\r\n", "GET k");

  snprintf(address, sizeof address, "127.0.0.1:%u", cluster.node[0].port);
  ck_assert_int_eq(dw_follow(follower->e, address), DW_OK);
  NEXT(cache, "invalidate nil"); /* a primary with users sends a checkpoint */
  await_streaming(&cluster.node[0], 1);
  const int sub = subscribe(talk_connect(resp_server_port(slow)));
  ANSWERS(cache, "$1\r\n1\r\n", "GET k");
  set_events("EA");
  DO(fd, "APPEND k 2");
  NEXT(sub, "pmessage __keyevent@* __keyevent@0__:append k");
  ck_assert_str_eq(node_get(follower, NULL, "k"), "12");
  RECEIVED(cache, "k");

  ck_assert_int_eq(dw_follow(cluster.node[0].e, NULL), DW_OK);
  ck_assert_int_eq(dw_promote(follower->e, &(dw_promote_options){.force = 1}), DW_OK);
  DO(cache, "GET k");
  node_put(follower, "k", "3");
  RECEIVED(cache, "k");
  RECEIVED(sub, "set k");
  close(cache), close(alone), close(sub);
  resp_server_stop(slow);
  resp_server_stop(quick);
}
END_TEST

START_TEST(a_subscriber_that_has_missed_events_is_disconnected) {
  const int sub = subscribe(stranger()), other = stranger();
  DO(other, "PSUBSCRIBE jobs*");
  set_events("EA");
  apply_listeners_missed(cluster.node[0].e);
  talk_expect_end(sub);
  RECEIVED(other, "");
  close(sub), close(other);
}
END_TEST

int main(void) {
  Suite *s = suite_create("notify");
  TCase *open = tcase_create("open"), *secure = tcase_create("users");
  tcase_add_checked_fixture(open, resp_fixture_start, resp_fixture_end);
  tcase_add_test(open, the_letters_are_printed_as_redis_prints_them);
  tcase_add_test(open, each_command_has_its_events);
  tcase_add_test(open, expiry_and_eviction_are_not_deletes);
  tcase_add_test(open, a_subscriber_that_has_missed_events_is_disconnected);
  tcase_add_test(open, every_kind_of_read_is_invalidated_once);
  tcase_add_test(open, an_invalidation_never_overtakes_the_old_value);
  tcase_add_test(open, a_blocked_or_muted_client_gets_its_invalidations);
  tcase_add_test(open, the_options_select_the_keys);
  tcase_add_test(open, a_redirect_loses_nothing_silently);
  tcase_add_test(open, what_exceeds_a_limit_is_invalidated);
  suite_add_tcase(s, open);
  tcase_add_checked_fixture(secure, setup, teardown);
  tcase_add_test(secure, no_message_names_a_key_that_the_user_may_not_read);
  tcase_add_test(secure, a_follower_reports_commits_and_what_it_has_missed);
  suite_add_tcase(s, secure);
  return check_main(s);
}
