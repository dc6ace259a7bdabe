/* Tests DW.ONCE, DW.TOKEN and DW.OUTCOME: which write a token applies to, and the reply to a retry. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "replication/server/resp/exec/token.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/has_lua.h"
#include "tests/unit/replication/server/resp/resp_ask.h"

#define QUEUED "+QUEUED\r\n"
#define NIL "$-1\r\n"
#define DIFFERENT "-ERR nothing was done: this idempotency token was already used with a different command"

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

static int exhaust_long_replies(void *arg, struct write_view *v, dw_batch *out) {
  uint8_t full_at[8];
  (void)arg;
  put_u64(full_at, (write_view_now_ms(v) + 3600000) * 1000);
  return batch_put_in(out, NS_CLUSTER, TOKEN_LONG_RATE_KEY, sizeof TOKEN_LONG_RATE_KEY - 1, full_at, sizeof full_at);
}

START_TEST(a_router_holds_the_writes_from_a_long_reply_that_exceeds_the_rate) {
  const struct token first = new_token(), pop = new_token(), later = new_token();
  const struct conditional_write exhaust = {exhaust_long_replies, NULL};
  char pipeline[200];
  EXPECT(":", "DW.ONCE %s SETRANGE k %u x", first.text, TOKEN_REPLY_BYTES);
  ck_assert_int_eq(conditional_write(cluster.node[0].e, NULL, NULL, &exhaust, NULL), DW_OK);
  const int router = talk_connect(resp_server_port(server));
  snprintf(pipeline, sizeof pipeline, "DW.ROUTED 0\r\nDW.ONCE %s GETDEL k\r\nDW.ONCE %s SET k new\r\n", pop.text,
           later.text);
  talk_send(router, pipeline);
  talk_expect(router, OK "!OVERLOADED ");
  while (read(router, pipeline, sizeof pipeline) > 0) continue;
  close(router);
  ck_assert_int_eq(talk_int(fd, "STRLEN k\r\n"), TOKEN_REPLY_BYTES + 1);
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
      ("EVAL \"redis.setresp(3) return {true, false, {big_number='12'}, {verbatim_string={format='txt', "
       "string='a'}}}\" "
       "0")};
  if (_i / 2 && !has_lua()) return;
  const struct token t = new_token();
  for (int i = 0; i < 3; i++) {
    char plain[300];
    snprintf(plain, sizeof plain, "%.299s", ask("HELLO %d\n%s", 2 + (_i + i) % 2, commands[_i / 2]));
    ck_assert_msg(plain[0] != '-', "%s", plain);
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
  static const char *const writes[] = {"JSON.SET h v",  "EXEC",    "ACL SETUSER x on >p +@all ~*",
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

int main(void) {
  Suite *s = suite_create("resp_token");
  TCase *t = tcase_create("token");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, once_runs_a_write_once_and_refuses_another_under_its_token);
  tcase_add_test(t, a_different_command_is_refused_also_while_the_first_is_not_committed);
  tcase_add_test(t, once_records_a_command_that_changed_nothing);
  tcase_add_test(t, once_that_is_refused_leaves_its_token_free_and_nothing_on_the_connection);
  tcase_add_test(t, once_wraps_exec_and_nothing_else_in_a_transaction);
  tcase_add_test(t, a_router_holds_the_writes_from_a_long_reply_that_exceeds_the_rate);
  tcase_add_test(t, eval_and_evalsha_are_one_command);
  tcase_add_loop_test(t, a_repeat_is_answered_in_the_protocol_of_the_client_that_asks, 0, 6);
  tcase_add_test(t, a_reply_is_stored_up_to_the_limit);
  tcase_add_test(t, every_command_that_writes_uses_the_token_up);
  tcase_add_test(t, commands_that_may_be_writes_use_the_token_up_and_reads_do_not);
  tcase_add_loop_test(t, the_write_after_a_refused_token_is_refused, 0, 3);
  tcase_add_test(t, after_noscript_the_token_waits_for_the_same_call_only);
  tcase_add_test(t, a_retry_with_dw_token_may_have_other_values);
  tcase_add_test(t, the_outcome_covers_reservations_and_messages);
  suite_add_tcase(s, t);
  return check_main(s);
}
