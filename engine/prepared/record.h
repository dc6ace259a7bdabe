/* The stored records of prepared transactions. Pure. engine/prepared/README.md has the layouts. */
#ifndef DW_ENGINE_PREPARED_RECORD_H
#define DW_ENGINE_PREPARED_RECORD_H

#include "dabbawal_prepared.h"
#include "engine/commit/write_rules.h"
#include "engine/conditional/key_lock.h"
#include "engine/conditional/conditional_write.h"
#include "wal/format.h"

/* A key in NS_PREPARED is one of these bytes and the id. An id has at most one of the first three kinds. */
enum prepared_kind {
  KIND_PREPARED = 'a',
  KIND_UNCONFIRMED = 'b', /* committed, and a confirmation is missing */
  KIND_OUTCOME = 'o',
  KIND_WRITES = 'w'
};
struct prepared_key {
  uint8_t bytes[1 + sizeof(dw_token)];
};
struct prepared_key prepared_key(enum prepared_kind, const dw_token *id);
/* Returns the transaction's id if the operation stores or deletes its writes, and otherwise NULL. */
static inline const uint8_t *prepared_writes_id(const struct wal_op *op) {
  return op->key[0] == NS_PREPARED && op->klen == 2 + sizeof(dw_token) && op->key[1] == KIND_WRITES ? op->key + 2
                                                                                                    : NULL;
}

/* The slices point into the stored value. An outcome has only the first three fields. */
struct prepared_record {
  dw_txn_state state; /* DW_TXN_UNKNOWN stands for no record */
  unsigned flags;
  uint64_t finished_ms, prepared_ms, unconfirmed;
  uint32_t writer;             /* the id of the user who prepared it, or 0 */
  struct write_policy policy;  /* of its keys at the prepare; a later, stricter one does not hold up the commit */
  struct chosen_copies copies; /* that the prepare waited for, and so the later steps too */
  uint8_t participant, participants;
  struct hash128 cluster, decider; /* `cluster` is where it was prepared */
  struct slice remotes, user, credentials, locks;
};
enum prepared_kind prepared_kind_of(const struct prepared_record *);
int prepared_record_encode(const struct prepared_record *, struct buf *out);
int prepared_record_decode(struct slice, struct prepared_record *); /* DW_CORRUPT or DW_UNSUPPORTED */

/* The writes are stored as the commit that they will become: its extension, and then two runs of operations. */
int prepared_writes_encode(struct slice extension, struct slice first, struct slice second, struct buf *out);
int prepared_writes_decode(struct slice, struct wal_commit *); /* DW_CORRUPT */

struct prepared_id_text {
  char text[37];
};
struct prepared_id_text prepared_id_text(const dw_token *); /* in the usual form of a UUID */
int cluster_id_parse(const char *text, struct hash128 *);   /* DW_INVALID */

/* A replay of a lost transaction records this idempotency token besides the id. However briefly the cluster keeps
 * tokens, it keeps this one until the id is too old for a prepare. */
dw_token prepared_lasting_token(const dw_token *id);

#endif
