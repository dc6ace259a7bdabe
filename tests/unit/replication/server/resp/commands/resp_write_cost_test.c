/* Tests that transactions, scripts and pipelines log a value once, however often they change it, and that this does not
 * change their results. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "replication/server/resp/client/call.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/exec/overlay.h"
#include "tests/support/check_main.h"
#include "tests/support/has_lua.h"
#include "tests/unit/replication/server/resp/resp_ask.h"

#define RUN 200

static uint64_t logged_bytes(void) {
  dw_status status;
  ck_assert_int_eq(dw_status_get(cluster.node[0].e, &status), DW_OK);
  return status.raw_bytes;
}

/* Appends a command in the form that client libraries send. Spaces separate its arguments. */
__attribute__((format(printf, 2, 3))) static void add(struct buf *out, const char *format, ...) {
  char text[200], *rest = text;
  const void *argv[8];
  size_t argl[8], argc = 0;
  va_list ap;
  va_start(ap, format);
  vsnprintf(text, sizeof text, format, ap);
  va_end(ap);
  for (const char *word; (word = strtok_r(rest, " ", &rest)); argc++) argv[argc] = word, argl[argc] = strlen(word);
  ck_assert_int_eq(resp_command_append(out, argc, argv, argl), DW_OK);
}

static void send_all(struct buf *commands) {
  talk_send_n(fd, commands->data, commands->len);
  buf_free(commands);
}

static void expect_int(long long n) {
  char text[32];
  snprintf(text, sizeof text, ":%lld\r\n", n);
  talk_expect(fd, text);
}

/* Creates the key k with a value that the log leader handles, or with one so large that a worker does. */
static int create_value(bool large) {
  const int n = large ? (int)LARGE_COMMAND + 1000 : 20000;
  EXPECT(":", "SET other 1 EX 1000\nSETRANGE k %d x", n - 1);
  return n;
}

/* ---- transactions and scripts ---------------------------------------------------------------------- */

START_TEST(a_transaction_logs_a_value_once) {
  const int n = create_value(_i);
  const uint64_t before = logged_bytes();
  struct buf commands = {0};
  add(&commands, "MULTI");
  for (int i = 0; i < RUN; i++) {
    add(&commands, "APPEND k 0123456789");
    add(&commands, "SETRANGE k %d y", i);
    add(&commands, "EXPIRE k %d", 1000 + i);
  }
  send_all(&commands);
  for (int i = 0; i < 1 + 3 * RUN; i++) next_reply();
  EXPECT("*600\r\n", "EXEC");
  ck_assert_uint_lt(logged_bytes() - before, 2 * (uint64_t)n);
  ck_assert_int_eq(talk_int(fd, "STRLEN k\r\n"), n + 10 * RUN);
  ck_assert_int_gt(talk_int(fd, "TTL k\r\n"), 1000);
}
END_TEST

START_TEST(a_script_logs_a_value_once) {
  if (!has_lua()) return;
  const int n = create_value(_i);
  const uint64_t before = logged_bytes();
  EXPECT("$4\r\n9200\r\n",
         "EVAL \"for i = 1, %d do redis.call('append', 'k', i) end return redis.call('getrange', 'k', -4, -1)\" 0",
         RUN);
  ck_assert_uint_lt(logged_bytes() - before, 2 * (uint64_t)n);
}
END_TEST

START_TEST(a_script_may_shorten_a_value_that_its_transaction_has_written) {
  if (!has_lua()) return;
  EXPECT("*2\r\n:4000001\r\n:1000\r\n", "MULTI\nSETRANGE k 4000000 x\n"
                                        "EVAL \"redis.call('set', 'k', 1) return #('x'):rep(1000)\" 0\nEXEC");
}
END_TEST

START_TEST(a_key_that_a_transaction_creates_and_deletes_counts_as_changed) {
  const int other = talk_connect(resp_server_port(server));
  EXPECT(OK, "SET other 1 EX 1000\nINCR n\nWATCH k");
  talk(other, "MULTI\r\nSET k 1\r\nDEL k\r\nEXEC\r\n", OK "+QUEUED\r\n+QUEUED\r\n*2\r\n" OK ":1\r\n");
  EXPECT("*-1\r\n", "MULTI\nINCR n\nEXEC");
  close(other);
}
END_TEST

/* Describes the puts of the commits after `from`: "key+delta" for an increment, and "key" otherwise. */
static void describe_log(const struct wal_pos *from, char *text, size_t cap) {
  struct wal_cursor *cursor;
  struct buf scratch = {0};
  FILE *out = fmemopen(text, cap, "w");
  ck_assert_int_eq(wal_cursor_open(engine_wal(cluster.node[0].e), from, &cursor), DW_OK);
  for (struct wal_block *b; wal_cursor_next(cursor, UINT64_MAX, &b) == DW_OK; wal_block_unref(b)) {
    const uint8_t *raw;
    size_t n, at = 0;
    ck_assert_int_eq(wal_block_raw(b, &scratch, &raw, &n), DW_OK);
    for (struct wal_commit c; payload_next_commit(raw, n, &at, &c) == DW_OK;) {
      struct added_walk added;
      struct wal_op op;
      size_t op_at = 0;
      int64_t delta;
      added_walk_begin(&added, &c);
      for (uint32_t i = 0; body_next_op(c.body, c.body_bytes, &op_at, &op) == DW_OK; i++) {
        if (op.key[0] == NS_USER) fprintf(out, " %.*s", (int)op.klen - 1, (const char *)op.key + 1);
        if (added_walk_has(&added, i, &delta)) fprintf(out, "%+lld", (long long)delta);
      }
    }
  }
  fclose(out);
  buf_free(&scratch);
  wal_cursor_close(cursor);
}

/* `dabbawal diverged replay` repeats increments, so the log must show one only if nothing else changed the key. */
START_TEST(increments_of_a_key_are_logged_as_their_sum) {
  struct engine_positions before;
  char text[100] = "";
  EXPECT(OK, "SET other 1 EX 1000\nSET d -9000000000000000000");
  engine_positions(cluster.node[0].e, &before);
  EXPECT("*9\r\n", "MULTI\nINCRBY a 5\nSET b 1\nINCR c\nDECR a\nINCR b\nAPPEND c 0\nINCR c\n"
                   "INCRBY d 9000000000000000000\nINCRBY d 9000000000000000000\nEXEC");
  describe_log(&before.tail, text, sizeof text);
  ck_assert_str_eq(text, " a+4 b c d");
}
END_TEST

static void add_random_command(struct buf *out, unsigned *seed) {
  static const char *const commands[][2] = {
      {"APPEND", "7"},   {"APPEND", "12"}, {"SETRANGE", "1 5"}, {"SETRANGE", "9 x"},         {"SET", "3"},
      {"INCR", ""},      {"GET", ""},      {"STRLEN", ""},      {"EXPIREAT", "99999999999"}, {"GETRANGE", "1 -2"},
      {"DEL", ""},       {"PERSIST", ""},  {"EXPIRETIME", ""},  {"EXPIREAT", "1"},           {"RENAME", "k0"},
      {"GETSET", "400"}, {"MOVE", "1"},    {"GETEX", ""},       {"COPY", "k1 REPLACE"},      {"SET", "8 KEEPTTL"}};
  const char *const *command = commands[(size_t)rand_r(seed) % (sizeof commands / sizeof *commands)];
  const int dice = rand_r(seed) % 60;
  if (dice == 0)
    add(out, "FLUSHDB");
  else if (dice < 3)
    add(out, "SELECT %d", dice - 1);
  else
    add(out, "%s k%d %s", command[0], rand_r(seed) % 10, command[1]);
}

static void collect_reply(struct buf *replies) {
  const size_t n = talk_reply(fd, reply, sizeof reply);
  ck_assert_int_eq(buf_append(replies, reply, n), DW_OK);
}

static void collect_data_and_flush(struct buf *replies) {
  for (int i = 0; i < 20; i++) {
    struct buf commands = {0};
    add(&commands, "SELECT %d", 1 - i / 10);
    add(&commands, "GET k%d", i % 10);
    add(&commands, "EXPIRETIME k%d", i % 10);
    send_all(&commands);
    for (int k = 0; k < 3; k++) collect_reply(replies);
  }
  EXPECT(OK, "FLUSHALL");
}

/* In odd rounds, a large argument moves the transaction to a worker. */
START_TEST(a_transaction_has_the_same_results_as_its_commands_one_by_one) {
  struct buf commands = {0}, alone = {0}, together = {0};
  unsigned seed = (unsigned)_i;
  const size_t n = _i % 2 ? LARGE_COMMAND : 1;
  char *padding = calloc(1, n);
  for (int i = 0; i < 2 * RUN; i++) add_random_command(&commands, &seed);
  ck_assert_int_eq(resp_command_append(&commands, 3, (const void *[]){"SET", "p", padding}, (size_t[]){3, 1, n}), 0);
  talk_send_n(fd, commands.data, commands.len);
  for (int i = 0; i <= 2 * RUN; i++) collect_reply(&alone);
  collect_data_and_flush(&alone);
  EXPECT(OK, "MULTI");
  send_all(&commands);
  for (int i = 0; i <= 2 * RUN; i++) talk_expect(fd, "+QUEUED\r\n");
  talk(fd, "EXEC\r\n", "*401\r\n");
  for (int i = 0; i <= 2 * RUN; i++) collect_reply(&together);
  collect_data_and_flush(&together);
  ck_assert_uint_eq(alone.len, together.len);
  ck_assert_mem_eq(alone.data, together.data, alone.len);
  buf_free(&alone);
  buf_free(&together);
  free(padding);
}
END_TEST

START_TEST(growing_a_buffered_value_copies_a_linear_number_of_bytes) {
  struct overlay o = {0};
  const uint8_t *key = (const uint8_t *)"k";
  size_t copied = 0, n = 0;
  ck_assert_int_eq(overlay_set(&o, &(struct overlay_entry){.key = key, .klen = 1, .val = key}, false), DW_OK);
  for (const struct overlay_entry *e = overlay_find(&o, 0, key, 1); n < 100000; n += 10) {
    const uintptr_t before = (uintptr_t)e->val;
    uint8_t *val = overlay_extend(&o, e, n + 10);
    memset(val + n, 'x', 10);
    if ((uintptr_t)val != before) copied += n;
  }
  ck_assert_uint_le(copied, 3 * n);
  ck_assert_uint_eq(o.bytes, 1 + n);
  overlay_free(&o);
}
END_TEST

/* ---- pipelines ------------------------------------------------------------------------------------- */

START_TEST(pipelined_appends_share_a_commit) {
  const int n = create_value(_i);
  const uint64_t before = logged_bytes();
  struct buf commands = {0};
  for (int i = 0; i < RUN; i++) add(&commands, "APPEND k %03d", i);
  add(&commands, "GETRANGE k -6 -1");
  add(&commands, "APPEND k !");
  add(&commands, "APPEND j !");
  send_all(&commands);
  for (int i = 1; i <= RUN; i++) expect_int(n + 3 * i);
  talk_expect(fd, "$6\r\n198199\r\n");
  expect_int(n + 3 * RUN + 1);
  expect_int(1);
  ck_assert_uint_lt(logged_bytes() - before, 10 * (uint64_t)n); /* the commands may arrive in several parts */
  ck_assert_ptr_nonnull(strstr(ask("INFO commandstats"), "cmdstat_append:calls=202,"));
}
END_TEST

START_TEST(a_merged_command_fails_on_its_own) {
  const int n = create_value(_i);
  struct buf commands = {0};
  add(&commands, "SETRANGE k 0 a");
  add(&commands, "SETRANGE k -1 b");
  add(&commands, "SETRANGE k 1 c");
  add(&commands, "GETRANGE k 0 1");
  send_all(&commands);
  expect_int(n);
  talk_expect(fd, "-ERR offset is out of range\r\n");
  expect_int(n);
  talk_expect(fd, "$2\r\nac\r\n");
  ck_assert_ptr_nonnull(strstr(ask("INFO errorstats"), "errorstat_ERR:count=1\r\n"));
}
END_TEST

START_TEST(every_merged_command_gets_the_error_of_the_commit) {
  const int n = create_value(_i % 2);
  struct buf commands = {0};
  const bool no_followers = _i < 2;
  if (no_followers) EXPECT(OK, "DW.MODE SYNC 1");
  for (int i = 0; i < 5; i++)
    if (no_followers)
      add(&commands, "APPEND k x");
    else
      resp_command_append(&commands, 3, (const void *[]){"APPEND", "", "x"}, (size_t[]){6, 0, 1});
  add(&commands, "STRLEN k");
  send_all(&commands);
  for (int i = 0; i < 5; i++) ck_assert_ptr_eq(strstr(next_reply(), no_followers ? "-NOREPLICAS" : "-ERR"), reply);
  expect_int(n);
}
END_TEST

START_TEST(a_token_or_a_skipped_reply_applies_to_one_command) {
  const struct token t = new_token();
  struct buf commands = {0};
  for (int i = 0; i < 2; i++) {
    add(&commands, "DW.TOKEN %s", t.text);
    add(&commands, "APPEND k x");
    add(&commands, "APPEND k y");
  }
  add(&commands, "CLIENT REPLY SKIP");
  add(&commands, "APPEND k 1");
  add(&commands, "APPEND k 2");
  add(&commands, "GET k");
  send_all(&commands);
  talk_expect(fd, OK ":1\r\n:2\r\n" OK ":1\r\n:3\r\n:5\r\n$5\r\nxyy12\r\n");
}
END_TEST

static void setup(void) {
  server_options.script_timeout_ms = 60000; /* a busy machine must not abort the scripts */
  resp_fixture_start();
}

int main(void) {
  Suite *s = suite_create("resp_write_cost");
  TCase *t = tcase_create("write cost");
  tcase_set_timeout(t, 60);
  tcase_add_checked_fixture(t, setup, resp_fixture_end);
  tcase_add_loop_test(t, a_transaction_logs_a_value_once, 0, 2);
  tcase_add_loop_test(t, a_script_logs_a_value_once, 0, 2);
  tcase_add_test(t, a_script_may_shorten_a_value_that_its_transaction_has_written);
  tcase_add_test(t, a_key_that_a_transaction_creates_and_deletes_counts_as_changed);
  tcase_add_test(t, increments_of_a_key_are_logged_as_their_sum);
  tcase_add_loop_test(t, a_transaction_has_the_same_results_as_its_commands_one_by_one, 0, 4);
  tcase_add_test(t, growing_a_buffered_value_copies_a_linear_number_of_bytes);
  tcase_add_loop_test(t, pipelined_appends_share_a_commit, 0, 2);
  tcase_add_loop_test(t, a_merged_command_fails_on_its_own, 0, 2);
  tcase_add_loop_test(t, every_merged_command_gets_the_error_of_the_commit, 0, 3);
  tcase_add_test(t, a_token_or_a_skipped_reply_applies_to_one_command);
  suite_add_tcase(s, t);
  return check_main(s);
}
