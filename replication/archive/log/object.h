/* The format and name of an archived log object. No I/O. See replication/archive/FORMAT.md for the byte layout.
 *
 *   CLUSTER/log/EPOCH/FIRST-LAST-CHAINHASH      | header | epoch records, if any | one or more blocks of commits |
 *
 * The blocks are copied from the log, and the header is derived from them. All commits are of one epoch. An object
 * starts after
 * a commit (or at the start of the cluster) and ends after a commit. So every node writes the same bytes under a
 * given name.
 * Timelines diverge only at the start of an object of the newer timeline, which may be anywhere inside an object of
 * the older.
 *
 * An object is valid if and only if its header is valid (object_header_decode), its size matches the header, each
 * block validly
 * continues the previous one (wal/format.h) starting at `from`, the last block ends at `to`, no epoch record follows
 * a commit,
 * all commits are of `to.epoch`, and the two times match the commits. */
#ifndef DW_ARCHIVE_LOG_OBJECT_H
#define DW_ARCHIVE_LOG_OBJECT_H

#include "wal/wal.h"

#define OBJECT_HEADER_BYTES 128u
#define OBJECT_CLOSE_BYTES (16u << 20) /* the size limit; only the first block of commits may exceed it */
#define OBJECT_MAX_BYTES (256u << 20)
#define ARCHIVE_DAY_NS 86400000000000ull

struct object_header {
  struct hash128 cluster;
  struct wal_pos from, to;    /* the object holds the commits from.lsn + 1 to to.lsn, all of to.epoch */
  uint64_t first_ns, last_ns; /* the time of the first commit, and the latest commit time */
  uint64_t bytes;             /* including the header */
};

/* Returns the day whose index lists the object, in days since 1970 (UTC). */
static inline uint32_t object_day(const struct object_header *h) {
  return (uint32_t)(h->last_ns / ARCHIVE_DAY_NS);
}
/* Compares two objects in the order of their names. */
int object_compare(const struct object_header *, const struct object_header *);

void object_header_encode(const struct object_header *, uint8_t out[OBJECT_HEADER_BYTES]);
/* Decodes the header from the first n bytes of an object. Returns DW_CORRUPT, or DW_UNSUPPORTED if a newer release
 * wrote it. */
int object_header_decode(const uint8_t *in, size_t n, struct object_header *);
/* Checks a whole object, with the same errors. The message gives the offset but not the object's name. */
int object_check(const uint8_t *in, size_t n, struct object_header *);

/* ---- names ----------------------------------------------------------------------------------- */

struct archive_name {
  char text[160];
};
/* Returns "CLUSTER/" followed by `rest`. */
struct archive_name archive_name(const struct hash128 *cluster, const char *rest);
struct archive_name object_name(const struct object_header *);
/* Sets cluster, from.lsn and to, and zeroes the other fields. Returns false if this is not the name of a log object. */
bool object_name_parse(const char *name, struct object_header *);
/* Parses exactly `digits` digits in base 10 or 16 (lower case), followed by `end`, and advances *text past them. */
bool archive_name_number(const char **text, unsigned digits, unsigned base, char end, uint64_t *);
/* The same for a hash of 32 hex digits. */
bool archive_name_hash(const char **text, char end, struct hash128 *);

/* ---- building an object ---- */

/* Zero-initialize it, and call buf_free on `bytes` when done. */
struct object_builder {
  struct object_header h; /* `to` is the position after the last commit */
  struct buf bytes;
};
int object_begin(struct object_builder *, const struct hash128 *cluster, const struct wal_pos *from); /* DW_NO_MEMORY */
static inline bool object_has_commits(const struct object_builder *b) {
  return b->h.to.lsn > b->h.from.lsn;
}
/* Whether the next block of the log may be added. If not, it belongs in the next object. */
bool object_takes(const struct object_builder *, const struct block_header *, size_t close_bytes);
int object_add(struct object_builder *, const struct block_header *, const uint8_t *block); /* DW_NO_MEMORY */
/* Writes the header, after which `bytes` is the complete object. The builder must have commits. */
void object_finish(struct object_builder *);

#endif
