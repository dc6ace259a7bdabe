/* See stock.h. */
#include "engine/merge/rules/stock.h"

#include "engine/merge/rules/sums.h"
#include "wal/base/minmax.h"

static const struct merge_rule bounded = {.kind = MERGE_BOUNDED};

int64_t stock_total(const struct merge_record *r) {
  return merge_number(r, &bounded);
}

/* A value from before the rule became `bounded` belongs to the cluster that wrote it. */
int64_t stock_share(const struct merge_record *r, uint64_t cluster) {
  const struct merge_entry *base = merge_winner(r, &bounded);
  uint64_t share = base && base->origin.cluster == cluster ? (uint64_t)merge_base(base) : 0;
  for (uint32_t i = 0; i < r->sums_n; i++)
    if (r->sums[i].account == cluster) share += sum_amount(&r->sums[i]);
  return (int64_t)share;
}

/* Negative if the cluster has received more than it asked for. */
static int64_t requested_minus_received(const struct merge_record *r, uint64_t cluster) {
  uint64_t amount = 0;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    const struct merge_sum *s = &r->sums[i];
    if (s->origin.cluster == cluster && s->account == MERGE_ACCOUNT_REQUESTS) amount += sum_amount(s);
    if (s->origin.cluster != cluster && s->account == cluster) amount -= sum_amount(s);
  }
  return (int64_t)amount;
}

static uint64_t positive(int64_t v) {
  return v > 0 ? (uint64_t)v : 0;
}

int64_t stock_requested(const struct merge_record *r, uint64_t cluster) {
  return (int64_t)positive(requested_minus_received(r, cluster));
}

int stock_request(struct merge_record *r, const struct merge_writer *w, int64_t needed) {
  const uint64_t self = w->origin.cluster, share = positive(stock_share(r, self));
  if (needed > stock_total(r) || positive(needed) <= share + positive(stock_requested(r, self))) return DW_NOT_FOUND;
  const uint64_t missing = positive(needed) - share;
  return merge_add_step(r, w, MERGE_ACCOUNT_REQUESTS, missing - (uint64_t)requested_minus_received(r, self));
}

/* Returns how much `from` gives to `to` without being asked. The giver keeps an even share, and `to` must be below half
 * of one, so two clusters never pass stock back and forth. Each giver assumes that all who have a surplus give too. */
static uint64_t refill(const struct merge_record *r, uint64_t from, uint64_t to, uint64_t even, uint64_t givers) {
  const uint64_t own = positive(stock_share(r, from)), theirs = positive(stock_share(r, to));
  if (own <= even || theirs >= (even + 1) / 2) return 0;
  return least(own - even, (even - theirs + givers - 1) / givers);
}

static int give(struct merge_record *r, const struct merge_writer *w, uint64_t to, uint64_t amount, bool *moved) {
  if (!amount) return DW_OK;
  *moved = true;
  const int rc = merge_add_step(r, w, w->origin.cluster, 0 - amount);
  return rc ? rc : merge_add_step(r, w, to, amount);
}

int stock_inherit(struct merge_record *r, const struct merge_writer *w, uint64_t cluster) {
  const uint64_t amount = (uint64_t)stock_share(r, cluster);
  const int rc = merge_add_step(r, w, cluster, 0 - amount);
  return rc ? rc : merge_add_step(r, w, w->origin.cluster, amount);
}

/* Returns true if the writer's last change to the stock was a request. */
static bool awaits_sale(const struct merge_record *r, const struct merge_writer *w) {
  dw_lsn requested = 0, changed = 0;
  for (uint32_t i = 0; i < r->sums_n; i++) {
    const struct merge_sum *s = &r->sums[i];
    if (merge_origin_compare(s->origin, w->origin) != 0) continue;
    if (s->account == MERGE_ACCOUNT_REQUESTS) requested = s->lsn;
    if (s->account == w->origin.cluster) changed = s->lsn;
  }
  return requested > changed;
}

int stock_rebalance(struct merge_record *r, const struct merge_writer *w, const uint64_t *clusters, size_t n,
                    struct stock_exclusions excluded) {
  const uint64_t self = w->origin.cluster;
  uint64_t sellers = 1, givers = 1;
  bool moved = false;
  int rc = DW_OK;
  for (size_t i = 0; rc == DW_OK && i < n; i++) {
    if (clusters[i] == self) continue;
    sellers++;
    if (excluded.requests >> i & 1) continue;
    rc = give(r, w, clusters[i], least(positive(stock_share(r, self)), positive(stock_requested(r, clusters[i]))),
              &moved);
  }
  /* A cluster that has asked for stock needs more than an even share, so it gives only on request. Otherwise the stock
   * would leave again before the client could repeat its sale. */
  if (rc || moved || awaits_sale(r, w)) return rc ? rc : moved ? DW_OK : DW_NOT_FOUND;
  const uint64_t even = positive(stock_total(r)) / sellers;
  for (size_t i = 0; i < n; i++) givers += clusters[i] != self && positive(stock_share(r, clusters[i])) > even;
  for (size_t i = 0; rc == DW_OK && i < n; i++)
    if (clusters[i] != self && !(excluded.refills >> i & 1))
      rc = give(r, w, clusters[i], refill(r, self, clusters[i], even, givers), &moved);
  return rc ? rc : moved ? DW_OK : DW_NOT_FOUND;
}

/* Progress arrives after changes, so it can also cover a sale and not yet the stock that was sold. */
static bool splits_share(const struct merge_record *r, uint64_t cluster, merge_progress_fn merged, void *arg) {
  uint64_t parts[2] = {0};
  for (const struct merge_sum *s = r->sums; s < r->sums + r->sums_n; s++)
    if (s->account == cluster) parts[s->lsn > merged(arg, s->origin)] += sum_amount(s);
  return (int64_t)parts[0] < 0 || (int64_t)parts[1] < 0;
}

bool stock_builds_on_dropped(const struct merge_record *r, const struct merge_record *theirs, merge_progress_fn merged,
                             void *arg) {
  for (uint32_t i = 0; i < r->sums_n; i++) {
    const struct merge_sum *s = &r->sums[i];
    if (s->account <= MERGE_ACCOUNT_REQUESTS || merge_record_sum_lsn(theirs, s)) continue;
    const dw_lsn had = merged(arg, s->origin);
    if (s->lsn <= had) continue;
    if (s->first_lsn <= had ? !s->reset_steps : !theirs->sums_n && splits_share(r, s->account, merged, arg))
      return true;
  }
  return false;
}

static bool is_share_in_use(const struct merge_record *r, uint64_t cluster, const struct merge_record *local,
                            merge_progress_fn merged, void *arg) {
  for (const struct merge_sum *s = r->sums; s < r->sums + r->sums_n; s++)
    if (s->account == cluster && s->origin.cluster == cluster &&
        s->lsn > greatest(merge_record_sum_lsn(local, s), merged(arg, s->origin)))
      return true;
  return splits_share(r, cluster, merged, arg);
}

void stock_remove_erased(struct merge_record *incoming, const struct merge_record *local, merge_progress_fn merged,
                         void *arg) {
  for (uint32_t i = incoming->sums_n; i-- > 0;) {
    if (i >= incoming->sums_n || is_share_in_use(incoming, incoming->sums[i].account, local, merged, arg)) continue;
    const uint64_t account = incoming->sums[i].account;
    uint32_t kept = 0;
    for (const struct merge_sum *s = incoming->sums; s < incoming->sums + incoming->sums_n; s++)
      if (s->account != account || merge_record_sum_lsn(local, s) || s->lsn > merged(arg, s->origin))
        incoming->sums[kept++] = *s;
    incoming->sums_n = kept;
  }
}
