/* What happens when one cluster has expired a key that another one still shows, because a clock is wrong or a TTL
 * change has arrived late (state.h). */
#include "engine/clock/cluster_time.h"
#include "engine/conditional/key_locks.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/tasks.h"

/* ---- wrong clocks ---------------------------------------------------------------------------------- */

static int refuse(struct slice key, const char *event, uint64_t offset_ms, const char *direction) {
  return dw_fail(DW_CONFLICT,
                 "nothing was written: the key \"%s\" %s by this cluster's clock, but a linked cluster's "
                 "clock is %llu seconds %s, so the write could delete what that cluster still shows. Correct the "
                 "wrong clock. If that cluster is gone, remove its link; see `dabbawal link list`",
                 merge_printable(key).text, event, (unsigned long long)(offset_ms / 1000), direction);
}

static bool has_heard_clock(struct write_view *v) {
  return merge_slowest_ms(write_view_engine(v), write_view_now_ms(v)) != 0;
}

/* Just after a start, the write waits for the first link to connect. */
static int refuse_as_early(struct merge *m, struct write_view *v, struct slice key, const char *event,
                           uint64_t lead_ms) {
  if (has_heard_clock(v)) return refuse(key, event, lead_ms, "behind");
  if (write_trigger_may_wait(v, LINK_WAIT_NS) && write_view_now_ms(v) < m->epoch_began_ms + LINK_WAIT_NS / 1000000u)
    return merge_tasks_delay_write(m, v, key);
  return dw_fail(DW_CONFLICT,
                 "nothing was written: the key \"%s\" %s by this cluster's clock, but no link has confirmed that clock "
                 "since this primary began, and it may be %llu seconds ahead. Delete the key first, or remove the "
                 "links to clusters that are gone; see `dabbawal link list`",
                 merge_printable(key).text, event, (unsigned long long)(lead_ms / 1000));
}

/* The commit of a prepared transaction was promised, so it is not refused. A counter or a merged collection need not
 * wait for a link, because ttl_undo_early_expiry repairs or logs what it loses. */
int ttl_check_new_start(struct merge *m, struct write_view *v, struct slice key, uint64_t deadline_ms) {
  const uint64_t now_ms = write_view_now_ms(v);
  if (!deadline_passed(deadline_ms, now_ms) || write_view_locking(v)->releases) return DW_OK;
  const uint64_t lead_ms = merge_lead_ms(m->engine, &m->state, now_ms);
  if (!merge_expires_early(&m->record, deadline_ms, m->state.cluster, now_ms - lead_ms)) return DW_OK;
  if (!has_heard_clock(v) && merge_rule_family(merge_rule_of(&m->state, key).kind) != MERGE_LWW) return DW_OK;
  return refuse_as_early(m, v, key, "has expired", lead_ms);
}

int ttl_check_past_deadline(struct write_view *v, const void *key, size_t klen, uint64_t deadline_ms) {
  struct merge *m = merge_of(write_view_engine(v));
  const uint64_t now_ms = write_view_now_ms(v), lead_ms = merge_lead_ms(m->engine, &m->state, now_ms);
  if (deadline_ms <= now_ms - lead_ms + MERGE_EARLY_EXPIRY_MS) return DW_OK;
  return refuse_as_early(m, v, (struct slice){key, klen}, "would expire at once", lead_ms);
}

static bool has_passed_early(uint64_t deadline_ms, uint64_t now_ms, uint64_t fastest_ms) {
  return fastest_ms != UINT64_MAX && fastest_ms > now_ms + MERGE_EARLY_EXPIRY_MS &&
         deadline_passed(deadline_ms, fastest_ms);
}

bool ttl_has_passed_elsewhere(struct merge *m, struct write_view *v, uint64_t deadline_ms) {
  return has_passed_early(deadline_ms, write_view_now_ms(v), merge_fastest_ms(m->engine));
}

int ttl_check_change(struct merge *m, struct write_view *v, struct slice key, uint64_t deadline_ms) {
  const uint64_t now_ms = write_view_now_ms(v), fastest_ms = merge_fastest_ms(m->engine);
  if (!has_passed_early(deadline_ms, now_ms, fastest_ms) || write_view_locking(v)->releases) return DW_OK;
  const struct merge_rule rule = merge_rule_of(&m->state, key);
  if (!merge_ttl_ends_early(&m->record, &rule, deadline_ms, m->state.cluster, fastest_ms)) return DW_OK;
  return refuse(key, "would get its TTL", fastest_ms - now_ms, "ahead");
}

static int log_replaced(struct merge *m, struct write_view *v, dw_batch *log, struct merge_rule rule) {
  struct ttl_witness before;
  const struct merge_loss loss = merge_lost_to_new_start(&m->record, &m->incoming, &m->joined, &rule);
  if (!log || !loss.any) return DW_OK;
  if (loss.is_partial) /* merge_incoming logs the steps that merge_new_lost_steps finds */
    return merge_new_lost_steps(&m->record, &m->incoming, &m->joined, &rule)
               ? DW_OK
               : merge_log_lost_steps(m, v, log, rule, loss.amount);
  ttl_witness_begin(&before, &m->record, rule, 0);
  return ttl_witness_log(&before, m, v, log);
}

/* A cluster cannot refuse such a write until a link has measured the clocks. In a commit, the expired elements come
 * before the collection's new TTL. In a snapshot they follow it, so this cluster repeats that setting as one that has
 * not heard of the expiry. A clock that a restore has frozen cannot tell whether an expiry is early. */
int ttl_undo_early_expiry(struct merge *m, struct write_view *v, dw_batch *log, const struct merge_key *k,
                          bool *changed) {
  struct merge_record *joined = &m->joined;
  if (!joined->expired_time) return DW_OK;
  const struct merge_rule rule = merge_rule_of(&m->state, k->key);
  if (joined->expired_time == m->record.expired_time) /* this cluster may have written the element back earlier */
    return k->has_field ? log_replaced(m, v, log, rule) : DW_OK;
  const struct merge_record *ttl = k->has_field ? &m->scratch : &m->record;
  const int rc = k->has_field ? merge_read_ttl(&(struct keyspace){.log = v}, k, &m->scratch) : DW_OK;
  const bool is_early = merge_expiry_is_early(ttl, joined->expired_time, m->state.cluster, write_view_now_ms(v)) &&
                        !cluster_time_is_frozen(m->engine);
  if (rc || !(is_early || (k->has_field && merge_record_outlasts(ttl, joined->expired_time)))) return rc;
  if (k->has_field) {
    *changed |= merge_revive(joined, &m->record);
  } else if (merge_rule_has_elements(rule.kind) && !merge_record_has_expired(joined)) {
    joined->set_after = m->record.expired_time;
    joined->deadline_time = least(joined->deadline_time + 1, HYBRID_TIME_MAX);
    *changed = true;
  }
  return log_replaced(m, v, log, rule);
}

/* ---- late TTL changes ------------------------------------------------------------------------------ */

struct confirmation {
  const struct merge_rows *progress;
  uint64_t cluster;
  struct slice key;
};

static dw_lsn confirmed(void *arg, struct merge_origin origin) {
  const struct confirmation *c = arg;
  return origin.cluster == c->cluster ? UINT64_MAX : merge_rows_seen(c->progress, c->cluster, c->key, origin);
}

int ttl_log_lost_change(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  if (k->has_field || !m->joined.extended || !m->stored.len) return DW_OK;
  struct confirmation of_all = {&m->state.progress, EVERY_CLUSTER, k->key};
  const struct ttl_contest c = {.joined = &m->joined,
                                .rule = merge_rule_of(&m->state, k->key),
                                .now_ms = write_view_now_ms(v),
                                .dropped_time = m->state.dropped_time,
                                .retired = confirmed,
                                .arg = &of_all};
  struct merge_entry loser;
  /* The sender may have removed the sum of another cluster's origin, which this one does not know to be retired. */
  const bool found =
      merge_find_lost_ttl(&c, &m->incoming, &m->record, &loser) ||
      (merge_find_lost_ttl(&c, &m->record, &m->incoming, &loser) && loser.origin.cluster == m->state.cluster);
  return found ? merge_log_lost_ttl(m, v, out, &loser) : DW_OK;
}

/* A cluster of 0 stands for any. Until a new link has caught up, any other cluster may be such a source. */
static bool is_one_way_source(const struct merge_state *s, uint64_t cluster, struct slice key) {
  if (cluster != s->cluster && recovery_has_new_link(s, key)) return true;
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if ((!cluster || r->holder == cluster) && slice_begins(key, row_prefix(r)) && merge_is_sharer(s, r) &&
        !merge_has_pulled(s, r->holder, key))
      return true;
  }
  return false;
}

/* Each change of a TTL leaves a sum, until its origin retires. */
static bool is_set_by_source(const struct merge_state *s, const struct merge_record *ttl, struct slice key) {
  bool found = false;
  for (uint32_t i = 0; i < ttl->sums_n; i++) {
    if (ttl->sums[i].origin.cluster == s->cluster) return false;
    found |= is_one_way_source(s, ttl->sums[i].origin.cluster, key);
  }
  for (uint32_t i = 0; !ttl->sums_n && i < ttl->entries_n; i++)
    found |= is_one_way_source(s, ttl->entries[i].origin.cluster, key);
  return found;
}

struct ttl_reading {
  const struct merge_key *key;
  struct merge_record ttl;
};

static int read_ttl_at(struct engine_point *point, void *reading) {
  struct ttl_reading *r = reading;
  return merge_read_ttl(&(struct keyspace){.point = point}, r->key, &r->ttl);
}

/* A cluster with a longer TTL writes the elements back when it hears of the expiry, and such a source never does. */
bool ttl_is_left_to_source(dw_engine *e, const struct merge_state *s, const struct merge_key *k) {
  struct ttl_reading r = {.key = k};
  if (!merge_rule_has_elements(merge_rule_of(s, k->key).kind) || !is_one_way_source(s, 0, k->key)) return false;
  const int rc = engine_at_point(e, NULL, 1, read_ttl_at, &r);
  const bool is_left = r.ttl.deadline_ms && !merge_record_has_expired(&r.ttl) && is_set_by_source(s, &r.ttl, k->key);
  merge_record_free(&r.ttl);
  return rc || is_left;
}

void ttl_witness_begin(struct ttl_witness *w, const struct merge_record *r, struct merge_rule rule, uint64_t now_ms) {
  merge_visible(r, &rule, &w->shown);
  w->shown.exists &= !deadline_passed(w->shown.deadline_ms, now_ms);
  w->version = w->shown.source ? *w->shown.source : (struct merge_entry){.time = merge_record_time(r)};
}

void ttl_witness_end(struct ttl_witness *w, const struct merge_record *r, struct merge_rule rule) {
  struct merge_visible after;
  if (!w->shown.exists) return;
  merge_visible(r, &rule, &after);
  w->shown.exists = !merge_visible_equal(&w->shown, &after);
}

/* The stored progress is from before the snapshot. The snapshot's own may already include the TTL change. */
int ttl_witness_require_unconfirmed(struct ttl_witness *w, struct merge *m, struct write_view *v,
                                    const struct merge_key *k, uint64_t other) {
  struct confirmation c = {&m->state.progress, other, k->key};
  if (!w->shown.exists) return DW_OK;
  const int rc = k->has_field ? merge_read_ttl(&(struct keyspace){.log = v}, k, &m->scratch) : DW_OK;
  const struct merge_record *ttl = k->has_field ? &m->scratch : &m->record;
  w->shown.exists = merge_has_unseen_ttl_change(ttl, confirmed, &c) &&
                    !(k->has_field && deadline_passed(ttl->deadline_ms, write_view_now_ms(v)));
  return rc;
}

/* A sum may come from several clusters, and has no time. With the present one, it would outlast an erasure. */
int ttl_witness_log(struct ttl_witness *w, struct merge *m, struct write_view *v, dw_batch *out) {
  if (!w->shown.exists) return DW_OK;
  const struct merge_entry here = merge_entry_here(m, v, MERGE_TOMBSTONE);
  struct merge_entry loser = w->version;
  if (!loser.kind) loser.origin = m->origin;
  loser.value = w->shown.value;
  loser.vlen = (uint32_t)w->shown.vlen;
  loser.deadline_ms = w->shown.deadline_ms;
  return merge_log_conflict(m, v, out, &loser, &here);
}
