/* What a shard passes on with every move, so that the deployment remembers its erasures after the shard is gone. See
 * "Records of shards" in ../README.md. The keys and values are those of NS_ERASURES. ../shards/inherited.c has the
 * code. */
#ifndef DW_ENGINE_ERASURE_INTERFACE_INHERITED_H
#define DW_ENGINE_ERASURE_INTERFACE_INHERITED_H

#include "engine/collections/collection.h"
#include "engine/conditional/conditional_write.h"
#include "wal/base/hash.h"

struct erasure;

/* On the source. Appends the put for the target, if the record is one to pass on. Pure. Errors: DW_CORRUPT,
 * DW_UNSUPPORTED, DW_NO_MEMORY. */
int inherited_export(struct slice key, struct slice value, dw_batch *out);
/* On the target. Returns true if inherited_export could have made this put. Pure. */
bool inherited_is_valid(struct slice key, struct slice value);

/* These pass the records on without a move, as:  deployment:16 is_encrypted:u8 puts
 * Any thread may call them. The first two block, and return DW_INVALID if the cluster is not a shard. The first has the
 * errors of reading the store. The second is for a confirmed primary, and has the errors of a write. It returns
 * DW_INVALID for other bytes, for another deployment's, and if only the sender is encrypted. */
int inherited_export_all(dw_engine *, struct buf *out);
int inherited_adopt_all(dw_engine *, struct slice records);
/* Returns DW_OK if the erasure with this id has this name, DW_INVALID if it has another, and DW_NOT_FOUND if the
 * records lack it. Also has the errors of cipher_load. */
int inherited_check_name(struct slice records, const struct hash128 *id, struct slice name, bool is_prefix);

/* Returns the id of the erasure of which the record is a copy. For any other record, and for a copy that an older
 * release has made, it returns the record's own id. Pure. */
struct hash128 inherited_original_id(const struct erasure *);

/* The first two are departures. The third means that the cluster has begun a deployment with its data. */
enum shard_event { SHARD_WAS_REMOVED, SHARD_WAS_REPLACED, SHARD_WAS_FIRST };
struct hash128 inherited_event_id(enum shard_event, struct hash128 cluster); /* pure */
/* The record of a cluster that has lost its place in a deployment. */
struct shard_departure {
  struct hash128 deployment;
  uint64_t incarnation;        /* of the entry that has taken its place; 0 if the shard has removed itself */
  uint64_t commit_ms, wall_ms; /* after a restore, the first can be frozen, or some seconds ahead */
};
struct shard_departure inherited_departure_of(const struct erasure *); /* its id must end with REMOVAL_ID_SUFFIX */

/* These two are for decide functions, and do nothing if the cluster has the record. Errors: those of write_view_get. */
int inherited_adopt(struct write_view *, dw_batch *out, struct slice key, struct slice value);
int inherited_note_event(struct write_view *, dw_batch *out, enum shard_event, const struct hash128 *cluster,
                         const struct hash128 *deployment, uint32_t incarnation);

#endif
