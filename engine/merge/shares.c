/* The `bounded` rule in the engine. rules/stock.h decides what moves; this file makes sales and moves safe from
 * failovers and restores. */
#include <stdio.h>

#include "engine/collections/records.h"
#include "engine/commit/batch_v2.h"
#include "engine/core/access.h"
#include "engine/core/cancel_guard.h"
#include "engine/merge/rules/stock.h"
#include "engine/merge/tasks.h"
#include "engine/role/history.h"

/* In NS_CLUSTER: the id of the cluster that may use this cluster's shares. */
static const struct slice owner_key = {(const uint8_t *)"shares", 6};
/* In NS_CLUSTER: the epoch of the last gap (history.h) after which this cluster has caught up. */
static const struct slice gap_key = {(const uint8_t *)"shares-gap", 10};

/* The clusters that take part in a key: this one, and those whose progress includes the key, unless they are forgotten.
 */
struct sellers {
  uint64_t at[DW_MAX_SHARES];
  size_t n;
};

static void add_seller(struct sellers *all, uint64_t cluster) {
  for (size_t i = 0; i < all->n; i++)
    if (all->at[i] == cluster) return;
  if (all->n < DW_MAX_SHARES) all->at[all->n++] = cluster;
}

static void find_sellers(const struct merge_state *s, struct slice key, struct sellers *all) {
  all->n = 0;
  add_seller(all, s->cluster);
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (r->holder != EVERY_CLUSTER && slice_begins(key, row_prefix(r))) add_seller(all, r->holder);
  }
  for (size_t i = all->n; i-- > 1;)
    if (merge_is_forgotten(s, all->at[i])) all->at[i] = all->at[--all->n];
}

/* ---- lost history ---------------------------------------------------------------------------------- */

static int compare_owner(void *arg, const struct value_head *head, const char *val, size_t n) {
  const struct hash128 id = engine_cluster_id(arg);
  (void)head;
  return n == sizeof id && memcmp(val, &id, n) == 0 ? DW_OK : DW_STALE;
}

static int compare_gap(void *epoch, const struct value_head *head, const char *val, size_t n) {
  (void)head;
  return n == sizeof(uint64_t) && get_u64(val) == *(const uint64_t *)epoch ? DW_OK : DW_STALE;
}

/* Returns DW_STALE if this cluster may have lost sales and has not caught up, and DW_NOT_FOUND if no owner is recorded.
 * The owner reveals a restore by a release that did not record gaps. */
static int check_owner(struct merge *m, struct write_view *v) {
  int rc = write_view_get(v, NS_CLUSTER, owner_key.data, owner_key.n, compare_owner, m->engine);
  uint64_t gap = rc ? 0 : history_get(m->engine).gap_epoch;
  if (!gap) return rc;
  rc = write_view_get(v, NS_CLUSTER, gap_key.data, gap_key.n, compare_gap, &gap);
  return rc == DW_NOT_FOUND ? DW_STALE : rc;
}

static int put_owner(struct merge *m, dw_batch *out) {
  const struct hash128 id = engine_cluster_id(m->engine);
  uint8_t gap[sizeof(uint64_t)];
  put_u64(gap, history_get(m->engine).gap_epoch);
  const int rc = get_u64(gap) ? batch_put_in(out, NS_CLUSTER, gap_key.data, gap_key.n, gap, sizeof gap) : DW_OK;
  return rc ? rc : batch_put_in(out, NS_CLUSTER, owner_key.data, owner_key.n, &id, sizeof id);
}

int shares_note_owner(struct merge *m, struct write_view *v, dw_batch *out) {
  const int rc = check_owner(m, v);
  return rc == DW_NOT_FOUND ? put_owner(m, out) : rc == DW_STALE ? DW_OK : rc;
}

/* Another cluster's progress is recorded only after its changes. So if it has seen a write of the current origin, this
 * cluster has everything that it had received before the gap. */
static bool caught_up_within(const struct merge *m, struct slice prefix) {
  EACH_ROW(r, &m->state.progress, ROW_SEEN) {
    const bool is_other = r->holder != EVERY_CLUSTER && r->holder != m->state.cluster;
    if (is_other && slice_begins(prefix, row_prefix(r)) &&
        !merge_rows_seen(&m->state.progress, r->holder, prefix, m->origin))
      return false;
  }
  return true;
}

/* The sellers can differ only where a rule or a link begins. */
static bool caught_up(const struct merge *m) {
  const struct merge_state *s = &m->state;
  EACH_ROW(r, &s->settings, ROW_RULE) {
    if (r->rule.kind == MERGE_BOUNDED && !caught_up_within(m, row_prefix(r))) return false;
  }
  EACH_ROW(r, &s->progress, ROW_SEEN) {
    if (merge_rule_of(s, row_prefix(r)).kind == MERGE_BOUNDED && !caught_up_within(m, row_prefix(r))) return false;
  }
  return true;
}

int shares_recover(struct merge *m, struct write_view *v, dw_batch *out, bool *waiting) {
  const int rc = check_owner(m, v);
  if (rc != DW_STALE) return rc == DW_NOT_FOUND ? DW_OK : rc;
  if (caught_up(m)) return put_owner(m, out);
  *waiting = true;
  if (merge_origin_compare(m->state.marked, m->origin) != 0) merge_writer_of(m, v); /* a write for the others to see */
  return DW_OK;
}

/* ---- sales and moves ------------------------------------------------------------------------------- */

static int check_may_sell(struct merge *m, struct write_view *v) {
  const int rc = check_owner(m, v);
  if (rc == DW_STALE)
    return dw_fail(DW_CONFLICT, "nothing was done: this cluster was restored from a backup, copied or promoted by "
                                "force, so it cannot sell `bounded` "
                                "stock until it has caught up with all linked clusters; see `dabbawal link list`");
  return rc == DW_NOT_FOUND ? DW_OK : rc;
}

int shares_adopt_sales(struct merge *m, struct write_view *v) {
  const int rc = check_may_sell(m, v);
  return rc ? rc : write_view_require_failover_safety(v);
}

int shares_prepare_sale(struct merge *m, struct write_view *v, uint64_t amount) {
  const int rc = check_may_sell(m, v);
  if (rc) return rc;
  m->sells = true;
  const int64_t share = stock_share(&m->record, m->state.cluster), total = stock_total(&m->record);
  if (share > 0 && amount <= (uint64_t)share) return m->pending_lsn ? DW_OK : write_view_require_failover_safety(v);
  if (total > 0 && amount <= (uint64_t)total && share + stock_requested(&m->record, m->state.cluster) < (int64_t)amount)
    merge_tasks_note_shortage(m, (int64_t)amount);
  return DW_OK; /* merge_update refuses the sale */
}

/* Returns a forgotten cluster whose share this cluster should take, or 0. */
static uint64_t find_inheritance(const struct merge_state *s, struct slice key, const struct merge_record *record) {
  EACH_ROW(r, &s->progress, ROW_FORGOTTEN) {
    const uint64_t cluster = r->origin.cluster;
    if (r->holder == s->cluster && stock_share(record, cluster) && merge_inherits(s, cluster, key)) return cluster;
  }
  return 0;
}

bool shares_should_move(const struct merge *m, struct slice key, const struct merge_record *r,
                        struct merge_record *scratch) {
  const struct merge_writer trial = {.origin = m->origin, .lsn = UINT64_MAX};
  struct sellers all;
  if (find_inheritance(&m->state, key, r)) return true;
  find_sellers(&m->state, key, &all);
  return all.n > 1 &&
         (merge_join(scratch, r, r, NULL) || stock_rebalance(scratch, &trial, all.at, all.n) != DW_NOT_FOUND);
}

static int request(struct merge *m, struct write_view *v, dw_batch *out, int64_t needed) {
  const bool wrote = m->wrote;
  const struct merge_writer w = merge_writer_of(m, v);
  const int rc = stock_request(&m->record, &w, needed);
  if (rc != DW_NOT_FOUND) return rc ? rc : merge_key_store(m, out, &m->record);
  m->wrote = wrote;
  return DW_OK;
}

int shares_work(struct merge *m, struct write_view *v, dw_batch *out, const struct merge_key *k, int64_t needed) {
  struct sellers all;
  if (needed) return request(m, v, out, needed);
  if (!shares_should_move(m, k->key, &m->record, &m->joined)) return DW_OK;
  int rc = check_owner(m, v);
  if (rc == DW_STALE) return DW_OK;
  if (rc == DW_OK || rc == DW_NOT_FOUND) rc = write_view_require_failover_safety(v);
  if (rc) return rc;
  const struct merge_writer w = merge_writer_of(m, v);
  find_sellers(&m->state, k->key, &all);
  const uint64_t forgotten = find_inheritance(&m->state, k->key, &m->record);
  rc = forgotten ? stock_inherit(&m->record, &w, forgotten) : stock_rebalance(&m->record, &w, all.at, all.n);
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
