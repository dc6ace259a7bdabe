/* One side of `dabbawal diff`: a node, which answers DW.DIGEST, or a data directory, for which this process computes
 * the same reply, or all shards of a deployment, whose replies it combines. Not thread-safe. */
#ifndef DW_CLI_EXPORT_DIFF_SOURCE_H
#define DW_CLI_EXPORT_DIFF_SOURCE_H

#include "replication/cli/shards/owners.h"
#include "replication/server/digest/range_digest.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/hash.h"

struct diff_options {
  bool strong;    /* a node's digests include all writes that its primary had committed when they were requested */
  bool one_shard; /* a shard's node stands only for itself */
  unsigned timeout_ms;
};

/* Zero-initialize the struct, and do not move it. */
struct diff_source {
  /* The latest digest. Slices are valid until the next request. */
  struct slice next;
  uint64_t keys, now_ms;
  struct hash128 hash;
  bool changed;              /* two digests were taken at different LSNs */
  struct deployment *owners; /* NULL unless the source is all shards */
  char *address;             /* of the named node, or NULL */
  struct shard_part part;    /* has a name if the source is one shard */

  /* The rest is private. */
  const char *name;
  dw_engine *engine;
  struct resp_client *client;
  struct resp_reader own_reader;
  const struct resp_reader *reply;
  struct buf bytes;
  bool has_lsn;
  uint64_t lsn;
  struct diff_options options;
  struct diff_source *shards; /* one for each of the owners */
  size_t shard_count;
  struct buf end, listed;         /* of the combined digest: `next`, and where each of its keys is */
  struct resp_client *map_client; /* of a shard */
};

/* `name` is an address or a directory, and is borrowed. Call diff_source_close even on failure. */
int diff_source_open(struct diff_source *, const char *name, struct diff_options);
int diff_source_open_node(struct diff_source *, const char *name, struct diff_options); /* a directory means its node */
void diff_source_close(struct diff_source *);

/* The request's bounds must not point into this source. An error message names the source. A digest of all shards
 * covers each slot once, and may have up to `max_keys` keys of each shard. */
int diff_source_digest(struct diff_source *, const struct digest_request *);
/* Returns a DIGEST_KEY* field of the listed key with this index, which must be less than `keys`. */
struct slice diff_source_field(const struct diff_source *, uint64_t index, unsigned field);
uint64_t diff_source_expiry(const struct diff_source *, uint64_t index); /* in ms since the Unix epoch; 0: none */

#endif
