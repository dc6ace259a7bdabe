/* Decides what the target's primary does next about its moves. Pure. The driver asks for an action, carries it out, and
 * reports the result. ../README.md has the protocol. */
#ifndef DW_ENGINE_SHARD_MOVE_MOVE_MACHINE_H
#define DW_ENGINE_SHARD_MOVE_MOVE_MACHINE_H

#include "engine/shard/move/move_batch.h"
#include "engine/shard/shard_rules.h"
#include "wal/base/service/backoff.h"

enum move_action {
  MOVE_WAIT, /* until the map changes */
  /* These ask the source. */
  MOVE_OPEN,    /* export_open for `slots`, which it may narrow */
  MOVE_FETCH,   /* export_read, and import_load; sets `stage` */
  MOVE_FREEZE,  /* export_freeze */
  MOVE_RELEASE, /* export_release; keep the map */
  MOVE_ASK,     /* export_settle; keep the map */
  /* These are local. */
  MOVE_STORE,  /* commit the loaded batch */
  MOVE_SECURE, /* wait until no failover can lose what is committed */
  MOVE_STEP,   /* commit `step`, with the kept map as `others` if `has_answer` is set; SHARD_BEGIN sets `attempt` */
  MOVE_CLEAN   /* one pass of garbage.h, and SHARD_CLEANED */
};

/* It starts zeroed, and again in each epoch. */
struct move_machine {
  /* For the driver. It closes the export whenever `has_export` is false. */
  bool has_export, has_answer;
  uint8_t source;
  struct slot_set slots;
  dw_lsn attempt;
  enum move_stage stage;
  struct shard_step step;
  uint64_t pause_ms; /* before the next action */

  /* The rest is private. */
  enum move_action next; /* MOVE_WAIT: the map decides */
  bool is_secure;
  struct backoff backoff;
};

/* `map` is the applied one. `step` points into it and into the machine. */
enum move_action move_next(struct move_machine *, const struct shard_map *map, uint64_t epoch);
/* `in_doubt` is as in struct dw_message. */
void move_done(struct move_machine *, enum move_action, int rc, bool in_doubt);

#endif
