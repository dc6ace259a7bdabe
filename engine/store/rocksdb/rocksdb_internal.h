/* Private declarations of the RocksDB store, which consists of these files:
 *
 *   rocksdb.c          open, close, writes and point reads
 *   rocksdb_options.c  RocksDB's configuration
 *   rocksdb_stats.c    block cache hit counts
 *   rocksdb_iter.c     iterators and snapshots
 *   rocksdb_reclaim.c  the job that frees disk space, and the cleanup of emptied namespaces
 *   rocksdb_deletes.c  the cleanup of deleted keys
 *   rocksdb_space.c    keeps compactions from filling the disk
 *   rocksdb_encryption.c  encryption, and the rewriting of files
 *
 * They share one store_ops table, so an iterator can be used through its store's operations or its own. */
#ifndef DW_ENGINE_STORE_ROCKSDB_ROCKSDB_INTERNAL_H
#define DW_ENGINE_STORE_ROCKSDB_ROCKSDB_INTERNAL_H

#include <limits.h>
#include <pthread.h>
#include <rocksdb/c.h>

#include "engine/store/rocksdb/deleted_ranges.h"
#include "engine/store/store.h"
#include "wal/base/bytes.h"
#include "wal/base/thread_pool.h"

/* The state of rocksdb_reclaim.c. */
struct reclaim {
  pthread_mutex_t mu;      /* guards changes to the next two fields and to their record in the store */
  _Atomic uint32_t spaces; /* a bit for each namespace that awaits compaction */
  uint64_t sequence;       /* RocksDB's sequence number when a namespace was last emptied */
  atomic_bool joined;      /* the thread pool has been acquired */
  atomic_uint asked;       /* a bit for each enum store_reclaim that the job has not taken yet */
  atomic_bool running, stop;
  atomic_bool has_replaced_files; /* the input files of a compaction may still be on the disk */
  atomic_bool paused;             /* automatic compactions are off */
  _Atomic uint64_t wanted_key;    /* the data key that the job was last asked to rewrite the files with */
  _Atomic uint64_t plain_bytes, old_key_bytes, rewritten_key; /* see store_health */
  /* Only the job uses the next two fields. */
  uint64_t rewriting_key;
  bool manifest_rewritten; /* with rewriting_key */
  struct thread_pool_job job;
};

/* The state of rocksdb_deletes.c. */
struct deletes {
  struct large_values *large; /* NULL: deletes are not tracked */
  atomic_bool files_seen;     /* the tombstones that the files had at open are counted */
  atomic_bool writing;        /* `garbage` includes deletes that RocksDB does not have yet */
  pthread_mutex_t mu;         /* guards the rest; never held over I/O */
  struct garbage *garbage;    /* NULL: none */
  bool planned;               /* no range in `garbage` was worth a compaction, or the compaction failed */
  uint64_t sequence;          /* RocksDB's sequence number after the last write with deletes */
  uint64_t writes;            /* the number of writes with deletes */
};
#define DELETES_MIN_BYTES (64u << 10) /* less is not worth a compaction even on a full disk */

#define ROCKS_LEVELS 7
#define DEFAULT_MEMTABLE_BYTES (64u << 20)

/* A compaction that rewrites files. */
enum compaction_purpose { FOR_NEW_KEY, FOR_REWRITE, COMPACTION_PURPOSES };
struct compaction {
  enum compaction_purpose purpose;
  const char *first, *last; /* both inclusive */
  size_t first_n, last_n;
  bool urgent; /* it does not wait for disk space */
};

/* The state of rocksdb_space.c. */
struct compaction_space {
  struct env *env;
  uint64_t memtable_bytes;
  _Atomic uint64_t claimed;                     /* bytes, by the running compactions */
  _Atomic uint64_t needed[COMPACTION_PURPOSES]; /* the free bytes that a waiting compaction needs, or 0 */
  const atomic_bool *writes_refused;            /* see store_options; NULL: running compactions are not limited */
  _Atomic uint64_t written;                     /* bytes, by compactions since none was last seen running */
  _Atomic uint64_t stops;                       /* compactions that were stopped for lack of space */
  _Atomic uint64_t stopped_lacks;               /* this many more free bytes are enough for them */
  atomic_bool stopped_while_refused;            /* the last one had the space that is otherwise kept for writes */
  atomic_bool reclaim_stopped;                  /* one of them may have been the reclaim job's */
  atomic_bool paused;                           /* automatic compactions are off after a stop */
  atomic_bool held;                             /* they are paused, or have not caught up since */
  /* Only the job uses the next three fields. They describe the last stop. */
  uint64_t seen_stops, stop_ns, store_bytes;
  struct thread_pool_job job;
};

struct rocks {
  struct store base;
  rocksdb_t *db;
  rocksdb_readoptions_t *read, *read_persisted;
  rocksdb_readoptions_t *read_passing; /* does not fill the block cache; see cache_admission.h */
  rocksdb_readoptions_t *read_cached;  /* does no I/O */
  atomic_bool cache_full;
  rocksdb_writeoptions_t *write;
  rocksdb_cache_t *cache; /* the block cache, or NULL */
  uint64_t cache_bytes;
  struct block_counts *counts;                         /* may be NULL */
  void (*damaged)(void *arg, int rc, const char *why); /* see store_options; NULL until the store is open */
  void *damaged_arg;
  struct buf batch, sort; /* the writer's buffers, reused between writes */
  struct bulk *bulk;
  const struct key_ring *keys; /* may be NULL */
  struct store_env *env;       /* NULL if RocksDB uses the files directly */
  struct reclaim reclaim;
  struct deletes deletes;
  struct compaction_space space;
  size_t file_bytes;
  bool read_only, loading, slow_batches, encrypted;
  pthread_mutex_t seen_mu; /* guards the next two */
  uint64_t seen_version;   /* the version of RocksDB's file set; 0 if none was seen yet */
  struct wal_pos seen;     /* the applied position in those files */
  char dir[PATH_MAX];
};

static inline struct rocks *rocks_of(struct store *s) {
  return (struct rocks *)s;
}

/* rocksdb.c */
/* Converts RocksDB's error text to a DW_* code and message, and frees it. NULL means success. */
int rocks_fail(const struct rocks *, char *err);
int rocks_fail_read(const struct rocks *, char *err); /* the same for a read, for which an I/O error is damage too */
void rocks_forbid_io(rocksdb_readoptions_t *);        /* for reads under store_reads.memory_only */
int rocks_look_with(struct rocks *, const rocksdb_readoptions_t *, const void *key, size_t klen, store_see_fn,
                    void *arg);
int rocks_read_marker(struct rocks *, const rocksdb_readoptions_t *, struct wal_pos *);

/* rocksdb_checkpoint.c. A log_size_for_flush of 0 flushes the memtable first, whose data is in no WAL; UINT64_MAX
 * never does. */
int rocks_create_checkpoint(struct rocks *, const char *dir, uint64_t log_size_for_flush);

/* rocksdb_stats.c: like rocks_look_with, but samples block cache hits and misses into `counts`. */
int rocks_look_counted(struct rocks *, const rocksdb_readoptions_t *, const void *key, size_t klen, store_see_fn,
                       void *arg);

/* rocksdb_options.c. The caller must destroy the results. */
rocksdb_cache_t *rocks_cache(uint64_t bytes);
rocksdb_options_t *rocks_options(const struct store_options *, rocksdb_cache_t *);
rocksdb_options_t *rocks_bulk_options(void); /* for table files that are ingested into level 0 */

/* rocksdb_reclaim.c */
void reclaim_open(struct rocks *, const struct store_options *); /* also resumes unfinished compactions */
void reclaim_close(struct rocks *);
/* Calls rocksdb_write for a batch that empties namespaces, and schedules their compaction. `spaces` has a bit for
 * each. */
void reclaim_write(struct rocks *, rocksdb_writebatch_t *, uint32_t spaces, char **err);
void rocks_reclaim(struct store *, enum store_reclaim); /* store_ops */
void reclaim_health(struct rocks *, struct store_health *);
bool reclaim_schedule(struct rocks *, struct thread_pool_job *); /* any thread; false if the job will not run */
void reclaim_again(struct rocks *); /* runs the job, also for work that was stopped for lack of space */
bool reclaim_set_automatic(struct rocks *, bool on); /* switches automatic compactions; false after an error */
bool reclaim_snapshot_before(struct rocks *, uint64_t sequence);
/* Compacts the files that overlap the range, on all levels. Called by the reclaim job. Returns false if the
 * compaction may have failed. */
bool reclaim_range(struct rocks *, const char *first, size_t first_n, const char *last, size_t last_n);

/* rocksdb_space.c */
void space_open(struct rocks *, const struct store_options *);
void space_close(struct rocks *);                                         /* the caller then cancels the job */
struct compaction compaction_of_file(const rocksdb_livefiles_t *, int i); /* only the range is set */
/* Like reclaim_range. Returns DW_NO_SPACE if it must wait for disk space, and DW_IO if it may have failed. */
int space_rewrite_range(struct rocks *, const struct compaction *);
void space_health(struct rocks *, struct store_health *);
uint64_t space_other_errors(struct rocks *); /* RocksDB's background errors, without the stopped compactions */
int rocks_check_rewrite(struct store *);     /* store_ops */

/* rocksdb_encryption.c */
int rocks_encryption_check(struct rocks *, const struct store_options *);   /* sets `encrypted`; changes no file */
int rocks_file_system_create(struct rocks *, const struct store_options *); /* sets `env` if the store needs one */
int rocks_file_system_attach(const struct rocks *, rocksdb_options_t **);   /* replaces the options; NULL on an error */
int rocks_encryption_explain(const struct rocks *,
                             int rc);               /* turns a failed open into DW_BAD_KEY if that is the cause */
bool rocks_encryption_rewrite_step(struct rocks *); /* for the job; blocks; true if all files have the current key */
int rocks_rewrite(struct store *, const atomic_bool *stop); /* store_ops */

/* rocksdb_deletes.c. The writer calls the first two before and after each write. */
void deletes_begin_write(struct rocks *, const struct store_body *, size_t n);
void deletes_end_write(struct rocks *, bool written);
bool deletes_due(struct rocks *, enum store_reclaim); /* true if deletes_compact is worth calling; thread-safe */
bool deletes_compact(struct rocks *, bool urgent);    /* for the job; blocks; false if a compaction failed */
void deletes_plan_again(struct rocks *);              /* a failed compaction is worth another try */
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
