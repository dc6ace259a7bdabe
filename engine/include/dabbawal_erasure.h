/* Erasure: deleting keys so that no node's files hold them any more. See docs/operations/security/erasure.md.
 *
 * All functions are thread-safe. They return DW_OK or an error code, and dw_last_error describes the error. */
#ifndef DABBAWAL_ERASURE_H
#define DABBAWAL_ERASURE_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_ERASURE_ID_BYTES 33 /* 32 hex digits and a NUL */
#define DW_ERASE_PREFIX 1u     /* a flag of dw_erase */
/* A flag of dw_erase: erase only this shard's copies of the keys. Other shards may have copies too, so a shard that
 * knows of others refuses an erasure without it. `dabbawal erase` covers all shards. */
#define DW_ERASE_SHARD 2u

typedef enum dw_erasure_state {
  DW_ERASURE_DELETING = 0, /* the primary is deleting other records that hold the keys or their values */
  DW_ERASURE_PURGING = 1,  /* the nodes are rewriting their stores and overwriting their logs */
  DW_ERASURE_PURGED = 2,   /* this cluster is finished, but a linked cluster is not */
  DW_ERASURE_COMPLETE = 3
} dw_erasure_state;

/* An erasure. It does not name the keys. Times are in ms since the Unix epoch. */
typedef struct dw_erasure {
  char id[DW_ERASURE_ID_BYTES];
  dw_erasure_state state;
  uint32_t prefix; /* 1 if it erases a prefix, 0 if it erases one key */
  uint32_t remote; /* 1 if it was requested in a linked cluster */
  uint64_t keys;   /* that were deleted in this cluster, in all databases */
  uint64_t requested_ms;
  uint64_t purged_ms;    /* when all nodes of this cluster had finished, or 0 */
  dw_lsn lsn;            /* the commit that recorded it in this cluster */
  dw_lsn purged_lsn;     /* backups and archived log from before this commit may hold the keys; 0 until then */
  char waiting_for[512]; /* what keeps it open, as far as this node knows, or "". The primary knows the most */
} dw_erasure;

/* Erases a key, or with DW_ERASE_PREFIX all keys that begin with these bytes, in all databases. Call it on the primary.
 * It blocks until the keys are deleted and the erasure is recorded, also in this node's archive if it has one; the rest
 * happens in the background. Values that are written after it has returned are not affected. The options and `out` may
 * be NULL. After an error, some of the keys may be deleted: call it again. If out->lsn is then not 0, the erasure is in
 * doubt: it is logged and continues, but a failover or a restore can undo it until it is complete. That is also the
 * result, with DW_TIMEOUT, if the replication mode lets writes continue without the followers that a failover could
 * choose, and they are not connected or time out, or if the archive does not store the record within the timeout,
 * which is at least 10 seconds here.
 * Errors: DW_INVALID (an empty key or prefix, an unknown flag, or see DW_ERASE_SHARD), DW_UNSUPPORTED (a node is too
 * old, or OpenSSL is missing), DW_NOT_HOME, and those of dw_write. */
DW_API int dw_erase(dw_engine *, const dw_write_options *, const void *key, size_t klen, unsigned flags,
                    dw_erasure *out);

/* Copies up to `cap` erasures, the open ones first and otherwise the newest first, and sets *count to the number of all
 * of them. Works on any node, and with a read-only engine. */
DW_API int dw_erasure_list(dw_engine *, dw_erasure *out, size_t cap, size_t *count);

/* Gets one erasure. Errors: DW_NOT_FOUND, DW_INVALID (not an id). */
DW_API int dw_erasure_get(dw_engine *, const char *id, dw_erasure *out);

/* A node that was removed or forgotten before it had confirmed an erasure. Its disk may still hold the keys. */
typedef struct dw_unpurged_node {
  uint64_t node_id;
  char address[64]; /* where it was last seen, or "" */
} dw_unpurged_node;

/* Copies up to `cap` of an erasure's unpurged nodes, and sets *count to the number of all of them, which is at most
 * 256. Errors: those of dw_erasure_get. */
DW_API int dw_erasure_unpurged_nodes(dw_engine *, const char *id, dw_unpurged_node *out, size_t cap, size_t *count);

/* Counts the keys that stay although a cluster changed them before it had the erasure, so that they may still
 * hold erased data. It is the highest count of any one cluster. Erase again to remove them; it then becomes 0.
 * Errors: those of dw_erasure_get. */
DW_API int dw_erasure_kept_keys(dw_engine *, const char *id, uint64_t *count);

#ifdef __cplusplus
}
#endif

#endif
