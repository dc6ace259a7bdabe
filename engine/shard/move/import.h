/* The target's side of a move: it checks a batch from the source, and commits it. One thread at a time may use the
 * struct. */
#ifndef DW_ENGINE_SHARD_MOVE_IMPORT_H
#define DW_ENGINE_SHARD_MOVE_IMPORT_H

#include "engine/commit/batch.h"
#include "engine/shard/move/move_batch.h"
#include "engine/shard/shard.h"

/* Set the first four members, and zero the rest. */
struct slot_import {
  struct slot_set slots;
  dw_lsn attempt;
  uint64_t epoch; /* in which the attempt began */
  uint64_t tag;   /* this cluster's value tag */

  /* These describe the batch that was loaded last. */
  dw_batch data;    /* the keys and collections, which are logged as they are */
  dw_batch records; /* tokens, reservations and erasures, which depend on those that the target has */
  uint32_t features;
  uint64_t keys;     /* that it puts */
  bool has_ttl[256]; /* by a key's first byte */
};
void import_free(struct slot_import *);

/* Replaces the loaded batch. Pure. Returns DW_CORRUPT for an operation that the attempt may not make. */
int import_load(struct slot_import *, const struct move_batch *);
/* Commit it with conditional_write, the batch `data` and this function. That can be repeated, also after a result that
 * is in doubt. DW_CONFLICT and DW_FENCED mean that the attempt has ended. */
int import_decide(void *import, struct write_view *, dw_batch *out);

#endif
