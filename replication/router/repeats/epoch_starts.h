/* The primary's latest epochs, which tell whether it has a write that an earlier primary acknowledged. No I/O. */
#ifndef DW_ROUTER_EPOCH_STARTS_H
#define DW_ROUTER_EPOCH_STARTS_H

#include <stdbool.h>

#include "dabbawal_collections.h"

#define EPOCH_STARTS_MAX 16u

struct epoch_starts {
  size_t count;
  struct {
    uint64_t epoch, lsn; /* the last LSN before the epoch */
  } at[EPOCH_STARTS_MAX];
};

/* Takes a reply to INFO REPLICATION. The list is empty if the node's release does not report it. */
void epoch_starts_load(struct epoch_starts *, dw_bytes info);
/* For a write of an earlier epoch. Returns false if the primary lacks it, or if the list does not reach back to it. */
bool epoch_starts_include(const struct epoch_starts *, uint64_t epoch, uint64_t lsn);
bool epoch_starts_between(const struct epoch_starts *, uint64_t after,
                          uint64_t before); /* true if it lists such an epoch */
/* Gives the last LSN before the first epoch that is later than `epoch`. Returns false if it lists none. */
bool epoch_starts_after(const struct epoch_starts *, uint64_t epoch, uint64_t *lsn);
/* Returns the epoch that wrote this LSN, or 0 if the list does not reach back to it. */
uint64_t epoch_starts_find(const struct epoch_starts *, uint64_t lsn);
/* For an epoch whose write the primary has. Returns a later one if it will soon leave the list. That is not the latest,
 * which even a failover without loss can drop if it has no commits. */
uint64_t epoch_starts_renew(const struct epoch_starts *, uint64_t epoch);

#endif
