/* The source's side of an attempt to move slots. It is valid only on the primary, in the epoch in which it was opened.
 * One thread at a time may use an export, and must close it before the engine. */
#ifndef DW_ENGINE_SHARD_MOVE_EXPORT_H
#define DW_ENGINE_SHARD_MOVE_EXPORT_H

#include "engine/shard/move/move_batch.h"
#include "engine/shard/shard.h"

#define FREEZE_MS 2000u /* after which the source takes writes again, whatever has become of the target */

struct slot_export;

/* What the target says about itself. Everything is borrowed. */
struct export_request {
  const struct shard_map *target; /* its applied map */
  uint64_t value_tag;
  struct slice terms; /* move_terms.h */
};

/* Takes a snapshot for those of *slots that this shard serves, and removes the others from the set. It blocks until no
 * failover can lose the snapshot. Errors: DW_CONFLICT (there are none, or the target is not known yet), DW_READ_ONLY,
 * and those of move_terms_check, of shard_await_safety and of the store. */
int export_open(dw_engine *, const struct export_request *, struct slot_set *slots, struct slot_export **);
void export_close(struct slot_export *); /* ends its freeze soon; does not block, and accepts NULL */

/* Appends the next batch (move_batch.h), of about `bytes` at most. It may read the disk, but waits for nothing. Every
 * error is final. DW_CONFLICT means that another attempt may succeed. */
int export_read(struct slot_export *, dw_lsn attempt, size_t bytes, struct buf *out);

/* These commit, and block like dw_write. After export_freeze, export_read goes on until MOVE_COMPLETE. An error of
 * export_freeze is not final. */
int export_freeze(struct slot_export *);
/* Hands the slots over, and appends the resulting map. DW_CONFLICT means that this call has certainly not handed them
 * over; the export can then go on. `terms` are the target's present ones. */
int export_release(struct slot_export *, struct slice terms, struct buf *map);
/* For a target that is ready, but has no export. Appends a map after which no earlier freeze can end in a hand-over to
 * that shard. */
int export_settle(dw_engine *, const char *target, struct buf *map);

/* ---- the decide functions of those three, for callers that cannot block ------------------------------ */

int export_decide_freeze(void *export, struct write_view *, dw_batch *out);
void export_frozen(struct slot_export *, dw_lsn lsn); /* call it when that write has succeeded */
void export_thaw(struct slot_export *);               /* call it when the freeze has failed, or the release has ended */

/* Its map may be sent only once no failover can lose the commit. */
struct hand_over {
  struct slot_export *export; /* NULL: as in export_settle */
  const char *target;
  struct buf *map; /* is replaced */
};
int export_decide_hand_over(void *hand_over, struct write_view *, dw_batch *out);

#endif
