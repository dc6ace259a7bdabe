/* Decides which shards a command needs, and how their replies become one. Pure. */
#ifndef DW_ROUTER_SHARDS_PLAN_H
#define DW_ROUTER_SHARDS_PLAN_H

#include "replication/server/resp/command.h"
#include "wal/base/bytes.h"

#define NO_SLOT (-1)

enum plan_kind {
  PLAN_HOME,        /* any shard gives the same answer */
  PLAN_SLOT,        /* the owner of one slot */
  PLAN_SPLIT,       /* one command for each slot of its keys */
  PLAN_EVERY_SHARD, /* the same command for each shard */
  PLAN_EVERY_SLOT,  /* likewise, and again until each slot has been covered */
  PLAN_SCAN,
  PLAN_REFUSE
};

enum merge {
  MERGE_SAME,    /* all replies say the same */
  MERGE_SUM,     /* of integers */
  MERGE_LEAST,   /* of integers, or of each position in arrays of integers */
  MERGE_VALUES,  /* arrays with a value for each key */
  MERGE_LISTS,   /* arrays in any order */
  MERGE_RANDOM,  /* one of the replies that are not nil */
  MERGE_SUCCESS, /* one success is enough */
  MERGE_SUBSCRIBED
};

enum refusal {
  REFUSE_ONE_SHARD,
  REFUSE_CROSS_SLOT,
  REFUSE_SETTING,
  REFUSE_TRACKING,
  REFUSE_CLUSTER,
  REFUSE_LSN,
  REFUSE_IN_MULTI,
  REFUSE_UNKNOWN,
  REFUSE_SUBCOMMAND,
  REFUSE_ARITY
};

struct shard_plan {
  uint8_t kind; /* an enum plan_kind */
  uint8_t how;  /* an enum refusal with PLAN_REFUSE, and otherwise an enum merge */
  int16_t slot; /* with PLAN_SLOT; otherwise NO_SLOT */
};

struct shard_plan plan_command(const struct cmd *);
/* Like plan_command, but refuses a command that needs more than one shard. */
struct shard_plan plan_queued_command(const struct cmd *);
/* Appends the error reply. `cmd` is not used for REFUSE_CROSS_SLOT. Errors: DW_NO_MEMORY. */
int plan_explain(enum refusal, const struct cmd *, struct buf *out);

#endif
