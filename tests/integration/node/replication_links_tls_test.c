/* Tests TLS between real nodes in one process: which peers are accepted or refused, and that every exchange between
 * nodes works over TLS. */
#include <arpa/inet.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "replication/util/audit.h"
#include "replication/node/link/link.h"
#include "replication/net/listener.h"
#include "replication/node/repair_source.h"
#include "replication/tls/tls.h"
#include "replication/node/link/trust.h"
#include "tests/support/await.h"
#include "tests/support/certs.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/models/raw_peer.h"

static struct cluster c;
static struct cluster_node *const first = &c.node[0], *const second = &c.node[1], *const third = &c.node[2];
static struct test_authority *ours;
static char dirs[CLUSTER_NODES][420];
static atomic_bool alice_may;
static atomic_uint refusals_on_record;

static long certify_by(struct test_authority *by, struct cluster_node *n, struct test_cert cert) {
  snprintf(dirs[n->number], sizeof *dirs, "%s/certs-%d", c.root, n->number);
  n->opt.tls_dir = dirs[n->number];
  const long serial = certs_issue(by, &cert, dirs[n->number]);
  if (by != ours) certs_trust_too(ours, dirs[n->number]);
  return serial;
}

static long certify(struct cluster_node *n) {
  const char name[] = {(char)('a' + n->number), 0};
  return certify_by(ours, n, (struct test_cert){.name = name, .kind = CERT_NODE});
}

static void set_up(void) {
  cluster_init(&c);
  ours = certs_authority("A", NULL);
  alice_may = true;
  refusals_on_record = 0;
}

static void tear_down(void) {
  cluster_free(&c);
  certs_free(ours);
}

static const dw_status *status_of(struct cluster_node *n) {
  static dw_status s;
  node_status(n, &s);
  return &s;
}

static void open_pair(void) {
  node_open(first);
  node_put(first, "secret", "pay 100 to alice");
  node_open(second);
}

static void assert_nothing_was_served(void) {
  ck_assert_uint_eq(status_of(second)->written_lsn, 0);
  ck_assert_uint_eq(status_of(first)->follower_count, 0);
}

static void on_record(struct audit *audit, const struct audit_event *e) {
  (void)audit;
  if (e->kind == AUDIT_REFUSAL && strcmp(e->via, "node") == 0 && e->address && e->why) refusals_on_record++;
}

static int dial(const struct cluster_node *to) {
  const struct sockaddr_in at = {
      .sin_family = AF_INET, .sin_port = htons(to->port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  const int fd = socket(AF_INET, SOCK_STREAM, 0);
  ck_assert(fd >= 0 && connect(fd, (const struct sockaddr *)&at, sizeof at) == 0);
  return fd;
}

/* ---- it works ------------------------------------------------------------------------------- */

START_TEST(three_nodes_stream_promise_and_change_their_primary) {
  cluster_of_three(&c);
  for (int i = 0; i < 3; i++) certify(&c.node[i]);
  cluster_open_three(&c);
  node_fill(first, 0, 200, 100);
  await_same(first, second), await_same(first, third);
  node_close(first);
  ck_assert_msg(dw_promote(second->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
  await_streaming(second, 1);
  await_applied(third, node_put(second, "after", "the promotion"));
  assert_equal_data(second, third);
  ck_assert_int_eq(status_of(second)->tls, DW_TLS_REQUIRED);
  ck_assert_str_eq(status_of(second)->tls_name, "b");
  ck_assert_int_eq(status_of(second)->tls_days_left, 365);
}
END_TEST

START_TEST(a_new_primary_is_followed_by_the_name_that_its_certificate_has) {
  cluster_of_three(&c);
  for (int i = 0; i < 3; i++) {
    struct cluster_node *n = &c.node[i];
    const char name[] = {(char)('a' + i), 0};
    char peers[sizeof n->peers];
    certify_by(ours, n, (struct test_cert){.name = name, .kind = CERT_NODE, .names = "DNS:localhost"});
    snprintf(peers, sizeof peers, "localhost%s,localhost%s", strchr(c.node[(i + 1) % 3].listen, ':'),
             strchr(c.node[(i + 2) % 3].listen, ':'));
    memcpy(n->peers, peers, sizeof peers);
    if (i)
      snprintf(peers, sizeof peers, "localhost%s", strchr(first->listen, ':')),
          memcpy(n->primary, peers, sizeof n->primary);
  }
  cluster_open_three(&c);
  const dw_lsn lsn = node_put(first, "k", "v");
  await_applied(second, lsn), await_applied(third, lsn);
  AWAIT("it knows its peers", dw_failover_ready(third->e, NULL, 0) == 1);
  node_close(first);
  ck_assert_msg(dw_promote(second->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}) == DW_OK, "%s", dw_last_error());
  await_streaming(second, 1);
  ck_assert(!node_logged(third, "is not valid for the host"));
}
END_TEST

/* Writers send for themselves while the loop sleeps, until the socket takes only a part of what one has sealed. */
static void write_until_the_socket_is_full(void) {
  static char value[30000];
  for (uint32_t i = 0; i < 300; i++) {
    for (size_t k = 0; k < sizeof value; k++) value[k] = (char)(k * i);
    ck_assert_int_eq(dw_put(first->e, &(dw_write_options){.mode = DW_SYNC, .timeout_ms = 2}, &i, sizeof i, value,
                            sizeof value, NULL),
                     DW_TIMEOUT);
  }
}

START_TEST(what_a_full_socket_leaves_of_a_piece_follows_later) {
  certify(first), certify(second);
  first->opt.zstd_level = 0, first->opt.ack_timeout_ms = AWAIT_MS;
  first->opt.peer_timeout_ms = second->opt.peer_timeout_ms = AWAIT_MS;
  node_open(first);
  struct proxy *p = proxy_start(first->port);
  node_follow_port(second, proxy_port(p));
  node_open(second);
  await_streaming(first, 1);
  proxy_mode(p, PROXY_STALL_DOWN);
  if (_i)
    write_until_the_socket_is_full();
  else
    node_fill(first, 0, 1, 12u << 20); /* one frame, and more than sockets hold */
  proxy_mode(p, PROXY_PASS);
  node_put(first, "last", "one");
  await_same(first, second);
  assert_equal_data(first, second);
  ck_assert(!node_logged(second, "disconnected"));
  node_close(second);
  proxy_stop(p);
}
END_TEST

START_TEST(a_checkpoint_travels_sealed) {
  certify(first), certify(second);
  first->opt.segment_bytes = first->opt.memtable_bytes = 65536;
  first->opt.retain_bytes = 0;
  node_open(first);
  unsigned filled = 0;
  AWAIT("the log's beginning is gone", (node_fill(first, filled += 100, 100, 2000), status_of(first)->oldest_lsn > 1));
  node_open(second);
  await_bootstraps(second, 1);
  await_same(first, second);
  assert_equal_data(first, second);
}
END_TEST

/* ---- who is not let in ---------------------------------------------------------------------- */

static const struct {
  struct test_cert cert;
  bool foreign, of_primary;
  const char *at_primary, *at_follower;
} refused[] = {
    {{.name = "b", .kind = CERT_NODE, .cluster = "A"},
     true,
     false,
     "127.0.0.1 is signed by a CA that is not trusted",
     "does not trust the CA"},
    {{.name = "a", .kind = CERT_NODE, .cluster = "B"},
     false,
     true,
     "refuses our certificate",
     "the certificate of 127.0.0.1 is for cluster B, not for A"},
    {{.name = "b", .kind = CERT_NODE, .days = -1},
     false,
     false,
     "the certificate of 127.0.0.1 expired on",
     "refuses our certificate: it has expired"},
    {{.name = "a", .kind = CERT_NODE, .names = "DNS:db1"},
     false,
     true,
     "refuses our certificate",
     "is not valid for the host"},
    {{.name = "alice", .kind = CERT_CLIENT},
     false,
     false,
     "is a client certificate (\"alice\"), but a node certificate is required",
     "refuses our certificate"},
};

START_TEST(a_wrong_certificate_gets_a_sentence_and_nothing_else) {
  struct test_authority *other = certs_authority("B", NULL);
  certify(first), certify(second);
  certify_by(refused[_i / 2].foreign ? other : ours, refused[_i / 2].of_primary ? first : second, refused[_i / 2].cert);
  certs_free(other);
  if (_i % 2) first->opt.tls = second->opt.tls = DW_TLS_OPTIONAL; /* which is no way around it */
  open_pair();
  await_log(first, refused[_i / 2].at_primary);
  AWAIT("the follower's status says why", strstr(status_of(second)->error, refused[_i / 2].at_follower));
  assert_nothing_was_served();
}
END_TEST

START_TEST(plain_bytes_to_a_tls_port_fence_nobody) {
  static struct audit audit = {on_record};
  struct raw_peer stranger;
  struct frame answer;
  struct buf b = {0};
  certify(first);
  open_pair();
  trust_audit(first->e, &audit);
  await_log(second, "sent unencrypted data to a port that requires TLS");
  raw_dial(&stranger, first, 77);
  struct msg_fence ask = {.version_min = 1,
                          .version_max = MSG_VERSION_MAX,
                          .what = FENCE_PROMISE,
                          .force = true,
                          .cluster_id = stranger.cluster_id,
                          .node_id = 77,
                          .id = 1,
                          .epoch = status_of(first)->epoch + (1ull << 32)};
  ck_assert_int_eq(msg_put_fence(&b, &stranger.me, &ask), DW_OK);
  raw_say(&stranger, &b);
  ck_assert(raw_hear(&stranger, &answer));
  ck_assert_int_eq(answer.h.type, MSG_REFUSE);
  raw_hang_up(&stranger);
  ck_assert(!status_of(first)->fenced);
  ck_assert_uint_ge(status_of(first)->tls_refused, 2);
  ck_assert_uint_ge(refusals_on_record, 1);
  assert_nothing_was_served();
}
END_TEST

START_TEST(tls_to_a_plain_port_is_named_at_both_ends) {
  certify(second);
  open_pair();
  await_log(first, "the peer uses TLS, but this node has no certificates");
  await_log(second, "127.0.0.1 does not use TLS on this port");
  assert_nothing_was_served();
}
END_TEST

static void *fetch_once(void *source) {
  const struct block_source *s = source;
  struct wal_block **blocks;
  size_t n;
  (void)s->fetch(s->ctx, 0, &(struct block_ask){.node_id = 2, .upto = 1}, NULL, &blocks, &n);
  return NULL;
}

static uint8_t first_byte_of_the_next(int listener) {
  uint8_t byte = 0;
  const int fd = accept(listener, NULL, NULL);
  ck_assert_int_eq(read(fd, &byte, 1), 1);
  close(fd);
  return byte;
}

/* Releases that know no TLS hang up without a word. */
START_TEST(only_optional_tls_dials_an_older_release_again_without) {
  enum { REQUIRED, OPTIONAL, REPAIR };
  struct block_source source;
  pthread_t repair;
  uint16_t port;
  int listener;
  ck_assert_int_eq(listener_bind("127.0.0.1:0", &listener, &port), DW_OK);
  ck_assert(listen(listener, 4) == 0 && fcntl(listener, F_SETFL, 0) == 0);
  certify(second);
  second->opt.tls = _i == REQUIRED ? DW_TLS_REQUIRED : DW_TLS_OPTIONAL;
  second->opt.peer_timeout_ms = AWAIT_MS;
  node_follow_port(second, port);
  if (_i == REPAIR) {
    ck_assert_int_eq(repair_source_create(env_posix(), (const char *const[]){second->primary}, 1, AWAIT_MS, &source),
                     DW_OK);
    ck_assert_int_eq(repair_source_secure(&source, &second->opt), DW_OK);
    ck_assert_int_eq(pthread_create(&repair, NULL, fetch_once, &source), 0);
  } else {
    node_open(second);
  }
  ck_assert_int_eq(first_byte_of_the_next(listener), 0x16);
  ck_assert_int_eq(first_byte_of_the_next(listener), _i == REQUIRED ? 0x16 : 'D');
  if (_i == REPAIR) pthread_join(repair, NULL), repair_source_free(&source);
  close(listener);
}
END_TEST

START_TEST(files_that_are_wrong_stop_the_opening) {
  first->opt.tls = DW_TLS_REQUIRED;
  ck_assert_int_eq(node_try_open(first), DW_INVALID);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "--tls-dir"));
  first->opt.tls_dir = c.root;
  ck_assert_int_ne(node_try_open(first), DW_OK);
  ck_assert_ptr_nonnull(strstr(dw_last_error(), "/ca.crt"));
  ck_assert_int_ne(access(first->dir, F_OK), 0);
}
END_TEST

START_TEST(strangers_keep_no_node_out) {
  enum { CROWD = 3 * LINK_MAX_UNAUTHENTICATED };
  static int fds[CROWD];
  struct tls_context *context;
  struct tls *tls;
  struct buf hello = {0}, none = {0};
  certify(first), certify(second);
  first->opt.peer_timeout_ms = AWAIT_MS;
  node_open(first);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.dir = dirs[1]}, &context), DW_OK);
  ck_assert_int_eq(tls_new(context, TLS_TO_NODE, "it", "127.0.0.1", &tls), DW_OK);
  ck_assert_int_eq(tls_input(tls, NULL, 0, &none, &hello), DW_OK);
  for (int i = 0; i < CROWD; i++) { /* silent, slow, and stopped half way */
    const size_t n = i % 3 == 0 ? 0 : i % 3 == 1 ? 20 : hello.len;
    fds[i] = dial(first);
    (void)send(fds[i], hello.data, n, MSG_NOSIGNAL);
  }
  AWAIT("those beyond the limit are gone", status_of(first)->tls_refused >= CROWD - LINK_MAX_UNAUTHENTICATED);
  node_open(second);
  await_streaming(first, 1);
  node_close(first); /* with handshakes under way */
  for (int i = 0; i < CROWD; i++) close(fds[i]);
  tls_free(tls), tls_context_close(context), buf_free(&hello);
}
END_TEST

START_TEST(a_stranger_has_so_much_time_and_no_more) {
  char byte;
  certify(first);
  first->opt.peer_timeout_ms = 100;
  node_open(first);
  const int fd = dial(first);
  ck_assert_int_eq(read(fd, &byte, 1), 0);
  close(fd);
  await_log(first, "did not finish the TLS handshake within 100 ms");
}
END_TEST

/* ---- files that change ---------------------------------------------------------------------- */

START_TEST(renewing_drops_no_link_and_revoking_does) {
  certify_by(ours, first, (struct test_cert){.name = "a", .kind = CERT_NODE, .days = 9});
  const long serial = certify(second);
  first->opt.peer_timeout_ms = second->opt.peer_timeout_ms = AWAIT_MS;
  open_pair();
  await_streaming(first, 1);
  ck_assert_uint_eq(dw_problems(first->e, NULL, 0), DW_PROBLEM_CERTIFICATE);
  await_log(first, "certificate expires in 9 days");
  certify(first);
  AWAIT("the new one is in use", status_of(first)->tls_days_left == 365 && !dw_problems(first->e, NULL, 0));
  await_applied(second, node_put(first, "renewed", "yes"));
  ck_assert(!node_logged(second, "disconnected"));
  certs_revoke(ours, serial, 30, dirs[0]);
  await_log(first, "disconnected: the certificate of 127.0.0.1 is revoked");
  node_put(first, "later", "not for it");
  await_log(second, "refuses our certificate: it is revoked");
  ck_assert_str_eq(node_get(second, NULL, "later"), "DW_NOT_FOUND");
}
END_TEST

/* ---- ids ------------------------------------------------------------------------------------ */

START_TEST(an_id_stays_with_its_name_until_it_is_forgotten) {
  struct cluster_node *const judge = _i ? second : first, *const replaced = _i ? first : second;
  certify(first), certify(second);
  open_pair();
  await_same(first, second);
  node_close(second), node_close(first);
  certify_by(ours, replaced, (struct test_cert){.name = "other", .kind = CERT_NODE});
  node_open(first);
  const dw_lsn lsn = node_put(first, "later", "x");
  node_open(second);
  await_log(judge, _i ? "node id 1 is bound to the certificate of \"a\", but the certificate of \"other\" claims it"
                      : "node id 2 is bound to the certificate of \"b\", but the certificate of \"other\" claims it");
  await_log(replaced, "dabbawal forget");
  ck_assert_uint_lt(status_of(second)->written_lsn, lsn);
  ck_assert_int_eq(dw_forget(judge->e, replaced->opt.node_id), DW_OK);
  node_reopen(second); /* it would wait for seconds after a refusal */
  await_applied(second, lsn);
}
END_TEST

/* Asks `to` for a promise as node `node_id`, with the certificate of `as`; whether it was given. */
static bool fences(struct cluster_node *to, const struct cluster_node *as, uint64_t node_id) {
  struct tls_context *context;
  struct tls *tls;
  struct buf wire = {0}, plain = {0}, frame = {0};
  struct msg_fence ask = {.version_min = 1,
                          .version_max = MSG_VERSION_MAX,
                          .what = FENCE_PROMISE,
                          .force = true,
                          .node_id = node_id,
                          .id = 1,
                          .epoch = status_of(to)->epoch + (1ull << 32)};
  memcpy(ask.cluster_id.b, status_of(to)->cluster_id, 16);
  ck_assert_int_eq(msg_put_fence(&frame, &(struct msg_sender){.node_id = node_id}, &ask), DW_OK);
  ck_assert_int_eq(tls_context_open(&(struct tls_settings){.dir = as->opt.tls_dir}, &context), DW_OK);
  ck_assert_int_eq(tls_new(context, TLS_TO_NODE, "it", "127.0.0.1", &tls), DW_OK);
  const int fd = dial(to);
  uint8_t in[4096];
  for (ssize_t got = 0; tls_input(tls, in, (size_t)got, &plain, &wire) == DW_OK && !plain.len; wire.len = 0) {
    size_t taken = 0;
    if (tls_ready(tls))
      ck_assert_int_eq(tls_encrypt(tls, &(struct iovec){frame.data, frame.len}, 1, SIZE_MAX, &wire, &taken), DW_OK);
    frame.len -= taken;
    (void)send(fd, wire.data, wire.len, MSG_NOSIGNAL);
    if ((got = read(fd, in, sizeof in)) <= 0) break;
  }
  close(fd);
  tls_free(tls), tls_context_close(context), buf_free(&wire), buf_free(&plain), buf_free(&frame);
  return status_of(to)->fenced;
}

START_TEST(a_node_fences_under_its_own_id_alone) {
  certify(first), certify(second), certify(third);
  open_pair();
  await_streaming(first, 1);
  ck_assert(!fences(first, third, second->opt.node_id));
  await_log(first, "but the certificate of \"c\" claims it");
  ck_assert(fences(first, third, third->opt.node_id));
}
END_TEST

static int may_follow(void *arg, const char *user) {
  return arg == &alice_may && alice_may && strcmp(user, "alice") == 0;
}

START_TEST(a_client_with_the_right_follows_and_has_no_say) {
  certify(first);
  certify_by(ours, second, (struct test_cert){.name = "alice", .kind = CERT_CLIENT});
  first->opt.may_follow = may_follow, first->opt.may_follow_arg = &alice_may;
  open_pair();
  await_streaming(first, 1);
  await_same(first, second);
  ck_assert_int_eq(dw_put(first->e, &(dw_write_options){.mode = DW_SYNC}, "k", 1, "v", 1, NULL),
                   DW_NOT_ENOUGH_FOLLOWERS);
  ck_assert_uint_eq(dw_uncounted_followers(first->e, NULL, 0), 1);
  ck_assert_uint_eq(status_of(first)->member_count, 1);
  ck_assert(!fences(first, second, second->opt.node_id));
  await_log(first, "allows following but not sending FENCE");
  alice_may = false;
  await_log(first, "disconnected: \"alice\" has a client certificate");
  await_log(second, "does not have the replicate permission");
}
END_TEST

int main(void) {
  Suite *s = suite_create("links_tls");
  TCase *t = tcase_create("nodes");
  tcase_add_checked_fixture(t, set_up, tear_down);
  tcase_set_timeout(t, 180);
  tcase_add_test(t, three_nodes_stream_promise_and_change_their_primary);
  tcase_add_test(t, a_new_primary_is_followed_by_the_name_that_its_certificate_has);
  tcase_add_loop_test(t, what_a_full_socket_leaves_of_a_piece_follows_later, 0, 2);
  tcase_add_test(t, a_checkpoint_travels_sealed);
  tcase_add_loop_test(t, a_wrong_certificate_gets_a_sentence_and_nothing_else, 0, 2 * sizeof refused / sizeof *refused);
  tcase_add_test(t, plain_bytes_to_a_tls_port_fence_nobody);
  tcase_add_test(t, tls_to_a_plain_port_is_named_at_both_ends);
  tcase_add_loop_test(t, only_optional_tls_dials_an_older_release_again_without, 0, 3);
  tcase_add_test(t, files_that_are_wrong_stop_the_opening);
  tcase_add_test(t, strangers_keep_no_node_out);
  tcase_add_test(t, a_stranger_has_so_much_time_and_no_more);
  tcase_add_test(t, renewing_drops_no_link_and_revoking_does);
  tcase_add_loop_test(t, an_id_stays_with_its_name_until_it_is_forgotten, 0, 2);
  tcase_add_test(t, a_node_fences_under_its_own_id_alone);
  tcase_add_test(t, a_client_with_the_right_follows_and_has_no_say);
  suite_add_tcase(s, t);
  return check_main(s);
}
