/* Looking for the primary: the driver of lookout.h, and what follows from what it finds.
 *
 *   a follower that lost its primary     follows the new one
 *   a primary that is not the newest     promises the new epoch to its node, so that it is fenced, also after a
 * restart; with auto_rejoin it follows
 *
 * Connections last for one question.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/election/lookout.h"
#include "replication/election/promotion.h"
#include "replication/net/dns_cache.h"
#include "replication/node/node.h"
#include "replication/node/role/asker.h"
#include "replication/node/role/change_role.h"
#include "wal/base/status.h"

typedef unsigned long long ull;

struct look {
  struct node *n;
  struct lookout l;
  uint64_t lost_ns;         /* since when nothing confirms the data; 0: something does */
  uint64_t search_until_ns; /* look_longest_log wants the peers to be asked until then */
  uint64_t prefetch_ns;     /* when to resolve the peers' names again */
  size_t count;
  struct asker peer[LOOKOUT_PEERS];
  struct wal_pos
      log_end[LOOKOUT_PEERS]; /* from each peer's last answer; zero if it is unreachable or a running primary */
};

/* ---- peers -------------------------------------------------------------------------------------- */

/* Whoever is the primary is to be named to clients also by one that it has fenced, and that follows nobody. */
static void answered(struct look *k, size_t i, const struct msg_fenced *m) {
  lookout_answer(&k->l, i, m);
  if (!k->l.peer[i].primary) return;
  members_met_primary(&k->n->members, m->node_id, m->primary, k->peer[i].address);
  k->n->members_changed = true;
}

/* One connection for both questions: who is the primary, and who is it that answers there? */
static void peer_pump(struct look *k, size_t i, uint64_t now_ns) {
  struct asker *a = &k->peer[i];
  struct node *n = k->n;
  bool looks = lookout_wants(&k->l, i);
  if (looks) lookout_asked(&k->l, i);
  if (!a->dialled && (looks || peer_ids_wants(&n->ids, i, now_ns))) {
    peer_ids_asked(&n->ids, i, now_ns);
    asker_dial(a);
  }
  enum asker_state state = asker_pump(a);
  if (state == ASKER_IDLE) {
    struct engine_positions pos;
    engine_positions(n->e, &pos);
    asker_ask(a, &(struct msg_fence){.what = FENCE_ASK, .durable = pos.tail});
    return;
  }
  if (state == ASKER_ANSWERED) {
    const struct msg_fenced *m = asker_take(a);
    k->log_end[i] = m->has_data && (m->role != DW_PRIMARY || m->fenced) ? m->durable : (struct wal_pos){0};
    peer_identity_answered(n, i, m);
    if (k->l.asking) answered(k, i, m);
  } else if (state == ASKER_FAILED || peer_ids_late(&n->ids, i, now_ns)) {
    k->log_end[i] = (struct wal_pos){0};
    peer_identity_failed(n, i, asker_refuser(a));
    if (k->l.asking) lookout_unreachable(&k->l, i);
  } else {
    return;
  }
  asker_drop(a);
  transport_pump_again(n->t);
}

/* ---- life --------------------------------------------------------------------------------------- */

int look_create(struct node *n) {
  look_stop(n);
  look_destroy(n);
  peer_identity_reset(n);
  if (!n->opt->peers && !n->membership.record) return DW_OK;
  struct look *k = calloc(1, sizeof *k);
  if (!k) return dw_fail_nomem(sizeof *k);
  k->n = n;
  n->look = k;
  k->count = asker_peers(n, k->peer, LOOKOUT_PEERS);
  lookout_init(&k->l, k->count, n->opt->peer_timeout_ms * 1000000ull, node_now(n));
  return peer_identity_setup(n, k->peer, k->count);
}

void look_stop(struct node *n) {
  if (!n->look) return;
  for (size_t i = 0; i < n->look->count; i++) asker_drop(&n->look->peer[i]);
}

void look_destroy(struct node *n) {
  if (!n->look) return;
  free(n->look);
  n->look = NULL;
}

/* ---- driving ------------------------------------------------------------------------------------ */

/* Nothing confirms what a follower has. While a checkpoint is on its way nothing can. */
static bool lost(struct look *k, uint64_t now_ns) {
  struct node *n = k->n;
  uint64_t fresh = n->follow ? follow_fresh_as_of(n) : UINT64_MAX, limit = n->opt->peer_timeout_ms * 1000000ull;
  if (n->role == DW_FOLLOWER && !n->follow && !n->primary[0]) return !n->alone;
  bool doubt = n->role == DW_FOLLOWER && n->follow && !follow_bootstrapping(n) &&
               (fresh == UINT64_MAX || now_ns > fresh + limit);
  if (!doubt)
    k->lost_ns = 0;
  else if (!k->lost_ns)
    k->lost_ns = now_ns;
  /* A confirmation that old has waited long enough; one that there never was is given as much time. */
  return doubt && (fresh != UINT64_MAX || now_ns - k->lost_ns >= limit);
}

/* The primary that it has gone over to is a follower by now: the data still come, but its acks count for nobody. */
static bool left_behind(const struct node *n) {
  return n->moved && n->follow && follow_relayed(n);
}

static void found(struct look *k, size_t i) {
  const struct asker *p = &k->peer[i];
  struct node *n = k->n;
  const struct lookout_peer *seen = &k->l.peer[i];
  struct engine_promise promise;
  engine_promised(n->e, &promise);
  if (n->role == DW_PRIMARY && (promise.epoch < seen->epoch || !promise.primary[0])) {
    int rc = engine_promise(n->e, seen->epoch, seen->node_id, p->address);
    if (rc) {
      char why[300];
      dw_error_copy(why, sizeof why);
      engine_log(n->e, DW_LOG_ERROR,
                 "%s (node %llu) is the primary of epoch %llu, so this node stops accepting writes; saving that epoch "
                 "to disk failed: %s",
                 p->address, (ull)seen->node_id, (ull)seen->epoch, why);
      engine_cease(n->e);
      return;
    }
    n->report_urgent = true;
  }
  /* As when the news of it comes (fence.c): who handed over to this epoch has nothing that it lacks. */
  if (n->role == DW_PRIMARY && !n->opt->auto_rejoin && seen->epoch != n->handed_over_epoch) return;
  if (follow_is_of(n, p->address)) return;
  engine_log(n->e, DW_LOG_INFO, "found the primary of epoch %llu: node %s (%s)", (ull)seen->epoch,
             node_label(n, seen->node_id).text, p->address);
  (void)change_role_follow_told(n, p->address); /* if another change is under way: in the next round */
}

bool look_asked_all(const struct node *n) {
  return !n->look || !n->look->count || (n->look->l.end_ns && !n->look->l.asking);
}

bool look_longest_log(struct node *n, char address[DW_ADDRESS_BYTES]) {
  struct look *k = n->look;
  struct engine_positions own;
  if (!k || n->role != DW_FOLLOWER) return false;
  k->search_until_ns = node_now(n) + k->l.timeout_ns;
  engine_positions(n->e, &own);
  const struct wal_pos *longest = &own.tail;
  for (size_t i = 0; i < k->count; i++) {
    if (!promotion_has_more(&k->log_end[i], longest)) continue;
    longest = &k->log_end[i];
    snprintf(address, DW_ADDRESS_BYTES, "%.*s", DW_ADDRESS_BYTES - 1, k->peer[i].address);
  }
  return longest != &own.tail;
}

/* A follower has no connection to most of its peers, but must reach them to be promoted. */
static void prefetch_peers(struct look *k, uint64_t now_ns) {
  if (now_ns < k->prefetch_ns) return;
  k->prefetch_ns = now_ns + DNS_PREFETCH_MS * 1000000ull;
  for (size_t i = 0; i < k->count; i++) transport_prefetch(k->peer[i].address);
}

uint64_t look_pump(struct node *n, uint64_t now_ns) {
  struct look *k = n->look;
  struct engine_positions pos;
  struct engine_promise promise;
  size_t which;
  if (!k || n->stopping || engine_removed(n->e)) return UINT64_MAX;
  prefetch_peers(k, now_ns);
  engine_positions(n->e, &pos);
  if (pos.tail.epoch == 0) return UINT64_MAX; /* of no cluster yet */
  engine_promised(n->e, &promise);
  struct lookout_self self = {.role = (dw_role)n->role,
                              .fenced = pos.fenced,
                              .lost = lost(k, now_ns) || left_behind(n) || now_ns < k->search_until_ns,
                              .epoch = pos.tail.epoch,
                              .promised_epoch = promise.epoch};
  if (lookout_tick(&k->l, &self, now_ns, &which)) found(k, which);
  for (size_t i = 0; i < k->count; i++) peer_pump(k, i, now_ns);
  uint64_t next = peer_ids_next(&n->ids), round = lookout_next_tick(&k->l);
  return next < round ? next : round;
}
