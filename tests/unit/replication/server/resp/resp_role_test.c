/* A RESP server whose node changes its role: who is named, what SENTINEL says, what subscribers hear, who is sent away.
 * One engine without a network; what it knows of others is made up by the hook that replication would fill the status
 * with. */
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "engine/core/engine.h"
#include "replication/net/net.h"
#include "replication/server/resp/exec/writes/large_write.h"
#include "replication/server/resp/server.h"
#include "tests/preload/clock.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/resp_talk.h"

static char dir[256];
static dw_engine *e;
static struct resp_server *server;
static int fd;

static void quiet(void *arg, dw_log_level level, const char *line) {
  (void)arg, (void)level, (void)line;
}

/* ---- what the node knows of others ---------------------------------------------------------------- */

static pthread_mutex_t known_mu = PTHREAD_MUTEX_INITIALIZER;
static char primary_client[64];
static uint64_t primary_node;
static dw_peer_state link_state;
static atomic_bool looked_up; /* the status was read after the last change */

static void know(uint64_t node, const char *client, dw_peer_state state) {
  pthread_mutex_lock(&known_mu);
  primary_node = node;
  snprintf(primary_client, sizeof primary_client, "%s", client);
  link_state = state;
  looked_up = false;
  pthread_mutex_unlock(&known_mu);
}

static void nothing(void *ctx) {
  (void)ctx;
}
static void nothing_told(void *ctx, bool awaited) {
  (void)ctx, (void)awaited;
}
static int no_point(void *ctx, uint32_t ms, dw_lsn *lsn) {
  (void)ctx, (void)ms, (void)lsn;
  return DW_STALE;
}
static void fill_status(void *ctx, dw_status *s) {
  (void)ctx;
  pthread_mutex_lock(&known_mu);
  looked_up = true;
  s->primary_node = primary_node;
  s->primary_state = link_state;
  if (link_state != DW_PEER_DISCONNECTED) snprintf(s->primary, sizeof s->primary, "10.0.0.2:7400");
  snprintf(s->primary_client, sizeof s->primary_client, "%s", primary_client);
  s->member_count = 3;
  s->members[0] = (dw_member){.node_id = 1, .role = s->role, .priority = 100, .client_address = "*:6379"};
  s->members[1] = (dw_member){.node_id = 2, .role = DW_FOLLOWER, .priority = 50, .client_address = "10.0.0.2:6379"};
  s->members[2] = (dw_member){.node_id = 3, .role = DW_FOLLOWER, .priority = 0};
  s->follower_count = 1;
  s->followers[0] =
      (dw_follower_status){.node_id = 2, .address = "10.0.0.2:40000", .state = DW_PEER_STREAMING, .applied_lsn = 7};
  pthread_mutex_unlock(&known_mu);
}
static const struct replication_ops ops = {.log_grew = nothing_told,
                                           .commit_moved = nothing_told,
                                           .applied_moved = nothing,
                                           .strong_point = no_point,
                                           .status = fill_status};

static struct store_ops store;
static atomic_bool read_held; /* a read of a key that ends in '?' sets this, and waits until it is cleared */

static int look(struct store *s, const void *key, size_t n, store_see_fn see, void *arg) {
  if (n && ((const char *)key)[n - 1] == '!') return dw_fail_errno(EMFILE, "open 000012.sst");
  if (n && ((const char *)key)[n - 1] == '?')
    for (read_held = true; read_held;) usleep(1000);
  return store_mem()->look(s, key, n, see, arg);
}

static bool point_begin(struct store *s, struct store_point *p) {
  (void)s, (void)p;
  return true;
}
static int point_look(struct store *s, const struct store_point *p, const void *key, size_t n, store_see_fn see,
                      void *arg) {
  (void)p;
  return look(s, key, n, see, arg);
}
static bool point_end(struct store *s, const struct store_point *p) {
  (void)s, (void)p;
  return true;
}

static int open_store(const char *name, const struct store_options *o, struct store **out) {
  int rc = store_mem()->open(name, o, out);
  if (rc == DW_OK) (*out)->ops = &store;
  return rc;
}

static atomic_uint_fast64_t stopped_at_ns; /* the engine's clock; 0: it runs */

static uint64_t stoppable_ns(struct env *env) {
  const uint64_t stopped = stopped_at_ns;
  return stopped ? stopped : env_posix()->ops->mono_ns(env);
}

static void setup(void) {
  static struct env_ops env_ops;
  static struct env env = {&env_ops};
  env_ops = *env_posix()->ops;
  env_ops.mono_ns = stoppable_ns;
  stopped_at_ns = 0;
  test_clock_start();
  store = *store_mem();
  store.open = open_store;
  store.look = look;
  store.point_begin = point_begin;
  store.point_look = point_look;
  store.point_end = point_end;
  snprintf(dir, sizeof dir, "%s/dw-resp-role-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  dw_options o;
  dw_options_init(&o);
  o.node_id = 1;
  o.durability = DW_DURABILITY_OS;
  o.log = quiet;
  struct engine_config config = {.env = &env, .threads = true, .store = &store};
  ck_assert_int_eq(engine_open(dir, &o, &config, &e), DW_OK);
  know(1, "*:6379", DW_PEER_DISCONNECTED);
  engine_attach(e, &ops, NULL);
  engine_fresh_as_of(e, UINT64_MAX - 1); /* never stale */
  struct resp_options ro = {.listen = "127.0.0.1:0", .cluster_name = "shop", .watch_ms = 1, .threads = 1};
  ck_assert_int_eq(resp_server_start(e, &ro, &server), DW_OK);
  fd = talk_connect(resp_server_port(server));
}

static void teardown(void) {
  test_clock_end();
  read_held = false;
  close(fd);
  dw_stop(e);
  resp_server_stop(server);
  engine_attach(e, NULL, NULL);
  ck_assert_int_eq(engine_close(e), DW_OK);
  env_remove_tree(env_posix(), dir);
}

static void reconnect(void) {
  close(fd);
  fd = talk_connect(resp_server_port(server));
}

static void age_the_view(void) { /* who is primary is looked up every 50 ms */
  test_clock_skip_ms(50);
}

static const char *ask(const char *command) {
  static char reply[20000];
  talk_send(fd, command);
  reply[talk_reply(fd, reply, sizeof reply - 1)] = 0;
  return reply;
}

#define EPOCH (1ull << 32)

static void fence(void) {
  know(2, "10.0.0.2:6379", DW_PEER_DISCONNECTED);
  ck_assert_int_eq(engine_promise(e, EPOCH, 2, "10.0.0.2:7400"), DW_OK);
}

/* ---- writes --------------------------------------------------------------------------------------- */

START_TEST(a_follower_names_the_primary_and_sends_those_away_who_knew_it_as_one) {
  talk(fd, "SET a 1\r\n", "+OK\r\n");
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  know(2, "10.0.0.2:6379", DW_PEER_STREAMING);
  talk(fd, "SET a 2\r\nGET a\r\nMULTI\r\nSET b 1\r\nDISCARD\r\n",
       "-READONLY You can't write against a read only replica. primary=10.0.0.2:6379\r\n$1\r\n1\r\n+OK\r\n"
       "-READONLY You can't write against a read only replica. primary=10.0.0.2:6379\r\n+OK\r\n");
  talk_expect_end(fd); /* all that it had sent is answered */
  reconnect();
  talk(fd, "SET a 2\r\n", "-READONLY You can't write against a read only replica. primary=10.0.0.2:6379\r\n");
  know(0, "", DW_PEER_DISCONNECTED);
  age_the_view();
  talk(fd, "SET a 2\r\n", "-READONLY You can't write against a read only replica. primary=unknown\r\n");
  talk(fd, "GET a\r\nPING\r\n", "$1\r\n1\r\n+PONG\r\n"); /* came to a follower, may stay */
}
END_TEST

/* There is nothing to delete here, and so no write that would be refused: whether there is, the new primary knows. */
START_TEST(a_transaction_that_began_at_a_primary_is_not_answered_from_a_followers_data) {
  talk(fd, "MULTI\r\nDEL a\r\n", "+OK\r\n+QUEUED\r\n");
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  talk(fd, "EXEC\r\n", "-READONLY You can't write against a read only replica. primary=10.0.0.2:6379\r\n");
  talk_expect_end(fd);
  reconnect();
}
END_TEST

START_TEST(a_transaction_ends_where_its_reads_are_refused) {
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  reconnect();
  talk(fd, "DW.READ SETTLED\r\nMULTI\r\nGET a\r\n", "+OK\r\n+OK\r\n+QUEUED\r\n");
  const char *got = ask("EXEC\r\n");
  ck_assert_msg(strncmp(got, "-STALE ", 7) == 0, "%s", got);
  talk(fd, "PING\r\nMULTI\r\n", "+PONG\r\n+OK\r\n");
}
END_TEST

START_TEST(a_fenced_primary_names_epoch_and_successor_and_hangs_up) {
  talk(fd, "SET a 1\r\n", "+OK\r\n");
  ask("HELLO 2\r\n"); /* it has looked just now, when it was primary */
  fence();
  talk(fd, "SET a 2\r\nDW.WAIT 1 1000\r\nGET a\r\n", /* the second one takes a thread and a while */
       "-FENCED epoch=4294967296 primary=10.0.0.2:6379 nothing was done because this node is no longer the primary. "
       "Send the write to the new primary\r\n+OK\r\n$1\r\n1\r\n");
  talk_expect_end(fd);
  reconnect();
  talk(fd, "GET a\r\n", "$1\r\n1\r\n"); /* reads as before */
  talk(fd, "MULTI\r\nSET b 1\r\nEXEC\r\n",
       "+OK\r\n+QUEUED\r\n-FENCED epoch=4294967296 primary=10.0.0.2:6379 nothing was done because this node is no "
       "longer the primary. Send the write to the new primary\r\n");
  talk_expect_end(fd);
}
END_TEST

START_TEST(a_write_in_flight_when_its_primary_is_fenced_is_in_doubt) {
  struct ack_marks m = {.connected = 1};
  engine_acks(e, &m);
  talk_send(fd, "DW.MODE SYNC 1 TIMEOUT 60000\r\nSET a 1\r\nSET b 2\r\n");
  talk_expect(fd, "+OK\r\n");
  for (dw_status s = {0}; s.written_lsn < 2; usleep(1000)) dw_status_get(e, &s);
  fence();
  talk_expect(fd,
              "-FENCED epoch=4294967296 primary=10.0.0.2:6379 INDOUBT lsn=1: this node logged the write but lost the "
              "primary role before the write was acknowledged. Check on the new primary whether it took effect\r\n"
              "-FENCED epoch=4294967296 primary=10.0.0.2:6379 INDOUBT lsn=2: this node logged the write but lost the "
              "primary role before the write was acknowledged. Check on the new primary whether it took effect\r\n");
  talk_expect_end(fd);
  reconnect();
  talk(fd, "DW.WAIT 2 1000\r\n",
       "-FENCED epoch=4294967296 primary=10.0.0.2:6379 INDOUBT lsn=2: this node logged the write but lost the primary "
       "role before the write was acknowledged. Check on the new primary whether it took effect\r\n");
  struct resp_metrics rm;
  resp_server_metrics(server, &rm);
  ck_assert_uint_eq(rm.indoubt_total, 2); /* writes, not questions about them */
}
END_TEST

static dw_lsn written_lsn(void) {
  dw_status s;
  dw_status_get(e, &s);
  return s.written_lsn;
}

/* A worker runs the large command. The loop is busy until the node is a follower, and only then sees the result. */
START_TEST(a_large_write_is_still_in_doubt_after_a_demotion) {
  static const char value[LARGE_COMMAND];
  char head[100];
  const int other = talk_connect(resp_server_port(server));
  engine_acks(e, &(struct ack_marks){.connected = 1});
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 60000\r\n", "+OK\r\n");
  snprintf(head, sizeof head, "*3\r\n$6\r\nAPPEND\r\n$1\r\na\r\n$%zu\r\n", sizeof value);
  talk_send(fd, head);
  talk_send_n(fd, value, sizeof value);
  talk_send(fd, "\r\n");
  AWAIT("the write is logged", written_lsn() == 1);
  talk_send(other, "GET b?\r\n");
  AWAIT("the loop is busy", read_held);
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  read_held = false;
  talk_expect(fd, "-FENCED epoch=4294967296 primary=10.0.0.2:6379 INDOUBT lsn=1:");
  close(other);
}
END_TEST

static bool pause_writes(void) {
  bool writing;
  engine_pause(e, UINT64_MAX, &writing);
  return writing;
}

static void await_writes_received(uint64_t n) {
  for (struct resp_metrics m = {0}; m.writes_total < n; usleep(1000)) resp_server_metrics(server, &m);
}

#define READONLY "-READONLY You can't write against a read only replica. primary=10.0.0.2:6379\r\n"

/* _i: whether the new primary begins its epoch, so that this node follows it. */
START_TEST(a_switchover_holds_writes_and_then_answers_as_a_follower) {
  char byte;
  ck_assert(!pause_writes());
  talk_send(fd, "SET a 1\r\n");
  await_writes_received(1);
  stopped_at_ns = stoppable_ns(env_posix()); /* writes are held for only two seconds after the fence */
  fence();
  talk_send(fd, "INCR b\r\n");
  await_writes_received(2);
  ck_assert_int_eq(recv(fd, &byte, 1, MSG_DONTWAIT), -1);
  if (_i) ck_assert_int_eq(engine_demote(e), DW_OK);
  stopped_at_ns = 0;
  talk_expect(fd, READONLY READONLY);
  talk_expect_end(fd);
  /* A reset could discard replies that the client has not read yet. */
  for (int i = 0; i < 2; i++) ck_assert_int_eq(send(fd, "SET a 2\r\n", 9, MSG_NOSIGNAL), 9);
  reconnect();
  talk(fd, "MGET a b\r\nSET a 3\r\n", "*2\r\n$-1\r\n$-1\r\n" READONLY);
}
END_TEST

/* _i: the write waits for a follower to store it, or to apply it. */
START_TEST(a_paused_primary_reports_a_write_that_is_not_answered_yet) {
  struct ack_marks m = {.connected = 1};
  m.mark[LEVEL_RECEIVED][0] = 1;
  m.mark[LEVEL_DURABLE][0] = (dw_lsn)_i;
  engine_acks(e, &m);
  talk(fd, "DW.MODE SYNC 1 APPLIED TIMEOUT 60000\r\nSET a 1\r\n", "+OK\r\n");
  for (dw_status s = {0}; s.written_lsn < 1 || s.applied_lsn < (dw_lsn)_i; usleep(1000)) dw_status_get(e, &s);
  ck_assert(pause_writes());
  m.mark[LEVEL_DURABLE][0] = m.mark[LEVEL_APPLIED][0] = 1;
  engine_acks(e, &m);
  talk_expect(fd, "+OK\r\n");
  while (pause_writes()) usleep(1000);
}
END_TEST

START_TEST(a_new_primary_holds_sync_writes_until_its_followers_connect_or_are_overdue) {
  struct ack_marks m = {.connected = 1};
  m.mark[LEVEL_RECEIVED][0] = m.mark[LEVEL_DURABLE][0] = 1;
  engine_expect_followers(e, UINT64_MAX);
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 60000\r\nSET a 1\r\n", "+OK\r\n");
  await_writes_received(1);
  engine_acks(e, &m);
  talk_expect(fd, "+OK\r\n");
  engine_acks(e, &(struct ack_marks){0});
  talk_send(fd, "SET a 2\r\n");
  await_writes_received(2);
  engine_expect_followers(e, 1);
  talk_expect(fd, "-NOREPLICAS ");
}
END_TEST

/* The pause keeps the write in the queue after the followers are overdue, as a late tick does. */
START_TEST(a_write_that_times_out_after_waiting_for_followers_says_that_they_are_missing) {
  engine_expect_followers(e, UINT64_MAX);
  pause_writes();
  talk(fd, "DW.MODE SYNC 1 TIMEOUT 500\r\nSET a 1\r\n", "+OK\r\n");
  await_writes_received(1);
  engine_expect_followers(e, env_posix()->ops->mono_ns(env_posix()) + 100000000);
  talk_expect(fd, "-NOREPLICAS ");
}
END_TEST

START_TEST(a_node_that_is_promoted_takes_writes_on_connections_it_had) {
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  engine_fresh_as_of(e, UINT64_MAX - 1);
  reconnect();
  talk(fd, "DW.READ BOUNDED 1000\r\nGET a\r\n", "+OK\r\n$-1\r\n");
  ck_assert_int_eq(engine_promise(e, 2 * EPOCH, 1, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, 2 * EPOCH), DW_OK);
  know(1, "*:6379", DW_PEER_DISCONNECTED);
  talk(fd, "SET a 1\r\nGET a\r\nDW.READ STRONG\r\nGET a\r\n", "+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n1\r\n");
  ck_assert_str_eq(ask("ROLE\r\n"),
                   "*3\r\n$6\r\nmaster\r\n:1\r\n*1\r\n*3\r\n$8\r\n10.0.0.2\r\n$4\r\n6379\r\n$1\r\n7\r\n");
}
END_TEST

START_TEST(who_has_written_to_a_promoted_node_is_sent_away_when_it_follows_again) {
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK);
  reconnect();
  talk(fd, "GET a\r\n", "$-1\r\n"); /* came to a follower */
  ck_assert_int_eq(engine_promise(e, 2 * EPOCH, 1, ""), DW_OK);
  ck_assert_int_eq(engine_promote(e, 2 * EPOCH), DW_OK);
  talk(fd, "SET a 1\r\n", "+OK\r\n");
  ck_assert_int_eq(engine_demote(e), DW_OK);
  talk_send(fd, "SET a 2\r\n");
  char got[200];
  talk_reply(fd, got, sizeof got);
  ck_assert_msg(strncmp(got, "-READONLY ", 10) == 0, "%s", got);
  talk_expect_end(fd);
  reconnect();
}
END_TEST

START_TEST(who_waits_for_followers_of_a_node_that_becomes_one_is_told) {
  talk_send(fd, "PING\r\nWAIT 5 0\r\nPING\r\n");
  talk_expect(fd, "+PONG\r\n");
  ck_assert_int_eq(engine_demote(e), DW_OK);
  talk_expect(fd, "-UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)\r\n"
                  "+PONG\r\n");
}
END_TEST

/* ---- asking --------------------------------------------------------------------------------------- */

START_TEST(role_info_and_hello_follow_the_role) {
  ck_assert_str_eq(ask("ROLE\r\n"),
                   "*3\r\n$6\r\nmaster\r\n:0\r\n*1\r\n*3\r\n$8\r\n10.0.0.2\r\n$4\r\n6379\r\n$1\r\n7\r\n");
  const char *info = ask("INFO replication\r\n");
  ck_assert_ptr_nonnull(strstr(info, "\r\nrole:master\r\n"));
  ck_assert_ptr_nonnull(strstr(info, "slave0:ip=10.0.0.2,port=6379,state=online"));
  ck_assert_ptr_nonnull(strstr(info, "dw_primary:127.0.0.1:6379\r\n")); /* as this client reached it */
  ck_assert_ptr_nonnull(strstr(info, "dw_fenced:0\r\n"));
  ck_assert_ptr_nonnull(strstr(ask("HELLO 2\r\n"), "$6\r\nmaster\r\n"));
  fence();
  age_the_view();
  ck_assert_str_eq(ask("ROLE\r\n"), "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.2\r\n:6379\r\n$7\r\nconnect\r\n:0\r\n");
  info = ask("INFO replication\r\n");
  ck_assert_ptr_nonnull(strstr(info, "\r\nrole:slave\r\n"));
  ck_assert_ptr_nonnull(strstr(info, "master_host:10.0.0.2\r\nmaster_port:6379\r\nmaster_link_status:down\r\n"));
  ck_assert_ptr_nonnull(strstr(info, "dw_fenced:1\r\n"));
  ck_assert_ptr_nonnull(strstr(info, "dw_promised_epoch:4294967296\r\n"));
  ck_assert_ptr_nonnull(strstr(ask("HELLO 2\r\n"), "$7\r\nreplica\r\n"));
  ck_assert_int_eq(engine_demote(e), DW_OK);
  know(2, "10.0.0.2:6379", DW_PEER_STREAMING);
  ck_assert_str_eq(ask("ROLE\r\n"), "*5\r\n$5\r\nslave\r\n$8\r\n10.0.0.2\r\n:6379\r\n$9\r\nconnected\r\n:0\r\n");
  ck_assert_ptr_nonnull(strstr(ask("INFO replication\r\n"), "master_link_status:up\r\n"));
  const char *status = ask("DW.STATUS\r\n");
  ck_assert_ptr_nonnull(strstr(status, "\"primary_client\":\"10.0.0.2:6379\""));
  ck_assert_ptr_nonnull(strstr(status, "\"promised_epoch\":4294967296"));
  ck_assert_ptr_nonnull(strstr(status, "\"reason\":\"created\""));
  talk(fd, "WAIT 1 1\r\n",
       "-ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 if a replica is "
       "configured to be writable (which is not the default) writes to replicas are just local and are not "
       "propagated.\r\n");
}
END_TEST

START_TEST(sentinel_names_the_primary_under_the_clusters_name_only) {
  talk(fd, "SENTINEL get-master-addr-by-name shop\r\n", "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n6379\r\n");
  talk(fd, "SENTINEL get-master-addr-by-name other\r\n", "*-1\r\n");
  talk(fd, "SENTINEL get-master-addr-by-name Shop\r\n", "*-1\r\n");
  know(2, "[fe80::1]:6379", DW_PEER_DISCONNECTED);
  talk(fd, "SENTINEL GET-MASTER-ADDR-BY-NAME shop\r\n", "*2\r\n$7\r\nfe80::1\r\n$4\r\n6379\r\n");
  know(0, "", DW_PEER_DISCONNECTED);
  talk(fd, "SENTINEL get-master-addr-by-name shop\r\n", "*-1\r\n");
  talk(fd, "SENTINEL master other\r\nSENTINEL replicas other\r\nSENTINEL ckquorum other\r\n",
       "-ERR No such master with that name\r\n-ERR No such master with that name\r\n-ERR No such master with that "
       "name\r\n");
  talk(fd, "SENTINEL nonsense\r\n", "-ERR unknown subcommand 'nonsense'. Try SENTINEL HELP.\r\n");
  talk(fd, "SENTINEL master\r\n", "-ERR wrong number of arguments for 'sentinel|master' command\r\n");
  talk(fd, "SENTINEL\r\n", "-ERR wrong number of arguments for 'sentinel' command\r\n");
}
END_TEST

START_TEST(sentinel_lists_what_the_node_knows) {
  const char *m = ask("SENTINEL master shop\r\n");
  ck_assert_ptr_nonnull(
      strstr(m, "$4\r\nname\r\n$4\r\nshop\r\n$2\r\nip\r\n$9\r\n127.0.0.1\r\n$4\r\nport\r\n$4\r\n6379\r\n"));
  ck_assert_ptr_nonnull(strstr(m, "$5\r\nflags\r\n$6\r\nmaster\r\n"));
  ck_assert_ptr_nonnull(strstr(m, "$10\r\nnum-slaves\r\n$1\r\n1\r\n"));
  ck_assert_ptr_nonnull(strstr(m, "$19\r\nnum-other-sentinels\r\n$1\r\n1\r\n")); /* node 3 serves no clients */
  ck_assert_int_eq(strncmp(ask("SENTINEL masters\r\n"), "*1\r\n*", 5), 0);
  const char *r = ask("SENTINEL replicas shop\r\n");
  ck_assert_int_eq(strncmp(r, "*1\r\n*", 5), 0);
  ck_assert_ptr_nonnull(strstr(r, "$4\r\nname\r\n$13\r\n10.0.0.2:6379\r\n"));
  ck_assert_ptr_nonnull(strstr(r, "$5\r\nflags\r\n$5\r\nslave\r\n"));
  ck_assert_ptr_nonnull(strstr(r, "$17\r\nslave-repl-offset\r\n$1\r\n7\r\n"));
  ck_assert_ptr_nonnull(strstr(r, "$14\r\nslave-priority\r\n$2\r\n50\r\n"));
  ck_assert_ptr_nonnull(strstr(ask("SENTINEL sentinels shop\r\n"), "$8\r\nsentinel\r\n"));
  talk(fd, "SENTINEL ckquorum shop\r\n", "+OK 2 usable Sentinels: every connected node acts as a Sentinel\r\n");
  talk(fd, "SENTINEL myid\r\n", "$40\r\n0000000000000000000000000000000000000001\r\n");
  fence();
  ck_assert_int_eq(engine_demote(e), DW_OK); /* and no link to the new one yet */
  ck_assert_ptr_nonnull(strstr(ask("SENTINEL master shop\r\n"), "$13\r\nmaster,s_down\r\n"));
  talk(fd, "SENTINEL ckquorum shop\r\n",
       "-NOQUORUM this node is not connected to the primary, or does not know the primary's address\r\n");
  know(2, "10.0.0.2:6379", DW_PEER_STREAMING);
  r = ask("SENTINEL slaves shop\r\n"); /* itself now, not the primary */
  ck_assert_int_eq(strncmp(r, "*1\r\n*", 5), 0);
  ck_assert_ptr_nonnull(strstr(r, "$4\r\nname\r\n$14\r\n127.0.0.1:6379\r\n"));
  ck_assert_ptr_nonnull(strstr(r, "$11\r\nmaster-host\r\n$8\r\n10.0.0.2\r\n"));
}
END_TEST

/* ---- news ----------------------------------------------------------------------------------------- */

START_TEST(subscribers_hear_of_another_primary) {
  int plain = fd, pattern = talk_connect(resp_server_port(server)), deaf = talk_connect(resp_server_port(server));
  talk(plain, "SUBSCRIBE +switch-master\r\n", "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n");
  talk(pattern, "PSUBSCRIBE +s*\r\n", "*3\r\n$10\r\npsubscribe\r\n$3\r\n+s*\r\n:1\r\n");
  talk(deaf, "SUBSCRIBE other\r\n", "*3\r\n$9\r\nsubscribe\r\n$5\r\nother\r\n:1\r\n");
  know(2, "10.0.0.2:6379", DW_PEER_STREAMING);
  talk_expect(plain, "*3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n$33\r\nshop 127.0.0.1 6379 10.0.0.2 6379\r\n");
  talk_expect(pattern, "*4\r\n$8\r\npmessage\r\n$3\r\n+s*\r\n$14\r\n+switch-master\r\n$33\r\nshop 127.0.0.1 6379 "
                       "10.0.0.2 6379\r\n");
  know(0, "", DW_PEER_DISCONNECTED); /* not to know is no news */
  AWAIT("the server to notice", looked_up);
  know(3, "10.0.0.3:6379", DW_PEER_STREAMING);
  talk_expect(plain, "*3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n$32\r\nshop 10.0.0.2 6379 10.0.0.3 6379\r\n");
  talk(deaf, "PING\r\n", "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
  close(pattern);
  close(deaf);
}
END_TEST

static int subscribe(const char *command, int names) {
  char reply[1000];
  const int s = talk_connect(resp_server_port(server));
  talk_send(s, command);
  while (names--) talk_reply(s, reply, sizeof reply);
  return s;
}

/* _i: a fenced primary, a follower that its primary refuses, a follower of nobody. */
START_TEST(a_node_that_cannot_follow_disconnects_subscribers_except_sentinel_clients) {
  know(2, "10.0.0.2:6379", DW_PEER_DISCONNECTED);
  const int gone[] = {subscribe("SUBSCRIBE jobs\r\n", 1), subscribe("PSUBSCRIBE *\r\n", 1),
                      subscribe("SUBSCRIBE +switch-master jobs\r\n", 2)};
  const int stay[] = {subscribe("SUBSCRIBE +switch-master __sentinel__:hello\r\n", 2),
                      subscribe("PSUBSCRIBE switch-master [-+]sdown +slave +s*\r\n", 4),
                      subscribe("SENTINEL master shop\r\nPSUBSCRIBE *\r\n", 2)};
  if (_i == 1) know(2, "10.0.0.2:6379", DW_PEER_REFUSED);
  if (_i == 0)
    fence();
  else
    ck_assert_int_eq(engine_demote(e), DW_OK);
  for (size_t i = 0; i < 3; i++) talk_expect_end(gone[i]), close(gone[i]);
  for (size_t i = 0; i < 3; i++) talk(stay[i], "PING\r\n", "*2\r\n$4\r\npong\r\n$0\r\n\r\n"), close(stay[i]);
}
END_TEST

START_TEST(a_follower_that_has_only_lost_its_connection_keeps_its_subscribers) {
  know(2, "10.0.0.2:6379", DW_PEER_CONNECTING);
  ck_assert_int_eq(engine_demote(e), DW_OK);
  talk(fd, "SUBSCRIBE jobs +switch-master\r\n",
       "*3\r\n$9\r\nsubscribe\r\n$4\r\njobs\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:2\r\n");
  for (int tick = 0; tick < 100; tick++) { /* each message takes one tick of the timer */
    char message[200];
    know(2, tick % 2 ? "10.0.0.2:6379" : "10.0.0.3:6379", DW_PEER_CONNECTING);
    ck_assert_uint_gt(talk_reply(fd, message, sizeof message), 0);
  }
}
END_TEST

START_TEST(in_resp3_news_are_pushes_among_the_answers) {
  ck_assert_int_eq(strncmp(ask("HELLO 3\r\n"), "%7\r\n", 4), 0);
  talk(fd, "SUBSCRIBE +switch-master\r\n", ">3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n");
  talk(fd, "PSUBSCRIBE *\r\nSET a 1\r\nGET a\r\n", ">3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:2\r\n+OK\r\n$1\r\n1\r\n");
  know(2, "10.0.0.2:6379", DW_PEER_STREAMING);
  talk_expect(
      fd, ">3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n$33\r\nshop 127.0.0.1 6379 10.0.0.2 6379\r\n"
          ">4\r\n$8\r\npmessage\r\n$1\r\n*\r\n$14\r\n+switch-master\r\n$33\r\nshop 127.0.0.1 6379 10.0.0.2 6379\r\n");
  talk(fd, "MGET a b\r\n", "*2\r\n$1\r\n1\r\n_\r\n");
  ck_assert_ptr_nonnull(strstr(ask("CLIENT LIST\r\n"), " resp=3 "));
}
END_TEST

START_TEST(in_resp3_sentinel_speaks_in_maps) {
  ck_assert_int_eq(strncmp(ask("HELLO 3\r\n"), "%7\r\n", 4), 0);
  ck_assert_int_eq(strncmp(ask("SENTINEL master shop\r\n"), "%20\r\n$4\r\nname\r\n$4\r\nshop\r\n", 25), 0);
  ck_assert_int_eq(strncmp(ask("SENTINEL masters\r\n"), "*1\r\n%20\r\n", 9), 0);
  ck_assert_int_eq(strncmp(ask("SENTINEL replicas shop\r\n"), "*1\r\n%", 5), 0);
  ck_assert_int_eq(strncmp(ask("SENTINEL sentinels shop\r\n"), "*1\r\n%", 5), 0);
  talk(fd, "SENTINEL get-master-addr-by-name nosuch\r\n", "_\r\n");
  talk(fd, "SENTINEL get-master-addr-by-name shop\r\n", "*2\r\n$9\r\n127.0.0.1\r\n$4\r\n6379\r\n");
}
END_TEST

START_TEST(a_subscribed_connection_is_for_listening) {
  talk(fd, "SUBSCRIBE a b a\r\n",
       "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n"
       "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:2\r\n");
  talk(fd, "GET a\r\n",
       "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this "
       "context\r\n");
  talk(fd, "PING hi\r\n", "*2\r\n$4\r\npong\r\n$2\r\nhi\r\n");
  talk(fd, "UNSUBSCRIBE a nosuch\r\n",
       "*3\r\n$11\r\nunsubscribe\r\n$1\r\na\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n$6\r\nnosuch\r\n:1\r\n");
  talk(fd, "PUNSUBSCRIBE\r\n", "*3\r\n$12\r\npunsubscribe\r\n$-1\r\n:1\r\n");
  talk(fd, "UNSUBSCRIBE\r\n", "*3\r\n$11\r\nunsubscribe\r\n$1\r\nb\r\n:0\r\n");
  talk(fd, "GET a\r\n", "$-1\r\n");
  talk(fd, "SUBSCRIBE a\r\nRESET\r\nGET a\r\n", "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n+RESET\r\n$-1\r\n");
  talk(fd, "MULTI\r\nSUBSCRIBE a\r\nEXEC\r\n",
       "+OK\r\n-ERR Command not allowed inside a transaction\r\n-EXECABORT Transaction discarded because of previous "
       "errors.\r\n");
  char name[1025];
  memset(name, 'x', sizeof name);
  talk_send(fd, "SUBSCRIBE ");
  talk_send_n(fd, name, sizeof name);
  talk(fd, "\r\nGET a\r\n", "-ERR a Pub/Sub channel name or pattern can have at most 1024 bytes\r\n$-1\r\n");
}
END_TEST

/* Each change of the primary is some hundred kilobytes to this one, who reads none of it. */
START_TEST(a_subscriber_that_does_not_read_is_disconnected) {
  char address[32], say[1100], stars[1000];
  int slow, small = 4096;
  memset(stars, '*', sizeof stars);
  snprintf(address, sizeof address, "127.0.0.1:%u", resp_server_port(server));
  ck_assert_int_eq(net_connect(address, 5000, &slow), DW_OK);
  setsockopt(slow, SOL_SOCKET, SO_RCVBUF, &small, sizeof small);
  for (int i = 0; i < 1000; i++) {
    int n = snprintf(say, sizeof say, "PSUBSCRIBE *%.*s\r\n", i, stars);
    ck_assert_int_eq(send(slow, say, (size_t)n, MSG_NOSIGNAL), n);
  }
  talk(fd, "SUBSCRIBE +switch-master\r\n", "*3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n");
  struct resp_metrics m;
  char news[300];
  for (int i = 0; i < 20000; i++) { /* the kernel takes a few megabytes */
    char client[32];
    snprintf(client, sizeof client, "10.1.%d.%d:6379", i / 200, i % 200 + 1);
    know(2, client, DW_PEER_STREAMING);
    talk_reply(fd, news, sizeof news); /* the other one hears of each */
    resp_server_metrics(server, &m);
    if (m.connections == 1) break;
  }
  ck_assert_uint_eq(m.connections, 1);
  ck_assert_ptr_nonnull(strstr(news, "+switch-master"));
  close(slow);
}
END_TEST

START_TEST(who_finds_no_descriptor_left_is_not_told_of_memory) {
  const char *said = ask("GET a!\r\n");
  ck_assert_msg(strcmp(said, "-IOERR nothing was done: open 000012.sst: Too many open files\r\n") == 0, "%s", said);
}
END_TEST

int main(void) {
  Suite *s = suite_create("resp.role");
  TCase *t = tcase_create("role");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_add_test(t, a_follower_names_the_primary_and_sends_those_away_who_knew_it_as_one);
  tcase_add_test(t, a_transaction_that_began_at_a_primary_is_not_answered_from_a_followers_data);
  tcase_add_test(t, a_transaction_ends_where_its_reads_are_refused);
  tcase_add_test(t, a_fenced_primary_names_epoch_and_successor_and_hangs_up);
  tcase_add_test(t, a_write_in_flight_when_its_primary_is_fenced_is_in_doubt);
  tcase_add_test(t, a_large_write_is_still_in_doubt_after_a_demotion);
  tcase_add_loop_test(t, a_switchover_holds_writes_and_then_answers_as_a_follower, 0, 2);
  tcase_add_loop_test(t, a_paused_primary_reports_a_write_that_is_not_answered_yet, 0, 2);
  tcase_add_test(t, a_new_primary_holds_sync_writes_until_its_followers_connect_or_are_overdue);
  tcase_add_test(t, a_write_that_times_out_after_waiting_for_followers_says_that_they_are_missing);
  tcase_add_loop_test(t, a_node_that_cannot_follow_disconnects_subscribers_except_sentinel_clients, 0, 3);
  tcase_add_test(t, a_follower_that_has_only_lost_its_connection_keeps_its_subscribers);
  tcase_add_test(t, who_finds_no_descriptor_left_is_not_told_of_memory);
  tcase_add_test(t, a_node_that_is_promoted_takes_writes_on_connections_it_had);
  tcase_add_test(t, who_has_written_to_a_promoted_node_is_sent_away_when_it_follows_again);
  tcase_add_test(t, who_waits_for_followers_of_a_node_that_becomes_one_is_told);
  tcase_add_test(t, role_info_and_hello_follow_the_role);
  tcase_add_test(t, sentinel_names_the_primary_under_the_clusters_name_only);
  tcase_add_test(t, sentinel_lists_what_the_node_knows);
  tcase_add_test(t, subscribers_hear_of_another_primary);
  tcase_add_test(t, in_resp3_news_are_pushes_among_the_answers);
  tcase_add_test(t, in_resp3_sentinel_speaks_in_maps);
  tcase_add_test(t, a_subscribed_connection_is_for_listening);
  tcase_add_test(t, a_subscriber_that_does_not_read_is_disconnected);
  suite_add_tcase(s, t);
  return check_main(s);
}
