/* The calls of dabbawal_server.h, dabbawal_failover.h and dabbawal_admin.h in one process: opening again and again,
 * mistakes, and what must stay the program's. embedded_cluster_test.py has the tests with several processes. */
#include <dirent.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include "dabbawal_admin.h"
#include "dabbawal_server.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/etcd_proc.h"
#include "tests/support/ports.h"
#include "wal/base/env.h"

#define OK(call) ck_assert_msg((call) == DW_OK, "%s: %s", #call, dw_last_error())
#define FAILS(call, rc, text)                                                                                          \
  do {                                                                                                                 \
    ck_assert_int_eq(call, rc);                                                                                        \
    ck_assert_msg(strstr(dw_last_error(), text), "%s", dw_last_error());                                               \
  } while (0)
#define FLAGS(...) ((const char *const[]){"--listen", "127.0.0.1:0", __VA_ARGS__, NULL}) /* a later --listen wins */

struct text {
  char s[400];
};

struct heard {
  atomic_int lines, role_events, is_primary;
  _Atomic uint64_t primary;
};

static char dir[256];
static struct etcd_proc etcd;
static struct heard heard[2];

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-embedded-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  memset(&etcd, 0, sizeof etcd);
  memset(heard, 0, sizeof heard);
}

static void teardown(void) {
  test_clock_end();
  if (etcd.pid) etcd_kill9(&etcd);
  env_remove_tree(env_posix(), dir);
}

static struct text path(const char *scheme, const char *name) {
  struct text t;
  snprintf(t.s, sizeof t.s, "%s%s/%s", scheme, dir, name);
  return t;
}

static struct text address(const char *scheme, int port) {
  struct text t;
  snprintf(t.s, sizeof t.s, "%s127.0.0.1:%d", scheme, port);
  return t;
}

static void write_file(const char *name, const char *text) {
  FILE *f = fopen(name, "we");
  ck_assert(f && fputs(text, f) >= 0 && fclose(f) == 0);
}

static int open_files(void) {
  int n = 0;
  DIR *d = opendir("/proc/self/fd");
  ck_assert_ptr_nonnull(d);
  while (readdir(d)) n++;
  closedir(d);
  return n;
}

static void on_line(void *arg, dw_log_level level, const char *line) {
  (void)level;
  (void)line;
  ((struct heard *)arg)->lines++;
}

static void on_role(void *arg, const dw_role_event *event) {
  (void)event;
  ((struct heard *)arg)->role_events++;
}

static void on_primary(void *arg, const dw_primary *p) {
  ((struct heard *)arg)->is_primary = p->is_self;
  ((struct heard *)arg)->primary = p->node_id;
}

static int cancel(void *arg) {
  (void)arg;
  return 1;
}

static int serve(const char *const *flags, dw_engine **db) {
  const dw_server_options o = {.log = on_line, .on_role_change = on_role, .arg = heard};
  return dw_server_open(flags, &o, sizeof o, db);
}

static bool metrics_have(dw_engine *db, const char *text) {
  dw_value v;
  OK(dw_metrics(db, &v));
  ck_assert_uint_eq(strlen(v.data), v.size);
  const bool found = strstr(v.data, text) != NULL;
  dw_value_release(&v);
  return found;
}

static void check_setting(dw_engine *db, const char *name, const char *wanted) {
  dw_value v;
  OK(dw_server_get(db, name, &v));
  ck_assert_str_eq(v.data, wanted);
  dw_value_release(&v);
}

START_TEST(a_server_opens_again_and_leaves_the_process_alone) {
  const struct text data = path("", "db"), key = path("", "key"), resp = address("", test_pick_port());
  struct rlimit files, core, now;
  struct sigaction action;
  dw_engine *db;
  int descriptors = 0;
  write_file(key.s, "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f\n");
  ck_assert(chmod(key.s, 0600) == 0 && getrlimit(RLIMIT_NOFILE, &files) == 0 && getrlimit(RLIMIT_CORE, &core) == 0);
  files.rlim_cur = files.rlim_max / 2;
  ck_assert(setrlimit(RLIMIT_NOFILE, &files) == 0 && signal(SIGPIPE, SIG_DFL) != SIG_ERR);
  for (int round = 0; round < 3; round++) {
    uint16_t resp_port, http_port;
    const int events = heard->role_events;
    OK(serve(FLAGS("--data", data.s, "--resp", resp.s, "--http", "127.0.0.1:0", "--key-file", key.s), &db));
    OK(dw_server_ports(db, &resp_port, &http_port));
    ck_assert_str_eq(address("", resp_port).s, resp.s);
    ck_assert_uint_ne(http_port, 0);
    int64_t count;
    OK(dw_add(db, NULL, "n", 1, 1, NULL, &count, NULL));
    ck_assert_int_eq(count, round + 1);
    AWAIT("the startup event", heard->role_events > events);
    dw_engine *second;
    FAILS(serve(FLAGS("--data", data.s, "--resp", "127.0.0.1:0"), &second), DW_LOCKED, "");
    FAILS(serve(FLAGS("--data", path("", "other").s, "--resp", resp.s), &second), DW_IO, resp.s);
    char everywhere[32]; /* the port is taken, so nothing listens there even if protected mode fails */
    snprintf(everywhere, sizeof everywhere, "0.0.0.0:%u", resp_port);
    FAILS(serve(FLAGS("--data", path("", "exposed").s, "--resp", everywhere), &second), DW_INVALID, "--insecure");
    OK(dw_close(db));
    if (round) ck_assert_int_eq(open_files(), descriptors);
    descriptors = open_files();
  }
  ck_assert_int_gt(heard->lines, 0);
  ck_assert(getrlimit(RLIMIT_NOFILE, &now) == 0 && now.rlim_cur == files.rlim_cur);
  ck_assert(getrlimit(RLIMIT_CORE, &now) == 0 && now.rlim_max == core.rlim_max);
  ck_assert(sigaction(SIGPIPE, NULL, &action) == 0 && action.sa_handler == SIG_DFL);
}

START_TEST(a_server_refuses_what_a_daemon_refuses) {
  const struct text data = path("", "db");
  dw_engine *db = NULL;
  FAILS(serve(FLAGS("--data", data.s, "--resq", "1"), &db), DW_INVALID, "did you mean --resp");
  FAILS(serve(FLAGS("--help"), &db), DW_INVALID, "only in the daemons");
  FAILS(dw_server_open((const char *const[]){NULL}, NULL, 0, &db), DW_INVALID, "--data");
  FAILS(dw_server_open(NULL, NULL, 0, &db), DW_INVALID, "NULL");
  FAILS(dw_server_open(FLAGS("--data", data.s), &(dw_server_options){0}, 8, &db), DW_INVALID, "struct size");
  const dw_server_options o = {.app_address = "here"};
  FAILS(dw_server_open(FLAGS("--data", data.s), &o, sizeof o, &db), DW_INVALID, "need --coordinator");
  ck_assert_ptr_null(db);
}

START_TEST(a_server_changes_its_settings) {
  const struct text file = path("", "conf");
  dw_engine *db;
  dw_options o;
  dw_value v;
  write_file(file.s, "ack-timeout = 3s\n");
  OK(serve(FLAGS("--data", path("", "db").s, "--config", file.s), &db));
  OK(dw_server_set(db, "ack-timeout", "4s"));
  check_setting(db, "ack-timeout", "4s");
  FAILS(dw_server_set(db, "ack-timeout", "soon"), DW_INVALID, "soon");
  FAILS(dw_server_set(db, "data", "elsewhere"), DW_INVALID, "restart");
  OK(dw_server_set(db, "ack-timeout", NULL));
  check_setting(db, "ack-timeout", "3s");
  write_file(file.s, "ack-timeout = 5s\n");
  OK(dw_server_reload(db));
  write_file(file.s, "ack-timeout = never\n");
  FAILS(dw_server_reload(db), DW_INVALID, "never");
  check_setting(db, "ack-timeout", "5s");
  FAILS(dw_server_get(db, "resp", &v), DW_NOT_FOUND, "resp");
  FAILS(dw_server_get(db, "colour", &v), DW_INVALID, "colour");
  dw_options_init(&o);
  FAILS(dw_options_change(db, &o, sizeof o), DW_INVALID, "dw_server_set");
  ck_assert(metrics_have(db, "dabbawal_applied_lsn{"));
  OK(dw_close(db));
}

START_TEST(a_plain_engine_has_settings_metrics_and_restore) {
  const struct text url = path("file://", "archive"), copy = path("", "copy");
  dw_engine *db;
  dw_options o;
  dw_primary primary;
  dw_restore_result result;
  dw_value v;
  dw_lsn lsn;
  dw_options_init(&o);
  o.mode = DW_SYNC;
  OK(dw_open(path("", "db").s, &o, &db));
  ck_assert_int_eq(dw_put(db, NULL, "k", 1, "v", 1, NULL), DW_NOT_ENOUGH_FOLLOWERS);
  o.mode = DW_ASYNC;
  o.zstd_level = 99;
  FAILS(dw_options_change(db, &o, sizeof o), DW_INVALID, "zstd_level");
  o.zstd_level = 1;
  OK(dw_options_change(db, &o, sizeof o));
  OK(dw_put(db, NULL, "k", 1, "v", 1, &lsn));
  ck_assert(metrics_have(db, "dabbawal_applied_lsn{"));
  FAILS(dw_server_reload(db), DW_INVALID, "dw_server_open");
  OK(dw_primary_get(db, &primary));
  ck_assert(primary.is_self && primary.node_id);
  OK(dw_backup(db, url.s, NULL, NULL));
  OK(dw_close(db));

  dw_restore_options how = {.to_lsn = lsn + 1};
  ck_assert_int_eq(dw_restore(url.s, copy.s, &how, sizeof how, NULL, 0), DW_NOT_FOUND);
  how.to_time_ns = 1;
  FAILS(dw_restore(url.s, copy.s, &how, sizeof how, NULL, 0), DW_INVALID, "not both");
  FAILS(dw_restore(url.s, copy.s, &(dw_restore_options){.successors = "b"}, sizeof how, NULL, 0), DW_INVALID, "ids");
  how = (dw_restore_options){.dry_run = 1, .successors = "0123456789abcdef0123456789abcdef"};
  FAILS(dw_restore(url.s, NULL, &how, sizeof how, NULL, 0), DW_CONFLICT, "has not recorded");
  FAILS(dw_restore(url.s, NULL, NULL, 0, NULL, 0), DW_INVALID, "NULL");
  ck_assert_int_eq(dw_restore(url.s, path("", "db").s, NULL, 0, NULL, 0), DW_INVALID);
  OK(dw_restore(url.s, NULL, &(dw_restore_options){.dry_run = 1}, sizeof how, NULL, 0));
  OK(dw_restore(url.s, copy.s, NULL, 0, &result, sizeof result));
  ck_assert(result.lsn == lsn && result.archive_ends && result.node_id);
  OK(dw_open(copy.s, NULL, &db));
  OK(dw_get(db, NULL, "k", 1, &v));
  dw_value_release(&v);
  OK(dw_close(db));
}

struct member {
  struct text data, listen, url;
  dw_options o;
  dw_coordinator c;
  dw_engine *db;
};

static void describe(struct member *m, int number, int etcd_port, const char *peer) {
  m->data = path("", number == 1 ? "one" : "two");
  m->listen = address("", test_pick_port());
  m->url = address("etcd://", etcd_port);
  dw_options_init(&m->o);
  m->o.role = number == 1 ? DW_PRIMARY : DW_FOLLOWER;
  m->o.node_id = (uint64_t)number;
  m->o.listen = m->listen.s;
  m->o.peers = peer;
  m->o.mode = DW_SYNC;
  m->o.auto_rejoin = 1;
  m->o.zstd_level = 0;
  m->o.log = on_line;
  m->o.log_arg = &heard[number - 1];
  dw_coordinator_init(&m->c, sizeof m->c);
  m->c.url = m->url.s;
  m->c.cluster_name = "shop";
  m->c.app_address = m->data.s;
  m->c.lease_ttl_ms = 60000;
  m->c.on_primary = on_primary;
  m->c.arg = &heard[number - 1];
}

static int join(struct member *m) {
  return dw_open_coordinated(m->data.s, &m->o, sizeof m->o, &m->c, sizeof m->c, &m->db);
}

static bool sees(struct member *m, const struct member *primary) {
  dw_primary p;
  OK(dw_primary_get(m->db, &p));
  return p.node_id == primary->o.node_id && strcmp(p.address, primary->listen.s) == 0 &&
         strcmp(p.app_address, primary->data.s) == 0;
}

/* The default cooldown must not delay a takeover after dw_close. */
START_TEST(coordinated_engines_take_turns_in_one_process) {
  struct member m[2];
  etcd_start(&etcd, dir);
  test_clock_start();
  for (int i = 0; i < 2; i++) describe(&m[i], i + 1, etcd.client_port, m[!i].listen.s);
  for (int i = 0; i < 2; i++) OK(join(&m[i]));
  for (int round = 0; round < 3; round++) {
    const int at = round % 2;
    struct member *primary = &m[at], *follower = &m[!at];
    AWAIT("the callbacks", heard[at].is_primary && heard[!at].primary == primary->o.node_id);
    AWAIT("the addresses", sees(primary, primary) && sees(follower, primary));
    AWAIT("a write", dw_put(primary->db, NULL, "k", 1, "v", 1, NULL) == DW_OK);
    ck_assert(metrics_have(primary->db, "dabbawal_coordinator_"));
    const char key = (char)('0' + round);
    static const char large[2 << 20]; /* probably still on its way to the follower when dw_close begins */
    const dw_write_options hasty = {.mode = DW_ASYNC, .durability = DW_DURABILITY_OS};
    OK(dw_put(primary->db, &hasty, "large", 5, large, sizeof large, NULL));
    OK(dw_put(primary->db, &hasty, &key, 1, "v", 1, NULL));
    test_clock_slow_down(10); /* dw_close gives the follower only 0.5 s to answer and 2 s to get the last writes */
    OK(dw_close(primary->db));
    test_clock_resume();
    ck_assert(!heard[at].is_primary);
    AWAIT("the takeover", heard[!at].is_primary);
    OK(join(primary));
    dw_value v;
    OK(dw_get(follower->db, &(dw_read_options){.consistency = DW_STRONG, .wait_ms = 60000}, &key, 1, &v));
    dw_value_release(&v);
  }
  for (int i = 0; i < 2; i++) OK(dw_close(m[i].db));
}

START_TEST(a_coordinator_that_is_wrong_or_away_ends_the_open) {
  const struct text peer = address("", test_pick_port());
  struct member good, m;
  describe(&good, 1, test_pick_port(), peer.s);
#define REFUSED(change, rc, text)                                                                                      \
  m = good;                                                                                                            \
  change;                                                                                                              \
  FAILS(join(&m), rc, text)
  REFUSED(m.c.wait_ms = 100, DW_TIMEOUT, "no role");
  REFUSED(m.c.cancel = cancel, DW_CLOSED, "cancelled");
  REFUSED(m.c.url = NULL, DW_INVALID, "url");
  REFUSED(m.c.url = "127.0.0.1", DW_INVALID, "etcd://");
  REFUSED(m.c.url = "etcd://me:secret@127.0.0.1:1", DW_INVALID, "must not contain");
  REFUSED(m.c.cluster_name = "a/b", DW_INVALID, "cluster name");
  REFUSED(m.c.renew_ms = 40000, DW_INVALID, "renew_ms");
  REFUSED(m.c.app_address = "two\nlines", DW_INVALID, "app_address");
  REFUSED(m.o.node_id = 0, DW_INVALID, "node_id");
  REFUSED(m.o.peers = NULL, DW_INVALID, "peers");
  REFUSED(m.o.listen = "127.0.0.1:0", DW_INVALID, "advertise");
  dw_engine *running; /* a second start must fail before it takes the running node's place in the coordinator */
  OK(dw_open(good.data.s, NULL, &running));
  REFUSED(m.c.wait_ms = 100, DW_LOCKED, "LOCK is locked");
  OK(dw_close(running));
  const dw_server_options o = {.wait_ms = 100, .log = on_line, .arg = heard};
  FAILS(
      dw_server_open(FLAGS("--data", path("", "server").s, "--listen", good.listen.s, "--resp", "127.0.0.1:0",
                           "--peers", peer.s, "--node-id", "1", "--cluster-name", "shop", "--coordinator", good.url.s),
                     &o, sizeof o, &m.db),
      DW_TIMEOUT, "no role");
}

int main(void) {
  Suite *s = suite_create("embedded nodes");
  TCase *t = tcase_create("embedded");
  tcase_set_timeout(t, 120);
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_server_opens_again_and_leaves_the_process_alone);
  tcase_add_test(t, a_server_refuses_what_a_daemon_refuses);
  tcase_add_test(t, a_server_changes_its_settings);
  tcase_add_test(t, a_plain_engine_has_settings_metrics_and_restore);
  tcase_add_test(t, coordinated_engines_take_turns_in_one_process);
  tcase_add_test(t, a_coordinator_that_is_wrong_or_away_ends_the_open);
  suite_add_tcase(s, t);
  return check_main(s);
}
