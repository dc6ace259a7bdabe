/* Lists and checks the base backups of a cluster in an archive. All calls block and may return the bucket's errors. */
#ifndef DW_ARCHIVE_BACKUP_BACKUP_LIST_H
#define DW_ARCHIVE_BACKUP_BACKUP_LIST_H

#include "replication/archive/backup/backup_manifest.h"
#include "replication/archive/bucket/bucket.h"

#define BASES_MAX 100000u

/* A summary of a manifest. */
struct base_info {
  struct base_name name;
  struct wal_pos pos;
  struct base_set set;
  uint64_t time_ns, bytes, records;
};

struct bases {
  struct base_info *all; /* owned; sorted by LSN, then oldest first */
  size_t count;
  size_t unread;     /* manifests that were skipped: damaged, foreign, unreadable, or written by a newer release */
  dw_lsn unread_lsn; /* the highest LSN in the name of a skipped manifest */
};

/* Receives a printable sentence that names an object and says what is wrong with it. */
typedef void bases_say_fn(void *arg, const char *sentence);

/* Reads every manifest, and calls `say` (may be NULL) for each one that it skips. On DW_OK the caller frees the
 * list. */
int bases_list(struct bucket *, const struct hash128 *cluster, bases_say_fn *say, void *arg, struct bases *);
/* The same, but calls `say_unreadable` instead for a manifest that cannot be read but may be intact (unreadable.h). */
int bases_list_by_cause(struct bucket *, const struct hash128 *cluster, bases_say_fn *say, bases_say_fn *say_unreadable,
                        void *arg, struct bases *);
void bases_free(struct bases *);
/* Reads one manifest. On DW_OK the caller frees it. Returns DW_CORRUPT if it is damaged, is unreadable, or does not
 * match its name. */
int bases_read(struct bucket *, const char *name, struct base *);

/* Sets has[i] for each chunk that is listed with the right size and is not in cold storage. *missing counts the
 * others. */
int bases_find_chunks(struct bucket *, const struct base *, bool *has, uint32_t *missing);
/* Checks that all chunks exist. Returns DW_NOT_FOUND if the backup has been removed, and DW_CORRUPT with the name of
 * the first chunk that is missing, or is in a cold storage class without a readable copy. Reads one byte of at most
 * `probes` cold chunks, and stops at the first unreadable one. Sets *unreadable (may be NULL) to whether the cause of
 * DW_CORRUPT is an object that cannot be read but may be intact (unreadable.h). */
int bases_check_readable(struct bucket *, const struct base_info *, size_t probes, bool *unreadable);
/* Like bases_check_readable for all cold chunks. It also reads one byte of the largest chunk, because listings show
 * neither denied access nor the archive tiers of Intelligent-Tiering, which take no small objects. */
int bases_check_usable(struct bucket *, const struct base_info *, bool *unreadable);
/* Reads a whole backup and checks the hash of every chunk. DW_CORRUPT, DW_NOT_FOUND, or the bucket's errors. */
int bases_verify(struct bucket *, const char *manifest);

#endif
