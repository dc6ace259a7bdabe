/* The history of epochs: which node began each epoch, and at which LSN. */
#ifndef DW_ENGINE_ROLE_EPOCHS_H
#define DW_ENGINE_ROLE_EPOCHS_H

#include "dabbawal_admin.h"
#include "engine/core/engine.h"

#define EPOCHS_MAX 4096u
struct epoch_list {
  struct epoch_record *records; /* sorted by epoch */
  size_t count, cap;
  _Atomic uint64_t gap_epoch;   /* last_gap.epoch, for readers without the mutex */
  struct epoch_record last_gap; /* the newest one with a gap, even if `records` has dropped it; or all zero */
};

/* Replaces the content of the list with the store's history. The engine may be NULL. */
int epochs_load(dw_engine *, struct store *, struct epoch_list *);
/* Reserves capacity, so that epochs_add cannot fail. Returns DW_NO_MEMORY on failure. */
int epochs_reserve(struct epoch_list *, size_t more);
void epochs_add(struct epoch_list *, const struct epoch_record *);
/* Removes the epochs above `above`, whose blocks were cut from the log or never applied. */
void epochs_cut(struct epoch_list *, uint64_t above);
void epochs_replace(struct epoch_list *, const struct epoch_list *with); /* takes its records, and frees nothing */
/* Adds the epochs that begin in the log after `from`, which the store does not have yet. Does not read the log if the
 * list already has the log's last epoch. */
int epochs_read(struct wal *, const struct wal_pos *from, struct epoch_list *);
/* Returns false if the block does not begin an epoch or cannot be decoded. */
bool epochs_of_block(const struct wal_block *, struct epoch_record *);
/* Returns true if the two histories used the same number, up to `upto`, for different epochs. */
bool epochs_contradict(const struct epoch_list *, const struct epoch_list *, uint64_t upto);

/* Appends and syncs the first block of an epoch. Call it without the engine's mutex. */
WITHOUT_MU int epoch_start(dw_engine *, uint64_t epoch, uint32_t reason, dw_history_gap, dw_lsn commit_lsn);
/* Returns the highest epoch in the log or the history. */
uint64_t epochs_last(const dw_engine *);
/* Like epochs_last, but includes an epoch that this node reserved and did not begin. */
uint64_t epochs_last_taken(const dw_engine *);
/* Builds the operation that stores an epoch record. The operation points into `key` and `val`. */
int epoch_system_op(const struct epoch_record *, uint8_t key[32], uint8_t val[WAL_EPOCH_RECORD_BYTES], struct wal_op *);

#endif
