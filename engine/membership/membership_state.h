/* The engine's side of membership.h. `mu` is the engine's mutex. */
#ifndef DW_ENGINE_MEMBERSHIP_MEMBERSHIP_STATE_H
#define DW_ENGINE_MEMBERSHIP_MEMBERSHIP_STATE_H

#include <stdatomic.h>

#include "engine/membership/membership.h"
#include "wal/base/status.h"

struct request_list;
struct store;
struct wal;
struct write_request;

struct logged_record {
  struct member_record *record; /* owned; NULL if there is none */
  dw_lsn lsn;                   /* 0 for a record from the store */
};

struct membership_state {
  struct logged_record newest; /* mu */

  /* Derived from `newest`, for readers without mu. */
  atomic_uint_fast64_t changes;
  atomic_uint voters, acks;
  atomic_uint_fast64_t priority; /* the priority plus 1, or 0 if the node's own option applies */
  atomic_bool removed;           /* removed.h */

  /* The write of engine_membership_write: mu. */
  struct member_record *proposed; /* until it is in the log */
  bool writing;
  int rc;
  dw_lsn lsn;
  struct dw_message why;
};

/* The functions that find a record leave it in *out, whose `record` the caller frees. Errors: DW_CORRUPT,
 * DW_UNSUPPORTED, DW_IO, DW_NO_MEMORY. */

/* Finds the newest record of a cluster in a store, and in the log from the store's position up to LSN `upto`. `wal`
 * may be NULL. */
int membership_find(const struct hash128 *cluster_id, struct store *, struct wal *, const struct wal_pos *from,
                    dw_lsn upto, struct logged_record *out);
/* Finds the newest record in blocks that are about to be appended. */
int membership_find_in(const struct hash128 *cluster_id, struct wal_block *const *, size_t n,
                       struct logged_record *out);
/* Puts *other into effect, and leaves the previous record there. Requires mu. */
void membership_swap(dw_engine *, struct logged_record *other);

/* At open: loads the record. `in_log` says whether the unapplied log may contain one. */
int membership_open(dw_engine *, bool in_log);
void membership_free(dw_engine *);

/* Just before a write is logged on a primary with a record: gives it the record's `acks` unless it chose its own.
 * Returns DW_NOT_ENOUGH_FOLLOWERS if it needs more followers than the record has. Requires mu. */
int membership_admit(dw_engine *, struct write_request *);
/* The proposed record is in the log and in the commit gate. Requires mu. */
void membership_logged(dw_engine *, dw_lsn, struct request_list *done);

/* For a primary that takes over the uncommitted end of its log, while nothing appends to it. */

/* Returns the default acknowledgements of the block at `lsn`. */
uint32_t membership_acks_at(const dw_engine *, dw_lsn lsn);
/* Returns true if the block is a record that the commit gate must hold back. */
bool membership_gates(const dw_engine *, const struct block_header *);
/* If the newest record is forced, releases what it overrides in the commit gate. Requires mu. */
void membership_release_forced(dw_engine *);

#endif
