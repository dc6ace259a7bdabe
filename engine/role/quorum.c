/* See quorum.h. */
#include "engine/role/quorum.h"

#include <stdio.h>
#include <string.h>

#include "engine/commit/commit_gate_run.h"
#include "engine/commit/pipeline.h"
#include "engine/core/internal.h"
#include "engine/encryption/encryption.h"
#include "engine/role/lease_end.h"
#include "wal/base/status.h"

static void announce(dw_engine *e) {
  if (e->rops && e->rops->membership_changed) e->rops->membership_changed(e->rctx);
}

void engine_quorum_announce(dw_engine *e) {
  engine_lock(e);
  announce(e);
  engine_unlock(e);
}

void quorum_set(dw_engine *e, const struct quorum *q) {
  struct quorum_state *state = &e->quorum;
  if (!q && !state->set) return;
  state->set = q;
  atomic_store(&state->voters, q ? q->voters : 0);
  atomic_store(&state->acks, q ? q->acks : e->opt.acks);
  atomic_store(&state->priority, q && q->has_priority ? q->priority + 1ull : 0);
  atomic_fetch_add(&state->changes, 1);
  announce(e);
}

/* ---- the quorum or the options ---------------------------------------------------------------- */

uint64_t engine_quorum_changes(dw_engine *e) {
  return atomic_load(&e->quorum.changes);
}

uint32_t engine_voters(const dw_engine *e) {
  return atomic_load(&e->quorum.voters);
}

bool engine_clustered(const dw_engine *e) {
  return e->opt.peers || engine_voters(e);
}

bool engine_has_peers(const dw_engine *e) {
  const uint32_t voters = engine_voters(e);
  return voters ? voters > 1 : e->opt.peers != NULL;
}

uint32_t engine_default_acks(const dw_engine *e) {
  return atomic_load(&e->quorum.acks);
}

uint32_t engine_priority(const dw_engine *e) {
  if (atomic_load(&e->quorum.removed) || encryption_locked_out(e)) return 0;
  const uint64_t priority = atomic_load(&e->quorum.priority);
  return priority ? (uint32_t)(priority - 1) : e->tuned.priority;
}

const char *quorum_region(const dw_engine *e) {
  return e->quorum.set && e->quorum.set->region ? e->quorum.set->region : e->opt.region;
}

struct block_source quorum_block_source(dw_engine *e) {
  struct block_source source = e->source ? *e->source : (struct block_source){0};
  char text[DW_MAX_MEMBERS][DW_ADDRESS_BYTES];
  const char *addresses[DW_MAX_MEMBERS];
  size_t n = 0;
  if (!source.set_members || !engine_voters(e)) return source;
  engine_lock(e);
  const struct quorum *q = e->quorum.set;
  for (size_t i = 0; q && i < q->peer_count && n < DW_MAX_MEMBERS; i++) {
    if (!q->peers[i].node_id || q->peers[i].node_id == e->node.node_id) continue;
    snprintf(text[n], sizeof text[n], "%s", q->peers[i].address);
    addresses[n] = text[n];
    n++;
  }
  engine_unlock(e);
  source.count = source.set_members(source.ctx, addresses, n);
  return source;
}

int quorum_peer_addresses(dw_engine *e, struct buf *out) {
  int rc = DW_OK;
  if (!engine_voters(e)) return DW_OK;
  engine_lock(e);
  const struct quorum *q = e->quorum.set;
  for (size_t i = 0; q && rc == DW_OK && i < q->peer_count; i++) {
    rc = buf_append(out, q->peers[i].address, strlen(q->peers[i].address));
    if (rc == DW_OK) rc = buf_append(out, ",", 1);
  }
  if (q && rc == DW_OK) rc = buf_append(out, "", 1);
  engine_unlock(e);
  return rc;
}

/* ---- writes ----------------------------------------------------------------------------------- */

int quorum_check_write(dw_engine *e, struct write_request *r) {
  const uint32_t acks = engine_default_acks(e), voters = engine_voters(e);
  if (r->need.default_acks && r->need.acks) r->need.acks = (uint16_t)acks;
  /* A copy counts for its region only when it is on disk. The primary's sync overlaps with the round trip. */
  if (r->need.acks && (r->need.regions || e->quorum.set->needs_regions || e->gate.marks.regions.required)) {
    if (r->need.ack == DW_ACK_RECEIVED) r->need.ack = DW_ACK_DURABLE;
    if (r->need.mode == DW_SYNC) r->need.durability = DW_DURABILITY_DISK;
  }
  /* Such a write could never commit, and would block the log. Any follower counts while voters <= acks. */
  if (r->need.mode != DW_SYNC || r->need.acks < voters || voters <= acks) return DW_OK;
  return dw_fail(DW_NOT_ENOUGH_FOLLOWERS,
                 "nothing was written: the write requires %u followers, but the cluster has only %u that vote",
                 r->need.acks, voters - 1);
}

bool quorum_is_newer(const dw_engine *e, dw_lsn lsn) {
  return e->quorum.set && lsn < e->quorum.set->lsn;
}

uint32_t quorum_acks_at(const dw_engine *e, dw_lsn lsn) {
  return quorum_is_newer(e, lsn) ? e->quorum.set->old_acks : engine_default_acks(e);
}

bool quorum_gates(const dw_engine *e, const struct block_header *h) {
  return block_changes_quorum(h) && quorum_is_newer(e, h->first_lsn - 1); /* else it is of another cluster */
}

/* The most acknowledgements that a write before a forced record may still wait for. */
static uint16_t forced_acks(const struct quorum *forced, bool from_default) {
  const uint32_t followers = forced->voters - 1;
  return (uint16_t)(from_default && forced->acks < followers ? forced->acks : followers);
}

static void release(dw_engine *e, const struct quorum *forced, dw_lsn upto) {
  commit_force_membership(e, upto, forced_acks(forced, true), forced_acks(forced, false));
}

void quorum_release_forced(dw_engine *e) {
  const struct quorum *q = e->quorum.set;
  if (q && q->forced) release(e, q, q->lsn);
}

/* An OK would tell these writers that their followers have the write. */
REQUIRES_MU static void fail_overridden_writes(dw_engine *e, const struct quorum *forced, struct request_list *done) {
  for (struct write_request *r = e->writers.pending.head, *next; r; r = next) {
    next = r->next;
    const bool overridden =
        r->need.acks > forced_acks(forced, r->need.from_default) || (r->need.acks && e->gate.marks.regions.required);
    if (r->need.mode != DW_SYNC || r->lsn <= e->gate.commit || !overridden) continue;
    request_list_remove(&e->writers.pending, r);
    dw_fail(DW_TIMEOUT,
            "the write is in doubt (logged at LSN %llu, may still commit): a forced membership change ended its wait "
            "for %u followers",
            (unsigned long long)r->lsn, r->need.acks);
    pipeline_finish(e, r, DW_TIMEOUT, done);
  }
}

void quorum_logged(dw_engine *e, struct request_list *done) {
  if (e->quorum.set && e->quorum.set->forced) fail_overridden_writes(e, e->quorum.set, done);
  quorum_release_forced(e);
}

void engine_quorum_override(dw_engine *e, uint32_t voters, uint32_t acks) {
  const struct quorum forced = {.voters = voters, .acks = acks};
  struct request_list done;
  request_list_init(&done);
  engine_lock(e);
  /* A primary without a lease commits only what followers acknowledge. */
  if (is_primary(e) && !e->tenure.fenced && !e->tenure.restrict_acks && !lease_writes_over(e)) {
    fail_overridden_writes(e, &forced, &done);
    release(e, &forced, e->gate.written);
    pipeline_advance(e);
    pipeline_kick(e);
    pipeline_moved(e);
  }
  engine_unlock(e);
  pipeline_wake(&done);
}
