/* The inside of the store on RocksDB, for its files:
 *
 *   rocksdb.c          open and close, writes, single reads
 *   rocksdb_options.c  how RocksDB is set up
 *   rocksdb_stats.c   how often the cache has a block
 *   rocksdb_iter.c     iterators and snapshots
 *   rocksdb_reclaim.c  the job that frees disk space; the space of namespaces that were emptied
 *   rocksdb_deletes.c  the space of deleted keys
 *
 * They share one table of operations: an iterator is reached through its store's as well as through its own. */
#ifndef DW_STORE_ROCKSDB_INSIDE_H
#define DW_STORE_ROCKSDB_INSIDE_H

#include <limits.h>
#include <pthread.h>
#include <rocksdb/c.h>

#include "engine/store/rocksdb/deleted_ranges.h"
#include "engine/store/store.h"
#include "wal/base/bytes.h"
#include "wal/base/thread_pool.h"

/* rocksdb_reclaim.c's. */
struct reclaim {
  pthread_mutex_t mu;       /* for changes to the next two, and to what the store notes of them */
  _Atomic uint32_t spaces;  /* a bit for each namespace that is to be merged */
  uint64_t sequence;        /* RocksDB's, when the last one was emptied */
  atomic_bool joined;       /* the thread pool */
  atomic_uint asked;        /* a bit for each enum store_reclaim that the job has not taken yet */
  atomic_bool running, stop;
  atomic_bool paused;       /* automatic compactions are off */
  struct crew_job job;
};

/* rocksdb_deletes.c's. */
struct deletes {
  struct large_values *large; /* NULL: deletes are not tracked */
  atomic_bool files_seen;     /* the tombstones that the files had at open are counted */
  atomic_bool writing;        /* `garbage` includes deletes that RocksDB does not have yet */
  pthread_mutex_t mu;         /* guards the rest; never held over I/O */
  struct garbage *garbage;    /* NULL: none */
  bool planned;               /* nothing in it was worth a compaction, or that failed */
  uint64_t sequence;          /* RocksDB's, after the last write with deletes */
  uint64_t writes;            /* with deletes */
};
#define DELETES_MIN_BYTES (64u << 10) /* less is not worth a compaction even on a full disk */

struct rocks {
  struct store base;
  rocksdb_t *db;
  rocksdb_readoptions_t *read, *read_persisted;
  rocksdb_readoptions_t *read_passing; /* leaves nothing in the cache: cache_admission.h */
  atomic_bool cache_full;
  rocksdb_writeoptions_t *write;
  rocksdb_cache_t *cache; /* of blocks; NULL: none */
  uint64_t cache_bytes;
  struct block_counts *counts; /* NULL: none */
  struct buf batch, sort; /* writer's; kept between writes */
  struct bulk *bulk;
  struct reclaim reclaim;
  struct deletes deletes;
  size_t file_bytes;
  bool read_only, loading, slow_batches;
  pthread_mutex_t seen_mu; /* guards the next two */
  uint64_t seen_version;   /* of RocksDB's files; 0: none seen yet */
  struct wal_pos seen;     /* the marker that they have */
  char dir[PATH_MAX];
};

static inline struct rocks *rocks_of(struct store *s) {
  return (struct rocks *)s;
}

/* rocksdb.c */
int rocks_fail(const char *dir, char *err); /* takes RocksDB's error text (and frees it); NULL is success */
int rocks_look_with(struct rocks *, const rocksdb_readoptions_t *, const void *key, size_t klen, store_see_fn, void *arg);
int rocks_read_marker(struct rocks *, const rocksdb_readoptions_t *, struct wal_pos *);

/* rocksdb_stats.c: rocks_look_with, of a read that counts for `counts`. */
int rocks_look_counted(struct rocks *, const rocksdb_readoptions_t *, const void *key, size_t klen, store_see_fn, void *arg);

/* rocksdb_options.c: the caller's to destroy */
rocksdb_cache_t *rocks_cache(uint64_t bytes);
rocksdb_options_t *rocks_options(const struct store_options *, rocksdb_cache_t *);
rocksdb_options_t *rocks_bulk_options(void); /* of files that are made for level 0 */

/* rocksdb_reclaim.c */
void reclaim_open(struct rocks *, const struct store_options *); /* goes on with what was left undone */
void reclaim_close(struct rocks *);
/* rocksdb_write, of a batch that empties these namespaces, a bit for each. */
void reclaim_write(struct rocks *, rocksdb_writebatch_t *, uint32_t spaces, char **err);
void rocks_reclaim(struct store *, enum store_reclaim); /* store_ops */
void reclaim_health(struct rocks *, struct store_health *);
bool reclaim_snapshot_before(struct rocks *, uint64_t sequence);
/* For the job: compacts the files that overlap the range, on all levels. False: it may have failed. */
bool reclaim_range(struct rocks *, const char *first, size_t first_n, const char *last, size_t last_n);

/* rocksdb_deletes.c. The writer calls the first two before and after each write. */
void deletes_begin_write(struct rocks *, const struct store_body *, size_t n);
void deletes_end_write(struct rocks *, bool written);
bool deletes_due(struct rocks *, enum store_reclaim); /* is deletes_compact worth calling? Any thread */
bool deletes_compact(struct rocks *, bool urgent);    /* for the job; blocks. False: a compaction failed */
void deletes_health(struct rocks *, struct store_health *);

/* rocksdb_iter.c: store_ops */
int rocks_iter_create(struct store *, uint8_t ns, struct store_iter **out);
int rocks_iter_range(struct store *, uint8_t ns, const dw_range *range, struct store_iter **out);
void rocks_iter_destroy(struct store_iter *);
void rocks_iter_seek(struct store_iter *, const void *key, size_t klen);
void rocks_iter_first(struct store_iter *);
void rocks_iter_last(struct store_iter *);
bool rocks_iter_valid(const struct store_iter *);
void rocks_iter_next(struct store_iter *);
void rocks_iter_prev(struct store_iter *);
const char *rocks_iter_key(const struct store_iter *, size_t *n);
const char *rocks_iter_value(const struct store_iter *, size_t *n);
int rocks_iter_status(const struct store_iter *);
struct store_iter *rocks_iter_settled(struct store_iter *it, int64_t *added);
uint64_t rocks_iter_space(const struct store_iter *, const void *from, size_t from_n, const void *to, size_t to_n);
int rocks_snap_create(struct store *, struct store_snap **out);
void rocks_snap_destroy(struct store_snap *);
int rocks_snap_marker(struct store_snap *, struct wal_pos *pos);
int rocks_snap_look(struct store_snap *, const void *key, size_t klen, store_see_fn see, void *arg);
int rocks_snap_iter(struct store_snap *, uint8_t ns, const dw_range *range, struct store_iter **out);

#endif
