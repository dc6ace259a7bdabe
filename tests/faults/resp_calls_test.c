/* The RESP server while one call fails: memory, sockets, threads. A client sends all kinds of commands in one burst.
 *
 * Whatever fails: each answer is the one of its command, or an error; or the connection is closed, and the answers
 * before that were right. Nobody hangs, others are served afterwards, and the server ends. What the right answers are,
 * a run without faults has told.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core/engine.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/server.h"
#include "tests/support/check_main.h"
#include "tests/support/faults/fault_calls.h"
#include "wal/base/status.h"

static const struct {
  const char *say;
  bool varies; /* then only its kind is compared */
} script[] = {{"PING one", false},
              {"CONFIG SET slowlog-log-slower-than 0", false}, /* the slow log allocates too */
              {"GET here", false},
              {"SET new 1", false},
              {"DEL new", true}, /* has to wait for that */
              {"ECHO two", false},
              {"MGET here none here", false},
              {"EXISTS here none", false},
              {"SETNX here 2", false},
              {"MSET m1 1 m2 2", false},
              {"GET here", false},
              {"DEL none", false},
              {"SET here 5 NX GET", false},
              {"MULTI", false},
              {"GET here", false},
              {"ECHO three", false},
              {"SET new 3", false},
              {"EXEC", false},
              {"PING four", false},
              {"SET timed 1 EX 9000", false},
              {"EXPIRE timed 9000", true},
              {"TTL here", false},
              {"KEYS he*", false},
              {"RANDOMKEY", true},
              {"WATCH here", false},
              {"DBSIZE", true},
              {"SCAN 0 MATCH here COUNT 100", false},
              {"SCAN 0 COUNT 1", true},
              {"CLIENT GETNAME", false}, /* first: without memory for a name there is none */
              {"CLIENT SETNAME me", false},
              {"CLIENT LIST", true},
              {"CONFIG GET save", false},
              {"COMMAND INFO get nosuch", false},
              {"INFO", true},
              {"ROLE", true},
              {"HELLO", true},
              {"DW.STATUS", true},
              {"DW.CHECKSUM", true},
              {"SENTINEL masters", true},
              {"WAIT 0 100", false},
              {"DW.READ SESSION 1 WAIT 1000", false},
              {"GET here", false},
              {"NOSUCH", false},
              {"PING five", false},
              {"SUBSCRIBE a", false}};
#define COMMANDS (sizeof script / sizeof *script)

static char dir[256];
static dw_engine *e;
static struct resp_server *server;

static struct {
  char kind;
  char *text;
} right[COMMANDS];
static size_t answered;
static bool learning;
static bool store_failed; /* by the previous fault; writes are refused until the engine retries */

static void setup(void) {
  fault_dir(dir, sizeof dir);
  dw_options o;
  dw_options_init(&o);
  o.durability = DW_DURABILITY_OS;
  struct engine_config config = {.env = env_posix(), .threads = true, .store = store_mem()};
  ck_assert_int_eq(engine_open(dir, &o, &config, &e), DW_OK);
  ck_assert_int_eq(dw_put(e, NULL, "here", 4, "I am", 4, NULL), DW_OK);
}

static void teardown(void) {
  for (size_t i = 0; i < COMMANDS; i++) free(right[i].text);
  memset(right, 0, sizeof right);
  ck_assert_int_eq(engine_close(e), DW_OK);
  env_remove_tree(env_posix(), dir);
}

static int on_reply(void *arg, const struct resp_reader *r) {
  (void)arg;
  size_t i = answered++;
  FAULT_CHECK(i < COMMANDS, "an answer too many: %c%.*s", r->kind, (int)r->text.len, (const char *)r->text.data);
  if (learning) {
    right[i].kind = r->kind;
    right[i].text = strndup(r->text.len ? (const char *)r->text.data : "", r->text.len);
    return DW_OK;
  }
  if (r->kind == '-' && (faults_hit() || store_failed)) return DW_OK; /* an honest error */
  FAULT_CHECK(r->kind == right[i].kind && (script[i].varies || (strlen(right[i].text) == r->text.len &&
                                                                memcmp(right[i].text, r->text.data, r->text.len) == 0)),
              "'%s' is answered %c%.*s", script[i].say, r->kind, (int)r->text.len, (const char *)r->text.data);
  return DW_OK;
}

/* The script in one burst. DW_OK: all is answered; else the server has hung up. */
static int converse(size_t commands) {
  char address[64];
  struct resp_client *c;
  answered = 0;
  snprintf(address, sizeof address, "127.0.0.1:%u", resp_server_port(server));
  int rc = resp_client_open(address, 20000, 1u << 20, on_reply, NULL, &c);
  if (rc) return rc;
  for (size_t i = 0; i < commands && rc == DW_OK; i++) {
    rc = resp_client_queue(c, script[i].say, strlen(script[i].say));
    if (rc == DW_OK) rc = resp_client_queue(c, "\r\n", 2);
  }
  while (rc == DW_OK && answered < commands) rc = resp_client_pump(c);
  FAULT_CHECK(rc != DW_TIMEOUT, "nothing came behind the answer to '%s'", answered ? script[answered - 1].say : "");
  resp_client_close(c);
  return rc;
}

static void one_life(const struct fault_walk *w, uint32_t threads) {
  struct resp_options o = {.listen = "127.0.0.1:0", .threads = threads};
  static dw_status status;
  ck_assert_int_eq(dw_status_get(e, &status), DW_OK);
  store_failed = status.failed;
  faults_arm(w);
  fault_forget_message();
  int rc = resp_server_start(e, &o, &server);
  faults_pause(); /* the client's calls are not the question */
  if (rc) {
    FAULT_CHECK(faults_hit() && *dw_last_error(), "the server does not start: %s", dw_rc_name(rc));
  } else {
    rc = converse(COMMANDS);
    FAULT_CHECK(rc == DW_OK || faults_hit(), "%s, although nothing had failed", dw_last_error());
    faults_disarm();
    rc = converse(1);
    FAULT_CHECK(rc == DW_OK, "the next client is not served: %s", dw_last_error());
    resp_server_stop(server);
  }
  faults_resume();
}

static void learn(void) {
  learning = true;
  struct resp_options o = {.listen = "127.0.0.1:0", .threads = 1};
  ck_assert_int_eq(resp_server_start(e, &o, &server), DW_OK);
  ck_assert_int_eq(converse(COMMANDS), DW_OK);
  resp_server_stop(server);
  learning = false;
}

START_TEST(one_allocation_fails) {
  learn();
  FAULT_WALK(w, FAULT_MEMORY, ENOMEM, FAULT_ONCE) one_life(&w, 1);
}
END_TEST

START_TEST(one_call_for_a_socket_or_of_libuv_fails) {
  learn();
  FAULT_WALK(w, FAULT_NET, EMFILE, FAULT_ONCE) one_life(&w, 2);
}
END_TEST

START_TEST(no_thread_can_be_started_from_some_point_on) {
  learn();
  FAULT_WALK(w, FAULT_THREADS, EAGAIN, FAULT_FROM) one_life(&w, 2);
}
END_TEST

int main(void) {
  Suite *s = suite_create("the RESP server under faults");
  TCase *t = tcase_create("calls");
  tcase_set_timeout(t, 300);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, one_allocation_fails);
  tcase_add_test(t, one_call_for_a_socket_or_of_libuv_fails);
  tcase_add_test(t, no_thread_can_be_started_from_some_point_on);
  suite_add_tcase(s, t);
  return check_main(s);
}
