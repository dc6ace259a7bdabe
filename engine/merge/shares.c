/* The `bounded` rule in the engine. rules/stock.h decides what moves; this file makes sales and moves safe from
 * failovers, and lets a sale wait for stock. */
#include <stdio.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/merge/recovery/recovery.h"
#include "engine/merge/rules/stock.h"
#include "engine/merge/tasks.h"

/* The clusters that take part in a key: this one, and those whose progress includes the key, unless they are forgotten.
 */
struct sellers {
  uint64_t at[DW_MAX_SHARES];
  size_t n;
  struct stock_exclusions excluded;
  uint64_t quiet; /* the bits of those that are excluded although they have confirmed all writes */
};

static void add_seller(struct sellers *all, uint64_t cluster) {
  for (size_t i = 0; i < all->n; i++)
    if (all->at[i] == cluster) return;
  if (all->n < DW_MAX_SHARES) all->at[all->n++] = cluster;
}

static void find_sellers(const struct merge_state *s, struct slice key, struct sellers *all) {
  all->quiet = all->n = 0;
  all->excluded = (struct stock_exclusions){0};
  add_seller(all, s->cluster);
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->holder != EVERY_CLUSTER && slice_begins(key, row_prefix(r))) add_seller(all, r->holder);
  }
  for (size_t i = all->n; i-- > 1;)
    if (merge_is_forgotten(s, all->at[i])) all->at[i] = all->at[--all->n];
}

/* ---- sales and moves ------------------------------------------------------------------------------- */

/* Returns true if the cluster has not confirmed this one's last write. */
static bool lags(const struct merge *m, uint64_t cluster, struct slice key) {
  const struct merge_state *s = &m->state;
  const dw_lsn last = merge_rows_seen(&s->progress, s->cluster, key, s->marked);
  return merge_rows_seen(&s->progress, cluster, key, s->marked) < greatest(last, m->marked_lsn);
}

static int64_t stock_within_reach(struct merge *m, struct slice key) {
  const uint64_t now_ns = engine_mono_ns(m->engine);
  uint64_t amount = 0;
  struct sellers all;
  find_sellers(&m->state, key, &all);
  for (size_t i = 0; i < all.n; i++)
    if (i == 0 || contact_await(contact_of(&m->contacts, all.at[i]), lags(m, all.at[i], key), now_ns))
      amount += (uint64_t)stock_share(&m->record, all.at[i]);
  return (int64_t)amount;
}

int shares_prepare_sale(struct merge *m, struct write_view *v, struct slice key, uint64_t amount) {
  const int rc = recovery_check_spending(m, v, key, "sell `bounded` stock");
  if (rc) return rc;
  m->sells = true;
  const int64_t share = stock_share(&m->record, m->state.cluster), total = stock_total(&m->record);
  if (share > 0 && amount <= (uint64_t)share) return m->pending_lsn ? DW_OK : write_view_require_failover_safety(v);
  if (total <= 0 || amount > (uint64_t)total) return DW_OK; /* merge_update refuses the sale */
  if (share + stock_requested(&m->record, m->state.cluster) < (int64_t)amount)
    merge_tasks_note_shortage(m, (int64_t)amount - share);
  if (!write_trigger_may_wait(v, CONTACT_NS) || stock_within_reach(m, key) < (int64_t)amount) return DW_OK;
  m->sale_waited_ns = engine_mono_ns(m->engine);
  merge_tasks_look_again(m);
  return write_trigger_wait(v);
}

void shares_note_arrival(struct merge *m, struct write_view *v) {
  write_trigger_wake(v); /* a sale may be waiting for this stock */
  for (uint32_t i = 0; i < m->joined.sums_n; i++) {
    const struct merge_sum *sum = &m->joined.sums[i];
    if (sum->origin.cluster == m->state.cluster || sum->lsn <= merge_record_sum_lsn(&m->record, sum)) continue;
    struct contact *c = contact_of(&m->contacts, sum->origin.cluster);
    if (sum->account == MERGE_ACCOUNT_REQUESTS) c->asked_ns = engine_mono_ns(m->engine);
    /* Links bring no progress while any rule differs, so the stock itself must count as an answer. */
    if (sum->account == m->state.cluster && contact_note_progress(c, true, engine_mono_ns(m->engine)))
      merge_tasks_rescan(m->engine);
  }
}

/* Returns a forgotten cluster whose share this cluster should take, or 0. */
static uint64_t find_inheritance(const struct merge_state *s, struct slice key, const struct merge_record *record) {
  EACH_ROW(r, &s->progress, ROW_FORGOTTEN) {
    const uint64_t cluster = r->origin.cluster;
    if (r->holder == s->cluster && stock_share(record, cluster) && merge_inherits(s, cluster, key)) return cluster;
  }
  return 0;
}

static bool would_move(const struct merge *m, const struct sellers *all, const struct merge_record *r,
                       struct merge_record *scratch) {
  const struct merge_writer trial = {.origin = m->origin, .lsn = UINT64_MAX};
  return all->n > 1 && (merge_join(scratch, r, r, NULL) ||
                        stock_rebalance(scratch, &trial, all->at, all->n, all->excluded) != DW_NOT_FOUND);
}

bool shares_should_move(const struct merge *m, struct slice key, const struct merge_record *r,
                        struct merge_record *scratch) {
  struct sellers all;
  find_sellers(&m->state, key, &all);
  return find_inheritance(&m->state, key, r) || would_move(m, &all, r, scratch);
}

/* Excludes the clusters that have not answered after `since_ns`. A new request is served anyway, because a buyer may be
 * waiting for that stock. Returns true if one of them may still be about to confirm this cluster's last write. */
static bool exclude_absent(struct merge *m, struct slice key, uint64_t since_ns, struct sellers *all) {
  const uint64_t now_ns = engine_mono_ns(m->engine);
  bool may_confirm = false;
  for (size_t i = 1; i < all->n; i++) {
    struct contact *c = contact_of(&m->contacts, all->at[i]);
    const bool is_behind = lags(m, all->at[i], key);
    if (contact_has_answered(c, is_behind, since_ns)) continue;
    all->excluded.refills |= 1ull << i;
    if (!contact_has_just_asked(c, now_ns)) all->excluded.requests |= 1ull << i;
    if (!is_behind) all->quiet |= 1ull << i;
    may_confirm |= is_behind && contact_await(c, true, now_ns);
  }
  return may_confirm;
}

/* A quiet cluster has nothing to answer, whether it has failed or not. */
static bool would_move_to_quiet(struct merge *m, struct sellers all) {
  all.excluded.requests &= ~all.quiet;
  all.excluded.refills &= ~all.quiet;
  return all.quiet && would_move(m, &all, &m->record, &m->joined);
}

/* Two clusters whose buyers wait would hand each other their shares for ever. So the one with the lower id keeps its
 * share meanwhile. Returns true if it leaves out the others for that reason. */
static bool keep_for_own_sale(const struct merge *m, struct sellers *all) {
  if (!stock_requested(&m->record, m->state.cluster) || engine_mono_ns(m->engine) > m->sale_waited_ns + CONTACT_NS / 4)
    return false;
  for (size_t i = all->n; i-- > 1;)
    if (all->at[i] > m->state.cluster) all->at[i] = all->at[--all->n];
  all->excluded.refills = UINT64_MAX;
  return true;
}

static int request(struct merge *m, struct write_view *v, dw_batch *out, int64_t needed) {
  const bool wrote = m->wrote;
  const struct merge_writer w = merge_writer_of(m, v);
  const int rc = stock_request(&m->record, &w, stock_share(&m->record, m->state.cluster) + needed);
  if (rc != DW_NOT_FOUND) return rc ? rc : merge_key_store(m, out, &m->record);
  m->wrote = wrote;
  return DW_OK;
}

int shares_work(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k,
                struct stock_task task) {
  struct sellers all;
  if (task.needed) return request(m, v, out, task.needed);
  if (!shares_should_move(m, k->key, &m->record, &m->joined) || recovery_waits(m, k->key)) return DW_OK;
  find_sellers(&m->state, k->key, &all);
  const bool is_keeping = keep_for_own_sale(m, &all);
  const bool may_confirm = exclude_absent(m, k->key, task.since_ns ? task.since_ns : engine_mono_ns(m->engine), &all);
  const uint64_t forgotten = find_inheritance(&m->state, k->key, &m->record);
  const bool moves = forgotten || would_move(m, &all, &m->record, &m->joined);
  const bool probes = !moves && !is_keeping && would_move_to_quiet(m, all);
  int rc = moves || probes ? write_view_require_failover_safety(v) : DW_OK;
  if (rc) return rc;
  if (probes) merge_mark(m);
  if (!moves) {
    if (probes || is_keeping || may_confirm) merge_tasks_look_again(m);
    return DW_OK;
  }
  const struct merge_writer w = merge_writer_of(m, v);
  rc = forgotten ? stock_inherit(&m->record, &w, forgotten)
                 : stock_rebalance(&m->record, &w, all.at, all.n, all.excluded);
  return rc ? rc : merge_key_store(m, out, &m->record);
}

/* ---- dw_merge_shares ------------------------------------------------------------------------------- */

static int list_shares(const struct merge_state *s, struct slice key, const struct merge_record *r, dw_share *shares,
                       size_t *count) {
  struct sellers all;
  find_sellers(s, key, &all);
  for (uint32_t i = 0; i < r->sums_n; i++) {
    const uint64_t account = r->sums[i].account;
    if (account > MERGE_ACCOUNT_REQUESTS && (stock_share(r, account) || !merge_is_forgotten(s, account)))
      add_seller(&all, account);
  }
  for (size_t i = 0; i < all.n; i++) {
    shares[i] = (dw_share){.amount = stock_share(r, all.at[i]), .requested = stock_requested(r, all.at[i])};
    snprintf(shares[i].cluster, sizeof shares[i].cluster, "%.63s", merge_cluster_name(s, all.at[i]).text);
  }
  *count = all.n;
  return DW_OK;
}

static int read_record(const struct keyspace *space, unsigned database, struct slice key, struct buf *bytes,
                       struct merge_record *r) {
  const uint8_t db = (uint8_t)database, no_field[2] = {0};
  struct buf record_key = {0};
  struct value_head head;
  int rc = buf_splice(&record_key, 0, 0, (struct slice[]){{&db, 1}, key, {no_field, 2}}, 3);
  if (rc == DW_OK) rc = keyspace_get(space, NS_MERGE_STATE, buf_slice(&record_key), &head, bytes);
  buf_free(&record_key);
  if (rc == DW_NOT_FOUND) return dw_fail(DW_NOT_FOUND, "the key has no stock");
  return rc ? rc : merge_record_decode(r, bytes->data, bytes->len);
}

int dw_merge_shares(dw_engine *e, unsigned database, const void *key, size_t klen, dw_share shares[DW_MAX_SHARES],
                    size_t *count) {
  CANCEL_GUARD;
  const struct slice name = {key, klen};
  struct keyspace space = {0};
  struct merge_state s = {0};
  struct merge_record r = {0};
  struct buf bytes = {0};
  if (!e || !shares || !count) return dw_fail_null("dw_merge_shares", !e ? "the engine" : "an output");
  *count = 0;
  int rc = database < DATABASES ? batch_check_key(key, klen)
                                : dw_fail(DW_INVALID, "the database must be below %u", DATABASES);
  if (rc == DW_OK) rc = dw_snapshot_create(e, NULL, &space.snapshot);
  if (rc == DW_OK) rc = merge_state_read(e, &space, &s);
  if (rc == DW_OK && (!merge_is_linked(&s, name) || merge_rule_of(&s, name).kind != MERGE_BOUNDED))
    rc = dw_fail(DW_INVALID, "the key has no shares, because it is not linked or its merge rule is not `bounded`");
  if (rc == DW_OK) rc = read_record(&space, database, name, &bytes, &r);
  if (rc == DW_OK) rc = list_shares(&s, name, &r, shares, count);
  dw_snapshot_destroy(space.snapshot);
  merge_state_free(&s);
  merge_record_free(&r);
  buf_free(&bytes);
  return rc;
}
