/* The change feed: the committed changes of all databases, in order. The conventions of dabbawal.h apply. See
 * docs/guides/change-feed.md.
 *
 * A feed delivers the changes of one commit, then DW_CHANGE_COMMIT with a position. A reader that saves this position
 * can continue from it later, on any node of the cluster. Changes describe the resulting state, so a reader that
 * continues from an older position and applies them again still ends with the right data. */
#ifndef DABBAWAL_FEED_H
#define DABBAWAL_FEED_H

#include "dabbawal_collections.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- positions ------------------------------------------------------------------------------- */

/* The place after one commit in one history of one cluster. A zeroed position is the beginning of any cluster's log. */
typedef struct {
  dw_lsn lsn;
  uint64_t epoch;
  uint64_t history[4]; /* opaque */
} dw_position;

#define DW_POSITION_BYTES 128u /* of the text form, with its terminator */

/* Writes the text form, which consists of digits, lower-case letters and hyphens, and begins with the LSN. The
 * beginning of the log is "0". Returns `text`, which is empty if the position is NULL. */
DW_API const char *dw_position_format(const dw_position *, char text[DW_POSITION_BYTES]);
/* Parses `n` bytes of text. Errors: DW_INVALID. */
DW_API int dw_position_parse(const char *text, size_t n, dw_position *);

/* ---- changes --------------------------------------------------------------------------------- */

/* Later releases may add kinds. A reader should skip those that it does not know. */
typedef enum {
  DW_CHANGE_STRING,       /* `key` is a string with `value` and `deadline_ms` */
  DW_CHANGE_DELETE,       /* `key` is gone, with all of its elements */
  DW_CHANGE_DELETE_RANGE, /* the keys from `key` up to, but excluding, `value` are gone; an empty bound is no bound */
  /* `key` is a collection with `type`, `count` and `deadline_ms`. The changes of its elements follow directly. */
  DW_CHANGE_COLLECTION,
  /* Only with DW_FEED_RENAMES: the elements of `old_key` in `old_database` replace whatever `key` held, and the old key
   * is gone. A DW_CHANGE_COLLECTION for `key` follows. */
  DW_CHANGE_RENAME,
  /* One element. Hash: `field`, `value`, `field_deadline_ms`. Set: `field`. Sorted set: `field`, `score`. List:
   * `list_position`, `value`. Stream: `id`, and `field_count` pairs in `fields`. */
  DW_CHANGE_ELEMENT,
  DW_CHANGE_STREAM_GROUP,    /* `group`, its last delivered `id`, `entries_read` */
  DW_CHANGE_STREAM_CONSUMER, /* `group`, `consumer`, `seen_ms` */
  DW_CHANGE_STREAM_PENDING,  /* `group`, `id`, `consumer`, `seen_ms` (the last delivery), `deliveries` */
  DW_CHANGE_COMMIT,          /* the commit's changes are complete; `position` is after it */
  DW_CHANGE_PROGRESS,        /* nothing matched the filter up to `position`, which is NULL during a snapshot */
  DW_CHANGE_SNAPSHOT_BEGIN,  /* discard all data; everything that existed at `lsn` follows */
  DW_CHANGE_SNAPSHOT_END,    /* the snapshot is complete; `position` is where it was taken */
  /* A failover, or any start of the primary, kept the commits up to `lsn`. Undo any later ones that you received before
   * this change, or take a new snapshot. If `lsn` is 0, the consumer may replace one whose creation was dropped, or a
   * promotion may have been undone, so take a new snapshot unless the reader is new. Only for a named consumer,
   * or with DW_FEED_FAILOVERS. */
  DW_CHANGE_FAILOVER,
  /* The consumer was removed at `lsn`, and created again at the present. The commits between are not delivered. If
   * `lsn` is 0, any earlier change may be missing, so take a new snapshot. */
  DW_CHANGE_SKIPPED
} dw_change_kind;

/* The flags of a change. */
enum {
  /* A collection: discard what the key held. All of its elements follow. */
  DW_CHANGE_RESET = 1,
  /* An element, group, consumer or pending entry is gone. Only the fields that identify it are set. */
  DW_CHANGE_REMOVED = 2,
  /* An element that the commit did not change. It is listed because of DW_CHANGE_RESET. */
  DW_CHANGE_UNCHANGED = 4,
  /* A collection: it was renamed or renewed, and the log does not have its elements. Those that follow were read at the
   * later LSN `exact_at`; there are none if the collection was gone by then. The key is exact again once the feed gets
   * there. A string or a delete: the commit changed a long string that the node no longer has, so this is the state
   * of the key at `exact_at`. */
  DW_CHANGE_AHEAD = 8,
  /* The change is part of a snapshot. */
  DW_CHANGE_IN_SNAPSHOT = 16
};

typedef struct {
  uint64_t ms, seq;
} dw_stream_id;

/* Every change of a commit has `lsn`, `time_ms`, `node_id` and `user_id`. Every change of a key has `database`, `key`,
 * `type`, `operation` and `deadline_ms`. Fields that a kind does not use are zero. Later releases may add fields at the
 * end. */
typedef struct {
  dw_change_kind kind;
  uint32_t flags;
  dw_lsn lsn;                  /* of the commit or the snapshot */
  uint64_t time_ms;            /* of the commit, since the Unix epoch; 0 in a snapshot */
  uint64_t node_id;            /* of the primary that wrote the commit */
  uint32_t user_id;            /* of the user who wrote it; 0 if there is none */
  const dw_position *position; /* where the reader can continue, or NULL */

  uint32_t database; /* 0 to 15 */
  dw_bytes key;
  dw_type type; /* of a deleted key it is known only if its last element was removed; otherwise DW_TYPE_STRING */
  /* A static string: "set", "del", "expired", "evicted", "flush", "snapshot", or the name of the Redis keyspace event,
   * such as "hset". On a shard, "slot_in" and "slot_out" change its copy of a key that another shard serves. Empty for
   * the kinds that have no key. */
  const char *operation;
  uint64_t deadline_ms; /* the key's expiry time since the Unix epoch, or 0 for none */
  dw_bytes value;

  uint64_t count;        /* of a collection's elements after the change; also set for each of its elements */
  int64_t list_position; /* a list is ordered by it. For a collection, that of the first element */
  dw_bytes field;
  double score;
  dw_lsn exact_at;
  uint32_t old_database;
  dw_bytes old_key;

  dw_stream_id id;             /* for a collection, the stream's last ID */
  dw_stream_id max_deleted_id; /* for a collection */
  uint64_t entries_added;      /* for a collection */
  const dw_field *fields;
  size_t field_count;
  dw_bytes group, consumer;
  int64_t entries_read; /* -1 if unknown */
  uint64_t seen_ms, deliveries;
  uint64_t field_deadline_ms; /* the expiry time of a hash's field since the Unix epoch, or 0 for none */
} dw_change;

/* ---- reading --------------------------------------------------------------------------------- */

/* One thread at a time may use a feed. */
typedef struct dw_feed dw_feed;

/* The flags of a feed. */
enum {
  DW_FEED_SNAPSHOT = 1,      /* begin with all current data, and continue with the commits after it */
  DW_FEED_SNAPSHOT_ONLY = 2, /* end after the snapshot, and omit expired keys. Works on a read-only engine */
  /* Report the rename of a large collection as DW_CHANGE_RENAME instead of sending its elements. It is the only change
   * that must not be applied twice, so use this only if you save the position atomically with the data. */
  DW_FEED_RENAMES = 4,
  /* Report DW_CHANGE_FAILOVER, for a reader that may have received commits after its starting position. A feed that
   * begins at a consumer's position always does. */
  DW_FEED_FAILOVERS = 8
};

/* Zeroed options mean all changes from now on. Set at most one of `from`, `consumer` and a snapshot flag. */
typedef struct {
  const dw_position *from;
  const char *consumer; /* begin at this consumer's acknowledged position */
  uint32_t flags;       /* DW_FEED_* */
  uint32_t databases;   /* bit i selects database i; 0 selects all */
  dw_bytes prefix;      /* only keys that begin with it */
  uint32_t progress_ms; /* the time between DW_CHANGE_PROGRESS reports; 0 means 1000 */
  dw_read_options read; /* the consistency that the snapshot, the consumer's position or "now" must have */
  uint64_t reserved[4];
} dw_feed_options;

/* Opens a feed on a primary or a follower. The caller releases the feed with dw_feed_close, before or after dw_close.
 * Errors: those of dw_get's consistency, DW_INVALID (also for a position of another cluster), DW_NOT_FOUND (no such
 * consumer), DW_READ_ONLY (changes on a read-only engine), DW_STALE (a follower that has no data yet). */
DW_API int dw_feed_open(dw_engine *, const dw_feed_options *, dw_feed **);
DW_API void dw_feed_close(dw_feed *); /* accepts NULL */

/* Returns the next change, which belongs to the feed and is valid until the next call or dw_close. Waits up to wait_ms
 * for a commit; 0 does not wait. Reading the disk or the archive may take longer. Every error but DW_TIMEOUT is final;
 * open a new feed at the last position to try again.
 *   DW_TIMEOUT    this node has applied nothing more
 *   DW_NOT_FOUND  the end of DW_FEED_SNAPSHOT_ONLY
 *   DW_DIVERGED   a crash, a failover or a restore dropped commits that the reader has seen; call dw_feed_dropped
 *   DW_STALE      the reader is too far behind: neither this node nor the archive has the next commit, or that commit
 *                 names a key whose erasure has finished. Start again with a snapshot
 *   DW_INVALID    the position belongs to another cluster
 *   DW_CLOSED     dw_stop or dw_close was called
 * Also DW_IO, DW_CORRUPT, DW_UNSUPPORTED and DW_NO_MEMORY. */
DW_API int dw_feed_next(dw_feed *, uint32_t wait_ms, const dw_change **);

/* Gets the position after the last commit that was delivered completely or skipped. Errors: DW_NOT_FOUND (the snapshot
 * is not complete yet). */
DW_API int dw_feed_position(const dw_feed *, dw_position *);

typedef struct {
  dw_lsn first, last; /* the commits that the reader has seen with these LSNs are not in the cluster's history */
  int exact;          /* 0 if this node cannot tell where the histories diverge; `first` is then 1 */
  dw_position resume; /* the position before `first`. Undo the commits and continue there, or take a new snapshot */
} dw_dropped;

/* Describes the last DW_DIVERGED of dw_feed_next. Errors: DW_NOT_FOUND (there was none). */
DW_API int dw_feed_dropped(const dw_feed *, dw_dropped *);

/* ---- named consumers ------------------------------------------------------------------------- */

#define DW_CONSUMER_NAME_BYTES 65u /* with the terminator. A name has letters, digits and the characters _ - . : */
#define DW_MAX_CONSUMERS 256u
#define DW_CONSUMER_RETAIN_BYTES 1073741824u /* the default limit */

typedef struct {
  const dw_position *from; /* NULL means now */
  uint64_t retain_bytes;   /* each node keeps at most this much log for the consumer; 0 means the default */
  int snapshot;            /* if not 0, its feeds begin with a snapshot until it acknowledges a position */
  uint64_t reserved[4];
} dw_consumer_options;

typedef struct {
  char name[DW_CONSUMER_NAME_BYTES];
  dw_position position;
  uint64_t retain_bytes;
  uint64_t acknowledged_ms; /* when it was created or last advanced, since the Unix epoch */
  uint64_t lag;             /* commits that this node has applied after the position; 0 if all are consumers' own */
  uint64_t lag_bytes;       /* the size of this node's log segments that hold them */
  int snapshot;             /* it has yet to acknowledge its snapshot */
  int trimmed;              /* this node's log no longer has the next commit; the archive may have it */
  uint64_t reserved[4];
} dw_consumer;

/* These three write to the primary, block like dw_write, and have its errors. The first consumer upgrades the cluster
 * to data format 2. A position gives DW_DIVERGED if its commit was dropped, DW_STALE if this primary does not have that
 * commit, and DW_INVALID if it is of another cluster.
 *
 * - dw_consumer_create: DW_CONFLICT if the name exists, DW_INVALID beyond DW_MAX_CONSUMERS. It always syncs the disk.
 * - dw_consumer_ack: a position that is not after the stored one writes nothing and gives DW_OK.
 * - dw_consumer_ack, dw_consumer_remove: DW_NOT_FOUND. */
DW_API int dw_consumer_create(dw_engine *, const dw_write_options *, const char *name, const dw_consumer_options *);
DW_API int dw_consumer_ack(dw_engine *, const dw_write_options *, const char *name, const dw_position *);
DW_API int dw_consumer_remove(dw_engine *, const dw_write_options *, const char *name);

/* Copies at most `cap` consumers in the order of their names, as this node has them, and sets *count to the number of
 * all. `out` may be NULL if `cap` is 0. Errors: those of dw_get. */
DW_API int dw_consumer_list(dw_engine *, const dw_read_options *, dw_consumer *out, size_t cap, size_t *count);

#ifdef __cplusplus
}
#endif

#endif
