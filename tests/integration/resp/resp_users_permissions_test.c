/* Tests which commands, keys and channels a user may use, and that replies and logs reveal no secrets. */
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "replication/server/resp/access/acl_check.h"
#include "replication/server/resp/access/command_catalog.h"
#include "tests/integration/resp/resp_users_fixture.h"
#include "tests/support/await.h"
#include "tests/support/has_lua.h"

/* ---- the table ------------------------------------------------------------------------------------- */

static const char *const categories[] = {"read", "write", "admin", "monitor"};

struct walkers {
  int nobody, without[4], without_keys;
};

/* With as many arguments as it needs; "1" is a key, a channel, and a script's number of keys. */
static void walk_row(const struct walkers *w, const char *name, const char *sub, int arity, unsigned asks, bool keys) {
  char line[200];
  size_t n = (size_t)snprintf(line, sizeof line, "%s %s", name, sub);
  for (int i = *sub ? 2 : 1; i < abs(arity) + (keys && arity < 0); i++)
    n += (size_t)snprintf(line + n, sizeof line - n, " 1");
  ck_assert_msg(strstr(ask(w->nobody, "%s", line), "NOAUTH"), "%s without a log-in: %s", line, reply);
  if (asks & ANY_USER) return;
  ck_assert_msg(asks & (PERMS_ALL | READ_OR_WRITE), "%s asks for no right", line);
  for (unsigned i = 0; i < 4; i++)
    if (asks & 1u << i)
      ck_assert_msg(strstr(ask(w->without[i], "%s", line), NO_RIGHT), "%s without %s: %s", line, categories[i], reply);
  if (asks & READ_OR_WRITE) MENTIONS(w->without[3], NO_RIGHT, "%s", line);
  if (keys || asks & (EVERY_KEY | ON_CHANNEL | ON_CHANNELS | ON_PATTERNS))
    ck_assert_msg(strstr(ask(w->without_keys, "%s", line), "NOPERM"), "%s without a pattern: %s", line, reply);
}

static bool is_among(const char *list, const char *name) {
  char word[80];
  snprintf(word, sizeof word, " %s ", name);
  return strstr(list, word) != NULL;
}

/* What needs no right is named here a second time: a row can't open a command by itself. */
static void check_open(const char *name, const char *sub, unsigned asks) {
  static const char before_log_in[] = " auth hello quit reset dw.routed dw.group ";
  static const char any_user[] =
      " ping echo time select multi exec discard unwatch wait dw.lsn dw.read dw.readpoint dw.mode dw.wait info role "
      "cluster| asking readonly"
      " readwrite unsubscribe punsubscribe sunsubscribe dw.bulk dw.policy|reads dw.prepared dw.shard|map dw.shard|poll"
      " dw.served command| sentinel| module|list acl|whoami acl|cat client|getname"
      " client|getredir client|id client|info client|no-evict client|no-touch client|reply client|setinfo "
      "client|setname"
      " waitaof client|capa client|caching client|tracking client|trackinginfo ";
  char whole[64], all[64];
  snprintf(whole, sizeof whole, "%s%s%s", name, *sub ? "|" : "", sub);
  snprintf(all, sizeof all, "%s|", name);
  ck_assert_msg(!(asks & ANYBODY) || is_among(before_log_in, whole), "%s is open to strangers", whole);
  ck_assert_msg(!(asks & ANY_USER) || is_among(any_user, whole) || is_among(any_user, all), "%s needs no right", whole);
}

START_TEST(test_without_its_right_each_command_of_the_table_is_refused) {
  const struct walkers w = {stranger(),
                            {user("a", "~* &* +@all +@replicate -@read"), user("b", "~* &* +@all +@replicate -@write"),
                             user("c", "~* &* +@all +@replicate -@admin"), user("d", "~* &* +@replicate")},
                            user("e", "~other &other +@all")};
  const dw_point before = engine_read_point(cluster.node[0].e);
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *s = resp_command(i);
    if (strcmp(s->name, "dw.decision") == 0) { /* it needs one of several permissions, so its handler checks them */
      MENTIONS(w.nobody, "NOAUTH", "DW.DECISION 1 1");
      MENTIONS(w.without[3], NO_RIGHT, "DW.DECISION 1 1");
      continue;
    }
    if (!s->subs) check_open(s->name, "", s->rights);
    ck_assert_msg(!(s->flags & CMD_WRITE) || s->subs || s->rights & (PERM_WRITE | PERM_ADMIN), "%s writes", s->name);
    if (!(s->rights & ANYBODY)) walk_row(&w, s->name, "", s->arity, s->rights, s->first_key || s->flags & CMD_SCRIPT);
    for (size_t k = 0; s->subs && k < s->subs->count; k++) {
      const struct subcommand *sub = &s->subs->at[k];
      check_open(s->name, sub->name, sub->rights);
      ck_assert_msg(!(s->flags & CMD_WRITE) || sub->rights & PERM_WRITE, "%s %s writes", s->name, sub->name);
      walk_row(&w, s->name, sub->name, sub->arity, sub->rights, sub->key != 0);
    }
  }
  ck_assert_uint_eq(engine_read_point(cluster.node[0].e).lsn, before.lsn);
  for (unsigned i = 0; i < 4; i++) close(w.without[i]);
  close(w.nobody);
  close(w.without_keys);
}
END_TEST

/* ---- keys ------------------------------------------------------------------------------------------ */

START_TEST(test_each_key_of_a_command_needs_its_pattern) {
  static const char *const refused[] = {"GET w:1",          "SET r:1 x",
                                        "MGET a:1 w:1",     "MSET a:1 x r:1 x",
                                        "DEL a:1 r:1",      "SET w:1 x GET",
                                        "SET w:1 x IFEQ y", "INCR w:1",
                                        "GETDEL r:1",       "COPY w:1 a:1",
                                        "COPY a:1 r:1",     "RENAME r:1 a:1",
                                        "RENAME w:1 a:1",   "RENAME a:1 r:1",
                                        "MOVE w:1 1",       "WATCH a:1 w:1",
                                        "EXISTS w:1",       "OBJECT ENCODING w:1",
                                        "MEMORY USAGE w:1", "SETBIT w:1 0 1",
                                        "BITOP OR r:1 a:1", "BITOP OR a:1 r:1 w:1",
                                        "LCS a:1 w:1"};
  const int app = user("app", PATTERNS);
  ANSWERS(fd, OK, "MSET a:1 1 r:1 2 w:1 3");
  for (int db = 1; db >= 0; db--) {
    ANSWERS(app, OK, "SELECT %d", db);
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) ANSWERS(app, NOT_HIS_KEY, "%s", refused[i]);
  }
  talk(app, "SET w:2 x\r\nGET r:1\r\nGET w:1\r\nGET a:1\r\nMSET a:2 r:1 w:3 r:1\r\nCOPY r:1 w:4\r\nRENAME a:2 w:5\r\n",
       OK "$1\r\n2\r\n" NOT_HIS_KEY "$1\r\n1\r\n" OK ":1\r\n" OK);
  close(app);
}
END_TEST

START_TEST(test_sorted_set_commands_and_sort_need_each_key_that_they_may_access) {
  /* clang-format off */
  static const char *const allowed[] = {
      "ZADD w:z 1 1", "ZREM w:z 1", "ZRANGESTORE w:z r:z 0 -1", "ZUNIONSTORE w:z 2 r:z a:z WEIGHTS 1 2", "ZINTER 2 r:z a:z",
      "SORT r:z", "SORT r:z STORE w:1 DESC", "SORT r:z STORE r:1 STORE w:1", "SORT_RO r:z BY nosort GET #"};
  static const char *const refused[] = {
      "ZINCRBY w:z 1 1", "ZPOPMIN w:z", "ZPOPMAX r:z", "ZRANGESTORE a:z w:z 0 -1", "ZRANGESTORE r:z a:z 0 -1",
      "ZDIFF 2 r:z w:z", "ZINTERCARD 1 w:z", "ZINTERSTORE r:z 1 a:z", "ZUNIONSTORE a:z 2 r:z w:z",
      "SORT w:z", "SORT a:z STORE r:1 ALPHA", "SORT a:z STORE w:1 STORE r:1", "SORT a:z STORE get STORE r:1",
      "SORT a:z GET store STORE r:1", "SORT a:z BY a:*", "SORT a:z GET # GET a:*->f", "SORT_RO a:z BY a:*", "SORT_RO a:z GET *"};
  /* clang-format on */
  const int app = user("app", PATTERNS " ~get"), reader = user("reader", "%R~* +@read");
  talk(fd, "ZADD r:z 1 1\r\nSET w:secret:1 x\r\n", ":1\r\n" OK);
  for (size_t i = 0; i < sizeof allowed / sizeof *allowed; i++)
    ck_assert_msg(*ask(app, "%s", allowed[i]) != '-', "%s: %s", allowed[i], reply);
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++)
    ck_assert_msg(strcmp(ask(app, "%s", refused[i]), NOT_HIS_KEY) == 0, "%s: %s", refused[i], reply);
  ANSWERS(reader, "*1\r\n$1\r\nx\r\n", "SORT_RO r:z GET w:secret:*");
  talk(app, "MULTI\r\nSORT_RO r:z GET w:secret:*\r\nDISCARD\r\n", OK NOT_HIS_KEY OK);
  if (has_lua()) MENTIONS(app, "can't access", "EVAL_RO \"return redis.call('sort_ro','r:z','get','w:secret:*')\" 0");
  close(app);
  close(reader);
}
END_TEST

START_TEST(test_walks_show_no_trace_of_other_keys) {
  const int app = user("app", PATTERNS " ~*:end"), blind = user("blind", "~none:* +@read");
  ANSWERS(fd, OK, "MSET 0 x a:1 x b:1 x b:2 x b:3 x m:end x r:1 x w:1 x z x");
  ANSWERS(app, "*3\r\n$3\r\na:1\r\n$5\r\nm:end\r\n$3\r\nr:1\r\n", "KEYS *");
  ANSWERS(app, "*2\r\n$1\r\n0\r\n*3\r\n$3\r\na:1\r\n$5\r\nm:end\r\n$3\r\nr:1\r\n", "SCAN 0 COUNT 3");
  ANSWERS(app, "*2\r\n$1\r\n0\r\n*0\r\n", "SCAN 0 MATCH b:* COUNT 1");
  ANSWERS(fd, OK, "ACL SETUSER app -~*:end");
  ANSWERS(app, "*2\r\n$3\r\na:1\r\n$3\r\nr:1\r\n", "KEYS *");
  for (int i = 0; i < 20; i++) ck_assert_msg(strstr(ask(app, "RANDOMKEY"), "a:1") || strstr(reply, "r:1"), "%s", reply);
  ANSWERS(blind, "$-1\r\n", "RANDOMKEY");
  talk(blind, "MULTI\r\nKEYS *\r\nRANDOMKEY\r\nSCAN 0\r\nEXEC\r\n",
       OK "+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*3\r\n*0\r\n$-1\r\n*2\r\n$1\r\n0\r\n*0\r\n");
  talk(app, "MULTI\r\nMSET a:2 x w:2 x\r\nKEYS *\r\nEXEC\r\n",
       OK "+QUEUED\r\n+QUEUED\r\n*2\r\n" OK "*3\r\n$3\r\na:1\r\n$3\r\na:2\r\n$3\r\nr:1\r\n");
  close(app);
  close(blind);
}
END_TEST

START_TEST(test_a_transaction_is_checked_when_it_is_queued_and_when_it_runs) {
  const int app = user("app", PATTERNS);
  talk(app, "MULTI\r\nSET a:1 x\r\nSET b x\r\nEXEC\r\n",
       OK "+QUEUED\r\n" NOT_HIS_KEY "-EXECABORT Transaction discarded because of previous errors.\r\n");
  talk(app, "MULTI\r\nSET w:1 x\r\nSET a:1 x\r\n", OK "+QUEUED\r\n+QUEUED\r\n");
  ANSWERS(fd, OK, "ACL SETUSER app -%%W~a:*");
  MENTIONS(app, "-EXECABORT Transaction discarded because of: NOPERM", "EXEC");
  ANSWERS(fd, ":0\r\n", "EXISTS a:1 w:1");
  ANSWERS(app, "$-1\r\n", "GET a:1");
  close(app);
}
END_TEST

START_TEST(test_a_script_has_the_rights_of_who_runs_it) {
  if (!has_lua()) return;
  const int app = user("app", PATTERNS);
  MENTIONS(app, "can't access at least one of the keys", "EVAL \"return redis.call('set','r:1','x')\" 0");
  MENTIONS(app, "can't access at least one of the keys", "EVAL_RO \"return redis.call('get','w:1')\" 0");
  MENTIONS(app, "can't run this command", "EVAL \"return redis.call('flushall')\" 0");
  MENTIONS(app, "can't run this command", "EVAL \"return redis.call('dbsize')\" 0");
  MENTIONS(app, "can't publish", "EVAL \"return redis.call('publish','other','x')\" 0");
  talk(app, "MULTI\r\nEVAL \"return redis.call('get','b')\" 0\r\n", OK "+QUEUED\r\n");
  MENTIONS(app, "can't access", "EXEC");
  ANSWERS(app, OK, "EVAL \"return redis.call('set',KEYS[1],'x')\" 1 w:1");
  ANSWERS(app, "*2\r\n:1\r\n$-1\r\n",
          "EVAL \"return {redis.acl_check_cmd('get','r:1'),redis.acl_check_cmd('get','b')}\" 0");
  ck_assert(on_record("refused, app, flushall"));
  close(app);
}
END_TEST

START_TEST(test_a_reservation_is_ended_only_by_who_may_write_its_counter) {
  char token[40];
  const int app = user("app", PATTERNS);
  snprintf(token, sizeof token, "%.36s", strchr(ask(fd, "DW.TOKEN"), '\n') + 1);
  MENTIONS(app, "the reservation does not exist", "DW.CANCEL %s", token);
  ANSWERS(fd, OK, "SET r:stock 5");
  ANSWERS(app, NOT_HIS_KEY, "DW.RESERVE %s r:stock 2 600000", token);
  ANSWERS(fd, ":3\r\n", "DW.RESERVE %s r:stock 2 600000", token);
  ANSWERS(app, NOT_HIS_KEY, "DW.CANCEL %s", token);
  ANSWERS(app, NOT_HIS_KEY, "DW.CONFIRM %s", token);
  ANSWERS(app, "$1\r\n3\r\n", "GET r:stock");
  ANSWERS(fd, OK, "ACL SETUSER app ~r:stock");
  ANSWERS(app, OK, "DW.CANCEL %s", token);
  ANSWERS(app, "$1\r\n5\r\n", "GET r:stock");
  close(app);
}
END_TEST

START_TEST(test_a_subscriber_who_loses_a_channel_hears_no_more_of_it) {
  const int app = user("app", PATTERNS), writer = user("writer", "+@write");
  ANSWERS(app, NOT_HIS_CHANNEL, "PSUBSCRIBE c:1*");
  ANSWERS(app, NOT_HIS_CHANNEL, "SUBSCRIBE c:1 d");
  ANSWERS(app, NOT_HIS_CHANNEL, "SSUBSCRIBE c:1 d");
  ANSWERS(app, NOT_HIS_CHANNEL, "SPUBLISH d x");
  MENTIONS(writer, ":1", "SUBSCRIBE +switch-master");
  MENTIONS(app, ":1", "PSUBSCRIBE c:*");
  ANSWERS(fd, OK, "ACL SETUSER app resetkeys");
  ANSWERS(fd, ":1\r\n", "PUBLISH c:1 x");
  talk_expect(app, "*4\r\n$8\r\npmessage\r\n$3\r\nc:*\r\n$3\r\nc:1\r\n$1\r\nx\r\n");
  ANSWERS(fd, OK, "ACL SETUSER app resetchannels");
  ask(fd, "PUBLISH c:1 y");
  talk_expect_end(app);
  close(app);
  close(writer);
}
END_TEST

START_TEST(test_monitoring_shows_no_keys_and_nothing_shows_passwords) {
  const int watcher = user("watcher", "+@monitor"), app = user("app", PATTERNS);
  ANSWERS(fd, OK, "CONFIG SET slowlog-log-slower-than 0");
  ANSWERS(fd, OK, "SET hidden hidden");
  ANSWERS(fd, OK, "ACL SETUSER bob on >secret");
  MENTIONS(fd, "Syntax error", "ACL SETUSER bob secret");
  MENTIONS(fd, "ERR", "CONFIG SET requirepass secret");
  ANSWERS(app, WRONG, "AUTH secret bob");
  ANSWERS(app, NOT_HIS_KEY, "GET hidden");
  MENTIONS(fd, "hidden", "SLOWLOG GET -1");
  ck_assert_msg(!strstr(reply, "bob"), "%s", reply);
  MENTIONS(watcher, "*1\r\n$3\r\nset\r\n", "SLOWLOG GET -1");
  ck_assert_msg(!strstr(reply, "hidden"), "%s", reply);
  MENTIONS(watcher, "# Keyspace", "INFO");
  MENTIONS(app, "role:master", "INFO");
  ck_assert_ptr_null(strstr(reply, "# Keyspace"));
  MENTIONS(watcher, " user=app ", "CLIENT LIST");
  ANSWERS(fd, ":1\r\n", "CLIENT KILL USER app");
  talk_expect_end(app);
  static const char *const lines[] = {"log-in, watcher, -, -\n",
                                      "setting, root, config|set slowlog-log-slower-than 0, -\n",
                                      "user, root, acl|setuser user bob on passwords=1 resetchannels -@all, -\n",
                                      "log-in-refused, (unknown), -, there is no such user\n",
                                      "refused, app, get, ",
                                      "command, root, client|kill USER app, -\n"};
  for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) ck_assert_msg(on_record(lines[i]), "%s", lines[i]);
  ck_assert(!on_record("secret") && !on_record("hidden"));
  close(app);
  close(watcher);
}
END_TEST

START_TEST(test_no_password_reaches_the_slow_log_or_the_audit_log) {
  static const char *const commands[] = {"CONFIG SET requirepass secret",
                                         "CONFIG SET slowlog-max-len 128 masterauth secret",
                                         "CONFIG secret",
                                         "SENTINEL SET mymaster auth-pass secret",
                                         "SENTINEL CONFIG SET sentinel-pass secret",
                                         "COMMAND GETKEYS AUTH root secret",
                                         "CLIENT AUTH secret",
                                         "ACL SETUSER bob >secret nonsense",
                                         "ACL SETUSR bob >secret",
                                         "AUTH root secret more",
                                         "HELLO 2 AUTH secret",
                                         "MIGRATE host 1 key 0 1 AUTH secret",
                                         "DW.FOLLOW redis://root:secret@127.0.0.1:1/0",
                                         "EVAL \"redis.call('auth','secret')\" 0",
                                         "EVAL_RO \"redis.call('auth',ARGV[1])\" 0 secret"};
  ANSWERS(fd, OK, "CONFIG SET slowlog-log-slower-than 0");
  for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
    ck_assert_msg(*ask(fd, "%s", commands[i]) == '-', "%s: %s", commands[i], reply);
    ANSWERS(fd, OK, "MULTI");
    ask(fd, "%s", commands[i]);
    ask(fd, "EXEC");
    ck_assert_msg(!strstr(ask(fd, "SLOWLOG GET -1"), "secret"), "%s: %s", commands[i], reply);
    ck_assert_msg(!on_record("secret"), "%s: %s", commands[i], record);
  }
  MENTIONS(fd, "*2\r\n$6\r\nCONFIG\r\n$3\r\nSET\r\n", "SLOWLOG GET -1");
}
END_TEST

/* ---- denied commands ------------------------------------------------------------------------------- */

START_TEST(test_a_denied_command_is_refused_alone_in_transactions_and_in_scripts) {
  const int app = user("app", _i ? "~* +@all -@dangerous" : "~* +@read +@write -FlushAll");
  ANSWERS(app, OK, "SET a 1");
  ANSWERS(app, "-" NO_RIGHT " 'flushall' command\r\n", "FLUSHALL");
  talk(app, "MULTI\r\nflushall\r\nEXEC\r\n",
       OK "-" NO_RIGHT " 'flushall' command\r\n-EXECABORT Transaction discarded because of previous errors.\r\n");
  if (has_lua()) {
    MENTIONS(app, "can't run this command", "EVAL \"return redis.call('flushall')\" 0");
    ANSWERS(app, "$-1\r\n", "EVAL \"return redis.acl_check_cmd('flushall')\" 0");
  }
  MENTIONS(app, _i ? NO_RIGHT : "$1\r\na", "KEYS *");
  MENTIONS(app, NO_RIGHT, "ACL SETUSER app +flushall");
  MENTIONS(app, "role:master", "INFO");
  ANSWERS(fd, OK, "ACL SETUSER app +flushall");
  talk(app, "MULTI\r\nFLUSHALL\r\n", OK "+QUEUED\r\n");
  ANSWERS(fd, OK, "ACL SETUSER app -flushall");
  MENTIONS(app, "-EXECABORT Transaction discarded because of: NOPERM", "EXEC");
  ANSWERS(fd, OK, "ACL SETUSER app -exec");
  talk(app, "MULTI\r\nDEL a\r\n", OK "+QUEUED\r\n");
  MENTIONS(app, "-EXECABORT Transaction discarded because of: NOPERM", "EXEC");
  ANSWERS(app, "$1\r\n1\r\n", "GET a");
  close(app);
}
END_TEST

static int see_user(void *out, const char *val, size_t n) {
  return user_decode("app", 3, val, n, out);
}

/* The user `app` as a release without command rules reads it. */
static const struct user_record *app_of_older_release(void) {
  static struct user_record u;
  ck_assert_int_eq(engine_look(cluster.node[0].e, NULL, NS_USERS, "uapp", 4, see_user, &u), DW_OK);
  return &u;
}

static void check_denial(int app, const struct cmd_spec *spec, const struct subcommand *sub) {
  const uint8_t *argv[8] = {(const uint8_t *)spec->name};
  size_t argl[8] = {spec->name_n};
  const bool needs_key = strcmp(spec->name, "dw.erased") == 0; /* without one, every user may run it */
  const struct cmd cmd = {(size_t)abs(sub ? sub->arity : spec->arity) + needs_key, argv, argl};
  char line[160];
  size_t n = (size_t)snprintf(line, sizeof line, "%s", spec->name);
  for (size_t i = 1; i < cmd.argc; i++) {
    const char *word = sub && i == 1 ? sub->name : "+switch-master"; /* a channel that is open to every user */
    argv[i] = (const uint8_t *)word;
    argl[i] = strlen(word);
    n += (size_t)snprintf(line + n, sizeof line - n, " %s", word);
  }
  ANSWERS(fd, OK, "ACL SETUSER app +@all -%s", catalog_entry(spec, sub)->name);
  ck_assert_msg(strstr(ask(app, "%s", line), NO_RIGHT), "%s: %s", line, reply);
  const struct user_record *older = app_of_older_release();
  ck_assert_msg(!(older->flags & USER_ON) || acl_check_command(older, &cmd, spec) != ACL_ALLOWED,
                "an older release allows %s", line);
}

START_TEST(test_every_command_can_be_denied_and_older_releases_refuse_it_too) {
  const int app = user("app", "~* &*");
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *s = resp_command(i);
    if (!s->subs && !(s->rights & (ANYBODY | NEVER_DENIED))) check_denial(app, s, NULL);
    for (size_t k = 0; s->subs && k < s->subs->count; k++)
      if (!(s->subs->at[k].rights & NEVER_DENIED)) check_denial(app, s, &s->subs->at[k]);
  }
  ANSWERS(fd, OK, "ACL SETUSER app +@all -@dangerous");
  ck_assert(user_has(app_of_older_release(), PERM_WRITE));
  close(app);
}
END_TEST

START_TEST(test_the_last_matching_command_rule_decides) {
  static const char *const rows[][2] = {{"+@all -get -get -set +get", "+@all -set"},
                                        {"+@all -config +config|get", "+@all -config +config|get"},
                                        {"+@all -config|set -config", "+@all -config"},
                                        {"+@all -@dangerous +keys +@dangerous", "+@all"},
                                        {"+@read +get", "-@all +@read"},
                                        {"-flushall +@write", "-@all +@write"},
                                        {"+@write -incr +@read", "-@all +@read +@write -incr"},
                                        {"-@dangerous +@write", "-@all +@write -@dangerous +@write"},
                                        {"-@dangerous +@write -@write", "-@all -@dangerous"},
                                        {"+@all -hget -@hash +hset", "+@all -@hash +hset"},
                                        {"+@read -@set +@set", "-@all +@read"},
                                        {"+@all -get -@all", "-@all"}};
  char line[100];
  for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
    ANSWERS(fd, OK, "ACL SETUSER app reset %s", rows[i][0]);
    snprintf(line, sizeof line, "\r\n%s\r\n", rows[i][1]);
    MENTIONS(fd, line, "ACL GETUSER app");
  }
  const int app = user("app", "~* +@all -get -config +config|get");
  MENTIONS(app, NO_RIGHT, "CONFIG RESETSTAT");
  MENTIONS(app, "databases", "CONFIG GET databases");
  ANSWERS(app, "$-1\r\n", "GETDEL a");
  MENTIONS(app, "\r\nflushall\r\n", "ACL CAT dangerous");
  MENTIONS(app, "can only allow a command that was denied", "ACL SETUSER other +@read +@hash");
  ANSWERS(fd, OK, "ACL SETUSER app -@set");
  MENTIONS(app, NO_RIGHT, "SADD s 1");
  ANSWERS(app, OK, "SET s 1");
  close(app);
}
END_TEST

START_TEST(test_a_rule_about_a_command_of_a_newer_release_is_kept) {
  static const char expected[] = "-future -get ";
  struct user_record u = {.rights = PERM_READ, .command_rules = "-future ", .command_rules_n = 8};
  ck_assert_int_eq(command_rule_add(&u, catalog(), false, "get", 3), DW_OK);
  ck_assert_mem_eq(u.command_rules, expected, sizeof expected);
}
END_TEST

static void write_as_older_release(const struct user_record *u) {
  struct buf val = {0};
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(user_encode(u, &val), DW_OK);
  ck_assert_int_eq(batch_put_in(b, NS_USERS, "uapp", 4, val.data, val.len), DW_OK);
  ck_assert_int_eq(dw_write(cluster.node[0].e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  buf_free(&val);
}

START_TEST(test_a_change_of_permissions_by_an_older_release_replaces_the_command_rules) {
  close(user("app", "~* +@read +@write -flushall"));
  struct user_record u = *app_of_older_release();
  ck_assert(user_may_key(&u, READ_AND_WRITE, "a", 1) && user_may_every_key(&u, PERM_READ));
  u.flags = USER_ON; /* resetpass */
  write_as_older_release(&u);
  MENTIONS(fd, "user app on ~* resetchannels -@all +@read +@write -flushall\r\n", "ACL LIST");
  u.rights = PERM_READ;
  write_as_older_release(&u);
  MENTIONS(fd, "user app on %R~* %W~** resetchannels -@all +@read\r\n", "ACL LIST");
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_users_permissions");
  TCase *some = tcase_create("some");
  tcase_add_checked_fixture(some, setup, teardown);
  tcase_add_test(some, test_without_its_right_each_command_of_the_table_is_refused);
  tcase_add_test(some, test_each_key_of_a_command_needs_its_pattern);
  tcase_add_test(some, test_sorted_set_commands_and_sort_need_each_key_that_they_may_access);
  tcase_add_test(some, test_walks_show_no_trace_of_other_keys);
  tcase_add_test(some, test_a_transaction_is_checked_when_it_is_queued_and_when_it_runs);
  tcase_add_test(some, test_a_script_has_the_rights_of_who_runs_it);
  tcase_add_test(some, test_a_reservation_is_ended_only_by_who_may_write_its_counter);
  tcase_add_test(some, test_a_subscriber_who_loses_a_channel_hears_no_more_of_it);
  tcase_add_test(some, test_monitoring_shows_no_keys_and_nothing_shows_passwords);
  tcase_add_test(some, test_no_password_reaches_the_slow_log_or_the_audit_log);
  tcase_add_loop_test(some, test_a_denied_command_is_refused_alone_in_transactions_and_in_scripts, 0, 2);
  tcase_add_test(some, test_every_command_can_be_denied_and_older_releases_refuse_it_too);
  tcase_add_test(some, test_the_last_matching_command_rule_decides);
  tcase_add_test(some, test_a_change_of_permissions_by_an_older_release_replaces_the_command_rules);
  tcase_add_test(some, test_a_rule_about_a_command_of_a_newer_release_is_kept);
  suite_add_tcase(s, some);
  return check_main(s);
}
