/* Tests DW.ONCE and DW.TOKEN: which write a token applies to, and the reply to a retry. Also tests WATCH and
 * reservations. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/server/resp/exec/token.h"
#include "replication/server/resp/commands/watch.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define OK "+OK\r\n"
#define QUEUED "+QUEUED\r\n"
#define NIL "$-1\r\n"
#define DIFFERENT "-ERR nothing was done: this idempotency token was already used with a different command"

struct token {
  char text[37];
};

static char reply[2 * TOKEN_REPLY_BYTES];

static const char *next_reply(void) {
  reply[talk_reply(fd, reply, sizeof reply - 1)] = 0;
  return reply;
}

/* Sends the lines in one piece and returns the reply to the last of them. */
__attribute__((format(printf, 1, 2))) static const char *ask(const char *format, ...) {
  char *text;
  va_list ap;
  va_start(ap, format);
  ck_assert_int_gt(vasprintf(&text, format, ap), 0);
  va_end(ap);
  talk_send(fd, text);
  talk_send(fd, "\r\n");
  for (const char *line = text; (line = strchr(line, '\n')); line++) next_reply();
  free(text);
  return next_reply();
}

#define EXPECT(start, ...)                                                                                             \
  ck_assert_msg(strncmp(ask(__VA_ARGS__), start, strlen(start)) == 0, "expected %s, got %.200s", start, reply)

static struct token new_token(void) {
  struct token t = {{0}};
  EXPECT("$36\r\n", "DW.TOKEN");
  memcpy(t.text, reply + 5, 36);
  return t;
}

static bool has_lua(void) {
  return ask("EVAL 'return 1' 0")[0] == ':';
}

/* ---- DW.ONCE --------------------------------------------------------------------------------------- */

START_TEST(once_runs_a_write_once_and_refuses_another_under_its_token) {
  const struct token t = new_token();
  EXPECT(":5\r\n", "DW.ONCE %s INCRBY n 5\nDW.ONCE %s incrby n 5", t.text, t.text);
  EXPECT(DIFFERENT, "DW.ONCE %s INCRBY n 6", t.text);
  EXPECT(DIFFERENT, "DW.ONCE %s INCRBY n5 ''", t.text);
  EXPECT(DIFFERENT, "DW.TOKEN %s\nSET n 7", t.text);
  EXPECT(DIFFERENT, "SELECT 1\nDW.ONCE %s INCRBY n 5", t.text);
  EXPECT("$1\r\n5\r\n", "SELECT 0\nGET n");
  EXPECT(":6\r\n", "INCR n");
  EXPECT("*1\r\n$1\r\nn\r\n", "COMMAND GETKEYS DW.ONCE %s INCRBY n 5", t.text);
}
END_TEST

START_TEST(a_different_command_is_refused_also_while_the_first_is_not_committed) {
  for (int i = 0; i < 20; i++) {
    const struct token t = new_token();
    EXPECT(DIFFERENT, "DW.ONCE %s SET a 1\nDW.ONCE %s SET b 1", t.text, t.text);
  }
}
END_TEST

START_TEST(once_records_a_command_that_changed_nothing) {
  const struct token del = new_token(), incr = new_token();
  EXPECT(":0\r\n", "DW.ONCE %s DEL k", del.text);
  EXPECT("-ERR value is not an integer", "SET k text\nDW.ONCE %s INCR k", incr.text);
  EXPECT(":0\r\n", "SET k 1\nDW.ONCE %s DEL k", del.text);
  EXPECT("-ERR value is not an integer", "DW.ONCE %s INCR k", incr.text);
  EXPECT("$1\r\n1\r\n", "GET k");
  EXPECT(":", "DW.OUTCOME %s", del.text);
}
END_TEST

START_TEST(once_that_is_refused_leaves_its_token_free_and_nothing_on_the_connection) {
  static const char *const refused[] = {"GET k", "NOSUCH k",          "SET k",         "SET k v FOO",
                                        "EXEC",  "DW.ONCE x SET k v", "ACL SETUSER x", "DW.OUTCOME x"};
  const struct token t = new_token(), other = new_token();
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
    EXPECT("-ERR ", "DW.ONCE %s %s", t.text, refused[i]);
    ck_assert_int_eq(talk_int(fd, "INCR plain\r\n"), (long long)i + 1);
  }
  EXPECT("-ERR nothing was done: the idempotency token must be", "DW.ONCE 123 SET k v");
  EXPECT("-ERR nothing was done: the token of DW.ONCE differs", "DW.TOKEN %s\nDW.ONCE %s SET k v", other.text, t.text);
  EXPECT(NIL, "GET k");
  EXPECT(OK, "DW.ONCE %s SET k v", t.text);
}
END_TEST

START_TEST(once_wraps_exec_and_nothing_else_in_a_transaction) {
  const struct token t = new_token(), u = new_token();
  for (int i = 0; i < 2; i++)
    EXPECT("*3\r\n:1\r\n" NIL "+PONG\r\n", "MULTI\nINCR a\nGET b\nPING\nDW.ONCE %s EXEC", t.text);
  EXPECT(DIFFERENT, "MULTI\nINCR a\nDW.ONCE %s EXEC", t.text);
  EXPECT("-EXECABORT", "MULTI\nINCR a\nDW.ONCE %s INCR a\nEXEC", u.text);
  EXPECT("-EXECABORT", "MULTI\nINCR a\nDW.ONCE bad EXEC");
  EXPECT("$1\r\n1\r\n", "GET a");
  for (int i = 0; i < 2; i++) EXPECT("*2\r\n" OK ":1\r\n", "MULTI\nSELECT 2\nINCR a\nDW.ONCE %s EXEC", u.text);
}
END_TEST

START_TEST(eval_and_evalsha_are_one_command) {
  static const char script[] = "\"return redis.call('INCR', KEYS[1])\"";
  char sha[41] = "";
  if (!has_lua()) return;
  const struct token t = new_token();
  memcpy(sha, ask("SCRIPT LOAD %s", script) + 5, 40);
  EXPECT("-NOSCRIPT", "SCRIPT FLUSH\nDW.ONCE %s EVALSHA %s 1 n", t.text, sha);
  EXPECT("*1\r\n-NOSCRIPT", "MULTI\nEVALSHA %s 1 n\nDW.ONCE %s EXEC", sha, t.text);
  EXPECT(":1\r\n", "DW.ONCE %s EVAL %s 1 n", t.text, script);
  EXPECT(":1\r\n", "SCRIPT FLUSH\nDW.ONCE %s EVALSHA %s 1 n", t.text, sha);
  EXPECT(DIFFERENT, "DW.ONCE %s EVALSHA %s 1 m", t.text, sha);
}
END_TEST

/* ---- replies --------------------------------------------------------------------------------------- */

START_TEST(a_repeat_is_answered_in_the_protocol_of_the_client_that_asks) {
  static const char *const commands[] = {
      "GETDEL missing", "EVAL \"return {1, false, 'x', {map={a={double=1.5}}}, {set={b=true}}, {err='E'}}\" 0",
      "EVAL \"redis.setresp(3) return {true, false, {big_number='12'}, {verbatim_string={format='txt', string='a'}}}\" "
      "0"};
  if (_i / 2 && !has_lua()) return;
  const struct token t = new_token();
  for (int i = 0; i < 3; i++) {
    char plain[300];
    snprintf(plain, sizeof plain, "%.299s", ask("HELLO %d\n%s", 2 + (_i + i) % 2, commands[_i / 2]));
    ck_assert_str_eq(ask("DW.ONCE %s %s", t.text, commands[_i / 2]), plain);
  }
}
END_TEST

START_TEST(a_reply_is_stored_up_to_the_limit) {
  const size_t fits = TOKEN_REPLY_BYTES - strlen("$65526\r\n\r\n");
  for (size_t n = fits; n <= fits + 1; n++) {
    const struct token t = new_token();
    EXPECT("$", "SETRANGE k %zu x\nDW.ONCE %s GETDEL k", n - 1, t.text);
    EXPECT(n == fits ? "$65526\r\n" : "-DONE ", "DW.ONCE %s GETDEL k", t.text);
  }
}
END_TEST

/* ---- DW.TOKEN -------------------------------------------------------------------------------------- */

/* The arguments are mostly wrong, which must not matter. */
START_TEST(every_command_that_writes_uses_the_token_up) {
  long long probes = 0;
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *spec = resp_command(i);
    if (!(spec->flags & CMD_WRITE)) continue;
    for (int extra = 0; extra < 2; extra++) {
      const struct token t = new_token(), id = new_token();
      const int args = abs(spec->arity) - 2 + (extra ? 9 : 0);
      EXPECT(OK, "SET 1 5\nDW.TOKEN %s", t.text);
      ask("%s %s%.*s", spec->name, abs(spec->arity) > 1 ? id.text : "", args > 0 ? 2 * args : 0,
          " 1 1 1 1 1 1 1 1 1 1 1 1");
      EXPECT(OK, "SET probe %lld", ++probes);
      const long long lsn = talk_int(fd, "DW.LSN\r\n");
      ck_assert_msg(talk_int(fd, "GET probe\r\n") == probes, "after %s", spec->name);
      ck_assert_msg(ask("DW.OUTCOME %s", t.text)[0] != ':' || strtoll(reply + 1, NULL, 10) < lsn, "after %s",
                    spec->name);
    }
  }
  ck_assert_int_gt(probes, 60);
}
END_TEST

START_TEST(commands_that_may_be_writes_use_the_token_up_and_reads_do_not) {
  static const char *const writes[] = {"HSET h f v",    "EXEC",    "ACL SETUSER x on >p +@all ~*",
                                       "ACL DELUSER x", "DW.GOON", "DISCARD"};
  for (size_t i = 0; i < sizeof writes / sizeof *writes; i++) {
    const struct token t = new_token();
    EXPECT("-ERR ", "DW.TOKEN %s\n%s", t.text, writes[i]);
    EXPECT(NIL, "INCR n\nDW.OUTCOME %s", t.text);
  }
  const struct token t = new_token();
  for (int i = 0; i < 2; i++) EXPECT(":7\r\n", "DW.TOKEN %s\nGET n\nPING\nDW.TOKEN\nINCR n", t.text);
}
END_TEST

START_TEST(the_write_after_a_refused_token_is_refused) {
  static const char *const tokens[] = {"f47ac10b-58cc-4372-a567-0e02b2c3d479", "''", "a b"};
  const struct token t = new_token();
  EXPECT("-ERR nothing was done: the DW.TOKEN command before", "DW.TOKEN %s\nDW.TOKEN %s\nGET n\nINCR n", t.text,
         tokens[_i]);
  EXPECT("-EXECABORT", "DW.TOKEN %s\nMULTI\nINCR n\nEXEC", tokens[_i]);
  EXPECT("-ERR nothing was done", "DW.TOKEN %s\nDW.RESERVE %s n 1 1", tokens[_i], t.text);
  EXPECT(":1\r\n", "INCR n");
  EXPECT(":2\r\n", "DW.TOKEN %s\nDW.TOKEN %s\nINCR n", tokens[_i], t.text);
  EXPECT(":3\r\n", "DW.TOKEN %s\nRESET\nINCR n", tokens[_i]);
}
END_TEST

START_TEST(after_noscript_the_token_waits_for_the_same_call_only) {
  static const char script[] = "\"return redis.call('INCRBY', KEYS[1], ARGV[1])\"";
  char sha[41] = "";
  if (!has_lua()) return;
  const struct token a = new_token(), b = new_token(), c = new_token();
  memcpy(sha, ask("SCRIPT LOAD %s", script) + 5, 40);
  EXPECT(":1\r\n", /* sent in one piece, so before the client has seen NOSCRIPT */
         "SCRIPT FLUSH\nDW.TOKEN %s\nEVALSHA %s 1 a 1\nDW.TOKEN %s\nEVALSHA %s 1 b 1\nINCR plain\nEVAL %s 1 plain 1\n"
         "EVAL %s 1 a 1\nEVALSHA %s 1 b 1",
         a.text, sha, b.text, sha, script, script, sha);
  EXPECT(":1\r\n", "DW.TOKEN %s\nEVALSHA %s 1 a 1", a.text, sha);
  EXPECT(":1\r\n", "DW.ONCE %s EVALSHA %s 1 b 1", b.text, sha);
  EXPECT("*3\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n2\r\n", "MGET a b plain");
  EXPECT(":2\r\n", "EVALSHA %s 1 a 1", sha);
  /* A client that sends the token again by itself leaves nothing waiting. */
  EXPECT(":1\r\n", "SCRIPT FLUSH\nDW.TOKEN %s\nEVALSHA %s 1 c 1\nDW.TOKEN %s\nEVAL %s 1 c 1", c.text, sha, c.text,
         script);
  EXPECT(":2\r\n", "EVAL %s 1 c 1", script);
}
END_TEST

START_TEST(a_retry_with_dw_token_may_have_other_values) {
  const struct token t = new_token();
  EXPECT(OK, "DW.TOKEN %s\nSET k 1\nDW.TOKEN %s\nSET k 2", t.text, t.text);
  EXPECT(DIFFERENT, "DW.ONCE %s SET k 2", t.text);
  EXPECT("$1\r\n1\r\n", "GET k");
}
END_TEST

/* ---- DW.OUTCOME ------------------------------------------------------------------------------------ */

START_TEST(the_outcome_covers_reservations_and_messages) {
  const struct token id = new_token(), late = new_token(), t = new_token(), u = new_token(), sent = new_token();
  EXPECT(":4\r\n", "SET n 5\nDW.TOKEN %s\nDW.RESERVE %s n 1 60000", t.text, id.text);
  const long long lsn = talk_int(fd, "DW.LSN\r\n");
  ck_assert_int_eq(strtoll(ask("DW.OUTCOME %s", id.text) + 1, NULL, 10), lsn);
  ck_assert_int_eq(strtoll(ask("DW.OUTCOME %s", t.text) + 1, NULL, 10), lsn);
  EXPECT(DIFFERENT, "DW.TOKEN %s\nSET n 9", t.text);
  EXPECT(DIFFERENT, "DW.TOKEN %s\nDW.RESERVE %s n 1 60000", t.text, late.text);
  EXPECT(NIL, "DW.OUTCOME %s", late.text);
  EXPECT("-CONFLICT", "DW.RESERVE %s n 1 60000", late.text);
  EXPECT("-CONFLICT", "DW.ONCE %s DW.CANCEL %s", late.text, id.text);
  for (int i = 0; i < 2; i++) EXPECT(OK, "SET other 1\nDW.ONCE %s DW.CANCEL %s", u.text, id.text);
  EXPECT(DIFFERENT, "DW.ONCE %s DW.RESERVE %s n 1 60000", u.text, id.text);
  EXPECT("$1\r\n5\r\n", "GET n");
  EXPECT(":", "DW.TOKEN %s\nMULTI\nPUBLISH c m\nEXEC\nDW.OUTCOME %s", sent.text, sent.text);
}
END_TEST

/* ---- reservations ---------------------------------------------------------------------------------- */

START_TEST(a_reservation_goes_back_to_its_own_counter_only) {
  static const struct {
    const char *between;
    long long left;
  } rows[] = {{"INCRBY n 4", 14},
              {"INCRBYFLOAT n 4", 14},
              {"EXPIRE n 1000\nINCRBY n 4\nPERSIST n", 14},
              {"SETRANGE big 300000 x\nMULTI\nAPPEND big x\nINCRBY n 1\nINCRBY n 3\nEXEC", 14},
              {"SETRANGE big 2000000 x\nMULTI\nAPPEND big x\nINCRBY n 1\nINCRBY n 3\nEXEC", 14},
              {"DEL n\nSET n 10", 10},
              {"DEL n\nINCRBY n 10", 10},
              {"FLUSHALL\nSET n 10", 10},
              {"PEXPIREAT n 1\nINCRBY n 10", 10},
              {"SET n 10", 10},
              {"RENAME n m\nRENAME m n\nINCRBY n 4", 10},
              {"COPY n m\nDEL n\nCOPY m n\nINCRBY n 4", 10}};
  const struct token old = new_token(), new = new_token();
  EXPECT(":6\r\n", "SET n 10\nDW.RESERVE %s n 4 60000", old.text);
  ask("%s", rows[_i].between);
  EXPECT(":9\r\n", "DW.RESERVE %s n 1 60000", new.text);
  EXPECT(OK, "DW.CANCEL %s\nDW.CANCEL %s", old.text, new.text);
  ck_assert_int_eq(talk_int(fd, "GET n\r\n"), rows[_i].left);
}
END_TEST

/* ---- WATCH ----------------------------------------------------------------------------------------- */

#define LONG_KEY 60000

START_TEST(exec_fails_after_a_refused_watch) {
  static const char *const endings[] = {"MULTI\nEXEC", "UNWATCH", "MULTI\nDISCARD", "RESET"};
  const int fit = WATCHED_MAX / (LONG_KEY + WATCH_HEAD_BYTES);
  for (int i = 0; i < 3 * fit; i++) EXPECT(OK, "WATCH %0*d", LONG_KEY, i % fit); /* a key counts once */
  EXPECT("-ERR too many watched keys", "WATCH %0*d", LONG_KEY, fit);
  if (_i == 0) EXPECT("-EXECABORT", "WATCH n\nMULTI\nINCR n\nEXEC");
  ask("%s", endings[_i]);
  EXPECT("*1\r\n:1\r\n", "MULTI\nINCR n\nEXEC");
}
END_TEST

START_TEST(exec_fails_after_a_watch_that_was_too_large_to_read) {
  static char chunk[1 << 20];
  talk_send(fd, "*2\r\n$5\r\nWATCH\r\n$68157440\r\n");
  for (int i = 0; i < 65; i++) talk_send_n(fd, chunk, sizeof chunk);
  talk_send(fd, "\r\n");
  ck_assert_ptr_nonnull(strstr(next_reply(), "-ERR argument too long"));
  EXPECT("-EXECABORT", "MULTI\nINCR n\nEXEC");
}
END_TEST

/* The C API can delete a key that is not there, as the primary does with one that has expired. */
START_TEST(deleting_a_key_that_was_missing_when_it_was_watched_is_not_a_change) {
  dw_engine *e = cluster.node[0].e;
  EXPECT(OK, "SET other 1 EX 1000\nINCR n\nWATCH k");
  ck_assert_int_eq(dw_delete(e, NULL, "k", 1, NULL), DW_OK);
  EXPECT("*1\r\n:2\r\n", "MULTI\nINCR n\nEXEC");
  EXPECT("*-1\r\n", "WATCH k\nSET k 1\nDEL k\nWATCH k\nMULTI\nINCR n\nEXEC");
  EXPECT("*-1\r\n", "SET k 1\nWATCH k\nDEL k\nMULTI\nINCR n\nEXEC");
}
END_TEST

static uint64_t expired_keys(void) {
  const char *field = strstr(ask("INFO stats"), "expired_keys:");
  ck_assert_ptr_nonnull(field);
  return strtoull(field + strlen("expired_keys:"), NULL, 10);
}

START_TEST(watching_an_expired_key_does_not_abort_the_transaction) {
  for (uint64_t round = 0; round < 5; round++) {
    EXPECT(OK, "INCR n\nSET k 1 PX 20");
    AWAIT("the key to expire", talk_int(fd, "EXISTS k\r\n") == 0);
    EXPECT(OK, "WATCH k");
    AWAIT("its delete", expired_keys() > round);
    EXPECT("*1\r\n" OK, "MULTI\nSET other 1\nEXEC");
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_token");
  TCase *t = tcase_create("token");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, once_runs_a_write_once_and_refuses_another_under_its_token);
  tcase_add_test(t, a_different_command_is_refused_also_while_the_first_is_not_committed);
  tcase_add_test(t, once_records_a_command_that_changed_nothing);
  tcase_add_test(t, once_that_is_refused_leaves_its_token_free_and_nothing_on_the_connection);
  tcase_add_test(t, once_wraps_exec_and_nothing_else_in_a_transaction);
  tcase_add_test(t, eval_and_evalsha_are_one_command);
  tcase_add_loop_test(t, a_repeat_is_answered_in_the_protocol_of_the_client_that_asks, 0, 6);
  tcase_add_test(t, a_reply_is_stored_up_to_the_limit);
  tcase_add_test(t, every_command_that_writes_uses_the_token_up);
  tcase_add_test(t, commands_that_may_be_writes_use_the_token_up_and_reads_do_not);
  tcase_add_loop_test(t, the_write_after_a_refused_token_is_refused, 0, 3);
  tcase_add_test(t, after_noscript_the_token_waits_for_the_same_call_only);
  tcase_add_test(t, a_retry_with_dw_token_may_have_other_values);
  tcase_add_test(t, the_outcome_covers_reservations_and_messages);
  tcase_add_loop_test(t, a_reservation_goes_back_to_its_own_counter_only, 0, 12);
  tcase_add_loop_test(t, exec_fails_after_a_refused_watch, 0, 4);
  tcase_add_test(t, exec_fails_after_a_watch_that_was_too_large_to_read);
  tcase_add_test(t, deleting_a_key_that_was_missing_when_it_was_watched_is_not_a_change);
  tcase_add_test(t, watching_an_expired_key_does_not_abort_the_transaction);
  suite_add_tcase(s, t);
  return check_main(s);
}
