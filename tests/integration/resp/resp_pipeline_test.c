/* Pipelines: clients that send everything before they read (replication/server/resp/conn_unread_replies.c), and reads
 * between writes (replication/server/resp/exec/reads/pipeline_reads.c).
 */
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "replication/server/resp/client/dial.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/certs.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define MB ((size_t)1 << 20)
#define COUNT(list) ((int)(sizeof(list) / sizeof *(list)))

static struct cluster_node *const primary = &cluster.node[0];

__attribute__((format(printf, 2, 3))) static void add(struct buf *b, const char *format, ...) {
  va_list ap;
  char *text;
  va_start(ap, format);
  const int n = vasprintf(&text, format, ap);
  va_end(ap);
  ck_assert(n >= 0 && buf_append(b, text, (size_t)n) == DW_OK);
  free(text);
}

static void repeat(struct buf *b, const struct buf *piece, size_t times) {
  int rc = DW_OK;
  while (rc == DW_OK && times--) rc = buf_append(b, piece->data, piece->len);
  ck_assert_int_eq(rc, DW_OK);
}

static struct resp_metrics metrics(void) {
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  return m;
}

/* ---- clients that do not read ---------------------------------------------------------------------- */

#define CLIENT_MEMORY (64 * MB)
#define OVER_SOCKETS (16 * MB) /* more than the kernel holds for a peer that does not read */

static struct test_authority *authority;
static struct dial_access with_tls;
static atomic_int closed_lines;
static char key[1001];

static void count_lines(void *arg, dw_log_level level, const char *line) {
  (void)arg;
  if (level == DW_LOG_WARN && strstr(line, "has not read") && strstr(line, "--client-memory")) closed_lines++;
}

static void setup_unread(void) {
  char dir[400], ca[420];
  cluster_init(&cluster);
  primary->opt.durability = DW_DURABILITY_OS;
  node_open(primary);
  snprintf(dir, sizeof dir, "%s/tls", cluster.root);
  snprintf(ca, sizeof ca, "%s/" TLS_FILE_CA, dir);
  authority = certs_authority("c", NULL);
  certs_issue(authority, &(struct test_cert){.name = "n", .kind = CERT_NODE}, dir);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.dir = dir}, &server_options.tls), DW_OK);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.ca = ca, .anonymous = true}, &with_tls.tls), DW_OK);
  server_options.client_memory = CLIENT_MEMORY;
  server_options.memory_wait_ms = AWAIT_MS;
  server_options.log = count_lines;
  closed_lines = 0;
  start_server();
  memset(key, 'k', sizeof key - 1);
}

static void teardown_unread(void) {
  struct tls_context *of_server = server_options.tls;
  resp_fixture_end();
  tls_context_close(of_server);
  tls_context_close(with_tls.tls);
  certs_free(authority);
}

static void restart_with_wait(uint32_t ms) {
  stop_server();
  server_options.memory_wait_ms = ms;
  start_server();
  talk(fd, "PING\r\n", "+PONG\r\n"); /* on a port with TLS, a connection counts from its first byte */
}

static struct dial connect_client(bool tls) {
  static const struct dial_access plain;
  const int small = 256 << 10;
  struct dial d;
  char address[32];
  snprintf(address, sizeof address, "127.0.0.1:%u", resp_server_port(server));
  ck_assert_msg(dial_open(&d, address, tls ? &with_tls : &plain, AWAIT_MS) == DW_OK, "%s", dw_last_error());
  setsockopt(d.io.fd, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
  return d;
}

/* Reads nothing meanwhile. False: the server has closed the connection. */
static bool send_all(struct dial *d, const struct buf *b) {
  ck_assert_int_eq(buf_append(&d->io.out, b->data, b->len), DW_OK);
  while (connection_has_unsent(&d->io)) {
    ck_assert_msg(poll(&(struct pollfd){.fd = d->io.fd, .events = POLLOUT}, 1, 20000 * PATIENCE) == 1,
                  "the server stopped reading after %zu of %zu bytes", b->len - (d->io.out.len - d->io.sent), b->len);
    if (connection_send(&d->io)) return false;
  }
  return true;
}

static void expect_all(struct dial *d, const struct buf *expected) {
  struct buf got = {0};
  int rc = DW_OK;
  while (rc == DW_OK && got.len < expected->len) rc = dial_exchange(d, "", 0, &got, AWAIT_MS);
  ck_assert_uint_eq(got.len, expected->len);
  ck_assert(memcmp(got.data, expected->data, got.len) == 0);
  buf_free(&got);
}

/* Stores a value of `size` zero digits under `key`, and returns the reply to a GET of it. */
static struct buf store_value(size_t size) {
  struct buf reply = {0};
  char *value = calloc(1, size + 1);
  node_put(primary, key, memset(value, '0', size));
  add(&reply, "$%zu\r\n%s\r\n", size, value);
  free(value);
  return reply;
}

enum { PLAIN, TLS, LARGE_VALUES, TRANSACTIONS, SUBSCRIBER, WITH_WRITES, WITH_WAIT, HALF_CLOSED, UNREAD_KINDS };

static void add_step(int kind, unsigned i, const struct buf *value, struct buf *commands, struct buf *replies) {
  if (kind == SUBSCRIBER) {
    add(commands, "PING %s\r\n", key);
    add(replies, "*2\r\n$4\r\npong\r\n$%zu\r\n%s\r\n", strlen(key), key);
    return;
  }
  if (kind == TRANSACTIONS) {
    add(commands, "MULTI\r\nGET %s\r\nEXEC\r\n", key);
    add(replies, "+OK\r\n+QUEUED\r\n*1\r\n");
  } else {
    add(commands, "GET %s\r\n", key);
  }
  repeat(replies, value, 1);
  if (kind == WITH_WRITES) {
    add(commands, "INCR n\r\n");
    add(replies, ":%u\r\n", i + 1);
  } else if (kind == WITH_WAIT && i % 1000 == 0) {
    add(commands, "WAIT 1 1\r\n");
    add(replies, ":0\r\n");
  }
}

START_TEST(test_a_client_that_sends_everything_before_it_reads_gets_every_reply) {
  struct buf value = store_value(_i == LARGE_VALUES ? MB : 1000), commands = {0}, replies = {0};
  struct dial d = connect_client(_i == TLS);
  if (_i == SUBSCRIBER) {
    add(&commands, "SUBSCRIBE c\r\n");
    add(&replies, "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
  }
  for (unsigned i = 0; replies.len < OVER_SOCKETS; i++) add_step(_i, i, &value, &commands, &replies);
  while (commands.len < OVER_SOCKETS && _i != SUBSCRIBER) {
    add(&commands, "EXISTS %s\r\n", key);
    add(&replies, ":1\r\n");
  }
  ck_assert(send_all(&d, &commands));
  if (_i == HALF_CLOSED) shutdown(d.io.fd, SHUT_WR);
  expect_all(&d, &replies);
  dial_close(&d);
  AWAIT("the memory to be freed", metrics().memory == 0);
  buf_free(&value), buf_free(&commands), buf_free(&replies);
}
END_TEST

/* The other client's end shows that the time limit has passed. */
START_TEST(test_a_client_with_one_large_unread_reply_is_closed_only_when_commands_wait) {
  restart_with_wait(200);
  key[1] = 0;
  struct buf value = store_value(25 * MB), commands = {0};
  struct dial idle = connect_client(false), other = connect_client(false);
  add(&commands, "GET k\r\n");
  ck_assert(send_all(&idle, &commands) && send_all(&other, &commands));
  AWAIT("both replies", metrics().hits_total == 2);
  ck_assert(send_all(&other, &commands));
  AWAIT("a connection to be closed", closed_lines > 0);
  expect_all(&idle, &value);
  ck_assert_int_eq(closed_lines, 1);
  dial_close(&idle), dial_close(&other);
  buf_free(&value), buf_free(&commands);
}
END_TEST

/* The server has unsent replies when it reaches the last command, and the client has much left to send. */
START_TEST(test_input_after_quit_or_a_protocol_error_does_not_block_the_client) {
  struct buf value = store_value(OVER_SOCKETS), commands = {0}, replies = {0};
  struct dial d = connect_client(false);
  add(&commands, "GET %s\r\n%s", key, _i ? "*x\r\n" : "QUIT\r\n");
  repeat(&commands, &value, 1);
  repeat(&replies, &value, 1);
  add(&replies, "%s", _i ? "-ERR Protocol error: invalid multibulk length\r\n" : "+OK\r\n");
  ck_assert(send_all(&d, &commands));
  expect_all(&d, &replies);
  dial_close(&d);
  buf_free(&value), buf_free(&commands), buf_free(&replies);
}
END_TEST

static const struct {
  size_t value_bytes;
  bool tls, half_closed;
} never_read[] = {{4000, false, false}, {4000, true, false}, {4 * MB, false, false}, {4 * MB, false, true}};

START_TEST(test_a_client_that_never_reads_is_closed_at_the_limit) {
  restart_with_wait(200);
  struct buf value = store_value(never_read[_i].value_bytes), commands = {0};
  struct dial d = connect_client(never_read[_i].tls);
  for (size_t bytes = 0; bytes < 2 * CLIENT_MEMORY; bytes += value.len) add(&commands, "GET %s\r\n", key);
  if (send_all(&d, &commands) && never_read[_i].half_closed) shutdown(d.io.fd, SHUT_WR);
  AWAIT("the connection to be closed", closed_lines == 1 && metrics().connections == 1 && metrics().memory == 0);
  const size_t produced = metrics().hits_total * value.len;
  ck_assert_uint_ge(produced, CLIENT_MEMORY / 2);
  ck_assert_uint_le(produced, CLIENT_MEMORY / 2 + OVER_SOCKETS);
  talk(fd, "PING\r\n", "+PONG\r\n");
  dial_close(&d);
  buf_free(&value), buf_free(&commands);
}
END_TEST

/* Two replies fit into the memory, a third does not. Without a limit each GET would wait for memory in turn. */
START_TEST(test_a_client_that_does_not_read_and_waits_for_memory_is_closed) {
  restart_with_wait(200);
  key[1] = 0;
  struct buf value = store_value(22 * MB), commands = {0};
  struct dial idle = connect_client(false), d = connect_client(false);
  add(&commands, "GET k\r\n");
  ck_assert(send_all(&idle, &commands));
  AWAIT("the first reply", metrics().hits_total == 1);
  for (int i = 0; i < 5000; i++) add(&commands, "GET k\r\n");
  ck_assert(send_all(&d, &commands));
  AWAIT("the connection to be closed", closed_lines == 1 && metrics().connections == 2);
  expect_all(&idle, &value); /* no command of this one was waiting */
  dial_close(&idle), dial_close(&d);
  buf_free(&value), buf_free(&commands);
}
END_TEST

START_TEST(test_buffered_replies_that_are_never_read_are_dropped_when_memory_runs_low) {
  restart_with_wait(200);
  key[1] = 0;
  struct buf small = store_value(100000), commands = {0};
  struct dial d = connect_client(false), other = connect_client(false);
  for (int i = 0; i < 300; i++) add(&commands, "GET k\r\n");
  ck_assert(send_all(&d, &commands));
  AWAIT("every command to run", metrics().hits_total == 300);
  struct buf large = store_value(30 * MB);
  ck_assert_int_eq(closed_lines, 0);
  commands.len = strlen("GET k\r\n");
  ck_assert(send_all(&other, &commands));
  AWAIT("the connection to be closed", closed_lines == 1);
  expect_all(&other, &large);
  dial_close(&d), dial_close(&other);
  buf_free(&small), buf_free(&large), buf_free(&commands);
}
END_TEST

START_TEST(test_clients_that_do_not_read_leave_memory_for_one_that_does) {
  key[1] = 0; /* the commands fit into the sockets */
  struct buf value = store_value(200000), commands = {0}, replies = {0};
  struct dial not_reading[3], reading = connect_client(false);
  while (replies.len < CLIENT_MEMORY) add_step(PLAIN, 0, &value, &commands, &replies);
  for (int i = 0; i < COUNT(not_reading); i++) {
    not_reading[i] = connect_client(false);
    ck_assert(send_all(&not_reading[i], &commands));
  }
  AWAIT("the replies to be buffered", metrics().memory >= CLIENT_MEMORY / 4 * 3);
  ck_assert(send_all(&reading, &commands));
  expect_all(&reading, &replies);
  ck_assert_uint_lt(metrics().memory, CLIENT_MEMORY);
  for (int i = 0; i < COUNT(not_reading); i++) dial_close(&not_reading[i]);
  dial_close(&reading);
  buf_free(&value), buf_free(&commands), buf_free(&replies);
}
END_TEST

/* ---- reads between writes -------------------------------------------------------------------------- */

static struct proxy *proxy;
static bool has_scripts;

static void setup_follower(void) {
  char reply[300];
  test_clock_start();
  resp_fixture_start();
  proxy = proxy_start(primary->port);
  node_follow_port(&cluster.node[1], proxy_port(proxy));
  node_open(&cluster.node[1]);
  await_streaming(primary, 1);
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 600000\r\nSET k 0 EX 1000\r\nSET k 0\r\n", "+OK\r\n+OK\r\n+OK\r\n"); /* format 2 */
  talk_send(fd, "EVAL_RO 'return 1' 0\r\n");
  talk_reply(fd, reply, sizeof reply);
  has_scripts = reply[0] == ':';
}

static void teardown_follower(void) {
  test_clock_end();
  dw_stop(primary->e); /* ends the writes that wait for the follower */
  node_close(&cluster.node[1]);
  proxy_stop(proxy);
  resp_fixture_end();
}

static dw_status status(void) {
  dw_status s;
  node_status(primary, &s);
  return s;
}

static bool has_input(int from) {
  return poll(&(struct pollfd){.fd = from, .events = POLLIN}, 1, 0) == 1;
}

static void expect_error(const char *kind) {
  char reply[500];
  talk_reply(fd, reply, sizeof reply);
  ck_assert_msg(strncmp(reply, kind, strlen(kind)) == 0, "%s", reply);
}

#define SCRIPT "EVAL_RO \"return redis.call('GET', 'new')\" 0"

/* A read, with its reply if "new" is 7 and expires, and if it does not exist. "k" is always there. */
static const struct read {
  const char *command, *present, *absent;
} reads[] = {
    {"GET new", "$1\r\n7\r\n", "$-1\r\n"},
    {"MGET k new", "*2\r\n$1\r\n0\r\n$1\r\n7\r\n", "*2\r\n$1\r\n0\r\n$-1\r\n"},
    {"EXISTS new k", ":2\r\n", ":1\r\n"},
    {"STRLEN new", ":1\r\n", ":0\r\n"},
    {"GETRANGE new 0 0", "$1\r\n7\r\n", "$0\r\n\r\n"},
    {"TYPE new", "+string\r\n", "+none\r\n"},
    {"EXPIRETIME new", ":9999999999\r\n", ":-2\r\n"},
    {"OBJECT ENCODING new", "$3\r\nint\r\n", "$-1\r\n"},
    {"MULTI\r\nGET new\r\nEXEC", "+OK\r\n+QUEUED\r\n*1\r\n$1\r\n7\r\n", "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n"},
    {SCRIPT, "$1\r\n7\r\n", "$-1\r\n"},
    {"SCAN 0", "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nk\r\n$3\r\nnew\r\n", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n"},
    {"KEYS n*", "*1\r\n$3\r\nnew\r\n", "*0\r\n"},
    {"DBSIZE", ":2\r\n", ":1\r\n"},
    {"PING", "+PONG\r\n", "+PONG\r\n"},
    {"ECHO x", "$1\r\nx\r\n", "$1\r\nx\r\n"},
    {"GET ''", "-ERR empty key: keys are 1 to 65536 bytes\r\n", "-ERR empty key: keys are 1 to 65536 bytes\r\n"},
};

static bool can_run(const struct read *r) {
  return has_scripts || strcmp(r->command, SCRIPT) != 0;
}

/* Sends the pipeline while nothing can commit. All of its writes must reach the log, and no reply may come before the
 * follower is back. */
static void expect_writes_not_held_back(struct buf *commands, unsigned writes, struct buf *replies) {
  const dw_status before = status();
  proxy_mode(proxy, PROXY_STALL);
  talk_send_n(fd, commands->data, commands->len);
  AWAIT("every write to be logged", status().written_lsn == before.written_lsn + writes);
  ck_assert(!has_input(fd));
  proxy_mode(proxy, PROXY_PASS);
  ck_assert_int_eq(buf_append(replies, "", 1), DW_OK);
  talk_expect(fd, (const char *)replies->data);
  ck_assert_uint_eq(status().commits, before.commits + writes);
  buf_free(commands), buf_free(replies);
}

static const char *const levels[] = {"EVENTUAL", "STRONG", "SETTLED", "BOUNDED 1000", "SESSION 1"};

START_TEST(test_a_read_sees_the_writes_before_it_and_does_not_hold_back_those_after_it) {
  struct buf commands = {0}, replies = {0};
  unsigned writes = 1;
  add(&commands, "DW.READ %s\r\n", levels[_i]);
  talk_send_n(fd, commands.data, commands.len);
  talk_expect(fd, "+OK\r\n");
  commands.len = 0;
  for (const struct read *r = reads; r < reads + COUNT(reads); r++) {
    if (!can_run(r)) continue;
    add(&commands, "SET new 7 EXAT 9999999999\r\n%s\r\nDEL new\r\n%s\r\n", r->command, r->command);
    add(&replies, "+OK\r\n%s:1\r\n%s", r->present, r->absent);
    writes += 2;
  }
  add(&commands, "DW.LSN\r\nDEL k\r\nRANDOMKEY\r\nSET only 1\r\nRANDOMKEY\r\nSET k 1\r\n");
  add(&replies, ":%llu\r\n:1\r\n$-1\r\n+OK\r\n$4\r\nonly\r\n+OK\r\n",
      (unsigned long long)(status().written_lsn + writes - 1));
  expect_writes_not_held_back(&commands, writes + 2, &replies);
}
END_TEST

START_TEST(test_reads_use_the_database_and_protocol_of_their_place_and_are_counted) {
  struct buf commands = {0}, replies = {0};
  char hello[1000];
  talk_send(fd, "HELLO 3\r\n");
  talk_reply(fd, hello, sizeof hello);
  const struct resp_metrics before = metrics();
  add(&commands, "SET a 1\r\nSELECT 1\r\nGET a\r\nDBSIZE\r\nSET a 2\r\nGET a\r\nSELECT 0\r\nGET a\r\nSET a 3\r\n");
  add(&replies, "+OK\r\n+OK\r\n_\r\n:0\r\n+OK\r\n$1\r\n2\r\n+OK\r\n$1\r\n1\r\n+OK\r\n");
  expect_writes_not_held_back(&commands, 3, &replies);
  ck_assert_uint_eq(metrics().reads_total - before.reads_total, 3);
  ck_assert_uint_eq(metrics().hits_total - before.hits_total, 2);
  ck_assert_uint_eq(metrics().writes_total - before.writes_total, 3);
}
END_TEST

START_TEST(test_a_read_leaves_the_token_to_the_next_write) {
  char token[100], reply[100];
  struct buf commands = {0};
  talk_send(fd, "DW.TOKEN\r\n");
  talk_reply(fd, reply, sizeof reply);
  ck_assert_int_eq(sscanf(reply, "$%*[0-9] %99s", token), 1);
  add(&commands, "SET a 1\r\nDW.TOKEN %s\r\nGET a\r\nINCR n\r\n", token);
  for (int i = 0; i < 2; i++) { /* the second INCR is a repeat */
    talk_send_n(fd, commands.data, commands.len);
    talk_expect(fd, "+OK\r\n+OK\r\n$1\r\n1\r\n:1\r\n");
  }
  buf_free(&commands);
}
END_TEST

START_TEST(test_reads_after_writes_in_doubt_show_only_committed_data) {
  struct buf commands = {0};
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 100\r\n", "+OK\r\n");
  proxy_mode(proxy, PROXY_STALL);
  for (const struct read *r = reads; r < reads + COUNT(reads); r++)
    if (can_run(r)) add(&commands, "SET new 7 EXAT 9999999999\r\n%s\r\n", r->command);
  add(&commands, "SET k 1\r\n");
  talk_send_n(fd, commands.data, commands.len);
  for (const struct read *r = reads; r < reads + COUNT(reads); r++) {
    if (!can_run(r)) continue;
    expect_error("-"); /* INDOUBT, or TIMEOUT on a slow machine */
    talk_expect(fd, r->absent);
  }
  expect_error("-");
  talk(fd, "GET k\r\n", "$1\r\n0\r\n");
  buf_free(&commands);
}
END_TEST

START_TEST(test_a_read_does_not_show_the_uncommitted_write_of_another_client) {
  const int other = talk_connect(resp_server_port(server));
  const dw_lsn lsn = status().written_lsn;
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 100\r\n", "+OK\r\n");
  proxy_mode(proxy, PROXY_STALL);
  talk(other, "DW.MODE SYNC 1 TIMEOUT 600000\r\nSET k 1\r\n", "+OK\r\n");
  AWAIT("the write to be logged", status().written_lsn > lsn);
  talk_send(fd, "SET a 1\r\nGET k\r\nSET b 1\r\n");
  expect_error("-");
  talk_expect(fd, "$1\r\n0\r\n");
  expect_error("-");
  close(other);
}
END_TEST

/* The read times out with the first write. The last write was sent later, and commits before its own timeout. */
START_TEST(test_a_repeated_read_does_not_show_a_later_write) {
  char reply[500];
  const dw_lsn lsn = status().written_lsn;
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 30000\r\n", "+OK\r\n");
  proxy_mode(proxy, PROXY_STALL);
  talk_send(fd, "SET k 1\r\nGET k\r\nSET other 1\r\n");
  AWAIT("the first writes to be logged", status().written_lsn == lsn + 2);
  test_clock_skip_ms(15000);
  talk_send(fd, "SET k 2\r\n");
  AWAIT("the last write to be logged", status().written_lsn == lsn + 3);
  test_clock_skip_ms(15000);
  expect_error("-");
  proxy_mode(proxy, PROXY_PASS);
  talk_reply(fd, reply, sizeof reply);
  ck_assert_msg(strncmp(reply, "-TRYAGAIN ", 10) == 0 || !strcmp(reply, "$1\r\n0\r\n") || !strcmp(reply, "$1\r\n1\r\n"),
                "%s", reply);
}
END_TEST

START_TEST(test_a_client_may_leave_while_its_reads_wait) {
  const int other = talk_connect(resp_server_port(server));
  const dw_lsn lsn = status().written_lsn;
  talk(other, _i ? "DW.MODE SYNC 1 TIMEOUT 300\r\n" : "DW.MODE SYNC 1 TIMEOUT 600000\r\n", "+OK\r\n");
  proxy_mode(proxy, PROXY_STALL);
  talk_send(other, "SET a 1\r\nGET a\r\nKEYS *\r\nSCAN 0\r\nDW.LSN\r\nSET a 2\r\n");
  AWAIT("the writes to be logged", status().written_lsn == lsn + 2 || has_input(other));
  setsockopt(other, SOL_SOCKET, SO_LINGER, &(struct linger){.l_onoff = 1}, sizeof(struct linger));
  close(other);
  AWAIT("the connection to be closed", metrics().connections == 1);
  if (!_i) proxy_mode(proxy, PROXY_PASS);
  talk(fd, "GET k\r\n", "$1\r\n0\r\n"); /* the fixture's stop waits for the queue, and the sanitizers check it */
}
END_TEST

/* Values of every size class: kept by the log leader, only in its current group, and too large for an ordered read. */
static void add_random_command(struct buf *b, unsigned short seed[3]) {
  static const int sizes[] = {1, 1, 1, 1, 100, 100, 5000, 5000, 20000, 300000};
  const long k = nrand48(seed) % 6, other = nrand48(seed) % 6;
  const int size = sizes[nrand48(seed) % COUNT(sizes)];
  switch (nrand48(seed) % 16) {
  case 0:
  case 1: add(b, "*3\r\n$3\r\nSET\r\n$2\r\nk%ld\r\n$%d\r\n%0*ld\r\n", k, size, size, other); break;
  case 2: add(b, "SET k%ld %ld EXAT 999999999%ld\r\n", k, other, other); break;
  case 3: add(b, "APPEND k%ld %ld\r\n", k, other); break;
  case 4: add(b, "MSET k%ld %05000d k%ld %06000d\r\n", k, 1, other, 2); break;
  case 5: add(b, "DEL k%ld\r\n", k); break;
  case 6: add(b, "%s\r\n", !other ? "FLUSHDB" : k % 2 ? "SELECT 1" : "SELECT 0"); break;
  case 7: add(b, "MGET k%ld k%ld\r\n", k, other); break;
  case 8: add(b, "EXPIRETIME k%ld\r\n", k); break;
  case 9: add(b, "KEYS *\r\n"); break;
  case 10: add(b, "SCAN 0 MATCH k[%ld%ld]\r\n", k, other); break;
  case 11: add(b, "DBSIZE\r\n"); break;
  default: add(b, "*2\r\n$3\r\nGET\r\n$2\r\nk%ld\r\n", k); break;
  }
}

START_TEST(test_a_pipeline_gets_the_replies_of_its_commands_sent_one_by_one) {
  unsigned short seed[3] = {(unsigned short)_i, 31, 7};
  struct buf commands = {0}, replies = {0};
  char *reply = malloc(MB);
  talk(fd, "DW.MODE ASYNC\r\nFLUSHALL\r\n", "+OK\r\n+OK\r\n");
  for (int i = 0; i < (BULKY_TESTS ? 600 : 150); i++) {
    const size_t from = commands.len;
    add_random_command(&commands, seed);
    talk_send_n(fd, commands.data + from, commands.len - from);
    const size_t n = talk_reply(fd, reply, MB);
    ck_assert_int_eq(buf_append(&replies, reply, n), DW_OK);
  }
  talk(fd, "FLUSHALL\r\n", "+OK\r\n");
  struct dial d = connect_client(false);
  ck_assert(send_all(&d, &commands));
  expect_all(&d, &replies);
  dial_close(&d);
  free(reply);
  buf_free(&commands), buf_free(&replies);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_pipeline");
  TCase *t = tcase_create("unread");
  tcase_add_checked_fixture(t, setup_unread, teardown_unread);
  tcase_add_loop_test(t, test_a_client_that_sends_everything_before_it_reads_gets_every_reply, 0, UNREAD_KINDS);
  tcase_add_test(t, test_a_client_with_one_large_unread_reply_is_closed_only_when_commands_wait);
  tcase_add_loop_test(t, test_input_after_quit_or_a_protocol_error_does_not_block_the_client, 0, 2);
  tcase_add_loop_test(t, test_a_client_that_never_reads_is_closed_at_the_limit, 0, COUNT(never_read));
  tcase_add_test(t, test_a_client_that_does_not_read_and_waits_for_memory_is_closed);
  tcase_add_test(t, test_buffered_replies_that_are_never_read_are_dropped_when_memory_runs_low);
  tcase_add_test(t, test_clients_that_do_not_read_leave_memory_for_one_that_does);
  if (BULKY_TESTS) suite_add_tcase(s, t);
  t = tcase_create("ordered");
  tcase_add_checked_fixture(t, setup_follower, teardown_follower);
  tcase_add_loop_test(t, test_a_read_sees_the_writes_before_it_and_does_not_hold_back_those_after_it, 0, COUNT(levels));
  tcase_add_test(t, test_reads_use_the_database_and_protocol_of_their_place_and_are_counted);
  tcase_add_test(t, test_a_read_leaves_the_token_to_the_next_write);
  tcase_add_test(t, test_reads_after_writes_in_doubt_show_only_committed_data);
  tcase_add_test(t, test_a_read_does_not_show_the_uncommitted_write_of_another_client);
  tcase_add_test(t, test_a_repeated_read_does_not_show_a_later_write);
  tcase_add_loop_test(t, test_a_client_may_leave_while_its_reads_wait, 0, 2);
  tcase_add_loop_test(t, test_a_pipeline_gets_the_replies_of_its_commands_sent_one_by_one, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
