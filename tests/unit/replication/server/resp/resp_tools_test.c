/* Tests the commands that Redis tools send. Where the meaning is the same, replies must match redis-server 7.0 byte
 * for byte. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "replication/server/resp/server_state.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/has_lua.h"
#include "tests/support/resp_talk.h"

static char got[262144];

static void setup(void) {
  server_options.threads = 2;
  resp_fixture_start();
}

static const char *ask_on(int on, const char *say) {
  talk_send(on, say);
  talk_reply(on, got, sizeof got);
  return got;
}
static const char *ask(const char *say) {
  return ask_on(fd, say);
}

static void expect_part(const char *text, const char *part) {
  ck_assert_msg(strstr(text, part) != NULL, "%s is not in:\n%s", part, text);
}

#define X100 "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"

static const struct {
  const char *say, *hear;
} rows[] = {
    {"SET a 1\r\nSET s hello\r\nSET z 007\r\nSET l " X100 "\r\n", "+OK\r\n+OK\r\n+OK\r\n+OK\r\n"},
    {"SET a -12\r\nSET s hello\r\nSET z 007\r\nSET l " X100
     "\r\nOBJECT ENCODING a\r\nOBJECT ENCODING s\r\nOBJECT ENCODING z\r\nOBJECT ENCODING l\r\nOBJECT ENCODING no\r\n",
     "+OK\r\n+OK\r\n+OK\r\n+OK\r\n$3\r\nint\r\n$6\r\nembstr\r\n$6\r\nembstr\r\n$3\r\nraw\r\n$-1\r\n"},
    {"SET a 1\r\nOBJECT IDLETIME a\r\nOBJECT REFCOUNT a\r\nOBJECT REFCOUNT no\r\nOBJECT FREQ no\r\nOBJECT FOO a\r\n",
     "+OK\r\n:0\r\n:1\r\n$-1\r\n$-1\r\n-ERR unknown subcommand 'FOO'. Try OBJECT HELP.\r\n"},
    {"SET key value\r\nMEMORY USAGE key\r\nMEMORY USAGE key SAMPLES 5\r\nMEMORY USAGE no\r\nMEMORY USAGE key FOO 5\r\n"
     "MEMORY USAGE key SAMPLES x\r\nMEMORY PURGE\r\n",
     "+OK\r\n:8\r\n:8\r\n$-1\r\n-ERR syntax error\r\n-ERR value is not an integer or out of range\r\n+OK\r\n"},
    {"SLOWLOG LEN\r\nSLOWLOG GET\r\nSLOWLOG GET -2\r\nSLOWLOG RESET\r\n",
     ":0\r\n*0\r\n-ERR count should be greater than or equal to -1\r\n+OK\r\n"},
    {"LATENCY LATEST\r\nLATENCY HISTORY x\r\nLATENCY RESET\r\nLATENCY GRAPH x\r\nLATENCY HISTOGRAM get\r\n",
     "*0\r\n*0\r\n:0\r\n-ERR No samples available for event 'x'\r\n*0\r\n"},
    {"ACL WHOAMI\r\nACL USERS\r\nACL LIST\r\nACL GETUSER nobody\r\nACL LOG\r\n",
     "$7\r\ndefault\r\n*1\r\n$7\r\ndefault\r\n*1\r\n$34\r\nuser default on nopass ~* &* +@all\r\n$-1\r\n*0\r\n"},
    {"MODULE LIST\r\nPUBLISH a b\r\nPUBSUB CHANNELS\r\nPUBSUB NUMSUB a\r\nPUBSUB NUMPAT\r\n",
     "*0\r\n:0\r\n*0\r\n*2\r\n$1\r\na\r\n:0\r\n:0\r\n"},
    {"CLIENT LIST TYPE foo\r\nCLIENT LIST ID 99\r\nCLIENT LIST ID x\r\nCLIENT LIST ID\r\nCLIENT LIST FOO\r\n",
     "-ERR Unknown client type 'foo'\r\n$0\r\n\r\n-ERR Invalid client ID\r\n-ERR syntax error\r\n-ERR syntax "
     "error\r\n"},
    {"CLIENT KILL 1.2.3.4:5\r\nCLIENT KILL ID 99\r\nCLIENT KILL ID x\r\nCLIENT KILL FOO bar\r\nCLIENT KILL TYPE foo\r\n"
     "CLIENT KILL USER me\r\n",
     "-ERR No such client\r\n:0\r\n-ERR client-id should be greater than 0\r\n-ERR syntax error\r\n"
     "-ERR Unknown client type 'foo'\r\n-ERR No such user 'me'\r\n"},
    {"CLIENT GETREDIR\r\nCLIENT TRACKING OFF\r\nCLIENT SETNAME " X100 "\r\nCLIENT GETNAME\r\nCLIENT SETNAME \"\"\r\n"
     "CLIENT GETNAME\r\n",
     ":-1\r\n+OK\r\n+OK\r\n$100\r\n" X100 "\r\n+OK\r\n$-1\r\n"},
    {"SELECT 0\r\nSELECT 99\r\nCONFIG GET databases\r\n",
     "+OK\r\n-ERR DB index is out of range\r\n*2\r\n$9\r\ndatabases\r\n$2\r\n16\r\n"},
    {"CONFIG SET slowlog-max-len 5 slowlog-log-slower-than -1\r\nCONFIG GET slowlog-*\r\n",
     "+OK\r\n*4\r\n$23\r\nslowlog-log-slower-than\r\n$2\r\n-1\r\n$15\r\nslowlog-max-len\r\n$1\r\n5\r\n"},
    {"COMMAND GETKEYS GET a\r\nCOMMAND GETKEYS OBJECT ENCODING a\r\nCOMMAND GETKEYS ECHO a\r\nCOMMAND GETKEYS GET a "
     "b\r\n",
     "*1\r\n$1\r\na\r\n*1\r\n$1\r\na\r\n-ERR The command has no key arguments\r\n"
     "-ERR Invalid number of arguments specified for command\r\n"},
    {"COMMAND LIST FILTERBY PATTERN ge?\r\nCOMMAND LIST FILTERBY MODULE x\r\nCOMMAND LIST FOO\r\nCOMMAND DOCS "
     "nosuch\r\n",
     "*1\r\n$3\r\nget\r\n*0\r\n-ERR syntax error\r\n*0\r\n"},
    {"COMMAND LIST FILTERBY PATTERN client|i?\r\n", "*1\r\n$9\r\nclient|id\r\n"},
    /* CLIENT REPLY, with replies that come at once, after a commit, from a worker and from the timer */
    {"ECHO a\r\nCLIENT REPLY SKIP\r\nECHO b\r\nECHO c\r\n", "$1\r\na\r\n$1\r\nc\r\n"},
    {"SET a 1\r\nCLIENT REPLY SKIP\r\nINCR a\r\nINCR a\r\nCLIENT REPLY SKIP\r\nDBSIZE\r\nCLIENT REPLY SKIP\r\nWAIT 1 "
     "1\r\n"
     "CLIENT REPLY SKIP\r\nnosuch\r\nCLIENT REPLY SKIP\r\nGET a\r\nGET b\r\n",
     "+OK\r\n:3\r\n$-1\r\n"},
    {"PING\r\nCLIENT REPLY OFF\r\nINCR a\r\nGET a\r\nCLIENT REPLY SKIP\r\nINCR a\r\nINCR a\r\nCLIENT REPLY ON\r\nGET "
     "a\r\n"
     "CLIENT REPLY OFF\r\nPING\r\nRESET\r\n",
     "+PONG\r\n+OK\r\n$1\r\n3\r\n+RESET\r\n"},
    {"MULTI\r\nCLIENT REPLY OFF\r\nEXEC\r\n",
     "+OK\r\n+QUEUED\r\n*1\r\n-ERR CLIENT REPLY OFF and SKIP are not allowed inside MULTI\r\n"},
    {"CLUSTER NODES\r\nREADONLY\r\n",
     "-ERR This instance has cluster support disabled\r\n-ERR This instance has cluster support disabled\r\n"},
    {"COMMAND DOCS strlen\r\n",
     "*2\r\n$6\r\nstrlen\r\n*8\r\n$7\r\nsummary\r\n$46\r\nReturns the length of a key's value, in "
     "bytes.\r\n$5\r\nsince\r\n$5\r\n0.1.0\r\n$5\r\ngroup\r\n$6\r\nstring\r\n$9\r\narguments\r\n*1\r\n*6\r\n$"
     "4\r\nname\r\n$3\r\nkey\r\n$4\r\ntype\r\n$6\r\nstring\r\n$12\r\ndisplay_text\r\n$3\r\nkey\r\n"},
    {"SLOWLOG HELP\r\n",
     "*9\r\n+SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:\r\n+GET [<count>]\r\n+    Returns the "
     "latest <count> entries of the slow log (default: 10; -1: all).\r\n+LEN\r\n+    Returns the number of entries in "
     "the slow log.\r\n+RESET\r\n+    Deletes all entries of the slow log.\r\n+HELP\r\n+    Prints this help.\r\n"},
    /* in a transaction: what it has written is seen, and too old data fails all of it, if need be after a wait */
    {"MULTI\r\nSET a 12\r\nOBJECT ENCODING a\r\nMEMORY USAGE a\r\nDEL a\r\nOBJECT REFCOUNT a\r\nEXEC\r\n",
     "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*5\r\n+OK\r\n$3\r\nint\r\n:3\r\n:1\r\n$-1\r\n"},
    {"DW.READ SESSION 7 WAIT 20\r\nMULTI\r\nOBJECT ENCODING a\r\nPING\r\nEXEC\r\nPING\r\n",
     "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n-STALE applied_lsn=0 wanted_lsn=7\r\n+PONG\r\n"},
    {"HELLO 3\r\n", NULL},
};

START_TEST(test_replies_are_these_bytes) {
  if (!rows[_i].hear) { /* types of their own in RESP3 */
    ask(rows[_i].say);
    talk(fd, "OBJECT ENCODING no\r\nLATENCY HISTOGRAM\r\nCOMMAND DOCS nosuch\r\nCONFIG GET databases\r\n",
         "_\r\n%0\r\n%0\r\n%1\r\n$9\r\ndatabases\r\n$2\r\n16\r\n");
    return;
  }
  talk(fd, rows[_i].say, rows[_i].hear);
  talk(fd, "PING end\r\n", "$3\r\nend\r\n");
}
END_TEST

START_TEST(test_every_command_with_subcommands_has_help) {
  char say[64];
  for (size_t i = 0; i < resp_command_count(); i++) {
    if (!resp_command(i)->subs || strcmp(resp_command(i)->name, "cluster") == 0) continue; /* only on a shard */
    snprintf(say, sizeof say, "%s help\r\n", resp_command(i)->name);
    expect_part(ask(say), "Subcommands are:\r\n");
    for (size_t k = 0; k < resp_command(i)->subs->count; k++) expect_part(got, resp_command(i)->subs->at[k].summary);
  }
}
END_TEST

/* StackExchange.Redis asks SENTINEL MASTERS of every server, behind CONFIG GET; to Sentinels it says nothing but what
 * they know. */
START_TEST(test_a_sentinel_is_one_to_who_asks_nothing_else) {
  int other = talk_connect(resp_server_port(server));
  expect_part(ask("INFO server\r\n"), "\r\nredis_mode:standalone\r\n");
  ask("SENTINEL MASTERS\r\n");
  expect_part(ask("INFO server\r\n"), "\r\nredis_mode:sentinel\r\n");
  expect_part(ask("HELLO\r\n"), "mode\r\n$8\r\nsentinel\r\n");
  ask_on(other, "CONFIG GET timeout\r\n");
  ask_on(other, "SENTINEL MASTERS\r\n");
  expect_part(ask_on(other, "INFO server\r\n"), "\r\nredis_mode:standalone\r\n");
  talk(fd, "GET a\r\n", "$-1\r\n");
  expect_part(ask("INFO server\r\n"), "\r\nredis_mode:standalone\r\n");
  close(other);
}
END_TEST

START_TEST(test_info_has_what_redis_cli_stat_shows) {
  static const char *const fields[] = {"connected_clients:1",          "blocked_clients:0",         "used_memory:",
                                       "total_connections_received:1", "aof_rewrite_in_progress:0", "loading:0",
                                       "total_commands_processed:",    "rdb_bgsave_in_progress:0"};
  char part[64];
  ask("INFO\r\n");
  for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
    snprintf(part, sizeof part, "\r\n%s", fields[i]);
    expect_part(got, part);
  }
  ck_assert_ptr_null(strstr(got, "# Commandstats"));
  expect_part(ask("INFO all\r\n"), "# Commandstats\r\n");
  int other = talk_connect(resp_server_port(server));
  talk(other, "SET a 1\r\n", "+OK\r\n");
  talk_send(other, "WAIT 1 0\r\n");
  AWAIT("a client that waits", strstr(ask("INFO clients\r\n"), "blocked_clients:1\r\n"));
  close(other);
  AWAIT("its end", strstr(ask("INFO clients\r\n"), "blocked_clients:0\r\n"));
}
END_TEST

/* ---- statistics ------------------------------------------------------------------------------------ */

START_TEST(test_commands_are_counted_and_timed) {
  talk(fd, "SET a 1\r\nGET a\r\nGET a\r\nGET\r\nOBJECT FREQ b\r\nSELECT x\r\n",
       "+OK\r\n$1\r\n1\r\n$1\r\n1\r\n-ERR wrong number of arguments for 'get' command\r\n$-1\r\n"
       "-ERR value is not an integer or out of range\r\n");
  ask("INFO commandstats\r\n");
  expect_part(got, "cmdstat_get:calls=2,usec=");
  expect_part(got, ",rejected_calls=1,failed_calls=0\r\n");
  expect_part(got, "cmdstat_set:calls=1,usec=");
  expect_part(got, "cmdstat_select:calls=1,usec=");
  expect_part(got, ",rejected_calls=0,failed_calls=1\r\n");
  expect_part(ask("INFO errorstats\r\n"), "errorstat_ERR:count=2\r\n");
  struct resp_metrics m;
  resp_server_metrics(server, &m);
  ck_assert_str_eq(m.by_command[1].name, "set");
  ck_assert_uint_gt(m.by_command[1].ns, 0);
  talk(fd, "CONFIG RESETSTAT\r\n", "+OK\r\n");
  ck_assert_ptr_null(strstr(ask("INFO commandstats\r\n"), "cmdstat_get"));
  ck_assert_ptr_null(strstr(ask("INFO errorstats\r\n"), "errorstat_ERR"));
  resp_server_metrics(server, &m);
  ck_assert_uint_eq(m.by_command[0].calls, 2); /* a counter never goes back */
}
END_TEST

START_TEST(test_text_from_users_cannot_break_the_lines_of_info) {
  stop_server();
  server_options.cluster_name = "a=b,c\r\nd:\xff\xe2\x80\xa8";
  start_server();
  expect_part(ask("INFO replication\r\n"), "\r\ndw_cluster_name:a?b,c??d:????\r\n");
  if (!has_lua()) return;
  ask("EVAL \"return {err='word'}\" 0\r\n");
  ask("EVAL \"return {err=' x'}\" 0\r\n");
  ask("EVAL \"return {err=ARGV[1]}\" 0 \"a:b,c=#\\xff\\x00 x\"\r\n");
  ask("EVAL_RO \"return {err='OWN x'}\" 0\r\n");
  expect_part(ask("INFO errorstats\r\n"), "# Errorstats\r\nerrorstat_ERR:count=");
  expect_part(got, "\r\nerrorstat_OWN:count=1\r\n");
  for (const char *line = strstr(got, "errorstat_"); *line != '\r'; line = strchr(line, '\n') + 1) {
    int end = 0;
    (void)sscanf(line, "errorstat_%*[A-Za-z_]:count=%*[0-9]%n", &end);
    ck_assert_msg(end && line[end] == '\r', "%s", got);
  }
}
END_TEST

START_TEST(test_maxmemory_is_the_size_limit) {
  stop_server();
  node_close(&cluster.node[0]);
  cluster.node[0].opt.max_bytes = 64u << 20;
  node_open(&cluster.node[0]);
  start_server();
  talk(fd, "CONFIG GET maxmemory\r\n", "*2\r\n$9\r\nmaxmemory\r\n$8\r\n67108864\r\n");
  expect_part(ask("INFO memory\r\n"), "\r\nmaxmemory:67108864\r\nmaxmemory_human:64.00M\r\n");
}
END_TEST

START_TEST(test_slow_commands_are_kept_and_cut) {
  talk(fd, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3\r\nCLIENT SETNAME me\r\n", "+OK\r\n+OK\r\n");
  talk(fd, "AUTH default secret\r\nGET " X100 X100 "\r\n", "+OK\r\n$-1\r\n");
  ask("SLOWLOG GET 1\r\n");
  expect_part(got, "*2\r\n$3\r\nGET\r\n$147\r\n" X100);
  expect_part(got, "xxx... (72 more bytes)\r\n");
  expect_part(got, "$2\r\nme\r\n");
  ck_assert_ptr_null(strstr(ask("SLOWLOG GET -1\r\n"), "secret"));
  talk(fd, "MSET " X100 " 1 b 2\r\n", "+OK\r\n");
  expect_part(ask("SLOWLOG GET 1\r\n"),
              "*3\r\n$4\r\nmset\r\n$51\r\nxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx... (68 more bytes)\r\n"
              "$22\r\n... (3 more arguments)\r\n");
  talk(fd, "DBSIZE\r\n", ":2\r\n"); /* by a work item */
  expect_part(ask("SLOWLOG GET 1\r\n"), "*1\r\n$6\r\nDBSIZE\r\n");
  talk(fd, "ECHO 1\r\nECHO 2\r\nECHO 3\r\nECHO 4\r\nSLOWLOG LEN\r\n",
       "$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n$1\r\n4\r\n:3\r\n");
  talk(fd, "SLOWLOG RESET\r\nSLOWLOG LEN\r\n", "+OK\r\n:0\r\n");
}
END_TEST

/* ---- other connections ----------------------------------------------------------------------------- */

START_TEST(test_clients_are_listed_and_killed) {
  char say[64];
  int other = talk_connect(resp_server_port(server));
  talk(other, "CLIENT SETNAME one\r\nCLIENT ID\r\n", "+OK\r\n:2\r\n");
  int third = talk_connect(resp_server_port(server));
  ask_on(third, "SUBSCRIBE x\r\n");
  expect_part(ask("CLIENT LIST ID 2 77\r\n"), " name=one ");
  expect_part(got, " cmd=client|id ");
  expect_part(got, " fd=");
  expect_part(got, " tot-mem="); /* redis-py can't read a line without it */
  ck_assert_ptr_null(strstr(got, "id=1 "));
  expect_part(ask("CLIENT LIST TYPE pubsub\r\n"), "flags=P db=0 sub=1 psub=0 ");
  ck_assert_ptr_null(strstr(got, "name=one"));
  talk(fd, "CLIENT KILL ID 2\r\n", ":1\r\n");
  talk_expect_end(other);
  talk(fd, "CLIENT KILL TYPE pubsub\r\n", ":1\r\n");
  talk_expect_end(third);
  ask("CLIENT INFO\r\n");
  const char *addr = strstr(got, "addr=") + 5;
  snprintf(say, sizeof say, "CLIENT KILL %.*s\r\n", (int)strcspn(addr, " "), addr);
  talk(fd, say, "+OK\r\n");
  talk_expect_end(fd);
}
END_TEST

/* ---- each command in a transaction --------------------------------------------------------------------- */

/* EXEC answers with one element for each command, whatever that is, or with an error for all; nothing is left over. */
static void run_in_transaction(const char *command, int args) {
  char say[200];
  size_t n = (size_t)snprintf(say, sizeof say, "MULTI\r\n%s", command);
  while (args-- > 0) n += (size_t)snprintf(say + n, sizeof say - n, " 1");
  snprintf(say + n, sizeof say - n, "\r\nECHO end\r\nEXEC\r\nECHO mark\r\n");
  talk_send(fd, say);
  for (int i = 0; i < 3; i++) talk_reply(fd, got, sizeof got);
  size_t len = talk_reply(fd, got, sizeof got);
  bool whole = strncmp(got, "*2\r\n", 4) == 0 && strcmp(got + len - 9, "$3\r\nend\r\n") == 0;
  ck_assert_msg(whole || got[0] == '-', "%s: %s", say, got);
  talk_expect(fd, "$4\r\nmark\r\n");
}

START_TEST(test_each_command_answers_once_in_a_transaction) {
  static const char *const levels[] = {"EVENTUAL", "STRONG", "SETTLED", "SESSION 1000 WAIT 1"};
  char say[100];
  ask(_i % 2 ? "HELLO 3\r\n" : "HELLO 2\r\n");
  snprintf(say, sizeof say, "DW.READ %s\r\n", levels[_i]);
  talk(fd, say, "+OK\r\n");
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *spec = resp_command(i);
    if (spec->flags & (CMD_NO_MULTI | CMD_BAD_MULTI)) continue;
    if (!spec->subs) run_in_transaction(spec->name, abs(spec->arity) - 1);
    for (size_t k = 0; spec->subs && k < spec->subs->count; k++) {
      snprintf(say, sizeof say, "%s %s", spec->name, spec->subs->at[k].name);
      if (strcmp(say, "client kill") != 0) run_in_transaction(say, abs(spec->subs->at[k].arity) - 2);
    }
  }
}
END_TEST

START_TEST(test_info_has_room_for_every_command) {
  char line[80];
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *spec = resp_command(i);
    if (abs(spec->arity) == 1) continue;
    snprintf(line, sizeof line, "%s\r\n", spec->name);
    expect_part(ask(line), "wrong number of arguments");
  }
  expect_part(ask("INFO stats\r\n"), "total_commands_processed:");
}
END_TEST

/* ---- replies much larger than what asks for them ------------------------------------------------------ */

START_TEST(test_large_answers_to_little_are_refused) {
  struct resp_server *small;
  struct resp_options opt = {.listen = "127.0.0.1:0", .client_memory = 1u << 20};
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &opt, &small), DW_OK);
  int on = talk_connect(resp_server_port(small));
  talk_send(on, "COMMAND INFO");
  for (unsigned i = 0; i <= COMMANDS_MAX; i++) talk_send(on, " get");
  talk(on, "\r\n", "-ERR COMMAND INFO and COMMAND DOCS accept at most 384 command names\r\n");
  talk(on, "MULTI\r\n", "+OK\r\n");
  for (int i = 0; i < 100; i++) talk(on, "COMMAND DOCS\r\n", "+QUEUED\r\n");
  expect_part(ask_on(on, "EXEC\r\n"),
              " bytes for commands and replies, but the limit for all clients together is 1048576 ");
  talk(on, "PING\r\n", "+PONG\r\n");
  close(on);
  resp_server_stop(small);
}
END_TEST

/* What has been refused for want of memory takes nothing of the next one's patience. */
START_TEST(test_each_large_command_waits_for_memory_anew) {
  static char value[300001];
  const char head[] = "*2\r\n$4\r\nECHO\r\n$300000\r\n";
  struct resp_server *small;
  struct resp_options opt = {.listen = "127.0.0.1:0", .client_memory = 1u << 20, .memory_wait_ms = 300};
  ck_assert_int_eq(resp_server_start(cluster.node[0].e, &opt, &small), DW_OK);
  int holder = talk_connect(resp_server_port(small)), on = talk_connect(resp_server_port(small));
  talk_send(holder, "*2\r\n$4\r\nECHO\r\n$900000\r\nx"); /* its room is taken as soon as the length is known */
  struct resp_metrics m = {0};
  AWAIT("room taken", (resp_server_metrics(small, &m), m.memory > 900000));
  memset(value, 'x', sizeof value - 1);
  const uint64_t begun = server_now_ns();
  for (int i = 0; i < 2; i++) {
    talk_send(on, head);
    talk_send(on, value);
    talk_send(on, "\r\n");
  }
  for (int i = 0; i < 2; i++) expect_part(ask_on(on, ""), "-OOM ");
  ck_assert_uint_ge(server_now_ns() - begun, 600000000u);
  close(holder);
  close(on);
  resp_server_stop(small);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_tools");
  TCase *t = tcase_create("tools");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, resp_fixture_end);
  tcase_add_loop_test(t, test_replies_are_these_bytes, 0, sizeof rows / sizeof *rows);
  tcase_add_test(t, test_every_command_with_subcommands_has_help);
  tcase_add_test(t, test_a_sentinel_is_one_to_who_asks_nothing_else);
  tcase_add_test(t, test_info_has_what_redis_cli_stat_shows);
  tcase_add_test(t, test_commands_are_counted_and_timed);
  tcase_add_test(t, test_info_has_room_for_every_command);
  tcase_add_test(t, test_text_from_users_cannot_break_the_lines_of_info);
  tcase_add_test(t, test_maxmemory_is_the_size_limit);
  tcase_add_test(t, test_slow_commands_are_kept_and_cut);
  tcase_add_test(t, test_clients_are_listed_and_killed);
  tcase_add_loop_test(t, test_each_command_answers_once_in_a_transaction, 0, 4);
  tcase_add_test(t, test_large_answers_to_little_are_refused);
  tcase_add_test(t, test_each_large_command_waits_for_memory_anew);
  suite_add_tcase(s, t);
  return check_main(s);
}
