/* Tests idempotent writes and counter reservations through the Redis protocol. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

/* "$36\r\n<token>\r\n" */
static const char *new_token(void) {
  static char said[100];
  talk_send(fd, "DW.TOKEN\r\n");
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(strncmp(said, "$36\r\n", 5) == 0, "%s", said);
  said[5 + 36] = 0;
  return said + 5;
}

/* What stands in place of %s is the token. */
static void say(const char *token, const char *commands, const char *hear) {
  char all[600] = "";
  size_t at = 0;
  for (const char *p = commands, *t; *p; p = t ? t + 2 : p + strlen(p)) {
    t = strstr(p, "%s");
    at += (size_t)snprintf(all + at, sizeof all - at, "%.*s%s", t ? (int)(t - p) : (int)strlen(p), p, t ? token : "");
  }
  talk(fd, all, hear);
}

START_TEST(the_same_command_with_the_same_token_is_carried_out_once_and_answered_alike) {
  static const struct {
    const char *command, *answer, *then;
  } rows[] = {{"INCRBY n 5", ":5\r\n", "GET n\r\n"},
              {"SET n 5", "+OK\r\n", "GET n\r\n"},
              {"APPEND n 5", ":1\r\n", "GET n\r\n"},
              {"INCRBYFLOAT n 5", "$1\r\n5\r\n", "GET n\r\n"},
              {"SET n 5 GET", "$-1\r\n", "GET n\r\n"}};
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    char both[200], twice[200];
    const char *token = new_token();
    snprintf(both, sizeof both, "DW.TOKEN %%s\r\n%s\r\nDW.TOKEN %%s\r\n%s\r\n", rows[i].command, rows[i].command);
    snprintf(twice, sizeof twice, "+OK\r\n%s+OK\r\n%s", rows[i].answer, rows[i].answer);
    say(token, both, twice);
    talk(fd, rows[i].then, "$1\r\n5\r\n");
    talk(fd, "DEL n\r\n", ":1\r\n");
  }
}
END_TEST

START_TEST(a_transaction_with_a_token_is_one_write) {
  const char *token = new_token();
  for (int i = 0; i < 2; i++)
    say(token, "DW.TOKEN %s\r\nMULTI\r\nINCR a\r\nINCRBY b -1\r\nEXEC\r\n",
        "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:-1\r\n");
  talk(fd, "MGET a b\r\n", "*2\r\n$1\r\n1\r\n$2\r\n-1\r\n");
}
END_TEST

START_TEST(who_asks_for_the_outcome_of_a_write_that_never_came_gives_it_up) {
  const char *token = new_token();
  say(token, "DW.OUTCOME %s\r\nDW.TOKEN %s\r\n", "$-1\r\n+OK\r\n");
  talk_send(fd, "SET a 1\r\n");
  char said[300] = "";
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(strncmp(said, "-CONFLICT ", 10) == 0, "%s", said);
  talk(fd, "GET a\r\nDW.OUTCOME x\r\n",
       "$-1\r\n-ERR invalid idempotency token: it must be a version 7 UUID, given as text or as 16 bytes\r\n");
}
END_TEST

START_TEST(no_more_is_reserved_than_there_is) {
  char said[300] = "";
  talk(fd, "SET seats 3\r\n", "+OK\r\n");
  const char *token = new_token();
  say(token, "DW.RESERVE %s seats 2 60000\r\nDW.RESERVE %s seats 2 60000\r\nGET seats\r\n", ":1\r\n:1\r\n$1\r\n1\r\n");
  char first[40];
  snprintf(first, sizeof first, "%s", token);
  token = new_token();
  snprintf(said, sizeof said, "DW.RESERVE %s seats 2 60000\r\n", token);
  talk_send(fd, said);
  talk_reply(fd, said, sizeof said);
  ck_assert_msg(strncmp(said, "-CONFLICT ", 10) == 0, "%s", said);
  say(first, "DW.CONFIRM %s\r\nDW.CONFIRM %s\r\nGET seats\r\n", "+OK\r\n+OK\r\n$1\r\n1\r\n");
  token = new_token();
  say(token, "DW.RESERVE %s seats 1 60000\r\nDW.CANCEL %s\r\nGET seats\r\n", ":0\r\n+OK\r\n$1\r\n1\r\n");
}
END_TEST

/* Whoever sends it meant that write, not the next one. */
START_TEST(a_token_names_the_next_write_alone_whatever_becomes_of_it) {
  static const struct {
    const char *commands, *answers;
  } rows[] = {{"SET a 1 FOO\r\n", "-ERR syntax error\r\n"},
              {"SET a\r\n", "-ERR wrong number of arguments for 'set' command\r\n"},
              {"MULTI\r\nINCR a\r\nDISCARD\r\n", "+OK\r\n+QUEUED\r\n+OK\r\n"},
              {"MULTI\r\nGET a\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n"}};
  char both[300], answers[300];
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    const char *token = new_token();
    snprintf(both, sizeof both, "DW.TOKEN %%s\r\n%sINCR b\r\nDW.OUTCOME %%s\r\n", rows[i].commands);
    snprintf(answers, sizeof answers, "+OK\r\n%s:%zu\r\n$-1\r\n", rows[i].answers, i + 1);
    say(token, both, answers);
  }
}
END_TEST

START_TEST(what_a_program_has_added_with_a_token_is_answered_as_a_number) {
  static const int64_t first[] = {INT64_MIN, 5};
  for (size_t i = 0; i < 2; i++) {
    char text[32], hear[64];
    dw_token t;
    const char *token = new_token();
    for (size_t at = 0, n = 0; at < 36; at++) {
      if (token[at] == '-') continue;
      unsigned byte;
      ck_assert_int_eq(sscanf(token + at++, "%2x", &byte), 1);
      t.bytes[n++] = (uint8_t)byte;
    }
    dw_batch *b = dw_batch_create();
    ck_assert_int_eq(dw_batch_add(b, i ? "c" : "a", 1, first[i], NULL), DW_OK);
    ck_assert_int_eq(dw_batch_add(b, i ? "d" : "b", 1, 1000000, NULL), DW_OK);
    ck_assert_int_eq(dw_batch_token(b, &t), DW_OK);
    ck_assert_int_eq(dw_write(cluster.node[0].e, NULL, b, NULL), DW_OK);
    dw_batch_destroy(b);
    snprintf(text, sizeof text, "%lld", (long long)first[i]);
    snprintf(hear, sizeof hear, "+OK\r\n:%s\r\n+PONG\r\n", text);
    say(token, "DW.TOKEN %s\r\nINCR x\r\nPING\r\n", hear);
  }
}
END_TEST

START_TEST(a_transaction_that_only_reads_sees_the_writes_that_were_sent_before_it) {
  char commands[200], answers[200];
  for (int i = 0; i < 200; i++) {
    snprintf(commands, sizeof commands, "SET a %d\r\nMULTI\r\nGET a\r\nEXEC\r\n", 100 + i);
    snprintf(answers, sizeof answers, "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$3\r\n%d\r\n", 100 + i);
    talk(fd, commands, answers);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_exact");
  TCase *t = tcase_create("once");
  tcase_add_checked_fixture(t, resp_fixture_start, resp_fixture_end);
  tcase_add_test(t, the_same_command_with_the_same_token_is_carried_out_once_and_answered_alike);
  tcase_add_test(t, a_transaction_with_a_token_is_one_write);
  tcase_add_test(t, who_asks_for_the_outcome_of_a_write_that_never_came_gives_it_up);
  tcase_add_test(t, no_more_is_reserved_than_there_is);
  tcase_add_test(t, a_token_names_the_next_write_alone_whatever_becomes_of_it);
  tcase_add_test(t, what_a_program_has_added_with_a_token_is_answered_as_a_number);
  tcase_add_test(t, a_transaction_that_only_reads_sees_the_writes_that_were_sent_before_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
