/* The preconditions of a move: the target must protect the keys as well as the source does, and no erased data may
 * travel. POLICY.md in the parent folder has the reasons. Any thread may call these functions, without the engine's
 * mutex. Each refusal has a message that tells the operator what to do. */
#ifndef DW_ENGINE_SHARD_MOVE_MOVE_TERMS_H
#define DW_ENGINE_SHARD_MOVE_MOVE_TERMS_H

#include "engine/collections/collection.h"
#include "engine/policy/policy_record.h"

/* What the target says about itself:  version:u8 flags:u8 bytes:varint rules bytes:varint policies */
struct move_terms {
  bool is_encrypted;
  struct slice rules; /* a valid residency record */
  struct policy_record policies;
};
/* Pure. `rules` points into the bytes. The caller frees policies.at, also after an error. Errors: DW_INVALID,
 * DW_UNSUPPORTED (the bytes are from a newer release), DW_NO_MEMORY. */
int move_terms_decode(struct slice, struct move_terms *out);

bool move_terms_take_erasures(struct slice); /* true if the target stores inherited erasures. Pure */

/* On the target. Appends its terms. Call it before an attempt, and again for the hand-over. Errors: DW_CONFLICT (no
 * attempt may begin yet, because of a recent erasure), DW_NO_MEMORY, and those of reading the store. */
int move_terms_describe(dw_engine *target, struct buf *out);

/* On the source, for a copy that began with the snapshot at this LSN. Call it when an export opens, before each batch
 * is sent, and before the hand-over. It reads no data unless the cluster has had an erasure. Errors: DW_RESIDENCY,
 * DW_INVALID (the target is not encrypted, or has weaker policies), DW_CONFLICT (the snapshot may have erased data, so
 * try again later), and those of move_terms_decode and of reading the store. */
int move_terms_check(dw_engine *source, struct slice terms, dw_lsn snapshot_lsn);

#endif
