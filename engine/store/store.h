/* The store: an ordered map that applies batches of the log atomically together with a marker that says
 * which boundary of the log it has applied. Two implementations: RocksDB (rocksdb*.c, bulk.c and
 * rocksdb_process.c, the only files that include rocksdb/c.h) and memory (memory.c, for simulation and tests; forgets on close what was not
 * flushed). tests/contract holds both to the same behaviour, and a third: RocksDB with recent writes in memory in front
 * of it (front.c), which is what an engine with threads uses.
 *
 * Keys are the log's keys: a namespace byte, then bytes. The marker lives in namespace 0 under a key of the
 * store's own, so it can't collide with a user key; iterators made by store_iter_create are confined to one
 * namespace. Writers: one thread at a time (the apply leader). Readers: any number, beside it.
 */
#ifndef DW_STORE_H
#define DW_STORE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "dabbawal.h"
#include "wal/format.h"

struct block_counts;
struct key_ring;
struct large_values;
struct memtable;
struct pacing;
struct prefetch_entry;
struct prefetch_set;
struct store;
struct store_file;
struct store_iter;
struct store_snap;

struct store_options {
  struct env *env;            /* store_mem keeps its flushed image through it; RocksDB only measures the disk */
  struct large_values *large; /* store_front notes in it what has large values, and keeps it; NULL: nowhere */
  struct pacing *pacing;      /* store_front sets its rate, and keeps the pointer; NULL: writers are not paced */
  struct block_counts *counts; /* RocksDB adds to them, and keeps the pointer; NULL: nothing is counted */
  /* Called by any thread that meets corruption in the open store (DW_CORRUPT) or cannot read a file (another code).
   * It must not call the store. May be NULL. */
  void (*damaged)(void *arg, int rc, const char *why);
  void *damaged_arg;
  /* Encrypts new files with its current key, and must outlive the store. NULL: files are plain, but a read-only store
   * can use any ring that is open in this process. */
  const struct key_ring *keys;
  /* True while the owner refuses writes for lack of space; it must outlive the store. Until then, compactions leave space
   * for writes (rewrite_space.h). NULL: compactions are not limited. */
  const atomic_bool *writes_refused;
  uint64_t block_cache_bytes; /* 0: no cache */
  uint64_t record_cache_bytes; /* of these, at most, store_front keeps for single records; 0: half of them */
  uint64_t memtable_bytes;    /* flushes by itself when about so much is unflushed; 0: RocksDB 64 MiB, memory never */
  uint64_t file_bytes;        /* RocksDB: a write of so much becomes a table file of its own; 0: 8 MiB */
  bool read_only;             /* implies must_exist; takes no lock, writes none of the store's data */
  bool beside;                /* read-only beside a writer: holds all files, so that those it removes later are not missed */
  bool must_exist;            /* else DW_NOT_FOUND; set it whenever data ought to be there */
  bool loading;               /* much is written, then the store is opened anew: merges nothing meanwhile */
  bool pause_compactions;     /* no automatic compaction until a STORE_RECLAIM_URGENT has succeeded */
  bool force_slow_batches;    /* for tests: RocksDB batches are built record by record, see rocksdb.c */
};

/* Piece of a batch: the body of one commit, or a part of it, already validated (payload_validate). Ranges are for `write_emptying`
 * alone: apply_v2.h makes deletes of all others. */
struct store_body {
  const uint8_t *data;
  size_t n;
  uint32_t op_count;
};

struct store_health {
  uint64_t background_errors;  /* > 0: the store takes no more writes until it is reopened */
  bool write_stopped;          /* writes would block */
  uint64_t delayed_write_rate; /* bytes/s, 0: not delayed */
  uint64_t memtable_bytes, sst_bytes, approximate_keys;
  uint64_t merge_backlog_bytes, unmerged_files, block_cache_bytes;
  bool flush_pending;
  unsigned large_writes; /* of 8 MiB and more that it takes as quickly as can be before it has to merge */
  /* See store_ops.reclaim. */
  bool has_garbage;         /* an urgent compaction would probably free space */
  bool reclaiming;          /* a request is being carried out */
  bool compactions_paused;  /* store_options.pause_compactions still applies */
  bool compactions_held;    /* a compaction was stopped for lack of space, and the store has not caught up since */
  uint64_t deleting_writes; /* writes with deletes since open */
  uint64_t plain_bytes, old_key_bytes; /* of files that await rewriting with the current data key */
  uint64_t rewritten_key;              /* the last data key that all files were found to have, or 0 */
  uint64_t rewrite_lacks_bytes;        /* a background rewrite waits until this much more disk space is free */
};

enum store_reclaim {
  STORE_RECLAIM_COUNT, /* only bring store_health.has_garbage up to date */
  STORE_RECLAIM_IDLE,  /* compact key ranges of which at least a sixteenth is deleted */
  STORE_RECLAIM_URGENT /* the disk is full: compact even if it frees little */
};

/* The state of the row cache (row_cache.h). */
struct store_cache_state {
  uint64_t hits, misses; /* nearly all: nobody waits to be counted */
  uint64_t bytes;        /* of memory in use */
  uint64_t range_bytes;  /* memory that the range cache uses */
};

/* store_front's: what was in front of RocksDB when it began. */
struct store_point {
  unsigned ticket;
  uint64_t sent;
  struct memtable *active, *full;
  uint32_t visible;
};

typedef int (*store_see_fn)(void *arg, const char *val, size_t vlen);

struct store_ops {
  const char *name;
  int (*open)(const char *dir, const struct store_options *, struct store **);
  void (*close)(struct store *); /* no reader or iterator may be left */
  /* One atomic write: all bodies in order, extra system ops (epoch records; may be 0), and the marker. After a
   * failure other than DW_READ_ONLY, DW_INVALID and DW_NO_MEMORY reopen the store. A memory store refuses a body
   * that is not valid and goes on; RocksDB takes no more writes then. */
  int (*write)(struct store *, const struct store_body *, size_t n, const struct wal_op *system, size_t n_system,
               const struct wal_pos *marker);
  /* As `write`, of bodies that also have ranges, each all of a namespace below 32. It costs the same however many keys they have, but
   * more than a few thousand deletes; their space comes back by itself, once no iterator or snapshot has them. NULL: there is no
   * such way. */
  int (*write_emptying)(struct store *, const struct store_body *, size_t n, const struct wal_op *system, size_t n_system,
                        const struct wal_pos *marker);
  /* Would a write of so many bytes be in memory at once? Else it waits until earlier ones are in files. Never blocks.
   * NULL: always. */
  bool (*takes_now)(struct store *, size_t bytes);
  /* A large write, ready to be taken over: the work is done beside other writes, by any thread, and `take` only puts it
   * in its place in their order. NULL: not worth it, or not possible; then, as after an error of `take`, there is
   * `write`. `take` and `drop` end the file. */
  struct store_file *(*make)(struct store *, const struct store_body *, size_t n, const struct wal_op *system,
                             size_t n_system, const struct wal_pos *marker);
  int (*take)(struct store *, struct store_file *, const struct wal_pos *marker);
  void (*drop)(struct store_file *);
  /* Hands the value to `see` where it stands, without a copy, and returns what that returns; or DW_NOT_FOUND. The bytes
   * are valid until `see` returns, which must not come back to the store. */
  int (*look)(struct store *, const void *key, size_t klen, store_see_fn see, void *arg);
  /* Keys with these hashes (key_hash) are about to be looked up: what that takes of memory is fetched for all of them at once. Has
   * no other effect, and waits for nothing. NULL: there is nothing to fetch. */
  void (*ahead)(struct store *, const uint64_t *hashes, size_t n);
  /* See prefetch_set.h; a store has both of these or neither. `in_memory` returns true if a lookup of the key would not
   * reach RocksDB. `prefetch` reads the entry's key and returns DW_OK, or the error of the lookup. */
  bool (*in_memory)(struct store *, const void *key, size_t klen);
  int (*prefetch)(struct store *, struct prefetch_set *, struct prefetch_entry *);
  /* The marker as applied (persisted = false) or as it stands in files that survive a crash. A new store: lsn 0,
   * epoch 0, zero chain. */
  int (*marker)(struct store *, bool persisted, struct wal_pos *);
  int (*flush)(struct store *, bool wait);
  /* A complete, consistent copy in `dir` (hard links where it can), flushed; DW_INVALID if `dir` exists. Beside
   * writes: the copy has a boundary at or after the one applied when the call began; read it from the copy. A
   * crash may leave `dir` or `dir`.tmp half made. */
  int (*checkpoint)(struct store *, const char *dir);
  /* What its files hold, as a crash would leave them, as a store of its own in `dir`, which is not there yet; also of a
   * store that takes no more writes. It stands where marker(persisted) says, or further on. On an error, and after a crash,
   * `dir` or `dir`.tmp may be there in part. */
  int (*copy)(struct store *, const char *dir);
  void (*health)(struct store *, struct store_health *);
  /* Starts to free the disk space of deleted keys in the background, and returns at once. Any thread. NULL: the store
   * cannot do this on request. */
  void (*reclaim)(struct store *, enum store_reclaim);
  /* Flushes, then compacts every table file into new ones, and blocks until that is done. Old files stay on disk while an
   * iterator uses them. The MANIFEST, which names the first and last key of each file, is replaced only if the store has
   * a key ring, and otherwise at the next open. It fails between two files once *stop is set; `stop` may be NULL. Any thread. NULL: the store has no files. */
  int (*rewrite)(struct store *, const atomic_bool *stop);
  /* Returns DW_NO_SPACE if a rewrite must wait for disk space. A rewrite with a `stop` flag runs in the background, and
   * repeats this check for each file. Any thread. NULL if `rewrite` is. */
  int (*check_rewrite)(struct store *);
  /* So many of block_cache_bytes are taken by a cache in front of it. Any thread. */
  void (*cached_in_front)(struct store *, uint64_t bytes);
  void (*cached)(struct store *, struct store_cache_state *); /* NULL: it has no such cache. Any thread */
  /* One point in time, within one namespace; keys are returned without the namespace byte. Key and value are
   * valid until the iterator moves. A step of an invalid iterator does nothing; an iterator that stops
   * because of an error is invalid and says so in iter_status. */
  int (*iter_create)(struct store *, uint8_t ns, struct store_iter **);
  /* Such an iterator that knows of no key outside of the range, without namespace bytes (copied; NULL: all), whose end is
   * not before its beginning. Seeks from outside find the first or last key inside, or none. */
  int (*iter_range)(struct store *, uint8_t ns, const dw_range *, struct store_iter **);
  void (*iter_destroy)(struct store_iter *);
  void (*iter_seek)(struct store_iter *, const void *key, size_t klen); /* key without namespace byte */
  void (*iter_first)(struct store_iter *);
  void (*iter_last)(struct store_iter *);
  void (*iter_next)(struct store_iter *);
  void (*iter_prev)(struct store_iter *);
  bool (*iter_valid)(const struct store_iter *);
  const char *(*iter_key)(const struct store_iter *, size_t *);
  const char *(*iter_value)(const struct store_iter *, size_t *);
  int (*iter_status)(const struct store_iter *);
  /* A few looks of one thread at one point in time, where that costs next to nothing more than the looks; NULL: there is no
   * such way. Between begin and end nothing may be waited for. `end` says whether they were of one point; if not, nothing
   * that was seen counts. */
  bool (*point_begin)(struct store *, struct store_point *); /* false: not now, and nothing has begun */
  int (*point_look)(struct store *, const struct store_point *, const void *key, size_t klen, store_see_fn see,
                    void *arg);
  bool (*point_end)(struct store *, const struct store_point *);
  /* One point in time for several reads, by any threads at once: as `look` and `iter_range` then. Iterators may outlive it,
   * but not the store. */
  int (*snap_create)(struct store *, struct store_snap **);
  void (*snap_destroy)(struct store_snap *);
  int (*snap_marker)(struct store_snap *, struct wal_pos *); /* as marker(persisted = false) */
  int (*snap_look)(struct store_snap *, const void *key, size_t klen, store_see_fn see, void *arg);
  int (*snap_iter)(struct store_snap *, uint8_t ns, const dw_range *, struct store_iter **);
  /* For estimates of what there is. An iterator over what is in files, which stays a part of the one given: that is
   * invalid until it is moved to a key anew. *added: by about how many what is in memory changes the number of keys. */
  struct store_iter *(*iter_settled)(struct store_iter *, int64_t *added);
  /* Of such a one: about how many bytes the files have between two keys, overwritten values and deletions included. */
  uint64_t (*iter_space)(const struct store_iter *, const void *from, size_t from_n, const void *to, size_t to_n);
};

/* The marker's key and value, common to both. System ops must not touch that key: DW_INVALID. */
#define STORE_MARKER_KEY "\0store.marker"
#define STORE_MARKER_KEY_BYTES (sizeof STORE_MARKER_KEY - 1)
#define STORE_MARKER_BYTES 48u
void store_marker_encode(const struct wal_pos *, uint8_t out[STORE_MARKER_BYTES]);
/* What a store writes: from format 2 on with a version that older releases refuse. */
void store_marker_make(const struct store *, const struct wal_pos *, uint8_t out[STORE_MARKER_BYTES]);
int store_marker_decode(const void *in, size_t n, struct wal_pos *); /* DW_CORRUPT, DW_UNSUPPORTED (newer) */
/* A store that was never written to has no marker: it stands where its cluster's history begins. */
void store_marker_at_genesis(struct wal_pos *, const struct hash128 *cluster_id);
int store_check_system_ops(const struct wal_op *, size_t n); /* DW_INVALID */

/* A store_see_fn that makes a malloc'd copy; `arg` is a struct store_copy. */
struct store_copy {
  char *val;
  size_t n;
};
int store_copy_value(void *arg, const char *val, size_t n);
void store_free_copy(char *val);

const struct store_ops *store_front(void); /* RocksDB behind a thread and two tables of recent writes: front.c */
const struct store_ops *store_rocksdb(void);
const struct store_ops *store_mem(void);
/* This thread is ours, and nobody asks how often it compares keys: RocksDB need not count, which is a fifth of an
 * insertion. Nor does its cache keep what an iterator of this thread passes. Not for threads of the embedder, whose setting
 * it is. */
void store_thread_uncounted(void);
bool store_thread_is_uncounted(void);

/* The order of keys: bytewise, shorter first, which is RocksDB's default. */
static inline int key_cmp(const void *a, size_t an, const void *b, size_t bn) {
  size_t n = an < bn ? an : bn;
  int c = n ? memcmp(a, b, n) : 0;
  return c ? c : (an > bn) - (an < bn);
}
/* Makes of a prefix the first key behind all that begin with it, and returns its length; 0: there is none. */
static inline size_t prefix_end(uint8_t *prefix, size_t n) {
  while (n && prefix[n - 1] == UINT8_MAX) n--;
  if (n) prefix[n - 1]++;
  return n;
}
static inline int op_key_cmp(const struct wal_op *a, const struct wal_op *b) {
  return key_cmp(a->key, a->klen, b->key, b->klen);
}

/* For `ahead`: asks memory for the beginning of a record, which is all of a small one. */
static inline void store_fetch(const void *record) {
  for (unsigned line = 0; line < 3; line++) __builtin_prefetch((const char *)record + 64 * line);
}

/* So many table files RocksDB takes before it merges them: its default, and one, because each file that it takes over has what
 * little its memtable held flushed before it. With eight it would have less to do; but what is not merged yet takes
 * space, and on a disk that has been full there may not be as much again to merge it. */
#define STORE_MERGE_FILES 5

/* Implementations embed this first. */
struct store {
  const struct store_ops *ops;
  /* What stored values with a header begin with (value_header.h); 0: its cluster is in format 1. Whoever opens or writes the store
   * sets it, before there is such a value (format_key.h). */
  atomic_uint_fast64_t value_tag;
  uint32_t features; /* the features that the store required when it was opened (format_key.h) */
};
static inline uint64_t store_value_tag(const struct store *s) {
  return atomic_load_explicit(&s->value_tag, memory_order_relaxed);
}
struct store_iter {
  const struct store_ops *ops;
};
struct store_snap {
  const struct store_ops *ops;
};

#endif
