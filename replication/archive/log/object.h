/* An object of the archived log, and its name. Pure.
 *
 *   CLUSTER/log/EPOCH/FIRST-LAST-CHAINHASH      | header | epoch records, if any | blocks of commits, one at least |
 *
 * The blocks are the log's own, and the header follows from them. All commits are of one epoch, and an object begins
 * and ends behind a commit (or begins with the cluster). So whoever writes a name writes the same bytes, and histories
 * part only where an object of the newer one begins; for the older one that may be anywhere inside an object.
 *
 * An object is valid if and only if its header is (object_header_decode), it has the size that the header says, each
 * block is valid after the one before (wal/format.h) from `from` on, the last one ends at `to`, no epoch record stands
 * behind a commit, all commits are of `to.epoch`, and the two times are theirs.
 */
#ifndef DW_ARCHIVE_OBJECT_H
#define DW_ARCHIVE_OBJECT_H

#include "wal/wal.h"

#define OBJECT_HEADER_BYTES 128u
#define OBJECT_CLOSE_BYTES (16u << 20) /* no block is added that would make it larger, but the first of commits */
#define OBJECT_MAX_BYTES (256u << 20)
#define ARCHIVE_DAY_NS 86400000000000ull

struct object_header {
  struct hash128 cluster;
  struct wal_pos from, to;    /* it holds the commits from.lsn + 1 to to.lsn, of to.epoch */
  uint64_t first_ns, last_ns; /* the time of its first commit, and the highest */
  uint64_t bytes;             /* with the header */
};

/* Days since 1970, UTC: in whose index it stands. */
static inline uint32_t object_day(const struct object_header *h) { return (uint32_t)(h->last_ns / ARCHIVE_DAY_NS); }
/* As their names sort. */
int object_compare(const struct object_header *, const struct object_header *);

void object_header_encode(const struct object_header *, uint8_t out[OBJECT_HEADER_BYTES]);
/* Of the first n bytes of an object. DW_CORRUPT, DW_UNSUPPORTED (a newer release has written it). */
int object_header_decode(const uint8_t *in, size_t n, struct object_header *);
/* Is the whole object valid? Errors likewise; the message says where, but not the name. */
int object_check(const uint8_t *in, size_t n, struct object_header *);

/* ---- names ----------------------------------------------------------------------------------- */

struct archive_name {
  char text[160];
};
/* "CLUSTER/" and `rest`. */
struct archive_name archive_name(const struct hash128 *cluster, const char *rest);
struct archive_name object_name(const struct object_header *);
/* Fills cluster, from.lsn and to, and zeroes the rest. False: object_name gives no such name. */
bool object_name_parse(const char *name, struct object_header *);
/* Exactly `digits` digits of base 10 or 16 (lower case), then `end`; moves *text behind that. */
bool archive_name_number(const char **text, unsigned digits, unsigned base, char end, uint64_t *);
/* Likewise 32 hex digits. */
bool archive_name_hash(const char **text, char end, struct hash128 *);

/* ---- making one ------------------------------------------------------------------------------ */

/* Zero-initialise, and buf_free `bytes` in the end. */
struct object_builder {
  struct object_header h; /* `to` is behind the last commit */
  struct buf bytes;
};
int object_begin(struct object_builder *, const struct hash128 *cluster, const struct wal_pos *from); /* DW_NO_MEMORY */
static inline bool object_has_commits(const struct object_builder *b) { return b->h.to.lsn > b->h.from.lsn; }
/* May this block, the next of the log, be added, or does it belong into the next object? */
bool object_takes(const struct object_builder *, const struct block_header *, size_t close_bytes);
int object_add(struct object_builder *, const struct block_header *, const uint8_t *block); /* DW_NO_MEMORY */
/* It has commits. `bytes` is the object from now on. */
void object_finish(struct object_builder *);

#endif
