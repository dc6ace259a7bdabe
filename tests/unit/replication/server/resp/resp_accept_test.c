/* Tests how a node accepts clients: TLS on the RESP and HTTP ports, limits before login, and the local socket. */
#include <check.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/net/net.h"
#include "replication/server/http/http.h"
#include "replication/server/security/preauth.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/server.h"
#include "replication/server/users/users.h"
#include "tests/support/await.h"
#include "tests/support/certs.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"

#define WAIT_MS (60000 * PATIENCE)
#define CROWD 2000
#define BASIC "Authorization: Basic YW5uOnNlY3JldA==\r\n" /* ann:secret */

static struct cluster cluster;
static struct test_authority *authority;
static struct tls_context *node_tls;
static struct users *users;
static struct resp_options options;
static struct http_options http_options;
static struct resp_server *server;
static struct http_server *http;
static char address[32], http_address[32];
static struct dial_access plain, sealed;

static int collect(void *arg, struct node_view *v) {
  return dw_status_get(arg, &v->status);
}

static void setup(void) {
  char dir[400], ca[420];
  struct rlimit files;
  ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &files), 0);
  files.rlim_cur = files.rlim_max;
  ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
  cluster_init(&cluster);
  cluster.node[0].opt.durability = DW_DURABILITY_OS;
  node_open(&cluster.node[0]);
  snprintf(dir, sizeof dir, "%s/tls", cluster.root);
  snprintf(ca, sizeof ca, "%s/" TLS_FILE_CA, dir);
  authority = certs_authority("c", NULL);
  certs_issue(authority, &(struct test_cert){.name = "n", .kind = CERT_NODE}, dir);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.dir = dir}, &node_tls), DW_OK);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.ca = ca, .anonymous = true}, &sealed.tls), DW_OK);
  ck_assert_int_eq(users_open(cluster.node[0].e, &(struct users_options){0}, &users), DW_OK);
  options = (struct resp_options){
      .listen = "127.0.0.1:0", .tls = node_tls, .users = users, .data = cluster.node[0].dir, .login_ms = 10 * WAIT_MS};
  http_options = (struct http_options){.listen = "127.0.0.1:0",
                                       .collect = collect,
                                       .arg = cluster.node[0].e,
                                       .tls = node_tls,
                                       .users = users,
                                       .patience_ms = 10 * WAIT_MS};
}

static void start(void) {
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &options, &server), DW_OK);
  ck_assert_int_eq(http_server_start(&http_options, &http), DW_OK);
  snprintf(address, sizeof address, "127.0.0.1:%u", resp_server_port(server));
  snprintf(http_address, sizeof http_address, "127.0.0.1:%u", http_server_port(http));
}

static void stop(void) {
  http_server_stop(http);
  resp_server_stop(server);
}

static void teardown(void) {
  stop();
  users_close(users);
  tls_context_close(sealed.tls);
  tls_context_close(node_tls);
  certs_free(authority);
  cluster_free(&cluster);
}

/* ---- clients --------------------------------------------------------------------------------------- */

static struct dial dial(const char *to, const struct dial_access *as) {
  struct dial d;
  ck_assert_msg(dial_open(&d, to, as, WAIT_MS) == DW_OK, "%s", dw_last_error());
  return d;
}

/* Says that, and reads until the answer has these words in it. NULL: until the node hangs up. */
static void talk(struct dial *d, const char *say, const char *words) {
  struct buf got = {0};
  int rc = DW_OK;
  for (size_t n = strlen(say); rc == DW_OK && !(words && got.len && memmem(got.data, got.len, words, strlen(words)));
       n = 0)
    rc = dial_exchange(d, say, n, &got, WAIT_MS);
  ck_assert_msg(words ? got.len && memmem(got.data, got.len, words, strlen(words)) : rc == DW_CLOSED || rc == DW_IO,
                "'%.40s' is answered with '%.*s': %s", say, got.len < 300 ? (int)got.len : 300,
                got.len ? (char *)got.data : "", rc ? dw_last_error() : "");
  buf_free(&got);
}

static void once(const char *to, const struct dial_access *as, const char *say, const char *words) {
  struct dial d = dial(to, as);
  talk(&d, say, words);
  dial_close(&d);
}

static void send_all(struct dial *d, const void *bytes, size_t n) {
  ck_assert_int_eq(buf_append(&d->io.out, bytes, n), DW_OK);
  while (connection_has_unsent(&d->io)) {
    ck_assert_int_eq(poll(&(struct pollfd){.fd = d->io.fd, .events = POLLOUT}, 1, WAIT_MS), 1);
    ck_assert_int_eq(connection_send(&d->io), DW_OK);
  }
}

static struct resp_metrics metrics(void) {
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  return m;
}

/* From now on a log-in is required. */
static void start_with_a_user(void) {
  start();
  once(address, &plain, "ACL SETUSER ann on >secret +@all ~* &*\r\n", "+OK");
  AWAIT("nobody to be connected", metrics().connections == 0);
}

static int open_and_say(const char *to, const void *bytes, size_t n) {
  int fd;
  ck_assert_msg(net_connect(to, WAIT_MS, &fd) == DW_OK, "%s", dw_last_error());
  if (n) (void)send(fd, bytes, n, MSG_NOSIGNAL); /* it may have been closed already */
  return fd;
}

static struct buf a_hello(void) {
  struct buf none = {0}, hello = {0};
  struct tls *t;
  ck_assert_int_eq(tls_new(sealed.tls, TLS_TO_SERVER, "node", "127.0.0.1", &t), DW_OK);
  ck_assert_int_eq(tls_input(t, NULL, 0, &none, &hello), DW_OK);
  tls_free(t);
  return hello;
}

static size_t count_with(const int *fds, size_t n, short events) {
  size_t count = 0;
  for (size_t i = 0; i < n; i++) count += poll(&(struct pollfd){.fd = fds[i], .events = events}, 1, 0) > 0;
  return count;
}

/* ---- TLS ------------------------------------------------------------------------------------------- */

START_TEST(large_replies_wait_sealed_in_pieces_for_a_slow_reader_and_count) {
  enum { BYTES = 12 << 20 };
  struct buf set = {0}, got = {0};
  char *value = malloc(BYTES);
  for (size_t i = 0; i < BYTES; i++) value[i] = (char)(i * 31 + i / 4093);
  resp_command_append(&set, 3, (const void *[]){"SET", "k", value}, (size_t[]){3, 1, BYTES});
  start();
  struct dial d = dial(address, &sealed);
  ck_assert_int_eq(dial_exchange(&d, set.data, set.len, &got, WAIT_MS), DW_OK);
  ck_assert(got.len == 5 && memcmp(got.data, "+OK\r\n", 5) == 0);
  AWAIT("the command's memory to be free", metrics().memory == 0);
  send_all(&d, "GET k\r\nPING\r\n", 13);
  ck_assert_int_eq(poll(&(struct pollfd){.fd = d.io.fd, .events = POLLIN}, 1, WAIT_MS), 1);
  AWAIT("the reply and one sealed piece to count",
        metrics().memory > BYTES + (100 << 10) && metrics().memory < BYTES + (512 << 10));
  once(address, &sealed, "PING\r\n", "+PONG");
  for (got.len = 0; got.len < 11 + BYTES + 9;) ck_assert_int_eq(dial_exchange(&d, "", 0, &got, WAIT_MS), DW_OK);
  ck_assert(memcmp(got.data + 11, value, BYTES) == 0 && memcmp(got.data + 11 + BYTES, "\r\n+PONG\r\n", 9) == 0);
  AWAIT("the reply's memory to be free", metrics().memory == 0);
  dial_close(&d);
  buf_free(&set);
  buf_free(&got);
  free(value);
}
END_TEST

START_TEST(who_has_said_goodbye_still_gets_his_answers) {
  static const char *const says[] = {"SET k v\r\nGET k\r\n", "GET /healthz HTTP/1.0\r\n\r\n"};
  start();
  struct dial d = dial(_i ? http_address : address, &sealed);
  send_all(&d, says[_i], strlen(says[_i]));
  tls_shutdown(d.io.tls, &d.io.wire);
  send_all(&d, "", 0);
  ck_assert_int_eq(shutdown(d.io.fd, SHUT_WR), 0);
  talk(&d, "", _i ? "\r\n\r\nok\n" : "+OK\r\n$1\r\nv\r\n");
  dial_close(&d);
}
END_TEST

/* A reset would take along what the kernel has not sent yet of the answer. */
START_TEST(a_goodbye_that_comes_behind_the_last_answer_brings_no_reset) {
  start();
  struct dial d = dial(_i ? http_address : address, &sealed);
  talk(&d, _i ? "GET /healthz HTTP/1.0\r\n\r\n" : "QUIT\r\n", NULL);
  ck_assert_int_eq(poll(&(struct pollfd){.fd = d.io.fd, .events = POLLRDHUP}, 1, WAIT_MS), 1);
  tls_shutdown(d.io.tls, &d.io.wire);
  ck_assert_int_eq(send(d.io.fd, d.io.wire.data, d.io.wire.len, MSG_NOSIGNAL), (ssize_t)d.io.wire.len);
  ck_assert_int_eq(shutdown(d.io.fd, SHUT_WR), 0); /* on loopback a reset is there when send returns */
  dial_close(&d);
}
END_TEST

START_TEST(a_hello_that_comes_byte_by_byte_is_answered) {
  start();
  struct buf hello = a_hello();
  const int fd = open_and_say(address, NULL, 0);
  uint8_t first;
  for (size_t i = 0; i < hello.len; i++) {
    ck_assert_int_eq(send(fd, hello.data + i, 1, MSG_NOSIGNAL), 1);
    if (i < 7) once(address, &plain, "PING\r\n", "+PONG"); /* the node has had a turn */
  }
  ck_assert(recv(fd, &first, 1, 0) == 1 && first == hello.data[0]);
  close(fd);
  buf_free(&hello);
}
END_TEST

/* ---- strangers ------------------------------------------------------------------------------------- */

/* _i: with TLS or without, at the RESP port or the HTTP port. */
START_TEST(a_silent_crowd_and_slow_senders_keep_nobody_out) {
  static int crowd[CROWD];
  const bool tls = _i & 1, web = _i & 2;
  if (!tls) options.tls = http_options.tls = NULL;
  options.max_clients = 10;
  options.threads = 2;
  start_with_a_user();
  const char *to = web ? http_address : address, *slow = tls   ? "\x16\x03\x01\x02\x00\x01"
                                                         : web ? "GET /sta"
                                                               : "*3\r\n$4\r\nAU";
  struct dial before = dial(address, &plain);
  talk(&before, "AUTH ann secret\r\n", "+OK");
  for (int i = 0; i < CROWD; i++) crowd[i] = open_and_say(to, slow, i % 10 ? 0 : 6);
  once(to, tls ? &sealed : &plain, web ? "GET /status HTTP/1.0\r\n" BASIC "\r\n" : "AUTH ann secret\r\nPING\r\n",
       web ? " 200 " : "+OK\r\n+PONG");
  AWAIT("all but a few to be closed", count_with(crowd, CROWD, POLLRDHUP) >= CROWD - 256);
  talk(&before, "PING\r\n", "+PONG");
  for (int i = 0; i < CROWD; i++) close(crowd[i]);
  dial_close(&before);
}
END_TEST

START_TEST(handshakes_that_stop_half_way_lose_their_places) {
  enum { STUCK = PREAUTH_HANDSHAKES + 10 };
  int stuck[STUCK];
  options.threads = 1;
  start();
  struct buf hello = a_hello();
  for (int i = 0; i < STUCK; i++) stuck[i] = open_and_say(address, hello.data, hello.len);
  AWAIT("those who had no place to get one", count_with(stuck, STUCK, POLLIN) == STUCK);
  AWAIT("as many to have lost theirs", count_with(stuck, STUCK, POLLRDHUP) == STUCK - PREAUTH_HANDSHAKES);
  once(address, &sealed, "PING\r\n", "+PONG");
  for (int i = 0; i < STUCK; i++) close(stuck[i]);
  buf_free(&hello);
}
END_TEST

START_TEST(who_does_not_log_in_in_time_is_closed) {
  start_with_a_user();
  stop();
  options.login_ms = http_options.patience_ms = 50;
  start();
  struct buf hello = a_hello();
  int late[] = {open_and_say(address, hello.data, hello.len), open_and_say(address, hello.data, 20),
                open_and_say(http_address, NULL, 0), open_and_say(http_address, "GET /", 5)};
  once(address, &plain, "", "-NOAUTH closing the connection because the client did not log in within 50 ms");
  once(address, &plain, "PING\r\n", NULL);
  AWAIT("all to be closed", count_with(late, 4, POLLRDHUP) == 4);
  for (int i = 0; i < 4; i++) close(late[i]);
  buf_free(&hello);
}
END_TEST

START_TEST(where_nobody_logs_in_a_plain_client_may_stay_silent) {
  options.login_ms = 50;
  start();
  struct dial d = dial(address, &plain);
  AWAIT("it to be a client", metrics().connections == 1);
  talk(&d, "PING\r\n", "+PONG");
  dial_close(&d);
}
END_TEST

START_TEST(before_the_log_in_commands_are_small_and_behind_it_they_are_not) {
  static char big[100000];
  const struct dial_access *as = _i ? &sealed : &plain;
  start_with_a_user();
  once(address, as, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5000\r\n",
       "-NOAUTH Authentication required. Until the client logs in");
  once(address, as, "*17\r\n", "-NOAUTH Authentication required. Until the client logs in");
  snprintf(big, sizeof big, "AUTH %05000d", 0);
  once(address, as, big, "-NOAUTH Authentication required. Until the client logs in");
  snprintf(big, sizeof big, "AUTH ann secret\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$90000\r\n%090000d\r\nSTRLEN k\r\n", 0);
  once(address, as, big, "+OK\r\n+OK\r\n:90000\r\n");
  for (size_t i = 0; i < 3000; i++) memcpy(big + 7 * i, "GET k\r\n", 8);
  snprintf(big + 7 * (size_t)3000, 100, "AUTH ann secret\r\nECHO last\r\n");
  once(address, as, big, "required.\r\n+OK\r\n$4\r\nlast");
}
END_TEST

START_TEST(clients_count_from_their_log_in_and_the_local_socket_is_open_beyond) {
  char path[420];
  struct stat st;
  options.max_clients = 1;
  options.tls = NULL;
  snprintf(path, sizeof path, "%s/admin.sock", cluster.node[0].dir);
  start();
  ck_assert(stat(path, &st) && errno == ENOENT);
  stop();
  start_with_a_user();
  struct dial first = dial(address, &plain), second = dial(address, &plain);
  talk(&first, "PING\r\n", "-NOAUTH");
  talk(&second, "AUTH ann secret\r\n", "+OK");
  talk(&first, "AUTH ann secret\r\nPING\r\n", "-ERR max number of clients reached");
  AWAIT("the local socket", stat(path, &st) == 0);
  ck_assert_uint_eq(st.st_mode & 0777, 0600);
  struct dial local;
  AWAIT("somebody to listen there", dial_open(&local, cluster.node[0].dir, NULL, WAIT_MS) == DW_OK);
  talk(&local, "CLIENT LIST\r\n", "addr=admin.sock:0 laddr=localhost:0");
  dial_close(&local);
  dial_close(&first);
  dial_close(&second);
}
END_TEST

/* ---- HTTP ------------------------------------------------------------------------------------------ */

START_TEST(each_request_of_a_connection_is_judged_by_itself) {
  start_with_a_user();
  struct dial d = dial(http_address, _i ? &sealed : &plain);
  talk(&d, "GET /metrics HTTP/1.1\r\nHost: n\r\n" BASIC "\r\n", "dabbawal_http_requests_total{");
  talk(&d, "GET /status HTTP/1.1\r\nHost: n\r\n\r\n", "authentication required: log in");
  talk(&d, "GET /status HTTP/1.1\r\nHost: n\r\nAuthorization: Basic YW5uOndyb25n\r\n\r\n", "wrong user or password");
  talk(&d, "GET /status HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer x\r\n\r\n", "wrong user or password");
  talk(&d, "GET /healthz HTTP/1.1\r\nHost: n\r\n\r\n", "\r\n\r\nok\n");
  dial_close(&d);
}
END_TEST

START_TEST(a_request_that_comes_with_its_end_is_answered_and_closed) {
  static const char request[] = "GET /healthz HTTP/1.1\r\nHost: n\r\n\r\n";
  start();
  struct dial d = dial(http_address, &plain);
  ck_assert_int_eq(send(d.io.fd, request, sizeof request - 1, MSG_MORE), sizeof request - 1); /* one packet for both */
  ck_assert_int_eq(shutdown(d.io.fd, SHUT_WR), 0);
  talk(&d, "", "\r\n\r\nok\n");
  talk(&d, "", NULL);
  dial_close(&d);
}
END_TEST

START_TEST(servers_stop_while_passwords_are_being_proved) {
  struct dial d[8];
  start_with_a_user();
  for (int i = 0; i < 8; i++) d[i] = dial(i & 1 ? http_address : address, i & 2 ? &sealed : &plain);
  for (int i = 0; i < 8; i++) {
    const char *say = i & 1 ? "GET / HTTP/1.0\r\nAuthorization: Basic YW5uOndyb25n\r\n\r\n" : "AUTH ann wrong\r\n";
    send_all(&d[i], say, strlen(say));
  }
  once(http_address, &sealed, "GET /healthz HTTP/1.0\r\n\r\n", " 200 ");
  stop();
  for (int i = 0; i < 8; i++) {
    talk(&d[i], "", NULL);
    dial_close(&d[i]);
  }
  start();
}
END_TEST

int main(void) {
  Suite *s = suite_create("door");
  TCase *t = tcase_create("door");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, large_replies_wait_sealed_in_pieces_for_a_slow_reader_and_count);
  tcase_add_loop_test(t, who_has_said_goodbye_still_gets_his_answers, 0, 2);
  tcase_add_loop_test(t, a_goodbye_that_comes_behind_the_last_answer_brings_no_reset, 0, 2);
  tcase_add_test(t, a_hello_that_comes_byte_by_byte_is_answered);
  tcase_add_loop_test(t, a_silent_crowd_and_slow_senders_keep_nobody_out, 0, 4);
  tcase_add_test(t, handshakes_that_stop_half_way_lose_their_places);
  tcase_add_test(t, who_does_not_log_in_in_time_is_closed);
  tcase_add_test(t, where_nobody_logs_in_a_plain_client_may_stay_silent);
  tcase_add_loop_test(t, before_the_log_in_commands_are_small_and_behind_it_they_are_not, 0, 2);
  tcase_add_test(t, clients_count_from_their_log_in_and_the_local_socket_is_open_beyond);
  tcase_add_loop_test(t, each_request_of_a_connection_is_judged_by_itself, 0, 2);
  tcase_add_test(t, a_request_that_comes_with_its_end_is_answered_and_closed);
  tcase_add_test(t, servers_stop_while_passwords_are_being_proved);
  suite_add_tcase(s, t);
  return check_main(s);
}
