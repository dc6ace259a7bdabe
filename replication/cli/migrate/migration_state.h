/* The state of a migration, which the cluster stores as text in each of the migration's commits. */
#ifndef DW_CLI_MIGRATE_MIGRATION_STATE_H
#define DW_CLI_MIGRATE_MIGRATION_STATE_H

#include "dabbawal_feed.h"
#include "replication/cli/redis/redis_server.h"

enum migration_phase {
  PHASE_NONE,     /* the cluster has never had a migration; the text is empty */
  PHASE_SNAPSHOT, /* the copy is incomplete */
  PHASE_STREAM,   /* the copy is what Redis had at `offset` */
  PHASE_ENDED
};

struct migration_state {
  enum migration_phase phase;
  uint64_t loader, step; /* a random number for each run of a loader, and the count of its commits */
  char run_id[REDIS_ID_BYTES], replication_id[REDIS_ID_BYTES]; /* "-" until they are known */
  uint64_t offset;
  unsigned database;            /* that Redis's stream has selected at `offset` */
  char feed[DW_POSITION_BYTES]; /* the feed's position at a cutover; otherwise empty */
};

struct state_text {
  char text[400];
};

struct state_text migration_state_format(const struct migration_state *);
/* Accepts only what migration_state_format writes. Errors: DW_UNSUPPORTED. */
int migration_state_parse(dw_bytes text, struct migration_state *);

#endif
