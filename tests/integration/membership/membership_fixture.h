/* A cluster of real engines for the tests of membership changes. The nodes are named n1 to n4 and have the ids 1 to 4.
 * n1 is the first primary, and n1 to n3 list each other as peers, in sync mode with acks 1.
 *
 * Followers reach n1 through proxies. A stalled follower still counts as connected, so a change can start, but it stays
 * pending. */
#ifndef DW_TESTS_MEMBERSHIP_FIXTURE_H
#define DW_TESTS_MEMBERSHIP_FIXTURE_H

#include <stdio.h>
#include <string.h>

#include "engine/core/engine.h"
#include "engine/core/live_options.h"
#include "tests/support/cluster_clock.h"
#include "tests/support/faults/proxy.h"
#include "tests/support/member_changes.h"
#include "tests/support/ports.h"

#define NODES 4

#define OK(call) FAILS(call, DW_OK, "")
#define FAILS(call, code, text)                                                                                        \
  do {                                                                                                                 \
    const int got_ = (call);                                                                                           \
    ck_assert_msg(got_ == (code) && strstr(dw_last_error(), text), "%s: %s", dw_rc_name(got_), dw_last_error());       \
  } while (0)

/* The call must have the options `hasty`. */
#define LEAVE_PENDING(primary, call)                                                                                   \
  do {                                                                                                                 \
    TIME_OUT_ONCE_LOGGED(primary, call);                                                                               \
    ck_assert(members(primary)->pending);                                                                              \
  } while (0)

static const dw_member_options hasty = {.timeout_ms = BRIEF_TIMEOUT_MS}, forced = {.force = 1, .timeout_ms = AWAIT_MS};
static const dw_promote_options promotion = {.timeout_ms = AWAIT_MS};

static struct cluster c;
static struct cluster_node *const n1 = &c.node[0], *const n2 = &c.node[1], *const n3 = &c.node[2],
                                  *const n4 = &c.node[3];
static struct proxy *proxies[NODES];

static inline void setup(void) {
  test_clock_start();
  static const char *const names[NODES] = {"n1", "n2", "n3", "n4"};
  cluster_init(&c);
  cluster_of_three(&c);
  for (int i = 0; i < NODES; i++) {
    dw_options *o = &c.node[i].opt;
    o->name = names[i];
    o->listen = c.node[i].listen;
    o->mode = DW_SYNC;
    o->peer_timeout_ms = o->ack_timeout_ms = 2 * AWAIT_MS;
  }
}

static inline void teardown(void) {
  test_clock_end();
  cluster_free(&c);
  for (int i = 0; i < NODES; i++) {
    proxy_stop(proxies[i]);
    proxies[i] = NULL;
  }
}

/* The next two results are valid until the next call of the same function. */
static inline const dw_membership *members(struct cluster_node *n) {
  static dw_membership m;
  OK(dw_member_list(n->e, &m));
  return &m;
}

static inline const dw_status *status(struct cluster_node *n) {
  static dw_status s;
  node_status(n, &s);
  return &s;
}

/* Returns the member at `address` in the list of `n`, with state 0 if there is none. */
static inline dw_member_info member_at(struct cluster_node *n, const char *address) {
  const dw_membership *m = members(n);
  for (uint32_t i = 0; i < m->count; i++)
    if (m->member[i].state != DW_MEMBER_REMOVED && strcmp(m->member[i].address, address) == 0) return m->member[i];
  return (dw_member_info){0};
}

/* Waits until `n` knows that the current data directory of `voter` has a vote. */
static inline void await_voter(struct cluster_node *n, struct cluster_node *voter) {
  struct engine_identity id;
  dw_member_info m;
  engine_identity(voter->e, &id);
  AWAIT("a record", members(n)->version); /* without one, a node lists itself as a voter */
  AWAIT("the vote", (m = member_at(n, voter->listen)).state == DW_MEMBER_VOTER &&
                        memcmp(m.incarnation, id.incarnation.b, sizeof m.incarnation) == 0 && !members(n)->pending);
}

static inline void await_committed(struct cluster_node *n, uint64_t version) {
  AWAIT("the committed version", members(n)->version == version && !members(n)->pending);
}

static inline void open_follower(struct cluster_node *n) {
  if (!proxies[n->number]) proxies[n->number] = proxy_start(n1->port);
  node_follow_port(n, proxy_port(proxies[n->number]));
  node_open(n);
}

static inline void set_link(struct cluster_node *n, enum proxy_mode mode) {
  proxy_mode(proxies[n->number], mode);
}

static inline bool all_have(struct cluster_node *primary, dw_lsn lsn) {
  const dw_status *s = status(primary);
  for (uint32_t i = 0; i < s->follower_count; i++)
    if (s->followers[i].state == DW_PEER_STREAMING && s->followers[i].durable_lsn < lsn) return false;
  return true;
}

/* Writes the key, and waits until every streaming follower has the whole log. */
static inline void put_everywhere(struct cluster_node *primary, const char *key) {
  const dw_lsn lsn = node_put(primary, key, "1");
  AWAIT("the write on all followers", all_have(primary, lsn));
}

/* Opens the first `count` nodes as a cluster without a record. Returns when n1 has identified them. */
static inline void open_nodes(int count) {
  for (int i = 0; i < count; i++) {
    char peers[sizeof n1->peers] = "";
    for (int k = 0, at = 0; k < count; k++)
      if (k != i) at += snprintf(peers + at, sizeof peers - (size_t)at, "%s%.30s", at ? "," : "", c.node[k].listen);
    memcpy(c.node[i].peers, peers, sizeof peers);
    c.node[i].opt.peers = c.node[i].peers;
    (i ? open_follower : node_open)(&c.node[i]);
  }
  await_streaming(n1, (unsigned)count - 1);
  for (int i = 1; i < count; i++) AWAIT("the peer's id", member_at(n1, c.node[i].listen).node_id);
  put_everywhere(n1, "first");
}

/* Writes the first record if there is none, and returns the version once the primary is idle. */
static inline uint64_t settle(struct cluster_node *primary) {
  char acks[12];
  snprintf(acks, sizeof acks, "%u", members(primary)->acks);
  CHANGE(dw_cluster_set(primary->e, "acks", acks, &patient));
  put_everywhere(primary, "settled");
  return members(primary)->version;
}

static inline void close_follower(struct cluster_node *primary, struct cluster_node *n) {
  dw_follower_status f;
  node_close(n);
  AWAIT("the disconnection", !node_as_follower(primary, n, &f) || f.state == DW_PEER_DISCONNECTED);
}

/* Logs a write that does not get its acknowledgements, and returns its LSN. */
static inline dw_lsn leave_in_doubt(struct cluster_node *n, dw_write_options options, const char *key) {
  dw_lsn lsn = 0;
  options.timeout_ms = BRIEF_TIMEOUT_MS;
  TIME_OUT_ONCE_LOGGED(n, dw_put(n->e, &options, key, strlen(key), "1", 1, &lsn));
  ck_assert_uint_ne(lsn, 0);
  return lsn;
}

static inline void set_live_mode(struct cluster_node *n, dw_mode mode) {
  dw_options options = n->opt;
  options.mode = mode;
  OK(engine_set_live_options(n->e, &options));
}

static inline const char *unused_address(void) {
  static char address[32];
  snprintf(address, sizeof address, "127.0.0.1:%d", test_pick_port());
  return address;
}

#endif
