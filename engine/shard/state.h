/* The state of the shard module, for the files of this folder and of move/. */
#ifndef DW_ENGINE_SHARD_STATE_H
#define DW_ENGINE_SHARD_STATE_H

#include <pthread.h>

#include "engine/conditional/key_guard.h"
#include "engine/modules/modules.h"
#include "engine/shard/shard.h"
#include "engine/txn/reservations.h"
#include "wal/base/status.h"

#define SHARD_MAP_KEY "shard-map" /* in NS_CLUSTER */

/* What readers need of one slot. A change stores `role` last, and a reader loads it first. */
enum slot_role {
  ROLE_ELSEWHERE,
  ROLE_OWNER,
  ROLE_READY,
  ROLE_LOST,
  ROLE_OUTDATED /* an unconfirmed owner that knows a newer one */
};
/* An earlier range of LSNs in which the shard served a slot. It never changes, and several slots may share it. */
struct slot_period {
  dw_lsn since, until;
  const struct slot_period *earlier;
};
struct live_slot {
  _Atomic uint8_t role;
  _Atomic dw_lsn since, until;
  const struct slot_period *_Atomic earlier; /* for snapshots that are older than the slot's return; may be NULL */
};

/* The source's hold on the slots of one attempt. It is valid only in its epoch. */
struct freeze {
  enum { FREEZE_NONE, FREEZE_PREPARES, FREEZE_WRITES } holds;
  uint64_t epoch, export_id;
  char target[SHARD_NAME_BYTES];
  struct slot_set slots;
};

struct shard {
  /* These follow the installed map. Any thread may read them. */
  atomic_bool in_use;
  struct live_slot *_Atomic slots; /* SLOT_COUNT of them; allocated before the first map is installed */
  _Atomic uint64_t confirmed_gap;  /* the gap_epoch with which this cluster is confirmed; UINT64_MAX: none */
  _Atomic uint64_t changes, releases;
  atomic_bool has_other_slots;   /* the served slots have changed since the sweep has last cleared this */
  _Atomic dw_lsn import_attempt; /* 0 without an import */
  _Atomic uint8_t import_phase;

  atomic_bool is_replaced; /* `heard` replaces the map's own entry */

  /* See start.h. They change only under `mu`. */
  atomic_bool is_cleared, is_waiting;
  atomic_bool has_answered[MAX_SHARDS];

  pthread_mutex_t mu; /* guards the next four */
  const struct shard_map *map;
  struct shard_entry heard; /* from shard_notice_map, or zero */
  struct shard_listener *listeners;
  struct period_block *periods; /* the newest block; private to shard.c */

  /* The holder of the log role changes these. */
  struct freeze freeze;
  _Atomic uint64_t thaw_due_ns; /* when the freeze must end; 0 without one */
  dw_lsn spoiled_attempt;       /* a write has changed what this import has copied */
  _Atomic uint64_t restarts;    /* rises when all exports must start again */

  _Atomic uint64_t export_ids;
  _Atomic uint64_t outdated_export; /* the exports up to this id must not go on reading their snapshots */
  atomic_bool is_thawing;
  unsigned thaw_attempts; /* only for the maintenance job */
};

static inline struct shard *shard_of(const dw_engine *e) {
  return MODULE_STATE(e, shard);
}

extern const struct key_guard shard_guard; /* guard.c */

static inline bool shard_serves(dw_engine *e) {
  return shard_is_confirmed(e) && !shard_of(e)->is_waiting;
}

/* Returns the freeze of this epoch, or NULL. Requires the log role. */
static inline struct freeze *freeze_of(struct write_view *v) {
  struct freeze *f = &shard_of(write_view_engine(v))->freeze;
  return f->holds && f->epoch == write_view_epoch(v) ? f : NULL;
}
void freeze_end(struct write_view *); /* lets the waiting writes go on */

/* Reads the newest map in the log. The caller frees *out, also after an error. Has the errors of write_view_get. */
int shard_map_in_log(struct write_view *, struct shard_map **out);
int shard_map_put(struct write_view *, const struct shard_map *, dw_batch *out); /* also ends the group */
/* Like conditional_write, but also waits until no failover can lose the commit. */
int shard_commit_safely(dw_engine *, const struct conditional_write *, dw_lsn *lsn);

static inline int shard_fail_spoiled(void) {
  return dw_fail(DW_CONFLICT, "a flush or an erasure has changed the keys, so the copy starts again");
}

/* Returns true if the operation stores a reservation that is not anonymous, and gets the key of its counter. */
static inline bool shard_reservation_key(const struct wal_op *op, struct slice *key) {
  return reservation_counter_key(op, &key->data, &key->n) && !(key->n == 1 && !key->data[0]);
}

#endif
