/* Removed nodes, with real engines on loopback: what they still receive, how they are refused, and how they retire. */
#include <arpa/inet.h>
#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "dabbawal_members.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "engine/membership/membership.h"
#include "replication/cli/commands.h"
#include "replication/node/membership/removal.h"
#include "tests/support/await.h"
#include "tests/support/certs.h"
#include "tests/support/check_main.h"
#include "tests/support/cluster.h"
#include "tests/support/cluster_clock.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/member_changes.h"
#include "tests/support/models/raw_peer.h"
#include "tests/support/ports.h"

#define LEARNED "this node was removed from the cluster, according to"

static struct cluster c;
static struct cluster_node *p, *f, *x; /* the primary, a follower that stays, and one that is removed */
static struct proxy *proxy;

static void setup(void) {
  test_clock_start();
  cluster_init(&c);
  cluster_of_three(&c);
  p = &c.node[0];
  f = &c.node[1];
  x = &c.node[2];
}

static void teardown(void) {
  test_clock_end();
  proxy_stop(proxy);
  proxy = NULL;
  cluster_free(&c);
}

static dw_membership *membership(struct cluster_node *n) {
  static dw_membership m;
  ck_assert_int_eq(dw_member_list(n->e, &m), DW_OK);
  return &m;
}

static const dw_status *status(struct cluster_node *n) {
  static dw_status s;
  node_status(n, &s);
  return &s;
}

static struct engine_identity identity(struct cluster_node *n) {
  struct engine_identity id;
  engine_identity(n->e, &id);
  return id;
}

static bool knows(struct cluster_node *n, uint64_t node_id) {
  static struct known_nodes known;
  engine_known_nodes(n->e, &known);
  return known_nodes_find(&known, node_id) != NULL;
}

static bool identified_both_peers(struct cluster_node *n) {
  uint32_t peers = 0;
  engine_known_count(n->e, NULL, &peers);
  return peers == 2;
}

/* A node can write the first record only if each of its peers has answered it. `f` opens last, so that its first
 * queries succeed. */
static void open_three(void) {
  node_open(p);
  node_open(x);
  await_streaming(p, 1);
  node_open(f);
  await_streaming(p, 2);
  AWAIT("the peers are identified", identified_both_peers(p) && identified_both_peers(f));
}

/* Returns once `follower` has acted on the committed removal, too. */
static void remove_node(struct cluster_node *primary, struct cluster_node *follower, struct cluster_node *gone) {
  AWAIT("the follower knows the node", knows(follower, gone->opt.node_id));
  CHANGE(dw_member_remove(primary->e, gone->listen, &patient));
  AWAIT("both forget the node", !knows(primary, gone->opt.node_id) && !knows(follower, gone->opt.node_id));
}

static void await_retired(struct cluster_node *n) {
  await_log(n, LEARNED);
  AWAIT("it follows nobody", status(n)->role == DW_FOLLOWER && !status(n)->primary[0]);
  ck_assert_uint_eq(dw_problems(n->e, NULL, 0), DW_PROBLEM_REMOVED);
}

static void assert_refused_as_removed(int rc) {
  ck_assert_msg(rc == DW_INVALID && strstr(dw_last_error(), "was removed from the cluster"), "%s: %s", dw_rc_name(rc),
                dw_last_error());
}

static void use_tls(void) {
  static char dirs[3][sizeof c.root + 20];
  struct test_authority *ca = certs_authority("A", NULL);
  for (int i = 0; i < 3; i++) {
    const char name[] = {(char)('a' + i), 0};
    snprintf(dirs[i], sizeof dirs[i], "%s/certs-%d", c.root, i);
    certs_issue(ca, &(struct test_cert){.name = name, .kind = CERT_NODE}, dirs[i]);
    c.node[i].opt.tls_dir = dirs[i];
  }
  certs_free(ca);
}

static void give_new_identity(struct cluster_node *n) {
  ck_assert_int_eq(cli_run("new-identity", 2, (char *[]){(char[]){"new-identity"}, n->dir, NULL}), 0);
  n->opt.node_id = 0;
}

static void follow_unused_port(struct cluster_node *n) {
  node_follow_port(n, (uint16_t)test_pick_port());
}

/* ---- the record is withheld ------------------------------------------------------------------ */

/* Four voters with two acks, so the record stays pending while the fourth node receives nothing. */
static void open_four(struct cluster_node *fourth) {
  for (int i = 0; i < 4; i++) {
    struct cluster_node *n = &c.node[i];
    char others[sizeof n->peers];
    snprintf(others, sizeof others, "%s,%s,%s", c.node[(i + 1) % 4].listen, c.node[(i + 2) % 4].listen,
             c.node[(i + 3) % 4].listen);
    memcpy(n->peers, others, sizeof others);
    n->opt.peers = n->peers;
    n->opt.listen = n->listen;
    n->opt.mode = DW_SYNC;
    n->opt.acks = 2;
    n->opt.peer_timeout_ms = AWAIT_MS;
  }
  node_open(p);
  proxy = proxy_start(p->port);
  node_follow_port(fourth, proxy_port(proxy));
  for (int i = 1; i < 4; i++) node_open(&c.node[i]);
  await_streaming(p, 3);
}

static bool acknowledged(struct cluster_node *upstream, struct cluster_node *n, dw_lsn lsn) {
  dw_follower_status s;
  return node_as_follower(upstream, n, &s) && s.state != DW_PEER_DISCONNECTED && s.durable_lsn == lsn;
}

static void assert_stops_at(struct cluster_node *upstream, dw_lsn lsn) {
  AWAIT("it has all earlier blocks", acknowledged(upstream, x, lsn));
  await_primary_state(x, DW_PEER_CATCHING_UP);
  ck_assert_uint_eq(status(x)->written_lsn, lsn);
  ck_assert(!engine_removed(x->e));
}

START_TEST(a_node_gets_everything_before_its_removal_and_nothing_after) {
  struct cluster_node *upstream = _i ? f : p;
  open_four(&c.node[3]);
  CHANGE(dw_member_set(p->e, f->listen, "priority", "7", &patient));
  node_close(x);
  const dw_lsn before = node_fill(p, 0, 20, 100);
  proxy_mode(proxy, PROXY_STALL_DOWN);
  TIME_OUT_ONCE_LOGGED(p, dw_member_remove(p->e, x->listen, &(dw_member_options){.timeout_ms = BRIEF_TIMEOUT_MS}));
  AWAIT("the record is in the upstream log", status(upstream)->written_lsn > before);
  node_follow(x, upstream);
  node_open(x);
  assert_stops_at(upstream, before);

  const dw_lsn record = status(p)->written_lsn;
  TIME_OUT_ONCE_LOGGED(p, dw_put(p->e, &(dw_write_options){.timeout_ms = BRIEF_TIMEOUT_MS}, "after", 5, "1", 1, NULL));
  AWAIT("a write follows the record", status(upstream)->written_lsn > record);
  node_reopen(x);
  assert_stops_at(upstream, before);

  proxy_mode(proxy, PROXY_PASS);
  await_retired(x);
  ck_assert_uint_eq(status(x)->written_lsn, before);
}
END_TEST

/* ---- the removed node ------------------------------------------------------------------------ */

static void assert_retired_for_good(struct cluster_node *n) {
  ck_assert_str_eq(node_get(n, NULL, "key"), "value");
  ck_assert_uint_eq(engine_priority(n->e), 0);
  ck_assert(membership(n)->removed);
  assert_refused_as_removed(dw_promote(n->e, NULL));
  assert_refused_as_removed(dw_promote(n->e, &(dw_promote_options){.force = 1}));
  assert_refused_as_removed(dw_follow(n->e, f->listen));
  assert_refused_as_removed(dw_rejoin(n->e, f->listen));
}

START_TEST(a_connected_follower_is_told_and_remembers_it) {
  dw_follower_status listed;
  char why[600];
  if (_i) use_tls();
  open_three();
  await_applied(x, node_put(p, "key", "value"));
  remove_node(p, f, x);
  await_retired(x);
  node_forget_log(x);
  dw_problems(x->e, why, sizeof why);
  ck_assert_ptr_nonnull(strstr(why, "dabbawal new-identity"));
  assert_retired_for_good(x);
  AWAIT("the primary does not list it", !node_as_follower(p, x, &listed));
  ck_assert(!node_logged(x, LEARNED));

  node_close(p); /* nobody could tell it again */
  node_close(f);
  node_reopen(x);
  ck_assert(engine_removed(x->e));
  AWAIT("it follows nobody", !status(x)->primary[0]);
  assert_retired_for_good(x);
}
END_TEST

START_TEST(a_removed_node_still_promises_but_serves_no_follower) {
  struct raw_peer r;
  struct engine_positions pos;
  open_three();
  remove_node(p, f, x);
  await_retired(x);
  engine_positions(x->e, &pos);
  raw_dial(&r, x, f->opt.node_id);
  struct msg_fence ask = {.what = FENCE_PROMISE, .epoch = epoch_next_term(pos.epoch, 1), .durable = pos.tail};
  ck_assert_int_eq(raw_fence(&r, &ask).verdict, FENCE_PROMISED);
  ask.what = FENCE_BEGUN;
  snprintf(ask.address, sizeof ask.address, "%s", f->listen);
  ck_assert_int_eq(raw_fence(&r, &ask).verdict, FENCE_PROMISED);
  raw_hang_up(&r);

  struct cluster_node *reader = &c.node[3];
  node_follow(reader, x);
  node_open(reader);
  await_log(reader, UPSTREAM_REMOVED);
  ck_assert(!node_logged(x, "now following"));
}
END_TEST

START_TEST(a_former_primary_learns_it_from_its_peers_and_never_opens_as_primary_again) {
  if (_i) use_tls();
  open_three();
  node_put(p, "key", "value");
  await_same(p, f);
  await_same(p, x);
  AWAIT("a known staleness", status(f)->staleness_ms != UINT64_MAX);
  node_close(p);
  ck_assert_int_eq(dw_promote(f->e, &(dw_promote_options){.timeout_ms = AWAIT_MS}), DW_OK);
  await_streaming(f, 1);
  remove_node(f, x, p);

  p->opt.mode = DW_ASYNC; /* it would acknowledge writes on its own */
  node_open(p);
  await_log(p, LEARNED);
  const int rc = dw_put(p->e, NULL, "late", 4, "1", 1, NULL);
  ck_assert_msg(rc == DW_FENCED || rc == DW_READ_ONLY, "%s", dw_rc_name(rc));
  await_retired(p);
  node_put(f, "goes", "on");

  p->opt.peers = NULL; /* without peers, the configured role would count */
  node_reopen(p);
  ck_assert_int_eq(status(p)->role, DW_FOLLOWER);
  assert_retired_for_good(p);

  node_close(p);
  give_new_identity(p);
  p->opt.role = DW_FOLLOWER;
  node_follow(p, f);
  node_open(p);
  await_same(f, p);
  assert_equal_data(f, p);
}
END_TEST

START_TEST(a_candidate_learns_it_and_fails_even_with_force) {
  open_three();
  node_close(x);
  remove_node(p, f, x);
  await_applied(f, node_put(p, "key", "value")); /* after a restart, both still know that the record is committed */
  node_close(p);
  node_close(f);
  follow_unused_port(x);
  x->opt.peer_timeout_ms = AWAIT_MS; /* it does not ask its peers again soon */
  node_open(x);
  node_open(p);
  node_open(f);
  assert_refused_as_removed(dw_promote(x->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}));
  await_retired(x);
  await_streaming(p, 1);
  node_put(p, "goes", "on");
}
END_TEST

/* The record can reach the node through an archive or a checkpoint. Here, it takes over another node's log. */
START_TEST(a_node_learns_it_from_a_committed_record_in_its_own_log) {
  struct node_file node;
  open_three();
  const struct engine_identity id = identity(x);
  node_close(x);
  remove_node(p, f, x);
  await_applied(f, node_put(p, "key", "value"));
  node_close(p);
  node_close(f);
  ck_assert_int_eq(node_file_load(env_posix(), f->dir, &node), DW_OK);
  node.node_id = f->opt.node_id = id.node_id;
  node.incarnation = id.incarnation;
  ck_assert_int_eq(node_file_save(env_posix(), f->dir, &node), DW_OK);
  node_open(f);
  await_retired(f);
  ck_assert(node_logged(f, "according to the membership record in its log"));
}
END_TEST

START_TEST(no_member_follows_a_removed_node_that_promoted_itself) {
  f->opt.apply_delay_ms = _i ? 3600000 : 0; /* a delayed follower could still truncate the record */
  open_three();
  await_applied(x, node_put(p, "key", "value"));
  node_close(x);
  remove_node(p, f, x);
  const dw_lsn end = node_put(p, "after", "removal");
  const uint64_t epoch = status(p)->epoch;

  x->opt.peers = NULL; /* so it is not told */
  x->opt.mode = DW_ASYNC;
  follow_unused_port(x);
  node_open(x);
  ck_assert_int_eq(dw_promote(x->e, &(dw_promote_options){.force = 1, .timeout_ms = AWAIT_MS}), DW_OK);
  node_put(x, "only", "here");
  ck_assert_int_eq(dw_rejoin(f->e, x->listen), DW_OK);
  await_log(f, UPSTREAM_REMOVED);
  ck_assert_uint_eq(status(f)->epoch, epoch);
  ck_assert_uint_eq(status(f)->written_lsn, end);

  /* The primary now queries that address, and must not take the answer for that of a successor. */
  ck_assert_int_eq(dw_follow(f->e, p->listen), DW_OK);
  await_streaming(p, 1);
  CHANGE(dw_member_add(p->e, x->listen, &patient));
  await_log(p, "was removed from the cluster, and its answers are ignored");
  await_streaming(p, 1);
  node_put(p, "goes", "on");
}
END_TEST

/* ---- refusals -------------------------------------------------------------------------------- */

enum { ASK_HELLO = FENCE_PAUSE + 1, ASK_FETCH, ASKS };

static void put_request(struct buf *b, const struct raw_peer *r, int what, uint16_t version,
                        const struct hash128 *incarnation, const struct wal_pos *tail) {
  struct msg_hello hello = raw_hello(r, tail);
  hello.version_max = version;
  hello.incarnation = *incarnation;
  const struct msg_fetch fetch = {.version_min = 1,
                                  .version_max = version,
                                  .cluster_id = r->cluster_id,
                                  .node_id = r->me.node_id,
                                  .id = 1,
                                  .from = *tail,
                                  .upto = tail->lsn,
                                  .incarnation = *incarnation};
  const bool has_epoch = what == FENCE_PROMISE || what == FENCE_BEGUN;
  const struct msg_fence fence = {.version_min = 1,
                                  .version_max = version,
                                  .what = (uint8_t)what,
                                  .force = what == FENCE_PROMISE,
                                  .cluster_id = r->cluster_id,
                                  .node_id = r->me.node_id,
                                  .id = 1,
                                  .epoch = has_epoch ? epoch_next_term(tail->epoch, 1) : 0,
                                  .durable = *tail,
                                  .incarnation = *incarnation};
  const int rc = what == ASK_HELLO   ? msg_put_hello(b, &r->me, &hello)
                 : what == ASK_FETCH ? msg_put_fetch(b, &r->me, &fetch)
                                     : msg_put_fence(b, &r->me, &fence);
  ck_assert_int_eq(rc, DW_OK);
}

/* Returns the refusal, or one with DW_OK if the request was answered. */
static struct msg_refuse request(struct cluster_node *to, int what, uint16_t version,
                                 const struct hash128 *incarnation) {
  struct raw_peer r;
  struct engine_positions pos;
  struct buf b = {0};
  struct frame frame;
  struct msg_refuse m = {0};
  engine_positions(to->e, &pos);
  raw_dial(&r, to, x->opt.node_id);
  put_request(&b, &r, what, version, incarnation, &pos.tail);
  raw_say(&r, &b);
  ck_assert(raw_hear(&r, &frame));
  if (frame.h.type == MSG_REFUSE) ck_assert_int_eq(msg_get_refuse(&frame, &m), DW_OK);
  raw_hang_up(&r);
  return m;
}

START_TEST(every_request_of_a_removed_node_is_refused) {
  const struct hash128 none = {{0}}, other = {{9}};
  open_three();
  const struct engine_identity id = identity(x);
  node_close(x);
  remove_node(p, f, x);
  for (int i = 0; i < 2; i++) {
    struct cluster_node *to = &c.node[i];
    for (int what = 0; what < ASKS; what++) {
      struct msg_refuse m = request(to, what, MSG_VERSION_MAX, &id.incarnation);
      ck_assert_int_eq(m.code, DW_INVALID);
      ck_assert(m.removal.node_id == id.node_id && hash128_eq(&m.removal.incarnation, &id.incarnation) &&
                hash128_eq(&m.removal.cluster_id, &id.cluster_id));
      /* An older release sends its incarnation only in HELLO, and cannot read appended fields. */
      m = request(to, what, 1, what < ASK_HELLO ? &none : &id.incarnation);
      ck_assert(m.code == DW_INVALID && m.removal.node_id == 0);
      ck_assert_ptr_nonnull(strstr(m.text, "node 3 was removed from the cluster"));
    }
    ck_assert_uint_eq(status(to)->promised_epoch, 0);
    ck_assert_int_eq(request(to, FENCE_ASK, MSG_VERSION_MAX, &other).code, DW_OK);
    ck_assert_int_eq(request(to, ASK_FETCH, MSG_VERSION_MAX, &other).code, DW_OK);
    ck_assert_int_eq(request(to, ASK_FETCH, MSG_VERSION_MAX, &none).code, DW_OK);
  }
  node_put(p, "goes", "on");
}
END_TEST

/* 0: the removed node reports a promise to a member. 1: another follower reports a promise to the removed node. */
START_TEST(a_report_of_a_promise_does_not_fence_if_a_removed_node_is_involved) {
  struct raw_peer r;
  struct engine_positions pos;
  struct buf b = {0};
  struct frame frame;
  open_three();
  const struct engine_identity id = identity(x);
  node_close(x);
  remove_node(p, f, x);
  engine_positions(p->e, &pos);
  raw_dial(&r, p, _i ? 9 : id.node_id);
  put_request(&b, &r, ASK_HELLO, 1, &id.incarnation, &pos.tail);
  r.me.epoch = epoch_next_term(pos.epoch, 1);
  const struct msg_refuse report = {.code = DW_FENCED, .lsn = _i ? id.node_id : f->opt.node_id, .text = "promised"};
  ck_assert_int_eq(msg_put_refuse(&b, &r.me, &report), DW_OK);
  raw_say(&r, &b);
  while (raw_hear(&r, &frame)) {
  }
  raw_hang_up(&r);
  ck_assert(!status(p)->fenced);
  node_put(p, "goes", "on");
}
END_TEST

/* Opens `n` as a follower of a socket that answers its HELLO with a refusal. */
static void open_and_refuse(struct cluster_node *n, uint64_t sender, const struct msg_removal *removal) {
  struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
  socklen_t size = sizeof at;
  struct buf b = {0};
  char input[4096];
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  ck_assert(!bind(listener, (struct sockaddr *)&at, size) && !listen(listener, 1));
  ck_assert_int_eq(getsockname(listener, (struct sockaddr *)&at, &size), 0);
  node_follow_port(n, ntohs(at.sin_port));
  node_open(n);
  const int fd = accept(listener, NULL, NULL);
  const struct msg_refuse m = {.code = DW_INVALID, .text = "scripted", .removal = *removal};
  ck_assert_int_eq(msg_put_refuse(&b, &(struct msg_sender){.version = MSG_VERSION_MAX, .node_id = sender}, &m), DW_OK);
  ck_assert_int_eq(send(fd, b.data, b.len, MSG_NOSIGNAL), (ssize_t)b.len);
  while (recv(fd, input, sizeof input, 0) > 0) {
  }
  buf_free(&b);
  close(fd);
  close(listener);
}

START_TEST(a_refusal_retires_only_the_node_that_it_names) {
  open_three();
  remove_node(p, f, x);
  await_applied(f, node_put(p, "key", "value"));
  const struct engine_identity id = identity(f);
  const struct msg_removal right = {id.cluster_id, id.node_id, id.incarnation};
  struct msg_removal wrong[] = {right, right, right, right};
  wrong[0].cluster_id.b[0] ^= 1;
  wrong[1].node_id++;
  wrong[2].incarnation.b[0] ^= 1;
  for (int i = 0; i < 4; i++) {
    node_close(f);
    node_forget_log(f);
    open_and_refuse(f, i == 3 ? x->opt.node_id : p->opt.node_id, &wrong[i]); /* the last comes from a removed node */
    await_log(f, "scripted");
    ck_assert_msg(!engine_removed(f->e), "case %d", i);
  }
  node_close(f);
  open_and_refuse(f, p->opt.node_id, &right);
  await_retired(f);
}
END_TEST

/* ---- using the machine again ----------------------------------------------------------------- */

static bool votes(struct cluster_node *at, const struct engine_identity *id) {
  const dw_membership *m = membership(at);
  for (uint32_t i = 0; i < m->count && !m->pending; i++)
    if (m->member[i].node_id == id->node_id && memcmp(m->member[i].incarnation, id->incarnation.b, 16) == 0)
      return m->member[i].state == DW_MEMBER_VOTER;
  return false;
}

/* 0: its directory is emptied, and it keeps its node id. 1: it gets a new identity, and keeps its data. */
START_TEST(the_machine_of_a_removed_node_can_be_added_again) {
  open_three();
  await_applied(x, node_put(p, "key", "value"));
  remove_node(p, f, x);
  await_retired(x);
  node_close(x);
  if (_i)
    give_new_identity(x);
  else
    node_wipe(x);
  node_open(x);
  const struct engine_identity id = identity(x);
  CHANGE(dw_member_add(p->e, x->listen, &patient));
  AWAIT("it votes", votes(p, &id) && votes(x, &id));
  node_close(f);
  await_applied(x, node_put(p, "acknowledged", "by the new node"));
  assert_equal_data(p, x);
  AWAIT("it is healthy", dw_problems(x->e, NULL, 0) == 0);
  ck_assert(knows(p, id.node_id));
}
END_TEST

int main(void) {
  Suite *s = suite_create("membership_removal");
  TCase *t = tcase_create("removal");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_loop_test(t, a_node_gets_everything_before_its_removal_and_nothing_after, 0, 2);
  tcase_add_loop_test(t, a_connected_follower_is_told_and_remembers_it, 0, 2);
  tcase_add_test(t, a_removed_node_still_promises_but_serves_no_follower);
  tcase_add_loop_test(t, a_former_primary_learns_it_from_its_peers_and_never_opens_as_primary_again, 0, 2);
  tcase_add_test(t, a_candidate_learns_it_and_fails_even_with_force);
  tcase_add_test(t, a_node_learns_it_from_a_committed_record_in_its_own_log);
  tcase_add_loop_test(t, no_member_follows_a_removed_node_that_promoted_itself, 0, 2);
  tcase_add_test(t, every_request_of_a_removed_node_is_refused);
  tcase_add_loop_test(t, a_report_of_a_promise_does_not_fence_if_a_removed_node_is_involved, 0, 2);
  tcase_add_test(t, a_refusal_retires_only_the_node_that_it_names);
  tcase_add_loop_test(t, the_machine_of_a_removed_node_can_be_added_again, 0, 2);
  suite_add_tcase(s, t);
  return check_main(s);
}
