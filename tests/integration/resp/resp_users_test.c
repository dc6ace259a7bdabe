/* Tests logins and changes to users, through the RESP server of real nodes. */
#include <sys/socket.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "tests/integration/resp/resp_users_fixture.h"
#include "tests/support/await.h"

/* ---- without users, and the first one -------------------------------------------------------------- */

START_TEST(test_the_first_user_is_an_administrator_and_closes_the_cluster) {
  const int listener = stranger();
  ANSWERS(fd, OK, "AUTH default whatever");
  ANSWERS(fd, "*1\r\n$34\r\nuser default on nopass ~* &* +@all\r\n", "ACL LIST");
  MENTIONS(listener, "subscribe", "SUBSCRIBE news");
  MENTIONS(fd, "must be an enabled administrator", "ACL SETUSER app on nopass ~* +@read");
  MENTIONS(fd, "must be an enabled administrator", "ACL SETUSER root on +@admin");
  MENTIONS(fd, "must be an enabled administrator", "ACL SETUSER default off");
  ANSWERS(fd, ":0\r\n", "ACL DELUSER app");
  ck_assert_int_eq(engine_format(cluster.node[0].e), 1);
  ANSWERS(fd, OK, "SET a 1");

  ANSWERS(fd, OK, "ACL SETUSER root on >secret ~* +@all");
  ANSWERS(fd, NOAUTH, "GET a");
  talk_expect_end(listener);
  ANSWERS(fd, WRONG, "AUTH default whatever");
  MENTIONS(fd, "NOAUTH HELLO must be called", "HELLO 3");
  talk(fd, "AUTH root secret\r\nGET a\r\nRESET\r\nGET a\r\n", OK "$1\r\n1\r\n+RESET\r\n" NOAUTH);
  MENTIONS(fd, "dabbawal", "HELLO 3 SETNAME me AUTH root secret");
  MENTIONS(fd, " user=root ", "CLIENT INFO");
  close(listener);
}
END_TEST

START_TEST(test_a_user_over_the_rate_limit_is_refused_or_waits) {
  ANSWERS(fd, OK, "ACL SETUSER default");
  const int app = user("app", "~* +@read +@write"), other = user("other", "~* +@read +@write");
  resp_server_tune(server, &(struct resp_options){.user_write_rate = 2});
  int done = 0;
  while (done < 1000 && *ask(app, "INCR n") == ':') done++;
  ck_assert_msg(strstr(reply, "-OVERLOADED retry-after-ms=") == reply, "%s", reply);
  ANSWERS(other, OK, "SET a 1");
  for (int i = 0; i < 10; i++) ANSWERS(fd, OK, "SET a 1"); /* an administrator */
  ANSWERS(app, OK, "DW.BULK");
  char expected[32];
  snprintf(expected, sizeof expected, ":%d\r\n", done + 1);
  ANSWERS(app, expected, "INCR n");
  close(app);
  close(other);
}
END_TEST

START_TEST(test_a_cluster_changes_over_by_way_of_the_user_default) {
  ANSWERS(fd, OK, "ACL SETUSER default");
  const int app = user("app", "~* +@read +@write"), old = stranger();
  ANSWERS(old, OK, "SET a 1");
  ck_assert(!users_login_required(users));
  ANSWERS(fd, OK, "ACL SETUSER default >secret");
  ANSWERS(old, NOAUTH, "GET a");
  ANSWERS(app, "$1\r\n1\r\n", "GET a");
  ANSWERS(old, OK, "AUTH secret");
  ck_assert(users_login_required(users));
  close(app);
  close(old);
}
END_TEST

START_TEST(test_a_closed_node_without_users_takes_the_local_socket_and_the_first_certificate) {
  struct login local = {0}, first = {0}, other = {0};
  teardown();
  start_with(&(struct users_options){.closed = true});
  ANSWERS(fd, NOAUTH, "ACL SETUSER me on nopass +@all");
  ANSWERS(fd, WRONG, "AUTH default whatever");
  users_login_local(&local);
  ck_assert(users_allow(users, &local, PERMS_ALL));
  ck_assert(!users_login_certificate(users, "alice", &other));
  ck_assert(!users_allow(users, &other, 0));
  ck_assert(users_login_certificate(users, "admin", &first));
  ck_assert(users_allow(users, &first, PERM_ADMIN));
}
END_TEST

/* ---- changes --------------------------------------------------------------------------------------- */

START_TEST(test_a_log_in_ends_with_its_user_or_its_password) {
  const int old = stranger(), new = stranger(), again = stranger(), off = user("off", "");
  ANSWERS(fd, OK, "ACL SETUSER app on >old >new");
  ANSWERS(old, OK, "AUTH app old");
  ANSWERS(new, OK, "AUTH app new");
  ANSWERS(new, WRONG, "AUTH app other");
  ANSWERS(fd, OK, "ACL SETUSER app <old");
  ANSWERS(old, TAKEN_AWAY, "PING");
  talk_expect_end(old);
  ANSWERS(again, WRONG, "AUTH app old"); /* though it was proven once */
  ANSWERS(new, "$3\r\napp\r\n", "ACL WHOAMI");
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app app nobody");
  ANSWERS(fd, OK, "ACL SETUSER app on nopass"); /* another one of that name */
  ANSWERS(new, TAKEN_AWAY, "PING");
  ANSWERS(fd, OK, "ACL SETUSER off off");
  ANSWERS(off, TAKEN_AWAY, "PING");
  ANSWERS(again, WRONG, "AUTH off any");
  close(old), close(new), close(again), close(off);
}
END_TEST

START_TEST(test_stating_the_same_password_again_keeps_connections) {
  const int app = stranger();
  ANSWERS(fd, OK, "ACL SETUSER app reset on >one ~* +@write");
  ANSWERS(app, OK, "AUTH app one");
  ANSWERS(fd, OK, "ACL SETUSER app reset on >one ~* +@write");
  ANSWERS(app, OK, "SET a 1");
  ANSWERS(fd, OK, "ACL SETUSER app resetpass >two >one");
  ANSWERS(app, OK, "SET a 2");
  ANSWERS(fd, OK, "ACL SETUSER app resetpass >two");
  ANSWERS(app, TAKEN_AWAY, "SET a 3");
  close(app);
}
END_TEST

static uint32_t id_of(const char *name) {
  struct login l = {0};
  ck_assert(users_login_certificate(users, name, &l));
  const uint32_t id = l.id;
  login_end(&l);
  return id;
}

START_TEST(test_ids_are_given_once_and_names_stay_known) {
  char name[USER_NAME_BYTES];
  dw_engine *stopped;
  ANSWERS(fd, OK, "ACL SETUSER app on");
  const uint32_t first = id_of("app");
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app");
  ANSWERS(fd, OK, "ACL SETUSER app on");
  ck_assert_uint_eq(id_of("app"), first + 1);
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app");
  node_put(&cluster.node[0], "a", "1"); /* behind it the delete is known to be committed */
  ck_assert_int_eq(dw_open_read_only(cluster.node[0].dir, NULL, &stopped), DW_OK);
  ck_assert_int_eq(users_name_of(stopped, first, name), DW_OK);
  ck_assert_str_eq(name, "app");
  ck_assert_int_eq(users_name_of(stopped, first + 2, name), DW_NOT_FOUND);
  ck_assert_int_eq(dw_close(stopped), DW_OK);
}
END_TEST

START_TEST(test_the_last_administrator_stays) {
  static const char *const refused[] = {"SETUSER root off",     "SETUSER root -@admin",      "SETUSER root resetpass",
                                        "SETUSER root reset",   "SETUSER root -acl|setuser", "SETUSER root -@dangerous",
                                        "SETUSER root -config", "SETUSER root -ping",        "DELUSER root",
                                        "DELUSER root keyless"};
  ANSWERS(fd, OK, "ACL SETUSER keyless on +@admin");
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
    MENTIONS(fd, "no enabled administrator", "ACL %s", refused[i]);
  const int other = user("other", "+@admin");
  MENTIONS(fd, "no enabled administrator", "ACL DELUSER root other");
  talk_send(fd, "ACL DELUSER other\r\n");
  const bool one = strcmp(ask(other, "ACL DELUSER root"), ":1\r\n") == 0;
  talk_reply(fd, reply, sizeof reply);
  ck_assert_int_eq(one + (reply[0] == ':'), 1);
  close(other);
}
END_TEST

START_TEST(test_a_rule_that_is_refused_changes_nothing) {
  static const char *const rules[] = {"+dw.keys", "-flushal",        "-config|nope", "+@hash", "-auth", "-",
                                      "+@pubsub", "\"(~a +@read)\"", "#00",          "-~none", ">"};
  for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
    MENTIONS(fd, "-ERR Error in ACL SETUSER modifier", "ACL SETUSER app on +@read %s", rules[i]);
  ANSWERS(fd, "*1\r\n$4\r\nroot\r\n", "ACL USERS");
}
END_TEST

START_TEST(test_certificates_log_in_users_and_only_some_may_follow) {
  struct login l = {0};
  ANSWERS(fd, OK, "ACL SETUSER copy on +@replicate");
  ck_assert(users_may_replicate(users, "copy"));
  ck_assert(!users_may_replicate(users, "root") && !users_may_replicate(users, "admin"));
  ck_assert(!users_login_certificate(users, "admin", &l));
  ck_assert(users_login_certificate(users, "copy", &l));
  ck_assert(users_allow(users, &l, 0) && !users_allow(users, &l, PERM_MONITOR));
  ANSWERS(fd, OK, "ACL SETUSER copy off");
  ck_assert(!users_allow(users, &l, 0) && !users_may_replicate(users, "copy"));
}
END_TEST

START_TEST(test_a_user_that_a_newer_release_wrote_can_not_log_in_and_is_left_alone) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(batch_put_in(b, NS_USERS, "ufuture", 7, "\2", 1), DW_OK);
  ck_assert_int_eq(dw_write(cluster.node[0].e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  ANSWERS(fd, WRONG, "AUTH future any");
  ANSWERS(fd, OK, "SET a 1");
  MENTIONS(fd, "a newer release", "ACL SETUSER future on");
}
END_TEST

/* ---- proofs ---------------------------------------------------------------------------------------- */

static atomic_int woken;
static void wake(void *arg) {
  (void)arg;
  atomic_fetch_add(&woken, 1);
}

START_TEST(test_many_who_come_at_once_share_a_proof_and_later_ones_need_none) {
  enum { MANY = 3000 }; /* more than there are turns */
  static struct proof *proofs[MANY];
  char peer[40];
  struct credentials who = {"app", "secret", 3, 6, peer};
  struct login l = {0};
  int pending = 0;
  ANSWERS(fd, OK, "ACL SETUSER app on >secret");
  atomic_store(&woken, 0);
  for (int i = 0; i < MANY; i++) {
    snprintf(peer, sizeof peer, "host%d:1", i);
    const enum auth_result v = users_check_password(users, &who, &l, wake, NULL, &proofs[pending]);
    ck_assert(v == AUTH_PENDING || v == AUTH_OK);
    pending += v == AUTH_PENDING;
  }
  AWAIT("all proofs", atomic_load(&woken) == pending);
  for (int i = 0; i < pending; i++) ck_assert_int_eq(users_check_password_end(users, proofs[i], &l), AUTH_OK);
  ANSWERS(fd, OK, "ACL SETUSER app +@read");
  ck_assert_int_eq(users_check_password(users, &who, &l, wake, NULL, proofs), AUTH_OK);
  who.password = "secreT";
  ck_assert_int_eq(users_check_password(users, &who, &l, wake, NULL, proofs), AUTH_PENDING);
  AWAIT("the wrong proof", atomic_load(&woken) == pending + 1);
  ck_assert_int_eq(users_check_password_end(users, proofs[0], &l), AUTH_WRONG);
  login_end(&l);
}
END_TEST

START_TEST(test_who_hangs_up_during_his_proof_leaves_nothing_behind) {
  for (int i = 0; i < 3; i++) {
    const int hasty = stranger();
    talk_send(hasty, i ? "AUTH nobody one\r\nPING\r\n" : "AUTH nobody two\r\n");
    setsockopt(hasty, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    ANSWERS(fd, "+PONG\r\n", "PING");
    close(hasty);
  }
  talk_send(fd, "AUTH nobody three\r\n"); /* and the server stops meanwhile */
}
END_TEST

/* ---- followers ------------------------------------------------------------------------------------- */

START_TEST(test_a_new_follower_is_never_open_and_changes_reach_its_connections) {
  struct cluster_node *primary = &cluster.node[0], *follower = &cluster.node[1];
  struct resp_options o = {.listen = "127.0.0.1:0"};
  struct resp_server *its;
  struct login first = {0};
  char address[40];
  ANSWERS(fd, OK, "SET a:1 1");
  close(user("app", PATTERNS));
  open_without_primary(follower);
  ck_assert_int_eq(users_open(follower->e, &(struct users_options){.guarded = true}, &o.users), DW_OK);
  ck_assert_int_eq(resp_server_start(follower->e, &o, &its), DW_OK);
  const int app = talk_connect(resp_server_port(its));
  MENTIONS(app, "-LOADING", "GET a:1");
  MENTIONS(app, "-LOADING", "AUTH app any");
  ck_assert(users_login_certificate(o.users, "admin", &first) && users_allow(o.users, &first, PERM_ADMIN));

  snprintf(address, sizeof address, "127.0.0.1:%u", primary->port);
  ck_assert_int_eq(dw_follow(follower->e, address), DW_OK);
  await_bootstraps(follower, 1); /* though the log is there from its beginning */
  ck_assert(!users_allow(o.users, &first, 0));
  ANSWERS(app, NOAUTH, "GET a:1");
  talk(app, "AUTH app any\r\nGET a:1\r\n", OK "$1\r\n1\r\n");
  ANSWERS(fd, OK, "ACL SETUSER app -@read +@admin");
  await_same(primary, follower);
  MENTIONS(app, NO_RIGHT, "GET a:1");
  MENTIONS(app, "-READONLY", "ACL SETUSER app +@read");
  close(app);
  resp_server_stop(its);
  users_close(o.users);
}
END_TEST

#define GETS 200

/* Returns whether all were answered nil; any other answer but a refusal fails the test. */
static bool finds_nothing(int to) {
  static const char get[] = "GET a:1\r\n", nil[] = "$-1\r\n";
  char gets[GETS * (sizeof get - 1)];
  size_t n = 0;
  for (size_t i = 0; i < GETS; i++) memcpy(gets + i * (sizeof get - 1), get, sizeof get - 1);
  if (send(to, gets, sizeof gets, MSG_NOSIGNAL) != sizeof gets) return false;
  for (ssize_t more = 1; more > 0 && n<GETS *(sizeof nil - 1); n += more> 0 ? (size_t)more : 0)
    more = recv(to, reply + n, sizeof reply - 1 - n, 0);
  reply[n] = 0;
  ck_assert_ptr_null(strstr(reply, "$1"));
  return n == GETS * (sizeof nil - 1) && !strstr(reply, "NOAUTH");
}

START_TEST(test_who_reads_at_an_empty_follower_gets_nothing_of_what_comes_with_the_users) {
  struct cluster_node *follower = &cluster.node[1];
  struct resp_options o = {.listen = "127.0.0.1:0"};
  struct resp_server *its;
  char address[40];
  ANSWERS(fd, OK, "SET a:1 1");
  open_without_primary(follower);
  ck_assert_int_eq(users_open(follower->e, &(struct users_options){0}, &o.users), DW_OK);
  ck_assert_int_eq(resp_server_start(follower->e, &o, &its), DW_OK);
  const int eager = talk_connect(resp_server_port(its));
  ck_assert(finds_nothing(eager));
  snprintf(address, sizeof address, "127.0.0.1:%u", cluster.node[0].port);
  ck_assert_int_eq(dw_follow(follower->e, address), DW_OK);
  while (finds_nothing(eager)) continue;
  await_bootstraps(follower, 1);
  close(eager);
  resp_server_stop(its);
  users_close(o.users);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_users");
  TCase *none = tcase_create("none"), *some = tcase_create("some");
  tcase_add_checked_fixture(none, setup_open, teardown);
  tcase_add_test(none, test_the_first_user_is_an_administrator_and_closes_the_cluster);
  tcase_add_test(none, test_a_cluster_changes_over_by_way_of_the_user_default);
  tcase_add_test(none, test_a_user_over_the_rate_limit_is_refused_or_waits);
  tcase_add_test(none, test_a_closed_node_without_users_takes_the_local_socket_and_the_first_certificate);
  tcase_add_checked_fixture(some, setup, teardown);
  tcase_add_test(some, test_a_log_in_ends_with_its_user_or_its_password);
  tcase_add_test(some, test_stating_the_same_password_again_keeps_connections);
  tcase_add_test(some, test_ids_are_given_once_and_names_stay_known);
  tcase_add_test(some, test_the_last_administrator_stays);
  tcase_add_test(some, test_a_rule_that_is_refused_changes_nothing);
  tcase_add_test(some, test_certificates_log_in_users_and_only_some_may_follow);
  tcase_add_test(some, test_a_user_that_a_newer_release_wrote_can_not_log_in_and_is_left_alone);
  tcase_add_test(some, test_many_who_come_at_once_share_a_proof_and_later_ones_need_none);
  tcase_add_test(some, test_who_hangs_up_during_his_proof_leaves_nothing_behind);
  tcase_add_test(some, test_a_new_follower_is_never_open_and_changes_reach_its_connections);
  tcase_add_test(some, test_who_reads_at_an_empty_follower_gets_nothing_of_what_comes_with_the_users);
  suite_add_tcase(s, none);
  suite_add_tcase(s, some);
  return check_main(s);
}
