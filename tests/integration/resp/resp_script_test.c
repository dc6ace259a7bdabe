/* Tests where scripts differ from Redis: limits, the sandbox and ordering in the log.
 * tests/clients/scripts_versus.py covers the rest. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "replication/server/resp/exec/script_cache.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define NO_HURRY_MS 600000u
#define COUNT(list) (sizeof(list) / sizeof *(list))
#define EVAL(script) "EVAL \"" script "\" 0\r\n"
#define EVAL_RO(script) "EVAL_RO \"" script "\" 0\r\n"

static char reply[20000];

static void setup(void) {
  server_options.script_timeout_ms = NO_HURRY_MS;
  resp_fixture_start();
}

static void teardown(void) {
  test_clock_end();
  resp_fixture_end();
}

static unsigned long long blocked_clients(void) {
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  return m.blocked_clients;
}

static void restart(void) {
  stop_server();
  start_server();
}

static void expect_part(int from, const char *of, const char *part) {
  talk_reply(from, reply, sizeof reply);
  ck_assert_msg(strstr(reply, part), "%s: no '%s' in %.200s", of, part, reply);
}

static void answers(const char *script, const char *part) {
  char line[1000];
  snprintf(line, sizeof line, EVAL("%s"), script);
  talk_send(fd, line);
  expect_part(fd, script, part);
}

/* Whatever it does to catch that; and what it wrote before is dropped. */
static void is_stopped(const char *script, const char *why) {
  char all[900];
  snprintf(all, sizeof all, "redis.call('set', 'trace', 1) return select(2, pcall(function() %s end))", script);
  answers(all, why);
  talk(fd, "EXISTS trace\r\n", ":0\r\n");
}

/* ---- limits ---------------------------------------------------------------------------------------- */

#define MEGABYTE(of) "local s = '" of "' for i = 1, 20 do s = s .. s end "
/* A table of 30 values whose length is 2^29. */
#define SPARSE                                                                                                         \
  "local s = '' for i = 0, 29 do s = s .. '[' .. 2^i .. ']=1,' end local t = loadstring('return {' .. s .. '}')() "

START_TEST(test_time_is_bounded_wherever_it_is_spent) {
  static const char *const slow[] = {
      "while true do end",
      "while true do pcall(function() while true do end end) end",
      "xpcall(error, function() while true do end end)",
      "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
      "while true do redis.pcall('get', 'k') end",
      "return ('a'):rep(99):find(('a*'):rep(30) .. 'b')",
      MEGABYTE("a") "return s:gsub('.-b', '')",
      MEGABYTE("(") "return s:match('%b()')",
      MEGABYTE("a") "return s:gsub('', ('%0'):rep(1e4))",
      "return (''):rep(2^31 - 1)",
      "table.insert({}, -2^31 + 1, 1)",
      SPARSE "table.remove(t, 1)",
      MEGABYTE("\\\\0") "local t = {} for i = 1, 9999 do t[i] = s end table.sort(t)",
      MEGABYTE("0000") "local t = {} for i = 1, 7000 do t[i] = s end return math.max(unpack(t))",
      "return loadstring('return ' .. ('a or '):rep(100):rep(600) .. 'a')",
      "local t = {0.1} for i = 1, 60 do t = {t, t} end return cjson.encode(t)",
      "local t = {} for i = 1, 60 do t[i] = t end return cmsgpack.pack(t)",
  };
  server_options.script_timeout_ms = 30;
  server_options.script_memory = 256u << 20;
  restart();
  for (size_t i = 0; i < COUNT(slow); i++) is_stopped(slow[i], "--script-timeout");
  talk_send(fd, EVAL_RO("while true do end"));
  expect_part(fd, "EVAL_RO", "--script-timeout");
  talk(fd, "MULTI\r\nSET trace 1\r\n" EVAL("while true do end") "EXEC\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
  expect_part(fd, "EXEC", "--script-timeout");
  talk(fd, "EXISTS trace\r\n", ":0\r\n");
}
END_TEST

/* They are compiled in a loop's thread, where other clients wait. */
START_TEST(test_scripts_that_one_transaction_loads_share_their_time) {
  static char slow[300000];
  for (size_t i = 0; i < sizeof slow; i++) slow[i] = " or a"[i % 5];
  test_clock_start();
  server_options.script_timeout_ms = 30;
  restart();
  talk_send(fd, "MULTI\r\n*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n$300008\r\nreturn a");
  talk_send_n(fd, slow, sizeof slow);
  talk(fd, "\r\nSCRIPT LOAD return\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n");
  expect_part(fd, "the slow one", "--script-timeout");
  expect_part(fd, "the next", "--script-timeout");
  test_clock_slow_down(300); /* the next transaction has its own 30 ms, which must not run out */
  talk(fd, "MULTI\r\nSCRIPT LOAD return\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n$40\r\n");
}
END_TEST

/* CVE-2022-24834: cjson overflows its buffer with a string of 352 MiB. The daemons allow a script less memory than
 * that, but the guard must not depend on it. */
START_TEST(test_no_memory_limit_lets_a_string_grow_too_long_for_cjson) {
  server_options.script_memory = 4ull << 30;
  restart();
  is_stopped(
      MEGABYTE("0123456789abcdef") "return #cjson.encode(loadstring('local s = ... return s' .. ('..s'):rep(21))(s))",
      "would exceed the fixed size limit of 268435456 bytes");
}
END_TEST

/* pairs() follows the hashes, so two sets of strings with equal hashes come out in the same order. */
START_TEST(test_every_byte_of_a_long_string_counts_for_its_hash) {
  answers("local function order(size, at, first) local t, o = {}, {} "
          "for i = 1, 60 do t[('x'):rep(at) .. string.char(first + i) .. ('x'):rep(size - at - 1)] = i end "
          "for _, i in pairs(t) do o[#o + 1] = i end return table.concat(o, ' ') end "
          "for _, size in ipairs({32, 33, 100, 300}) do for at = 0, size - 1 do "
          "if order(size, at, 0) == order(size, at, 100) then return {size, at} end end end return 'all count'",
          "all count");
}
END_TEST

/* Strings that were garbage are created again at each stage of a collection, and must survive it. */
START_TEST(test_equal_long_strings_are_one_string_across_collections) {
  answers("local function make(c) local t = {} for i = 100, 199 do t[i] = c:rep(40) .. i end return t end "
          "collectgarbage('setstepmul', 1) "
          "for steps = 0, 1000, 20 do collectgarbage() make('a') for i = 1, steps do collectgarbage('step') end "
          "local kept = make('a') collectgarbage() local others, again = make('b'), make('a') "
          "for i = 100, 199 do if kept[i] ~= again[i] then return steps end end end return 'all equal'",
          "all equal");
}
END_TEST

START_TEST(test_memory_is_bounded_whoever_takes_it) {
  static const char *const greedy[] = {
      "local t = {} while true do t = {t} end",
      "return #('0123456789'):rep(2e6)",
      MEGABYTE("a") "return #table.concat({s, s, s, s, s, s})",
      MEGABYTE("a") "return #cjson.encode(s)",
      MEGABYTE("a") "return {s, s, s, s, s, s}",
      MEGABYTE("a") "for i = 1, 9 do redis.call('set', i, s) end",
      MEGABYTE("a") "for i = 1, 9 do redis.call('publish', i, s) end",
      "redis.call('setrange', 'k', 1e6, 'x') redis.call('mget', 'k', 'k', 'k', 'k', 'k')",
      "local t = {} t[1] = t t[2] = t return t",
  };
  server_options.script_memory = 4u << 20;
  restart();
  for (size_t i = 0; i < COUNT(greedy); i++) is_stopped(greedy[i], "--script-memory");
  answers("local s = ('x'):rep(9999) for i = 1, 2000 do local garbage = s .. i end return 'fits'", "fits");
}
END_TEST

START_TEST(test_answers_count_as_clients_memory) {
  server_options.client_memory = 2u << 20;
  restart();
  is_stopped(MEGABYTE("abc") "return s", "--client-memory");
  for (int i = 0; i < 200; i++) answers("return ('0123456789'):rep(1500)", "$15000");
}
END_TEST

START_TEST(test_depth_and_odd_numbers_are_errors) {
  answers("local t = {} t[1] = t return t", "reached lua stack limit");
  answers("local function f() ('x'):gsub('x', f) end f()", "stack");
  answers("local function f() coroutine.wrap(f)() end f()", "stack");
  answers("return ('a'):rep(1e4):find(('a?'):rep(1e4))", "pattern too complex");
  answers("cjson.decode_max_depth(1e9) return cjson.decode(('['):rep(1e5))", "nest");
  answers("return unpack({}, -2^31, 2^31 - 1)", "too many results");
  answers("return cmsgpack.unpack(string.char(0x91):rep(1e5))", "nest");
  answers("return cmsgpack.unpack(string.char(0xdd, 255, 255, 255, 255))", "Missing bytes");
  answers("return struct.unpack('bc0', string.char(255))", "too short");
  answers("return bit.tohex(255, -2^31)", "000000FF");
  answers("error({})", "-ERR unknown error");
  answers("return 0/0", ":-9223372036854775808");
}
END_TEST

static void *recurse(void *rc) {
  static const char script[] = "local function f() ('x'):gsub('x', f) end f()";
  struct vm *vm = NULL;
  struct buf out = {0};
  struct vm_task task = {.body = (const uint8_t *)script,
                         .body_n = sizeof script - 1,
                         .reply = &out,
                         .timeout_ms = NO_HURRY_MS,
                         .began_ns = &(uint64_t){0},
                         .memory = 1u << 20};
  *(int *)rc = vm_run(&vm, &task);
  snprintf(reply, sizeof reply, "%s", dw_last_error());
  return NULL;
}

START_TEST(test_a_small_stack_is_not_overrun) {
  pthread_attr_t attr;
  pthread_t thread;
  int rc = DW_OK;
  pthread_attr_init(&attr);
  pthread_attr_setstacksize(&attr, 512u << 10);
  ck_assert_int_eq(pthread_create(&thread, &attr, recurse, &rc), 0);
  pthread_join(thread, NULL);
  pthread_attr_destroy(&attr);
  ck_assert_msg(rc == DW_INVALID && strstr(reply, "ulimit -s"), "%s", reply);
}
END_TEST

static bool knows(struct script_cache *cache, unsigned number) {
  char sha[SHA_DIGITS + 1];
  vm_sha(&number, sizeof number, sha);
  struct script *s = script_cache_get(cache, sha);
  const bool known = s != NULL;
  script_unref(s);
  return known;
}

START_TEST(test_a_full_cache_keeps_what_is_loaded_or_used) {
  static struct script_cache cache;
  static uint8_t text[SCRIPT_MAX_BYTES];
  char sha[SHA_DIGITS + 1];
  const size_t max_bytes = 32u << 20;
  script_cache_init(&cache, max_bytes);
  for (unsigned i = 0; i < SCRIPT_CACHE_COUNT + 50; i++) {
    vm_sha(&i, sizeof i, sha);
    const int rc = script_cache_add(&cache, sha, text, i < SCRIPT_CACHE_COUNT + 10 ? 1 : sizeof text, i == 0);
    if (rc || (i && !knows(&cache, 1)) || cache.count > SCRIPT_CACHE_COUNT || cache.bytes > max_bytes)
      ck_abort_msg("after script %u", i);
  }
  ck_assert(knows(&cache, 0) && !knows(&cache, 2));
  script_cache_clear(&cache);
  ck_assert_uint_eq(cache.count + cache.bytes, 0);
}
END_TEST

/* ---- the sandbox ----------------------------------------------------------------------------------- */

START_TEST(test_a_script_leaves_nothing_to_the_next) {
  /* Every table that can be reached, by any way of looking. */
#define WALK(visit)                                                                                                    \
  "local seen, n = {}, 0 local function walk(t) if type(t) ~= 'table' or seen[t] then return end seen[t] = true "      \
  "walk(getmetatable(t)) walk((select(2, pairs(t)))) for k, v in pairs(t) do walk(v) walk(rawget(t, k)) end " visit    \
  " end walk(_G) walk(getmetatable('')) return n"
  answers(WALK("n = n + 1 pcall(function() t[1] = 1 end) pcall(rawset, t, 1, 1) pcall(table.insert, t, 1) "
               "pcall(setmetatable, t, {__index = {1}})"),
          ":14\r\n");
  answers(WALK("if select(2, pcall(function() return t[1] end)) == 1 then n = n + 1 end"), ":0\r\n");
  answers("cjson.encode_number_precision(2) return cjson.encode(1.2345)", "\n1.2\r");
  answers("return cjson.encode(1.2345)", "1.2345");
  answers("collectgarbage('setpause', 999)", "$-1");
  answers("return collectgarbage('setpause', 200)", ":200");
  const char *draw = EVAL("local x = math.random(2^30) * 2^20 + math.random(2^20) math.randomseed(1) return x");
  talk_int(fd, draw);
  ck_assert_int_ne(talk_int(fd, draw), talk_int(fd, draw));
}
END_TEST

START_TEST(test_there_is_no_bytecode_and_no_way_out) {
  answers("\\x1bLuaQ", "unexpected symbol");
  answers("return select(2, loadstring(string.char(27) .. 'LuaQ'))", "unexpected symbol");
  answers("return type(string.dump)", "nil");
  answers(
      "local t = {} for k in pairs(_G) do t[#t + 1] = k end table.sort(t) return table.concat(t, ' ')",
      "\nARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable ipairs "
      "loadstring math next os pairs pcall rawequal rawget rawset redis select server setmetatable string struct table "
      "tonumber tostring type unpack xpcall\r");
}
END_TEST

/* ---- in the log's order ---------------------------------------------------------------------------- */

START_TEST(test_a_script_is_one_commit_and_with_a_token_happens_once) {
  char token[200], line[400];
  answers("return redis.call('set', 'n', 0, 'ex', 9999)", "+OK");
  const long long before = talk_int(fd, "DW.LSN\r\n");
  answers("redis.call('set', 'a', 1) redis.call('set', 'b', 1) return redis.call('del', 'a')", ":1");
  ck_assert_int_eq(talk_int(fd, "DW.LSN\r\n"), before + 1);
  talk_send(fd, "DW.TOKEN\r\n");
  talk_reply(fd, token, sizeof token);
  snprintf(line, sizeof line, "DW.TOKEN %s" EVAL("return {ok = 'N' .. redis.call('incr', 'n')}"),
           strchr(token, '\n') + 1);
  for (int i = 0; i < 2; i++) talk(fd, line, "+OK\r\n+N1\r\n");
  ck_assert_int_eq(talk_int(fd, "GET n\r\n"), 1);
}
END_TEST

/* Of a long value that is only logged the engine says "not yet". */
START_TEST(test_a_script_that_is_begun_again_counts_once) {
  static const char script[] = EVAL("local n = redis.call('incr', 'n') redis.call('publish', 'c', n) "
                                    "return select(2, pcall(redis.pcall, 'append', 'long', ('x'):rep(5000))) / n");
  char burst[9 * sizeof script], message[100];
  const int listener = talk_connect(resp_server_port(server));
  talk(listener, "SUBSCRIBE c\r\n", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
  is_stopped("redis.call('publish', 'c', 'never') redis.pcall('set', '', 1)", "-ERR");
  for (size_t i = 0; i < 9; i++) memcpy(burst + i * (sizeof script - 1), script, sizeof script);
  talk_send(fd, burst);
  for (int i = 1; i <= 9; i++) {
    talk_expect(fd, ":5000\r\n");
    snprintf(message, sizeof message, "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n%d\r\n", i);
    talk_expect(listener, message);
  }
  close(listener);
}
END_TEST

static void log_to_node(void *arg, dw_log_level level, const char *line) {
  const struct cluster_node *n = arg;
  n->opt.log(n->opt.log_arg, level, line);
}

START_TEST(test_readers_go_on_beside_a_script_until_it_is_killed) {
  server_options.log = log_to_node;
  server_options.log_arg = &cluster.node[0];
  server_options.threads = 1;
  restart();
  const int other = talk_connect(resp_server_port(server));
  talk_send(fd, EVAL("redis.call('set', 'k', 1) redis.log(redis.LOG_WARNING, 'going', 'round') while true do end"));
  await_log(&cluster.node[0], "going round");
  talk(other, "GET k\r\n" EVAL_RO("return redis.call('exists', 'k')") "SCRIPT KILL\r\n", "$-1\r\n:0\r\n+OK\r\n");
  expect_part(fd, "EVAL", "-ERR Script killed by user");
  talk(fd, "GET k\r\n", "$-1\r\n");
  talk_send(other, EVAL("redis.log(redis.LOG_WARNING, 'until the server stops') while true do end"));
  await_log(&cluster.node[0], "until the server stops");
  close(other);
}
END_TEST

START_TEST(test_a_write_is_not_held_by_all_slow_scripts_behind_it) {
  static const char slow[] = EVAL("while true do end");
  char burst[1001 * sizeof slow] = "SET k 1\r\n";
  server_options.script_timeout_ms = 300; /* all of them would outlast the test */
  restart();
  talk(fd, "SET k 0 EX 9999\r\n", "+OK\r\n");
  for (size_t i = 0; i < 1000; i++) memcpy(burst + 9 + i * (sizeof slow - 1), slow, sizeof slow);
  talk(fd, burst, "+OK\r\n");
  expect_part(fd, "the first", "--script-timeout");
}
END_TEST

START_TEST(test_a_follower_runs_scripts_that_only_read) {
  struct cluster_node *follower = &cluster.node[1];
  struct resp_server *there;
  test_clock_start();
  follower->reads = 1; /* which keeps the cluster at format 1 */
  node_follow(follower, &cluster.node[0]);
  node_open(follower);
  await_streaming(&cluster.node[0], 1);
  server_options.threads = 1;
  test_clock_slow_down(20);
  restart(); /* a new server waits 2 s for its peers' formats, and a timeout in that wait must not fail a script */
  talk(fd, "DW.MODE DEFAULT TIMEOUT 500\r\n", "+OK\r\n");
  talk_send(fd, EVAL("return 1"));
  AWAIT("the script to wait", blocked_clients() == 1);
  test_clock_skip_ms(500);
  const int other = talk_connect(resp_server_port(server));
  for (int i = 0; i < 2; i++) talk(other, "PING\r\n", "+PONG\r\n"); /* the loop runs its timers in between */
  close(other);
  test_clock_skip_ms(1500);
  talk_expect(fd, ":1\r\n");
  test_clock_resume();
  talk(fd, "DW.MODE DEFAULT\r\n", "+OK\r\n");
  answers("return redis.call('incrby', 'n', 7)", ":7");
  is_stopped("redis.call('expire', 'n', 9999)", "format 1");
  is_stopped("redis.call('select', 1) redis.call('set', 'n', 1)", "format");
  is_stopped("redis.call('flushdb')", "format");
  await_same(&cluster.node[0], follower);
  ck_assert_int_eq(resp_server_start(follower->e, &server_options, &there), DW_OK);
  const int reader = talk_connect(resp_server_port(there));
  talk(reader, EVAL_RO("return redis.call('get', 'n') + 1"), ":8\r\n");
  talk_send(reader, EVAL("return 1"));
  expect_part(reader, "EVAL", "-READONLY");
  close(reader);
  resp_server_stop(there);
}
END_TEST

START_TEST(test_a_script_wakes_a_blocked_client_and_never_blocks_itself) {
  const int client = talk_connect(resp_server_port(server));
  talk(fd, "LPOP q\r\n", "$-1\r\n"); /* a client that waits for the format upgrade would count as blocked */
  talk_send(client, "BLPOP q 0\r\n");
  AWAIT("a blocked client",
        (talk_send(fd, "INFO clients\r\n"), talk_reply(fd, reply, sizeof reply), strstr(reply, "blocked_clients:1")));
  answers("redis.call('rpush', 'q', 'a', 'b') return redis.call('blpop', 'q', 0)", "$1\r\na\r\n");
  talk_expect(client, "*2\r\n$1\r\nq\r\n$1\r\nb\r\n");
  answers("return redis.call('blpop', 'q', 0)", "$-1\r\n");
  close(client);
}
END_TEST

START_TEST(test_the_keys_that_a_script_reads_are_tracked) {
  talk_send(fd, "HELLO 3\r\n");
  talk_reply(fd, reply, sizeof reply);
  talk(fd, "CLIENT TRACKING ON\r\n", "+OK\r\n");
  talk(fd, EVAL("redis.call('set', 'w', 1) return redis.call('get', 'a')") EVAL_RO("return redis.call('get', 'b')"),
       "_\r\n_\r\n");
  talk(fd, "MSET w 2 a 2 b 2\r\n",
       "+OK\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\na\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nb\r\n");
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_script");
  TCase *alone = tcase_create("alone"), *t = tcase_create("server");
  tcase_add_test(alone, test_a_small_stack_is_not_overrun);
  tcase_add_test(alone, test_a_full_cache_keeps_what_is_loaded_or_used);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, test_time_is_bounded_wherever_it_is_spent);
  tcase_add_test(t, test_a_script_wakes_a_blocked_client_and_never_blocks_itself);
  tcase_add_test(t, test_no_memory_limit_lets_a_string_grow_too_long_for_cjson);
  tcase_add_test(t, test_every_byte_of_a_long_string_counts_for_its_hash);
  tcase_add_test(t, test_equal_long_strings_are_one_string_across_collections);
  tcase_add_test(t, test_memory_is_bounded_whoever_takes_it);
  tcase_add_test(t, test_answers_count_as_clients_memory);
  tcase_add_test(t, test_depth_and_odd_numbers_are_errors);
  tcase_add_test(t, test_a_script_leaves_nothing_to_the_next);
  tcase_add_test(t, test_there_is_no_bytecode_and_no_way_out);
  tcase_add_test(t, test_a_script_is_one_commit_and_with_a_token_happens_once);
  tcase_add_test(t, test_a_script_that_is_begun_again_counts_once);
  tcase_add_test(t, test_readers_go_on_beside_a_script_until_it_is_killed);
  tcase_add_test(t, test_a_write_is_not_held_by_all_slow_scripts_behind_it);
  tcase_add_test(t, test_scripts_that_one_transaction_loads_share_their_time);
  tcase_add_test(t, test_a_follower_runs_scripts_that_only_read);
  tcase_add_test(t, test_the_keys_that_a_script_reads_are_tracked);
  suite_add_tcase(s, alone);
  suite_add_tcase(s, t);
  return check_main(s);
}
