/* The shares of a `bounded` stock. A cluster sells only from its own share, and only that cluster can reduce the share,
 * so the stock never falls below zero. Requests and moves are writes to the key's merge record, which links replicate
 * like any other. */
#ifndef DW_ENGINE_MERGE_RULES_STOCK_H
#define DW_ENGINE_MERGE_RULES_STOCK_H

#include "engine/merge/rules/rules.h"

/* The clusters that get no stock. Each mask has a bit for each index into a list of clusters. */
struct stock_exclusions {
  uint64_t requests; /* their requests are not served */
  uint64_t refills;  /* they are not refilled */
};

int64_t stock_total(const struct merge_record *);
int64_t stock_share(const struct merge_record *, uint64_t cluster);
/* Returns how much the cluster has asked for and not yet received. */
int64_t stock_requested(const struct merge_record *, uint64_t cluster);

/* Asks the other clusters to raise the writer's share to `needed`. Returns DW_NOT_FOUND and changes nothing if the
 * whole stock is smaller, or if enough was requested already. */
int stock_request(struct merge_record *, const struct merge_writer *, int64_t needed);
/* Moves stock from the writer's share to other clusters: first what they have requested, then enough to refill those
 * that have less than half of an even share. `clusters` lists the clusters that sell this stock, and may include the
 * writer's. Returns DW_NOT_FOUND if nothing moves. Without sales and requests, the moves come to an end. */
int stock_rebalance(struct merge_record *, const struct merge_writer *, const uint64_t *clusters, size_t n,
                    struct stock_exclusions);
/* Moves the whole share of a forgotten cluster to the writer. Two clusters must never do this concurrently. */
int stock_inherit(struct merge_record *, const struct merge_writer *, uint64_t cluster);

/* Returns true if the record has steps that build on sums which another cluster has dropped from its record `theirs`.
 * `merged` is that cluster's progress. Only a restore that applies an erasure drops sums that are still in use. They
 * must then all stay, because any part of them would be a wrong amount. */
bool stock_builds_on_dropped(const struct merge_record *, const struct merge_record *theirs, merge_progress_fn merged,
                             void *arg);

/* Replaces merge_record_remove_dropped for a stock that this cluster's restore has dropped from `local`. A sum does not
 * show whether it includes a sale, so a share stays whole if its owner has made any later step. */
void stock_remove_erased(struct merge_record *incoming, const struct merge_record *local, merge_progress_fn merged,
                         void *arg);

#endif
