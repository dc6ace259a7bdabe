/* See recovery.h. */
#include "engine/merge/recovery/recovery.h"

#include <inttypes.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/role/history.h"

/* In NS_CLUSTER: the id of the cluster that has the rights, or one of the next two. A restore creates a new id, which
 * reveals it even if its release did not record gaps. */
static const struct slice owner_key = {(const uint8_t *)"shares", 6};
static const struct hash128 catching_up = {{0}}, only_stock_waits = {{1}};
/* In NS_CLUSTER: the epoch of the last gap (history.h) when that key was written. */
static const struct slice gap_key = {(const uint8_t *)"shares-gap", 10};

int recovery_read(const struct keyspace *k, struct merge_recovery *r) {
  struct value_head head;
  struct buf value = {0};
  int rc = keyspace_get(k, NS_CLUSTER, owner_key, &head, &value);
  *r = (struct merge_recovery){.has_owner = rc == DW_OK};
  if (value.len == sizeof r->owner) memcpy(&r->owner, value.data, value.len);
  value.len = 0;
  if (rc == DW_OK) rc = keyspace_get(k, NS_CLUSTER, gap_key, &head, &value);
  if (value.len == sizeof r->passed_gap) r->passed_gap = get_u64(value.data);
  buf_free(&value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

static struct merge_row *erased_stock_row(const struct merge_rows *progress) {
  EACH_ROW(r, progress, ROW_ERASED_STOCK) {
    if (r->prefix_n == sizeof r->prefix) return r;
  }
  return NULL;
}

/* An earlier release lets only stock wait. If it has already written since the gap, an upgrade stops nothing else. */
static void judge_history(dw_engine *e, struct merge_state *s) {
  struct merge_recovery *r = &s->recovery;
  const struct hash128 id = engine_cluster_id(e);
  const dw_history history = history_get(e);
  r->incarnation = merge_incarnation_of(id, history.gap_epoch);
  r->has_gap = history.gap_epoch != 0;
  if (!r->has_owner) return;
  const uint64_t known = merge_known_incarnation(&s->progress, s->cluster, s->cluster, (struct slice){0});
  r->is_replaced = known && known != r->incarnation;
  EACH_ROW(notice, &s->progress, ROW_REPLACED) r->is_replaced |= !merge_is_forgotten(s, notice->holder);
  const bool has_new_gap = history.gap_epoch && history.gap_epoch != r->passed_gap;
  const dw_lsn written_until = has_new_gap ? engine_epoch_end(e, s->marked.id) : 0;
  const bool has_gone_on =
      written_until > history.gap_lsn && written_until != UINT64_MAX && !erased_stock_row(&s->progress);
  r->is_needed = has_new_gap || r->is_replaced || !hash128_eq(&id, &r->owner);
  r->is_catching_up = hash128_eq(&r->owner, &catching_up) || r->is_replaced || (has_new_gap && !has_gone_on);
  r->gap_lsn = has_new_gap || r->is_catching_up ? history.gap_lsn : UINT64_MAX;
}

void recovery_judge(dw_engine *e, struct merge_state *s) {
  judge_history(e, s);
  s->recovery.lacks_link = lost_links_are_possible(e, s);
  EACH_ROW(r, &s->progress, ROW_PULLED) {
    if (r->origin.cluster == s->cluster && (r->origin.id != s->recovery.incarnation || r->number) &&
        !s->recovery.awaits_puller)
      s->recovery.awaits_puller = recovery_waits_for(e, s, r);
  }
}

bool recovery_follows_loss(dw_engine *e, struct merge_origin origin) {
  return engine_epoch_end(e, origin.id) > history_get(e).gap_lsn;
}

static int put_owner(struct merge *m, dw_batch *out, struct hash128 id) {
  const struct merge_recovery *r = &m->state.recovery;
  uint8_t gap[sizeof(uint64_t)];
  put_u64(gap, history_get(m->engine).gap_epoch);
  if (r->has_owner && hash128_eq(&r->owner, &id) && r->passed_gap == get_u64(gap)) return DW_OK;
  m->trigger->loaded = false;
  int rc = lost_links_note_gap(m, out);
  if (rc == DW_OK && get_u64(gap)) rc = batch_put_in(out, NS_CLUSTER, gap_key.data, gap_key.n, gap, sizeof gap);
  return rc ? rc : batch_put_in(out, NS_CLUSTER, owner_key.data, owner_key.n, &id, sizeof id);
}

int recovery_note_owner(struct merge *m, dw_batch *out) {
  return m->state.recovery.has_owner ? DW_OK : put_owner(m, out, engine_cluster_id(m->engine));
}

/* ---- erased stock ---------------------------------------------------------------------------------- */

static size_t bit_of(struct slice key) {
  return hash64(key.data, key.n) % (8 * (size_t)DW_MAX_PREFIX_BYTES);
}

bool recovery_has_erased_stock(const struct merge_rows *progress, struct slice key) {
  const struct merge_row *r = erased_stock_row(progress);
  return r && r->prefix[bit_of(key) / 8] >> bit_of(key) % 8 & 1;
}

int recovery_note_erased_stock(struct merge *m, struct slice key, bool *changed) {
  struct merge_rows *progress = &m->state.progress;
  if (recovery_has_erased_stock(progress, key)) return DW_OK;
  struct merge_row added = {.kind = ROW_ERASED_STOCK, .prefix_n = sizeof added.prefix}, *r = erased_stock_row(progress);
  (r ? r : &added)->prefix[bit_of(key) / 8] |= (uint8_t)(1u << bit_of(key) % 8);
  m->trigger->loaded = false;
  *changed = true;
  return r ? DW_OK : merge_rows_add(progress, &added);
}

bool recovery_holds_erasures(const struct merge_state *s) {
  return s->recovery.is_needed && erased_stock_row(&s->progress);
}

/* This cluster has now taken back each share that a later step builds on. A snapshot cancels the rest elsewhere. */
static int settle_erased_stock(struct merge *m, struct write_view *v, dw_batch *out) {
  struct merge_rows *progress = &m->state.progress;
  struct merge_row *r = erased_stock_row(progress);
  if (!r) return DW_OK;
  *r = (struct merge_row){.kind = ROW_SKIPPED, .origin = m->origin, .number = merge_writer_of(m, v).lsn};
  const int rc = merge_save_settings(m, v, out); /* links read the summary again before they send such a commit */
  return rc ? rc : merge_save_progress(m, out);
}

/* ---- the end --------------------------------------------------------------------------------------- */

bool recovery_knows_other_cluster(const struct merge_state *s) {
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (merge_is_of_other_cluster(s, r)) return true;
  }
  return false;
}

int recovery_step(struct merge *m, struct write_view *v, dw_batch *out, bool *waiting) {
  const struct merge_state *s = &m->state;
  if (!s->recovery.is_needed) return DW_OK;
  unsigned waits = pullers_may_be_unknown(m->engine, s) ? OTHER_RIGHTS_WAIT : 0;
  for (size_t i = 0; i < s->progress.count && !(waits & OTHER_RIGHTS_WAIT); i++)
    waits |= recovery_waits_for(m->engine, s, &s->progress.at[i]);
  const bool others_wait = waits & OTHER_RIGHTS_WAIT;
  *waiting = waits != 0;
  if (*waiting && recovery_knows_other_cluster(s) && merge_origin_compare(s->marked, m->origin)) merge_mark(m);
  if (s->recovery.is_catching_up && !others_wait) merge_upkeep_settings_changed(m, write_view_lsn(v));
  bool is_sole_heir = false; /* the clusters that knew another incarnation are forgotten */
  int rc = others_wait ? DW_OK : settle_erased_stock(m, v, out);
  if (rc == DW_OK && !others_wait && s->recovery.is_replaced)
    rc = merge_declare_incarnation(m, v, s->cluster, s->recovery.incarnation, &is_sole_heir);
  if (rc == DW_OK && is_sole_heir) rc = merge_save_progress(m, out);
  return rc ? rc
            : put_owner(m, out,
                        others_wait ? catching_up
                        : waits     ? only_stock_waits
                                    : engine_cluster_id(m->engine));
}

/* ---- reservations ---------------------------------------------------------------------------------- */

static bool is_returning(const struct merge *m, struct slice key, struct merge_origin origin, dw_lsn lsn, dw_lsn had) {
  const struct merge_state *s = &m->state;
  return had < lsn && merge_is_lost_write(m->engine, s, origin, lsn) &&
         lsn > merge_rows_seen(&s->progress, s->cluster, key, origin);
}

static bool brings_lost_write(const struct merge *m, struct slice key) {
  for (uint32_t i = 0; i < m->joined.entries_n; i++) {
    const struct merge_entry *e = &m->joined.entries[i], *had = merge_record_find(&m->record, e->origin);
    if (is_returning(m, key, e->origin, e->lsn, had ? had->lsn : 0)) return true;
  }
  for (uint32_t i = 0; i < m->joined.sums_n; i++) {
    const struct merge_sum *sum = &m->joined.sums[i];
    if (is_returning(m, key, sum->origin, sum->lsn, merge_record_sum_lsn(&m->record, sum))) return true;
  }
  return false;
}

static int end_refunds(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  struct value_head head = {0};
  struct buf value = {0};
  const bool recovers = recovery_is_unfinished(&m->state);
  if (k->has_field || k->database) return DW_OK;
  if (!recovers && merge_rule_of(&m->state, k->key).kind == MERGE_BOUNDED)
    return DW_OK; /* recovery_check_reservation */
  int rc = keyspace_get(&(struct keyspace){.log = v}, NS_USER, k->key, &head, &value);
  if (rc == DW_OK && head.first_reserved) {
    if (!m->warned_of_reservations)
      engine_log(m->engine, DW_LOG_WARN,
                 "links have returned lost writes to counters with reservations. Those reservations may have ended "
                 "already, so they are not refunded; check these counters");
    m->warned_of_reservations = true;
    const dw_lsn gap_lsn =
        recovers ? m->state.recovery.gap_lsn : greatest(engine_newest_epochs(m->engine, false).restart, (dw_lsn)1) - 1;
    head.first_reserved = greatest(head.first_reserved, least(gap_lsn, write_view_lsn(v) - 1) + 1);
    rc = batch_put_head(out, write_view_tag(v), NS_USER, k->key.data, k->key.n, &head, value.data, value.len);
  }
  buf_free(&value);
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* A write can return without any progress that names it, if a hub that passed it on has lost it too. */
int recovery_note_returned_write(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k) {
  bool changed = false;
  if (!brings_lost_write(m, k->key)) return DW_OK;
  int rc = recovery_record_loss(m, v, &changed);
  if (changed) m->trigger->loaded = false;
  if (rc == DW_OK && changed) rc = merge_save_progress(m, out);
  return rc ? rc : end_refunds(m, v, out, k);
}

bool recovery_may_refund(struct write_view *v, const void *key, size_t klen, dw_lsn reserved) {
  dw_engine *e = write_view_engine(v);
  const struct merge_state *s = &merge_of(e)->state;
  EACH_ROW(r, &s->progress, ROW_SKIPPED) {
    if (!s->recovery.has_gap || !slice_begins((struct slice){key, klen}, row_prefix(r)) ||
        !merge_is_lost_write(e, s, r->origin, r->number) || reserved > history_get(e).gap_lsn)
      continue;
    engine_log(e, DW_LOG_WARN,
               "the reservation from LSN %" PRIu64 " is not refunded, because it may have ended among the writes that "
               "this cluster has lost; check its counter",
               reserved);
    return false;
  }
  return true;
}

/* ---- what other clusters report -------------------------------------------------------------------- */

/* A cluster that knows no other one has merged nothing, and has lost no write that another one has. */
static bool had_earlier_life(const struct merge *m, const struct merge_rows *sent) {
  const struct merge_state *s = &m->state;
  if (recovery_knows_other_cluster(s)) return false;
  EACH_ROW(r, sent, ROW_SEEN) {
    const bool has_merged = r->holder == s->cluster && r->origin.cluster != s->cluster && r->number;
    if (has_merged || merge_is_lost_write(m->engine, s, r->origin, r->number)) return true;
  }
  return false;
}

/* A link that is added after a recovery may bring writes that the recovery did not know of. */
static bool has_recovered_too_early(const struct merge *m, const struct merge_rows *sent) {
  const struct merge_state *s = &m->state;
  const uint64_t sender = merge_rows_sender(sent);
  bool has_recovered = s->recovery.has_gap;
  EACH_ROW(r, &s->progress, ROW_HEARD) has_recovered = true;
  EACH_ROW(r, sent, ROW_SEEN) {
    if (has_recovered && (r->holder == sender || r->holder == EVERY_CLUSTER) && merge_lacks(s, r) &&
        merge_is_lost_write(m->engine, s, r->origin, r->number) && !recovery_follows_loss(m->engine, r->origin))
      return true;
  }
  return false;
}

int recovery_await_first_link(struct merge *m, dw_batch *out) {
  if (recovery_knows_other_cluster(&m->state)) return DW_OK;
  int rc = put_owner(m, out, catching_up);
  m->trigger->loaded = false;
  if (rc == DW_OK) rc = merge_rows_raise(&m->state.progress, &(struct merge_row){.kind = ROW_REBUILT}, &(bool){false});
  return rc ? rc : merge_save_progress(m, out);
}

int recovery_notice_earlier_life(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_rows *sent,
                                 bool *changed) {
  if (!had_earlier_life(m, sent) && !has_recovered_too_early(m, sent)) return DW_OK;
  int rc = put_owner(m, out, catching_up);
  m->state.recovery.is_needed = m->state.recovery.is_catching_up = true;
  m->state.recovery.gap_lsn = history_get(m->engine).gap_lsn;
  EACH_ROW(r, sent, ROW_SEEN) { /* the clusters to wait for */
    if (rc == DW_OK && !r->number && merge_is_of_other_cluster(&m->state, r))
      rc = merge_rows_raise(&m->state.progress, r, changed);
  }
  if (!m->pending_lsn) merge_upkeep_settings_changed(m, write_view_lsn(v)); /* or else merge_adopt does */
  merge_tasks_rescan(m->engine);
  return rc;
}

int recovery_notice_progress(struct merge *m, const struct merge_rows *sent, uint64_t sender, bool *changed) {
  int rc = DW_OK;
  *changed |= recovery_end_wait_after_relinking(m->engine, &m->state, sent);
  *changed |= merge_rows_remove(&m->state.progress, ROW_REBUILT, 0, (struct slice){0});
  *changed |= merge_rows_remove(&m->state.progress, ROW_REPLACED, sender, (struct slice){0});
  EACH_ROW(r, sent, ROW_SEEN) {
    if (rc || !m->state.recovery.is_catching_up || r->holder != sender || r->number) continue;
    struct merge_row heard = merge_row_of(ROW_HEARD, row_prefix(r));
    heard.holder = sender;
    heard.number = m->state.recovery.gap_lsn;
    rc = merge_rows_raise(&m->state.progress, &heard, changed);
  }
  return rc;
}
