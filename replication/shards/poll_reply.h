/* What a node says about itself in its reply to DW.SHARD POLL. The text has the form of an INFO section, so that later
 * releases can add lines. Pure. */
#ifndef DW_SHARDS_POLL_REPLY_H
#define DW_SHARDS_POLL_REPLY_H

#include "engine/shard/shard_map.h"

#define SHARD_DIGESTS 4u /* one for each DW_DIFFERENT_* flag, in the order of their bits */
extern const char *const shard_digest_names[SHARD_DIGESTS];

/* Hashes of the two parts of a map from which another shard can learn. They are never 0. */
struct map_hashes {
  uint64_t entries; /* equal for maps with the same entries, in any order */
  uint64_t slots;   /* of the slots that the shard owns, and whether it is confirmed and archived */
};
uint64_t map_entries_hash(const struct shard_map *);
uint64_t map_slots_hash(const struct shard_map *);

struct poll_reply {
  uint64_t node_id, epoch;
  dw_lsn applied_lsn;
  struct hash128 cluster_id;
  bool is_primary;   /* and not fenced */
  bool is_connected; /* it is the primary, or is connected to it */
  bool is_delayed;
  bool lacks_followers;                                      /* it is a primary that cannot show that it still is one */
  bool is_starting;                                          /* it is not cleared; see engine/shard/start.h */
  char address[DW_ADDRESS_BYTES], primary[DW_ADDRESS_BYTES]; /* Redis ports; empty if unknown */

  /* From its applied map. */
  struct hash128 deployment;
  char shard[SHARD_NAME_BYTES];
  struct map_hashes hashes;
  uint64_t served_slots;
  bool is_confirmed, is_archived;

  uint64_t digests[SHARD_DIGESTS]; /* of its settings; 0: unknown */
};

int poll_reply_format(const struct poll_reply *, struct buf *out); /* appends; DW_NO_MEMORY */
/* Accepts any bytes. An invalid address becomes empty. Returns false if the text is not a report. */
bool poll_reply_parse(dw_bytes text, struct poll_reply *out);
/* Returns the DW_DIFFERENT_* flags of the digests that both know, and that differ. */
uint32_t poll_reply_differences(const struct poll_reply *, const struct poll_reply *);

#endif
