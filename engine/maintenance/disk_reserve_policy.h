/* Decides how a node gets out of a full disk. Pure; disk_reserve.c carries the decisions out.
 *
 * Deleting data needs space first: for the log record, and for the compaction that drops the values. So a node keeps a
 * preallocated reserve file, and lends its space only to work that frees space. While the reserve is lent out, a
 * primary refuses writes that add data.
 *
 *   WATCH --disk full, garbage exists--> release the reserve --> [REOPEN] --> COMPACT --> WATCH: refill the reserve
 *
 * REOPEN is needed after RocksDB has run out of space, as in a flush. It then refuses any compaction until as much is
 * free as the compaction's input, however little the output would be. Only a new handle forgets that error. Its
 * automatic compactions stay paused until an attempt succeeds, because each failure fills the disk for a moment.
 */
#ifndef DW_ENGINE_MAINTENANCE_DISK_RESERVE_POLICY_H
#define DW_ENGINE_MAINTENANCE_DISK_RESERVE_POLICY_H

#include "engine/maintenance/retention.h"
#include "engine/store/store.h"

enum reserve_phase { RESERVE_WATCH, RESERVE_REOPEN, RESERVE_COMPACT };

/* All zeros is the state at open. */
struct reserve_plan {
  enum reserve_phase phase;
  bool lent;                        /* reserve space was handed out, and the disk has not had enough free space since */
  bool blocked;                     /* compactions fail, and uncompacted files pile up */
  uint64_t owed_to;                 /* while lent: the size that the file had before, in bytes */
  uint64_t lent_to_log;             /* while lent: bytes used for blocks that add promised data */
  uint64_t errors, deleting_writes; /* the store's counters: at the last step, and when the last attempt began */
  uint64_t attempt_ns;              /* when the last attempt ended; 0: there was none */
  uint64_t attempt_space;           /* free and reserved bytes at that time */
  uint64_t window_ns,
      window_bytes; /* when the current period began in which writes are counted, and the log's end then */
};

struct reserve_in {
  uint64_t now_ns;
  uint64_t held;          /* size of the reserve file */
  uint64_t log_end_bytes; /* grows with each append */
  bool daemon;            /* a daemon keeps a reserve even if it has no data, for its state files */
  bool reopening;         /* the reopen that was asked for has not finished */
  const struct space_in *disk;
  const struct store_health *store;
};

struct reserve_out {
  uint64_t size; /* that the file must have now */
  uint64_t owed; /* free bytes that belong to the reserve */
  bool reopen;   /* open the store again, with automatic compactions paused */
  bool reclaim;  /* call the store's `reclaim` with `how` */
  enum store_reclaim how;
};

/* Returns the size that the file must have before the first write, because the disk may fill before the first step. */
uint64_t reserve_plan_size_at_open(uint64_t free_bytes);
void reserve_plan_step(struct reserve_plan *, const struct reserve_in *, struct reserve_out *);
/* May the log use `bytes` of a reserve of `held` bytes? If so, the loan is recorded. Data gets half of the reserve
 * if it is `promised`: a follower must store it, or it is the commit of a prepared transaction. */
bool reserve_plan_lend(struct reserve_plan *, uint64_t held, uint64_t bytes, bool adds_data, bool promised);

static inline bool reserve_deletes_only(const struct reserve_plan *p) {
  return p->lent || p->blocked;
}

#endif
