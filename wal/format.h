/* The log's formats, in one place: segment header, block header, mark frame, payload grammar.
 * wal/FORMAT.md has the byte tables; tests/golden holds files that tie both to this code.
 *
 * A segment file is a 4096-byte header followed by frames, each aligned to 8 bytes:
 *
 *   | segment header | mark? | block | block | mark | block | ... | zeros or stale bytes of an older use |
 *
 *   block  what one group commit appended. Its bytes are the same on every node and on the wire.
 *   mark   80 bytes, local to this file, never shipped: "everything up to LSN d was synced before these
 *          bytes were written". Marks let recovery tell a block that a power cut tore (never synced)
 *          from one that rotted (was synced, and may have been acknowledged).
 *
 * A block is valid after boundary (LSN l, epoch e, chain c) if and only if
 *   1. magic, version, header_bytes, kind, codec, flags and reserved fields are as below, and the header
 *      checksum matches;
 *   2. stored_bytes and raw_bytes are within bounds, the file holds them, the padding is zero, and the
 *      payload hash matches the stored payload;
 *   3. first_lsn = l + 1 and epoch >= e;
 *   4. chain = XXH3-128(c || header bytes 0..95). Header bytes 80..95 are the payload's hash, so the chain
 *      covers everything.
 * Rule 4 makes stale blocks of a recycled segment, and blocks of another history, invalid wherever
 * they stand.
 */
#ifndef DW_WAL_FORMAT_H
#define DW_WAL_FORMAT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "wal/base/hash.h"
#include "wal/base/status.h"

#define WAL_FORMAT_VERSION 1u /* of segment headers, marks and epoch records */

/* A block says the lowest version that reads it, so that what uses nothing new stays readable for everybody. */
#define WAL_BLOCK_PLAIN 1u   /* puts and deletes of users' keys */
#define WAL_BLOCK_VERSION 3u /* the newest that this code reads: all that is below */

/* ---- limits -------------------------------------------------------------------------------- */
#define WAL_MAX_KEY_BYTES (65536u + 1u) /* with the namespace byte */
#define WAL_MAX_VALUE_BYTES (67108864u + 512u)               /* with its header, engine/format/value_header.h */
#define WAL_MAX_COMMIT_BYTES 134217728u                      /* body of one commit */
#define WAL_MAX_RAW_BYTES (WAL_MAX_COMMIT_BYTES + 4096u)     /* raw payload of one block */
#define WAL_SEAL_BYTES 28u                                   /* what sealing adds: nonce 12, tag 16 */
#define WAL_MAX_STORED_BYTES (WAL_MAX_RAW_BYTES + WAL_SEAL_BYTES) /* stored raw if compression does not shrink */
#define WAL_MAX_EXTENSION_BYTES 3072u                        /* of one commit; its head has room beside the largest body */
#define WAL_MAX_BLOCK_BYTES (WAL_BLOCK_HEADER_BYTES + WAL_MAX_STORED_BYTES + 8u)
#define WAL_MIN_SEGMENT_BYTES 65536u

/* ---- segment header ------------------------------------------------------------------------ */
#define WAL_SEGMENT_HEADER_BYTES 4096u
#define WAL_SEGMENT_MAGIC "DWWALSEG"

struct segment_header {
  struct hash128 cluster_id;
  uint64_t epoch;            /* of the log when the segment was made */
  dw_lsn first_lsn;          /* the first block's; base + 1 if the log starts empty here */
  struct hash128 prev_chain; /* chain hash at boundary first_lsn - 1 */
  uint64_t seq;              /* 1, 2, 3... in this directory; later segment, higher number */
  uint64_t segment_bytes;    /* file size planned */
  uint64_t created_wall_ns;
  uint64_t node_id;
  uint64_t salt;             /* random; binds mark frames to this use of the file. Bit 0: the file may hold stale frames */
  uint8_t boot_id[16];       /* zero: unknown */
};
void segment_header_encode(const struct segment_header *, uint8_t out[WAL_SEGMENT_HEADER_BYTES]);
int segment_header_decode(const uint8_t in[WAL_SEGMENT_HEADER_BYTES], struct segment_header *); /* DW_CORRUPT, DW_UNSUPPORTED */

/* "%020llu-%08llx.wal": sorts by first LSN, then by seq. */
#define WAL_SEGMENT_NAME_BYTES 48
void segment_name(char out[WAL_SEGMENT_NAME_BYTES], dw_lsn first_lsn, uint64_t seq);
bool segment_name_parse(const char *name, dw_lsn *first_lsn, uint64_t *seq);

/* ---- block header -------------------------------------------------------------------------- */
#define WAL_BLOCK_HEADER_BYTES 128u
#define WAL_BLOCK_MAGIC 0x4b425744u /* "DWBK" */

enum block_codec { BLOCK_RAW = 0, BLOCK_ZSTD = 1 };
enum block_kind {
  BLOCK_COMMITS = 0, /* payload: commit_count commits */
  BLOCK_EPOCH = 1    /* commit_count 0, payload: one struct epoch_record; first_lsn is the next commit's LSN */
};

/* What the commits of a block ask for: equal for all commits of a block, so a block commits as a whole.
 * Kept in the header so that a restart knows what a pending tail still waits for. Values as the public
 * dw_mode, dw_ack, dw_durability; never *_DEFAULT. */
struct block_need {
  uint8_t mode, ack, durability;
  bool from_default; /* it was the engine's setting, not the write's own: a reopened engine's settings replace it */
  uint16_t acks;
  uint8_t regions; /* so many other regions have to be among them; 0: any will do. Version 2 */
  bool default_acks; /* not stored: the writer did not choose `acks`, so the cluster's rules may replace it */
};

/* The payload, compressed before, is sealed: nonce, what was there, tag. Version 2; stored, verified, shipped and repaired
 * like any other. */
#define BLOCK_SEALED 1u

/* Required features (engine/format/features.h). They use the upper 24 bits of the flags. A block has version 3 if and
 * only if it requires a feature. This layer stores and verifies blocks with any features; the engine refuses those that
 * it does not support. To add a feature, define its flag here and its name in format.c. */
#define BLOCK_FEATURES 0xffffff00u
#define NODE_HAS_MASTER_KEY 0x2u /* is reported along with the features that a node supports; never in a block */
#define NODE_LOG_ENCRYPTED 0x4u  /* likewise: the node's log has a key record */
#define NODE_MODE_LOWERED 0x8u   /* likewise: the node was started in sync mode, but now runs in a weaker mode */
#define NODE_MAY_LACK_WRITES 0x10u /* likewise: see engine/role/history.h */
#define BLOCK_FEATURE_MEMBERSHIP 0x100u /* the block holds one commit, which writes a membership record */
#define BLOCK_FEATURE_COLLECTIONS 0x200u /* hashes, lists, sets, sorted sets and streams: engine/collections/ */
#define BLOCK_FEATURE_MULTI_PRIMARY 0x400u
#define BLOCK_FEATURE_POLICIES 0x800u /* the block changes the policies: engine/policy/ */
#define BLOCK_FEATURE_ENCRYPTION 0x1000u /* the block is encrypted, or else it holds a key record: engine/encryption/ */
#define BLOCK_FEATURE_RESIDENCY 0x2000u /* the block changes the residency rules, or confirms a member's region */
#define BLOCK_FEATURE_ERASURE 0x4000u /* the block records the first erasure: engine/erasure/ */
#define BLOCK_FEATURE_TWO_PHASE_COMMIT 0x8000u /* the block has the first record in NS_PREPARED: engine/prepared/ */
#define BLOCK_FEATURE_STAGED_RESULTS 0x10000u /* the block has the first elements that precede their key: engine/collections/ */
#define BLOCK_FEATURE_SPLIT_STRINGS 0x20000u /* the block has the first string in pieces: engine/collections/ */
#define BLOCK_FEATURE_REBUILT_COLLECTIONS 0x40000u /* the block has the first change that copies its collection: engine/collections/ */
#define BLOCK_FEATURE_EXTENDED_MERGE 0x80000u /* the block has the first extended merge record: engine/merge/ */
#define BLOCK_FEATURE_FIELD_TTLS 0x100000u /* the block has the first hash field with a TTL: engine/collections/ */
#define BLOCK_FEATURE_MIGRATION 0x200000u /* the block begins or ends a migration: engine/migration/ */
#define BLOCK_FEATURE_SHARDING 0x400000u /* the block changes the shard map: engine/shard/ */
#define WAL_BLOCK_FEATURED 3u           /* the version of a block that requires features */

uint32_t block_features_known(void); /* the features of this release */
/* Returns the features' names, separated by ", ". A feature of a newer release is named by its bit, as in "bit-9". */
struct feature_names {
  char text[384];
};
struct feature_names block_feature_names(uint32_t features);

struct block_header {
  uint8_t version; /* 0 is taken for WAL_BLOCK_PLAIN by who encodes it */
  uint32_t flags;  /* BLOCK_SEALED, BLOCK_FEATURE_* */
  uint8_t codec, kind;
  struct block_need need;
  uint64_t epoch;
  dw_lsn first_lsn;
  uint32_t commit_count;
  dw_lsn commit_lsn; /* commit_lsn known to the writer when it wrote the block */
  uint64_t wall_ns;  /* commit time; not below that of the block before: engine/clock/commit_clock.h */
  uint32_t stored_bytes, raw_bytes;
  uint64_t origin_id; /* node that made the block */
  uint64_t key_id;    /* what it is sealed with; 0 if and only if it is not */
  struct hash128 payload_hash;
  struct hash128 chain;
};

static inline dw_lsn block_last_lsn(const struct block_header *h) { return h->first_lsn + h->commit_count - 1; }
/* Header, payload, padding to 8. */
static inline size_t block_total_bytes(const struct block_header *h) {
  return WAL_BLOCK_HEADER_BYTES + (((size_t)h->stored_bytes + 7) & ~(size_t)7);
}

/* Encodes everything; computes the chain from `prev` and the header checksum. h->payload_hash must be set;
 * h->chain is written. */
void block_header_seal(struct block_header *h, const struct hash128 *prev, uint8_t out[WAL_BLOCK_HEADER_BYTES]);
/* Rule 1 and the bounds of rule 2. DW_CORRUPT or DW_UNSUPPORTED (newer version, unknown flag, kind or codec, or bytes
 * that are reserved, under a valid checksum). */
int block_header_decode(const uint8_t in[WAL_BLOCK_HEADER_BYTES], struct block_header *);
/* Rule 2: `block` holds block_total_bytes(h). */
int block_payload_check(const struct block_header *h, const uint8_t *block);
/* Rule 4. */
bool block_chain_ok(const uint8_t header[WAL_BLOCK_HEADER_BYTES], const struct hash128 *prev);

/* A place between two blocks: histories with equal (lsn, chain) are equal up to there. */
struct wal_pos {
  dw_lsn lsn; /* last LSN before the boundary; 0 at the beginning */
  uint64_t epoch;
  struct hash128 chain;
};
/* Order within one history. An epoch record uses no LSN, so the boundaries around it differ by their epoch only. */
static inline bool wal_pos_before(const struct wal_pos *a, const struct wal_pos *b) {
  return a->lsn < b->lsn || (a->lsn == b->lsn && a->epoch < b->epoch);
}
#define WAL_POS_BYTES 32 /* LSN, epoch, chain: as messages and files have it */
void wal_pos_put(uint8_t out[WAL_POS_BYTES], const struct wal_pos *);
struct wal_pos wal_pos_get(const uint8_t in[WAL_POS_BYTES]);
/* The chain hash at LSN 0 of a cluster: XXH3-128("dabbawal genesis 1" || cluster id). */
struct wal_pos wal_genesis(const struct hash128 *cluster_id);

/* ---- mark frame ---------------------------------------------------------------------------- */
#define WAL_MARK_BYTES 80u
#define WAL_MARK_MAGIC 0x4b4d5744u /* "DWMK" */
struct mark_frame {
  dw_lsn durable_lsn;   /* synced before this frame was written */
  uint64_t salt;        /* the segment's */
  dw_lsn lsn;           /* boundary at which the frame stands */
  struct hash128 chain; /* likewise */
  uint8_t boot_id[16];  /* of the boot that wrote it; zero: unknown */
  uint64_t wall_ns;
};
void mark_encode(const struct mark_frame *, uint8_t out[WAL_MARK_BYTES]);
bool mark_decode(const uint8_t in[WAL_MARK_BYTES], struct mark_frame *); /* false: not a mark */

/* ---- payload grammar ----------------------------------------------------------------------- *
 * Ours, so that a log outlives any change of the store. All varints shortest form.
 *   payload   := commit{commit_count}                        (kind COMMITS)
 *   commit    := flags:u8 [extension] op_count:varint body_bytes:varint body
 *   body      := op{op_count}                                 op_count >= 1
 *   op        := 0x01 klen:varint key vlen:varint value       put
 *              | 0x00 klen:varint key                         delete
 *              | 0x02 klen:varint from klen:varint to         delete what is there from `from` on, before `to`
 *   key       := namespace:u8 bytes                           1 B to 64 KiB follow
 *   extension := bytes:varint item{...}                       flag bit 0
 *   item      := type:u8 bytes:varint value                   types rise; bit 7: who does not know it must not go on
 * Blocks of version 1 have flags 0, puts and deletes, and keys of namespace 1 only.
 */
enum { OP_DELETE = 0, OP_PUT = 1, OP_DELETE_RANGE = 2 };
/* Whatever else is in the log is kept, shipped and replayed like users' keys: a namespace needs no new format. */
enum {
  NS_SYSTEM = 0, /* the store's own; never in the log */
  NS_USER = 1,
  NS_TOKENS = 2,       /* idempotency tokens and their results */
  NS_RESERVATIONS = 3, /* of bounded counters */
  NS_USERS = 4,
  NS_MEMBERS = 5,
  NS_CLUSTER = 6,     /* settings; CLUSTER_FORMAT_KEY */
  NS_DEADLINES = 7,   /* where keys with deadlines stand: engine/expiry/ttl.h */
  NS_AUDIT = 8,       /* hashes of it */
  NS_MERGE_RULES = 9,
  NS_MERGE_STATE = 10,
  NS_PEER_MARKS = 11, /* how far other clusters' logs are merged */
  NS_CONFLICTS = 12,
  NS_PREPARED = 13,   /* prepared transactions and their outcomes: engine/prepared/record.h */
  NS_ELEMENTS = 14,   /* the records of large collections, by collection id */
  NS_OWNERS = 15,     /* the key that each large collection belongs to */
  NS_CONSUMERS = 16,  /* the positions of change feed consumers */
  NS_POLICIES = 32,   /* engine/policy/policy_record.h */
  NS_RESIDENCY = 33,  /* engine/residency/ */
  NS_ERASURES = 34,   /* engine/erasure/table.c */
  NS_KEYS = 35,       /* the wrapped data keys */
  NS_DATABASE_1 = 17  /* to 31: databases 1 to 15; database 0 is NS_USER */
};
#define DATABASES 16u
static inline uint8_t database_ns(unsigned db) { return (uint8_t)(db ? NS_DATABASE_1 + db - 1 : NS_USER); }
static inline bool ns_is_database(uint8_t ns) { return ns == NS_USER || (ns >= NS_DATABASE_1 && ns <= database_ns(DATABASES - 1)); }

/* NS_CLUSTER: u32 format (2), u32 zero, the 8 bytes that stored values with a header begin with (engine/format/value_header.h). The first
 * commit of version 2 in a cluster's log writes it. A commit that enables a feature writes it again, with format 3. */
#define CLUSTER_FORMAT_KEY "format"
#define CLUSTER_FORMAT_BYTES 16u
#define CLUSTER_FEATURE_KEY "feature" /* NS_CLUSTER, followed by one byte, the feature's bit number; the value is its name */
#define USERS_STAMP_KEY 's'         /* NS_USERS: there from the first user on: replication/server/users/user_record.h */
#define USER_RECORD_KEY 'u'         /* NS_USERS: followed by a name; the value has the user's id at USER_RECORD_ID_AT */
#define USER_RECORD_ID_AT 1u
#define CLUSTER_TOKENS_KEY "tokens" /* NS_CLUSTER: the first token that the table may hold: engine/txn/token_internal.h */
#define CLUSTER_MOVED_TOKENS_KEY "moved-tokens" /* NS_CLUSTER: engine/txn/token_internal.h */
#define CLUSTER_GIVEN_UP_KEY "given-up" /* NS_CLUSTER: the highest token that was given up: engine/txn/token_internal.h */

struct wal_op {
  uint8_t type;
  const uint8_t *key; /* with the namespace byte */
  uint32_t klen;
  const uint8_t *val; /* of OP_DELETE_RANGE: the key before which it ends */
  uint32_t vlen;
};
struct wal_commit {
  uint32_t op_count;
  const uint8_t *body;
  uint32_t body_bytes;
  const uint8_t *ext; /* its items, or NULL */
  uint32_t ext_bytes;
};

#define COMMIT_EXTENDED 1u
#define EXT_MUST 0x80u /* may not be passed over */
enum {
  EXT_TOKEN = 1,  /* idempotency token of the write */
  EXT_RESULT = 2, /* what it gave, if little */
  EXT_USER = 3,   /* who wrote */
  EXT_ORIGIN = 4, /* another cluster's id, and the time of the write there */
  EXT_ADDED = 5,  /* puts that are sums: struct wal_added, one after the other */
  EXT_SWEPT = 6,  /* no client asked for these deletes, the keys had expired or were evicted: engine/expiry/swept.h */
  EXT_LAST = EXT_SWEPT,
  EXT_DERIVED = 8, /* empty: a number was computed from a stored value, without an entry in EXT_ADDED */
  EXT_MOVED_IN = 9, /* empty: the commit copies changes from another shard, or completes that copy */
  EXT_MOVED_OUT = 10 /* empty: the commit deletes copies of keys that belong to another shard */
};
struct wal_ext {
  uint8_t type; /* without EXT_MUST */
  const uint8_t *val;
  uint32_t n;
};

/* A put that came of adding to a counter: which operation of the commit, from 0 on, and how much was added. */
struct wal_added {
  uint32_t op;
  int64_t delta;
};
#define WAL_ADDED_BYTES 15u
size_t added_put(uint8_t out[WAL_ADDED_BYTES], const struct wal_added *); /* bytes written */

/* Readers. They point into the input, check every bound and return DW_OK, DW_NOT_FOUND at the end, DW_CORRUPT, or
 * DW_UNSUPPORTED for what only a later release writes. `*off` moves on DW_OK. */
int payload_next_commit(const uint8_t *payload, size_t n, size_t *off, struct wal_commit *);
int body_next_op(const uint8_t *body, size_t n, size_t *off, struct wal_op *);
int commit_next_ext(const struct wal_commit *, size_t *off, struct wal_ext *);
int ext_next_added(const struct wal_ext *, size_t *off, struct wal_added *);
bool commit_has_extension(const struct wal_commit *, uint8_t type);
/* Which operations of a commit are sums: begin, then ask for each in turn. What can't be read is taken for none. */
struct added_walk {
  struct wal_ext ext;
  size_t at;
  struct wal_added next;
  bool any;
};
void added_walk_begin(struct added_walk *, const struct wal_commit *);
bool added_walk_has(struct added_walk *, uint32_t op, int64_t *delta);
/* Walks everything: exactly commit_count commits, exactly op_count ops each, nothing that a block of this version can't
 * have, sizes. Adds up the operations. Nothing that fails this ever reaches the store. */
int payload_validate(const uint8_t *payload, size_t n, uint32_t commit_count, unsigned version, uint64_t *ops);

/* ---- epoch record -------------------------------------------------------------------------- */
/* Only older releases write EPOCH_RECOVERED. It is EPOCH_OPENED after a crash. */
enum epoch_reason { EPOCH_CREATED = 1, EPOCH_OPENED = 2, EPOCH_PROMOTED = 3, EPOCH_RECOVERED = 4 };
struct epoch_record {
  uint64_t epoch;
  uint64_t node_id;
  uint64_t wall_ns;
  uint32_t reason;
  struct wal_pos start; /* the boundary that the epoch starts from */
  uint16_t gap;         /* a dw_history_gap: why confirmed writes may be missing before this epoch; or 0 */
};
#define WAL_EPOCH_RECORD_BYTES 80u
void epoch_record_encode(const struct epoch_record *, uint8_t out[WAL_EPOCH_RECORD_BYTES]);
int epoch_record_decode(const uint8_t *in, size_t n, struct epoch_record *);
/* Tells two epochs apart that took the same number: the record names who began it, when, and behind which chain hash. */
uint64_t epoch_record_hash(const struct epoch_record *);

#endif
