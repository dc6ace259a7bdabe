/* Turns the source's records into the target's. See "What is copied" in ../README.md. Pure, and not thread-safe. */
#ifndef DW_ENGINE_SHARD_MOVE_TRANSLATE_H
#define DW_ENGINE_SHARD_MOVE_TRANSLATE_H

#include <sys/queue.h>

#include "engine/collections/peek.h"
#include "engine/commit/batch.h"
#include "engine/shard/move/move_batch.h"
#include "engine/shard/slots.h"
#include "engine/txn/reservations.h"

struct held_reservation {
  struct hash_link link;
  LIST_ENTRY(held_reservation) list;
  uint8_t id[RESERVATION_ID_BYTES];
};

/* Set the first three members and `out.tag`, and zero the rest. */
struct translator {
  struct slot_set slots;
  uint64_t source_tag;
  dw_lsn attempt;
  dw_batch out; /* every function appends to it */
  /* The source's own import that had not succeeded at the snapshot, or 0. Its tokens may name writes that are lost. */
  dw_lsn unfinished_import;

  struct hash_index ids;  /* of the large collections that the target has or will get */
  struct hash_index held; /* the reservations that are sent during the freeze */
  LIST_HEAD(, held_reservation) held_list;
};
void translator_free(struct translator *);

bool translator_has_key(const struct translator *, struct slice key);
bool translator_has_id(const struct translator *, struct slice id);

/* The values in these functions have no header. Each function may return DW_NO_MEMORY, DW_CORRUPT, DW_UNSUPPORTED, and
 * DW_INVALID if the batch gets too large. */
int translate_owner(struct translator *, struct slice id, struct slice owner); /* also assigns the new id */
int translate_element(struct translator *, size_t id_n, struct slice key, const struct slice *value); /* NULL: delete */
/* `origin` is as in collection_put_metadata_copy. Returns DW_CONFLICT for a large collection without a new id. */
int translate_key(struct translator *, struct slice key, struct value_head, struct slice value, enum metadata_origin);
/* Takes a put in NS_TOKENS, NS_RESERVATIONS or NS_CLUSTER, and skips it if the target does not need it. */
int translate_record(struct translator *, uint8_t ns, struct slice key, struct slice value);
/* `first_reserved` is from the counter's header. `is_bound` is as in reservations.h. */
int translate_held_reservation(struct translator *, struct reservation *, dw_lsn first_reserved, bool is_bound);

/* Takes those operations of a commit that concern the slots. Returns DW_CONFLICT if the copy cannot follow the commit,
 * and must start again. */
int translate_commit(struct translator *, const struct wal_commit *);

#endif
