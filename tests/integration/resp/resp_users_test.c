/* Users and their rights, through the RESP server of real nodes. Users who take any password cost no scrypt, so most
 * here do. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "engine/commit/batch_v2.h"
#include "engine/core/engine.h"
#include "replication/server/resp/command_catalog.h"
#include "replication/server/resp/acl_check.h"
#include "replication/server/users/user_record.h"
#include "replication/util/audit.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define NOAUTH "-NOAUTH Authentication required.\r\n"
#define TAKEN_AWAY "-NOAUTH this connection's user or password has been taken away\r\n"
#define WRONG "-WRONGPASS invalid username-password pair or user is disabled.\r\n"
#define NO_RIGHT "NOPERM this user has no permissions to run the"
#define NOT_HIS_KEY "-NOPERM this user has no permissions to access one of the keys used as arguments\r\n"
#define NOT_HIS_CHANNEL "-NOPERM this user has no permissions to access one of the channels used as arguments\r\n"
#define OK "+OK\r\n"

static struct users *users;
static char reply[1 << 16];

/* ---- the record, in memory ------------------------------------------------------------------------- */

static pthread_mutex_t record_mu = PTHREAD_MUTEX_INITIALIZER;
static char record[1 << 18];

static const char *or_dash(const char *text) {
  return text ? text : "-";
}

static void keep_event(struct audit *audit, const struct audit_event *e) {
  (void)audit;
  pthread_mutex_lock(&record_mu);
  const size_t n = strlen(record);
  snprintf(record + n, sizeof record - n, "%s, %s, %s, %s\n", e->event, or_dash(e->user), or_dash(e->what),
           or_dash(e->why));
  pthread_mutex_unlock(&record_mu);
}

static bool on_record(const char *text) {
  pthread_mutex_lock(&record_mu);
  const bool is = strstr(record, text) != NULL;
  pthread_mutex_unlock(&record_mu);
  return is;
}

/* ---- talking --------------------------------------------------------------------------------------- */

static const char *ask(int to, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static const char *ask(int to, const char *fmt, ...) {
  char line[600];
  va_list ap;
  va_start(ap, fmt);
  const int n = vsnprintf(line, sizeof line - 2, fmt, ap);
  va_end(ap);
  memcpy(line + n, "\r\n", 3);
  talk_send(to, line);
  reply[talk_reply(to, reply, sizeof reply - 1)] = 0;
  return reply;
}

#define ANSWERS(to, answer, ...) ck_assert_str_eq(ask(to, __VA_ARGS__), answer)
#define MENTIONS(to, part, ...) ck_assert_msg(strstr(ask(to, __VA_ARGS__), part), "no '%s' in %s", part, reply)

static int stranger(void) {
  return talk_connect(resp_server_port(server));
}

/* Makes him anew, and logs him in. */
static int user(const char *name, const char *rules) {
  const int his = stranger();
  ANSWERS(fd, OK, "ACL SETUSER %s reset on nopass %s", name, rules);
  ANSWERS(his, OK, "AUTH %s any", name);
  return his;
}

static void start_with(const struct users_options *o) {
  static struct audit audit = {keep_event};
  record[0] = 0;
  cluster_init(&cluster);
  cluster.node[0].opt.durability = DW_DURABILITY_OS;
  node_open(&cluster.node[0]);
  ck_assert_int_eq(users_open(cluster.node[0].e, o, &users), DW_OK);
  server_options.users = users;
  server_options.audit = &audit;
  start_server();
}

static void setup_open(void) {
  start_with(&(struct users_options){0});
}

static void setup(void) {
  setup_open();
  ANSWERS(fd, OK, "ACL SETUSER root on nopass ~* &* +@all");
  ANSWERS(fd, OK, "AUTH root any");
}

static void teardown(void) {
  resp_fixture_end();
  users_close(users);
}

/* ---- without users, and the first one -------------------------------------------------------------- */

START_TEST(test_the_first_user_is_an_administrator_and_closes_the_cluster) {
  const int listener = stranger();
  ANSWERS(fd, OK, "AUTH default whatever");
  ANSWERS(fd, "*1\r\n$34\r\nuser default on nopass ~* &* +@all\r\n", "ACL LIST");
  MENTIONS(listener, "subscribe", "SUBSCRIBE news");
  MENTIONS(fd, "has to be an administrator", "ACL SETUSER app on nopass ~* +@read");
  MENTIONS(fd, "has to be an administrator", "ACL SETUSER root on +@admin");
  MENTIONS(fd, "has to be an administrator", "ACL SETUSER default off");
  ANSWERS(fd, ":0\r\n", "ACL DELUSER app");
  ck_assert_int_eq(engine_format(cluster.node[0].e), 1);
  ANSWERS(fd, OK, "SET a 1");

  ANSWERS(fd, OK, "ACL SETUSER root on >secret ~* +@all");
  ANSWERS(fd, NOAUTH, "GET a");
  talk_expect_end(listener);
  ANSWERS(fd, WRONG, "AUTH default whatever");
  MENTIONS(fd, "NOAUTH HELLO must be called", "HELLO 3");
  talk(fd, "AUTH root secret\r\nGET a\r\nRESET\r\nGET a\r\n", OK "$1\r\n1\r\n+RESET\r\n" NOAUTH);
  MENTIONS(fd, "dabbawal", "HELLO 3 SETNAME me AUTH root secret");
  MENTIONS(fd, " user=root ", "CLIENT INFO");
  close(listener);
}
END_TEST

START_TEST(test_a_cluster_changes_over_by_way_of_the_user_default) {
  ANSWERS(fd, OK, "ACL SETUSER default");
  const int app = user("app", "~* +@read +@write"), old = stranger();
  ANSWERS(old, OK, "SET a 1");
  ck_assert(!users_login_required(users));
  ANSWERS(fd, OK, "ACL SETUSER default >secret");
  ANSWERS(old, NOAUTH, "GET a");
  ANSWERS(app, "$1\r\n1\r\n", "GET a");
  ANSWERS(old, OK, "AUTH secret");
  ck_assert(users_login_required(users));
  close(app);
  close(old);
}
END_TEST

START_TEST(test_a_closed_node_without_users_takes_the_local_socket_and_the_first_certificate) {
  struct login local = {0}, first = {0}, other = {0};
  teardown();
  start_with(&(struct users_options){.closed = true});
  ANSWERS(fd, NOAUTH, "ACL SETUSER me on nopass +@all");
  ANSWERS(fd, WRONG, "AUTH default whatever");
  users_login_local(users, &local);
  ck_assert(users_allow(users, &local, PERMS_ALL));
  ck_assert(!users_login_certificate(users, "alice", &other));
  ck_assert(!users_allow(users, &other, 0));
  ck_assert(users_login_certificate(users, "admin", &first));
  ck_assert(users_allow(users, &first, PERM_ADMIN));
}
END_TEST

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
  static const char before_log_in[] = " auth hello quit reset ";
  static const char any_user[] =
      " ping echo time select multi exec discard unwatch wait dw.lsn dw.read dw.mode dw.wait info role cluster readonly"
      " readwrite unsubscribe punsubscribe command| sentinel| module|list acl|whoami acl|cat client|getname"
      " client|getredir client|id client|info client|no-evict client|no-touch client|reply client|setinfo "
      "client|setname"
      " client|tracking client|trackinginfo ";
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
    if (!s->subs) check_open(s->name, "", s->rights);
    ck_assert_msg(!(s->flags & CMD_WRITE) || s->rights & (PERM_WRITE | PERM_ADMIN), "%s writes", s->name);
    if (!(s->rights & ANYBODY)) walk_row(&w, s->name, "", s->arity, s->rights, s->first_key || s->flags & CMD_SCRIPT);
    for (size_t k = 0; s->subs && k < s->subs->count; k++) {
      const struct subcommand *sub = &s->subs->at[k];
      check_open(s->name, sub->name, sub->rights);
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

#define PATTERNS "~a:* %R~r:* %W~w:* &c:* +@read +@write"

START_TEST(test_each_key_of_a_command_needs_its_pattern) {
  static const char *const refused[] = {
      "GET w:1",        "SET r:1 x",  "MGET a:1 w:1",  "MSET a:1 x r:1 x", "DEL a:1 r:1",         "SET w:1 x GET",
      "INCR w:1",       "GETDEL r:1", "COPY w:1 a:1",  "COPY a:1 r:1",     "RENAME r:1 a:1",      "RENAME w:1 a:1",
      "RENAME a:1 r:1", "MOVE w:1 1", "WATCH a:1 w:1", "EXISTS w:1",       "OBJECT ENCODING w:1", "MEMORY USAGE w:1"};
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
  if (!strstr(ask(fd, "EVAL \"return 7\" 0"), ":7")) {
    fprintf(stderr, "skipped: the permissions of scripts: built without Lua\n");
    return;
  }
  const int app = user("app", PATTERNS);
  MENTIONS(app, "can't access at least one of the keys", "EVAL \"return redis.call('set','r:1','x')\" 0");
  MENTIONS(app, "can't access at least one of the keys", "EVAL_RO \"return redis.call('get','w:1')\" 0");
  MENTIONS(app, "can't run this command", "EVAL \"return redis.call('flushall')\" 0");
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
  MENTIONS(app, "no such reservation", "DW.CANCEL %s", token);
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
  if (strstr(ask(app, "EVAL \"return 7\" 0"), ":7")) { /* built with Lua */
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
  const struct cmd cmd = {(size_t)abs(sub ? sub->arity : spec->arity), argv, argl};
  char line[100];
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
    if (!s->subs && !(s->rights & ANYBODY)) check_denial(app, s, NULL);
    for (size_t k = 0; s->subs && k < s->subs->count; k++) check_denial(app, s, &s->subs->at[k]);
  }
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
  close(app);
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

/* ---- changes --------------------------------------------------------------------------------------- */

START_TEST(test_a_log_in_ends_with_its_user_or_its_password) {
  const int old = stranger(), new = stranger(), again = stranger(), off = user("off", "");
  ANSWERS(fd, OK, "ACL SETUSER app on >old >new");
  ANSWERS(old, OK, "AUTH app old");
  ANSWERS(new, OK, "AUTH app new");
  ANSWERS(new, WRONG, "AUTH app other");
  ANSWERS(fd, OK, "ACL SETUSER app <old");
  ANSWERS(old, TAKEN_AWAY, "PING");
  talk_expect_end(old);
  ANSWERS(again, WRONG, "AUTH app old"); /* though it was proven once */
  ANSWERS(new, "$3\r\napp\r\n", "ACL WHOAMI");
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app app nobody");
  ANSWERS(fd, OK, "ACL SETUSER app on nopass"); /* another one of that name */
  ANSWERS(new, TAKEN_AWAY, "PING");
  ANSWERS(fd, OK, "ACL SETUSER off off");
  ANSWERS(off, TAKEN_AWAY, "PING");
  ANSWERS(again, WRONG, "AUTH off any");
  close(old), close(new), close(again), close(off);
}
END_TEST

START_TEST(test_stating_the_same_password_again_keeps_connections) {
  const int app = stranger();
  ANSWERS(fd, OK, "ACL SETUSER app reset on >one ~* +@write");
  ANSWERS(app, OK, "AUTH app one");
  ANSWERS(fd, OK, "ACL SETUSER app reset on >one ~* +@write");
  ANSWERS(app, OK, "SET a 1");
  ANSWERS(fd, OK, "ACL SETUSER app resetpass >two >one");
  ANSWERS(app, OK, "SET a 2");
  ANSWERS(fd, OK, "ACL SETUSER app resetpass >two");
  ANSWERS(app, TAKEN_AWAY, "SET a 3");
  close(app);
}
END_TEST

static uint32_t id_of(const char *name) {
  struct login l = {0};
  ck_assert(users_login_certificate(users, name, &l));
  const uint32_t id = l.id;
  login_end(&l);
  return id;
}

START_TEST(test_ids_are_given_once_and_names_stay_known) {
  char name[USER_NAME_BYTES];
  dw_engine *stopped;
  ANSWERS(fd, OK, "ACL SETUSER app on");
  const uint32_t first = id_of("app");
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app");
  ANSWERS(fd, OK, "ACL SETUSER app on");
  ck_assert_uint_eq(id_of("app"), first + 1);
  ANSWERS(fd, ":1\r\n", "ACL DELUSER app");
  node_put(&cluster.node[0], "a", "1"); /* behind it the delete is known to be committed */
  ck_assert_int_eq(dw_open_read_only(cluster.node[0].dir, NULL, &stopped), DW_OK);
  ck_assert_int_eq(users_name_of(stopped, first, name), DW_OK);
  ck_assert_str_eq(name, "app");
  ck_assert_int_eq(users_name_of(stopped, first + 2, name), DW_NOT_FOUND);
  ck_assert_int_eq(dw_close(stopped), DW_OK);
}
END_TEST

START_TEST(test_the_last_administrator_stays) {
  static const char *const refused[] = {"SETUSER root off",     "SETUSER root -@admin",      "SETUSER root resetpass",
                                        "SETUSER root reset",   "SETUSER root -acl|setuser", "SETUSER root -@dangerous",
                                        "SETUSER root -config", "SETUSER root -ping",        "DELUSER root",
                                        "DELUSER root keyless"};
  ANSWERS(fd, OK, "ACL SETUSER keyless on +@admin");
  for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) MENTIONS(fd, "no administrator", "ACL %s", refused[i]);
  const int other = user("other", "+@admin");
  MENTIONS(fd, "no administrator", "ACL DELUSER root other");
  talk_send(fd, "ACL DELUSER other\r\n");
  const bool one = strcmp(ask(other, "ACL DELUSER root"), ":1\r\n") == 0;
  talk_reply(fd, reply, sizeof reply);
  ck_assert_int_eq(one + (reply[0] == ':'), 1);
  close(other);
}
END_TEST

START_TEST(test_a_rule_that_is_refused_changes_nothing) {
  static const char *const rules[] = {"+set",     "-flushal",        "-config|nope", "+config", "-auth", "-",
                                      "+@pubsub", "\"(~a +@read)\"", "#00",          "-~none",  ">"};
  for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
    MENTIONS(fd, "-ERR Error in ACL SETUSER modifier", "ACL SETUSER app on +@read %s", rules[i]);
  ANSWERS(fd, "*1\r\n$4\r\nroot\r\n", "ACL USERS");
}
END_TEST

START_TEST(test_certificates_log_in_users_and_only_some_may_follow) {
  struct login l = {0};
  ANSWERS(fd, OK, "ACL SETUSER copy on +@replicate");
  ck_assert(users_may_replicate(users, "copy"));
  ck_assert(!users_may_replicate(users, "root") && !users_may_replicate(users, "admin"));
  ck_assert(!users_login_certificate(users, "admin", &l));
  ck_assert(users_login_certificate(users, "copy", &l));
  ck_assert(users_allow(users, &l, 0) && !users_allow(users, &l, PERM_MONITOR));
  ANSWERS(fd, OK, "ACL SETUSER copy off");
  ck_assert(!users_allow(users, &l, 0) && !users_may_replicate(users, "copy"));
}
END_TEST

START_TEST(test_a_user_that_a_newer_release_wrote_can_not_log_in_and_is_left_alone) {
  dw_batch *b = dw_batch_create();
  ck_assert_int_eq(batch_put_in(b, NS_USERS, "ufuture", 7, "\2", 1), DW_OK);
  ck_assert_int_eq(dw_write(cluster.node[0].e, NULL, b, NULL), DW_OK);
  dw_batch_destroy(b);
  ANSWERS(fd, WRONG, "AUTH future any");
  ANSWERS(fd, OK, "SET a 1");
  MENTIONS(fd, "a newer release", "ACL SETUSER future on");
}
END_TEST

/* ---- proofs ---------------------------------------------------------------------------------------- */

static atomic_int woken;
static void wake(void *arg) {
  (void)arg;
  atomic_fetch_add(&woken, 1);
}

START_TEST(test_many_who_come_at_once_share_a_proof_and_later_ones_need_none) {
  enum { MANY = 3000 }; /* more than there are turns */
  static struct proof *proofs[MANY];
  char peer[40];
  struct credentials who = {"app", "secret", 3, 6, peer};
  struct login l = {0};
  int pending = 0;
  ANSWERS(fd, OK, "ACL SETUSER app on >secret");
  atomic_store(&woken, 0);
  for (int i = 0; i < MANY; i++) {
    snprintf(peer, sizeof peer, "host%d:1", i);
    const enum auth_result v = users_check_password(users, &who, &l, wake, NULL, &proofs[pending]);
    ck_assert(v == AUTH_PENDING || v == AUTH_OK);
    pending += v == AUTH_PENDING;
  }
  AWAIT("all proofs", atomic_load(&woken) == pending);
  for (int i = 0; i < pending; i++) ck_assert_int_eq(users_check_password_end(users, proofs[i], &l), AUTH_OK);
  ANSWERS(fd, OK, "ACL SETUSER app +@read");
  ck_assert_int_eq(users_check_password(users, &who, &l, wake, NULL, proofs), AUTH_OK);
  who.password = "secreT";
  ck_assert_int_eq(users_check_password_sync(users, &who, &l), AUTH_WRONG);
  login_end(&l);
}
END_TEST

START_TEST(test_who_hangs_up_during_his_proof_leaves_nothing_behind) {
  for (int i = 0; i < 3; i++) {
    const int hasty = stranger();
    talk_send(hasty, i ? "AUTH nobody one\r\nPING\r\n" : "AUTH nobody two\r\n");
    setsockopt(hasty, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
    ANSWERS(fd, "+PONG\r\n", "PING");
    close(hasty);
  }
  talk_send(fd, "AUTH nobody three\r\n"); /* and the server stops meanwhile */
}
END_TEST

/* ---- followers ------------------------------------------------------------------------------------- */

START_TEST(test_a_new_follower_is_never_open_and_changes_reach_its_connections) {
  struct cluster_node *primary = &cluster.node[0], *follower = &cluster.node[1];
  struct resp_options o = {.listen = "127.0.0.1:0"};
  struct resp_server *its;
  struct login first = {0};
  char address[40];
  ANSWERS(fd, OK, "SET a:1 1");
  close(user("app", PATTERNS));
  follower->opt.primary = NULL;
  follower->opt.stay_follower = 1;
  node_open(follower);
  ck_assert_int_eq(users_open(follower->e, &(struct users_options){.guarded = true}, &o.users), DW_OK);
  ck_assert_int_eq(resp_server_start(follower->e, &o, &its), DW_OK);
  const int app = talk_connect(resp_server_port(its));
  MENTIONS(app, "-LOADING", "GET a:1");
  MENTIONS(app, "-LOADING", "AUTH app any");
  ck_assert(users_login_certificate(o.users, "admin", &first) && users_allow(o.users, &first, PERM_ADMIN));

  snprintf(address, sizeof address, "127.0.0.1:%u", primary->port);
  ck_assert_int_eq(dw_follow(follower->e, address), DW_OK);
  await_bootstraps(follower, 1); /* though the log is there from its beginning */
  ck_assert(!users_allow(o.users, &first, 0));
  ANSWERS(app, NOAUTH, "GET a:1");
  talk(app, "AUTH app any\r\nGET a:1\r\n", OK "$1\r\n1\r\n");
  ANSWERS(fd, OK, "ACL SETUSER app -@read +@admin");
  await_same(primary, follower);
  MENTIONS(app, NO_RIGHT, "GET a:1");
  MENTIONS(app, "-READONLY", "ACL SETUSER app +@read");
  close(app);
  resp_server_stop(its);
  users_close(o.users);
}
END_TEST

#define GETS 200

/* Returns whether all were answered nil; any other answer but a refusal fails the test. */
static bool finds_nothing(int to) {
  static const char get[] = "GET a:1\r\n", nil[] = "$-1\r\n";
  char gets[GETS * (sizeof get - 1)];
  size_t n = 0;
  for (size_t i = 0; i < GETS; i++) memcpy(gets + i * (sizeof get - 1), get, sizeof get - 1);
  if (send(to, gets, sizeof gets, MSG_NOSIGNAL) != sizeof gets) return false;
  for (ssize_t more = 1; more > 0 && n<GETS *(sizeof nil - 1); n += more> 0 ? (size_t)more : 0)
    more = recv(to, reply + n, sizeof reply - 1 - n, 0);
  reply[n] = 0;
  ck_assert_ptr_null(strstr(reply, "$1"));
  return n == GETS * (sizeof nil - 1) && !strstr(reply, "NOAUTH");
}

START_TEST(test_who_reads_at_an_empty_follower_gets_nothing_of_what_comes_with_the_users) {
  struct cluster_node *follower = &cluster.node[1];
  struct resp_options o = {.listen = "127.0.0.1:0"};
  struct resp_server *its;
  char address[40];
  ANSWERS(fd, OK, "SET a:1 1");
  follower->opt.primary = NULL;
  follower->opt.stay_follower = 1;
  node_open(follower);
  ck_assert_int_eq(users_open(follower->e, &(struct users_options){0}, &o.users), DW_OK);
  ck_assert_int_eq(resp_server_start(follower->e, &o, &its), DW_OK);
  const int eager = talk_connect(resp_server_port(its));
  ck_assert(finds_nothing(eager));
  snprintf(address, sizeof address, "127.0.0.1:%u", cluster.node[0].port);
  ck_assert_int_eq(dw_follow(follower->e, address), DW_OK);
  while (finds_nothing(eager)) continue;
  await_bootstraps(follower, 1);
  close(eager);
  resp_server_stop(its);
  users_close(o.users);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp_users");
  TCase *none = tcase_create("none"), *some = tcase_create("some");
  tcase_add_checked_fixture(none, setup_open, teardown);
  tcase_add_test(none, test_the_first_user_is_an_administrator_and_closes_the_cluster);
  tcase_add_test(none, test_a_cluster_changes_over_by_way_of_the_user_default);
  tcase_add_test(none, test_a_closed_node_without_users_takes_the_local_socket_and_the_first_certificate);
  tcase_add_checked_fixture(some, setup, teardown);
  tcase_add_test(some, test_without_its_right_each_command_of_the_table_is_refused);
  tcase_add_test(some, test_each_key_of_a_command_needs_its_pattern);
  tcase_add_test(some, test_walks_show_no_trace_of_other_keys);
  tcase_add_test(some, test_a_transaction_is_checked_when_it_is_queued_and_when_it_runs);
  tcase_add_test(some, test_a_script_has_the_rights_of_who_runs_it);
  tcase_add_test(some, test_a_reservation_is_ended_only_by_who_may_write_its_counter);
  tcase_add_test(some, test_a_subscriber_who_loses_a_channel_hears_no_more_of_it);
  tcase_add_test(some, test_monitoring_shows_no_keys_and_nothing_shows_passwords);
  tcase_add_test(some, test_a_log_in_ends_with_its_user_or_its_password);
  tcase_add_test(some, test_no_password_reaches_the_slow_log_or_the_audit_log);
  tcase_add_loop_test(some, test_a_denied_command_is_refused_alone_in_transactions_and_in_scripts, 0, 2);
  tcase_add_test(some, test_every_command_can_be_denied_and_older_releases_refuse_it_too);
  tcase_add_test(some, test_the_last_matching_command_rule_decides);
  tcase_add_test(some, test_a_change_of_permissions_by_an_older_release_replaces_the_command_rules);
  tcase_add_test(some, test_stating_the_same_password_again_keeps_connections);
  tcase_add_test(some, test_ids_are_given_once_and_names_stay_known);
  tcase_add_test(some, test_the_last_administrator_stays);
  tcase_add_test(some, test_a_rule_that_is_refused_changes_nothing);
  tcase_add_test(some, test_certificates_log_in_users_and_only_some_may_follow);
  tcase_add_test(some, test_a_user_that_a_newer_release_wrote_can_not_log_in_and_is_left_alone);
  tcase_add_test(some, test_many_who_come_at_once_share_a_proof_and_later_ones_need_none);
  tcase_add_test(some, test_who_hangs_up_during_his_proof_leaves_nothing_behind);
  tcase_add_test(some, test_a_new_follower_is_never_open_and_changes_reach_its_connections);
  tcase_add_test(some, test_who_reads_at_an_empty_follower_gets_nothing_of_what_comes_with_the_users);
  suite_add_tcase(s, none);
  suite_add_tcase(s, some);
  return check_main(s);
}
