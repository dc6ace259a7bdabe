/* Collections together with the rest of the server: tokens, permissions, workers, limits and restarts.
 * tests/clients/versus.py checks the replies of the commands themselves. */
#include <stdlib.h>
#include <unistd.h>

#include "engine/collections/collection.h"
#include "tests/integration/resp/resp_users_fixture.h"

#define MANY 5000u /* more elements than a command may read on the event loop */
#define LARGE_BYTES (1200u << 10)
#define MEMBER_REPLY_BYTES (sizeof "$5\r\n00000\r\n" - 1)

static char long_reply[3 * LARGE_BYTES];

static size_t hear(void) {
  return talk_reply(fd, long_reply, sizeof long_reply);
}

/* Adds the members 00000, 00001 and so on. */
static void fill_set(const char *key, unsigned count) {
  size_t n = (size_t)sprintf(long_reply, "SADD %s", key);
  for (unsigned i = 0; i < count; i++) n += (size_t)sprintf(long_reply + n, " %05u", i);
  memcpy(long_reply + n, "\r\n", 3);
  ck_assert_int_eq(talk_int(fd, long_reply), count);
}

/* Sends a command whose last argument is n bytes long. */
static void send_large(const char *name, const char *key, const char *field, size_t n) {
  size_t at = (size_t)sprintf(long_reply, "*%d\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n", field ? 4 : 3, strlen(name), name,
                              strlen(key), key);
  if (field) at += (size_t)sprintf(long_reply + at, "$%zu\r\n%s\r\n", strlen(field), field);
  at += (size_t)sprintf(long_reply + at, "$%zu\r\n", n);
  memset(long_reply + at, 'v', n);
  memcpy(long_reply + at + n, "\r\n", 3);
  talk_send(fd, long_reply);
}

/* Marks the members of fill_set in a reply. Returns how many were not marked yet. */
static unsigned mark_members(const char *text, bool seen[MANY]) {
  unsigned added = 0;
  for (; (text = strstr(text, "$5\r\n")); text += MEMBER_REPLY_BYTES) {
    const unsigned long member = strtoul(text + 4, NULL, 10);
    if (member >= MANY) ck_abort_msg("unknown member %lu", member);
    added += !seen[member];
    seen[member] = true;
  }
  return added;
}

static unsigned distinct_members(void) {
  bool seen[MANY] = {false};
  hear();
  return mark_members(long_reply, seen);
}

/* Sends the command twice under one token. Both replies must be equal; returns that reply. */
static const char *twice(const char *command) {
  static char first[200];
  char token[40];
  snprintf(token, sizeof token, "%.36s", ask(fd, "DW.TOKEN") + 5);
  snprintf(first, sizeof first, "%.199s", ask(fd, "DW.ONCE %s %s", token, command));
  ANSWERS(fd, first, "DW.ONCE %s %s", token, command);
  return first;
}

#define ONCE_ANSWERS(answer, command) ck_assert_str_eq(twice(command), answer)

START_TEST(test_a_command_with_a_token_runs_once_and_replies_as_without_one) {
  ONCE_ANSWERS(":5\r\n", "HINCRBY h f 5");
  ANSWERS(fd, "$1\r\n5\r\n", "HGET h f");
  fill_set("s", 100);
  twice("SPOP s 3");
  ANSWERS(fd, ":97\r\n", "SCARD s");
  ONCE_ANSWERS("-WRONGTYPE Operation against a key holding the wrong kind of value\r\n", "SADD h a");
  ONCE_ANSWERS(":3\r\n", "ZADD z 1 a 2 b 3 c");
  ONCE_ANSWERS("*2\r\n$1\r\na\r\n$1\r\n1\r\n", "ZPOPMIN z 1");
  ONCE_ANSWERS("*-1\r\n", "LPOP missing 2");
  ask(fd, "HELLO 3");
  ONCE_ANSWERS("*1\r\n*2\r\n$1\r\nb\r\n,2\r\n", "ZPOPMIN z 1");
}
END_TEST

START_TEST(test_each_key_needs_the_permission_for_what_the_command_does_with_it) {
  static const char *const allowed[] = {"HSET w:h f 1",
                                        "HDEL w:h f",
                                        "HGETALL r:h",
                                        "HINCRBY a:h f 1",
                                        "SADD w:s m",
                                        "SREM w:s m",
                                        "SMOVE a:s w:s m",
                                        "SINTER r:s a:s",
                                        "SINTERCARD 2 r:s a:s LIMIT 1",
                                        "SUNIONSTORE w:s r:s a:s",
                                        "SDIFFSTORE w:s r:s",
                                        "SINTERSTORE w:s r:s"};
  static const char *const refused[] = {"HSET r:h f 1",
                                        "HGET w:h f",
                                        "HINCRBY w:h f 1",
                                        "HINCRBYFLOAT w:h f 1",
                                        "HSCAN w:h 0",
                                        "SPOP w:s",
                                        "SPOP r:s",
                                        "SMOVE w:s a:s m",
                                        "SMOVE r:s a:s m",
                                        "SMOVE a:s r:s m",
                                        "SUNION r:s w:s",
                                        "SINTERCARD 2 r:s w:s",
                                        "SUNIONSTORE r:s a:s",
                                        "SDIFFSTORE a:s r:s w:s",
                                        "SINTERSTORE w:s w:s"};
  const int app = user("app", PATTERNS);
  for (size_t i = 0; i < sizeof allowed / sizeof *allowed; i++)
    ck_assert_msg(*ask(app, "%s", allowed[i]) != '-', "%s: %s", allowed[i], reply);
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
    ck_assert_msg(strcmp(ask(app, "%s", refused[i]), NOT_HIS_KEY) == 0, "%s: %s", refused[i], reply);
  close(app);
}
END_TEST

START_TEST(test_long_reads_return_every_element) {
  static const char *const reads[] = {"SMEMBERS s\r\n",      "SINTER s s\r\n",         "SUNION small s\r\n",
                                      "SDIFF s missing\r\n", "SRANDMEMBER s 9000\r\n", "SSCAN s 0 COUNT 9000\r\n"};
  fill_set("s", MANY);
  fill_set("small", 3);
  for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
    talk_send(fd, reads[i]);
    ck_assert_uint_eq(distinct_members(), MANY);
  }
  talk(fd, "MULTI\r\nSMEMBERS s\r\nEXEC\r\n", OK "+QUEUED\r\n");
  ck_assert_uint_eq(distinct_members(), MANY);
  talk_send(fd, "SRANDMEMBER small -9000\r\n");
  ck_assert_uint_eq(distinct_members(), 3);
  ck_assert_uint_eq(strlen(long_reply), strlen("*9000\r\n") + 9000 * MEMBER_REPLY_BYTES);
}
END_TEST

/* The tree has three levels, and a worker runs the long reads. */
START_TEST(test_ranks_and_sorting_in_a_long_sorted_set) {
  static const char *const reads[] = {"ZRANGE z 0 -1\r\n", "ZRANGE z + - BYLEX REV\r\n", "ZUNION 2 z s\r\n",
                                      "SORT_RO s BY w:* GET #\r\n", "ZPOPMAX z 9000\r\n"};
  char expected[32];
  fill_set("s", MANY);
  ck_assert_int_eq(talk_int(fd, "ZUNIONSTORE z 1 s\r\n"), MANY);
  for (unsigned rank = 0; rank < MANY; rank += 357) {
    snprintf(expected, sizeof expected, ":%u\r\n", rank);
    ANSWERS(fd, expected, "ZRANK z %05u", rank);
    ANSWERS(fd, expected, "ZLEXCOUNT z - (%05u", rank);
    snprintf(expected, sizeof expected, "*1\r\n$5\r\n%05u\r\n", rank);
    ANSWERS(fd, expected, "ZRANGE z %u %u", rank, rank);
    ANSWERS(fd, expected, "ZREVRANGE z -%u -%u", rank + 1, rank + 1);
  }
  for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
    talk_send(fd, reads[i]);
    ck_assert_uint_eq(distinct_members(), MANY);
  }
  ANSWERS(fd, ":0\r\n", "EXISTS z");
}
END_TEST

START_TEST(test_a_sort_that_needs_too_much_memory_fails) {
  size_t n;
  send_large("SADD", "s", NULL, COLLECTION_MEMBER_BYTES);
  talk_expect(fd, ":1\r\n");
  fill_set("t", MANY);
  n = (size_t)sprintf(long_reply, "ZUNIONSTORE t 257");
  for (int i = 0; i < 257; i++) n += (size_t)sprintf(long_reply + n, " s");
  n += (size_t)sprintf(long_reply + n, "\r\nSORT t STORE t");
  for (int i = 0; i < 2000; i++) n += (size_t)sprintf(long_reply + n, " GET #");
  memcpy(long_reply + n, "\r\n", 3);
  talk_send(fd, long_reply);
  for (int i = 0; i < 2; i++) {
    long_reply[hear()] = 0;
    ck_assert_msg(strstr(long_reply, "bytes of memory to sort"), "%.200s", long_reply);
  }
  ck_assert_int_eq(talk_int(fd, "SCARD t\r\n"), MANY);
}
END_TEST

/* The first run of the transaction has too little memory for its reply, and must leave no trace. */
START_TEST(test_a_large_transaction_changes_collections_once) {
  fill_set("s", MANY);
  talk(fd, "MULTI\r\n", OK);
  send_large("HSET", "h", "f", LARGE_BYTES);
  talk(fd, "HINCRBY h n 1\r\nSPOP s 2000\r\nEXEC\r\n", "+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
  ck_assert_uint_eq(distinct_members(), 2000);
  talk(fd, "SCARD s\r\nHGET h n\r\n", ":3000\r\n$1\r\n1\r\n");
  send_large("HSET", "h", "g", LARGE_BYTES);
  talk_expect(fd, ":1\r\n");
  talk_send(fd, "HMGET h f g\r\n");
  ck_assert_uint_eq(hear(), strlen("*2\r\n") + 2 * (strlen("$1228800\r\n\r\n") + LARGE_BYTES));
}
END_TEST

/* Together, the replies need more memory than all clients may use. */
START_TEST(test_pipelined_reads_of_a_large_collection_wait_instead_of_failing) {
  enum { READS = 12 };
  char pipeline[READS * 32];
  stop_server();
  server_options.client_memory = 8u << 20;
  start_server();
  ANSWERS(fd, OK, "AUTH root any");
  send_large("HSET", "h", "f", LARGE_BYTES);
  talk_expect(fd, ":1\r\n");
  for (size_t i = 0, n = 0; i < READS; i++) n += (size_t)sprintf(pipeline + n, "SET k v\r\nHVALS h\r\n");
  talk_send(fd, pipeline);
  for (int i = 0; i < READS; i++) {
    talk_expect(fd, OK);
    ck_assert_msg(hear() > LARGE_BYTES, "%.200s", long_reply);
  }
}
END_TEST

START_TEST(test_a_command_that_exceeds_a_limit_changes_nothing) {
  send_large("SADD", "s", NULL, COLLECTION_MEMBER_BYTES);
  talk_expect(fd, ":1\r\n");
  talk(fd, "MULTI\r\nSADD s a\r\n", OK "+QUEUED\r\n");
  send_large("SADD", "s", NULL, COLLECTION_MEMBER_BYTES + 1);
  talk_expect(fd, "+QUEUED\r\n");
  MENTIONS(fd, "a member of 1048577 bytes is too large", "EXEC");
  ANSWERS(fd, ":1\r\n", "SCARD s");
  MENTIONS(fd, "the reply would exceed the limit", "SRANDMEMBER s -9223372036854775807");
  ANSWERS(fd, ":1\r\n", "HSET h f v");
  MENTIONS(fd, "the reply would exceed the limit", "HRANDFIELD h -4611686018427387903 WITHVALUES");
}
END_TEST

/* With fair picks, the probability that a member is missed is below 10^-30. */
START_TEST(test_random_picks_reach_every_member) {
  static const char *const picks[] = {"SRANDMEMBER s", "SRANDMEMBER s 1", "SRANDMEMBER s 2", "SPOP s"};
  for (size_t i = 0; i < sizeof picks / sizeof *picks; i++) {
    bool seen[MANY] = {false};
    for (unsigned found = 0, tries = 0; found < 3; tries++) {
      ck_assert_uint_lt(tries, 200);
      ask(fd, "DEL s");
      fill_set("s", 3);
      found += mark_members(ask(fd, "%s", picks[i]), seen);
    }
  }
}
END_TEST

/* Even members stay. Odd members are removed during the scan, which moves others to lower slots. */
START_TEST(test_a_scan_misses_nothing_despite_changes_and_a_restart) {
  enum { MEMBERS = 400 };
  bool seen[MANY] = {false};
  unsigned long cursor = 0;
  unsigned calls = 0;
  fill_set("s", MEMBERS);
  do {
    cursor = strtoul(strchr(ask(fd, "SSCAN s %lu COUNT 7", cursor) + 4, '\n') + 1, NULL, 10);
    mark_members(reply, seen);
    ANSWERS(fd, ":2\r\n", "SREM s %05u %05u", 2 * calls + 1, MEMBERS - 1 - 2 * calls);
    ANSWERS(fd, ":1\r\n", "SADD s n%u", calls);
    if (++calls != 20) continue;
    stop_server();
    users_close(users);
    node_reopen(&cluster.node[0]);
    ck_assert_int_eq(users_open(cluster.node[0].e, &(struct users_options){0}, &users), DW_OK);
    server_options.users = users;
    start_server();
    ANSWERS(fd, OK, "AUTH root any");
  } while (cursor);
  ck_assert_uint_gt(calls, 20);
  for (unsigned i = 0; i < MEMBERS; i += 2) ck_assert_msg(seen[i], "member %u was missed", i);
  ck_assert_int_eq(talk_int(fd, "SCARD s\r\n"), MEMBERS - calls);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_collections");
  TCase *t = tcase_create("collections");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, test_a_command_with_a_token_runs_once_and_replies_as_without_one);
  tcase_add_test(t, test_each_key_needs_the_permission_for_what_the_command_does_with_it);
  tcase_add_test(t, test_long_reads_return_every_element);
  tcase_add_test(t, test_ranks_and_sorting_in_a_long_sorted_set);
  tcase_add_test(t, test_a_sort_that_needs_too_much_memory_fails);
  tcase_add_test(t, test_a_large_transaction_changes_collections_once);
  tcase_add_test(t, test_pipelined_reads_of_a_large_collection_wait_instead_of_failing);
  tcase_add_test(t, test_a_command_that_exceeds_a_limit_changes_nothing);
  tcase_add_test(t, test_random_picks_reach_every_member);
  tcase_add_test(t, test_a_scan_misses_nothing_despite_changes_and_a_restart);
  suite_add_tcase(s, t);
  return check_main(s);
}
