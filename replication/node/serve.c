/* Serving followers: drives one shipper (shipper.h) per connection.
 *
 * A connection that ends leaves the list only once its jobs are back (conn == NULL until then): their results find it
 * there and are thrown away. Connections are freed in one place, the sweep at the end of serve_pump, so no walk over
 * the list can lose its footing.
 *
 * The log is pinned at the lowest of: what each connected follower has made durable (not what was sent to it: it
 * may come back from a power cut), each checkpoint that is being sent or waits to be resumed.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/format/features.h"
#include "engine/erasure/erasure.h"
#include "engine/erasure/lost.h"
#include "engine/role/known_nodes_run.h"
#include "engine/role/withhold.h"
#include "replication/node/audit_anchor_relay.h"
#include "replication/node/departed.h"
#include "replication/node/node.h"
#include "replication/node/role/role_watch.h"
#include "replication/node/status/ack_latency_stats.h"
#include "wal/base/status.h"

#define READ_BLOCKS 512u
#define OUT_IOVECS 256
#define PACK_FREELY 4u                      /* with so many connections each may pack all it sends */
#define PACK_BYTES_PER_S (128u << 20)       /* of blocks, for all connections together, when there are more */
#define PACK_STEPS 15                       /* what a read with a pack counts for among NODE_STEPS: some 2 ms a turn */
#define SHIP_PEERS 2u                       /* to more the loop sends while the writer syncs */
#define MAX_GUESTS (NODE_MAX_FOLLOWERS / 2) /* they keep no node out */
#define STRANGER_LINES 10u                  /* a second */

/* ---- connections ----------------------------------------------------------------------------- */

static void on_input(void *owner, const void *bytes, size_t count) {
  struct peer *p = owner;
  shipper_input(p->ship, bytes, count, node_now(p->n));
  link_read(p->conn, shipper_wants_input(p->ship));
  p->dirty = true;
}

static void on_drained(void *owner, size_t count) {
  struct peer *p = owner;
  shipper_drained(p->ship, count, node_now(p->n));
  p->dirty = true;
}

static void on_eof(void *owner, const char *why) {
  struct peer *p = owner;
  shipper_eof(p->ship, why, node_now(p->n));
  p->dirty = true;
}

static const struct conn_events peer_events = {.input = on_input, .drained = on_drained, .eof = on_eof};

/* Strangers can make us write a few lines a second, not more. */
static bool may_log_stranger(struct node *n) {
  uint64_t now = node_now(n);
  if (now - n->stranger_log_ns >= 1000000000ull) {
    n->stranger_log_ns = now;
    n->stranger_logs = 0;
  }
  return n->stranger_logs++ < STRANGER_LINES;
}

static int peer_create(struct node *n, const char *name, struct peer **out) {
  struct engine_identity id;
  struct engine_positions pos;
  engine_identity(n->e, &id);
  engine_positions(n->e, &pos);
  struct peer *p = calloc(1, sizeof *p);
  if (!p) return dw_fail_nomem(sizeof *p);
  p->n = n;
  p->pin = UINT64_MAX;
  snprintf(p->address, sizeof p->address, "%s", name);
  struct shipper_config cfg = {.node_id = id.node_id,
                               .cluster_id = id.cluster_id,
                               .incarnation = id.incarnation,
                               .role = (dw_role)n->role,
                               .heartbeat_ms = n->opt->heartbeat_ms,
                               .peer_timeout_ms = n->opt->peer_timeout_ms,
                               .peer = p->address};
  int rc = shipper_create(&cfg, &pos.tail, pos.commit_lsn, node_now(n), &p->ship);
  if (rc) {
    free(p);
    return rc;
  }
  *out = p;
  return DW_OK;
}

static void peer_close(struct peer *p, int code, const char *why);

/* Whoever only holds a connection keeps nobody out who has something to say. */
static bool make_room(struct node *n) {
  struct peer *silent = NULL;
  for (struct peer *p = n->peers; p; p = p->next) /* the newest first */
    if (p->conn && !shipper_hello(p->ship) && !shipper_fetch(p->ship) && !shipper_fence(p->ship)) silent = p;
  if (silent)
    peer_close(
        silent, DW_NO_SPACE,
        "the replication connection limit was reached, so this connection, which had sent no handshake, was closed");
  return silent != NULL;
}

void serve_accepted(struct node *n, struct node_link *conn, const char *name) {
  struct peer *p = NULL;
  if (n->stopping || (n->peer_count >= NODE_MAX_CONNECTIONS && !make_room(n))) {
    if (!n->stopping && may_log_stranger(n))
      engine_log(n->e, DW_LOG_WARN,
                 "refused a connection from %s: the limit of %u replication connections has been reached", name,
                 n->peer_count);
    link_close(conn);
    return;
  }
  atomic_store(&n->serving, true); /* before the positions are read: what moves later is told */
  if (peer_create(n, name, &p)) {
    engine_log(n->e, DW_LOG_WARN, "refused a connection from %s: out of memory", name);
    link_close(conn);
    return;
  }
  p->conn = conn;
  p->guest = link_is_guest(conn);
  departed_tell(p);
  link_attach(conn, &peer_events, p);
  p->dirty = true;
  p->next = n->peers;
  n->peers = p;
  n->peer_count++;
}

void serve_accept_failed(void *ctx, const char *why) {
  struct node *n = ctx;
  if (may_log_stranger(n)) engine_log(n->e, DW_LOG_WARN, "cannot accept replication connections: %s", why);
}

static void log_end(struct peer *p, int code, const char *why) {
  struct node *n = p->n;
  const struct msg_hello *h = shipper_hello(p->ship);
  const struct msg_fetch *f = shipper_fetch(p->ship);
  if (shipper_fence(p->ship)) return; /* its questions were logged */
  if (!h && !f && !may_log_stranger(n)) return;
  const bool routine =
      code == DW_OK || code == DW_CLOSED || code == DW_STALE || code == DW_FENCED || removal_of_peer(p);
  int level = routine ? DW_LOG_INFO : DW_LOG_WARN;
  if (!h && code == DW_STALE) level = DW_LOG_DEBUG; /* peers routinely query a new follower before it has data */
  if (h && level == DW_LOG_WARN && log_dedup_is_repeat(&n->warned, h->node_id, why, node_now(n))) level = DW_LOG_DEBUG;
  if (h)
    engine_log(n->e, level, "follower %s (node %llu): disconnected: %s", shipper_peer_name(p->ship),
               (unsigned long long)h->node_id, why);
  else if (f)
    engine_log(n->e, level,
               "node %s, which was fetching blocks from this node to repair its own log, has disconnected: %s",
               node_label(n, f->node_id).text, why);
  else
    engine_log(n->e, level, "%s: disconnected before identifying itself: %s", p->address, why);
}

static void close_cursor(struct peer *p) {
  wal_cursor_close(p->cursor);
  p->cursor = NULL;
  p->withheld = false;
  if (!p->jobs) fetch_drop_cursor(p); /* or when the job is back */
}

static void peer_close(struct peer *p, int code, const char *why) {
  struct node *n = p->n;
  if (!p->conn) return;
  atomic_store(&p->gone, true); /* before it is said: who reads of it may count on its worker's end */
  log_end(p, code, why);
  link_close(p->conn);
  p->conn = NULL;
  close_cursor(p);
  p->pin = UINT64_MAX;
  p->make_waits = false;
  ack_stats_end(p);
  report_note_followers(n);
  quorum_ended(&n->quorum, p, shipper_link_end(p->ship, code), why);
  quorum_gone(&n->quorum, p, node_now(n));
  if (n->follow) follow_relays_gone(n, p);
  n->acks_changed = n->pins_changed = n->report_urgent = n->members_changed = true;
}

static void sweep(struct node *n) {
  for (struct peer **at = &n->peers; *at;) {
    struct peer *p = *at;
    if (p->conn || p->jobs) {
      at = &p->next;
      continue;
    }
    *at = p->next;
    n->peer_count--;
    bootstrap_gone(p);
    shipper_destroy(p->ship);
    fetch_drop_cursor(p);
    free(p->fetch.blocks);
    free(p->locate.epochs);
    free(p->job.data);
    free(p);
  }
  if (!n->peers) atomic_store(&n->serving, false);
}

static void end_one(struct peer *p, int code, const char *why) {
  if (!p->conn) return;
  shipper_shut(p->ship, code, why, node_now(p->n));
  close_cursor(p);
  p->dirty = true;
}

void serve_end_all(struct node *n, int code, const char *why) {
  for (struct peer *p = n->peers; p; p = p->next) end_one(p, code, why);
}

/* A candidate reads no log, and a promotion is not to fail for this. */
static void end_followers(struct node *n, const char *why) {
  for (struct peer *p = n->peers; p; p = p->next)
    if (!shipper_fence(p->ship)) end_one(p, DW_STALE, why);
}

void serve_block(struct node *n, const char *why) {
  n->serve_blocked = true;
  n->cuts++;
  end_followers(n, why);
}

/* Who connected meanwhile, and has not said HELLO yet, was received with what the old log had committed: that is no
 * word about this one. */
void serve_unblock(struct node *n) {
  if (!n->serve_blocked) return;
  end_followers(n, "the upstream node's log was replaced; reconnect shortly");
  n->serve_blocked = false;
}

/* ---- where a follower continues ---------------------------------------------------------------- */

static void refuse(struct peer *p, int code, const char *why) {
  struct position_decision d = {.kind = POSITION_REFUSE, .code = code};
  snprintf(d.text, sizeof d.text, "%s", why);
  shipper_located(p->ship, DW_OK, &d, NULL, node_now(p->n));
  p->dirty = true;
}

/* What comes next in the log rotted here, and nobody has it: the follower would meet it again and again. The data is
 * whole, and has gone beyond that. */
static void go_around_damage(struct locate_job *j) {
  struct position_decision *d = &j->decision;
  if (d->kind != POSITION_STREAM || d->pos.lsn >= j->lost) return;
  *d = (struct position_decision){.kind = POSITION_BOOTSTRAP, .which = d->which, .pos = j->hello.applied};
  snprintf(d->text, sizeof d->text,
           "the follower needs a checkpoint: the upstream node's log before LSN %llu is damaged and could not be "
           "repaired (case %c)",
           (unsigned long long)j->lost + 1, d->which);
}

/* Returns why a new follower must not replay the log from its start, or NULL. */
static const char *harm_of_replay(dw_engine *e) {
  if (engine_has_users(e)) return "have no user accounts yet and serve reads to anyone";
  if (engine_features(e) & BLOCK_FEATURE_ENCRYPTION) return "store any unencrypted part, and need earlier master keys";
  return NULL;
}

static void begin_with_checkpoint(struct locate_job *j) {
  struct position_decision *d = &j->decision;
  const char *harm = d->kind == POSITION_STREAM && !d->pos.lsn ? harm_of_replay(j->peer->n->e) : NULL;
  if (!harm) return;
  *d = (struct position_decision){.kind = POSITION_BOOTSTRAP, .which = d->which, .pos = j->hello.applied};
  snprintf(d->text, sizeof d->text,
           "the new follower gets a checkpoint, because while replaying the log from the start it would %s (case %c)",
           harm, d->which);
}

/* The follower comes again in a moment, and finds an epoch above its own. Where that can't begin (here the term is used
 * up, or this node is fenced by now) it is as with any old primary. */
static void begin_above(struct locate_job *j) {
  struct position_decision *d = &j->decision;
  const int rc = j->peer->guest
                     ? dw_fail(DW_INVALID, "the follower has only a client certificate, not a node certificate, so the "
                                           "primary does not trust the epoch that it reports")
                     : engine_begin_above(j->peer->n->e, d->above);
  if (rc != DW_INVALID) return;
  dw_error_copy(j->why, sizeof j->why);
  d->code = DW_DIVERGED;
  snprintf(d->text, sizeof d->text, "node %llu has followed epoch %llu, which is unknown to the primary: %.300s",
           (unsigned long long)j->hello.node_id, (unsigned long long)d->above, j->why);
}

static struct erasure_evidence evidence_in(dw_engine *e, const struct msg_hello *h) {
  const dw_point reached = {h->applied.epoch, h->applied.lsn};
  struct erasure_evidence seen = erasure_evidence_of(e, reached, h->erased_ms, h->erasure_age_ms);
  seen.id = h->erasure_id;
  return seen;
}

/* Cases C and G are those of a follower that has applied what this history lacks. */
static void check_erasures(const struct locate_job *j) {
  const struct msg_hello *h = &j->hello;
  if (j->relay || !h->erased_ms || (j->decision.which != 'C' && j->decision.which != 'G')) return;
  dw_engine *e = j->peer->n->e;
  struct epoch_hashes epochs = {0};
  for (; epochs.count < h->epoch_count && epochs.count < EPOCH_HASHES_MAX; epochs.count++)
    epochs.at[epochs.count] = h->epochs[epochs.count].hash;
  erasures_check_follower(e, j->epochs, j->epoch_count, h->node_id, !j->peer->guest, evidence_in(e, h), &epochs);
}

static bool has_withheld_data(const struct locate_job *j) {
  dw_engine *e = j->peer->n->e;
  if (!withhold_lsn(e) || !hash128_eq(&j->hello.cluster_id, &j->cluster_id)) return false;
  return j->decision.kind == POSITION_STREAM ||
         erasures_follower_lacks_too(e, j->hello.tail.lsn, evidence_in(e, &j->hello));
}

/* No follower may get withheld data, or give up its own for it. The LSN makes a follower suspend its keys. */
static void refuse_if_withheld(dw_engine *e, struct locate_job *j) {
  struct position_decision *d = &j->decision;
  if (withhold_check_role(e) == DW_OK) return;
  *d = (struct position_decision){
      .kind = POSITION_REFUSE, .which = d->which, .code = DW_STALE, .lsn = j->has_withheld_data ? withhold_lsn(e) : 0};
  dw_fail_prefix(DW_STALE, "the upstream node reports");
  dw_error_copy(d->text, sizeof d->text);
}

/* Worker. */
static void locate_run(void *arg) {
  struct locate_job *j = arg;
  for (int attempt = 0; attempt < 4; attempt++) {
    j->rc = position_decide_wal(j->wal, &j->pos.oldest, &j->pos.tail, j->epochs, j->epoch_count, &j->cluster_id,
                                j->relay, j->lost, &j->hello, &j->decision);
    if (j->rc == DW_OK) go_around_damage(j);
    if (j->rc == DW_OK) begin_with_checkpoint(j);
    if (j->rc == DW_OK && j->decision.kind == POSITION_STREAM)
      j->rc = wal_cursor_open(j->wal, &j->decision.pos, &j->cursor);
    if (j->rc != DW_NOT_FOUND) break;
    struct wal_stat st; /* trimmed just now: decide again */
    wal_stat(j->wal, &st);
    j->pos.oldest = st.oldest;
    j->pos.tail = st.end;
  }
  if (j->rc) dw_error_copy(j->why, sizeof j->why);
  if (j->rc == DW_OK) check_erasures(j);
  j->has_withheld_data = j->rc == DW_OK && has_withheld_data(j);
  if (j->rc == DW_OK && j->decision.above) begin_above(j);
}

/* A fenced primary's log is not what others are measured by any more: what they have beyond it may be what its
 * successor acknowledged, or will find nowhere else. To stream from is all it is good for. */
static void leave_it_to_the_successor(struct position_decision *d) {
  if (d->kind != POSITION_TRUNCATE && d->kind != POSITION_BOOTSTRAP) return;
  char which = d->which;
  *d = (struct position_decision){.kind = POSITION_REFUSE, .which = which, .code = DW_STALE};
  snprintf(d->text, sizeof d->text,
           "the upstream node is a fenced primary (a newer epoch has superseded it); the follower must resume from the "
           "new primary (case %c)",
           which);
}

/* Before a copy of the store is made for it; what the copy really is decides in the end. */
static void refuse_an_older(struct node *n, const struct msg_hello *hello, dw_lsn applied,
                            struct position_decision *d) {
  if (d->kind != POSITION_BOOTSTRAP) return;
  if (shipper_reads(hello, engine_format(n->e), engine_features(n->e), applied) == DW_OK) return;
  char which = d->which;
  *d = (struct position_decision){.kind = POSITION_REFUSE, .which = which, .code = DW_UNSUPPORTED};
  dw_error_copy(d->text, sizeof d->text);
}

static void locate_done(void *arg) {
  struct locate_job *j = arg;
  struct peer *p = j->peer;
  struct node *n = p->n;
  p->jobs--;
  n->locates--;
  p->dirty = true;
  /* A primary's word may cut a log, a fenced one's not, and by now it may be a follower that nobody calls fenced. The
   * engine knows first, and tells both at one moment. */
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  bool other_role = j->relay != (pos.role == DW_FOLLOWER);
  if (!p->conn || n->serve_blocked || n->stopping || j->cuts != n->cuts || other_role) {
    wal_cursor_close(j->cursor);
    j->cursor = NULL;
    if (p->conn && j->rc == DW_OK)
      refuse(p, DW_STALE,
             other_role ? "the upstream node's role has changed; reconnect shortly"
                        : "the upstream node's log is being replaced; reconnect shortly");
    return;
  }
  close_cursor(p);
  p->cursor = j->cursor;
  j->cursor = NULL;
  if (j->rc == DW_OK) {
    if (pos.fenced) leave_it_to_the_successor(&j->decision);
    refuse_if_withheld(n->e, j);
    refuse_an_older(n, &j->hello, pos.applied.lsn, &j->decision);
    quorum_located(&n->quorum, p, &j->decision);
    if (j->decision.kind == POSITION_STREAM || j->decision.kind == POSITION_TRUNCATE) p->pin = j->decision.pos.lsn;
    if (j->decision.kind == POSITION_BOOTSTRAP) p->pin = UINT64_MAX; /* its checkpoint will say */
  }
  catch_up_limit_assign(p, node_now(n));
  shipper_located(p->ship, j->rc, &j->decision, j->why, node_now(n));
  n->acks_changed = n->pins_changed = n->report_urgent = true;
}

static int locate_start(struct peer *p, const struct msg_hello *hello) {
  struct node *n = p->n;
  struct locate_job *j = &p->locate;
  struct engine_identity id;
  free(j->epochs);
  *j = (struct locate_job){
      .peer = p, .hello = *hello, .wal = engine_wal(n->e), .relay = n->role == DW_FOLLOWER, .cuts = n->cuts};
  if (!j->wal) return dw_fail(DW_STALE, "the upstream node is a follower that has no data yet");
  engine_identity(n->e, &id);
  engine_positions(n->e, &j->pos);
  if (j->pos.applied.lsn >= j->pos.lost_lsn) j->lost = j->pos.lost_lsn; /* else a checkpoint would end before it */
  j->cluster_id = id.cluster_id;
  size_t cap = engine_epochs(n->e, NULL, 0) + 8;
  j->epochs = calloc(cap, sizeof *j->epochs);
  if (!j->epochs) return dw_fail_nomem(cap * sizeof *j->epochs);
  j->epoch_count = engine_epochs(n->e, j->epochs, cap);
  if (j->epoch_count > cap) j->epoch_count = cap;
  int rc = transport_work(n->t, locate_run, locate_done, j);
  if (rc == DW_OK) p->jobs++, n->locates++;
  return rc;
}

static unsigned admitted(const struct node *n, bool guests_only) {
  unsigned count = 0;
  for (const struct peer *p = n->peers; p; p = p->next) count += p->conn && p->admitted && (p->guest || !guests_only);
  return count;
}

static void note_listen_address(const struct peer *p, const struct msg_hello *hello) {
  struct msg_member m = hello->member;
  members_fill_host(m.listen, p->address);
  known_follower_listens(p->n->e, hello->node_id, member_label(&m));
}

static void on_locate(struct peer *p, const struct msg_hello *hello) {
  struct node *n = p->n;
  void *old = NULL;
  char why[MSG_TEXT_BYTES];
  int rc = DW_OK;
  if (n->serve_blocked)
    rc = dw_fail(DW_STALE, "the upstream node's log is being replaced; reconnect shortly");
  else if (withhold_refuses_followers(n->e))
    rc = dw_fail(DW_STALE, "the upstream node runs on a copy, and is searching its archive; reconnect shortly");
  else if (!p->admitted && admitted(n, false) >= NODE_MAX_FOLLOWERS)
    rc = dw_fail(DW_NO_SPACE, "the limit of %u connected followers has been reached", NODE_MAX_FOLLOWERS);
  else if (!p->admitted && p->guest && admitted(n, true) >= MAX_GUESTS)
    rc = dw_fail(DW_NO_SPACE,
                 "the limit of %u connected followers that use a client certificate instead of a node certificate has "
                 "been reached",
                 MAX_GUESTS);
  else if (hello->at.lsn < n->crowded)
    rc = dw_fail(
        DW_NO_SPACE,
        "the upstream node's disk is full, and its log after LSN %llu is about to be deleted; reconnect shortly",
        (unsigned long long)hello->at.lsn);
  if (rc == DW_OK) rc = quorum_admit(&n->quorum, p, hello, p->address, node_now(n), &old);
  if (rc == DW_OK) {
    quorum_guest(&n->quorum, p, p->guest);
    if (old) peer_close(old, DW_OK, "replaced by a newer connection from the same follower");
    engine_known_follower(n->e, hello->node_id, &hello->incarnation, p->address);
    if (!p->guest) note_listen_address(p, hello);
    residency_note_follower(p);
    formats_heard(n, hello->node_id, &hello->formats);
    erasures_note_node(n->e, hello->node_id, 0); /* its directory may be an older copy */
    if (!p->guest)
      role_watch_log_end(n, hello->node_id, &hello->tail,
                         hello->formats.features & NODE_MAY_LACK_WRITES ? LOG_END_OF_A_COPY : LOG_END_FINAL);
    p->admitted = n->members_changed = true;
    p->spoke = false;
    peer_identity_new_follower(n, p);
    ack_stats_begin(p, hello->node_id);
    p->pin = hello->at.lsn;
    n->pins_changed = n->report_urgent = true;
    rc = locate_start(p, hello);
  }
  if (rc == DW_OK) return;
  dw_error_copy(why, sizeof why);
  refuse(p, rc, why);
}

/* ---- the log --------------------------------------------------------------------------------- */

/* False: there may be more. */
static bool on_read_log(struct peer *p, size_t max) {
  struct wal_block *blocks[READ_BLOCKS];
  size_t count = 0, bytes = 0;
  char why[MSG_TEXT_BYTES] = "";
  int rc = p->cursor ? DW_OK : dw_fail(DW_CLOSED, "internal error: no log cursor is open for this follower");
  if (p->withheld) rc = DW_NOT_FOUND;
  while (rc == DW_OK && count < READ_BLOCKS && (count == 0 || bytes < max)) {
    rc = wal_cursor_next(p->cursor, UINT64_MAX, &blocks[count]);
    if (rc == DW_OK && block_changes_quorum(&blocks[count]->h) && removal_withholds(p, blocks[count])) {
      wal_block_unref(blocks[count]);
      p->withheld = true;
      rc = DW_NOT_FOUND; /* the log ends here for this follower */
    }
    if (rc == DW_OK) bytes += block_total_bytes(&blocks[count++]->h);
  }
  if (count && residency_refuse(p)) { /* after reading, because these blocks may have brought the rule */
    while (count) wal_block_unref(blocks[--count]);
    rc = DW_NOT_FOUND;
  }
  bool at_end = rc == DW_NOT_FOUND;
  if (at_end || count) rc = DW_OK; /* an error behind good blocks is met again by the next read */
  if (rc) dw_error_copy(why, sizeof why);
  bool live = p->cursor && wal_cursor_live(p->cursor);
  const uint64_t now = node_now(p->n);
  if (p->meter && count) ack_stats_sent(p->meter, block_last_lsn(&blocks[count - 1]->h), now);
  shipper_blocks(p->ship, rc, blocks, count, at_end, live, why, now);
  return at_end;
}

static void on_formats(struct peer *p) {
  const struct msg_hello *hello = shipper_hello(p->ship);
  if (p->admitted) formats_heard(p->n, hello->node_id, &hello->formats);
  if (p->admitted) erasures_note_node(p->n->e, hello->node_id, hello->formats.purged_lsn);
  p->n->members_changed = true;
}

static void on_probe(struct peer *p, const struct msg_probe *probe) {
  struct node *n = p->n;
  p->heard = (struct lag_probe){probe->mono_ns, probe->stall, probe->round_trip_ns};
  if (probe->wall_ns && !p->guest) engine_clock_heard(n->e, shipper_hello(p->ship)->node_id, probe->wall_ns, 0);
  if (n->follow) {
    follow_relay(n, p, probe);
  } else if (n->role == DW_PRIMARY) {
    struct engine_positions pos;
    if (!engine_lease_holds(n->e)) return;
    engine_positions(n->e, &pos);
    /* It confirms nothing; nor does one that was demoted just now, of which the loop has not heard yet. */
    if (pos.fenced || pos.role != DW_PRIMARY) return;
    const struct msg_clock clock = {n->members.self.node_id, n->env->ops->wall_ns(n->env), engine_log_time(n->e)};
    shipper_probe_answer(p->ship, probe, pos.strong_lsn, &clock, node_now(n));
    shipper_commit(p->ship, pos.commit_lsn, node_now(n)); /* who asked waits for it; else it is told when convenient */
  } /* a follower without a primary knows nobody's commit_lsn: unanswered, staleness grows */
}

static void on_marks(struct peer *p, const struct msg_ack *marks) {
  struct node *n = p->n;
  if (!p->spoke) peer_identity_new_follower(n, p); /* one that was new knows its cluster by now, and answers */
  p->spoke = true;
  const uint64_t now = node_now(n);
  if (p->meter) ack_stats_acked(p->meter, marks, now);
  if (quorum_marks(&n->quorum, p, marks, now)) n->acks_changed = true;
  n->report_changed = true;
  if (p->pin != UINT64_MAX && marks->durable > p->pin)
    p->pin = marks->durable; /* told to the engine at the next tick */
}

static void on_state(struct peer *p) {
  struct node *n = p->n;
  dw_peer_state state = shipper_state(p->ship);
  quorum_state(&n->quorum, p, state, node_now(n));
  n->acks_changed = n->report_urgent = true;
  if (state != DW_PEER_STREAMING || p->caught_up) return;
  p->caught_up = true; /* said once: a busy log makes it fall behind and come back all the time */
  engine_log(n->e, DW_LOG_INFO, "follower %s: has caught up", shipper_peer_name(p->ship));
}

/* ---- driving --------------------------------------------------------------------------------- */

static void peer_flush(struct peer *p) {
  struct iovec iov[OUT_IOVECS];
  while (p->conn && shipper_output_bytes(p->ship) && !link_writing(p->conn)) {
    const char *why = NULL;
    ssize_t sent = link_send(p->conn, iov, shipper_output(p->ship, iov, OUT_IOVECS), &why);
    if (sent < 0) shipper_eof(p->ship, why, node_now(p->n));
    if (sent <= 0) return;
    shipper_drained(p->ship, (size_t)sent, node_now(p->n));
  }
}

static void peer_do(struct peer *p, const struct ship_action *a) {
  struct node *n = p->n;
  switch (a->type) {
  case SHIP_LOCATE:
    if (!removal_refuse(p) && !residency_refuse(p)) on_locate(p, a->hello);
    break;
  case SHIP_FETCH:
    if (!removal_refuse(p) && !residency_refuse(p)) fetch_start(p, a->fetch);
    break;
  case SHIP_FENCE: fence_answer(p, a->fence); break;
  case SHIP_FENCE_HEARD:
    if (!p->guest && !removal_of_peer(p)) fence_heard(n, a->heard.epoch, a->heard.node_id);
    break;
  case SHIP_READ_LOG: (void)on_read_log(p, a->read.max_bytes); break;
  case SHIP_MAKE_CHECKPOINT: bootstrap_make(p, &a->make.resume, a->make.hashes); break;
  case SHIP_READ_CHUNK:
    if (!residency_refuse(p)) bootstrap_read(p, a);
    break;
  case SHIP_DROP_CHECKPOINT: bootstrap_installed(p); break;
  case SHIP_PROBE: on_probe(p, &a->probe); break;
  case SHIP_ANCHORS:
    if (p->admitted && !p->guest) anchors_received(p->n, a->anchors.encoded, a->anchors.count);
    break;
  case SHIP_FORMATS: on_formats(p); break;
  case SHIP_MARKS: on_marks(p, &a->marks); break;
  case SHIP_STATE: on_state(p); break;
  case SHIP_LOG: engine_log(n->e, a->log.level, "%s", a->log.text); break;
  case SHIP_CLOSE: peer_close(p, a->close.code, a->close.text); break;
  }
}

/* Packing for a few followers is cheap, for many it would take a core of its own: they share what there is. */
static uint64_t pack_rate(const struct node *n) {
  if (!engine_live_options(n->e)->zstd_level) return 0;
  return n->peer_count <= PACK_FREELY ? UINT64_MAX : PACK_BYTES_PER_S / n->peer_count;
}

static void peer_pump(struct peer *p) {
  struct ship_action a;
  p->dirty = false;
  shipper_pack_rate(p->ship, pack_rate(p->n));
  shipper_tick(p->ship, node_now(p->n));
  for (int step = 0; p->conn; step++) {
    peer_flush(p);
    if (step >= NODE_STEPS) { /* others first */
      p->dirty = true;
      transport_pump_again(p->n->t);
      break;
    }
    if (!shipper_next(p->ship, &a)) break;
    peer_do(p, &a);
    if (a.type == SHIP_READ_LOG && p->conn && shipper_packing(p->ship)) step += PACK_STEPS;
  }
  if (p->conn) link_read(p->conn, shipper_wants_input(p->ship));
}

uint64_t serve_pump(struct node *n, unsigned wake, uint64_t now_ns) {
  uint64_t next = UINT64_MAX;
  if (n->peers && (wake & (WAKE_GREW | WAKE_COMMIT))) {
    struct engine_positions pos;
    engine_positions(n->e, &pos);
    for (struct peer *p = n->peers; p; p = p->next) {
      if (!p->conn) continue;
      if (wake & WAKE_GREW) shipper_log_grew(p->ship, &pos.tail, now_ns);
      if (wake & WAKE_COMMIT) shipper_commit(p->ship, pos.commit_lsn, now_ns);
      p->dirty = true;
    }
  }
  for (struct peer *p = n->peers; p; p = p->next) {
    if (p->conn && p->make_waits) bootstrap_make(p, &p->make_id, p->make_hashes);
    /* Nothing is promised to a candidate that has given up meanwhile. */
    if (p->conn && p->fence_waits && shipper_state(p->ship) != DW_PEER_DISCONNECTED)
      fence_answer(p, shipper_fence(p->ship));
    if (p->conn && (p->dirty || shipper_next_tick(p->ship) <= now_ns)) peer_pump(p);
  }
  sweep(n);
  for (struct peer *p = n->peers; p; p = p->next) {
    if (!p->conn) continue;
    uint64_t at = shipper_next_tick(p->ship);
    if (at < next) next = at;
    if (p->dirty) transport_pump_again(n->t); /* somebody else's turn gave it something to do */
  }
  return next;
}

/* Live, and with nothing else to do. */
static bool ships_at_once(const struct peer *p) {
  return p->conn && !p->dirty && p->cursor && !p->jobs && !link_writing(p->conn) && !shipper_output_bytes(p->ship) &&
         shipper_state(p->ship) == DW_PEER_STREAMING;
}

/* False: something is left for the loop. */
static bool ship_one(struct peer *p, const struct engine_positions *pos, uint64_t now_ns) {
  struct iovec iov[OUT_IOVECS];
  struct ship_action a;
  shipper_log_grew(p->ship, &pos->tail, now_ns); /* first, so that the blocks' frame carries commit_lsn */
  shipper_commit(p->ship, pos->commit_lsn, now_ns);
  const bool all = !shipper_next_read(p->ship, &a) || on_read_log(p, a.read.max_bytes);
  p->dirty = true; /* whatever else this has led to waits for the loop's next turn */
  size_t sent = link_send_now(p->conn, iov, shipper_output(p->ship, iov, OUT_IOVECS));
  if (sent) shipper_drained(p->ship, sent, now_ns);
  return all && shipper_output_bytes(p->ship) == 0;
}

bool serve_ship(struct node *n) {
  if (!transport_turn(n->t)) return false;
  bool all = n->peer_count <= SHIP_PEERS && !n->serve_blocked && !n->stopping;
  for (const struct peer *p = n->peers; p && all; p = p->next) all = ships_at_once(p);
  if (all) {
    struct engine_positions pos;
    atomic_fetch_and(&n->wake, ~(unsigned)(WAKE_GREW | WAKE_COMMIT)); /* before the look */
    engine_positions(n->e, &pos);
    const uint64_t now = node_now(n);
    for (struct peer *p = n->peers; p; p = p->next) all &= ship_one(p, &pos, now);
    n->shipped = true;
  }
  transport_turn_end(n->t);
  return all;
}

void serve_pin_log(struct node *n) {
  dw_lsn pin = UINT64_MAX;
  n->pins_changed = false;
  for (const struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->pin < pin) pin = p->pin;
  for (const struct node_ckpt *c = n->ckpts; c; c = c->next)
    if (ckpt_out_pos(c->out).lsn < pin) pin = ckpt_out_pos(c->out).lsn;
  n->crowded = engine_pin_log(n->e, pin);
  for (struct peer *p = n->peers; p; p = p->next)
    if (p->conn && p->pin < n->crowded)
      peer_close(p, DW_NO_SPACE,
                 "the disk is full on this node, so the old log that the follower needs will be deleted; the follower "
                 "will get a checkpoint instead");
}
