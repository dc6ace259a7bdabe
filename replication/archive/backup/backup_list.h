/* The bases that an archive holds of a cluster. Calls block, and have the bucket's errors. */
#ifndef DW_ARCHIVE_BASES_H
#define DW_ARCHIVE_BASES_H

#include "replication/archive/backup/backup_manifest.h"
#include "replication/archive/bucket/bucket.h"

#define BASES_MAX 100000u
#define BASES_UNREADABLE " is unreadable" /* follows the name in messages about such objects (unreadable.h) */

/* What is kept of a manifest. */
struct base_info {
  struct base_name name;
  struct wal_pos pos;
  struct base_set set;
  uint64_t time_ns, bytes, records;
};

struct bases {
  struct base_info *all; /* owned; by LSN, then oldest first */
  size_t count;
  size_t unread; /* objects beside them that are damaged, foreign, unreadable, or of a newer release */
  dw_lsn unread_lsn; /* the highest that the name of one of these says */
};

/* Is told each of these, in a sentence that names it. Names in it are printable. */
typedef void bases_say_fn(void *arg, const char *sentence);

/* Reads every manifest. `say` may be NULL. The list is the caller's with DW_OK. */
int bases_list(struct bucket *, const struct hash128 *cluster, bases_say_fn *say, void *arg, struct bases *);
void bases_free(struct bases *);
/* One manifest, the caller's with DW_OK. DW_CORRUPT also if it is not the one that the name stands for. */
int bases_read(struct bucket *, const char *name, struct base *);

/* Sets has[i] for each piece that a listing shows with its size and not as cold; *missing: how many it does not. */
int bases_look_for_pieces(struct bucket *, const struct base *, bool *has, uint32_t *missing);
/* Are all chunks there, in any storage class? DW_CORRUPT names the first that is not there; DW_NOT_FOUND: the base has been removed. */
int bases_check(struct bucket *, const struct base_info *);
/* The same, and DW_CORRUPT also if a chunk is in a cold storage class without a readable copy. It reads one byte of each
 * chunk that is listed as cold, of `probes` chunks at most, and stops at the first unreadable one. */
int bases_check_readable(struct bucket *, const struct base_info *, size_t probes);
/* The same for all cold chunks. It also reads one byte of the largest chunk, because listings show neither denied access
 * nor the archive tiers of Intelligent-Tiering, which take no small objects. */
int bases_check_usable(struct bucket *, const struct base_info *);
/* Reads a whole backup and checks the hash of every chunk. DW_CORRUPT, DW_NOT_FOUND, or the bucket's errors. */
int bases_verify(struct bucket *, const char *manifest);

#endif
