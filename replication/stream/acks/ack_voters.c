/* See ack_voters.h. */
#include "replication/stream/acks/ack_voters.h"

#include <string.h>

#include "replication/stream/acks/ack_regions.h"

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

region_mask region_list_mask(const struct region_list *list, const struct voters *v) {
  return list->kind == LIST_NAMED ? voters_mask(v, &list->names)
         : list->kind == LIST_ALL ? REGIONS_ALL
                                  : REGIONS_UNKNOWN;
}

static void find_masks(struct ack_quorum *q, const struct voters *v) {
  for (unsigned i = 0; i < REGION_LISTS; i++) q->mask[i] = region_list_mask(&q->in_sync[i], v);
}

void quorum_require(struct ack_quorum *q, const struct voters *v, const struct region_list *recorded,
                    const struct region_list *wanted) {
  const struct region_list lists[REGION_LISTS] = {*recorded, wanted ? *wanted : *recorded};
  memcpy(q->in_sync, lists, sizeof lists);
  q->changing = wanted != NULL;
  find_masks(q, v);
}

bool quorum_assign_voters(struct ack_quorum *q, const struct peer_ids *ids) {
  const struct voters *v = &ids->voters;
  if (!q->sets && !v->sets) return false;
  uint8_t before[QUORUM_MAX + QUORUM_ABSENT + 1] = {0};
  uint8_t excused[REGION_IDS] = {0};
  struct voter_set old = v->set[VOTERS_OLD];
  for (size_t k = 0; k < q->count; k++) {
    struct quorum_follower *f = &q->followers[k];
    before[k] = f->sets;
    f->sets = 0;
    f->learner = f->stands_in = false;
  }
  for (size_t i = 0; i < v->count; i++) {
    if (replaced_by_self(ids, i)) {
      old.self = true;
      old.self_region = v->other[i].region[VOTERS_OLD];
      continue;
    }
    struct quorum_follower *f = follower_for(q, ids, i);
    const bool skip = is_excused(q, ids, i);
    excused[v->other[i].region[VOTERS_OLD]] += skip;
    if (!f) continue;
    f->sets |= v->other[i].sets;
    for (unsigned s = 0; s < VOTER_SETS; s++)
      if (v->other[i].sets >> s & 1) f->region_of[s] = v->other[i].region[s];
    f->learner |= !v->other[i].sets;
    f->stands_in |= skip;
  }
  bool changed = q->sets != v->sets || q->pending_lsn != v->pending_lsn ||
                 memcmp(q->excused, excused, sizeof excused) != 0 || q->set[VOTERS_OLD].self != old.self;
  for (size_t k = 0; k < q->count; k++) changed |= before[k] != q->followers[k].sets;
  q->sets = v->sets;
  memcpy(q->set, v->set, sizeof q->set);
  q->set[VOTERS_OLD] = old;
  memcpy(q->excused, excused, sizeof excused);
  find_masks(q, v);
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

static void marks_of_set(const struct ack_quorum *q, unsigned s, region_mask in_sync, struct ack_marks *out) {
  const struct voter_set within = voters_within(&q->set[s], in_sync), *set = &within;
  const uint32_t followers = set->voters - set->self;
  *out = (struct ack_marks){0};
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    const bool votes = quorum_votes(q, f, s, in_sync);
    if (votes) quorum_add_marks(f, out);
    if (!quorum_is_streaming(f) || f->guest) continue;
    out->connected += votes || f->word == ACKS_UNDECIDED;
    if (f->word != ACKS_IGNORED || f->learner) continue;
    out->unnamed++;
    out->unnamed_node = f->node_id;
  }
  if (out->connected > followers) out->connected = followers;
  if (set->voters && set->voters <= set->acks)
    fill_up(q, followers, out);
  else if (!set->self)
    drop_first(out);
  quorum_add_regions(q, s, in_sync, set, out);
}

/* Returns what `have` lacks to intersect every set of promises. It counts the voters that count in each region. */
static struct quorum_shortage shortage(const struct voter_set *set, unsigned s, const uint8_t have[REGION_IDS]) {
  struct quorum_shortage result = {.set = s, .need = set->voters ? voters_blocking(set) : 1};
  for (unsigned id = 0; id < REGION_IDS; id++) result.have += have[id];
  if (result.have < result.need || !set->regions.acks || regions_spanned(have) > set->regions.acks) return result;
  return (struct quorum_shortage){
      .set = s, .have = regions_spanned(have), .need = set->regions.acks + 1u, .regions = true};
}

/* Returns true if the pending record is durable on enough old voters to block every promotion that lacks it. */
static bool record_is_stored(const struct ack_quorum *q, region_mask in_sync) {
  const struct voter_set old = voters_within(&q->set[VOTERS_OLD], in_sync);
  uint8_t have[REGION_IDS];
  for (unsigned id = 0; id < REGION_IDS; id++) have[id] = old.in_region[id] ? q->excused[id] : 0;
  have[old.self_region] += old.self;
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    if (quorum_votes(q, f, VOTERS_OLD, in_sync) && !f->stands_in && f->durable >= q->pending_lsn)
      have[f->region_of[VOTERS_OLD]]++;
  }
  const struct quorum_shortage s = shortage(&old, VOTERS_OLD, have);
  return s.have >= s.need;
}

static void intersect(struct ack_marks *out, const struct ack_marks *other) {
  if (other->connected < out->connected) out->connected = other->connected;
  for (unsigned level = 0; level <= LEVEL_APPLIED; level++)
    for (uint32_t k = 0; k < out->known; k++) lower(&out->mark[level][k], other->mark[level][k]);
  region_marks_intersect(&out->regions, &other->regions);
}

static void marks_of_list(const struct ack_quorum *q, region_mask in_sync, struct ack_marks *out) {
  marks_of_set(q, VOTERS_NEW, in_sync, out);
  if (q->sets < VOTER_SETS) return;
  struct ack_marks old;
  const bool reduced = out->regions.reduced;
  marks_of_set(q, VOTERS_OLD, in_sync, &old);
  intersect(out, &old);
  /* A write before the record may have asked for more followers than the new set has. It must not block the log. */
  for (unsigned level = 0; !reduced && level <= LEVEL_APPLIED; level++)
    for (uint32_t k = q->set[VOTERS_NEW].voters - 1; k < old.known; k++) {
      out->mark[level][k] = old.mark[level][k];
      lower(&out->mark[level][k], q->pending_lsn - 1);
    }
  if (record_is_stored(q, in_sync)) out->membership_lsn = q->pending_lsn;
}

void quorum_voter_marks(const struct ack_quorum *q, struct ack_marks *out) {
  marks_of_list(q, q->mask[LIST_RECORDED], out);
  if (!q->changing) return;
  struct ack_marks wanted;
  marks_of_list(q, q->mask[LIST_WANTED], &wanted);
  out->known = DW_MAX_ACKS;
  intersect(out, &wanted);
  lower(&out->membership_lsn, wanted.membership_lsn);
}

dw_lsn quorum_list_reached(const struct ack_quorum *q, region_mask in_sync, enum ack_level level) {
  dw_lsn lsn = q->sets ? UINT64_MAX : 0;
  for (unsigned s = 0; s < q->sets; s++) {
    const uint32_t acks = voters_within(&q->set[s], in_sync).acks;
    struct ack_marks marks;
    marks_of_set(q, s, in_sync, &marks);
    if (marks.connected < acks || marks.regions.state != REGIONS_ENOUGH) return 0;
    lower(&lsn, marks.mark[level][acks ? acks - 1 : 0]);
  }
  return lsn;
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
  const struct voter_set set = voters_within(&v->set[s], region_list_mask(&q->in_sync[LIST_RECORDED], v));
  const char *missing = NULL;
  uint8_t have[REGION_IDS] = {0};
  have[set.self_region] = set.self;
  for (size_t i = 0; i < v->count; i++) {
    const uint8_t region = v->other[i].region[s];
    if (!(v->other[i].sets >> s & 1) || !set.in_region[region]) continue;
    const bool leaving = is_leaving(&v->other[i]);
    if ((s == VOTERS_OLD && is_excused(q, ids, i)) || (!leaving && has_received(follower_for(q, ids, i), lsn)))
      have[region]++;
    else if (!leaving)
      missing = ids->at[i].address;
  }
  struct quorum_shortage result = shortage(&set, s, have);
  result.missing = missing;
  return result;
}

struct quorum_shortage quorum_check_change(const struct ack_quorum *q, const struct peer_ids *ids, dw_lsn lsn) {
  const struct quorum_shortage old = available(q, ids, VOTERS_OLD, lsn);
  if (old.have < old.need || ids->voters.set[VOTERS_NEW].mode == DW_ASYNC) return old;
  return available(q, ids, VOTERS_NEW, lsn);
}
