/* See region_sync.h. */
#include "replication/stream/acks/region_sync.h"

#include <string.h>

#include "engine/core/engine.h"
#include "replication/stream/acks/ack_voters.h"

#define SYNC_INTERVAL_ALLOWANCE_NS 1000000000ull /* nodes sync about this often what no write waits for */

/* ---- which regions keep up -------------------------------------------------------------------- */

/* Region ids change with the membership, so a watch moves to the id that its name has now. */
static void match_watches(struct region_sync *s, const struct voters *v, const struct region_sync_input *in) {
  struct region_watch before[REGION_IDS];
  memcpy(before, s->watch, sizeof before);
  for (unsigned id = 1; id < REGION_IDS; id++) {
    struct region_watch *w = &s->watch[id];
    *w = (struct region_watch){
        .awaited = in->tail.lsn, .awaited_ns = in->now_ns, .good_ns = in->now_ns, .good_lsn = in->tail.lsn};
    memcpy(w->name, v->region[id], sizeof w->name);
    for (unsigned old = 1; w->name[0] && old < REGION_IDS; old++)
      if (strcmp(before[old].name, w->name) == 0) *w = before[old];
  }
}

/* A follower syncs at its own pace what no write waits for. */
static bool has_reached(const struct ack_quorum *q, unsigned id, dw_lsn lsn, dw_lsn commit_lsn) {
  for (size_t i = 0; i < q->count; i++) {
    const struct quorum_follower *f = &q->followers[i];
    if (!quorum_is_streaming(f) || (lsn <= commit_lsn ? f->received : f->durable) < lsn) continue;
    for (unsigned set = 0; set < q->sets; set++)
      if (f->sets >> set & 1 && f->region_of[set] == id) return true;
  }
  return false;
}

static void start_over(struct region_watch *w, const struct region_sync_input *in) {
  w->good_ns = in->now_ns;
  w->good_lsn = in->tail.lsn;
}

static void watch(struct region_watch *w, bool reached, const struct region_sync_input *in) {
  const uint64_t waited_ns = in->now_ns - w->awaited_ns;
  if (w->lost || (!reached && waited_ns > in->timeout_ns / 2)) start_over(w, in);
  w->lost = !reached && (w->lost || waited_ns > in->timeout_ns);
  if (!reached) return;
  w->awaited = in->tail.lsn;
  w->awaited_ns = in->now_ns;
}

static bool is_own(const struct voters *v, unsigned id) {
  for (unsigned set = 0; set < v->sets; set++)
    if (v->set[set].self && v->set[set].self_region == id) return true;
  return false;
}

/* Returns true if a write quorum of the list is connected, and has reached `lsn` at the level. */
static bool list_has(const struct ack_quorum *q, const struct voters *v, const struct region_list *list,
                     enum ack_level level, dw_lsn lsn) {
  return quorum_list_reached(q, region_list_mask(list, v), level) >= lsn;
}

/* A region returns only if writes would not have to wait for long, because they depend on it from then on. */
static struct region_list wanted(struct region_sync *s, const struct ack_quorum *q, const struct voters *v,
                                 const struct region_sync_input *in) {
  const region_mask recorded = region_list_mask(&q->in_sync[LIST_RECORDED], v);
  struct region_list list = {.kind = LIST_NAMED};
  for (unsigned id = 1; id < REGION_IDS && v->region[id][0]; id++)
    if (is_own(v, id) || (recorded >> id & 1 && !s->watch[id].lost)) (void)region_names_add(&list.names, v->region[id]);
  const struct region_list staying = list;
  dw_lsn lsn = 0;
  for (unsigned id = 1; id < REGION_IDS && v->region[id][0]; id++) {
    const struct region_watch *w = &s->watch[id];
    if (region_names_has(&staying.names, w->name) || w->lost || in->now_ns - w->good_ns < in->timeout_ns) continue;
    if (region_names_add(&list.names, w->name) && w->good_lsn > lsn) lsn = w->good_lsn;
  }
  if (!lsn || list_has(q, v, &list, LEVEL_RECEIVED, lsn)) return list;
  for (unsigned id = 1; id < REGION_IDS; id++)
    if (s->watch[id].good_lsn <= lsn && in->now_ns - s->watch[id].good_ns >= in->timeout_ns)
      start_over(&s->watch[id], in);
  return staying;
}

/* ---- changing the record ---------------------------------------------------------------------- */

static bool settle(struct region_sync *s, struct ack_quorum *q, const struct voters *v) {
  s->step = SYNC_STEADY;
  quorum_require(q, v, &q->in_sync[LIST_RECORDED], NULL);
  return true;
}

static bool adopt(struct region_sync *s, struct ack_quorum *q, const struct voters *v,
                  const struct region_names *names) {
  s->step = SYNC_STEADY;
  quorum_require(q, v, &(struct region_list){LIST_NAMED, *names}, NULL);
  return true;
}

/* A key that is missing, or that has gone back, gets what the primary has required all along. */
static struct region_list required(const struct ack_quorum *q, const struct voters *v) {
  if (q->in_sync[LIST_RECORDED].kind == LIST_NAMED) return q->in_sync[LIST_RECORDED];
  struct region_list all = {.kind = LIST_NAMED};
  for (unsigned id = 1; id < REGION_IDS && v->region[id][0]; id++) (void)region_names_add(&all.names, v->region[id]);
  return all;
}

static bool begin(struct region_sync *s, struct ack_quorum *q, const struct voters *v, const struct region_list *next) {
  const struct region_list *recorded = &q->in_sync[LIST_RECORDED];
  if (!s->may_write || (s->intact && region_names_equal(&recorded->names, &next->names))) return false;
  if (!s->intact && v->pending_lsn && v->set[VOTERS_OLD].regions.since != s->since) return false; /* not on yet */
  s->step = SYNC_TIGHTENED;
  quorum_require(q, v, recorded, next);
  return true;
}

/* Without an intact key, only a connected quorum of the recorded regions shows that this primary is still current. A
 * voter that a pending record removes is sent nothing that it could acknowledge, so its connection has to do. */
static bool is_current(const struct ack_quorum *q, const struct voters *v, dw_lsn lsn) {
  if (!v->pending_lsn) return list_has(q, v, &q->in_sync[LIST_RECORDED], LEVEL_DURABLE, lsn);
  struct ack_marks marks;
  quorum_voter_marks(q, &marks);
  return marks.regions.state == REGIONS_ENOUGH;
}

static bool caught_up(const struct region_sync *s, const struct ack_quorum *q, const struct voters *v,
                      const struct region_sync_input *in) {
  return in->durable_lsn >= s->next.lsn && list_has(q, v, &q->in_sync[LIST_WANTED], LEVEL_DURABLE, s->next.lsn) &&
         (s->intact || is_current(q, v, s->next.lsn));
}

static bool await_quorum(struct region_sync *s, struct ack_quorum *q, const struct voters *v,
                         const struct region_list *next, const struct region_sync_input *in) {
  if (!s->may_write || !region_names_equal(&next->names, &s->next.in_sync)) return settle(s, q, v);
  if (caught_up(s, q, v, in)) {
    s->next.revision = s->revision;
    s->step = SYNC_WRITING;
    return false;
  }
  if (in->now_ns - s->began_ns < in->timeout_ns + SYNC_INTERVAL_ALLOWANCE_NS) return false;
  for (unsigned id = 1; id < REGION_IDS; id++) start_over(&s->watch[id], in);
  return settle(s, q, v);
}

/* Until `continue` is switched on, all regions count, and no key says otherwise. */
static bool follow_setting(struct region_sync *s, struct ack_quorum *q, const struct voters *v) {
  const uint64_t since = voters_since(v);
  const bool all = q->in_sync[LIST_RECORDED].kind == LIST_ALL;
  if (since == s->since && (since || all)) return false;
  const bool known = !since || (!s->since && all);
  *s = (struct region_sync){.since = since};
  quorum_require(q, v, &(struct region_list){.kind = known ? LIST_ALL : LIST_UNKNOWN}, NULL);
  return true;
}

bool region_sync_step(struct region_sync *s, struct ack_quorum *q, const struct voters *v,
                      const struct region_sync_input *in) {
  if (follow_setting(s, q, v)) return true;
  if (!s->since) return false;
  match_watches(s, v, in);
  for (unsigned id = 1; id < REGION_IDS && v->region[id][0]; id++)
    watch(&s->watch[id], has_reached(q, id, s->watch[id].awaited, in->commit_lsn), in);
  const struct region_list next = s->intact ? wanted(s, q, v, in) : required(q, v);
  if (s->step == SYNC_STEADY) return begin(s, q, v, &next);
  if (s->step == SYNC_TIGHTENED) {
    s->next = (struct region_record){.since = s->since,
                                     .term = epoch_term(in->tail.epoch),
                                     .epoch = in->tail.epoch,
                                     .lsn = in->tail.lsn,
                                     .in_sync = q->in_sync[LIST_WANTED].names};
    s->began_ns = in->now_ns;
    s->step = SYNC_CATCHING_UP;
  }
  return s->step == SYNC_CATCHING_UP && await_quorum(s, q, v, &next, in);
}

struct region_request region_sync_request(const struct region_sync *s) {
  if (s->step == SYNC_WRITING) return (struct region_request){.write = true, .leased = true, .record = s->next};
  return (struct region_request){.leased = true, .urgent = !s->may_write};
}

static bool is_next(const struct region_sync *s, const struct region_record *r) {
  return r->epoch == s->next.epoch && r->lsn == s->next.lsn && region_names_equal(&r->in_sync, &s->next.in_sync);
}

bool region_sync_reply(struct region_sync *s, struct ack_quorum *q, const struct voters *v, uint64_t epoch,
                       const struct region_reply *reply) {
  const struct region_record *r = &reply->record;
  const struct region_list *recorded = &q->in_sync[LIST_RECORDED];
  const bool valid = r->since == s->since;
  bool changed = false;
  s->may_write = false;
  if (s->step == SYNC_WRITING) {
    s->step = SYNC_CHECKING;
    return reply->rc == DW_OK && adopt(s, q, v, &s->next.in_sync);
  }
  if (reply->rc || (valid && r->term > epoch_term(epoch))) return false;
  if (s->step == SYNC_CHECKING && r->revision == s->next.revision)
    s->step = SYNC_WRITING; /* the first attempt may still arrive, so this change cannot be abandoned */
  else if (s->step == SYNC_CHECKING)
    changed = valid && is_next(s, r) ? adopt(s, q, v, &r->in_sync) : settle(s, q, v);
  else if (valid && recorded->kind == LIST_UNKNOWN)
    changed = adopt(s, q, v, &r->in_sync);
  s->may_write = true;
  s->revision = r->revision;
  s->intact = valid && recorded->kind == LIST_NAMED && region_names_equal(&r->in_sync, &recorded->names);
  return changed;
}

void region_sync_promoted(struct region_sync *s, struct ack_quorum *q, const struct voters *v,
                          const struct region_record *r, const struct region_names *answered) {
  *s = (struct region_sync){.since = r->since, .intact = true};
  (void)adopt(s, q, v, &r->in_sync);
  for (uint32_t i = 0; i < r->in_sync.count; i++) {
    if (region_names_has(answered, r->in_sync.name[i])) continue;
    s->watch[i + 1] = (struct region_watch){.awaited = r->lsn, .lost = true};
    memcpy(s->watch[i + 1].name, r->in_sync.name[i], DW_REGION_BYTES);
  }
}
