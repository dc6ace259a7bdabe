/* The fixture of the tests of users and permissions: one node, its RESP server, and an audit log in memory.
 * Most test users accept any password, which avoids the cost of scrypt. */
#ifndef DW_TESTS_RESP_USERS_FIXTURE_H
#define DW_TESTS_RESP_USERS_FIXTURE_H

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "replication/server/users/user_record.h"
#include "replication/util/audit.h"
#include "tests/support/check_main.h"
#include "tests/support/fixtures/resp_fixture.h"
#include "tests/support/resp_talk.h"

#define NOAUTH "-NOAUTH Authentication required.\r\n"
#define TAKEN_AWAY                                                                                                     \
  "-NOAUTH this connection's login was revoked because its user or password was removed or disabled. Connect and log " \
  "in again\r\n"
#define WRONG "-WRONGPASS invalid username-password pair or user is disabled.\r\n"
#define NO_RIGHT "NOPERM this user has no permissions to run the"
#define NOT_HIS_KEY "-NOPERM this user has no permissions to access one of the keys used as arguments\r\n"
#define NOT_HIS_CHANNEL "-NOPERM this user has no permissions to access one of the channels used as arguments\r\n"
#define PATTERNS "~a:* %R~r:* %W~w:* &c:* +@read +@write"
#define OK "+OK\r\n"

static struct users *users;
static char reply[1 << 16];

/* ---- the record, in memory ------------------------------------------------------------------------- */

static pthread_mutex_t record_mu = PTHREAD_MUTEX_INITIALIZER;
static char record[1 << 18];

static inline const char *or_dash(const char *text) {
  return text ? text : "-";
}

static inline void keep_event(struct audit *audit, const struct audit_event *e) {
  (void)audit;
  pthread_mutex_lock(&record_mu);
  const size_t n = strlen(record);
  snprintf(record + n, sizeof record - n, "%s, %s, %s, %s\n", e->event, or_dash(e->user), or_dash(e->what),
           or_dash(e->why));
  pthread_mutex_unlock(&record_mu);
}

static inline bool on_record(const char *text) {
  pthread_mutex_lock(&record_mu);
  const bool is = strstr(record, text) != NULL;
  pthread_mutex_unlock(&record_mu);
  return is;
}

/* ---- talking --------------------------------------------------------------------------------------- */

static inline const char *ask(int to, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static inline const char *ask(int to, const char *fmt, ...) {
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

static inline int stranger(void) {
  return talk_connect(resp_server_port(server));
}

/* Makes him anew, and logs him in. */
static inline int user(const char *name, const char *rules) {
  const int his = stranger();
  ANSWERS(fd, OK, "ACL SETUSER %s reset on nopass %s", name, rules);
  ANSWERS(his, OK, "AUTH %s any", name);
  return his;
}

static inline void start_with(const struct users_options *o) {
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

/* node_open would make it follow the first node at once. dw_follow needs a node with a replication port. */
static inline void open_without_primary(struct cluster_node *follower) {
  follower->opt.stay_follower = 1;
  follower->opt.listen = follower->listen;
  ck_assert_int_eq(dw_open(follower->dir, &follower->opt, &follower->e), DW_OK);
}

static inline void setup_open(void) {
  start_with(&(struct users_options){0});
}

static inline void setup(void) {
  setup_open();
  ANSWERS(fd, OK, "ACL SETUSER root on nopass ~* &* +@all");
  ANSWERS(fd, OK, "AUTH root any");
}

static inline void teardown(void) {
  resp_fixture_end();
  users_close(users);
}

#endif
