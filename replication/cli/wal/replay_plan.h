/* Decides for replay.c what to write for each key in a file of diverged commits. */
#ifndef DW_CLI_WAL_REPLAY_PLAN_H
#define DW_CLI_WAL_REPLAY_PLAN_H

#include "replication/cli/wal/lost_collections.h"
#include "replication/cli/wal/replay_counters.h"
#include "replication/cli/wal/replay_walk.h"

/* What to write for an operation: nothing, because a later one on the key supersedes it; the operation itself;
 * the sum of all increments of the key; or the changes of the key's collection. */
enum replay_outcome_kind { REPLAY_NOTHING, REPLAY_AS_IT_IS, REPLAY_ADDED, REPLAY_COLLECTION };
struct replay_outcome {
  enum replay_outcome_kind what;
  int64_t sum;
  int64_t held; /* to add to the value, because the new primary cannot return these reservations */
  bool
      is_in_conflict; /* it would undo a write that the new primary has performed, or include one that it has refused */
  bool linked;        /* the sum is only listed */
  bool is_unknown;    /* the value may lack reserved amounts, or setting it would end the new primary's reservations */
  bool may_count;     /* the value is a number that may have come from the key's earlier one */
  bool has_token;     /* one of the key's replayed writes has an idempotency token */
};

struct replay_plan {
  struct buf keys;
  struct buf entries;             /* of struct replay_entry */
  struct replay_outcome *outcome; /* per ordinal */
  size_t ordinals;
  struct lost_collections collections;
  struct replay_counters counters; /* watches the keys with `may_count` */
  bool adds;                       /* it has increments or collections, which a second replay may add again */
  bool renamed;                    /* the last change of a collection was a rename that can be repeated */
  uint64_t now_ms;                 /* by the new primary's clock */
};

/* Fills a zeroed plan. The caller frees it, also after an error. */
int replay_plan_make(struct replay_plan *, const char *path, struct replay_tokens *, uint64_t now_ms);
void replay_plan_free(struct replay_plan *);

#endif
