/* A log in memory: an array of real sealed blocks, for tests that need something to ship, look up, cut or trim, but no
 * files. And what they make up for it: ids, and what a commit asks of the followers.
 */
#ifndef DW_TEST_MEMLOG_H
#define DW_TEST_MEMLOG_H

#include "wal/wal.h"

struct hash128 sim_id(uint64_t); /* a cluster, an incarnation, a checkpoint: the same for the same number */
extern const struct block_need sim_async, sim_durable, sim_received, sim_applied;
extern const struct block_need sim_regional; /* what only version 2 of a block can ask for */

struct memlog {
  struct wal_block **blocks;
  size_t n, cap, first;              /* [first, n) are held, those before are trimmed */
  struct wal_pos base, end, *bounds; /* bounds[i]: before block i */
  struct hash128 cluster;
};
void memlog_init(struct memlog *, const struct hash128 *cluster, const struct wal_pos *base);
void memlog_free(struct memlog *);
void memlog_add(struct memlog *, struct wal_block *); /* sealed; takes the reference */
/* Seals and appends: kind COMMITS with `commits` commits (0: BLOCK_EPOCH), payload of about `bytes` derived from
 * `salt`. */
void memlog_write(struct memlog *, uint64_t epoch, uint32_t commits, size_t bytes, struct block_need, uint64_t salt,
                  dw_lsn commit_lsn);
struct wal_pos memlog_bound(const struct memlog *, size_t i);
int memlog_find(void *, const struct wal_pos *);
int memlog_at_most(void *, uint64_t epoch, dw_lsn, struct wal_pos *);
int memlog_index(const struct memlog *, const struct wal_pos *, size_t *i);
void memlog_truncate(struct memlog *, size_t i);
void memlog_trim(struct memlog *, size_t first);

#endif
