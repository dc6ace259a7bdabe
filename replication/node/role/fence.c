/* Answers to a candidate (promotion.h), and what a node does when it hears of a newer epoch.
 *
 * The order is the whole point. The stream from the old primary ends first, so no acknowledgement leaves any more; then
 * what it brought is synced; then the promise is made durable; and only then is the log's end read for the answer. So
 * the answer covers everything that this node has ever acknowledged.
 */
#include <stdio.h>
#include <string.h>

#include "engine/role/history.h"
#include "replication/election/promotion.h"
#include "engine/encryption/encryption.h"
#include "replication/node/node.h"
#include "replication/node/role/role_watch.h"
#include "replication/node/role/take_over.h"
#include "replication/util/address.h"
#include "wal/base/status.h"

#define FENCE_REST_NS 60000000000ull /* for one promise to become durable */

typedef unsigned long long ull;

/* A copy that ran as the primary has only a gap to show for it. That gap does not help a candidate whose log lacks it.
 * Once a later term has begun, an election has already taken it into account. */
static bool has_gap_unknown_to(struct node *n, const struct msg_fence *ask, const struct wal_pos *tail) {
  const dw_history h = history_get(n->e);
  if (ask->what == FENCE_BEGUN || h.gap != DW_GAP_COPY || epoch_term(h.gap_epoch) != epoch_term(tail->epoch))
    return false;
  return ask->durable.epoch < h.gap_epoch || !engine_epoch_hash(n->e, ask->durable.epoch);
}

static void fill(struct node *n, const struct msg_fence *ask, struct msg_fenced *m) {
  struct engine_positions pos;
  struct engine_promise promise;
  engine_positions(n->e, &pos);
  engine_promised(n->e, &promise);
  m->role = (uint8_t)pos.role;
  m->fenced = pos.fenced;
  m->has_data = pos.tail.epoch != 0 && !pos.lacks;
  m->priority = promote_priority(n);
  m->promised_epoch = promise.epoch;
  m->promised_node = promise.node_id;
  m->durable = pos.tail; /* of a primary perhaps a little more than that: then it has more, which is the safe side */
  m->commit_lsn = pos.commit_lsn;
  m->applied_lsn = pos.applied.lsn;
  m->staleness_ms = pos.staleness_ms;
  m->formats = n->members.self.formats;
  if (encryption_log_key(n->e)) m->formats.features |= NODE_LOG_ENCRYPTED; /* the copy above can be a tick old */
  m->formats.features &= ~NODE_MAY_LACK_WRITES;
  if (history_may_lack_writes(n->e) || has_gap_unknown_to(n, ask, &pos.tail))
    m->formats.features |= NODE_MAY_LACK_WRITES;
  snprintf(m->primary, sizeof m->primary, "%s", pos.role == DW_PRIMARY ? n->members.self.client : n->primary);
}

/* The promise that the receiver goes by is the durable one. */
static void fence_as_promised(struct node *n) {
  struct engine_promise promise;
  engine_promised(n->e, &promise);
  if (n->follow) follow_fence(n, promise.epoch, promise.node_id);
}

/* We are fenced now. If it is by the one that we pause for, this epoch of its is the end of the handover; what becomes
 * of a later one, after this has failed, is no matter of ours any more. */
static void handed_over(struct node *n, uint64_t epoch, uint64_t node_id) {
  if (n->hands_over_to != node_id || node_now(n) >= n->hands_over_until_ns) return;
  n->hands_over_to = 0;
  n->handed_over_epoch = epoch;
}

/* An older copy of a primary was put back, perhaps, and both histories went on: LSNs do not tell then who has more. */
static bool another_epoch(struct node *n, const struct msg_fence *ask, const struct wal_pos *tail) {
  uint64_t ours = ask->durable.epoch == tail->epoch ? engine_epoch_hash(n->e, tail->epoch) : 0;
  return ours && ask->epoch_hash && ours != ask->epoch_hash;
}

/* begun: the epoch has begun already, so whether the candidate should have got it is no question any more. */
static int promise(struct node *n, const struct msg_fence *ask, bool begun, const char *address) {
  const uint64_t epoch = ask->epoch, node_id = ask->node_id;
  struct engine_promise now;
  struct engine_positions pos;
  engine_promised(n->e, &now);
  engine_positions(n->e, &pos);
  if (n->stopping) return dw_fail(DW_CLOSED, "the voting node is shutting down");
  if (pos.tail.epoch == 0) return dw_fail(DW_STALE, "the voting node has no data yet");
  if (n->serve_blocked) return dw_fail(DW_STALE, "the voting node's log is being truncated or replaced");
  if (!begun && !ask->force && pos.lacks)
    return dw_fail(DW_STALE, "the voting node cannot vote until it has received the commits that it dropped when it "
                             "installed a checkpoint older than its own log");
  /* Who lacks something of ours can't win with our promise: then nothing is disturbed for it. */
  if (!begun && !ask->force && promotion_has_more(&pos.tail, &ask->durable))
    return dw_fail(DW_STALE,
                   "the voting node is ahead, at LSN %llu (epoch %llu); the candidate is at LSN %llu (epoch %llu)",
                   (ull)pos.tail.lsn, (ull)pos.tail.epoch, (ull)ask->durable.lsn, (ull)ask->durable.epoch);
  if (!begun && !ask->force && another_epoch(n, ask, &pos.tail))
    return dw_fail(
        DW_DIVERGED,
        "the voting node has another history for epoch %llu than the candidate: their logs have diverged, perhaps "
        "because an old copy of a data directory was put back; only a forced promotion can override this refusal",
        (ull)pos.tail.epoch);
  uint64_t known = now.epoch > pos.tail.epoch ? now.epoch : pos.tail.epoch;
  bool would = epoch > pos.tail.epoch && (epoch > now.epoch || (epoch == now.epoch && node_id == now.node_id)) &&
               epoch_plausible(epoch, known);
  if (would && !promote_yield(n, epoch, node_id)) return dw_fail(DW_LOCKED, "the voting node is being promoted itself");
  int rc = DW_OK;
  if (would && n->follow) follow_fence(n, epoch, node_id);
  if (would && n->role == DW_FOLLOWER) rc = engine_replica_sync(n->e, NULL);
  if (rc == DW_OK) rc = engine_promise(n->e, epoch, node_id, address);
  if (rc) {
    const struct dw_message why = dw_error_keep();
    fence_as_promised(n);
    return dw_fail_again(rc, &why);
  }
  if (!begun && !ask->force) handed_over(n, epoch, node_id);
  if (epoch != now.epoch) /* FENCE_BEGUN repeats the promise */
    engine_log(n->e, ask->force ? DW_LOG_WARN : DW_LOG_INFO,
               "promised epoch %llu to node %s (%s), a vote for its promotion; this node no longer accepts writes from "
               "older epochs",
               (ull)epoch, node_label(n, node_id).text, address);
  n->report_urgent = true;
  return DW_OK;
}

static bool has_promised_another(struct node *n, const struct msg_fence *ask) {
  struct engine_positions pos;
  struct engine_promise promise;
  engine_positions(n->e, &pos);
  engine_promised(n->e, &promise);
  return pos.fenced && promise.node_id != ask->node_id;
}

/* In a switchover the primary promises only when it has answered every logged write and has no more than the candidate.
 * Nothing may be logged between that check and the fence, so the pause is extended while the promise is written to
 * disk. A forced promotion skips all this. */
static int promise_at_rest(struct peer *p, const struct msg_fence *ask, const char *address, bool *writing) {
  struct node *n = p->n;
  bool pauses = n->role == DW_PRIMARY && p->asked_pause && !ask->force, other;
  /* Two candidates may have asked for a pause. With a promise each, both would win, and the second would replace the
   * first after that one has acknowledged writes. */
  if (pauses && has_promised_another(n, ask)) {
    p->asked_pause = false;
    return dw_fail(DW_FENCED, "it is already handing over to another node");
  }
  if (pauses) {
    n->hands_over_to = ask->node_id; /* another candidate may have asked for a pause since */
    n->hands_over_until_ns = node_now(n) + FENCE_REST_NS;
    engine_pause(n->e, n->hands_over_until_ns, writing);
  }
  int rc = *writing ? dw_fail(DW_STALE, "the primary cannot hand over yet: it still has writes in progress")
                    : promise(n, ask, false, address);
  if (!rc) p->asked_pause = false; /* a pause is for one epoch */
  if (!rc || !pauses) return rc;
  const struct dw_message why = dw_error_keep();
  n->hands_over_until_ns = node_now(n) + FENCE_PAUSE_MS * 1000000ull;
  engine_pause(n->e, n->hands_over_until_ns, &other);
  return dw_fail_again(rc, &why);
}

/* Where the candidate can be reached: as it says, or at that port where its question came from. */
static void reach(const struct peer *p, const char *said, char out[DW_ADDRESS_BYTES]) {
  struct address a, from;
  out[0] = '\0';
  if (!said[0] || address_parse(said, &a)) return;
  if (!a.host[0] && address_parse(p->address, &from) == 0) memcpy(a.host, from.host, sizeof a.host);
  (void)address_join(&a, out, DW_ADDRESS_BYTES);
}

/* Uses the candidate's configured address. Its certificate need not name the address that it listens on or connects
 * from, and that address is unreachable if a port is forwarded between sites. */
static void reach_as_named(const struct node *n, uint64_t node_id, char out[DW_ADDRESS_BYTES]) {
  for (size_t i = 0; out[0] && i < n->ids.count; i++)
    if (n->ids.at[i].known && n->ids.at[i].node_id == node_id) memcpy(out, n->ids.at[i].address, DW_ADDRESS_BYTES);
}

static int begun(struct peer *p, const struct msg_fence *ask, const char *address) {
  struct node *n = p->n;
  struct engine_promise now;
  struct engine_positions pos;
  engine_promised(n->e, &now);
  engine_positions(n->e, &pos);
  bool own = n->role == DW_PRIMARY && ask->epoch == pos.tail.epoch; /* whoever else says that he has begun it lies */
  if (ask->epoch < now.epoch || ask->epoch < pos.tail.epoch || own)
    return dw_fail(DW_FENCED, "the candidate's epoch is outdated: the voting node already knows of epoch %llu",
                   (ull)(now.epoch > pos.tail.epoch ? now.epoch : pos.tail.epoch));
  int rc = ask->epoch > pos.tail.epoch ? promise(n, ask, true, address) : DW_OK;
  /* An old primary whose log may hold more waits to be told (dw_follow, dw_rejoin), unless it is to rejoin by itself;
   * one that handed over has nothing more. */
  bool follows = n->role == DW_FOLLOWER || ask->epoch == n->handed_over_epoch || n->opt->auto_rejoin;
  /* The new primary tells its peers only once, so its message waits for the end of another role change. */
  if (rc == DW_OK && address[0] && !engine_removed(n->e))
    p->fence_waits = follows ? !change_role_follow_told(n, address) : n->role_change.step != ROLE_IDLE;
  return rc;
}

/* Who is fenced already, or no primary, hands nothing over: nobody can tell what it has logged since. */
static void pause_for(struct peer *p, uint64_t node_id, bool *writing) {
  struct node *n = p->n;
  struct engine_positions pos;
  uint64_t until = node_now(n) + FENCE_PAUSE_MS * 1000000ull;
  engine_pause(n->e, until, writing);
  engine_positions(n->e, &pos);
  if (pos.role != DW_PRIMARY || pos.fenced) return;
  p->asked_pause = true;
  n->hands_over_to = node_id;
  n->hands_over_until_ns = until;
}

void fence_answer(struct peer *p, const struct msg_fence *ask) {
  struct node *n = p->n;
  if (removal_refuse(p)) return;
  p->fence_waits = (ask->what == FENCE_PROMISE || ask->what == FENCE_BEGUN) && follow_cutting(n); /* not for long */
  if (p->fence_waits) return;
  struct msg_fenced m = {.verdict = FENCE_TOLD};
  p->fence_waits = ask->take_over_ms && !take_over_answer(p, ask, &m);
  if (p->fence_waits) return;
  formats_heard(n, ask->node_id, &ask->formats);
  role_watch_log_end(n, ask->node_id, &ask->durable, LOG_END_MAY_GROW);
  char address[DW_ADDRESS_BYTES];
  reach(p, ask->address, address);
  if (n->trust || n->membership.record) reach_as_named(n, ask->node_id, address);
  if (ask->what == FENCE_PAUSE) {
    pause_for(p, ask->node_id, &m.writing);
  } else if (ask->what != FENCE_ASK) {
    int rc = ask->what == FENCE_PROMISE ? promise_at_rest(p, ask, address, &m.writing) : begun(p, ask, address);
    if (p->fence_waits) return;
    m.verdict = rc ? FENCE_REFUSED : FENCE_PROMISED;
    if (rc) dw_error_copy(m.text, MSG_TEXT_BYTES);
    /* In a switchover the candidate asks again until the paused primary has finished its writes. */
    const bool retries = rc == DW_STALE && p->asked_pause;
    if (rc)
      engine_log(n->e, retries ? DW_LOG_INFO : DW_LOG_WARN,
                 "%s the request of node %s (%s) to be accepted as primary of epoch %llu: %s",
                 retries ? "postponed" : "refused", node_label(n, ask->node_id).text, address[0] ? address : p->address,
                 (ull)ask->epoch, m.text);
  }
  fill(n, ask, &m);
  shipper_fence_answer(p->ship, &m, node_now(n));
  p->dirty = true;
}

void fence_heard(struct node *n, uint64_t epoch, uint64_t node_id) {
  struct engine_positions pos;
  engine_positions(n->e, &pos);
  if (n->role != DW_PRIMARY || epoch <= pos.epoch) return; /* a relay is no primary */
  if (removal_committed(n, node_id, NULL)) {
    const char *why = "it can replicate again after the next promotion or switchover";
    if (!log_dedup_is_repeat(&n->warned, node_id, why, node_now(n)))
      engine_log(n->e, DW_LOG_WARN, "a follower has promised epoch %llu to the removed node %llu; %s", (ull)epoch,
                 (ull)node_id, why);
    return;
  }
  int rc = engine_promise(n->e, epoch, node_id, "");
  if (rc == DW_OK) return;
  char why[300];
  dw_error_copy(why, sizeof why);
  if (rc == DW_INVALID) { /* nobody can have promised that */
    engine_log(n->e, DW_LOG_WARN,
               "ignoring a follower's report that it has voted for another primary in a newer epoch: %s", why);
    return;
  }
  engine_log(n->e, DW_LOG_ERROR,
             "a follower has promised epoch %llu to node %s (voted for its promotion), so this primary stops accepting "
             "writes; saving the new epoch to disk failed: %s",
             (ull)epoch, node_label(n, node_id).text, why);
  engine_cease(n->e); /* what it can't note it knows all the same */
}
