/* The messages between a link's puller and its source. Pure. PROTOCOL.md has the exchange.
 *
 *   message := type:u8 field*        a number is a u64, a position is six of them, a time is two or three,
 *                                    and bytes are length:u32 and the bytes
 *   entries := (length:varint key length:varint record)*
 *
 * Readers ignore bytes after the last field that they know, so that later releases can append fields. */
#ifndef DW_LINKS_LINK_MESSAGE_H
#define DW_LINKS_LINK_MESSAGE_H

#include "dabbawal_feed.h"
#include "engine/merge/rules/linked_clock.h"
#include "wal/base/bytes.h"
#include "wal/base/hash.h"

#define LINK_PROTOCOL 1u
#define LINK_MESSAGE_MAX_BYTES (192u << 20) /* has room for the records of the largest commit */

enum link_message_type {
  /* From the puller */
  LINK_HELLO = 1, /* version flags cluster name origin prefixes rules progress position bytes_per_s residency
                   * [wanted direct [time.own_ms [incarnation]]] */
  LINK_COMPARE,   /* from to digest: asks for the records of this range, unless they have this digest */
  LINK_STREAM,    /* asks for all commits after the position in LINK_WELCOME. It is the last request */
  /* From the source */
  LINK_WELCOME,   /* flags cluster name origin progress position [history [time [disagreement [incarnation
                   * [latest_token_ms]]]]] */
  LINK_REFUSAL,   /* flags text: ends the connection */
  LINK_RECORDS,   /* flags to entries: all records from the end of the last answer up to `to` */
  LINK_CHANGES,   /* position end_lsn clock_ms progress entries [time [latest_token_ms]]: whole commits, or none */
  LINK_ALIVE,     /* the source has nothing else to send yet */
  LINK_COMPRESSED /* frame: holds another message (link_compression.h) */
};

enum link_flags {
  LINK_HAS_POSITION = 1, /* HELLO: it has a position. WELCOME: the source continues there, so no snapshot is needed */
  LINK_PERMANENT = 2,    /* REFUSAL: an operator must act */
  LINK_SAME = 4,         /* RECORDS: the digests are equal, so it has no entries */
  LINK_LAST = 8,         /* RECORDS: it completes the answer to a COMPARE */
  LINK_NOT_PRIMARY = 16, /* REFUSAL: another node of the cluster may accept */
  LINK_CHECKS_ERASURES = 32, /* HELLO: an erasure that is older than the link deletes none of the puller's values */
  LINK_LOST_COMMITS = 64,    /* WELCOME: the source lacks commits that the puller has had from it */
  LINK_DECOMPRESSES = 128,   /* HELLO: the puller accepts LINK_COMPRESSED */
  /* HELLO: if the rules differ, WELCOME may say so in `disagreement`. The source then sends only the other keys, and
   * the puller keeps its position. */
  LINK_ACCEPTS_PART = 256,
  LINK_RESTORED_RIGHTS = 512, /* WELCOME: see struct merge_source */
  LINK_TAKES_PIECES = 1024,   /* HELLO: the puller accepts LINK_PIECE_KEY */
  LINK_COMPARES_PART =
      2048, /* HELLO: LINK_ACCEPTS_PART also holds for a snapshot, which then ends without a position */
  LINK_AWAITS_OTHERS = 4096, /* HELLO: see struct merge_summary */
  /* WELCOME: see struct merge_source */
  LINK_HAS_RIGHTS = 8192,
  LINK_MAY_BE_TWIN = 16384,
  LINK_KEYS_OF_LOST_LINK = 32768,
  LINK_PULLER_REPLACED = 65536
};

/* A decoded message points into its bytes. Fields that its type does not have are zero. */
struct link_message {
  enum link_message_type type;
  uint64_t version, flags;
  struct hash128 cluster; /* the sender's id */
  dw_bytes name;          /* of the sender's cluster */
  dw_bytes origin;        /* of the sender's own writes, until its role or epoch changes */
  dw_bytes prefixes;      /* link_prefixes.h */
  dw_bytes rules;         /* the puller's merge rules within the prefixes */
  dw_bytes residency;     /* the puller's residency rules (engine/residency/residency_rules.h) */
  dw_bytes progress;      /* the writes that the sender has; in CHANGES it is empty unless it has changed */
  dw_bytes history;       /* of the source's links from the puller (engine/erasure/links.h) */
  dw_bytes wanted;        /* the key of a record that the stream should begin with, with a copy of its collection */
  dw_bytes direct;        /* link_mesh.h */
  uint64_t incarnation;   /* of the sender's cluster, or 0 */
  dw_position position;   /* in the source's log */
  uint64_t bytes_per_s;
  dw_lsn end_lsn;           /* the source's last commit */
  uint64_t clock_ms;        /* the source's monotonic time when it sent the message */
  struct linked_time time;  /* the source's shared time then */
  uint64_t latest_token_ms; /* the source's merge_latest_token_ms */
  dw_bytes from, to;        /* keys of merge records; `to` is excluded, and an empty bound is no bound */
  struct hash128 digest;
  dw_bytes entries, text, frame, disagreement;
};

int link_message_encode(const struct link_message *, struct buf *out); /* appends. Errors: DW_NO_MEMORY */
/* Also checks the entries. Errors: DW_CORRUPT, DW_UNSUPPORTED (an unknown type, or HELLO of another version). */
int link_message_decode(const void *, size_t n, struct link_message *);

/* The one-byte key of an entry that holds the record of an erasure (engine/erasure/record.h). */
#define LINK_ERASURE_KEY 0xffu
/* The one-byte key of the entry that follows the records of each commit. Its content means nothing. */
#define LINK_COMMIT_END_KEY 0xfeu
/* The one-byte key of an entry with elements for the next record (merge_piece_fn). */
#define LINK_PIECE_KEY 0xfdu
/* The one-byte key of an entry that begins a message, and lists the writes that the puller needs first (link_mesh.h).
 */
#define LINK_NEEDS_KEY 0xfcu

/* A merge record and its key. */
struct link_entry {
  dw_bytes key, record;
};
static inline bool link_entry_is(const struct link_entry *entry, uint8_t key) {
  return entry->key.size == 1 && *(const uint8_t *)entry->key.data == key;
}
int link_entry_append(struct buf *entries, const struct link_entry *); /* Errors: DW_NO_MEMORY */
int link_piece_append(void *entries, dw_bytes piece);                  /* likewise */
bool link_entries_begin_with(dw_bytes entries, uint8_t key);
/* Takes the first entry from *entries. Returns false at the end, and also if the rest is not an entry. */
bool link_entry_next(dw_bytes *entries, struct link_entry *);

/* Replaces the content of a buffer with a copy of the bytes. Errors: DW_NO_MEMORY */
int link_bytes_keep(struct buf *, dw_bytes);
static inline dw_bytes link_bytes_of(const struct buf *b) {
  return (dw_bytes){b->data, b->len};
}
static inline bool link_bytes_equal(dw_bytes a, dw_bytes b) {
  return a.size == b.size && (!a.size || memcmp(a.data, b.data, a.size) == 0);
}

#endif
