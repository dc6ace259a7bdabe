/* The log: segments, appending, syncing, reading, trimming. One struct wal per directory.
 *
 * Threads. One appender at a time (the caller's rule: the engine's log leader on a primary, the receiver
 * on a follower); wal_sync, cursors, wal_trim, wal_stat and wal_prepare may run beside it and beside each
 * other. A cursor belongs to one thread at a time. An internal mutex guards the bookkeeping and is never
 * held over disk I/O of the append or sync path.
 *
 * States. Any failed fdatasync, or a write that failed other than for space, stops the log for good:
 * every later append and sync returns DW_CLOSED and names the first error; reading goes on.
 */
#ifndef DW_WAL_H
#define DW_WAL_H

#include <stdatomic.h>

#include "wal/base/bytes.h"
#include "wal/base/env.h"
#include "wal/format.h"

struct wal;
struct wal_cursor;

/* ---- blocks in memory ---------------------------------------------------------------------- */

/* Immutable once appended; shared by the tail cache, shippers and the applier. */
struct wal_block {
  atomic_uint refs;
  bool behind; /* bytes are no allocation of their own */
  bool raw_inside; /* raw is part of the same allocation as bytes */
  struct block_header h;
  uint8_t *bytes; /* h as stored + payload + padding; block_total_bytes(&h) */
  uint8_t *raw;   /* decompressed payload, or NULL if bytes + header is it (codec RAW) or not at hand */
};
struct wal_block *wal_block_ref(struct wal_block *);
void wal_block_unref(struct wal_block *); /* NULL is fine */

/* Makes an unsealed block from a raw payload (borrowed, copied). Compresses with zstd at `level` when
 * raw_bytes >= 512 and it shrinks by at least 1/16, else stores raw. h: version, features, kind, need, commit_count,
 * wall_ns, origin_id are taken from `like`; epoch, first_lsn, commit_lsn and the chain are set by wal_append. Keeps
 * a copy of raw beside compressed bytes so that the applier need not decompress. Thread-safe. */
int wal_block_create(const struct block_header *like, const void *raw, size_t raw_bytes, int level, struct wal_block **);
/* Likewise, from a payload that stands WAL_BLOCK_HEADER_BYTES into memory of malloc's, WAL_TAKE_BYTES(raw_bytes) of it: taken over
 * on success, and not copied if it does not shrink. */
int wal_block_take(const struct block_header *like, uint8_t *memory, size_t raw_bytes, int level, struct wal_block **);
#define WAL_TAKE_BYTES(raw_bytes) (WAL_BLOCK_HEADER_BYTES + align8(raw_bytes))

/* Replaces *block, which is not appended yet, with an encrypted copy that keeps the raw payload in memory. Call
 * block_encryptor_prepare (wal/crypto/block_cipher.h) first. After an error, *block is unchanged. */
struct block_encryptor;
int wal_block_encrypt(struct block_encryptor *, struct wal_block **block);

/* Takes one block from untrusted bytes: rules 1 and 2 of format.h (n must be exactly the block). */
int wal_block_parse(const void *bytes, size_t n, struct wal_block **);

/* The raw payload: decompressed into *scratch if need be (grown, reused; cap raw_bytes checked against the
 * limit before any allocation). *out points into the block or scratch. An encrypted block needs its key in a key ring that
 * is open in this process, or else the result is DW_BAD_KEY. */
int wal_block_raw(const struct wal_block *, struct buf *scratch, const uint8_t **out, size_t *n);

/* ---- opening ------------------------------------------------------------------------------- */

struct latency;

struct wal_options {
  struct env *env;
  struct hash128 cluster_id;
  uint64_t node_id;
  uint64_t segment_bytes;    /* at first, see wal_resize */
  uint64_t most_bytes;       /* up to which a log makes them larger by itself when it fills them faster than files are made
                                ready for the next ones; 0: it does not */
  uint64_t tail_cache_bytes; /* blocks kept in memory for shippers and the applier */
  struct wal_pos base;       /* where the log starts if the directory holds no segment */
  struct wal_pos must_reach; /* the store's persisted boundary: anything below is known durable */
  bool names_synced;         /* the caller has just synced `dir` */
  bool sync_later;           /* the caller calls wal_sync itself before it lets anything new count: see wal_open */
  struct latency *sync_times; /* gets each sync that wal_stat counts, under the log's lock; NULL: they are not timed */
  void (*log)(void *arg, int level, const char *line); /* dw_log_level; may be NULL */
  void (*damaged)(void *log_arg); /* a cursor has met damage (repair.h); its thread, without locks; may be NULL */
  void *log_arg;
};

/* Which case recovery met; wal/FORMAT.md has the table, log lines cite the letter. */
enum wal_recovery_case {
  WAL_REC_EMPTY = 'A',       /* no segment, and must_reach is not beyond base: started at base */
  WAL_REC_CLEAN = 'B',       /* ended at a boundary, nothing behind it */
  WAL_REC_TORN = 'C',        /* incomplete block at the end, nothing valid behind it: cut */
  WAL_REC_TORN_POWER = 'D',  /* another boot: unsynced blocks with a hole; cut from the hole */
  WAL_REC_STORE_AHEAD = 'E', /* the store holds more than the log (power cut, OS durability): restarted at must_reach */
  WAL_REC_CORRUPT = 'X'      /* refused */
};

struct wal_recovery {
  enum wal_recovery_case which;
  struct wal_pos end;      /* last boundary */
  dw_lsn max_commit_lsn;   /* highest commit_lsn in any valid block header seen */
  uint64_t max_wall_ns;    /* likewise their time */
  uint32_t block_flags;    /* the OR of their flags; covers at least all blocks after must_reach */
  dw_lsn oldest_lsn;       /* first LSN held, 0 if none */
  uint64_t torn_bytes;     /* cut, reported */
  uint64_t torn_blocks;    /* whole blocks behind the hole that were cut (case D) */
  uint64_t blocks;
};

/* Is there a log in `dir`? It has a segment then; the folder alone is none. */
int wal_exists(struct env *, const char *dir, bool *yes);

/* Opens or makes the log in `dir` (whose own name in its parent the caller syncs), recovers, makes what is kept durable
 * (fdatasync) before it returns. With sync_later it may leave epoch records and marks behind the last commit to the next
 * wal_sync; all commits are durable.
 * Errors: DW_CORRUPT with file, offset, LSN (nothing was changed), DW_UNSUPPORTED, DW_DIVERGED (the
 * cluster id differs, or must_reach is inside the log but its chain hash differs), DW_IO, DW_NO_SPACE. */
int wal_open(const char *dir, const struct wal_options *, struct wal_recovery *, struct wal **);

/* On a disk that copies on write a log keeps some space for itself (DIR/reserve). Gives it back, for whoever opens the
 * directory where there is no other: the log takes it again by wal_prepare. Before wal_open. */
void wal_free_reserve(struct env *, const char *dir);

/* Syncs, writes a closing mark, frees. No appender, cursor or other user may be left. The first error. */
int wal_close(struct wal *);

/* ---- appending ----------------------------------------------------------------------------- */

/* Seals and writes n blocks made by wal_block_create, in order, at the end: one pwritev (rolling to a new
 * segment first when they do not fit; the old one is synced before). Sets each block's epoch (of the log), first_lsn,
 * commit_lsn, chain. On DW_OK they are handed to the kernel and in the tail cache. On DW_NO_SPACE and DW_NO_MEMORY
 * nothing was appended, the log goes on. On DW_CLOSED and DW_INVALID nothing was written. DW_IO stops the log: what was
 * written of the blocks may be found whole by the next open. */
int wal_append(struct wal *, struct wal_block **, size_t n, uint64_t epoch, dw_lsn commit_lsn);

/* A follower's append: blocks as parsed from the wire, written byte for byte. Checks rules 3 and 4 against
 * the end first: DW_DIVERGED, nothing written, if they do not hold. */
int wal_append_sealed(struct wal *, struct wal_block **, size_t n);

/* fdatasync up to what was written when it was called (one at a time; who comes meanwhile waits and looks again).
 * DW_IO whatever the system's error was: the log has stopped; DW_CLOSED: it had before. *durable (may be NULL) gets the durable LSN. Several
 * threads may call it; cheap when nothing is unsynced. Counts one sync when it did one. */
int wal_sync(struct wal *, dw_lsn *durable);

/* Prepares the next segment's file (zeroed) ahead of need, or, where the disk copies on write, looks whether there is space
 * for commits, and for the next segment; called by a helper thread when wal_wants_prepare.
 * DW_NO_SPACE is reported, not fatal. */
bool wal_wants_prepare(struct wal *);
int wal_prepare(struct wal *);

/* New segments are so large from now on, until the log itself makes them larger (most_bytes); files that are ready for
 * them go. By the thread that prepares and trims. */
void wal_resize(struct wal *, uint64_t segment_bytes);
/* From now on new files may take so many bytes of the disk (at first: any number); what needs more gets DW_NO_SPACE, but for
 * an epoch's record, which begins a small one. While that is less than a segment, wal_trim keeps no spares. */
void wal_room(struct wal *, uint64_t bytes);
/* For the appender, after it has freed space elsewhere: the next append ignores wal_room. If it needs a new segment, that
 * has WAL_SMALL_SEGMENT_BYTES, or the size of the blocks if they are larger. */
void wal_force_next_append(struct wal *);
#define WAL_SMALL_SEGMENT_BYTES (256u << 10)
/* Removes the files that are ready for the next segments. False: there was none. */
bool wal_drop_spares(struct wal *);
/* For the appender: says whether new blocks are encrypted. When they start to be, the spares are deleted, and the
 * existing segments will be deleted instead of recycled, because all of these files may hold plain text. */
void wal_set_encrypted(struct wal *, bool);
/* Nothing was written for a while: the blocks in memory go that are applied. Who still wants one reads the file. */
void wal_drop_blocks(struct wal *);

/* Cuts the log back to boundary `pos` (a follower's unapplied tail). The cut bytes are zeroed, whole
 * segments deleted (never recycled), synced. DW_NOT_FOUND if pos, epoch included, is not a boundary here. Cursors beyond are
 * invalid: their next read returns DW_DIVERGED. A failure before anything was cut leaves the log as it was; a later one
 * (DW_IO) stops it: the next open finds the old log, or a part of it that is not shorter than pos. */
int wal_truncate(struct wal *, const struct wal_pos *);

/* ---- positions and reading ----------------------------------------------------------------- */

struct wal_stat {
  struct wal_pos end;        /* written */
  dw_lsn durable_lsn;
  struct wal_pos oldest;     /* boundary before the first block held */
  uint64_t end_bytes;        /* logical position: bytes of blocks appended since the log's beginning in this directory */
  uint64_t log_bytes;        /* size of segment files in use */
  uint64_t segments;
  uint64_t segment_bytes;    /* size of the next one */
  uint64_t tail_cache_bytes; /* memory that the tail cache uses */
  uint64_t syncs, appended_blocks, appended_commits, raw_bytes, stored_bytes; /* since open */
  bool stopped;
};
void wal_stat(struct wal *, struct wal_stat *);
/* Blocks up to here have been applied: memory for them may go. Any thread. */
void wal_applied(struct wal *, dw_lsn);

/* Opens a cursor at a boundary. DW_OK; DW_NOT_FOUND: pos is before the oldest boundary held ("trimmed"); DW_DIVERGED:
 * within or beyond the log, but (lsn, chain) is not a boundary of it. pos.epoch is not compared, but where an LSN alone
 * can't tell whether it is trimmed. */
int wal_cursor_open(struct wal *, const struct wal_pos *, struct wal_cursor **);
/* Opens a cursor at or shortly before the block that holds lsn + 1, without reading a file. The caller must know that
 * the LSN belongs to this log's history. DW_NOT_FOUND: it is trimmed. */
int wal_cursor_open_near(struct wal *, dw_lsn lsn, struct wal_cursor **);
/* Next block whose last LSN is <= limit (UINT64_MAX: no limit), verified (all rules), with a reference for the
 * caller. DW_NOT_FOUND: at the end, or the next one is beyond limit. DW_CORRUPT: file, offset, LSN. From the tail
 * cache when it is there, else from the file. */
int wal_cursor_next(struct wal_cursor *, dw_lsn limit, struct wal_block **);
/* The same, but an epoch record only if a commit behind it is within the limit, too: it has no LSN, so commit_lsn says
 * nothing of it before that. */
int wal_cursor_next_committed(struct wal_cursor *, dw_lsn commit_lsn, struct wal_block **);
struct wal_pos wal_cursor_pos(const struct wal_cursor *); /* boundary before the next block */
uint64_t wal_cursor_lag_bytes(const struct wal_cursor *); /* bytes between the cursor and the end */
bool wal_cursor_live(const struct wal_cursor *);          /* the next block is, or will be, in the tail cache */
void wal_cursor_close(struct wal_cursor *);

/* The last boundary with epoch <= `epoch` and lsn <= `lsn`. DW_NOT_FOUND if that is before the oldest. */
int wal_boundary_at_most(struct wal *, uint64_t epoch, dw_lsn lsn, struct wal_pos *);

/* ---- trimming ------------------------------------------------------------------------------ */

struct wal_segment_info {
  uint64_t seq;
  dw_lsn first_lsn, last_lsn; /* last_lsn < first_lsn: empty so far */
  uint64_t bytes;             /* file size */
  uint64_t last_append_mono_ns; /* when it was last written (since open; older ones: time of open) */
};
/* Segments in order; returns how many there are (may exceed cap). */
size_t wal_segments(struct wal *, struct wal_segment_info *, size_t cap);

/* Drops every segment, from the oldest on, whose last LSN is <= lsn, never the newest and never one that a cursor
 * stands in; keeps up to two as spares for recycling if there is room (wal_room), unlinks the rest. *oldest gets the new first LSN. On error the log
 * begins with what could not be removed, and the next call tries again. */
int wal_trim(struct wal *, dw_lsn lsn, dw_lsn *oldest);

/* Starts to get rid of all that the log's files hold now. The spares are overwritten and deleted, the next append begins a
 * new segment, and wal_trim overwrites each older segment instead of recycling it. */
int wal_purge_begin(struct wal *);
enum wal_purge { WAL_PURGE_ROLLING, WAL_PURGE_TRIMMING, WAL_PURGE_COMPLETE };
/* With WAL_PURGE_TRIMMING, sets *end_lsn to the last LSN of the old segments. */
enum wal_purge wal_purge_state(struct wal *, dw_lsn *end_lsn);
/* Fills the file with zeros, durably. */
int wal_overwrite_file(struct env *, struct env_file *);

/* ---- looking at a directory from outside (wal verify, wal dump) ------------------------------ */

struct wal_inspect {
  /* Called for each valid block in order; return non-zero to stop. May be NULL. */
  int (*on_block)(void *arg, const char *path, uint64_t off, const struct wal_block *);
  void *arg;
  dw_lsn from; /* skip blocks that end before */
  bool skip;   /* ... and segments that do, unread */
};
struct wal_inspect_report {
  uint64_t segments, blocks, commits, bytes;
  struct wal_pos first, last;
  uint64_t torn_bytes;  /* behind the last valid block, possibly being written just now */
  uint64_t leftovers;   /* segments that the first one does not join: of a trim, not looked at; the next open removes them */
  bool same_boot;       /* its last writer was of this boot of the machine, so what it wrote can't have vanished */
  bool power_cut;       /* the problem is a hole in what was not synced before the machine restarted: the next open cuts it */
  char problem[512];    /* "" if sound */
};
/* Read-only, takes no lock, safe on a directory in use (a segment trimmed under its eyes is skipped; what is
 * appended while it looks may be in it or not). DW_OK: sound up to last; DW_CORRUPT: problem says what and where; DW_NOT_FOUND: no log here. */
int wal_inspect(struct env *, const char *dir, const struct wal_inspect *, struct wal_inspect_report *);

#endif
