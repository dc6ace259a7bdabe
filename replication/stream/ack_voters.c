/* See ack_voters.h. */
#include "replication/stream/ack_voters.h"

#include <string.h>

static struct quorum_follower *find(const struct ack_quorum *q, uint64_t node_id, const struct hash128 *incarnation) {
  for (size_t i = 0; i < q->count; i++) {
    struct quorum_follower *f = &q->followers[i];
    if (f->node_id == node_id && hash128_eq(&f->incarnation, incarnation) && !f->guest) return f;
  }
  return NULL;
}

bool quorum_replaced(const struct ack_quorum *q, const struct peer_ids *ids, size_t i) {
  const struct voters *v = &ids->voters;
  const struct peer_id *answer = &ids->at[i];
  const struct quorum_follower *recorded = find(q, v->other[i].node_id, &v->other[i].incarnation);
  if (!answer->known || answer->node_id == v->self_id || (recorded && recorded->conn)) return false;
  for (size_t k = 0; k < v->count; k++) /* the node there must not be this voter or another one of its sets */
    if (v->other[k].sets & v->other[i].sets && v->other[k].node_id == answer->node_id &&
        hash128_eq(&v->other[k].incarnation, &answer->incarnation))
      return false;
  return v->other[i].sets != 0;
}

/* Returns the follower whose acknowledgements count for the member at address i, or NULL. */
static struct quorum_follower *follower_for(const struct ack_quorum *q, const struct peer_ids *ids, size_t i) {
  const struct voter *member = &ids->voters.other[i];
  const struct peer_id *answer = &ids->at[i];
  if (member->sets && !quorum_replaced(q, ids, i)) return find(q, member->node_id, &member->incarnation);
  return answer->known ? find(q, answer->node_id, &answer->incarnation) : NULL;
}

static bool is_leaving(const struct voter *v) {
  return v->sets == 1u << VOTERS_OLD;
}

/* Returns true if a pending record does not wait for the old voter at address i. */
static bool is_excused(const struct ack_quorum *q, const struct peer_ids *ids, size_t i) {
  const struct voters *v = &ids->voters;
  if (!(v->other[i].sets & 1u << VOTERS_OLD)) return false;
  return quorum_replaced(q, ids, i) || (v->set[VOTERS_OLD].mode == DW_ASYNC && is_leaving(&v->other[i]));
}

/* Returns true if this node has replaced the old voter at address i. It was promoted before that record committed. */
static bool replaced_by_self(const struct peer_ids *ids, size_t i) {
  const struct voters *v = &ids->voters;
  const struct peer_id *answer = &ids->at[i];
  const bool recorded =
      answer->node_id == v->other[i].node_id && hash128_eq(&answer->incarnation, &v->other[i].incarnation);
  return is_leaving(&v->other[i]) && !v->set[VOTERS_OLD].self && answer->known && answer->node_id == v->self_id &&
         !recorded;
}

bool quorum_assign_voters(struct ack_quorum *q, const struct peer_ids *ids) {
  const struct voters *v = &ids->voters;
  if (!q->sets && !v->sets) return false;
  uint8_t before[QUORUM_MAX + QUORUM_ABSENT + 1] = {0};
  const uint32_t excused = q->excused;
  bool old_self = v->set[VOTERS_OLD].self;
  for (size_t k = 0; k < q->count; k++) {
    struct quorum_follower *f = &q->followers[k];
    before[k] = f->sets;
    f->sets = 0;
    f->learner = f->stands_in = false;
  }
  q->excused = 0;
  for (size_t i = 0; i < v->count; i++) {
    if (replaced_by_self(ids, i)) {
      old_self = true;
      continue;
    }
    struct quorum_follower *f = follower_for(q, ids, i);
    const bool skip = is_excused(q, ids, i);
    q->excused += skip;
    if (!f) continue;
    f->sets |= v->other[i].sets;
    f->learner |= !v->other[i].sets;
    f->stands_in |= skip;
  }
  bool changed = q->sets != v->sets || q->pending_lsn != v->pending_lsn || q->excused != excused ||
                 q->set[VOTERS_OLD].self != old_self;
  for (size_t k = 0; k < q->count; k++) changed |= before[k] != q->followers[k].sets;
  q->sets = v->sets;
  memcpy(q->set, v->set, sizeof q->set);
  q->set[VOTERS_OLD].self = old_self;
  q->pending_lsn = v->pending_lsn;
  return changed;
}

enum ack_standing quorum_member_standing(const struct quorum_follower *f, enum ack_standing by_address) {
  if (f->sets) return ACKS_COUNTED;
  return by_address == ACKS_UNDECIDED ? ACKS_UNDECIDED : ACKS_IGNORED;
}

/* ---- marks ------------------------------------------------------------------------------------ */

static void lower(dw_lsn *mark, dw_lsn to) {
  if (to < *mark) *mark = to;
}

/* A set with no more voters than acks: a write needs all its voters, and any follower may supply the rest. */
static void fill_up(const struct ack_quorum *q, uint32_t followers, struct ack_marks *out) {
  const struct ack_marks voters = *out;
  *out = (struct ack_marks){0};
  for (size_t i = 0; i < q->count; i++) {
    if (q->followers[i].guest) continue;
    out->connected += quorum_is_streaming(&q->followers[i]);
    quorum_add_marks(&q->followers[i], out);
  }
  if (voters.connected < followers) out->connected = 0;
  for (unsigned level = 0; followers && level <= LEVEL_APPLIED; level++)
    for (uint32_t k = 0; k < out->known; k++) lower(&out->mark[level][k], voters.mark[level][followers - 1]);
}

/* The primary's own copy does not count in a set in which it does not vote, so one more follower is needed. */
static void drop_first(struct ack_marks *out) {
  out->connected -= out->connected > 0;
  out->known -= out->known > 0;
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++) {
    memmove(out->mark[level], out->mark[level] + 1, (DW_MAX_ACKS - 1) * sizeof(dw_lsn));
    out->mark[level][DW_MAX_ACKS - 1] = 0;
  }
}

static void marks_of_set(const struct ack_quorum *q, unsigned s, struct ack_marks *out) {
  const struct voter_set *set = &q->set[s];
  const uint32_t followers = set->voters - set->self;
  *out = (struct ack_marks){0};
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    const bool votes = f->sets >> s & 1;
    if (votes) quorum_add_marks(f, out);
    if (!quorum_is_streaming(f) || f->guest) continue;
    out->connected += votes || f->word == ACKS_UNDECIDED;
    if (f->word != ACKS_IGNORED || f->learner) continue;
    out->unnamed++;
    out->unnamed_node = f->node_id;
  }
  if (out->connected > followers) out->connected = followers;
  if (set->voters <= set->acks)
    fill_up(q, followers, out);
  else if (!set->self)
    drop_first(out);
}

/* Returns true if the pending record is durable on enough old voters to block every promotion that lacks it. */
static bool record_is_stored(const struct ack_quorum *q) {
  const struct voter_set *old = &q->set[VOTERS_OLD];
  uint32_t have = old->self + q->excused;
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    have += f->sets >> VOTERS_OLD & 1 && !f->stands_in && f->durable >= q->pending_lsn;
  }
  return have >= voters_blocking(old);
}

void quorum_voter_marks(const struct ack_quorum *q, struct ack_marks *out) {
  marks_of_set(q, VOTERS_NEW, out);
  if (q->sets < VOTER_SETS) return;
  struct ack_marks old;
  marks_of_set(q, VOTERS_OLD, &old);
  if (old.connected < out->connected) out->connected = old.connected;
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++)
    for (uint32_t k = 0; k < out->known; k++) lower(&out->mark[level][k], old.mark[level][k]);
  /* A write before the record may have asked for more followers than the new set has. It must not block the log. */
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++)
    for (uint32_t k = q->set[VOTERS_NEW].voters - 1; k < old.known; k++) {
      out->mark[level][k] = old.mark[level][k];
      lower(&out->mark[level][k], q->pending_lsn - 1);
    }
  if (record_is_stored(q)) out->membership_lsn = q->pending_lsn;
}

/* ---- checking a change ------------------------------------------------------------------------ */

static bool has_received(const struct quorum_follower *f, dw_lsn lsn) {
  return f && f->conn && quorum_is_streaming(f) && f->received >= lsn;
}

bool quorum_caught_up(const struct ack_quorum *q, uint64_t node_id, const struct hash128 *incarnation, dw_lsn lsn) {
  return has_received(find(q, node_id, incarnation), lsn);
}

/* A voter that is being removed never receives the record, so it cannot help. */
static struct quorum_shortage available(const struct ack_quorum *q, const struct peer_ids *ids, unsigned s,
                                        dw_lsn lsn) {
  const struct voters *v = &ids->voters;
  struct quorum_shortage result = {.set = s, .have = v->set[s].self, .need = voters_blocking(&v->set[s])};
  for (size_t i = 0; i < v->count; i++) {
    if (!(v->other[i].sets >> s & 1)) continue;
    const bool leaving = is_leaving(&v->other[i]);
    if ((s == VOTERS_OLD && is_excused(q, ids, i)) || (!leaving && has_received(follower_for(q, ids, i), lsn)))
      result.have++;
    else if (!leaving)
      result.missing = ids->at[i].address;
  }
  return result;
}

struct quorum_shortage quorum_check_change(const struct ack_quorum *q, const struct peer_ids *ids, dw_lsn lsn) {
  const struct quorum_shortage old = available(q, ids, VOTERS_OLD, lsn);
  if (old.have < old.need || ids->voters.set[VOTERS_NEW].mode == DW_ASYNC) return old;
  return available(q, ids, VOTERS_NEW, lsn);
}
